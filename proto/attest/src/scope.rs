//! The clusters to which a line or a statement applies.

use std::fmt::{self, Display, Formatter};

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::ClusterId;

/// All clusters (`*`) or one. Sorts as the grammar does: `*` first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub enum Scope {
    /// `*`.
    All,
    /// One guarded cluster.
    Cluster(ClusterId),
}

impl Scope {
    /// Reads `*` or a cluster.
    pub(crate) fn read(word: &str) -> Option<Self> {
        if word == "*" { Some(Self::All) } else { word.parse().ok().map(Self::Cluster) }
    }
}

impl Display for Scope {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => formatter.write_str("*"),
            Self::Cluster(cluster) => write!(formatter, "{cluster}"),
        }
    }
}
