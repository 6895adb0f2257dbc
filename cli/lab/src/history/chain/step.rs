//! The steps of a chain's history, and the named checks.

use super::super::checks::Sequence;
use super::super::step::{self, Vocabulary, Who};
use crate::{Sentries, Topology, VALIDATORS};

pub(super) type Step = step::Step<Verb>;
pub(super) type History = step::History<Verb>;

/// The named checks, grouped by deployment. Each continues where the one before it ended.
pub(super) const CHECKS: [&Sequence; 5] = [
    &[
        ("crashed member", "four, crash n2, recover"),
        ("stuck consensus", "stop n3 n4, recover"),
        ("second signer", "twin n1, settle"),
    ],
    &[
        ("split views", "four, split, recover"),
        ("partition", "lag n1 n2, watch, settle"),
        ("ban during lag", "lag n3, watch, double-commit n4, watch"),
    ],
    &[("double commit", "seven, double-commit n4, banned n4"), ("unban", "unban n4, recover")],
    &[
        ("sentry stall", "four-with-sentries, stop n3 n4, recover"),
        ("relayed ban", "double-commit n1, banned n1"),
    ],
    &[
        ("private crash", "four-parties, crash n2, recover"),
        ("private stall", "stop n3 n4, recover"),
        ("private ban", "double-commit n4, banned n4"),
    ],
];

/// The action of a step. `docs/how-to/write-a-system-file.md` describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::history) enum Verb {
    Layout(Topology),
    Crash,
    Stop,
    Lag,
    Drop,
    Split,
    Twin,
    DoubleCommit,
    Banned,
    Unban,
    Watch,
    Settle,
    Recover,
}

const fn layout(validators: usize, sentries: Sentries) -> Verb {
    Verb::Layout(Topology { validators, sentries, has_parties: false })
}

const VERBS: [(Verb, &str, usize, usize); 19] = [
    (layout(4, Sentries::Absent), "four", 0, 0),
    (layout(4, Sentries::Unguarded), "four-with-sentries", 0, 0),
    (layout(4, Sentries::Enforcers), "four-with-enforcers", 0, 0),
    (Verb::Layout(Topology { has_parties: true, ..Topology::FOUR }), "four-parties", 0, 0),
    (layout(7, Sentries::Absent), "seven", 0, 0),
    (layout(7, Sentries::Unguarded), "seven-with-sentries", 0, 0),
    (layout(7, Sentries::Enforcers), "seven-with-enforcers", 0, 0),
    (Verb::Crash, "crash", 1, 7),
    (Verb::Stop, "stop", 1, 7),
    (Verb::Lag, "lag", 1, 7),
    (Verb::Drop, "drop", 0, 0),
    (Verb::Split, "split", 0, 0),
    (Verb::Twin, "twin", 1, 1),
    (Verb::DoubleCommit, "double-commit", 1, 1),
    (Verb::Banned, "banned", 1, 1),
    (Verb::Unban, "unban", 1, 1),
    (Verb::Watch, "watch", 0, 0),
    (Verb::Settle, "settle", 0, 0),
    (Verb::Recover, "recover", 0, 0),
];

impl Vocabulary for Verb {
    const VERBS: &'static [(Self, &'static str, usize, usize)] = &VERBS;
    const EXAMPLE: &'static str = "stop n3 n4, recover";

    fn members() -> Vec<Who> {
        VALIDATORS.iter().copied().map(Who::Member).collect()
    }

    fn is_layout(self) -> bool {
        matches!(self, Self::Layout(_))
    }

    fn is_recovery(self) -> bool {
        matches!(self, Self::Settle | Self::Recover)
    }
}

/// Returns the nodes that `history` names, or else four validators.
pub(super) fn topology(history: &History) -> Topology {
    if let Some(Verb::Layout(topology)) = history.0.first().map(|step| step.verb) {
        return topology;
    }
    Topology::FOUR
}

/// Refuses a step that names a validator which the chain does not have.
pub(super) fn check_members(history: &History) -> Result<(), String> {
    let names = topology(history).names();
    let is_wrong = |step: &&Step| step.members.iter().any(|who| !names.contains(&who.word()));
    history.0.iter().find(is_wrong).map_or(Ok(()), |step| {
        Err(format!("{step}: the validators are {}; for more, begin with seven", names.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checks_of_each_deployment_form_a_history() {
        for sequence in CHECKS {
            let text = Vec::from_iter(sequence.iter().map(|it| it.1)).join(", ");
            let history: History = text.parse().unwrap();
            assert!(history.0[0].is_layout());
            assert_eq!((history.to_string(), check_members(&history)), (text, Ok(())));
        }
    }

    #[test]
    fn a_step_needs_a_chains_verb_and_one_of_its_validators() {
        let refusal = |text: &str| text.parse::<History>().and_then(|it| check_members(&it)).err();
        assert_eq!(refusal("seven-with-sentries, crash n7"), None);
        assert!(refusal("crash n1 n5").unwrap().contains("n1, n2, n3, n4; for more"));
        assert!(refusal("crash writer").unwrap().contains("name each of n1"));
        assert!(refusal("lose n1").unwrap().contains("the steps are four, "));
    }
}
