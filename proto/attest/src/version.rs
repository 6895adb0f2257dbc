//! The versions of the log's rules.

use crate::capacity::ClusterLimits;

/// A version of the rules that leaves, the state machine and stored state follow.
///
/// An amendment may raise it and never lowers it. Older versions stay implemented, so that old
/// logs verify and replay unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}", self.number())]
pub enum Version {
    /// The rules of a charter without a `version` line.
    V1 = 1,
    /// Adds cancellation, preflights, rejoining, peer statements and shorter waits.
    V2 = 2,
    /// Binds hosts to their keys, settles restores, and allows a second choice of survivor.
    V3 = 3,
    /// Starts crashed members on intact data, even during a storm.
    V4 = 4,
    /// Counts agents and people separately.
    V5 = 5,
}

impl Version {
    /// The newest version that this build implements.
    pub const LATEST: Self = Self::V5;

    /// The oldest version under which a deployment still decides. Older ones verify and replay.
    pub const OLDEST_DECIDING: Self = Self::V4;

    /// Returns the version with this number, if this build implements it.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        [Self::V1, Self::V2, Self::V3, Self::V4, Self::V5]
            .into_iter()
            .find(|version| version.number() == number)
    }

    /// Returns the limits under this version.
    #[must_use]
    pub const fn limits(self) -> ClusterLimits {
        match self {
            Self::V1 => ClusterLimits::V1,
            Self::V2 | Self::V3 | Self::V4 | Self::V5 => ClusterLimits::V2,
        }
    }

    /// Returns the number that the charter line carries.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }
}
