//! The loop's decisions: the [golden scripts](quorate_world::golden) in `node/tests/scripts`, whose states are in the
//! language of [`quorate_world::snapshot`].

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_attest::log_time::LogTime;
use quorate_node::control::{Chore, Intent, Question, next};
use quorate_node::state::hold::{Stage, Standstill};
use quorate_world::{START_MS, golden, snapshot};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts")
}

fn seconds(time: LogTime) -> u64 {
    (time.get() - START_MS) / 1_000
}

fn state(said: Standstill) -> String {
    match said {
        Standstill::Free => "no stop".to_owned(),
        Standstill::Stopped(None) => "the stop".to_owned(),
        Standstill::Stopped(Some(_)) => "the stop under the hold".to_owned(),
        Standstill::Releasing(since) => format!("the release of {}", seconds(since)),
    }
}

fn words(intent: &Intent) -> String {
    let text = match intent {
        Intent::Ask(Question::Proposals) => "ask for proposals",
        Intent::Ask(Question::Turn) => "ask for the turn",
        Intent::Ask(Question::Certificate) => "ask for the start's certificate",
        Intent::Ask(Question::Running(None)) => "ask whether the member runs",
        Intent::Ask(Question::Running(Some(it))) => &format!("ask whether the member and {it} run"),
        Intent::Abandon => "ABANDON the chore",
        Intent::Mark => "mark",
        Intent::WriteHoldFile => "WRITE the hold's file",
        Intent::AdoptHoldFile => "ADOPT the hold's file",
        Intent::Hold(digest) if *digest == snapshot::cited() => "HOLD for the start",
        Intent::Hold(digest) => &format!("HOLD for {digest}"),
        Intent::Advance(Stage::Releasing(since)) => &format!("RELEASE at {}", seconds(*since)),
        Intent::Advance(Stage::Buried) => "BURY the hold",
        Intent::Advance(Stage::Holding) => "HOLD again",
        Intent::EndHold => "END the hold",
        Intent::EndHalt => "END the halt",
        Intent::Stop { strays: true, then } => {
            &format!("STOP any process, then say {}", state(*then))
        }
        Intent::Stop { strays: false, then } => {
            &format!("STOP the service, then say {}", state(*then))
        }
        Intent::LetGo => "let go",
        Intent::Publish(said) => &format!("say {}", state(*said)),
        Intent::CloseEnded => "close ended",
        Intent::Wait(why) => &format!("WAIT ({why})"),
        Intent::Execute => "EXECUTE",
        Intent::Decline(why) => &format!("DECLINE ({why})"),
        Intent::Enforce => "enforce",
        Intent::Begin(Chore::Follow(kind, it)) => &format!("FOLLOW the {kind} start of {it}"),
        Intent::Begin(Chore::Relist) => "RELIST",
    };
    text.to_owned()
}

#[test]
fn the_loop_decides_what_the_golden_scripts_say() {
    golden::assert_answers(&folder(), |state| {
        vec![Vec::from_iter(next(&snapshot::parse(state)).iter().map(words)).join("; ")]
    });
}

/// Combines the states of all scripts in pairs, and with each chore.
#[test]
fn no_two_acts_on_the_member_overlap_and_a_stop_comes_first() {
    let mut states = BTreeSet::new();
    for (_, script) in golden::scripts(&folder()) {
        states.extend(golden::questions(&script).into_iter().filter_map(|(_, state)| state));
    }
    let acts = |it: &Intent| {
        matches!(it, Intent::Execute | Intent::Decline(_) | Intent::Enforce | Intent::Begin(_))
    };
    for (first, second) in states.iter().flat_map(|a| states.iter().map(move |b| (a, b))) {
        for chore in ["", "; chore follow", "; chore follow first", "; chore relist"] {
            let state = format!("{first}; {second}{chore}");
            let now = snapshot::parse(&state);
            let intents = next(&now);
            let stop =
                intents.iter().position(|it| matches!(it, Intent::Stop { .. } | Intent::Hold(_)));
            let begins = intents.iter().position(|it| matches!(it, Intent::Begin(_)));
            if now.chore.is_some() && intents.first() != Some(&Intent::Abandon) {
                assert!(stop.is_none() && !intents.iter().any(acts), "{state}: {intents:?}");
            }
            if let Some(stop) = stop {
                assert!(
                    begins.is_none() && !intents[..stop].iter().any(acts),
                    "{state}: {intents:?}"
                );
            }
            if begins.is_some() {
                assert_eq!(intents.iter().filter(|it| acts(it)).count(), 1, "{state}: {intents:?}");
            }
        }
    }
}
