//! The state machine takes any command that decodes without a panic, and the same entries give the
//! same state, with or without a snapshot between them (*replay-equal*).

use quorate_core::{Command, LogId, Machine};

/// Splits an input into entries, each preceded by its length as a little-endian `u32`.
fn entries(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        let (entry, rest) = rest.split_at(length.min(rest.len()));
        bytes = rest;
        Some(entry)
    })
}

/// Applies a history to two replicas, one of which is restored from snapshots.
pub(crate) fn apply(bytes: &[u8]) -> bool {
    let (mut machine, mut other) = (Machine::new(), Machine::new());
    let mut accepted = false;
    for (index, entry) in (0..).zip(entries(bytes)) {
        let Ok(command) = Command::decode(entry) else { continue };
        let at = LogId { term: 1, index };
        let applied = machine.apply(at, command.clone());
        if index % 16 == bytes.len() as u64 % 16 {
            other = Machine::restore(&other.snapshot()).expect("our own snapshot");
        }
        assert_eq!(other.apply(at, command), applied, "two replicas answer differently");
        accepted |= applied.outcome.is_ok();
    }
    assert_eq!(machine.state_hash(), other.state_hash(), "two replicas differ");
    accepted
}

/// A snapshot from the disk or from another coordinator.
pub(crate) fn snapshot(bytes: &[u8]) -> bool {
    let Ok(machine) = Machine::restore(bytes) else { return false };
    assert_eq!(machine.snapshot(), bytes, "a second encoding of a snapshot");
    true
}
