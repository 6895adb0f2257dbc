//! The ledger's part of a reset of the log's time (R21).
//!
//! Every recorded time moves back by as much as the log's. What was spent at the newest leaf is
//! therefore still spent, and each cooldown has the same time left (*budget*).

use quorate_attest::log_time::Span;
use quorate_attest::mutant;

use super::Ledger;

impl Ledger {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        let spent_by = if mutant::is("reset-refills-budget") { by.saturating_add(by) } else { by };
        self.budgets.set_back(spent_by);
        self.cooldowns.set_back(by);
        self.retries.set_back(by);
        self.back_offs.set_back(by);
        self.setbacks.set_back(by);
        self.outages.doubt_timed();
        for running in self.running.values_mut().chain(self.before.values_mut().flatten()) {
            running.set_back(by);
        }
        let own = &mut self.v2.operators;
        own.budgets.set_back(spent_by);
        own.cooldowns.set_back(by);
        let charged = self.v2.accounts.values_mut().flat_map(super::charge::Account::units_mut);
        let units = own.newest.values_mut().flatten().chain(charged).map(|(_, until)| until);
        for time in self.last_decided.values_mut().chain(units) {
            *time = time.saturating_sub(by);
        }
        self.v2.retractions.set_back(by);
    }
}
