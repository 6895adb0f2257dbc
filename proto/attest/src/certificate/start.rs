//! Steps 8 to 11: whether a certified decision may start now, given a head, a charter and a clock.
//! The verifier checks the token and later leaves against its own stores.

use std::cmp::Ordering;

use thiserror::Error;

use super::Certificate;
use crate::charter::Charter;
use crate::checkpoint::Checkpoint;
use crate::head::{HeadRefused, VerifiedHead};
use crate::history::{History, Orders};
use crate::id::ClusterId;
use crate::leaf::Decision;
use crate::log_time::{CosignTime, LogTime, Span};
use crate::mutant;
use crate::number::{Epoch, LeafIndex};

/// The relation of a head to the verifier's stored head (step 8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadRelation {
    /// Larger. Acceptable once it is proved consistent, or its leaves were read.
    Newer,
    /// Equal.
    Same,
    /// Smaller. A rollback, unless a newer head is also available.
    Older,
    /// The same size with another root. Raise an alarm and keep both heads as evidence.
    SplitView,
    /// From another log or incarnation.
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

/// Checks that k coordinators cosigned a head recently (step 10). `head` is the certificate's, or a
/// newer consistent one.
///
/// # Errors
/// Fewer than k cosignature times are within `max-age`.
pub fn judge_freshness(
    charter: &Charter,
    head: &VerifiedHead,
    now: LogTime,
) -> Result<(), HeadRefused> {
    head.fresh_since(oldest(charter.max_age, now))
}

/// Returns the oldest second that is still within `max_age` of `now`, rounded up: never older.
fn oldest(max_age: Span, now: LogTime) -> CosignTime {
    let oldest = now.saturating_sub(max_age);
    let second = oldest.to_cosign_time();
    if second.to_log_time() < oldest {
        CosignTime::new(second.get().saturating_add(1)).unwrap_or(CosignTime::MAX)
    } else {
        second
    }
}

/// Checks that no gate can still act on a head from before a declaration (step 11, *one-survivor*).
/// Other decisions do not wait.
///
/// A decision may be certified long after its leaf's time, and until then coordinators cosign
/// earlier heads. The wait therefore starts when k had signed the certificate's own head, which
/// need not be the newest. It lasts for the charter's maximum age plus twice the skew, since the
/// gate's clock may be slow and the verifier's fast.
///
/// A former, longer age also counts from this certificate, unless the verifier saw the amendment
/// certified earlier.
///
/// `certified` returns [`VerifiedHead::known_by`] of the earliest head that the verifier saw with that
/// leaf in it.
pub fn judge_outdated(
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
    judge_stale(history, cluster, known, certified, now)
}

/// Checks that no gate can still act on a head of an earlier charter. A survivor that
/// [skips the wait](Charter::may_skip_wait) still waits for this: such a head may come from
/// coordinators that have left, and an agent of an earlier release reads no later one.
///
/// `amended` is [`VerifiedHead::known_by`] of the earliest head that the verifier saw under the present
/// charter, and `certified` is as in [`judge_outdated`].
pub fn judge_amended_since(
    history: &History,
    certificate: &Certificate,
    amended: Option<CosignTime>,
    certified: impl Fn(LeafIndex) -> Option<CosignTime>,
    now: LogTime,
) -> Result<(), OutsideWindow> {
    if history.epoch() == Epoch::MIN || mutant::is("skips-right-after-an-amendment") {
        return Ok(());
    }
    let known = certificate.verified.known_by();
    let since = amended.map_or(known, |at| at.min(known)).to_log_time();
    judge_stale(history, &certificate.decision.cluster, since, certified, now)
}

/// Checks that every head that was signed by `known` is stale for the gates of `cluster`.
fn judge_stale(
    history: &History,
    cluster: &ClusterId,
    known: LogTime,
    certified: impl Fn(LeafIndex) -> Option<CosignTime>,
    now: LogTime,
) -> Result<(), OutsideWindow> {
    let charter = history.charter();
    let age = if charter.is_v2() { charter.outdated(cluster) } else { history.outdated(cluster) };
    let former = history.former_ages(cluster).iter().filter(|_| !mutant::is("former-age-ignored"));
    let fresh_until = former.fold(known.saturating_add(age), |until, former| {
        let since = certified(former.amendment).map_or(known, |at| at.to_log_time().min(known));
        until.max(since.saturating_add(former.age))
    });
    let from = fresh_until.saturating_add(charter.skew).saturating_add(charter.skew);
    if now > from { Ok(()) } else { Err(OutsideWindow::NotYet { from }) }
}

/// The reason why a decision cannot start now (step 11).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum OutsideWindow {
    /// Too early.
    #[error("the decision may start at {}", from.utc())]
    NotYet { from: LogTime },
    /// Too late. Expiry prevents a start but does not free the slot.
    #[error("the decision's start window ended at {}", expires.utc())]
    Expired { expires: LogTime },
    /// Decided under an older charter.
    #[error("the decision is from epoch {found}, but the current epoch is {expected}")]
    OtherEpoch { expected: Epoch, found: Epoch },
}

/// Checks that a decision may start now: it is from this epoch, and not-before − skew ≤ now ≤
/// expires.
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
