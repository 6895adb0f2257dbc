//! The wait of a declaration until the other members' gates are closed.

use crate::charter::Charter;
use crate::declaration::{Declaration, How};
use crate::log_time::LogTime;
use crate::mutant;
use crate::proposal::Proposal;

impl Charter {
    /// Returns the earliest not-before of a decision made at `time`.
    ///
    /// A declaration waits until every gate's cached head is stale: the max-age, or the lease of
    /// self-fencing members if that is longer, plus the skew.
    pub fn earliest_start(&self, proposal: &Proposal, time: LogTime) -> LogTime {
        if !self.waits_for_gates(proposal) {
            return time;
        }
        time.saturating_add(self.outdated(&proposal.cluster)).saturating_add(self.skew)
    }

    /// Returns whether the survivor must wait until the other gates' cached heads are stale.
    ///
    /// Under version 2 it need not if every dead and fenced member has a signed stop: such a member's
    /// gate is closed whatever head it has cached.
    pub fn waits_for_gates(&self, proposal: &Proposal) -> bool {
        if !Declaration::declares(proposal) {
            return false;
        }
        let mut stopped = Declaration::hows(proposal).map(|(_, how)| matches!(how, How::Stop(_)));
        if mutant::is("one-stop-skips-the-wait") {
            return !stopped.any(|stopped| stopped);
        }
        !(self.is_v2() && stopped.all(|stopped| stopped)) || self.attests_hosts(proposal)
    }
}
