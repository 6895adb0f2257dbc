//! The InferaDB Ledger's profile.

use quorate_member::host::mark::MarkName;
use quorate_member::profile::{Declaration, Profile};

use super::declare::act::SOLE_VOTER;
use super::init;

/// Version B refuses a directory with version A's `state.db` before it opens a database.
const MARK: MarkName =
    MarkName { file: "state.db", beside: "cluster_id", data_key: "declare.data_dir" };

pub(crate) fn profile() -> Profile {
    Profile {
        name: "inferadb-ledger".into(),
        position_unit: Some("blocks"),
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--scratch-vault"].into(),
        template: Some(init::template()),
        start_advice: Some(
            "If the cluster has never run, run the `quorate agent start-member` commands that \
             `quorate init` printed: the first has `--single`, and the other nodes then wait to be \
             added. Otherwise run that command without `--single`, but never for a node of version A: \
             a start empties it, so rejoin it instead (docs/systems/inferadb-ledger.md).",
        ),
        after_start: &[
            "Create the scratch vault, set its ids in each agent's `declare.scratch`, and restart the agents.",
            "Add each other node with the `add-member` command that `quorate status` prints.",
            "A second `add-member` waits 5 minutes, or until `quorate decision ack` of the first.",
        ],
        declaration: Some(Declaration {
            method: SOLE_VOTER.into(),
            needs_running_survivor: true,
            keeps_command: true,
            preferred_method: Some("exec".into()),
            ..Declaration::default()
        }),
        may_forget: true,
        mark: Some(MARK),
        forensic_key: Some("declare.forensic_dir".into()),
        ..Profile::default()
    }
}
