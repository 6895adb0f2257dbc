//! Holds back the restart of a validator that may still sign.
//!
//! A node can lose its RPC and go on signing, and its next process may never join consensus. And if its key
//! has moved to another host, a start makes a second signer.

use quorate_attest::history::History;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::FRESH;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_member::primitive::chain::{ChainState, OtherState};
use quorate_member::probe::detect::MemberView;
use quorate_proto::shell;
use tokio::sync::mpsc;

use super::{CallResult, Monitor, MonitorState, beside};
use crate::reading::is_needed;

/// Returns whether the key of `member` has lately voted for a block that its node, last read at `height`,
/// cannot have reached. A reading may be old, and the votes of the last blocks may still arrive.
fn signs_beyond(state: &ChainState, member: &MemberId, height: u64) -> bool {
    let unread = u128::from(FRESH.get()) / state.block_time.as_millis().max(1);
    let reach = height.saturating_add(u64::try_from(unread + 2).unwrap_or(u64::MAX));
    state
        .validator(member)
        .is_some_and(|it| it.voted > Some(reach) && state.signs(it, state.votes_show_within))
}

impl Monitor {
    /// Explains why the target of a restart must stay as it is, if its key still signs.
    pub(super) fn active_signer(&self, proposal: &Proposal) -> Option<String> {
        self.adapters.chain().filter(|_| !mutant::is("active-signer-restarted"))?;
        let target = proposal.target_member().filter(|_| proposal.kind == Kind::Restart)?;
        let sight = self.adapters.agent().chain().borrow().clone();
        let (state, own) = (sight.state.as_deref()?, sight.others.as_ref()?.members.get(&target)?);
        if !signs_beyond(state, &target, own.height?) {
            return None;
        }
        let is_planned = Action::of(proposal).is_planned_restart();
        match own.state {
            // In a stall the last vote stays recent, and may be from a node whose disk had fallen behind.
            OtherState::Stopped if is_planned && state.is_overdue() => None,
            OtherState::Stopped => Some(format!(
                "the key of {target} has signed beyond its disk, so a start could sign twice; stop any \
                 other node with that key, and use `quorate restart`"
            )),
            OtherState::Unreadable if !is_planned => Some(format!(
                "{target} still signs, so it does not hang; repair its RPC, or use `quorate restart`"
            )),
            OtherState::Unreadable | OtherState::Runs | OtherState::Idle | OtherState::Silent => {
                None
            }
        }
    }

    /// Returns the target of an automatic restart, if no block can be made without it.
    pub(super) fn needed_signer(
        &self,
        state: &MonitorState,
        history: &History,
        proposal: &Proposal,
    ) -> Option<MemberId> {
        self.adapters.chain().filter(|_| !mutant::is("needed-signer-restarted"))?;
        let charter = history.charter();
        let is_automatic = charter.agent(&proposal.proposer).is_some();
        let last = state.chain_facts.state.as_deref();
        // While no block is due, no stall would ever end the wait.
        let is_due = last.is_none_or(|it| it.overdue_at.is_some());
        if proposal.kind != Kind::Restart || !is_automatic || !is_due {
            return None;
        }
        let works = |member: &MemberId| {
            let view = state.liveness.view(member, self.clock.now());
            matches!(view, MemberView::Up | MemberView::NotKnown)
        };
        let target = proposal.target_member()?;
        is_needed((charter, &self.cluster), last, &target, works).then_some(target)
    }

    /// Approves the restart of a needed validator once it is stopped or the chain has stalled.
    pub(super) fn ask_about_signer(
        &self,
        proposal: ProposalId,
        target: MemberId,
        tell: &mpsc::Sender<CallResult>,
    ) {
        let (readings, tell) = (self.readings(), tell.clone());
        beside(async move {
            let verdict = match readings.chain_around(&target).await.map(|it| it.may_sign()) {
                Some(false) => Ok(()),
                Some(true) => {
                    let restart = shell::quorate("restart").argument(&target);
                    let restart = restart.option("--reason", "unreadable");
                    Err(format!(
                        "{target} may still sign, and the chain needs it and has not stalled; bring \
                         back the others, or risk a stall with `{restart}`"
                    ))
                }
                None => Err(format!(
                    "the chain needs {target}, and no coordinator lists whether it is stopped"
                )),
            };
            let _stopped = tell.send(CallResult::Judged { proposal, verdict }).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_member::primitive::chain::{Validator, ValidatorName};

    use super::*;

    #[test]
    fn a_key_signs_beyond_its_node_only_with_a_recent_vote_far_past_the_last_reading() {
        let member: MemberId = "n1".parse().unwrap();
        let signs = |read, voted| {
            let name = ValidatorName::Member(member.clone());
            let state = ChainState {
                height: 100,
                age: Duration::ZERO,
                block_time: Duration::from_secs(1),
                overdue_at: None,
                validators: vec![Validator { name, power: 1, voted }],
                votes_show_within: 2,
                peers: Vec::new(),
                peer_minimum: None,
            };
            signs_beyond(&state, &member, read)
        };
        assert!(signs(40, Some(99)), "the key has moved");
        assert!(!signs(90, Some(100)), "it has just crashed, with a late reading");
        assert!(!signs(40, Some(80)), "the other signer has stopped");
        assert!(!signs(40, None));
    }
}
