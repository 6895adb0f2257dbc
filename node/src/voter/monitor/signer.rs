//! Holds back the automatic restart of a validator that may still carry its chain.
//!
//! A node can lose its RPC and go on signing, and its next process may never join consensus.

use quorate_attest::history::History;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_proto::shell;
use tokio::sync::mpsc;

use super::{CallResult, Monitor, MonitorState, beside};
use crate::probe::detect::MemberView;
use crate::reading::is_needed;

impl Monitor {
    /// Returns the target of an automatic restart, if no block can be made without it.
    pub(super) fn needed_signer(
        &self,
        state: &MonitorState,
        history: &History,
        proposal: &Proposal,
    ) -> Option<MemberId> {
        let chain = self.adapters.chain().filter(|_| !mutant::is("needed-signer-restarted"))?;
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
        is_needed((charter, &self.cluster), (chain, last), &target, works).then_some(target)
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
