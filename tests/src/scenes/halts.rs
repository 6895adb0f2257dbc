//! The loop's decisions about a member that a vote has halted, or that an operator holds during a start
//! (*authority*).

use quorate_node::control::{Intent, next};
use quorate_node::state::hold::Stage;
use quorate_world::snapshot;

use crate::seed::Seed;

/// In each of these states the loop must stop the member, and end nothing that keeps it stopped.
const STATES: [(&str, &str); 4] = [
    ("member halted", "a halted member runs"),
    (
        "member halted; hold for a start; member dead; member returns by a start",
        "a start ends a halt",
    ),
    (
        "hold by an operator; hold buried; member returns by a start",
        "a start ends an operator's hold",
    ),
    ("member halted; hold by an operator; order resume", "a resume ends an operator's hold"),
];

pub(super) fn play(_: Seed) -> Vec<String> {
    let ends = |it: &Intent| {
        matches!(it, Intent::EndHalt | Intent::EndHold | Intent::Advance(Stage::Releasing(_)))
    };
    let lets_go = |state: &str| {
        let intents = next(&snapshot::parse(state));
        intents.iter().any(ends) || !intents.iter().any(|it| matches!(it, Intent::Stop { .. }))
    };
    let wrong = STATES.iter().filter(|(state, _)| lets_go(state)).map(|(_, wrong)| *wrong);
    let absorbed = is_absorbed().then_some("an operator's hold becomes part of a start's");
    wrong.chain(absorbed).map(|wrong| format!("authority: {wrong}")).collect()
}

/// Returns whether an operator who asks for a hold during a start's gets one that ends by itself.
fn is_absorbed() -> bool {
    let [asked, present] =
        ["hold by an operator", "hold for a start"].map(|state| snapshot::parse(state).hold);
    asked.expect("the state has a hold").unless_standing(present.as_ref()).is_for_start()
}
