//! The operators' own budgets and cooldowns (rules version 2).
//!
//! An operator's proposal is priced against the decisions that operators opened, so automation can neither
//! use up their budget nor make them wait. Automation is priced against all decisions. Each of the two
//! therefore keeps to the charter's rates (*budget*).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::Proposal;
use quorate_attest::shared::Shared;

use super::{Budgets, Cooldowns, Ledger};
use crate::message::budget_key::BudgetKey;

/// The budgets and cooldowns as they would be without automation.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct OperatorAccount {
    pub(super) budgets: Budgets,
    pub(super) cooldowns: Cooldowns,
    /// The units that each cluster's newest action took from here, for its refund.
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    pub(super) newest: Shared<BTreeMap<ClusterId, Vec<(BudgetKey, LogTime)>>>,
}

impl Ledger {
    /// Returns whether a proposal is priced against the operators' account.
    pub(super) fn is_operators(&self, proposal: &Proposal) -> bool {
        self.is_v2() && self.charter().operator(&proposal.proposer).is_some()
    }
}
