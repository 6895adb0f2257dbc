//! The unverified leaves from one coordinator, and the head up to which they are validated.

use std::collections::VecDeque;

use quorate_attest::head::CosignedHead;
use quorate_attest::history::{History, LeafRefused};
use quorate_attest::id::Digest;
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::{Assembler, CanonicalLeaf, CharterPart, Leaf, LeafError};
use quorate_attest::merkle::Hash;
use quorate_attest::number::{LeafIndex, TreeSize};
use quorate_attest::signed::Signatures;

use super::{Bans, Imposed, Isolations, ROOTS_MAX, Registers, TrustRefused, VerifiedLog};

/// Most bytes of leaves that no head covers yet.
const PENDING_BYTES_MAX: usize = 8 << 20;
/// Beyond this many evidence leaves, one advance reports only the first against each further key.
const EVIDENCE_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Source {
    /// The next leaf it has to send.
    next: u64,
    pending: VecDeque<Vec<u8>>,
    pending_bytes: usize,
    /// The head up to which leaves are verified. A newer one waits until this one is reached.
    pub(super) target: Option<CosignedHead>,
    newest: Option<CosignedHead>,
    ahead: Option<ProvisionalLeaves>,
}

/// The validated leaves above the verified head. They are provisional until their own head is verified.
#[derive(Debug)]
pub(super) struct ProvisionalLeaves {
    pub(super) history: History,
    pub(super) bans: Bans,
    pub(super) isolations: Isolations,
    pub(super) imposed: Imposed,
    pub(super) registers: Registers,
    pub(super) roots: VecDeque<(TreeSize, Hash)>,
    pub(super) evidence: Vec<(Digest, VerifierKey)>,
}

impl Source {
    pub(super) fn new(size: TreeSize) -> Self {
        Self { next: size.get(), ..Self::default() }
    }

    /// Takes a leaf; one that is verified already is skipped. Only the next one is taken, whatever is
    /// verified: a source that goes back could make this agent lose count of what it holds.
    pub(super) fn push(
        &mut self,
        source_id: u64,
        index: u64,
        bytes: &[u8],
        trusted: TreeSize,
    ) -> Result<(), TrustRefused> {
        let expected = self.next;
        if index != expected {
            return Err(TrustRefused::Gap { source_id, expected, found: index });
        }
        self.next = index.saturating_add(1);
        if index < trusted.get() {
            return Ok(());
        }
        self.pending_bytes = self.pending_bytes.saturating_add(bytes.len());
        self.pending.push_back(bytes.to_vec());
        if self.target.is_none() && self.pending_bytes > PENDING_BYTES_MAX {
            return Err(TrustRefused::Uncovered { source_id, bytes: self.pending_bytes });
        }
        Ok(())
    }

    /// Sets `head` as the target, or as the next target if there is one already.
    pub(super) fn aim(&mut self, head: CosignedHead) {
        let larger = |other: &CosignedHead| head.checkpoint.size > other.checkpoint.size;
        if self.target.is_none() {
            self.target = Some(head);
        } else if self.newest.as_ref().is_none_or(larger) {
            self.newest = Some(head);
        }
    }

    /// Validates the received leaves, and returns the result once the target is reached.
    pub(super) fn judge(
        &mut self,
        source_id: u64,
        base: Option<&VerifiedLog>,
    ) -> Result<Option<(ProvisionalLeaves, CosignedHead)>, TrustRefused> {
        let Some(target) = &self.target else { return Ok(None) };
        let size = target.checkpoint.size;
        while self.judged(base) < size {
            let Some(entries) = self.next_leaf() else { return Ok(None) };
            let index = LeafIndex::new(self.judged(base).get()).unwrap_or(LeafIndex::MAX);
            self.record(base, &entries).map_err(|source| TrustRefused::Leaf {
                index,
                source_id,
                source: Box::new(source),
            })?;
        }
        let head = self.target.take();
        self.target = self.newest.take();
        Ok(self.ahead.take().zip(head))
    }

    fn judged(&self, base: Option<&VerifiedLog>) -> TreeSize {
        let ahead = self.ahead.as_ref().map(|ahead| &ahead.history);
        ahead.or(base.map(|base| &base.history)).map_or(TreeSize::MIN, History::size)
    }

    /// Takes the entries of the next leaf, once all of them have arrived.
    fn next_leaf(&mut self) -> Option<Vec<Vec<u8>>> {
        let count = CharterPart::of(self.pending.front()?).map_or(1, |part| part.count);
        let count = usize::try_from(count).ok().filter(|count| *count <= self.pending.len())?;
        let entries: Vec<_> = self.pending.drain(..count).collect();
        self.pending_bytes = self.pending_bytes.saturating_sub(entries.iter().map(Vec::len).sum());
        Some(entries)
    }

    fn record(
        &mut self,
        base: Option<&VerifiedLog>,
        entries: &[Vec<u8>],
    ) -> Result<(), LeafRefused> {
        let mut assembler = Assembler::default();
        for entry in entries {
            if let Some(leaf) = assembler.push(entry)? {
                self.append(base, &leaf)?;
            }
        }
        if assembler.pending() > 0 { Err(LeafError::NotCanonical.into()) } else { Ok(()) }
    }

    fn append(
        &mut self,
        base: Option<&VerifiedLog>,
        leaf: &CanonicalLeaf,
    ) -> Result<(), LeafRefused> {
        let ahead = match (&mut self.ahead, base) {
            (Some(ahead), _) => ahead,
            (none, Some(base)) => none.insert(ProvisionalLeaves {
                isolations: base.isolations.clone(),
                imposed: base.imposed.clone(),
                registers: base.registers.clone(),
                ..ProvisionalLeaves::on(base.history.clone(), base.bans.clone())
            }),
            (none, None) => {
                let (history, _) = History::found(leaf, Signatures::Verify)?;
                none.insert(ProvisionalLeaves::on(history, Bans::default())).note(leaf);
                return Ok(());
            }
        };
        ahead.history.append_canonical(leaf, Signatures::Verify)?;
        ahead.note(leaf);
        let head = ahead.history.head();
        ahead.roots.push_back((head.size, head.root));
        if ahead.roots.len() > ROOTS_MAX {
            ahead.roots.pop_front();
        }
        if let Leaf::Evidence(evidence) = &**leaf
            && (ahead.evidence.len() < EVIDENCE_MAX
                || ahead.evidence.iter().all(|(_, key)| *key != evidence.key))
        {
            ahead.evidence.push((Digest::of(leaf.bytes()), evidence.key.clone()));
        }
        Ok(())
    }

    /// Another source was verified up to `size`: what this one sent below is not needed.
    pub(super) fn overtaken(&mut self, size: TreeSize) {
        let first = self.next.saturating_sub(self.pending.len() as u64);
        let old = size.get().saturating_sub(first);
        for _ in 0..old {
            let Some(bytes) = self.pending.pop_front() else { break };
            self.pending_bytes = self.pending_bytes.saturating_sub(bytes.len());
        }
        // The provisional state began below the verified size and its leaves are gone, so restart from the verified
        // size.
        if self.ahead.take().is_some() && first > size.get() {
            self.pending.clear();
            self.pending_bytes = 0;
            self.next = size.get();
        }
        self.target = self.target.take().filter(|head| head.checkpoint.size > size);
        self.newest = self.newest.take().filter(|head| head.checkpoint.size > size);
    }
}

impl ProvisionalLeaves {
    /// Records a leaf that was just appended to the history.
    fn note(&mut self, leaf: &Leaf) {
        self.bans.note(&self.history, leaf);
        self.isolations.note(&self.history, leaf);
        self.imposed.note(&self.history, leaf);
        self.registers.note(&self.history, &mut self.bans, &mut self.isolations, leaf);
    }

    fn on(history: History, bans: Bans) -> Self {
        Self {
            history,
            bans,
            isolations: Isolations::default(),
            imposed: Imposed::default(),
            registers: Registers::default(),
            roots: VecDeque::new(),
            evidence: Vec::new(),
        }
    }
}
