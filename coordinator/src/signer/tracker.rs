//! Tracks cosignatures and certifies heads. Uses no clock and no disk. Invariants:
//!
//! * a signature is kept only after it was verified under the charter's key;
//! * memory is bounded per key, however many heads a Byzantine coordinator signs;
//! * a head is certified only if this coordinator's own tree has its root at its size.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_attest::{
    head::{CosignedHead, HeadPolicy, VerifiedHead, VerifiedLine},
    id::KeyName,
    log_time::CosignTime,
    merkle::Hash,
    note::SignatureLine,
};

/// Heads remembered for each key: the newest ones.
const HEADS_PER_KEY: usize = 32;

/// The cosignatures that one coordinator knows.
#[derive(Debug)]
pub(crate) struct Tracker {
    policies: Policies,
    lines: BTreeMap<KeyName, BTreeMap<u64, VerifiedLine>>,
    foreign: ConflictingHeads,
    whole: CompleteHead,
    certified: Option<Arc<Certified>>,
    /// The latest date that counted at the last attempt to certify.
    latest: CosignTime,
}

impl Tracker {
    /// Creates an empty tracker for the charter with which the coordinator starts.
    pub(crate) fn new(policy: HeadPolicy) -> Self {
        let (lines, foreign, whole) = Default::default();
        let (policies, latest) = (Policies::new(policy), CosignTime::MAX);
        Self { policies, lines, foreign, whole, certified: None, latest }
    }

    /// Applies `policy` to heads from `size` on, up to the next known charter.
    pub(crate) fn policy_from(&mut self, size: u64, policy: HeadPolicy) {
        self.policies.insert(size, policy);
        // Enough by the charter before it may be too few.
        self.whole = CompleteHead::default();
    }

    /// Returns the newest certified head.
    pub(crate) fn certified(&self) -> Option<&Arc<Certified>> {
        self.certified.as_ref()
    }

    /// Returns the size of the newest certified head.
    pub(crate) fn certified_size(&self) -> u64 {
        self.certified.as_ref().map_or(0, |certified| certified.size)
    }

    /// Returns the largest head of `key` that is known.
    pub(crate) fn newest_of(&self, key: &KeyName) -> Option<CosignedHead> {
        let line = self.lines.get(key)?.values().next_back()?;
        Some(CosignedHead {
            checkpoint: line.checkpoint().clone(),
            lines: vec![line.line().clone()],
        })
    }

    /// Returns the size of that head.
    pub(crate) fn newest_size_of(&self, key: &KeyName) -> u64 {
        let newest = self.lines.get(key).and_then(|lines| lines.keys().next_back());
        newest.copied().unwrap_or(0)
    }

    /// Returns the head of a size with all known signatures, if there are any.
    pub(crate) fn head_at(&self, size: u64) -> Option<CosignedHead> {
        let known: Vec<&VerifiedLine> =
            self.lines.values().filter_map(|lines| lines.get(&size)).collect();
        VerifiedLine::assemble(&known, self.policies.at(size))
    }

    /// Returns the sizes above `above` that others than `own` cosigned, with their roots.
    pub(crate) fn wanted_above(&self, above: u64, own: &KeyName) -> BTreeMap<u64, Vec<Hash>> {
        let mut wanted: BTreeMap<u64, Vec<Hash>> = BTreeMap::new();
        let others = self.lines.iter().filter(|(key, _)| *key != own);
        for (size, line) in others.flat_map(|(_, lines)| lines.range(above.saturating_add(1)..)) {
            wanted.entry(*size).or_default().push(line.checkpoint().root);
        }
        wanted
    }

    /// Counts the others than `own` that signed one of these sizes over our tree.
    pub(crate) fn signers_of(
        &self,
        sizes: RangeInclusive<u64>,
        own: &KeyName,
        own_root: impl Fn(u64) -> Option<Hash>,
    ) -> usize {
        let is_ours =
            |(size, line): (&u64, &VerifiedLine)| own_root(*size) == Some(line.checkpoint().root);
        let others = self.lines.iter().filter(|(key, _)| *key != own);
        others.filter(|(_, lines)| lines.range(sizes.clone()).any(is_ours)).count()
    }

    /// Verifies and adds the signatures of an untrusted head. `own_root` is our root at its size,
    /// if our tree is that large.
    pub(crate) fn take(&mut self, head: &CosignedHead, own_root: Option<Hash>) -> Vec<Taken> {
        self.whole.offer(head, self.policies.at(head.checkpoint.size.get()));
        head.lines.iter().map(|line| self.take_line(head, line, own_root)).collect()
    }

    fn take_line(
        &mut self,
        head: &CosignedHead,
        line: &SignatureLine,
        own_root: Option<Hash>,
    ) -> Taken {
        let checkpoint = &head.checkpoint;
        let size = checkpoint.size.get();
        let policy = self.policies.at(size);
        if checkpoint.origin != *policy.origin() {
            return Taken::Nothing;
        }
        let signer = policy
            .coordinators()
            .find(|key| key.name().as_str() == line.name && key.id() == line.key_id);
        let Some(signer) = signer else { return Taken::Nothing };
        // Peers repeat their newest line with everything they say.
        let known = self.lines.get(signer.name()).and_then(|lines| lines.get(&size));
        let same = known.filter(|it| it.line() == line && it.checkpoint() == checkpoint).cloned();
        let Some(line) = same.or_else(|| VerifiedLine::new(signer, checkpoint, line)) else {
            return Taken::Nothing;
        };
        let key = signer.name().clone();
        if own_root.is_some_and(|own| own != checkpoint.root) {
            self.foreign.note(&key, &line);
        }
        let lines = self.lines.entry(key.clone()).or_default();
        let known = lines.get(&size);
        let expected = known.map(|line| line.checkpoint().root).or(own_root);
        if let Some(expected) = expected.filter(|expected| *expected != checkpoint.root) {
            let note =
                CosignedHead { checkpoint: checkpoint.clone(), lines: vec![line.line().clone()] };
            return Taken::Divergent(Box::new(Divergence {
                key,
                size,
                expected,
                found: checkpoint.root,
                note: note.to_bytes(),
            }));
        }
        // A line that counts now replaces one that is dated in the future.
        let rank = |line: &VerifiedLine| (line.time() <= self.latest, line.time());
        if known.is_some_and(|known| rank(known) >= rank(&line)) {
            return Taken::Nothing;
        }
        lines.insert(size, line);
        while lines.len() > HEADS_PER_KEY {
            lines.pop_first();
        }
        Taken::New
    }

    /// Returns a head that k coordinators signed and that contradicts our tree, which has then
    /// diverged.
    pub(crate) fn foreign(&self) -> Option<CosignedHead> {
        self.foreign.enough(|size| self.policies.at(size))
    }

    /// Returns earlier signatures that contradict our tree, now that it has reached their size.
    fn compare(&mut self, own_root: &impl Fn(u64) -> Option<Hash>) {
        let from = self.certified_size();
        let above = |(key, lines): (&KeyName, &BTreeMap<u64, VerifiedLine>)| {
            let above = lines.range(from.saturating_add(1)..);
            above.map(|(_, line)| (key.clone(), line.clone())).collect::<Vec<_>>()
        };
        let lines: Vec<_> = self.lines.iter().flat_map(above).collect();
        for (key, line) in lines {
            if own_root(line.checkpoint().size.get())
                .is_some_and(|own| own != line.checkpoint().root)
            {
                self.foreign.note(&key, &line);
            }
        }
    }

    /// Certifies the largest head above the certified one, or refreshes that one, where our own
    /// tree agrees. `own_root` answers for sizes our tree has. Returns the head if it is new or
    /// fresher.
    pub(crate) fn certify(
        &mut self,
        latest: CosignTime,
        own_root: impl Fn(u64) -> Option<Hash>,
    ) -> Option<Arc<Certified>> {
        self.latest = latest;
        self.compare(&own_root);
        let from = self.certified_size();
        let sizes: BTreeSet<u64> = self
            .lines
            .values()
            .flat_map(|lines| lines.range(from.max(1)..).map(|(size, _)| *size))
            .collect();
        let found = sizes.into_iter().rev().find_map(|size| {
            let root = own_root(size)?;
            self.try_certify(size, root, latest)
        });
        let whole = self.whole.within(&own_root).filter(|head| head.checkpoint.size.get() > from);
        let whole = whole.and_then(|CosignedHead { checkpoint, lines }| {
            let policy = self.policies.at(checkpoint.size.get());
            self.verify(CosignedHead::assemble(checkpoint, lines, policy), latest)
        });
        let found = Arc::new(whole.into_iter().chain(found).max_by_key(|found| found.size)?);
        self.certified = Some(Arc::clone(&found));
        // Smaller heads can no longer be certified. Keep the newest cosignature of each key.
        for lines in self.lines.values_mut() {
            let newest = lines.keys().next_back().copied().unwrap_or(0);
            lines.retain(|size, _| *size >= found.size || *size == newest);
        }
        self.lines.retain(|_, lines| !lines.is_empty());
        Some(found)
    }

    fn try_certify(&self, size: u64, root: Hash, latest: CosignTime) -> Option<Certified> {
        let lines = self.lines_over(size, root, latest);
        let policy = self.policies.at(size);
        if lines.len() < policy.threshold() {
            return None;
        }
        // Asked at every step: what is certified already is no news.
        let is_known = |known: &Arc<Certified>| {
            known.size == size && lines.iter().all(|line| known.head.lines.contains(line.line()))
        };
        if self.certified.as_ref().is_some_and(is_known) {
            return None;
        }
        let (head, verified) = VerifiedLine::certify(&lines, policy, latest)?;
        Some(Certified { head, verified, size, threshold: policy.threshold() })
    }

    /// Returns the head, if enough coordinators of its charter signed it.
    fn verify(&self, head: CosignedHead, latest: CosignTime) -> Option<Certified> {
        let size = head.checkpoint.size.get();
        let policy = self.policies.at(size);
        let verified = head.verify(policy, latest).ok()?;
        Some(Certified { head, verified, size, threshold: policy.threshold() })
    }

    fn lines_over(&self, size: u64, root: Hash, latest: CosignTime) -> Vec<&VerifiedLine> {
        let of_size = self.lines.values().filter_map(|lines| lines.get(&size));
        of_size.filter(|line| line.checkpoint().root == root && line.time() <= latest).collect()
    }
}

/// A head with k cosignatures over this coordinator's own tree.
#[derive(Debug, Clone)]
pub struct Certified {
    /// The note: checkpoint and lines.
    pub head: CosignedHead,
    /// The signers and their times.
    pub verified: VerifiedHead,
    /// The number of leaves.
    pub size: u64,
    /// Cosignatures it needs: k.
    pub threshold: usize,
}

/// Two roots under one key at one size, or a root our own tree contradicts.
#[derive(Debug, Clone)]
pub(crate) struct Divergence {
    /// The signer.
    pub key: KeyName,
    /// The size.
    pub size: u64,
    /// The root signed first, or our own.
    pub expected: Hash,
    /// The root signed now.
    pub found: Hash,
    /// The note, as evidence.
    pub note: Vec<u8>,
}

/// The result of adding a signature.
#[derive(Debug)]
pub(crate) enum Taken {
    /// It is new.
    New,
    /// It is known, outdated, or not by a coordinator of the charter.
    Nothing,
    /// It contradicts another one: kept as evidence, never counted.
    Divergent(Box<Divergence>),
}

/// The head policies of all charters that are known.
#[derive(Debug)]
struct Policies {
    /// The policy of the configured charter, used where the log names none.
    pinned: HeadPolicy,
    /// By the tree size from which on each counts.
    logged: BTreeMap<u64, HeadPolicy>,
}

impl Policies {
    fn new(pinned: HeadPolicy) -> Self {
        Self { pinned, logged: BTreeMap::new() }
    }

    /// Applies `policy` to heads from `size` on, up to the next known charter.
    fn insert(&mut self, size: u64, policy: HeadPolicy) {
        self.logged.insert(size, policy);
    }

    /// Returns the policy for heads of `size`, or the newest known one for a later size.
    fn at(&self, size: u64) -> &HeadPolicy {
        self.logged.range(..=size).next_back().map_or(&self.pinned, |(_, policy)| policy)
    }
}

/// Heads remembered: the largest ones.
const HEADS_MAX: usize = 16;

/// Valid signatures on roots that contradict our tree. One indicates a Byzantine peer; k of them
/// prove that our tree has diverged.
#[derive(Debug, Default)]
struct ConflictingHeads(BTreeMap<(u64, Hash), BTreeMap<KeyName, VerifiedLine>>);

impl ConflictingHeads {
    /// Keeps a line that our own tree contradicts.
    fn note(&mut self, key: &KeyName, line: &VerifiedLine) {
        let head = (line.checkpoint().size.get(), line.checkpoint().root);
        self.0.entry(head).or_default().insert(key.clone(), line.clone());
        while self.0.len() > HEADS_MAX {
            self.0.pop_first();
        }
    }

    /// A head under which k coordinators signed, by the charter that counts at its size.
    fn enough<'p>(&self, policy: impl Fn(u64) -> &'p HeadPolicy) -> Option<CosignedHead> {
        let is_enough = |((size, _), lines): &(&(u64, Hash), &BTreeMap<KeyName, VerifiedLine>)| {
            lines.len() >= policy(*size).threshold()
        };
        self.0.iter().filter(is_enough).find_map(|((size, _), lines)| {
            let lines: Vec<_> = lines.values().collect();
            // Some of them may have been coordinators' by another charter.
            VerifiedLine::certify(&lines, policy(*size), CosignTime::MAX).map(|(head, _)| head)
        })
    }
}

/// The largest certified head that arrived complete. Old signatures are evicted one by one, so a
/// lagging coordinator may know no other certified head within its tree.
#[derive(Debug, Default)]
struct CompleteHead(Option<CosignedHead>);

impl CompleteHead {
    /// Keeps a head that enough coordinators signed, by the charter that is known to count at its size.
    fn offer(&mut self, head: &CosignedHead, policy: &HeadPolicy) {
        let is_larger =
            self.0.as_ref().is_none_or(|known| known.checkpoint.size < head.checkpoint.size);
        if is_larger
            && head.lines.len() >= policy.threshold()
            && head.verify(policy, CosignTime::MAX).is_ok()
        {
            self.0 = Some(head.clone());
        }
    }

    /// Takes the head once our tree has reached its size, and returns it if the roots agree.
    fn within(&mut self, own_root: impl Fn(u64) -> Option<Hash>) -> Option<CosignedHead> {
        let root = |head: &CosignedHead| own_root(head.checkpoint.size.get());
        let head = self.0.take_if(|head| root(head).is_some())?;
        (root(&head) == Some(head.checkpoint.root)).then_some(head)
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::{
        checkpoint::Checkpoint,
        id::Origin,
        key::{CosignSigner, SecretKey},
        merkle::{Head, leaf_hash},
        number::TreeSize,
    };
    use zeroize::Zeroizing;

    use super::*;

    const NET: &str = "quorate.test/net";

    fn signers(n: u8) -> Vec<CosignSigner> {
        let signer = |id: u8| {
            let name = KeyName::new(format!("{NET}/coordinator/{id}")).unwrap();
            CosignSigner::new(name, SecretKey::from_seed(Zeroizing::new([id; 32])))
        };
        (1..=n).map(signer).collect()
    }

    fn origin() -> Origin {
        format!("{NET}/1-{}", "0a".repeat(16)).parse().unwrap()
    }

    fn tracker(signers: &[CosignSigner], k: usize) -> Tracker {
        let keys = signers.iter().map(|signer| signer.vkey().clone());
        Tracker::new(HeadPolicy::new(origin(), keys, [], k).unwrap())
    }

    fn head(signer: &CosignSigner, size: u64, root: &[u8], time: u64) -> CosignedHead {
        let head = Head { size: TreeSize::new(size).unwrap(), root: leaf_hash(root) };
        let checkpoint = Checkpoint::new(origin(), head);
        let line = signer.cosign(&checkpoint, at(time)).to_line();
        CosignedHead { checkpoint, lines: vec![line] }
    }

    fn at(seconds: u64) -> CosignTime {
        CosignTime::new(1_790_000_000 + seconds).unwrap()
    }

    #[test]
    fn a_head_needs_k_cosignatures_over_the_local_root_to_be_certified() {
        let signers = signers(4);
        let mut tracker = tracker(&signers, 3);
        let own = |size: u64| (size <= 10).then(|| leaf_hash(b"root"));
        for signer in &signers[..2] {
            tracker.take(&head(signer, 10, b"root", 0), own(10));
        }
        assert!(tracker.certify(at(5), own).is_none());
        let others = |sizes| tracker.signers_of(sizes, signers[0].vkey().name(), own);
        assert_eq!((others(1..=10), others(11..=20)), (1, 0));
        tracker.take(&head(&signers[1], 10, b"root", 1), own(10));
        assert!(tracker.certify(at(5), own).is_none(), "one key twice is one");
        tracker.take(&head(&signers[2], 10, b"root", 0), own(10));
        assert_eq!(tracker.certify(at(5), own).unwrap().size, 10);
        assert!(tracker.certify(at(5), own).is_none(), "nothing new");
        tracker.take(&head(&signers[0], 10, b"root", 4), own(10));
        assert!(tracker.certify(at(5), own).is_some(), "refreshed");
    }

    #[test]
    fn a_head_beyond_the_local_tree_is_deferred_and_a_future_dated_one_is_ignored() {
        let signers = signers(3);
        let mut tracker = tracker(&signers, 2);
        for signer in &signers {
            tracker.take(&head(signer, 20, b"root", 100), None);
        }
        assert!(tracker.certify(at(200), |_| None).is_none(), "not applied here");
        assert_eq!(tracker.wanted_above(10, signers[0].vkey().name()).len(), 1);
        let own = |_: u64| Some(leaf_hash(b"root"));
        assert!(tracker.certify(at(99), own).is_none(), "signed later than now");
        assert!(tracker.certify(at(100), own).is_some());
    }

    #[test]
    fn a_fully_cosigned_head_certifies_even_after_its_signers_sign_larger_ones() {
        let signers = signers(3);
        let mut tracker = tracker(&signers, 2);
        let mut whole = head(&signers[0], 10, b"root", 0);
        whole.lines.extend(head(&signers[1], 10, b"root", 0).lines);
        tracker.take(&whole, None);
        for size in 11..100 {
            tracker.take(&head(&signers[0], size, b"later", 0), None);
        }
        let own = |size: u64| (size <= 10).then(|| leaf_hash(b"root"));
        assert!(tracker.certify(at(5), |_| None).is_none(), "our tree is smaller");
        assert_eq!(tracker.certify(at(5), own).unwrap().size, 10);
    }

    #[test]
    fn replaying_an_earlier_charter_keeps_the_later_policies() {
        let signers = signers(3);
        let mut told = tracker(&signers, 3);
        for (size, k) in [(0, 1), (5, 2), (15, 3), (0, 1), (5, 2)] {
            told.policy_from(size, tracker(&signers, k).policies.at(0).clone());
        }
        assert_eq!([4, 14, 15].map(|size| told.policies.at(size).threshold()), [1, 2, 3]);
    }

    #[test]
    fn conflicting_heads_are_reported_as_divergent_and_not_counted() {
        let signers = signers(3);
        let mut tracker = tracker(&signers, 2);
        let own = Some(leaf_hash(b"root"));
        let taken = tracker.take(&head(&signers[0], 5, b"other", 0), own);
        assert!(matches!(taken.as_slice(), [Taken::Divergent(_)]), "against our tree");
        tracker.take(&head(&signers[1], 6, b"a", 0), None);
        let taken = tracker.take(&head(&signers[1], 6, b"b", 1), None);
        let [Taken::Divergent(two)] = taken.as_slice() else { panic!("two roots at one size") };
        assert_eq!((two.size, two.expected, two.found), (6, leaf_hash(b"a"), leaf_hash(b"b")));
        let stranger = CosignSigner::new(
            KeyName::new(format!("{NET}/coordinator/9")).unwrap(),
            SecretKey::from_seed(Zeroizing::new([9; 32])),
        );
        let taken = tracker.take(&head(&stranger, 5, b"root", 0), own);
        assert!(matches!(taken.as_slice(), [Taken::Nothing]));
    }

    #[test]
    fn memory_is_bounded_per_key() {
        let signers = signers(3);
        let mut tracker = tracker(&signers, 2);
        for size in 1..=200 {
            tracker.take(&head(&signers[0], size, b"x", 0), None);
        }
        assert_eq!(tracker.lines[signers[0].vkey().name()].len(), HEADS_PER_KEY);
        assert_eq!(tracker.newest_size_of(signers[0].vkey().name()), 200);
    }
}
