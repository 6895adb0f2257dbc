//! Consumed permissions to start alone: one for each declaration, kept for ever.

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::history::Orders;
use quorate_attest::id::{ClusterId, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::FencingToken;

use super::file::Row;
use super::table::{Table, encode, entry_key};
use super::{Journal, JournalError, Phase, StepRefused};

/// A permission that a gate has taken.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Consumed {
    /// The declaration. It gets no second permission under another token.
    pub proposal: ProposalId,
    /// When it was taken.
    pub at: LogTime,
}

impl Journal {
    /// Durably consumes a running decision's permission, before the gate is answered.
    ///
    /// # Errors
    /// [`StepRefused`] unless this agent process `Started` it and the permission was never taken.
    pub fn consume(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        at: LogTime,
    ) -> Result<(), JournalError> {
        let entry = self.find(cluster, token)?;
        if entry.phase != Phase::Started || entry.orders != Orders::Action {
            let (cluster, phase) = (cluster.clone(), entry.phase);
            return Err(StepRefused::NotUnderWay { cluster, token, phase }.into());
        }
        let consumed = Consumed { proposal: entry.proposal, at };
        if self.was_permitted(&consumed.proposal) {
            return Err(StepRefused::Consumed { cluster: cluster.clone(), token }.into());
        }
        self.write(vec![Row::put(Table::Permit, &entry_key(cluster, token), encode(&consumed))])?;
        Ok(())
    }

    /// Returns whether a permission was taken under any decision of a declaration.
    #[must_use]
    pub(crate) fn was_permitted(&self, proposal: &ProposalId) -> bool {
        self.state.permits.values().any(|taken| taken.proposal == *proposal)
    }

    /// Returns the permission that was taken under a decision, if it was.
    #[must_use]
    pub fn consumed(&self, cluster: &ClusterId, token: FencingToken) -> Option<&Consumed> {
        self.state.permits.get(&entry_key(cluster, token))
    }
}
