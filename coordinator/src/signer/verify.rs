//! Re-verifies every leaf, including its votes, before this coordinator cosigns it.
//!
//! `apply` verifies no signature, so a Byzantine leader can put a forged vote into the Raft log. It
//! cannot get it certified: the [`Ledger`] runs again here, from the leaves alone and with
//! signatures checked. An invalid leaf means a Byzantine leader or a bug, so this coordinator stops
//! signing for good, reports it and keeps the leaf.
//!
//! A state restored from a snapshot is accepted only after its ledger matched this one at the same
//! size (*replay-equal*).
//!
//! `batch` verifies a backlog on all CPUs, and `saved` keeps the result across a restart.

mod batch;
mod saved;

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::{
    charter::Charter,
    history::{History, LeafRefused},
    id::{CharterId, ClusterId, Digest, Origin},
    leaf::{Assembler, Decision, Leaf, Void},
    log_time::LogTime,
    number::{DecisionNumber, Epoch, LeafIndex},
    proposal::Target,
    remediation::Kind,
    signed::Signatures,
};
use quorate_core::{Ledger, LedgerRefused};
use quorate_store::{LeavesError, LeavesView};

use self::saved::Term;
pub use self::saved::{SavedState, StateKey, Unusable};
use super::cancels::Cancellation;

/// The leaves verified per step, so that a long log does not occupy a blocking thread.
const LEAVES_PER_STEP: u64 = 1_024;
const BYTES_PER_STEP: usize = 4 << 20;
/// Every decision in this many last leaves is examined. Of earlier ones that this coordinator has
/// not cosigned, only each cluster's newest is, since others have long certified them.
const EXAMINED: u64 = 4_096;

/// The verifier of leaves.
#[derive(Debug)]
pub struct Verifier {
    pinned: Pinned,
    ledger: Option<Ledger>,
    /// The parts of a charter that is not complete yet.
    assembler: Assembler,
    /// Leaves below this index were verified and cosigned here before.
    trusted: u64,
    /// Whether a long log is verified in bounded memory.
    forgets: bool,
    /// Decisions below this index may have been forgotten unexamined.
    forgotten: u64,
    suspects: BTreeMap<u64, Uncertified>,
    /// The newest decision of each cluster: its number and index. Only that one can be void.
    newest_of: BTreeMap<ClusterId, (DecisionNumber, u64)>,
    /// Voids of refused decisions by their own index, with the decision's.
    voids: BTreeMap<u64, u64>,
    cancels: Vec<Cancellation>,
    charters: Vec<(u64, Charter)>,
    /// Every charter so far, for the saved state.
    terms: Vec<Term>,
    /// The time of each leaf that may still lie ahead of our clock.
    newest: Option<LogTime>,
    /// The hash that the ledger must have at a size, because the state machine's has it.
    expected: Option<(u64, Digest)>,
}

impl Verifier {
    /// Creates a verifier that trusts the leaves below `trusted`, which this coordinator cosigned
    /// before.
    pub fn new(pinned: Pinned, trusted: u64) -> Self {
        Self {
            pinned,
            ledger: None,
            assembler: Assembler::default(),
            trusted,
            forgets: true,
            forgotten: 0,
            suspects: BTreeMap::new(),
            newest_of: BTreeMap::new(),
            voids: BTreeMap::new(),
            cancels: Vec::new(),
            charters: Vec::new(),
            terms: Vec::new(),
            newest: None,
            expected: None,
        }
    }

    /// Returns the number of verified leaves.
    pub fn size(&self) -> u64 {
        self.history().map_or(0, |history| history.size().get())
    }

    /// Returns the history of the verified leaves, or `None` before the first charter.
    pub fn history(&self) -> Option<&History> {
        self.ledger.as_ref().map(Ledger::history)
    }

    /// Charters met since the last call, each with its leaf index.
    pub fn take_charters(&mut self) -> Vec<(u64, Charter)> {
        std::mem::take(&mut self.charters)
    }

    /// Returns the log time of the newest verified leaf.
    pub fn newest_time(&self) -> Option<LogTime> {
        self.newest
    }

    /// Returns the uncertified decision at `index`.
    pub fn suspect(&self, index: u64) -> Option<&Uncertified> {
        self.suspects.get(&index)
    }

    /// Decisions at or above `from`, in order.
    pub(crate) fn suspects_from(&self, from: u64) -> impl Iterator<Item = &Uncertified> {
        self.suspects.range(from..).map(|(_, suspect)| suspect)
    }

    /// Voids of refused decisions that are not certified yet: their own index, then the decision's.
    pub fn voids(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.voids.iter().map(|(void, decision)| (*void, *decision))
    }

    /// Returns the cancellations that are neither certified nor cosigned here before a restart.
    pub(super) fn cancels(&self) -> impl Iterator<Item = &Cancellation> {
        self.cancels.iter()
    }

    /// Forgets decisions below `size`: they are certified.
    pub(crate) fn settle_below(&mut self, size: u64) {
        self.suspects = self.suspects.split_off(&size);
        self.voids = self.voids.split_off(&size);
        self.cancels.retain(|cancel| cancel.index >= size);
    }

    /// Returns the size that others must have certified before anything is signed here: decisions
    /// below it were dropped, and a held veto could apply to one (*veto-final*).
    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// Restarts from the first leaf without dropping decisions, because others have not certified
    /// the dropped ones. Leaves below `trusted` were cosigned here.
    pub fn begin_again(&mut self, trusted: u64) {
        *self = Self { forgets: false, ..Self::new(self.pinned.clone(), trusted) };
    }

    /// Forgets the decisions below `size`, but the newest of each cluster: that one may still become void.
    fn forget_below(&mut self, size: u64) {
        let newest: BTreeSet<u64> = self.newest_of.values().map(|(_, index)| *index).collect();
        let is_forgotten = |index: &u64| *index < size && !newest.contains(index);
        if let Some(last) = self.suspects.keys().rev().copied().find(is_forgotten) {
            self.forgotten = self.forgotten.max(last + 1);
            self.suspects.retain(|index, _| !is_forgotten(index));
        }
    }

    /// Requires the ledger to have `hash` at `size` leaves. It is compared now, or once that many
    /// are verified.
    ///
    /// # Errors
    /// The hashes differ.
    pub fn expect(&mut self, size: u64, hash: Digest) -> Result<(), SnapshotMismatch> {
        self.expected = Some((size, hash));
        self.compare()
    }

    fn compare(&mut self) -> Result<(), SnapshotMismatch> {
        let size = self.size();
        let Some(ledger) = &self.ledger else { return Ok(()) };
        let Some((_, said)) = self.expected.take_if(|(at, _)| *at == size) else { return Ok(()) };
        let found = ledger.hash();
        if said == found { Ok(()) } else { Err(SnapshotMismatch { size, said, found }) }
    }

    /// Verifies the next leaves of `view`. Returns whether more are left.
    pub fn step(&mut self, view: &LeavesView) -> Result<bool, VerifyError> {
        let size = self.size() + self.assembler.pending();
        let end = view.size().get();
        let range = size..end.min(size + LEAVES_PER_STEP);
        let entries = view.range(range, BYTES_PER_STEP)?;
        if self.judge_batch(&entries) {
            self.compare()?;
        } else {
            entries.iter().try_for_each(|(index, bytes)| self.judge(*index, bytes))?;
        }
        if self.forgets {
            self.forget_below(end.saturating_sub(EXAMINED));
        }
        Ok(self.size() + self.assembler.pending() < end)
    }

    fn judge(&mut self, index: u64, bytes: &[u8]) -> Result<(), VerifyError> {
        let lie = |refused: LedgerRefused| InvalidLeaf {
            index,
            refused: Box::new(refused),
            leaf: bytes.to_vec(),
        };
        let signatures = if index < self.trusted { Signatures::Trust } else { Signatures::Verify };
        let leaf = self.assembler.push(bytes).map_err(|error| lie(LeafRefused::from(error).into()));
        let Some(leaf) = leaf? else { return Ok(()) };
        self.pinned.check(&leaf).map_err(|refused| lie(refused.into()))?;
        let ledger = self.ledger.as_ref().filter(|_| index >= self.trusted);
        let cancel = ledger.and_then(|ledger| cancel_by(ledger, index, &leaf));
        match &mut self.ledger {
            Some(ledger) => drop(ledger.append(&leaf, signatures).map_err(lie)?),
            None => self.ledger = Some(Ledger::found(&leaf, signatures).map_err(lie)?),
        }
        self.newest = self.history().map(History::time).or(self.newest);
        self.cancels.extend(cancel);
        self.note(index, leaf.into_leaf());
        Ok(self.compare()?)
    }

    fn note(&mut self, index: u64, leaf: Leaf) {
        if let Leaf::Decision(decision) = &leaf {
            let newest = (decision.number, index);
            let before = self.newest_of.insert(decision.cluster.clone(), newest);
            // Cosigned before, and no void can name it any more; one that does needs it.
            let is_over = |before: &u64| {
                *before < self.trusted && !self.voids.values().any(|it| it == before)
            };
            if let Some(before) = before.map(|(_, before)| before).filter(is_over) {
                self.suspects.remove(&before);
            }
        }
        match leaf {
            Leaf::Charter(charter) => {
                self.terms.push(Term::of(index, &charter.statement));
                self.charters.push((index, charter.statement));
            }
            Leaf::Decision(decision) => {
                self.abandoned(&decision, index);
                let suspect = Uncertified { index, decision, voided: None, abandoned: None };
                self.suspects.insert(index, suspect);
            }
            Leaf::Void(void) => {
                if let Some(number) = void.refused() {
                    self.voided(&void, number, index);
                }
            }
            Leaf::Outcome(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Act(_) => {}
            // The operators signed the root of all earlier leaves, and none of their decisions can
            // start any more. Their inputs are gone, so they could not be examined again.
            Leaf::Incarnation(_) => {
                self.settle_below(index);
                self.forgotten = 0;
            }
        }
    }

    /// Marks every decision of the abandoned action. A valid abandon names the newest one in the
    /// slot.
    fn abandoned(&mut self, abandon: &Decision, at: u64) {
        let Target::Decision(number) = abandon.proposal.target() else { return };
        if abandon.proposal.kind != Kind::Abandon {
            return;
        }
        let of_cluster = |suspect: &Uncertified| suspect.decision.cluster == abandon.cluster;
        let mut named = self.suspects.values().rev().filter(|suspect| of_cluster(suspect));
        let named = named.find(|suspect| suspect.decision.number == number);
        let Some(action) = named.map(|suspect| suspect.decision.proposal.id()) else { return };
        for suspect in self.suspects.values_mut().filter(|suspect| of_cluster(suspect)) {
            if suspect.decision.proposal.id() == action {
                suspect.abandoned = Some(at);
            }
        }
    }

    fn voided(&mut self, void: &Void, number: DecisionNumber, at: u64) {
        let newest = self.newest_of.get(&void.cluster).filter(|(newest, _)| *newest == number);
        let Some((_, decision)) = newest else { return };
        if let Some(suspect) = self.suspects.get_mut(decision) {
            suspect.voided = Some(at);
            // A void abandon abandons nothing.
            let undone = Some(*decision);
            for suspect in self.suspects.values_mut().filter(|it| it.abandoned == undone) {
                suspect.abandoned = None;
            }
        }
        if at >= self.trusted {
            self.voids.insert(at, *decision);
        }
    }
}

/// Returns the cancellation that the next leaf of `ledger` would be.
fn cancel_by(ledger: &Ledger, index: u64, leaf: &Leaf) -> Option<Cancellation> {
    let Leaf::Void(void) = leaf else { return None };
    let slot = void.cancelled().and(ledger.slot(&void.cluster))?;
    let (decision, proposal) = (slot.leaf.get(), slot.proposal);
    let agents = if void.is_release() { &slot.awaited } else { &slot.executors }.clone();
    Some(Cancellation { index, decision, cluster: void.cluster.clone(), proposal, agents })
}

/// A leaf that no correct leader can have produced.
#[derive(Debug, thiserror::Error)]
#[error("leaf {index} breaks the rules of the log: {refused}")]
pub struct InvalidLeaf {
    /// The leaf's index.
    pub index: u64,
    /// The rule.
    #[source]
    pub refused: Box<LedgerRefused>,
    /// The leaf, as evidence.
    pub leaf: Vec<u8>,
}

/// A restored state whose ledger differs from a replay of the leaves.
#[derive(Debug, thiserror::Error)]
#[error("at {size} leaves a snapshot's ledger has the hash {said}, the leaves give {found}")]
pub struct SnapshotMismatch {
    /// Leaves.
    pub size: u64,
    /// The state machine's ledger.
    pub said: Digest,
    /// The replayed ledger.
    pub found: Digest,
}

/// The reason why verification stopped.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A leaf that breaks a rule.
    #[error(transparent)]
    InvalidLeaf(#[from] InvalidLeaf),
    /// A forged snapshot.
    #[error(transparent)]
    SnapshotMismatch(#[from] SnapshotMismatch),
    /// The leaves cannot be read.
    #[error(transparent)]
    Leaves(#[from] LeavesError),
}

/// The charter this coordinator was started with: the log must have it where its epoch begins.
///
/// Otherwise the first leader could begin the log with a charter of its own making.
#[derive(Debug, Clone)]
pub struct Pinned {
    origin: Origin,
    epoch: Epoch,
    id: CharterId,
}

impl Pinned {
    /// Pins a charter.
    pub fn of(charter: &Charter) -> Self {
        Self { origin: charter.origin.clone(), epoch: charter.epoch, id: charter.id() }
    }

    /// Refuses another charter in the pinned one's place.
    fn check(&self, leaf: &Leaf) -> Result<(), LeafRefused> {
        let Leaf::Charter(signed) = leaf else { return Ok(()) };
        let Charter { origin, epoch, .. } = &signed.statement;
        let found = signed.statement.id();
        if *origin == self.origin && *epoch == self.epoch && found != self.id {
            return Err(LeafRefused::OtherCharter { expected: self.id, found });
        }
        Ok(())
    }
}

/// A decision that is not certified yet.
#[derive(Debug, Clone)]
pub struct Uncertified {
    /// The leaf's index.
    pub index: u64,
    /// The decision.
    pub decision: Decision,
    /// The index of the void that names it, once there is one.
    pub voided: Option<u64>,
    /// The index of the abandon of its action, which resolves it if neither enough cosign nor
    /// enough refuse.
    pub abandoned: Option<u64>,
}

impl Uncertified {
    /// Returns whether a head of `size` holds this decision without its void or abandon.
    pub(crate) fn is_bare_in(&self, size: u64) -> bool {
        self.index < size && !self.is_resolved_in(size)
    }

    /// Returns whether a head of `size` holds what ends this decision without effect.
    pub(crate) fn is_resolved_in(&self, size: u64) -> bool {
        [self.voided, self.abandoned].into_iter().flatten().any(|at| at < size)
    }

    /// Returns its leaf index.
    pub fn leaf(&self) -> Option<LeafIndex> {
        LeafIndex::new(self.index).ok()
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::Span;

    use super::{
        super::fixture::{charter, decision, founding, operator, proposal, void},
        *,
    };

    fn lie(answer: Result<(), VerifyError>) -> LedgerRefused {
        match answer {
            Err(VerifyError::InvalidLeaf(lie)) => *lie.refused,
            other => panic!("no lie: {other:?}"),
        }
    }

    #[test]
    fn the_verifier_refuses_a_log_that_does_not_begin_with_the_pinned_charter() {
        let mut verifier = Verifier::new(Pinned::of(&charter()), 0);
        let mut other = charter();
        other.max_age = Span::from_millis(other.max_age.get() + 1);
        let refused = lie(verifier.judge(0, &founding(other).to_bytes()));
        assert!(matches!(refused, LedgerRefused::Leaf(LeafRefused::OtherCharter { .. })));
        assert_eq!(verifier.size(), 0);
        assert!(verifier.judge(0, &founding(charter()).to_bytes()).is_ok());
        assert_eq!(verifier.size(), 1);
    }

    #[test]
    fn a_snapshots_ledger_must_match_a_replay_of_its_leaves() {
        let leaf = founding(charter());
        let hash = Ledger::found(&leaf, Signatures::Trust).unwrap().hash();
        let mut verifier = Verifier::new(Pinned::of(&charter()), 0);
        assert!(verifier.expect(1, hash).is_ok(), "not judged yet");
        assert!(verifier.judge(0, &leaf.to_bytes()).is_ok());
        assert!(verifier.expect(1, hash).is_ok(), "judged before");
        let other = Digest::of(b"another ledger");
        let differs = verifier.expect(1, other).unwrap_err();
        assert_eq!((differs.size, differs.said, differs.found), (1, other, hash));
        let mut verifier = Verifier::new(Pinned::of(&charter()), 0);
        assert!(verifier.expect(1, other).is_ok());
        let judged = verifier.judge(0, &leaf.to_bytes());
        assert!(matches!(judged, Err(VerifyError::SnapshotMismatch(_))), "{judged:?}");
    }

    #[test]
    fn the_verifier_also_checks_ledger_rules() {
        let mut uncountable = charter();
        uncountable.rule[0].value = "many".parse().unwrap();
        let leaf = founding(uncountable.clone());
        assert!(History::found(&leaf, Signatures::Verify).is_ok(), "the judge of leaves alone");
        let mut verifier = Verifier::new(Pinned::of(&uncountable), 0);
        assert!(matches!(lie(verifier.judge(0, &leaf.to_bytes())), LedgerRefused::Number(_)));
    }

    #[test]
    fn a_long_replay_examines_only_each_clusters_newest_decision_and_the_tail() {
        let mut verifier = Verifier::new(Pinned::of(&charter()), 0);
        let watched = |verifier: &Verifier| {
            verifier.suspects_from(0).map(|suspect| suspect.index).collect::<Vec<_>>()
        };
        for number in 1..=4 {
            let decided = decision(&proposal(&operator("ana"), number), number.into());
            verifier.note(number.into(), Leaf::Decision(decided));
        }
        verifier.forget_below(1);
        assert_eq!((watched(&verifier), verifier.forgotten()), (vec![1, 2, 3, 4], 0));
        verifier.forget_below(3);
        assert_eq!((watched(&verifier), verifier.forgotten()), (vec![3, 4], 3));
        verifier.forget_below(9);
        assert_eq!((watched(&verifier), verifier.forgotten()), (vec![4], 4), "it may become void");
        verifier.begin_again(0);
        assert_eq!((watched(&verifier), verifier.forgotten()), (vec![], 0));
        assert!(!verifier.forgets);
    }

    #[test]
    fn an_abandon_resolves_the_decision_it_names_unless_it_is_void_itself() {
        let mut verifier = Verifier::new(Pinned::of(&charter()), 0);
        let stuck = decision(&proposal(&operator("ana"), 1), 1);
        verifier.note(1, Leaf::Decision(stuck));
        let mut way_out = proposal(&operator("bob"), 2);
        way_out.kind = Kind::Abandon;
        way_out.target = "decision:1".parse().unwrap();
        let way_out = decision(&way_out, 2);
        verifier.note(4, Leaf::Decision(way_out.clone()));
        let suspect = &verifier.suspects[&1];
        assert!(suspect.is_bare_in(4), "a head without the abandon");
        assert!(!suspect.is_bare_in(5));
        assert!(verifier.suspects[&4].is_bare_in(5), "nothing resolves the abandon");
        verifier.note(6, Leaf::Void(void(&way_out)));
        assert!(verifier.suspects[&1].is_bare_in(7));
        assert!(!verifier.suspects[&4].is_bare_in(7));
    }
}
