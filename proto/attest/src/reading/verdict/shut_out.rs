//! A member that a decision has shut out, but that takes writes or has taken some since (*one-writer*).
//!
//! The verdict on the other members cannot show this. They serve as the decision intended, while clients of the
//! shut-out member write to a second history.

use super::describe::names;
use super::{Cause, ClusterHealth, HANDOVER, ServiceState};
use crate::charter::QuorumKind;
use crate::mutant;
use crate::reading::declared::beyond;
use crate::reading::health::cause;
use crate::reading::report::{ClusterReport, MemberReport, Seat};
use crate::reading::{ReadingNote, Role};

impl ClusterReport {
    /// Adds such members to the `verdict` on the others.
    pub(super) fn with_shut_out(&self, verdict: ClusterHealth) -> ClusterHealth {
        if verdict.cause == Some(Cause::TwoWriters) || mutant::is("shut-out-writer-unreported") {
            return verdict;
        }
        let shut_out = || self.members.iter().filter(|one| self.is_succeeded(one));
        let running = Vec::from_iter(shut_out().filter(|one| self.may_write(one)));
        if !running.is_empty() {
            let summary = format!(
                "it is split: {} may take writes despite the decision that shut {} out; keep \
                 clients away, and stop the member on each such host",
                names(&running),
                if running.len() == 1 { "it" } else { "them" }
            );
            let cause = (ServiceState::NotServing, Cause::TwoWriters);
            return self.conclude(cause, None, summary);
        }
        // A stop ends the split, but that member's disk is then the only copy of the writes that it took.
        let grown = Vec::from_iter(shut_out().filter(|one| self.has_own_writes(one)));
        if grown.is_empty() {
            return verdict;
        }
        let summary = format!(
            "{}; it was split: {} ran while shut out, and may have acknowledged writes that the \
             cluster lacks; keep a copy of that data",
            verdict.summary,
            names(&grown)
        );
        // An outage keeps its own cause, which selects the steps that end it.
        if matches!(verdict.state, ServiceState::NotServing | ServiceState::Unknown) {
            return ClusterHealth { summary, ..verdict };
        }
        let cause = (ServiceState::Degraded, Cause::TwoWriters);
        self.conclude(cause, verdict.since, summary)
    }

    /// Returns whether the cluster has gone on without `member`. An isolated member of a quorum can only
    /// join the others, an isolated follower takes no writes, and an independent server has no successor.
    fn is_succeeded(&self, member: &MemberReport) -> bool {
        if member.seat == Seat::Dead {
            return !self.awaits_survivor;
        }
        let has_taken_over = |other: &MemberReport| {
            other.name != member.name
                && other.role() == Some(Role::Writer)
                && other.running_note(self.now).is_some()
                && other.role_since.is_some_and(|since| self.now.since(since) >= HANDOVER)
        };
        member.is_cut_off
            && self.quorum != QuorumKind::Independent
            && member.role() != Some(Role::Follower)
            && !self.needs_quorum()
            && self.voters().any(has_taken_over)
    }

    /// Goes by the member's own agent, or else by the other agents' probes, which cannot tell whether a
    /// member that answers also writes.
    fn may_write(&self, member: &MemberReport) -> bool {
        if let Some(note) = member.running_note(self.now) {
            return note.reading.serving == Some(true);
        }
        let is_stopped = member.live_note(self.now).is_some_and(ReadingNote::is_stopped);
        // Its own agent starts it as a follower, and can read it only some seconds after it answers.
        let is_starting = member.is_returning
            && member.has_agent == Some(true)
            && !member.has_cause(&[cause::LOGIN_REFUSED]);
        member.answers == Some(true) && !is_stopped && !is_starting
    }

    /// Returns whether `member` has run since it was shut out, and may hold data that the cluster lacks. The
    /// last word of its agent counts, because that data stays when the host is turned off again.
    fn has_own_writes(&self, member: &MemberReport) -> bool {
        let trouble = member.health.as_ref().and_then(|health| health.trouble.as_ref());
        let has_run = trouble.is_some_and(|it| it.cause.as_str() == cause::RAN_WHILE_SHUT_OUT);
        let Some(own) = member.note.as_ref().filter(|_| has_run) else { return false };
        let others = self.readings(|one| one.seat == Seat::Voter && !one.is_cut_off);
        // Whatever it has taken part in since the decision was not the cluster.
        let own = ReadingNote { decided: 0, ..own.clone() };
        others.leading().is_some_and(|(_, kept)| beyond(&own, &kept.reading) != Some(0))
    }
}
