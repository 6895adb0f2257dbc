//! Follows a new incarnation that does not continue the verified log, as after a restore.
//!
//! The new log is verified from its first leaf, separately for each coordinator, while the old one
//! stays in force. It takes over only if the operators of the newest verified charter signed its
//! incarnation, so keys that were revoked since the backup cannot move this agent (*authority*). The
//! old log's restrictions stay as memory (*no-forgetting*).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_attest::head::HeadRefused;
use quorate_attest::id::Origin;
use quorate_attest::mutant;

use super::memory::FormerRegisters;
use super::{Advance, Growth, Trust, TrustRefused, refused_head};

/// The coordinators that show a later incarnation than the verified one.
#[derive(Debug, Default)]
pub(super) struct Successors {
    /// Those whose newest head says so. It is not verified.
    claiming: BTreeSet<u64>,
    /// The verifiers of those whose leaves did not continue the verified log.
    replaying: BTreeMap<u64, Trust>,
}

impl Trust {
    /// Returns the index at which a coordinator's stream starts after [`Self::begin`].
    #[must_use]
    pub fn next_index(&self, source: u64) -> u64 {
        self.successors.replaying.get(&source).unwrap_or(self).size().get()
    }

    /// Returns the verifier that reads the stream of `source`.
    pub(super) fn reader(&mut self, source: u64) -> Option<&mut Self> {
        self.successors.replaying.get_mut(&source)
    }

    /// Notes whether the newest head of `source` is of a later incarnation.
    pub(super) fn note_claim(&mut self, source: u64, origin: &Origin) {
        let own = self.trusted.as_ref().map(|trusted| trusted.history.origin());
        if own.is_some_and(|own| own != origin && origin.continues(own)) {
            self.successors.claiming.insert(source);
        } else {
            self.successors.claiming.remove(&source);
            self.successors.replaying.remove(&source);
        }
    }

    /// Passes an update of `source` to the verifier that reads it.
    pub(super) fn update(
        &mut self,
        source: u64,
        take: impl FnOnce(&mut Self) -> Result<Advance, TrustRefused>,
    ) -> Result<Advance, TrustRefused> {
        let judged = match self.successors.replaying.remove(&source) {
            Some(mut next) => match take(&mut next) {
                Ok(advance) => return self.succeed(source, next, advance),
                Err(refused) => Err(refused),
            },
            None => take(self),
        };
        if judged.is_err() && self.successors.claiming.contains(&source) {
            self.successors.replaying.insert(source, self.for_successor());
        }
        judged
    }

    /// Lets `next` take over, once it has verified an incarnation that the present operators signed.
    fn succeed(
        &mut self,
        source: u64,
        mut next: Self,
        advance: Advance,
    ) -> Result<Advance, TrustRefused> {
        let (Some(old), Some(new)) = (&self.trusted, &next.trusted) else {
            self.successors.replaying.insert(source, next);
            return Ok(Advance::default());
        };
        let (expected, found) = (old.history.origin().clone(), new.history.origin().clone());
        let is_later = found != expected && found.continues(&expected);
        let mut incarnations = new.registers.incarnations.iter();
        let is_approved = incarnations.any(|signed| signed.is_approved_by(old.history.charter()))
            || mutant::is("follows-unapproved-incarnation");
        if !(is_later && is_approved) {
            if is_later {
                tracing::error!(
                    coordinator = source,
                    "too few operators of the newest charter that this agent has verified signed \
                     the coordinator's new incarnation, so the agent does not follow it. If \
                     operators did recover the log, stop this agent and run `quorate agent enrol \
                     NAME --new-journal CONFIG --replace --reason TEXT`"
                );
                self.successors.replaying.insert(source, next);
            }
            return Err(refused_head(source, HeadRefused::OriginMismatch { expected, found }));
        }
        tracing::warn!(old = %expected, new = %found, "following a restored log");
        let remembered =
            FormerRegisters::of(&old.history, &old.registers, self.remembered.as_deref());
        next.remembered = (!mutant::is("successor-forgets")).then(|| Arc::new(remembered));
        next.alarm = self.alarm.take().or(next.alarm);
        next.doubt = self.doubt.take().or(next.doubt);
        *self = next;
        Ok(Advance { grew: Growth::Larger, ..advance })
    }
}
