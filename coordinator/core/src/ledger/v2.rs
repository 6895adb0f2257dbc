//! Ledger state that only the rules of version 2 keep.

use borsh::{BorshDeserialize, BorshSerialize};

/// The part of the [`Ledger`](super::Ledger) that version 1 does not have.
///
/// It keeps its default value, and is not stored, while the charter is of version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct V2 {
    pub(super) accounts: super::charge::Accounts,
    pub(super) operators: super::operators::OperatorAccount,
    pub(super) retractions: super::cancel::Retractions,
}
