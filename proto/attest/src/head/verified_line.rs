//! Cosignatures that are verified once each, as they arrive.

use std::collections::BTreeMap;

use super::{CosignedHead, HeadPolicy, VerifiedHead};
use crate::checkpoint::Checkpoint;
use crate::cosignature::Cosignature;
use crate::key::VerifierKey;
use crate::log_time::CosignTime;
use crate::note::SignatureLine;

/// A verified cosignature with its checkpoint and key. It counts only for that checkpoint, and only
/// under a policy that has that key (*authority*).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedLine {
    signer: VerifierKey,
    checkpoint: Checkpoint,
    time: CosignTime,
    line: SignatureLine,
}

impl VerifiedLine {
    /// Verifies that `line` is the cosignature of `signer` on `checkpoint`.
    #[must_use]
    pub fn new(
        signer: &VerifierKey,
        checkpoint: &Checkpoint,
        line: &SignatureLine,
    ) -> Option<Self> {
        let cosignature = Cosignature::from_line(line).ok()?;
        cosignature.verify(signer, checkpoint).ok()?;
        let (signer, checkpoint, line) = (signer.clone(), checkpoint.clone(), line.clone());
        Some(Self { signer, checkpoint, time: cosignature.time, line })
    }

    /// Returns the signed checkpoint.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Returns the time of signing, by the signer's clock.
    #[must_use]
    pub const fn time(&self) -> CosignTime {
        self.time
    }

    /// Returns the signature line.
    #[must_use]
    pub const fn line(&self) -> &SignatureLine {
        &self.line
    }

    /// Assembles `lines` for the first one's checkpoint, as [`CosignedHead::assemble`] does.
    /// Returns `None` if there are no lines.
    #[must_use]
    pub fn assemble(lines: &[&Self], policy: &HeadPolicy) -> Option<CosignedHead> {
        let checkpoint = lines.first()?.checkpoint.clone();
        let lines = counted(lines, &checkpoint, policy).map(|it| it.line.clone()).collect();
        Some(CosignedHead { checkpoint, lines })
    }

    /// Returns the assembled head and its verification, if [`CosignedHead::verify`] would accept
    /// it.
    #[must_use]
    pub fn certify(
        lines: &[&Self],
        policy: &HeadPolicy,
        latest: CosignTime,
    ) -> Option<(CosignedHead, VerifiedHead)> {
        let head = Self::assemble(lines, policy)?;
        head.check_origin(policy).ok()?;
        let counted = counted(lines, &head.checkpoint, policy);
        let cosigned = counted.map(|it| (it.signer.name().clone(), it.time)).collect();
        let verified = head.count(cosigned, policy, latest).ok()?;
        Some((head, verified))
    }
}

/// Returns the latest line of each of the policy's coordinators under `checkpoint`, by name.
fn counted<'l>(
    lines: &[&'l VerifiedLine],
    checkpoint: &Checkpoint,
    policy: &HeadPolicy,
) -> impl Iterator<Item = &'l VerifiedLine> {
    let mut kept = BTreeMap::new();
    for line in lines.iter().copied() {
        if line.checkpoint == *checkpoint && policy.coordinators().any(|key| *key == line.signer) {
            let latest = kept.entry(line.signer.name()).or_insert(line);
            if line.time > latest.time {
                *latest = line;
            }
        }
    }
    kept.into_values()
}
