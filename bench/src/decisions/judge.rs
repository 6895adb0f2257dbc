//! What an agent does with what it hears: it judges every leaf with its signatures, and believes a
//! head that enough coordinators cosigned and that has the root of its own leaves.

use anyhow::{Result, ensure};
use quorate_attest::head::CosignedHead;
use quorate_attest::history::History;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::signed::Signatures;

use crate::world::now;

/// How far ahead a coordinator's clock may be.
const AHEAD: Span = Span::from_secs(10);

/// One agent's belief.
#[derive(Default)]
pub(super) struct Judge {
    history: Option<History>,
    /// A head that came before its leaves, from another coordinator.
    early: Option<Vec<u8>>,
    certified: u64,
}

impl Judge {
    /// Judges a leaf; answers the size of the certified log.
    pub(super) fn leaf(&mut self, index: u64, bytes: &[u8]) -> Result<u64> {
        match &mut self.history {
            None if index == 0 => {
                self.history = Some(History::found(&Leaf::parse(bytes)?, Signatures::Verify)?.0);
            }
            // Every coordinator sends it, and the first one was believed.
            Some(history) if index < history.size().get() => return Ok(self.certified),
            Some(history) if index == history.size().get() => {
                history.append_bytes(bytes, Signatures::Verify)?;
            }
            None | Some(_) => anyhow::bail!("leaf {index} came before others"),
        }
        match self.early.take() {
            Some(note) => self.head(note),
            None => Ok(self.certified),
        }
    }

    /// Judges a head; answers the size of the certified log.
    pub(super) fn head(&mut self, note: Vec<u8>) -> Result<u64> {
        let head = CosignedHead::parse(&note)?;
        let size = head.checkpoint.size.get();
        let own = self.history.as_ref().filter(|history| history.size().get() >= size);
        let Some(history) = own else {
            self.early = Some(note);
            return Ok(self.certified);
        };
        if size > self.certified && size == history.size().get() {
            let latest = now()?.saturating_add(AHEAD).to_cosign_time();
            head.verify(&history.charter().head_policy()?, latest)?;
            ensure!(head.checkpoint.root == history.root(), "a certified head of other leaves");
            self.certified = size;
        }
        Ok(self.certified)
    }
}
