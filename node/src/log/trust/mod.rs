//! Verifies the log that the coordinators send.
//!
//! The agent pins a charter and tails the log from every coordinator. `attest::History` validates
//! each leaf. A leaf is accepted once a head of exactly that size is cosigned by the threshold of
//! the charter in force there. The agent never acts on one coordinator's assertion, or on a leaf
//! that no verified head covers.
//!
//! * Two validly cosigned heads of one size with different roots are a split view. Both are kept,
//!   an alarm is raised, and the agent starts no more actions (*log-append-only*).
//! * A validly cosigned head that its leaves do not lead to is in doubt. It is kept, and nothing
//!   starts until it is proven consistent or becomes an alarm.
//! * A coordinator whose leaves are invalid or do not give the cosigned root is dropped; the others
//!   continue.
//! * Charters and incarnations are leaves, so epochs advance one by one. The log must contain
//!   the pinned charter (`pin`).
//! * A restored log replaces the verified one if its operators signed that (`successor`). What the
//!   old one held stays as `memory`, until operators settle it (`draft`).
//!
//! This module does no I/O; the time is an input.

mod amendments;
mod bans;
mod doubt;
mod draft;
mod hearing;
mod imposed;
mod isolations;
mod memory;
mod pin;
mod refused;
mod registers;
mod section;
mod source;
mod successor;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use borsh::BorshDeserialize as _;
use quorate_attest::charter::Charter;
use quorate_attest::head::{CosignedHead, HeadRefused, VerifiedHead};
use quorate_attest::history::History;
use quorate_attest::id::Digest;
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::merkle::Hash;
use quorate_attest::mutant;
use quorate_attest::number::TreeSize;
use quorate_member::host::clock::Step;

use self::amendments::Amendments;
pub(crate) use self::bans::{BanDecision, Bans};
use self::doubt::Doubt;
pub use self::doubt::Doubted;
pub use self::draft::{Accounts, Draft, Finding, Replay};
use self::hearing::HeadConfirmations;
pub(crate) use self::imposed::{DURATION_PARAMS, Imposed};
pub(crate) use self::isolations::{Isolation, Isolations, Succession};
pub use self::memory::{Difference, Testimony};
use self::memory::{FormerRegisters, Recall};
pub use self::pin::Anchor;
pub use self::refused::TrustRefused;
use self::refused::refused_head;
use self::registers::Registers;
use self::source::{ProvisionalLeaves, Source};
use self::successor::Successors;
pub use self::view::{Alarm, DecisionStatus, Ordered, View};
use crate::journal::Pinned;

/// Sizes whose roots are remembered to compare late heads with.
const ROOTS_MAX: usize = 4_096;

/// The news in a verified update, besides the history itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advance {
    /// Evidence leaves: the leaf's digest, and the accused key.
    pub evidence: Vec<(Digest, VerifierKey)>,
    /// Whether the history grew or only became fresher.
    pub grew: Growth,
}

/// Whether the history grew.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Growth {
    /// Nothing new was verified.
    #[default]
    None,
    /// The same size, but cosigned later, or reported by enough coordinators as their newest.
    Fresher,
    /// More leaves.
    Larger,
}

/// An agent's log verifier. One task owns it.
#[derive(Debug)]
pub struct Trust {
    anchor: Anchor,
    pinned_charter: Option<Arc<Charter>>,
    /// Whether the verified log contains the pinned charter, or has rightly replaced one that did.
    has_pin: bool,
    trusted: Option<VerifiedLog>,
    sources: BTreeMap<u64, Source>,
    roots: VecDeque<(TreeSize, Hash)>,
    doubt: Option<Doubt>,
    alarm: Option<Alarm>,
    hearing: HeadConfirmations,
    amendments: Amendments,
    remembered: Option<Arc<FormerRegisters>>,
    successors: Successors,
}

#[derive(Debug, Clone)]
pub(super) struct VerifiedLog {
    pub(super) history: History,
    pub(super) head: CosignedHead,
    pub(super) verified: VerifiedHead,
    pub(super) bans: Bans,
    pub(super) isolations: Isolations,
    pub(super) imposed: Imposed,
    registers: Registers,
}

impl Trust {
    /// Creates a verifier that trusts only the anchor.
    #[must_use]
    pub fn new(anchor: Anchor) -> Self {
        Self {
            anchor,
            pinned_charter: None,
            has_pin: false,
            trusted: None,
            sources: BTreeMap::new(),
            roots: VecDeque::new(),
            doubt: None,
            alarm: None,
            hearing: HeadConfirmations::default(),
            amendments: Amendments::default(),
            remembered: None,
            successors: Successors::default(),
        }
    }

    /// Restores the state pinned before a restart, and verifies it again except for its age.
    ///
    /// # Errors
    /// [`TrustRefused`] if the pinned head fails verification.
    pub fn resume(anchor: Anchor, pinned: &Pinned) -> Result<Self, TrustRefused> {
        const OWN: u64 = 0;
        let head = CosignedHead::parse(&pinned.head).map_err(|source| refused_head(OWN, source))?;
        let unreadable = |_| TrustRefused::Head {
            source_id: OWN,
            source: Box::new(HeadRefused::OriginMismatch {
                expected: anchor.origin.clone(),
                found: head.checkpoint.origin.clone(),
            }),
        };
        let mut bytes = pinned.history.as_slice();
        let history = History::deserialize(&mut bytes).map_err(unreadable)?;
        let bans = Bans::read(&mut bytes).map_err(unreadable)?;
        let isolations = Isolations::read(&mut bytes).map_err(unreadable)?;
        let imposed = Imposed::read(&mut bytes).map_err(unreadable)?;
        let registers = Registers::read(&mut bytes).map_err(unreadable)?;
        let registers = registers.unwrap_or_else(|| Registers::of(&history, &bans, &isolations));
        let remembered = FormerRegisters::read(&mut bytes).map_err(unreadable)?.map(Arc::new);
        let amendments = Amendments::read(bytes).map_err(unreadable)?;
        let verified = verify(&history, &head, CosignTime::MAX, OWN)?;
        check_root(&history, &head, OWN)?;
        let mut trust = Self { amendments, remembered, ..Self::new(anchor) };
        trust.has_pin = trust.check_stored(&history)?;
        trust.adopt(VerifiedLog { history, head, verified, bans, isolations, imposed, registers });
        Ok(trust)
    }

    /// Restores an alarm from before a restart, which blocks all actions.
    #[must_use]
    pub fn alarmed(mut self, heads: [Vec<u8>; 2]) -> Self {
        self.alarm = Some(Alarm::new(heads));
        self
    }

    /// Returns the number of verified leaves, where a watch starts.
    #[must_use]
    pub fn size(&self) -> TreeSize {
        self.trusted.as_ref().map_or(TreeSize::MIN, |trusted| trusted.history.size())
    }

    /// Returns the verified state. A doubt blocks the same actions as an alarm.
    #[must_use]
    pub fn view(&self) -> View {
        let doubted = || self.doubt.as_ref().map(|doubt| doubt.alarm.clone());
        let alarm = self.alarm.clone().or_else(doubted);
        let log =
            self.trusted.as_ref().map(|it| (&it.registers, it.verified.as_of().to_log_time()));
        let recall = Recall::new(log, self.remembered.clone());
        View::new(self.trusted.as_ref(), alarm, &self.hearing, &self.amendments, recall)
    }

    /// Returns the state to journal, if any is verified.
    #[must_use]
    pub fn pinned(&self) -> Option<Pinned> {
        self.view().pinned()
    }

    /// Starts a coordinator's stream at [`Self::next_index`].
    pub fn begin(&mut self, source: u64) {
        match self.reader(source) {
            Some(next) => next.begin(source),
            None => drop(self.sources.insert(source, Source::new(self.size()))),
        }
    }

    /// Takes the next leaf of a coordinator.
    ///
    /// # Errors
    /// [`TrustRefused`]; the caller drops that coordinator's stream and reconnects.
    pub fn leaf(
        &mut self,
        source: u64,
        index: u64,
        bytes: &[u8],
        now: LogTime,
    ) -> Result<Advance, TrustRefused> {
        self.update(source, |trust| {
            let size = trust.size();
            let stream = trust.sources.entry(source).or_insert_with(|| Source::new(size));
            stream.push(source, index, bytes, size)?;
            trust.pump(source, now)
        })
    }

    /// Takes a head of a coordinator.
    ///
    /// # Errors
    /// [`TrustRefused`]; after [`TrustRefused::Alarm`] nothing is started any more.
    pub fn head(
        &mut self,
        source: u64,
        note: &[u8],
        now: LogTime,
    ) -> Result<Advance, TrustRefused> {
        let head = CosignedHead::parse(note).map_err(|refused| refused_head(source, refused))?;
        self.note_claim(source, &head.checkpoint.origin);
        self.update(source, |trust| trust.take_head(source, head, now))
    }

    fn take_head(
        &mut self,
        source: u64,
        head: CosignedHead,
        now: LogTime,
    ) -> Result<Advance, TrustRefused> {
        if head.checkpoint.size <= self.size() {
            self.check_not_cut_off(source, &head)?;
            return self.compare(source, head, now);
        }
        let size = self.size();
        self.sources.entry(source).or_insert_with(|| Source::new(size)).aim(head);
        self.pump(source, now)
    }

    /// Adjusts to this machine's clock. After a head turns out to be dated in the future, enough
    /// coordinators have to show their newest one again: it would look fresh when its date comes.
    pub(crate) fn follow_clock(&mut self, now: LogTime, step: Option<Step>) {
        if let Some((doubt, step)) = self.doubt.as_mut().zip(step) {
            step.apply(&mut doubt.since);
        }
        let trusted = self.trusted.as_ref();
        if trusted.is_some_and(|it| is_dated_ahead(&it.history, &it.verified, now)) {
            self.hearing = HeadConfirmations::default();
        }
    }

    /// Refuses a later incarnation that is no longer than the verified log: it has lost leaves that
    /// this agent may have acted on.
    fn check_not_cut_off(&self, source: u64, head: &CosignedHead) -> Result<(), TrustRefused> {
        let found = &head.checkpoint.origin;
        match self.trusted.as_ref().map(|trusted| trusted.history.origin()) {
            Some(own) if own != found && found.continues(own) => {
                let (expected, found) = (own.clone(), found.clone());
                Err(refused_head(source, HeadRefused::OriginMismatch { expected, found }))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A head no larger than what is verified: the same root, or a split view.
    fn compare(
        &mut self,
        source: u64,
        head: CosignedHead,
        now: LogTime,
    ) -> Result<Advance, TrustRefused> {
        let Some(trusted) = &mut self.trusted else { return Ok(Advance::default()) };
        let size = head.checkpoint.size;
        let known = self.roots.iter().find(|(known, _)| *known == size).map(|(_, root)| *root);
        // A head from before all that is remembered says nothing new.
        let Some(root) = known else { return Ok(Advance::default()) };
        if head.checkpoint.origin != *trusted.history.origin() {
            return Ok(Advance::default());
        }
        let latest = latest(&trusted.history, now);
        // Every coordinator shows the same one; it is verified once.
        let is_ahead = is_dated_ahead(&trusted.history, &trusted.verified, now);
        let verified = if head == trusted.head && !is_ahead {
            trusted.verified.clone()
        } else {
            verify(&trusted.history, &head, latest, source)?
        };
        if root != head.checkpoint.root {
            let alarm = Alarm::new([trusted.head.to_bytes(), head.to_bytes()]);
            self.alarm.get_or_insert(alarm.clone());
            return Err(TrustRefused::Alarm(alarm));
        }
        if size < trusted.history.size() || !self.has_pin {
            return Ok(Advance::default());
        }
        let mut grew = Growth::None;
        if self.hearing.note(source, (&trusted.history, &verified), now) {
            grew = Growth::Fresher;
        }
        if is_ahead || verified.as_of() > trusted.verified.as_of() {
            trusted.head = head;
            trusted.verified = verified;
            grew = Growth::Fresher;
        }
        Ok(Advance { grew, ..Advance::default() })
    }

    /// Verifies what a source has sent up to its target head, and accepts it if all of it is valid.
    fn pump(&mut self, id: u64, now: LogTime) -> Result<Advance, TrustRefused> {
        let base = self.trusted.as_ref().map(|trusted| &trusted.history);
        let Some(source) = self.sources.get_mut(&id) else { return Ok(Advance::default()) };
        let (reached, head) = match source.judge(id, self.trusted.as_ref()) {
            Ok(Some(reached)) => reached,
            Ok(None) => return Ok(Advance::default()),
            // The leaves of a fork seldom follow from these: its head may be cosigned all the same.
            Err(refused) => {
                let head = source.target.clone();
                let judges = base.cloned();
                if let (Some(head), Some(history)) = (head, judges) {
                    self.doubt(&history, &head, now);
                }
                return Err(refused);
            }
        };
        // The signatures first: what k keys signed is evidence, whatever came with it.
        let latest = latest(&reached.history, now);
        let verified = verify(&reached.history, &head, latest, id)?;
        if let Err(refused) = check_root(&reached.history, &head, id) {
            self.doubt(&reached.history, &head, now);
            return Err(refused);
        }
        self.check_pin(&reached.history, &reached.registers)?;
        self.has_pin = true;
        self.roots.extend(reached.roots);
        self.hearing.note(id, (&reached.history, &verified), now);
        let ProvisionalLeaves { history, bans, isolations, imposed, registers, evidence, .. } =
            reached;
        self.remembered.take_if(|it| it.is_part_of(&history, &registers));
        self.adopt(VerifiedLog { history, head, verified, bans, isolations, imposed, registers });
        self.judge_doubt()?;
        Ok(Advance { evidence, grew: Growth::Larger })
    }

    fn adopt(&mut self, trusted: VerifiedLog) {
        let head = trusted.history.head();
        if self.roots.back() != Some(&(head.size, head.root)) {
            self.roots.push_back((head.size, head.root));
        }
        while self.roots.len() > ROOTS_MAX {
            self.roots.pop_front();
        }
        self.amendments.note(&trusted.history, &trusted.verified);
        self.trusted = Some(trusted);
        for source in self.sources.values_mut() {
            source.overtaken(head.size);
        }
    }
}

/// The latest time a cosignature may carry.
fn latest(history: &History, now: LogTime) -> CosignTime {
    now.saturating_add(history.charter().skew).to_cosign_time()
}

/// Returns whether a head that was verified earlier is dated after `now`.
fn is_dated_ahead(history: &History, head: &VerifiedHead, now: LogTime) -> bool {
    head.as_of() > latest(history, now) && !mutant::is("gate-believes-dates-ahead")
}

fn check_root(history: &History, head: &CosignedHead, source_id: u64) -> Result<(), TrustRefused> {
    let (found, signed) = (history.root(), head.checkpoint.root);
    if found == signed { Ok(()) } else { Err(TrustRefused::Root { source_id, found, signed }) }
}

/// Verifies a head by the charter in force at its size.
fn verify(
    history: &History,
    head: &CosignedHead,
    latest: CosignTime,
    source_id: u64,
) -> Result<VerifiedHead, TrustRefused> {
    let policy = history.charter().head_policy()?;
    head.verify(&policy, latest).map_err(|source| refused_head(source_id, source))
}
