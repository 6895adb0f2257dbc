//! Of steps 8 to 11, may *this* verifier start a certified decision *now*, what a head, a charter and
//! a clock answer. The token and the leaves since are judged by the verifier's own stores.

use std::cmp::Ordering;

use thiserror::Error;

use super::Certificate;
use crate::charter::Charter;
use crate::checkpoint::Checkpoint;
use crate::head::{HeadRefused, VerifiedHead};
use crate::history::{History, Orders};
use crate::leaf::Decision;
use crate::log_time::{CosignTime, LogTime, Span};
use crate::mutant;
use crate::number::{Epoch, LeafIndex};

/// How a head stands to the one a verifier has stored (step 8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadRelation {
    /// Larger: good once it is shown to be consistent, or was tailed.
    Newer,
    /// Equal.
    Same,
    /// Smaller: fine only if a newer head is at hand, else a rollback.
    Older,
    /// One size and two roots: alarm, and keep both as evidence.
    SplitView,
    /// Of another log, or another life of it.
    OtherOrigin,
}

/// Compares a head with the stored one.
pub fn relate_heads(stored: &Checkpoint, found: &Checkpoint) -> HeadRelation {
    if stored.origin != found.origin {
        return HeadRelation::OtherOrigin;
    }
    match found.size.cmp(&stored.size) {
        Ordering::Greater => HeadRelation::Newer,
        Ordering::Less => HeadRelation::Older,
        Ordering::Equal if found.root == stored.root => HeadRelation::Same,
        Ordering::Equal => HeadRelation::SplitView,
    }
}

/// Whether k coordinators vouched for a head lately (step 10). `head` is the certificate's, or a
/// newer consistent one.
///
/// # Errors
/// Fewer than k cosignature times within `max-age`.
pub fn judge_freshness(
    charter: &Charter,
    head: &VerifiedHead,
    now: LogTime,
) -> Result<(), HeadRefused> {
    head.fresh_since(oldest(charter.max_age, now))
}

/// The oldest second that is still within `max_age` of `now`, rounded up: never older.
fn oldest(max_age: Span, now: LogTime) -> CosignTime {
    let oldest = now.saturating_sub(max_age);
    let second = oldest.to_cosign_time();
    if second.to_log_time() < oldest {
        CosignTime::new(second.get().saturating_add(1)).unwrap_or(CosignTime::MAX)
    } else {
        second
    }
}

/// Whether nobody can still act on what it knew before a declaration (step 11, *one-survivor*). Other
/// decisions need no such wait.
///
/// A decision may be certified long after its leaf's time, and until then coordinators vouch for the
/// heads before it. So the wait counts from the certificate's own head, which may be an older one
/// than the freshest: from the time by which k had signed it, no gate that has not seen it judges
/// its head fresh for longer than the age that its charter allows. Twice the skew, since the gate's
/// clock may be behind by it and this verifier's ahead.
///
/// A former, longer age counts from this certificate too. A verifier that saw the amendment certified
/// earlier calls [`judge_outdated_since`].
///
/// # Errors
/// [`OutsideWindow::NotYet`].
pub fn judge_outdated(
    history: &History,
    certificate: &Certificate,
    now: LogTime,
) -> Result<(), OutsideWindow> {
    judge_outdated_since(history, certificate, |_| None, now)
}

/// Checks the same as [`judge_outdated`], given when amendments were certified.
///
/// `certified` returns [`VerifiedHead::known_by`] of the earliest head that the verifier saw with that
/// leaf in it.
///
/// # Errors
/// [`OutsideWindow::NotYet`].
pub fn judge_outdated_since(
    history: &History,
    certificate: &Certificate,
    certified: impl Fn(LeafIndex) -> Option<CosignTime>,
    now: LogTime,
) -> Result<(), OutsideWindow> {
    let (charter, cluster) = (history.charter(), &certificate.decision.cluster);
    let slot = history.cluster(cluster).and_then(|cluster| cluster.slot());
    let rolls_back =
        slot.is_some_and(|slot| slot.token == certificate.token && slot.orders == Orders::Rollback);
    if !charter.waits_for_gates(&certificate.decision.proposal) || (rolls_back && charter.is_v2()) {
        return Ok(());
    }
    let mut known = certificate.verified.known_by().to_log_time();
    if mutant::is("wait-counts-from-the-leaf") {
        known = certificate.decision.time;
    }
    let age = if charter.is_v2() { charter.outdated(cluster) } else { history.outdated(cluster) };
    let former = history.former_ages(cluster).iter().filter(|_| !mutant::is("former-age-ignored"));
    let fresh_until = former.fold(known.saturating_add(age), |until, former| {
        let since = certified(former.amendment).map_or(known, |at| at.to_log_time().min(known));
        until.max(since.saturating_add(former.age))
    });
    let from = fresh_until.saturating_add(charter.skew).saturating_add(charter.skew);
    if now > from { Ok(()) } else { Err(OutsideWindow::NotYet { from }) }
}

/// Why a decision cannot be started now (step 11).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum OutsideWindow {
    /// Too early.
    #[error("the decision may start at {}", from.utc())]
    NotYet {
        /// The earliest time.
        from: LogTime,
    },
    /// Too late: expiry stops a start, it frees no slot.
    #[error("the decision could be started until {}", expires.utc())]
    Expired {
        /// The last time.
        expires: LogTime,
    },
    /// Decided under an older charter.
    #[error("the decision is of epoch {found}, in force is {expected}")]
    OtherEpoch {
        /// The epoch in force.
        expected: Epoch,
        /// The decision's.
        found: Epoch,
    },
}

/// Whether a decision may be started now: not-before − skew ≤ now ≤ expires, in this epoch.
///
/// # Errors
/// Which of these does not hold.
pub fn judge_window(
    charter: &Charter,
    decision: &Decision,
    now: LogTime,
) -> Result<(), OutsideWindow> {
    if decision.epoch != charter.epoch {
        let (expected, found) = (charter.epoch, decision.epoch);
        return Err(OutsideWindow::OtherEpoch { expected, found });
    }
    let from = decision.not_before.saturating_sub(charter.skew);
    if now < from {
        return Err(OutsideWindow::NotYet { from });
    }
    if now > decision.expires {
        return Err(OutsideWindow::Expired { expires: decision.expires });
    }
    Ok(())
}
