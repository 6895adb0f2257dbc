//! The members' fencing devices: their flags, and the table `[adapter.fence]`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_attest::id::MemberId;

use super::{FlagError, Flags, SystemMember, quoted};

/// A member's power fencing device.
#[derive(Debug, Clone)]
pub struct Device {
    /// The fence agent's path.
    pub agent: String,
    /// Its options.
    pub options: BTreeMap<String, String>,
    /// The options that are read from files.
    pub secret_files: BTreeMap<String, String>,
}

/// Formats the table with the devices of the other members.
pub(super) fn table(own: &SystemMember, all: &[SystemMember]) -> String {
    let mut file = String::from(
        "\n# Isolates members. The fence agents below power off other members' hosts.\n\
         [adapter.fence]\n",
    );
    for member in all.iter().filter(|one| one.name != own.name) {
        let Some(Device { agent, options, secret_files }) = &member.device else { continue };
        let name = quoted(member.name.as_str());
        // Writing to a String cannot fail.
        let _ = writeln!(file, "\n[adapter.fence.devices.{name}]\nagent = {}", quoted(agent));
        for (table, pairs) in [("options", options), ("secret_files", secret_files)] {
            for (key, value) in pairs {
                let _ = writeln!(file, "{table}.{} = {}", quoted(key), quoted(value));
            }
        }
    }
    file
}

/// Gives each member its device.
pub(super) fn complete(flags: &Flags, members: &mut [SystemMember]) -> Result<(), FlagError> {
    let Some(agent) = flags.get("--fence-agent") else { return Ok(()) };
    let names: Vec<MemberId> = members.iter().map(|one| one.name.clone()).collect();
    for member in members {
        member.device = Some(Device {
            agent: agent.clone(),
            options: pairs("--fence-option", flags, &member.name, &names)?,
            secret_files: pairs("--fence-secret", flags, &member.name, &names)?,
        });
    }
    Ok(())
}

/// Returns the entries for `member`. Its own replace the common ones.
fn pairs(
    flag: &str,
    flags: &Flags,
    member: &MemberId,
    all: &[MemberId],
) -> Result<BTreeMap<String, String>, FlagError> {
    let (mut common, mut own) = (BTreeMap::new(), BTreeMap::new());
    for entry in flags.list(flag) {
        let (key, value) = entry.split_once('=').ok_or_else(|| {
            FlagError::new(format!("{flag}: expected KEY=VALUE or MEMBER:KEY=VALUE"))
        })?;
        let value = value.replace("{member}", member.as_str());
        match key.split_once(':') {
            None => common.extend([(key.to_owned(), value)]),
            Some((name, key)) if name == member.as_str() => own.extend([(key.to_owned(), value)]),
            Some((name, _)) if all.iter().any(|one| one.as_str() == name) => {}
            Some((name, _)) => {
                return Err(FlagError::new(format!("{flag}: {name} is not in --members")));
            }
        }
    }
    common.append(&mut own);
    Ok(common)
}
