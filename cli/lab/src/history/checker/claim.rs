//! A stated loss. The checker reads its words itself, and shares no arithmetic with the agents.

use std::fmt::{self, Display, Formatter};

/// The difference between clocks that a lab's charter allows, in milliseconds.
const SKEW: u64 = 500;

/// The writes that a voted text or an outcome says may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Claim {
    /// At most this many.
    Counted(u64),
    /// At most this many, and an unknown number since the Unix time, if one is stated.
    Open(u64, Option<u64>),
    /// All of them.
    Any,
}

impl Claim {
    /// Reads a loss such as `40+unknown`, and its extent such as `since:1700000000000`.
    pub(in super::super) fn read(loss: &str, extent: Option<&str>) -> Option<Self> {
        if loss == "any" || extent == Some("unrelated") {
            return Some(Self::Any);
        }
        let since = match extent {
            None | Some("unbounded") => None,
            Some(word) => Some(word.strip_prefix("since:")?.parse().ok()?),
        };
        Some(match loss.strip_suffix("unknown") {
            None => Self::Counted(loss.parse().ok()?),
            Some("") => Self::Open(0, since),
            Some(count) => Self::Open(count.strip_suffix('+')?.parse().ok()?, since),
        })
    }

    pub(super) fn count(self) -> u64 {
        match self {
            Self::Counted(count) | Self::Open(count, _) => count,
            Self::Any => 0,
        }
    }

    /// Returns only the count, unless the unknown part states a time.
    pub(super) fn bounded(self) -> Self {
        if matches!(self, Self::Open(_, Some(_))) { self } else { Self::Counted(self.count()) }
    }

    /// Returns the time from which a lost write need not be counted. The coordinators have heard of every
    /// write before `reported`, so none of those is unknown.
    pub(super) fn excuses_from(self, reported: Option<u64>) -> u64 {
        match self {
            Self::Counted(_) => u64::MAX,
            Self::Open(_, since) => {
                since.map(|it| it.saturating_sub(SKEW)).max(reported).unwrap_or(0)
            }
            Self::Any => 0,
        }
    }
}

impl Display for Claim {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Counted(count) => write!(out, "{count}"),
            Self::Open(0, None) => out.write_str("unknown"),
            Self::Open(count, None) => write!(out, "{count}+unknown"),
            Self::Open(count, Some(since)) => write!(out, "{count}+unknown (since:{since})"),
            Self::Any => out.write_str("any"),
        }
    }
}
