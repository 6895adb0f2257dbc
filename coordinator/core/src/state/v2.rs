//! Replicated state that only the rules of version 2 keep.

use borsh::{BorshDeserialize, BorshSerialize};

/// The part of the [`State`](crate::State) that version 1 does not have.
///
/// It keeps its default value, and is not stored, while the charter is of version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct V2 {
    pub(crate) former_ages: crate::state::start_time::FormerAgeEnds,
    pub(crate) preflights: crate::state::preflight::Preflights,
}
