//! The bars that hold automation back, and their end for a later failure (rules version 3).
//!
//! An operator who turns a repair down judges one failure. Once every agent has seen the member up,
//! the next failure is another one. Any other reason for the same proposal, such as a measurement on a
//! member that answers, stays barred until it is acknowledged.

use std::collections::BTreeSet;

use quorate_attest::id::{ClusterId, MemberId, ProposalId, Word};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::ledger::{Ledger, Question};
use crate::message::rejection::ack_command;
use crate::observation::{Observations, Seen, seen};
use crate::rule::is_for_the_broken;
use crate::state::State;

/// The turned-down repairs whose target every agent has seen up since.
pub(crate) type Recovered = BTreeSet<ProposalId>;

/// A kind and target that automation may not propose, because such a proposal was vetoed, rejected
/// or withdrawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bar {
    /// The barred kind.
    pub kind: Kind,
    /// The barred target.
    pub target: Word,
    /// The proposal that was turned down.
    pub proposal: ProposalId,
    /// Whether the target has recovered since, so that the bar does not apply if it fails again.
    pub has_recovered: bool,
}

impl Bar {
    /// Returns the command that lifts the bar.
    #[must_use]
    pub fn remedy(&self) -> String {
        ack_command(self.proposal).into()
    }
}

impl State {
    /// Lists the bars of `cluster` on kinds that automation could otherwise propose.
    #[must_use]
    pub fn bars(&self, cluster: &ClusterId) -> Vec<Bar> {
        let all = self.ledger.iter().flat_map(|ledger| ledger.bars().of(cluster));
        all.filter(|((_, kind, _), _)| kind.may_be_automatic())
            .map(|((_, kind, target), proposal)| Bar {
                kind: *kind,
                target: target.clone(),
                proposal,
                has_recovered: self.v2.sections.recovered.contains(&proposal),
            })
            .collect()
    }

    /// Returns the proposal that bars `question` now.
    pub(crate) fn barred_by(&self, question: &Question) -> Option<ProposalId> {
        let ledger = self.ledger.as_ref()?;
        let answered = ledger.bars().bars(question)?;
        let has_failed_again = self.v2.sections.recovered.contains(&answered)
            && !is_up(ledger, &self.observations, question)
            && !mutant::is("bar-outlasts-recovery");
        (!has_failed_again).then_some(answered)
    }

    /// Records the barred repairs in `cluster` whose target is up.
    pub(crate) fn note_recoveries(&mut self, cluster: &ClusterId) {
        let Some(ledger) = self.ledger.as_ref().filter(|it| it.charter().is_v3()) else { return };
        let recovered = &mut self.v2.sections.recovered;
        let is_new = |(question, id): &(&Question, ProposalId)| {
            is_for_the_broken(question.1)
                && !recovered.contains(id)
                && (is_up(ledger, &self.observations, question)
                    || mutant::is("bar-ends-without-recovery"))
        };
        let new: Vec<_> = ledger.bars().of(cluster).filter(is_new).map(|(_, id)| id).collect();
        if !new.is_empty() {
            let standing: BTreeSet<_> = ledger.bars().proposals().collect();
            recovered.retain(|id| standing.contains(id));
            recovered.extend(new);
        }
    }
}

/// Returns whether every agent that reports on the target says `up`, and at least one does. Agents
/// report each change, so the age of their newest observations does not matter.
fn is_up(ledger: &Ledger, observations: &Observations, (cluster, _, target): &Question) -> bool {
    let member = target.as_str().strip_prefix("member:").and_then(|id| id.parse::<MemberId>().ok());
    let Some(member) = member else { return false };
    let dead = ledger.tombstoned(cluster);
    let agents =
        ledger.charter().quorum_agents(cluster).filter(|line| !dead.contains(&line.member));
    let mut said =
        agents.filter_map(|line| seen(observations.latest(line.key.name())?, &member)).peekable();
    said.peek().is_some() && said.all(|state| state == Seen::Up)
}
