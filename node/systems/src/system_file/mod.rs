//! A system that a file describes by plain commands: `docs/reference/system-file.md`.
//!
//! * The file: `settings`, `parse`, `lint`, `legacy`, and for its commands `script`, `placeholder`,
//!   `values` and `quoting`.
//! * On a host: `init` configures it, `installation` runs its commands, and `start` is the gate's part.
//! * The `adapter`: `reading`, `session`, `cause`, `members`, `has_data`, `directories` and `disk`;
//!   `known_files`, `file_watch` and `later_term`; `limit`, `examine` and `declare`; `join`, `starts` and
//!   `relist`; `restart`.

mod adapter;
mod by_hand;
mod cause;
mod declare;
mod directories;
mod disk;
mod event;
mod examine;
mod file_watch;
mod flush;
mod has_data;
mod init;
mod installation;
mod join;
mod known_files;
mod later_term;
mod legacy;
mod limit;
mod lint;
mod mark;
mod members;
mod parse;
mod placeholder;
mod quoting;
mod reading;
mod relist;
mod restart;
mod script;
mod session;
mod settings;
#[cfg(test)]
mod shipped_tests;
mod start;
mod starts;
mod tryout;
mod values;

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_member::host::disk_identity::resolved;
use quorate_member::probe::ShellProbe;
use quorate_member::profile::{Declaration, Profile};

pub use self::by_hand::{StartByHand, StartOccasion};
pub use self::event::{EventHosts, TestEvent};
use self::installation::SystemTable;
pub use self::mark::mark;
pub use self::placeholder::Values;
pub use self::script::Script;
use self::settings::Probe;
pub use self::settings::{SystemFile, SystemFileError, TestCommands};
pub use self::start::{FileStart, StartRefused};
pub use self::tryout::{Expected, FileCommand};

/// The adapter's name in the charter.
pub const NAME: &str = "system";
const METHOD: &str = "start-alone";
const PLAYBOOKS: &[(&str, &str)] = shipped!("s35-node-crash.toml");

/// Returns the profile. It has no template, because each file has its own.
pub(super) fn profile() -> Profile {
    Profile {
        name: NAME.into(),
        adapter: Some((adapter::build, adapter::PARAMETERS)),
        playbooks: PLAYBOOKS.into(),
        flags: vec!["--unit", "--backup-store"].into(),
        declaration: Some(Declaration {
            method: METHOD.into(),
            rejoins: true,
            ..Declaration::default()
        }),
        forensic_key: Some("forensic_dir".into()),
        ..Profile::default()
    }
}

/// Returns the probe command of the file that an agent's `[adapter]` tables name. The adapter reports
/// mistakes.
pub fn probe(
    tables: &BTreeMap<String, toml::Value>,
    (cluster, member): (&ClusterId, &MemberId),
    folder: &Path,
) -> Option<ShellProbe> {
    let table: SystemTable = tables.get(NAME)?.clone().try_into().ok()?;
    let Probe::Command(script) = SystemFile::read(&folder.join(table.file)).ok()?.probe else {
        return None;
    };
    let values = Values::new(cluster.as_str(), member.as_str());
    let program = script.program(&resolved(&folder.join(".")), &values);
    Some(ShellProbe::new(program, member.clone(), script.reaches_a_host()))
}
