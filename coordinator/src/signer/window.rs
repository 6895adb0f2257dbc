//! Enforces veto windows by this coordinator's monotonic clock.
//!
//! A leader could backdate an approval to skip its window, so a cosigner counts the window from
//! when it first saw the approval. After a restart it waits the whole window again.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::{
    charter::Charter,
    history::{History, can_be_vetoed},
    id::{KeyName, ProposalId},
    leaf::Decision,
    log_time::Span,
};
use tokio::time::Instant;

use super::{held::charter_of, task::Task};
use crate::runtime::clock::SKEW_MS_MAX;

/// The time at which each approval that may still be vetoed was first seen.
#[derive(Debug, Default)]
pub(super) struct Windows {
    seen: BTreeMap<ProposalId, Instant>,
}

impl Windows {
    /// Notes what is approved now, and forgets everything else: memory is bounded by what is open.
    fn note(&mut self, approved: impl IntoIterator<Item = ProposalId>, now: Instant) {
        let before = std::mem::take(&mut self.seen);
        let first_seen = |id: &ProposalId| before.get(id).copied().unwrap_or(now);
        self.seen = approved.into_iter().map(|id| (id, first_seen(&id))).collect();
    }

    /// Returns whether the window of a decision is still open.
    pub(super) fn is_open(&self, history: &History, decision: &Decision, now: Instant) -> bool {
        let Some(veto) = veto_of(charter_of(history, decision), decision) else { return false };
        // Clocks may differ, and an approval is seen a moment after it was made.
        let least = Duration::from_millis(veto.get().saturating_sub(SKEW_MS_MAX));
        let seen = self.seen.get(&decision.proposal.id());
        seen.is_none_or(|seen| now.saturating_duration_since(*seen) < least)
    }
}

/// Returns a decision's veto span, or `None` if it has none or too few are left to veto.
fn veto_of(charter: &Charter, decision: &Decision) -> Option<Span> {
    let proposal = &decision.proposal;
    let policy = charter.policy_of(proposal)?;
    let approved = |name: &KeyName| decision.votes.lines.iter().any(|it| it.name == name.as_str());
    let is_fresh = decision.continues.is_none();
    (is_fresh && policy.veto > Span::ZERO && can_be_vetoed(charter, proposal, approved))
        .then_some(policy.veto)
}

impl Task {
    /// Records the waiting approvals and those that became decisions.
    pub(super) async fn watch_windows(&mut self) {
        let open = self.handle.machine(|machine| {
            let open = machine.state().open().iter();
            let approved = open.filter(|(_, open)| open.approved().is_some());
            approved.map(|(id, _)| *id).collect::<Vec<_>>()
        });
        let Ok(open) = open else { return };
        let decided = self.verifier.iter().flat_map(|verifier| {
            verifier.suspects_from(0).map(|suspect| suspect.decision.proposal.id())
        });
        self.windows.note(open.into_iter().chain(decided), Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::remediation::{Class, Kind};

    use super::{
        super::fixture::{amended, decision, history, operator, proposal},
        *,
    };

    #[test]
    fn an_amendment_does_not_shorten_the_veto_window_of_an_earlier_decision() {
        let mut wipe = proposal(&operator("ana"), 1);
        wipe.kind = Kind::WipeMember;
        let decided = decision(&wipe, 1);
        let shorter = amended(|charter| {
            let of_class = charter.class.iter_mut().filter(|it| it.class == Class::Irreversible);
            of_class.for_each(|line| line.policy.veto = Span::ZERO);
        });
        let windows = Windows::default();
        assert!(windows.is_open(&history(), &decided, Instant::now()), "it was not seen yet");
        assert!(windows.is_open(&shorter, &decided, Instant::now()));
    }
}
