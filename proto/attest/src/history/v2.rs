//! State that only the rules of version 2 keep.

use borsh::{BorshDeserialize, BorshSerialize};

/// The part of a [`History`](super::History) that version 1 does not have.
///
/// It keeps its default value, and is not stored, while the charter is of version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct V2 {
    pub(super) former_ages: super::outdated::FormerAges,
    pub(super) predecessors: super::supersede::Predecessors,
    pub(super) aftermaths: super::aftermath::Aftermaths,
    pub(super) roster: super::roster::Roster,
}
