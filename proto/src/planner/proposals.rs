//! Picks one of several proposals for the same act, so that all operators vote on the same.

use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, EXTENT_PARAM};
use quorate_attest::remediation::Kind;

use super::member::Member;
use super::service::Service;
use super::state::{ClusterState, is_start};
use crate::pb::v1::{Proposal, ProposalState};

/// The parameter of a declaration that names the data to restore.
pub const BACKUP: &str = "backup";

/// Returns the backup that `proposal` restores, if it is a declaration that names one.
pub fn backup_of(proposal: &Proposal) -> Option<&str> {
    let param = proposal.params.iter().find(|param| param.key == BACKUP)?;
    param.values.first().map(String::as_str).filter(|_| proposal.kind == Kind::DeclareDead.as_str())
}

/// Returns whether an approved proposal waits for something that may take another text to mend.
fn is_held_up(proposal: &Proposal) -> bool {
    proposal
        .waiting_for
        .iter()
        .any(|wait| matches!(wait.rule.as_str(), "preflight" | "stop-proven"))
}

/// Returns whether votes can complete a declaration. Only `system start` completes a start that its
/// operator has not approved, or that its preflight holds up, as after a member has moved on.
pub(super) fn awaits_votes(proposal: &Proposal) -> bool {
    let is_approved = proposal.tally.as_ref().is_some_and(|tally| tally.operators_have > 0);
    !is_start(proposal) || is_approved && !is_held_up(proposal)
}

/// Returns whether `first` makes `second` needless: both ask for the same act, and `first` has come
/// further or is older. Any two declarations compete, because a cluster has only one survivor.
pub fn takes_precedence(first: &Proposal, second: &Proposal) -> bool {
    let order = |proposal: &Proposal| {
        let state = proposal.state();
        let opened = proposal.opened.map(|time| (time.seconds, time.nanos));
        (
            state != ProposalState::Decided,
            !awaits_votes(proposal),
            state == ProposalState::Open,
            opened,
        )
    };
    let [ours, theirs] = [first, second].map(|it| {
        it.params.iter().filter(|param| param.key != ACCEPT_LOSS_PARAM && param.key != EXTENT_PARAM)
    });
    let is_same_act = first.kind == second.kind
        && first.target == second.target
        && (first.kind != Kind::Run.as_str() || first.executors == second.executors)
        && (first.kind == Kind::DeclareDead.as_str() || ours.eq(theirs));
    is_same_act && first.id != second.id && (order(first), &first.id) < (order(second), &second.id)
}

impl ClusterState {
    /// Returns whether a declaration has brought the cluster back, and members have yet to rejoin.
    fn is_recovered(&self) -> bool {
        self.members.iter().any(Member::is_dead)
            && self.failed_declaration().is_none()
            && self.has_majority(Member::is_up)
            && matches!(self.service(), Service::Serves | Service::Unknown)
    }

    /// Returns whether a declaration needs a report from an agent that has fallen silent: that of its
    /// survivor, or of a member that it lists as fenced. If that host is lost, only another text helps.
    pub fn is_stranded(&self, proposal: &Proposal) -> bool {
        let lacks_agent = proposal.params.iter().any(|param| {
            let member = param.values.first().and_then(|name| self.member(name));
            member.filter(|member| member.is_silent()).is_some_and(|member| {
                param.key == "survivor" || param.key == "fenced" && !member.is_tombstoned()
            })
        });
        // Only an approved proposal shows its obstacles, which operators may have overridden.
        let is_blocked = proposal.state() == ProposalState::Open
            || proposal.waiting_for.iter().any(|wait| {
                matches!(wait.rule.as_str(), "partition-not-death" | "executor-silent")
                    && wait.next_allowed.is_none()
            });
        proposal.kind == Kind::DeclareDead.as_str() && lacks_agent && is_blocked
    }

    /// Returns whether operators should still vote on an undecided proposal, or wait for it.
    pub(super) fn is_pursued(&self, proposal: &Proposal) -> bool {
        !self.is_spare(proposal) && !self.is_stranded(proposal)
    }

    /// Returns whether an undecided proposal needs no votes, because another does or has done its job.
    pub(super) fn is_spare(&self, proposal: &Proposal) -> bool {
        let mut all = self.answers.running.iter().chain(&self.answers.proposals);
        all.any(|other| {
            !is_held_up(other) && !self.is_stranded(other) && takes_precedence(other, proposal)
        }) || proposal.kind == Kind::DeclareDead.as_str() && self.is_recovered()
    }
}
