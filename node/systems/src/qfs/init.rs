//! The tables for an agent of a QFS storage node. All agents reach the one engine through its bridge.

use std::fmt::Write as _;

use quorate_member::profile::{FlagError, Flags, Include, array};

/// The playbooks that are pinned by default for a QFS engine, as file name and text.
pub(crate) const PLAYBOOKS: &[(&str, &str)] = shipped!(
    "s1-storage-node-failed.toml",
    "s5-moved-data-fails-its-proof.toml",
    "s7-replay-from-logs.toml",
    "s9-replayed-state-differs.toml"
);
/// A replay, a redistribution and a scan take time in proportion to the data.
const DEADLINES: &str = "\n[action]\nexecute_ms = 3600000\nverify_ms = 1800000\n";

/// Builds the agents' file if `--qfs-bridge` is given, which goes with no other flag.
pub(super) fn configure(flags: &Flags) -> Result<Option<Include>, FlagError> {
    let Some(bridge) = flags.get("--qfs-bridge") else { return Ok(None) };
    if flags.names().count() > 1 || bridge.trim().is_empty() {
        let why = "--qfs-bridge needs a command, --adapter qfs and no other system's flags";
        return Err(FlagError::new(why).help("see docs/systems/qfs.md"));
    }
    Ok(Some(include(&bridge)))
}

/// Builds an agent's file. `bridge` runs `bridge.py SOCKET` on the engine's host; it is split at spaces.
pub(crate) fn include(bridge: &str) -> Include {
    let command = |more: &[&str]| array(bridge.split_whitespace().chain(more.iter().copied()));
    let mut text = format!(
        "# The guarded engine. agent.toml includes this file.\n\n\
         [adapter.qfs]\ncommand = {}\npromotes = true\n",
        command(&["call"])
    );
    for mode in ["redistribution", "writes"] {
        let [enable, disable, check] = ["halt", "resume", "halted"].map(|op| command(&[op, mode]));
        // Writing to a String cannot fail.
        let _ = write!(
            text,
            "\n[adapter.modes.{mode}]\nkinds = [\"halt\"]\n\
             enable = {enable}\ndisable = {disable}\ncheck = {check}\n"
        );
    }
    let (file, agent_tables) = ("qfs.toml".to_owned(), DEADLINES.to_owned());
    Include { file, text, agent_tables, ..Include::default() }
}
