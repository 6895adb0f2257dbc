//! A head in doubt: k coordinators signed it, but the leaves sent with it do not lead to it.
//!
//! Either the sender is Byzantine or the log has forked, and no action starts until that is
//! resolved. It is resolved by a consistency proof from the verified head, or when the verified log
//! reaches its size with the same root. Another root, or no proof in time, raises an alarm with
//! both heads as evidence (*log-append-only*).
//!
//! Both heads are journalled first, so a doubt survives restarts. An alarm ends only when an
//! operator enrols a new journal.

use quorate_attest::head::CosignedHead;
use quorate_attest::history::History;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::{Hash, Head, verify_consistency};
use quorate_attest::number::TreeSize;

use super::{Alarm, Trust, TrustRefused, latest, verify};

/// The time in which coordinators must show the log of a head that k of them signed. A single Byzantine one cannot
/// raise an alarm if the others show their log within it.
pub(super) const ACCOUNT_WITHIN: Span = Span::from_secs(60);

/// The log text that says what ends a doubt.
const UNTIL_ACCOUNTED: &str = "no action starts until a coordinator proves it consistent with the verified log; after a \
     minute this becomes an alarm";

/// A cosigned head that does not follow from what was sent, beside the head that was verified.
#[derive(Debug, Clone)]
pub(super) struct Doubt {
    pub(super) alarm: Alarm,
    head: Head,
    pub(super) since: LogTime,
}

/// The sizes of the verified head and the head in doubt, which a consistency proof must connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Doubted {
    /// The smaller size.
    pub from: TreeSize,
    /// The larger size.
    pub to: TreeSize,
}

impl Trust {
    /// Returns the sizes to ask a consistency proof for, while a head is in doubt.
    #[must_use]
    pub fn doubted(&self) -> Option<Doubted> {
        let (doubted, trusted) = (self.doubt.as_ref()?.head.size, self.size());
        Some(Doubted { from: trusted.min(doubted), to: trusted.max(doubted) })
    }

    /// Returns the two heads of a doubt, which must be journalled before any reply.
    #[must_use]
    pub fn in_doubt(&self) -> Option<&[Vec<u8>; 2]> {
        self.doubt.as_ref().map(|doubt| doubt.alarm.heads())
    }

    /// Restores a doubt from before a restart, with a new full deadline for the proof.
    #[must_use]
    pub fn doubting(mut self, heads: [Vec<u8>; 2], now: LogTime) -> Self {
        let alarm = Alarm::new(heads);
        tracing::error!(%alarm, "a cosigned head from before the restart is still unproven; {}", UNTIL_ACCOUNTED);
        match CosignedHead::parse(&alarm.heads()[1]) {
            Ok(head) => {
                let (size, root) = (head.checkpoint.size, head.checkpoint.root);
                self.doubt = Some(Doubt { alarm, head: Head { size, root }, since: now });
            }
            // No head that could ever be accounted for.
            Err(_) => drop(self.alarm.get_or_insert(alarm)),
        }
        self
    }

    /// Applies a consistency proof between the verified head and the head in doubt. A valid proof
    /// from any sender ends the doubt. An invalid one is ignored, because anyone can make one.
    pub fn account(&mut self, proof: &[Hash]) {
        let (Some(doubt), Some(trusted)) = (&self.doubt, &self.trusted) else { return };
        let trusted = trusted.history.head();
        // The belief may have outgrown the doubt by more than the roots that are remembered.
        let (from, to) = if trusted.size <= doubt.head.size {
            (&trusted, &doubt.head)
        } else {
            (&doubt.head, &trusted)
        };
        if verify_consistency(from, to, proof).is_ok() {
            self.doubt = None;
        }
    }

    /// Turns a doubt that is past its deadline into an alarm.
    ///
    /// # Errors
    /// [`TrustRefused::Alarm`], once.
    pub fn overdue(&mut self, now: LogTime) -> Result<(), TrustRefused> {
        match &self.doubt {
            Some(doubt) if now.since(doubt.since) >= ACCOUNT_WITHIN => self.alarm_of_doubt(),
            Some(_) | None => Ok(()),
        }
    }

    /// Doubts a head that the keys in `history` cosigned. A second head does not replace one that is already in doubt.
    pub(super) fn doubt(&mut self, history: &History, head: &CosignedHead, now: LogTime) {
        let Some(trusted) = &self.trusted else { return };
        let of_this_log = head.checkpoint.origin == *trusted.history.origin();
        let signed = verify(history, head, latest(history, now), 0).is_ok();
        if !of_this_log || !signed || self.doubt.is_some() || self.alarm.is_some() {
            return;
        }
        let alarm = Alarm::new([trusted.head.to_bytes(), head.to_bytes()]);
        tracing::error!(%alarm, "a cosigned head does not match the leaves sent with it; {}", UNTIL_ACCOUNTED);
        let (size, root) = (head.checkpoint.size, head.checkpoint.root);
        self.doubt = Some(Doubt { alarm, head: Head { size, root }, since: now });
    }

    /// The belief may have grown over the head in doubt.
    pub(super) fn judge_doubt(&mut self) -> Result<(), TrustRefused> {
        let Some(doubt) = &self.doubt else { return Ok(()) };
        let size = doubt.head.size;
        let known = self.roots.iter().find(|(known, _)| *known == size).map(|(_, root)| *root);
        match known {
            Some(root) if root == doubt.head.root => {
                self.doubt = None;
                Ok(())
            }
            Some(_) => self.alarm_of_doubt(),
            None => Ok(()),
        }
    }

    fn alarm_of_doubt(&mut self) -> Result<(), TrustRefused> {
        let Some(doubt) = self.doubt.take() else { return Ok(()) };
        let alarm = self.alarm.get_or_insert(doubt.alarm).clone();
        Err(TrustRefused::Alarm(alarm))
    }
}
