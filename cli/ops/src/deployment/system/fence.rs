//! The table `[adapter.fence]`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::{SystemMember, quoted};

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
