//! Opens the due step of each playbook whose measured trigger holds.

use quorate_attest::history::History;
use quorate_attest::log_time::LogTime;

use super::automatic::ProposalIntent;
use super::{Monitor, MonitorState};
use crate::playbook::FiringPlaybook;

impl Monitor {
    /// Proposes only on this agent's own measurements.
    pub(super) fn open_what_is_signalled(&self, state: &mut MonitorState) {
        let now = self.clock.now();
        let view = self.view.borrow().clone();
        let Some(history) = self.may_open(&view, now) else { return };
        for firing in self.shelf.signals().firing(history, &self.cluster, now) {
            if firing.is_own
                && let Some(wish) = self.wish_on(history, &firing, now)
                && !self.is_under_way(state, history, (wish.kind, &firing.target))
            {
                self.open(state, history, (&firing.target, wish));
            }
        }
    }

    fn wish_on(
        &self,
        history: &History,
        firing: &FiringPlaybook,
        now: LogTime,
    ) -> Option<ProposalIntent> {
        let playbook = self.shelf.get(&firing.playbook, &firing.digest)?;
        if playbook.is_busy(history, (&self.cluster, &firing.target), now) {
            return None;
        }
        let target = firing.target.as_str();
        let whose = target.strip_prefix("member:").unwrap_or(target);
        let reason = format!("signal {:.200} for {}", firing.names, firing.lasting.words());
        // The trigger has counted its observers.
        self.next_attempt(history, playbook, (&firing.target, whose), now, reason)
    }
}
