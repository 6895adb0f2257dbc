//! Incidents that follow a playbook: their attempts and their escalation to operators.
//!
//! The state derives from decisions that name a [`Rung`] and from their reports, so everyone with
//! the same log agrees on which attempt is next and when. **An escalation is state, not a
//! message.** It begins with the leaf that records the last failure and lasts until an operator
//! closes the incident. Leader changes and restarts do not affect it, and a Byzantine leader can
//! neither hide nor repeat it.
//!
//! Invariants (*budget*): each attempt follows the recorded end of the previous one and its pause;
//! no automatic attempt follows an escalation; a target has at most one active incident per
//! playbook.
//!
//! If a successful attempt has a report without an execution record, the incident stays
//! *unverified* until an operator closes it; neither a cooldown nor a reset ends that. Its
//! escalation sequence still ends, so a new failure opens a new incident, until the target has
//! [`UNVERIFIED_MAX`] unverified ones.
//!
//! Memory is bounded: an incident is dropped after a success and its cooldown, or when an operator
//! closes it or resets the target's breaker. Only unverified incidents accumulate.

mod not_due;
mod unverified;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use borsh::{BorshDeserialize, BorshSerialize};

pub use self::not_due::RungNotDue;
pub use self::unverified::{UNVERIFIED_MAX, Unverified};
use super::cluster::Slot;
use super::response::{Opener, Response};
use crate::agent_statement::Effect;
use crate::id::{ClusterId, Digest, IncidentId, PlaybookId, ProposalId, Word};
use crate::ladder::terms::Terms;
use crate::ladder::{OnFailure, Rto, Rung, Severity};
use crate::leaf::{Decision, Leaf, Outcome};
use crate::log_time::{LogTime, Span};
use crate::number::DecisionNumber;
use crate::operator_statement::Subject;
use crate::proposal::Proposal;
use crate::remediation::Kind;
use crate::shared::Shared;
use crate::words;

words! {
    /// The result of an attempt.
    #[derive(BorshSerialize, BorshDeserialize)]
    pub enum AttemptEnd {
        /// Every executor verified the effect.
        Effective => "effective",
        /// It was executed and changed nothing.
        Ineffective => "ineffective",
        /// It failed, was refused by its own precondition, or did harm.
        Failed => "failed",
        /// Operators abandoned it, because no result arrived in time.
        Deadline => "deadline",
    }
}

/// One attempt of an incident.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Attempt {
    /// Its position in the escalation sequence.
    pub rung: Rung,
    /// The decided proposal.
    pub proposal: ProposalId,
    /// The number it was first decided under.
    pub number: DecisionNumber,
    /// The time of the decision.
    pub decided: LogTime,
    /// The time and result when its slot was freed; `None` while it runs.
    pub ended: Option<(LogTime, AttemptEnd)>,
    /// The worst that its executors reported so far.
    worst: AttemptEnd,
    /// Whether one of them reported harm.
    harmed: bool,
    /// Whether one of them reported without a record.
    unrecorded: bool,
}

/// An escalation to operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Escalation {
    /// Log time of the leaf that recorded the last failure.
    pub since: LogTime,
    /// The severity.
    pub severity: Severity,
    /// The decision that failed.
    pub number: DecisionNumber,
}

/// An incident that follows a playbook.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Incident {
    pub target: Word,
    /// The time of its first decision.
    pub since: LogTime,
    pub attempts: u32,
    pub last: Attempt,
    /// Set once, and until the incident is closed.
    pub escalated: Option<Escalation>,
    /// Set once, and until an operator closes the incident.
    pub unverified: Option<Unverified>,
    /// Whether an operator reset the target's breaker, which ends the escalation sequence.
    pub(super) reset: bool,
    /// The response targets, and whether an operator has responded.
    pub response: Response,
    /// The attempt before, while the newest may still be void (R14).
    before: Option<Box<Attempt>>,
}

impl Incident {
    /// Returns the playbook's id.
    pub const fn playbook(&self) -> &PlaybookId {
        &self.last.rung.playbook
    }

    /// Returns the recovery time objective.
    pub const fn rto(&self) -> Option<Rto> {
        self.last.rung.rto
    }

    /// Returns whether it has ended at `now` and is not unverified.
    pub fn is_over(&self, now: LogTime) -> bool {
        self.has_ended(now) && self.unverified.is_none()
    }

    /// Returns whether its escalation sequence has ended at `now`, by a success and its cooldown or
    /// by a reset. A later failure of the target is a new incident.
    pub fn has_ended(&self, now: LogTime) -> bool {
        let worked = matches!(self.last.ended, Some((ended, AttemptEnd::Effective))
                if ended.saturating_add(self.last.rung.quiet) <= now);
        self.reset || (self.escalated.is_none() && worked)
    }

    fn is_of(&self, target: &Word, playbook: &PlaybookId, digest: &Digest) -> bool {
        let rung = &self.last.rung;
        self.target == *target && rung.playbook == *playbook && rung.digest == *digest
    }

    /// Checks that `rung` may follow the newest attempt at `now`. After automation has ended, an
    /// operator may repeat the step or go to a later one.
    fn admits(&self, (rung, by): (&Rung, Opener), now: LogTime) -> Result<(), RungNotDue> {
        if self.escalated.is_some() && by == Opener::Automation {
            return Err(RungNotDue::Escalated);
        }
        let last = &self.last;
        let Some((ended, end)) = last.ended else {
            return Err(RungNotDue::Running { number: last.number });
        };
        let after = (last.rung.step, last.rung.attempt);
        let again = rung.step == after.0 && rung.attempt == after.1 + 1;
        let on = rung.step > after.0 && rung.attempt == 1;
        let follows = match (by, end, last.rung.on_failure) {
            (Opener::Person, _, _) | (_, AttemptEnd::Effective, _) => again || on,
            (_, _, OnFailure::Retry) => again,
            (_, _, OnFailure::Next) => on,
            (_, _, OnFailure::Escalate) => false,
        };
        if !follows {
            return Err(RungNotDue::Order { after, found: (rung.step, rung.attempt) });
        }
        let next_allowed = ended.saturating_add(last.rung.pause);
        if now < next_allowed {
            return Err(RungNotDue::Pause { pause: last.rung.pause, next_allowed });
        }
        Ok(())
    }

    /// Records the end of the newest attempt, and escalates if its failure requires that.
    fn end(&mut self, at: LogTime, end: AttemptEnd) {
        self.last.ended = Some((at, end));
        self.before = None;
        let failed = end != AttemptEnd::Effective;
        if !failed && self.last.unrecorded {
            self.unverified.get_or_insert(Unverified { since: at, number: self.last.number });
        }
        let asks = self.last.harmed || self.last.rung.on_failure == OnFailure::Escalate;
        if failed && asks {
            self.escalated.get_or_insert(Escalation {
                since: at,
                severity: self.last.rung.severity,
                number: self.last.number,
            });
        }
    }
}

/// The incidents that follow a playbook and are not over.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Incidents {
    of: Shared<BTreeMap<(ClusterId, IncidentId), Incident>>,
}

impl Incidents {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        for incident in self.of.values_mut() {
            let mut times = vec![&mut incident.since];
            times.extend(incident.escalated.as_mut().map(|it| &mut it.since));
            times.extend(incident.unverified.as_mut().map(|it| &mut it.since));
            for attempt in incident.before.as_deref_mut().into_iter().chain([&mut incident.last]) {
                times.push(&mut attempt.decided);
                times.extend(attempt.ended.as_mut().map(|(at, _)| at));
            }
            for time in times {
                *time = time.saturating_sub(by);
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ClusterId, &IncidentId, &Incident)> {
        self.of.iter().map(|((cluster, id), incident)| (cluster, id, incident))
    }

    pub(super) fn get(&self, cluster: &ClusterId, id: &IncidentId) -> Option<&Incident> {
        self.of.get(&(cluster.clone(), id.clone()))
    }

    /// Checks that a proposal's attempt is due at `now`.
    pub(super) fn admits(
        &self,
        proposal: &Proposal,
        (rung, by): (&Rung, Opener),
        now: LogTime,
    ) -> Result<(), RungNotDue> {
        let mut known = self.iter().filter(|(cluster, _, incident)| {
            **cluster == proposal.cluster
                && incident.is_of(&proposal.target, &rung.playbook, &rung.digest)
                && !incident.has_ended(now)
        });
        let place = (&proposal.cluster, &proposal.target, &rung.playbook, &rung.digest);
        let have = self.unverified(place);
        match known.next() {
            Some((_, id, incident)) if *id == proposal.incident => incident.admits((rung, by), now),
            Some(_) => Err(RungNotDue::OtherIncident),
            None if self.get(&proposal.cluster, &proposal.incident).is_some() => {
                Err(RungNotDue::NameTaken)
            }
            None if have >= UNVERIFIED_MAX => Err(RungNotDue::Unverified { have }),
            None if (rung.step, rung.attempt) == (1, 1) => Ok(()),
            None => Err(RungNotDue::NotFirst { found: (rung.step, rung.attempt) }),
        }
    }

    /// Applies a validated leaf. `slot` is the slot before it, and `freed` whether it freed it.
    pub(super) fn take(&mut self, (leaf, by): (&Leaf, Opener), slot: Option<&Slot>, freed: bool) {
        match leaf {
            Leaf::Decision(decision) if decision.proposal.kind == Kind::Abandon => {
                let given_up = slot.map(|slot| slot.proposal);
                if let Some(incident) = self.running(&decision.cluster, given_up) {
                    incident.end(decision.time, AttemptEnd::Deadline);
                }
            }
            Leaf::Decision(decision) if decision.continues.is_none() => self.begin(decision, by),
            // The same action under a higher token, or its rollback.
            Leaf::Decision(_) => {}
            Leaf::Outcome(outcome) => self.report(outcome, slot, freed),
            Leaf::Void(void) if void.refused().is_some() || freed => {
                self.undo(
                    (void.cluster.clone(), void.proposal.incident.clone()),
                    void.proposal.id(),
                );
            }
            Leaf::Act(signed) => self.act(&signed.statement.cluster, signed.statement.subject()),
            Leaf::Void(_)
            | Leaf::Charter(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Incarnation(_) => {}
        }
    }

    fn begin(&mut self, decision: &Decision, by: Opener) {
        let proposal = &decision.proposal;
        // A validated decision has valid attempt parameters, or none.
        let Ok(Some(rung)) = Rung::of(proposal) else { return };
        let last = Attempt {
            rung,
            proposal: proposal.id(),
            number: decision.number,
            decided: decision.time,
            ended: None,
            worst: AttemptEnd::Effective,
            harmed: false,
            unrecorded: false,
        };
        let key = (decision.cluster.clone(), proposal.incident.clone());
        let incident = match self.of.entry(key) {
            Entry::Occupied(known) => {
                let incident = known.into_mut();
                incident.attempts = incident.attempts.saturating_add(1);
                let before = std::mem::replace(&mut incident.last, last);
                incident.before = Some(Box::new(before));
                incident
            }
            Entry::Vacant(place) => place.insert(Incident {
                target: proposal.target.clone(),
                since: decision.time,
                attempts: 1,
                last,
                escalated: None,
                unverified: None,
                reset: false,
                response: Response::default(),
                before: None,
            }),
        };
        let terms = Terms::of(proposal).unwrap_or_default();
        incident.response.decided(decision.number, terms, by);
    }

    fn report(&mut self, outcome: &Outcome, slot: Option<&Slot>, freed: bool) {
        let Some(incident) = self.running(&outcome.cluster, slot.map(|slot| slot.proposal)) else {
            return;
        };
        let last = &mut incident.last;
        last.unrecorded |= !outcome.report.statement.names_record();
        match outcome.report.statement.effect {
            Effect::Effective => {}
            Effect::Ineffective if last.worst == AttemptEnd::Effective => {
                last.worst = AttemptEnd::Ineffective;
            }
            Effect::Ineffective => {}
            Effect::Harmful => {
                last.harmed = true;
                last.worst = AttemptEnd::Failed;
            }
            Effect::Unmeasured if outcome.report.statement.is_success() => {}
            Effect::Inconclusive | Effect::None | Effect::Unmeasured => {
                last.worst = AttemptEnd::Failed;
            }
        }
        if freed {
            let end = incident.last.worst;
            incident.end(outcome.time, end);
        }
    }

    /// Takes back the attempt that was a false alarm. Once an operator takes part, a decline is a result
    /// that may open a later step.
    pub(super) fn excuse(&mut self, cluster: &ClusterId, proposal: ProposalId) {
        let found = self.iter().find(|(of, _, incident)| {
            *of == cluster && incident.last.proposal == proposal && !incident.response.answered
        });
        if let Some(key) = found.map(|(of, id, _)| (of.clone(), id.clone())) {
            self.undo(key, proposal);
        }
    }

    /// Takes back a decision that never started: the attempt before it is the newest again.
    fn undo(&mut self, key: (ClusterId, IncidentId), proposal: ProposalId) {
        let Some(incident) = self.of.get_mut(&key) else { return };
        if incident.last.proposal != proposal || incident.last.ended.is_some() {
            return;
        }
        match incident.before.take() {
            Some(before) => {
                incident.last = *before;
                incident.attempts = incident.attempts.saturating_sub(1);
            }
            None => drop(self.of.remove(&key)),
        }
    }

    /// Applies an operator's act that closes the incident or resets its target.
    fn act(&mut self, cluster: &ClusterId, subject: Option<Subject>) {
        match subject {
            Some(Subject::Incident(id)) => {
                self.of.remove(&(cluster.clone(), id));
            }
            Some(Subject::Target(target)) => self.reset(cluster, &target),
            Some(Subject::Decision(token)) => {
                let of_cluster = self.of.iter_mut().filter(|((of, _), _)| of == cluster);
                of_cluster.for_each(|(_, one)| one.response.acknowledged(token.number));
            }
            Some(Subject::Proposal(_) | Subject::Journal { .. }) | None => {}
        }
    }

    /// Returns the incident whose newest attempt is this proposal and has not ended.
    fn running(
        &mut self,
        cluster: &ClusterId,
        proposal: Option<ProposalId>,
    ) -> Option<&mut Incident> {
        let proposal = proposal?;
        self.of.iter_mut().find_map(|((of, _), incident)| {
            let runs = incident.last.proposal == proposal && incident.last.ended.is_none();
            (of == cluster && runs).then_some(incident)
        })
    }

    pub(super) fn forget(&mut self, now: LogTime) {
        self.of.keep(|_, incident| !incident.is_over(now));
    }
}
