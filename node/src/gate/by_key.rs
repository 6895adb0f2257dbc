//! The gate opens only on the host whose key the charter lists (*one-writer*).

use super::judge::Who;
use super::refusal::Refusal;

const REPLACED: &str = "another host has replaced this one, so its gate stays closed for good";
const UNLISTED: &str = "the charter does not list this host's key";

impl Refusal {
    /// Returns whether the cause is that another host has replaced this one.
    #[must_use]
    pub fn is_replaced(&self) -> bool {
        matches!(self, Self::DeadByPeer { why, .. } if why == REPLACED)
    }

    /// Returns whether the cause is that the charter does not list this host's key.
    #[must_use]
    pub fn is_unlisted(&self) -> bool {
        matches!(self, Self::DeadByPeer { why, .. } if why == UNLISTED)
    }
}

/// Returns the refusal that nothing lifts.
pub(super) fn replaced(who: &Who) -> Refusal {
    refusal(who, REPLACED)
}

/// Returns the refusal that a permit lifts.
pub(super) fn unlisted(who: &Who) -> Refusal {
    refusal(who, UNLISTED)
}

fn refusal(who: &Who, why: &str) -> Refusal {
    Refusal::DeadByPeer { member: who.member.clone(), peer: who.member.clone(), why: why.into() }
}
