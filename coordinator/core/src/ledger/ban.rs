//! The end of a ban under rules version 3: its continuations, its rollback and its unban.

use quorate_attest::agent_statement::Effect;
use quorate_attest::history::Orders;
use quorate_attest::id::{ClusterId, KeyName, Word};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use super::Ledger;

/// The delay that each further refusal adds to a continuation. Without it, cosigners that keep refusing,
/// as for a wrong clock, would fill the log at the speed of the network.
const REFUSAL_DELAY_MS: u64 = 5_000;

impl Ledger {
    /// Returns when the machine continues the ban or unban in the slot by itself.
    ///
    /// A rollback that is due is ordered at once, also after cosigners have refused its first order. If
    /// only enforcers have not reported, a re-issue after the start window stops waiting for them.
    pub(crate) fn continues_ban_at(&self, cluster: &ClusterId) -> Option<LogTime> {
        let (slot, running, charter) =
            (self.slot(cluster)?, self.running(cluster)?, self.charter());
        if !slot.kind.changes_bans() || !charter.is_v3() || slot.epoch != charter.epoch {
            return None;
        }
        // A refused continuation has used up its number.
        let refused =
            self.history.cluster(cluster)?.number?.get().saturating_sub(running.newest().get());
        let delay = Span::from_millis(refused.saturating_sub(1).saturating_mul(REFUSAL_DELAY_MS));
        if slot.is_rollback_due() {
            return Some(running.head().time.saturating_add(delay));
        }
        let can_spare = |agent: &KeyName| charter.can_spare(running.proposal(), agent);
        let over = running.expires().saturating_add(charter.skew).saturating_add(delay);
        slot.awaited.iter().all(can_spare).then(|| over.saturating_add(Span::from_millis(1)))
    }

    /// Returns the ban that is gone from every executor's host once `leaf` is appended.
    pub(super) fn ban_rolled_back_by(&self, leaf: &Leaf) -> Option<(ClusterId, Word)> {
        let Leaf::Outcome(outcome) = leaf else { return None };
        let slot = self.slot(&outcome.cluster)?;
        let is_rollback = slot.kind == Kind::BanPeer && slot.orders == Orders::Rollback;
        let has_lifted = |agent: &KeyName| {
            slot.effective.contains(agent)
                || *agent == outcome.agent && outcome.report.statement.effect == Effect::Effective
                || mutant::is("failed-rollback-ends-ban")
        };
        let is_over =
            is_rollback && self.charter().is_v3() && slot.executors.iter().all(has_lifted);
        is_over.then(|| (outcome.cluster.clone(), slot.target.clone()))
    }

    /// Returns whether a ban of the target of `proposal` still ends with its TTL after that action. Agents
    /// keep a ban's undo until another ban or an unban replaces it.
    pub(super) fn keeps_ban_timed(&self, proposal: &Proposal) -> bool {
        !proposal.kind.changes_bans()
            && self.charter().is_v3()
            && !mutant::is("ban-outlasts-its-ttl")
    }

    /// Returns whether `proposal` lifts a ban that may be in force, which has paid for both.
    pub(super) fn lifts_a_ban(&self, proposal: &Proposal) -> bool {
        if proposal.kind != Kind::UnbanPeer || !self.charter().is_v3() {
            return false;
        }
        let mut outages = self.outages.of(&proposal.cluster, self.history.time());
        outages.any(|(target, kind, _)| kind == Kind::BanPeer && *target == proposal.target)
            || mutant::is("every-unban-is-exempt")
    }
}
