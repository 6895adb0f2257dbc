//! The clusters to which a line or a statement applies.

use borsh::{BorshDeserialize, BorshSerialize};
use derive_more::Display;

use crate::id::ClusterId;

/// All clusters (`*`) or one. Sorts as the grammar does: `*` first.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize, Display,
)]
pub enum Scope {
    /// `*`.
    #[display("*")]
    All,
    /// One guarded cluster.
    #[display("{_0}")]
    Cluster(ClusterId),
}

impl Scope {
    /// Reads `*` or a cluster.
    pub(crate) fn read(word: &str) -> Option<Self> {
        if word == "*" { Some(Self::All) } else { word.parse().ok().map(Self::Cluster) }
    }
}
