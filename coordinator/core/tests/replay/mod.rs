//! Commands of the old rules versions still give the leaves and the state that they gave once.
//!
//! A store of any version may hold Raft entries that are applied again after an upgrade, and every
//! log is verified from leaf 0. So the conditions on the version in this crate and in
//! `quorate-attest` must stay, and this test fails if one of them changes.
//!
//! `rules-N` has the golden scripts of release a9f3728f, played by its code under a first
//! charter of version N. Scripts of the other versions are among them, because they show what
//! version N does differently. `rules-4-ported` has the later scripts, also played by that code, in
//! which more is decided under version 4. Never record these files again. Before a new rules version,
//! record the present one with `QUORATE_REPLAY_CORPUS`, as `golden.rs` says.

use quorate_attest::charter::Version;
use quorate_attest::leaf::CanonicalLeaf;
use quorate_attest::signed::Signatures;
use quorate_core::{Command, Ledger, LogId, Machine};

use crate::common::corpus::{self, Entry};

#[test]
fn every_old_rules_version_replays_to_its_frozen_leaves_and_state() {
    let frozen: [&[u8]; Version::LATEST.number() as usize - 1] = [
        include_bytes!("rules-1"),
        include_bytes!("rules-2"),
        include_bytes!("rules-3"),
        include_bytes!("rules-4"),
    ];
    let ported: &[u8] = include_bytes!("rules-4-ported");
    for (version, bytes) in (1..).zip(frozen).chain([(4, ported)]) {
        let scenarios = corpus::decode(bytes);
        assert!(scenarios.len() > 100, "version {version} has only {}", scenarios.len());
        for (name, entries) in scenarios {
            replay(&format!("{name} under version {version}"), &entries);
        }
    }
}

/// Applies the commands, and verifies the leaves as an auditor does.
fn replay(name: &str, entries: &[Entry]) {
    let (mut machine, mut audited) = (Machine::new(), None::<Ledger>);
    for (index, want) in (1..).zip(entries) {
        let command = Command::decode(&want.command).expect("an old command decodes");
        let applied = machine.apply(LogId { term: 1, index }, command);
        let have = Entry::of(Vec::new(), &applied, &machine);
        assert_eq!(have.is_accepted, want.is_accepted, "{name}, entry {index}: {applied:?}");
        assert_eq!(have.leaves, want.leaves, "{name}, entry {index}");
        assert_eq!(have.state_hash, want.state_hash, "{name}, entry {index}");
        for leaf in &want.leaves {
            let leaf = CanonicalLeaf::parse(leaf.as_bytes()).expect("an old leaf parses");
            let verified = match &mut audited {
                None => Ledger::found(&leaf, Signatures::Verify).map(|it| audited = Some(it)),
                Some(ledger) => ledger.append(&leaf, Signatures::Verify).map(drop),
            };
            assert_eq!(verified, Ok(()), "{name}, entry {index}");
        }
    }
    assert_eq!(audited.as_ref().map(Ledger::hash), machine.ledger_hash(), "{name}");
    assert_eq!(Machine::restore(&machine.snapshot()), Ok(machine), "{name}");
}
