//! A head with enough signatures under it.

use quorate_attest::head::{CosignedHead, VerifiedHead};

/// A head with k cosignatures over this coordinator's own tree.
#[derive(Debug, Clone)]
pub struct Certified {
    /// The note: checkpoint and lines.
    pub head: CosignedHead,
    /// Who signed it, and when.
    pub verified: VerifiedHead,
    /// Leaves in it.
    pub size: u64,
    /// Cosignatures it needs: k.
    pub threshold: usize,
}
