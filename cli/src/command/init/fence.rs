//! The flags of `init` that describe the members' fencing devices.

use std::collections::BTreeMap;

use clap::Args;
use quorate_attest::id::MemberId;
use quorate_ops::deployment::system::{Device, SystemMember};
use quorate_ops::failure::Failure;
use serde::{Deserialize, Serialize};

/// One fence agent for all members, with common and per-member options.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct FenceArgs {
    /// Fence agent that powers off a member's host, such as /usr/sbin/fence_ipmilan
    #[arg(long, value_name = "FILE")]
    fence_agent: Option<String>,
    /// Option of the fence agent, for all members or for one, repeatable; may contain {member}
    #[arg(long, value_name = "[MEMBER:]KEY=VALUE", requires = "fence_agent")]
    fence_option: Vec<String>,
    /// Like --fence-option, with the value in a file of mode 0600, such as password=/etc/ipmi.password
    #[arg(long, value_name = "[MEMBER:]KEY=FILE", requires = "fence_agent")]
    fence_secret: Vec<String>,
}

impl FenceArgs {
    pub(super) fn is_empty(&self) -> bool {
        self.fence_agent.is_none()
    }

    /// Removes the options of a member that has left.
    pub(super) fn forget(&mut self, member: &MemberId) {
        let prefix = format!("{member}:");
        for list in [&mut self.fence_option, &mut self.fence_secret] {
            list.retain(|entry| !entry.starts_with(&prefix));
        }
    }

    /// Gives each member its device.
    pub(super) fn complete(&self, members: &mut [SystemMember]) -> Result<(), Failure> {
        let Some(agent) = &self.fence_agent else { return Ok(()) };
        let names: Vec<MemberId> = members.iter().map(|one| one.name.clone()).collect();
        for member in members {
            member.device = Some(Device {
                agent: agent.clone(),
                options: pairs("--fence-option", &self.fence_option, &member.name, &names)?,
                secret_files: pairs("--fence-secret", &self.fence_secret, &member.name, &names)?,
            });
        }
        Ok(())
    }
}

/// Returns the entries for `member`. Its own replace the common ones.
fn pairs(
    flag: &str,
    entries: &[String],
    member: &MemberId,
    all: &[MemberId],
) -> Result<BTreeMap<String, String>, Failure> {
    let (mut common, mut own) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        let (key, value) = entry.split_once('=').ok_or_else(|| {
            Failure::usage(format!("{flag}: expected KEY=VALUE or MEMBER:KEY=VALUE"))
        })?;
        let value = value.replace("{member}", member.as_str());
        match key.split_once(':') {
            None => common.extend([(key.to_owned(), value)]),
            Some((name, key)) if name == member.as_str() => own.extend([(key.to_owned(), value)]),
            Some((name, _)) if all.iter().any(|one| one.as_str() == name) => {}
            Some((name, _)) => {
                return Err(Failure::usage(format!("{flag}: {name} is not in --members")));
            }
        }
    }
    common.append(&mut own);
    Ok(common)
}
