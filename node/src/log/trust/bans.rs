//! The bans and unbans of the verified log, until they expire (rules version 2).
//!
//! The history keeps only the newest decision of a target, not its kind or outcome, so the agent
//! tracks them here. They are stored after the pinned history, and only if there are any.

mod settle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, ProposalId, Word};
use quorate_attest::leaf::{Decision, Leaf, Outcome};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::section;

const HEADER: &[u8] = b"quorate-bans/v1\n";
const HARM_HEADER: &[u8] = b"quorate-ban-harm/v1\n";

/// The stored form of [`BanDecision::harm_reporters`].
type HarmReporters = BTreeMap<ProposalId, BTreeSet<KeyName>>;

/// A decided `ban-peer` or `unban-peer`.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct BanDecision {
    cluster: ClusterId,
    /// The token of its first decision.
    pub(crate) token: FencingToken,
    pub(crate) proposal: ProposalId,
    pub(crate) action: Action,
    /// The end of a ban: its time to live after the earliest start that the decision allows.
    pub(crate) expires: LogTime,
    result: CombinedOutcome,
    /// With parties, the executors that have reported harm. The released list has no place for them.
    #[borsh(skip)]
    harm_reporters: BTreeSet<KeyName>,
}

/// The executors' reports, combined. A later variant outweighs an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
enum CombinedOutcome {
    /// No executor has reported a change, so the decision may still be void or cancelled.
    Nothing,
    /// A ban was put in force, or an unban was attempted.
    Counts,
    /// A ban was harmful, so it is rolled back.
    RolledBack,
}

impl BanDecision {
    /// Returns whether this is a ban that has not expired at `now`.
    pub(crate) fn bans_at(&self, now: LogTime) -> bool {
        self.action.kind == Kind::BanPeer && now < self.expires
    }

    /// Returns whether enough executors have reported harm to end the ban on every host.
    pub(crate) fn was_harmful(&self) -> bool {
        self.result == CombinedOutcome::RolledBack
    }

    /// Returns whether harm ends the ban on the host of `agent`. Its own report is enough there: the last
    /// executor to apply a ban may be the only one that sees the chain stop.
    pub(crate) fn was_harmful_for(&self, agent: &KeyName) -> bool {
        self.was_harmful() || self.harm_reporters.contains(agent)
    }

    /// Records a report of harm by `agent`, and returns its weight.
    fn note_harm(&mut self, charter: &Charter, agent: &KeyName) -> CombinedOutcome {
        if charter.has_parties() {
            self.harm_reporters.insert(agent.clone());
            if !charter.confirms_harm(&self.harm_reporters) {
                return CombinedOutcome::Nothing;
            }
        }
        CombinedOutcome::RolledBack
    }

    fn is_on(&self, cluster: &ClusterId, target: &Word) -> bool {
        self.cluster == *cluster && self.action.target == *target
    }
}

/// The decisions in the order of the log. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bans(Arc<Vec<BanDecision>>);

impl Bans {
    /// Records a leaf that was just appended to `history`.
    pub(super) fn note(&mut self, history: &History, leaf: &Leaf) {
        if !history.charter().is_v2() {
            return;
        }
        if let Leaf::Decision(decision) = leaf {
            self.decided(decision);
        } else if let Leaf::Outcome(outcome) = leaf {
            self.reported(outcome, history.charter());
        }
    }

    fn decided(&mut self, decision: &Decision) {
        let proposal = &decision.proposal;
        if self.0.iter().any(|known| known.expires <= decision.time) {
            // An expired ban is kept for as long as a longer one that it has replaced.
            let mut unexpired = BTreeSet::new();
            Arc::make_mut(&mut self.0).retain(|known| {
                let place = (known.cluster.clone(), known.action.target.clone());
                if known.expires > decision.time {
                    unexpired.insert(place.clone());
                }
                unexpired.contains(&place)
            });
        }
        if decision.continues.is_some() || !matches!(proposal.kind, Kind::BanPeer | Kind::UnbanPeer)
        {
            return;
        }
        // An unban is kept for as long as a ban that it lifts.
        let earlier = self.0.iter().filter(|it| it.is_on(&decision.cluster, &proposal.target));
        let expires = match proposal.ttl() {
            Some(ttl) => Some(decision.not_before.saturating_add(ttl)),
            None => earlier.map(|it| it.expires).max(),
        };
        let Some(expires) = expires else { return };
        Arc::make_mut(&mut self.0).push(BanDecision {
            cluster: decision.cluster.clone(),
            token: decision.token(),
            proposal: proposal.id(),
            action: Action::of(proposal),
            expires,
            result: CombinedOutcome::Nothing,
            harm_reporters: BTreeSet::new(),
        });
    }

    fn reported(&mut self, outcome: &Outcome, charter: &Charter) {
        let report = &outcome.report.statement;
        let Some(at) = self.0.iter().rposition(|it| it.proposal == report.proposal) else { return };
        let known = &mut Arc::make_mut(&mut self.0)[at];
        let result = if known.action.kind == Kind::UnbanPeer {
            let counts = report.effect != Effect::None && !mutant::is("lifted-ban-reapplied");
            if counts { CombinedOutcome::Counts } else { CombinedOutcome::Nothing }
        } else if report.effect == Effect::Harmful && !mutant::is("harmful-ban-reapplied") {
            known.note_harm(charter, &outcome.agent)
        } else if report.puts_ban_in_force(charter.version()) {
            CombinedOutcome::Counts
        } else {
            CombinedOutcome::Nothing
        };
        known.result = known.result.max(result);
    }

    /// Returns the decisions of `cluster`, whatever came of them. Some may have expired.
    pub(crate) fn of<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = &'a BanDecision> {
        self.0.iter().filter(move |it| it.cluster == *cluster)
    }

    /// Returns the newest ban or unban of `target` that took effect and was not rolled back.
    pub(crate) fn newest(&self, cluster: &ClusterId, target: &Word) -> Option<&BanDecision> {
        self.0
            .iter()
            .rev()
            .find(|it| it.result == CombinedOutcome::Counts && it.is_on(cluster, target))
    }

    /// Returns the bans in force at `now`. The answer is final only while the cluster's slot is free.
    pub(crate) fn in_force(&self, cluster: &ClusterId, now: LogTime) -> Vec<&BanDecision> {
        let mut seen = BTreeSet::new();
        let counted = self
            .0
            .iter()
            .rev()
            .filter(|it| it.result == CombinedOutcome::Counts && it.cluster == *cluster);
        counted.filter(|it| seen.insert(it.action.target.clone()) && it.bans_at(now)).collect()
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        section::write(bytes, HEADER, &*self.0)?;
        let harmed = self.0.iter().filter(|ban| !ban.harm_reporters.is_empty());
        let reporters: HarmReporters =
            harmed.map(|ban| (ban.proposal, ban.harm_reporters.clone())).collect();
        section::write(bytes, HARM_HEADER, &reporters)
    }

    /// Reads what [`Self::write`] appended, if anything, and advances `bytes`.
    pub(super) fn read(bytes: &mut &[u8]) -> std::io::Result<Self> {
        let mut all: Vec<BanDecision> = section::read(bytes, HEADER)?;
        let reporters: HarmReporters = section::read(bytes, HARM_HEADER)?;
        for ban in &mut all {
            ban.harm_reporters = reporters.get(&ban.proposal).cloned().unwrap_or_default();
        }
        Ok(Self(Arc::new(all)))
    }
}
