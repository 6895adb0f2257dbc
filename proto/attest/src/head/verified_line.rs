//! Cosignatures that come one by one: each is verified once, when it comes.

use std::collections::BTreeMap;

use super::{CosignedHead, HeadPolicy, VerifiedHead};
use crate::checkpoint::Checkpoint;
use crate::cosignature::Cosignature;
use crate::key::VerifierKey;
use crate::log_time::CosignTime;
use crate::note::SignatureLine;

/// A coordinator's good line, with the checkpoint and the key under which it is good. It counts for
/// that checkpoint alone, and only by a policy that has that very key (*authority*).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedLine {
    signer: VerifierKey,
    checkpoint: Checkpoint,
    time: CosignTime,
    line: SignatureLine,
}

impl VerifiedLine {
    /// `None` unless `line` is the cosignature of `signer` under `checkpoint`.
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

    /// What was signed.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// When, by the signer's clock.
    #[must_use]
    pub const fn time(&self) -> CosignTime {
        self.time
    }

    /// The line as it stands in a note.
    #[must_use]
    pub const fn line(&self) -> &SignatureLine {
        &self.line
    }

    /// What [`CosignedHead::assemble`] makes of `lines` under the checkpoint of the first; `None`
    /// without any.
    #[must_use]
    pub fn assemble(lines: &[&Self], policy: &HeadPolicy) -> Option<CosignedHead> {
        let checkpoint = lines.first()?.checkpoint.clone();
        let lines = counted(lines, &checkpoint, policy).map(|it| it.line.clone()).collect();
        Some(CosignedHead { checkpoint, lines })
    }

    /// That head, if [`CosignedHead::verify`] would accept it, with what it would answer.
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

/// The latest line of each of the policy's coordinators under `checkpoint`, by name.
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
