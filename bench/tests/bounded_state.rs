//! A coordinator's memory is bounded: ended decisions leave nothing in the state machine.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use quorate_attest::id::Nonce;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_attest::signed::Signed;
use quorate_bench::history::{History, LEAVES_PER_DECISION, Pace};
use quorate_bench::world::World;
use quorate_core::{Body, Command, LogId, Machine};

const DECISIONS: u64 = 2_000;
/// By then every memory that is bounded by time or number is as full as it ever gets.
const SETTLED: u64 = 400;
/// The allowed difference in size, for the Merkle frontier (one hash per set bit of the log's size) and longer decimal
/// numbers. A leak of one word per decision would be 12 kB.
const SLACK_BYTES: usize = 1_500;

fn apply(machine: &mut Machine, index: &mut u64, commands: Vec<Command>) -> u64 {
    let mut leaves = 0;
    for command in commands {
        let line = command.to_string();
        let applied = machine.apply(LogId { term: 1, index: *index }, command);
        *index += 1;
        assert!(applied.outcome.is_ok(), "{line}: {:?}", applied.outcome);
        leaves += applied.leaves().count() as u64;
    }
    leaves
}

/// Decides `decisions` times and answers the snapshot's bytes at every 25th moment from `SETTLED` on.
fn snapshot_bytes(open_for: Span, decisions: u64) -> Vec<usize> {
    let world = World::of_fixed_keys().unwrap();
    let start = LogTime::new(1_790_000_000_000).unwrap();
    let mut history = History::new(&world, Pace { start, step: Span::from_secs(10), open_for });
    let (mut machine, mut index) = (Machine::new(), 1);
    assert_eq!(apply(&mut machine, &mut index, history.begin().unwrap()), 1);
    let mut bytes = Vec::new();
    for decision in 1..=decisions {
        let leaves = apply(&mut machine, &mut index, history.decision().unwrap());
        assert_eq!(leaves, LEAVES_PER_DECISION, "decision {decision} and its outcome");
        if decision >= SETTLED && decision % 25 == 0 {
            bytes.push(machine.snapshot().len());
        }
    }
    let ledger = machine.state().ledger().unwrap();
    assert_eq!(ledger.history().size().get(), 1 + decisions * LEAVES_PER_DECISION);
    assert!(machine.state().open().is_empty());
    let restored = Machine::restore(&machine.snapshot()).unwrap();
    assert_eq!(restored.state_hash(), machine.state_hash());
    bytes
}

fn grown(bytes: &[usize]) -> usize {
    bytes.iter().max().unwrap() - bytes.iter().min().unwrap()
}

#[test]
fn the_snapshot_does_not_grow_with_the_number_of_closed_decisions() {
    let bytes = snapshot_bytes(Span::from_secs(600), DECISIONS);
    assert!(grown(&bytes) < SLACK_BYTES, "{bytes:?}");
}

/// The control: an end is remembered until its proposal expires, and a week is longer than this
/// history. So the measure above sees what a memory per decision would be.
#[test]
fn the_growth_check_detects_state_that_is_kept_per_decision() {
    let bytes = snapshot_bytes(Span::from_secs(7 * 24 * 3_600), SETTLED + 100);
    assert!(grown(&bytes) > SLACK_BYTES, "{bytes:?}");
}

#[test]
fn operator_statements_alone_stop_growing_and_none_is_accepted_twice() {
    /// More than the log remembers of one operator.
    const FULL: u64 = 21_000;
    let World { charter, operators, .. } = World::of_fixed_keys().unwrap();
    let (charter, now) = (charter.statement, LogTime::new(1_790_000_000_000).unwrap());
    let pause = |nth: u64| Pause {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: Scope::All,
        automation: Automation::Running,
        until: None,
        reason: "one more".parse().unwrap(),
        expires: now.saturating_add(Span::from_millis(1_000 + nth)),
        nonce: Nonce::from_bytes([0; 16]),
    };
    // The state machine verifies no signature, so one line serves for all statements.
    let lines: Vec<_> = operators.iter().map(|operator| operator.sign(&charter)).collect();
    let command = |by: usize, statement| {
        Command::internal(now, Body::Pause(Signed::new(statement, vec![lines[by].clone()])))
    };
    let (mut machine, mut index) = (Machine::new(), 1);
    let founding = Body::Found(Signed::new(charter.clone(), lines.clone()));
    apply(&mut machine, &mut index, vec![Command::internal(now, founding)]);
    let bytes = [0..FULL, FULL..FULL + 2_000].map(|some| {
        apply(&mut machine, &mut index, some.map(|nth| command(0, pause(nth))).collect());
        machine.snapshot().len()
    });
    assert!(grown(&bytes) < SLACK_BYTES, "{bytes:?}");

    let mut restored = Machine::restore(&machine.snapshot()).unwrap();
    assert_eq!(restored.state_hash(), machine.state_hash());
    for nth in (0..FULL + 2_000).step_by(100) {
        let again = restored.consider(now, &command(0, pause(nth)).body);
        assert_eq!(again.leaves().count(), 0, "statement {nth} was accepted twice");
    }
    let early = Pause { nonce: Nonce::from_bytes([1; 16]), ..pause(0) };
    let by_another = apply(&mut restored, &mut index, vec![command(1, early)]);
    assert_eq!(by_another, 1, "one operator's flood holds up no other");
}
