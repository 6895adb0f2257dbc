//! The third release: its false alarm and its declaration without a wait.

use std::fs;
use std::path::PathBuf;

use quorate_attest::agent_statement::Answer;
use quorate_member::primitive::{Measure, Witness};
use quorate_node::action::Execution;
use quorate_node::execute::report::Outcome;
use quorate_tests::working_copy::{fixture, ledger_hash};
use quorate_tests::{binary, manual};

fn frozen(name: &str) -> PathBuf {
    fixture("..").join(name)
}

#[test]
fn its_false_alarm_and_declaration_without_a_wait_replay_to_the_same_hash() {
    let file = |name: &str| frozen("no-wait-1").join(name).display().to_string();
    let (export, charter) = (file("log.export"), file("charter.leaf"));
    for signed in [&export, &file("declaration.tlog-proof")] {
        drop(binary::stdout_of(&["log", "verify", signed, "--charter", &charter], None));
    }
    let hash = ledger_hash(&frozen("no-wait-1/replay.json"));
    drop(binary::stdout_of(
        &["log", "verify", &export, "--replay", "--charter", &charter, "--against", &hash],
        None,
    ));
}

#[test]
fn its_witness_of_a_skipped_wait_gives_the_same_note() {
    let record = fs::read_to_string(frozen("no-wait-1/record.json")).expect("the record");
    let grounds = "2 hosts attested to stay off until the survivor has started";
    let witness = Witness::default().with("no-wait", Measure::Value(grounds.to_owned()));
    let execution = Execution { answer: Answer::Applied, detail: String::new() };
    let notes = Outcome::measured(&execution, &witness, None, None).told.notes;
    let note = format!("{:?}", notes.last().expect("a note"));
    manual::assert_has(&record, &[witness.text().lines().last().expect("a line"), &note]);
}
