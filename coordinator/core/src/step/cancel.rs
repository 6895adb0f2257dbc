//! The leader's command to cancel an unclaimed decision; see [`crate::evaluate::cancel`].

use quorate_attest::id::ClusterId;
use quorate_attest::leaf::{Leaf, Void, VoidCause};
use quorate_attest::number::DecisionNumber;

use crate::evaluate::cancel;
use crate::message::outcome::{Ending, Outcome};
use crate::message::rejection::Rejection;
use crate::step::Step;
use crate::step::decide::refused_void;

impl Step<'_> {
    /// Cancels the decision in the slot. Claims are checked here, in log order, because one may have
    /// been committed since the leader looked.
    pub(crate) fn cancel(
        &mut self,
        cluster: &ClusterId,
        number: DecisionNumber,
    ) -> Result<Outcome, Rejection> {
        let (ledger, now) = (self.ledger()?, self.now());
        let running = self.newest(cluster, number)?;
        let Some(due) = cancel::due(self.state, cluster, now) else {
            let why = if cancel::is_unclaimed(self.state, cluster)
                || cancel::is_rest_unclaimed(self.state, cluster)
            {
                format!("decision {number} can still be claimed by its executors")
            } else {
                format!("decision {number} may have started: it ends by its outcome or an abandon")
            };
            return Err(Rejection::LeafRefused { rule: "NotCancellable".to_owned(), why });
        };
        let proposal = running.proposal_id();
        let void = Void {
            detail: Void::cancelled_detail(number, due.cause),
            ..refused_void(ledger, now, running, VoidCause::Superseded)
        };
        let index = self.append(&Leaf::Void(void))?;
        Ok(Outcome::Ended { proposal, ending: Ending::Superseded, index })
    }
}
