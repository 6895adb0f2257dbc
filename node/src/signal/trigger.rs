//! Decides whether a playbook's measured signals hold for a target.

use std::collections::BTreeSet;

use quorate_attest::agent_statement::{Fact, FactKind, Observe};
use quorate_attest::charter::Charter;
use quorate_attest::id::Word;

use crate::playbook::{FiringPlaybook, Matching, Playbook, Signal};

/// Returns the fact that `signal` holds for `target`.
pub(super) fn fact(playbook: &Playbook, signal: &Signal, target: &Word) -> Option<Fact> {
    FactKind::Signal.fact(format!("{}/{} {target}", playbook.id, signal.name))
}

pub(super) struct Evidence<'a> {
    pub(super) charter: &'a Charter,
    /// The facts that this agent tried to measure.
    pub(super) measured: &'a BTreeSet<Fact>,
    /// Those of them that hold.
    pub(super) own: &'a [Fact],
    /// The fresh, verified observations of the other observers.
    pub(super) others: &'a [Observe],
}

impl Evidence<'_> {
    /// Returns the trigger of `playbook` for `target`, if it holds.
    pub(super) fn firing(&self, playbook: &Playbook, target: &Word) -> Option<FiringPlaybook> {
        let signals = &playbook.detect.signals;
        let held: Vec<(&Signal, bool)> = signals
            .iter()
            .filter(|signal| signal.criterion().is_some())
            .filter_map(|signal| {
                let fact = fact(playbook, signal, target)?;
                self.holds(signal, &fact, target).then(|| (signal, self.own.contains(&fact)))
            })
            .collect();
        if playbook.detect.matching == Matching::All && held.len() < signals.len() {
            return None;
        }
        let names: Vec<&str> = held.iter().map(|(signal, _)| signal.name.as_str()).collect();
        Some(FiringPlaybook {
            playbook: playbook.id.clone(),
            digest: playbook.digest,
            target: target.clone(),
            lasting: held.iter().map(|(signal, _)| signal.lasting).max()?,
            is_own: held.iter().any(|(_, is_own)| *is_own),
            names: names.join(", "),
        })
    }

    /// A signal that this agent can measure must hold here, and for enough observers. For anything else, only
    /// the target's own agent is believed.
    fn holds(&self, signal: &Signal, fact: &Fact, target: &Word) -> bool {
        let mut agreeing = self.others.iter().filter(|observe| observe.fact.contains(fact));
        if self.measured.contains(fact) {
            let needed = usize::try_from(signal.observers).unwrap_or(usize::MAX);
            return self.own.contains(fact) && agreeing.count() + 1 >= needed;
        }
        let member = target.as_str().strip_prefix("member:");
        agreeing.any(|observe| {
            self.charter.agent(&observe.agent).is_some_and(|it| Some(it.member.as_str()) == member)
        })
    }
}
