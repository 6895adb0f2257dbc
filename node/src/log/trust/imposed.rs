//! The isolations and modes in force that only the guarded system holds.
//!
//! A ban has its own list, and a closed gate enforces itself. Any other restriction is a state inside the
//! guarded system, which may forget it at a restart. The agents that imposed it then impose it again.
//!
//! The state is stored after the isolations, and only if there is any.

use std::collections::BTreeSet;
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Effect, Report};
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, ProposalId};
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::memory::Topic;
use quorate_attest::number::FencingToken;
use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::section;
use crate::action::fencing;

const HEADER: &[u8] = b"quorate-imposed/v1\n";
/// The parameters by which a restriction ends by itself, in milliseconds.
pub(crate) const DURATION_PARAMS: [&str; 2] = [TTL_PARAM, "for-ms"];

/// A decision that imposes or lifts a restriction.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct Restriction {
    cluster: ClusterId,
    pub(crate) token: FencingToken,
    pub(crate) proposal: ProposalId,
    pub(crate) action: Action,
    /// The earliest time at which it may end by itself.
    pub(crate) expires: Option<LogTime>,
    /// The agents that have imposed it.
    pub(crate) agents: BTreeSet<KeyName>,
}

impl Restriction {
    /// Returns whether `later` lifts this one or takes its place.
    fn yields_to(&self, later: &Self, charter: &Charter) -> bool {
        if self.cluster != later.cluster || self.proposal == later.proposal {
            return false;
        }
        if later.action.kind == Kind::Run {
            return self.action.kind == Kind::Halt;
        }
        if self.action.kind == Kind::IsolateMember {
            let member = |it: &Self| charter.member_named(&it.cluster, &it.action.target);
            let is_same = self.action.target == later.action.target
                || member(self).is_some_and(|it| member(later) == Some(it));
            return is_same && !is_mode(later.action.kind);
        }
        let (own, other) = (self.action.param("mode"), later.action.param("mode"));
        let is_same = if later.action.kind == Kind::Resume {
            own.is_none() || other.is_none() || own == other
        } else {
            own == other && later.action.kind == self.action.kind
        };
        is_mode(later.action.kind) && is_same
    }
}

fn is_mode(kind: Kind) -> bool {
    matches!(kind, Kind::Halt | Kind::Quiesce | Kind::Throttle | Kind::Resume)
}

/// The restrictions in the order of the log, and each cluster's decision in the slot. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Imposed(Arc<Vec<Restriction>>);

impl Imposed {
    /// Records a leaf that was just appended to `history`.
    pub(super) fn note(&mut self, history: &History, leaf: &Leaf) {
        if let Leaf::Decision(decision) = leaf {
            self.decided(decision);
        } else if let Leaf::Outcome(outcome) = leaf {
            self.reported(&outcome.report.statement, history.charter());
        } else if let (Leaf::Charter(_), Some(settlement)) = (leaf, history.charter().settlement())
        {
            let gates = settlement.entries.keys().filter(|it| it.topic() == Topic::Gate);
            for subject in gates {
                let target = format!("member:{}", subject.name());
                self.retain(|it| {
                    it.action.kind != Kind::IsolateMember
                        || it.action.target.as_str() != target
                        || subject.cluster().as_ref() != Some(&it.cluster)
                });
            }
        }
    }

    fn retain(&mut self, keeps: impl Fn(&Restriction) -> bool) {
        if !self.0.iter().all(&keeps) {
            Arc::make_mut(&mut self.0).retain(keeps);
        }
    }

    fn decided(&mut self, decision: &Decision) {
        if decision.continues.is_some() {
            return;
        }
        let (action, cluster) = (Action::of(&decision.proposal), &decision.cluster);
        self.retain(|it| {
            let is_over = it.agents.is_empty() || it.expires.is_some_and(|at| at <= decision.time);
            it.cluster != *cluster || !is_over
        });
        let concerns_isolation = matches!(
            action.kind,
            Kind::IsolateMember | Kind::UnisolateMember | Kind::RemoveMember | Kind::Readmit
        );
        if !concerns_isolation && !is_mode(action.kind) && !decision.proposal.ends_halt() {
            return;
        }
        let lasts = DURATION_PARAMS.iter().find_map(|key| action.param(key)?.parse::<Span>().ok());
        Arc::make_mut(&mut self.0).push(Restriction {
            cluster: cluster.clone(),
            token: decision.token(),
            proposal: decision.proposal.id(),
            expires: lasts.map(|span| decision.not_before.saturating_add(span)),
            action,
            agents: BTreeSet::new(),
        });
    }

    fn reported(&mut self, report: &Report, charter: &Charter) {
        let Some(known) = self.0.iter().find(|it| it.proposal == report.proposal).cloned() else {
            return;
        };
        let kind = known.action.kind;
        let imposes = kind == Kind::IsolateMember && fencing::closed_by(&known.action).is_err()
            || is_mode(kind) && kind != Kind::Resume;
        // Even a lift that may have failed counts, because imposing it again would defy the operators.
        let is_done = if imposes {
            report.effect == Effect::Effective
        } else if kind == Kind::Run {
            report.has_ended_halt()
        } else {
            report.effect != Effect::None
        };
        if report.effect == Effect::Harmful {
            // Its rollback reports `effective` too.
            self.retain(|it| it.proposal != known.proposal);
        }
        // Each host has its own modes, but one that was away must not halt a cluster that has resumed.
        let resumes_all =
            kind == Kind::Resume && known.action.target.as_str().starts_with("cluster:");
        let is_own_mode = is_mode(kind) && !resumes_all || kind == Kind::Run;
        for it in Arc::make_mut(&mut self.0).iter_mut().filter(|_| is_done) {
            if imposes && it.proposal == known.proposal {
                it.agents.insert(report.agent.clone());
            } else if it.yields_to(&known, charter) {
                it.agents.retain(|agent| is_own_mode && *agent != report.agent);
            }
        }
    }

    /// Returns the restrictions in force at `now`. The answer is final only while the slot is free.
    pub(crate) fn in_force<'a>(
        &'a self,
        cluster: &'a ClusterId,
        now: LogTime,
    ) -> impl Iterator<Item = &'a Restriction> {
        let counted = self.0.iter().filter(|it| it.cluster == *cluster && !it.agents.is_empty());
        counted.filter(move |it| it.expires.is_none_or(|at| now < at))
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        section::write(bytes, HEADER, &*self.0)
    }

    /// Reads what [`Self::write`] appended, if anything, and advances `bytes`.
    pub(super) fn read(bytes: &mut &[u8]) -> std::io::Result<Self> {
        Ok(Self(Arc::new(section::read(bytes, HEADER)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_format_opens_and_is_written_unchanged() {
        let frozen = include_bytes!("../../../tests/fixtures/imposed-v1");
        let read = Imposed::read(&mut frozen.as_slice()).unwrap();
        let cluster = read.0[0].cluster.clone();
        let kinds = read.in_force(&cluster, LogTime::MIN).map(|it| it.action.kind);
        assert_eq!(Vec::from_iter(kinds), [Kind::IsolateMember]);
        let mut written = Vec::new();
        read.write(&mut written).unwrap();
        assert_eq!(written, frozen);
    }
}
