//! Statements that agents sign: observations, claims and reports.

mod fact;

use borsh::{BorshDeserialize, BorshSerialize};

pub use self::fact::{Fact, FactKind};
use crate::charter::Version;
use crate::id::{ClusterId, Digest, JournalInstance, KeyName, Nonce, Origin, ProposalId};
use crate::log_time::LogTime;
use crate::number::{DecisionNumber, Epoch, LeafIndex, Sequence};
use crate::text::{
    Repeat, Statement, TextError, TextReader, TextWriter, borsh_as_text, or_word, words, zero_or,
};

/// `quorate-observe/v1`: the facts that one agent observed at one time. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Observe {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub agent: KeyName,
    /// Increases with each observation of this agent, so that an old one cannot be replayed.
    pub sequence: Sequence,
    pub observed: LogTime,
    /// At least one.
    pub fact: Vec<Fact>,
}

/// The number of facts at which agents that report no `version` cut their observations without notice.
pub const UNVERSIONED_FACTS_MAX: usize = 16;

impl Observe {
    /// Returns the facts of one `kind`.
    pub fn facts(&self, kind: FactKind) -> impl Iterator<Item = &Fact> {
        self.fact.iter().filter(move |fact| fact.key == kind)
    }

    /// Returns whether it has a fact of that `kind`.
    pub fn has(&self, kind: FactKind) -> bool {
        self.facts(kind).next().is_some()
    }

    /// Returns whether it has the fact `released`, by which an agent takes a signed stop back.
    pub fn withdraws_stop(&self) -> bool {
        self.has(FactKind::Released)
    }

    /// Returns the index in the fact `roster`: the newest change of the roster that the agent knows.
    pub fn roster(&self) -> Option<LeafIndex> {
        self.facts(FactKind::Roster).find_map(|fact| fact.value.as_str().parse().ok())
    }

    /// Returns whether the agent may know of members that this observation does not mention.
    pub fn may_omit_members(&self) -> bool {
        self.has(FactKind::Omitted)
            || (self.fact.len() == UNVERSIONED_FACTS_MAX && !self.has(FactKind::Version))
    }
}

impl Statement for Observe {
    const FIRST_LINE: &'static str = "quorate-observe/v1";
    const BYTES_MAX: usize = Version::LATEST.limits().observation_bytes;

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("agent", &self.agent)
            .line("sequence", self.sequence)
            .line("observed", self.observed)
            .lines("fact", &self.fact);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            agent: reader.value("agent")?,
            sequence: reader.value("sequence")?,
            observed: reader.value("observed")?,
            fact: reader.values("fact", Repeat::SOME)?,
        })
    }
}

borsh_as_text!(Observe);

/// `quorate-claim/v1`: an agent's claim to execute a decision, recorded before it starts.
///
/// It is signed, so no coordinator can claim for an agent. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Claim {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub number: DecisionNumber,
    pub agent: KeyName,
    /// The id of the agent's journal. A journal that is created anew has another one.
    pub instance: JournalInstance,
    /// The journal's newest entry. A restored disk has a lower one.
    pub sequence: Sequence,
    /// Random per agent process. Distinguishes a retry from a second process on a copy of the disk,
    /// whose instance and sequence are equal (*no-double-execution*).
    pub nonce: Nonce,
}

impl Statement for Claim {
    const FIRST_LINE: &'static str = "quorate-claim/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("number", self.number)
            .line("agent", &self.agent)
            .line("instance", self.instance)
            .line("sequence", self.sequence)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            number: reader.value("number")?,
            agent: reader.value("agent")?,
            instance: reader.value("instance")?,
            sequence: reader.value("sequence")?,
            nonce: reader.value("nonce")?,
        })
    }
}

borsh_as_text!(Claim);

words! {
    /// The result that execution returned. Adapters do not rely on it: see [`Effect`].
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "the words of the grammar")]
    pub enum Answer {
        Applied => "applied",
        AlreadyApplied => "already-applied",
        RefusedStaleFence => "refused-stale-fence",
        RefusedPrecondition => "refused-precondition",
        Failed => "failed",
        Unknown => "unknown",
    }
}

words! {
    /// The effect that the agent measured, compared with the witness taken before the action.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "the words of the grammar")]
    pub enum Effect {
        Effective => "effective",
        Ineffective => "ineffective",
        Harmful => "harmful",
        Inconclusive => "inconclusive",
        None => "none",
        /// Only the answer is known: a `run` has no `verify`, or a ban's member was not seen to use
        /// its list (rules version 5).
        Unmeasured => "unmeasured",
    }
}

/// The finality of a report: whether its executor has more to do (R10).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finality {
    /// The executor is done.
    Terminal,
    /// The effect is harmful and the plan's rollback is still to be ordered.
    RollbackDue,
    /// The slot stays taken and no leaf is appended.
    Open,
}

/// `quorate-report/v1`: one executor's result of executing a decision.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Report {
    pub origin: Origin,
    /// The decision's epoch.
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub number: DecisionNumber,
    pub proposal: ProposalId,
    pub agent: KeyName,
    pub answer: Answer,
    pub effect: Effect,
    pub witness: Digest,
    pub evidence: Vec<Digest>,
    /// None if it never started.
    pub started: Option<LogTime>,
    pub finished: LogTime,
}

impl Report {
    /// Returns whether the executor left the target untouched under this report's number.
    ///
    /// For a re-issue this says nothing about earlier numbers, under which the action may have started.
    #[must_use]
    pub fn is_untouched(&self) -> bool {
        self.effect == Effect::None
    }

    /// Returns whether the effect was measured, or else a command without a measurement has succeeded.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.effect == Effect::Effective || self.effect == Effect::Unmeasured && self.is_applied()
    }

    const fn is_applied(&self) -> bool {
        matches!(self.answer, Answer::Applied | Answer::AlreadyApplied)
    }

    /// Returns whether this report on a ban puts it in force under the rules of `version`, unless
    /// another one reports harm.
    ///
    /// From version 3, so does a ban that was applied but is ineffective: its address is blocked, and
    /// other nodes relay for the peer. A host that could not block the address answers `failed`.
    #[must_use]
    pub fn puts_ban_in_force(&self, version: Version) -> bool {
        self.is_success()
            || version >= Version::V3 && self.is_applied() && self.effect == Effect::Ineffective
    }

    /// Returns whether the report is final (R10).
    pub fn finality(&self, rollback: Rollback) -> Finality {
        match (self.answer, self.effect) {
            // Its processes have ended, and no later measurement could tell more.
            (_, Effect::Unmeasured) => Finality::Terminal,
            (Answer::Unknown, _) | (_, Effect::Inconclusive) => Finality::Open,
            (_, Effect::Effective | Effect::Ineffective | Effect::None) => Finality::Terminal,
            (_, Effect::Harmful) => match rollback {
                Rollback::ToCome => Finality::RollbackDue,
                Rollback::NoneOrOrdered => Finality::Terminal,
            },
        }
    }

    /// Adds the digest of the agent's execution record. Digests are sorted bytewise, so the record
    /// is identified by its digest and not by its position.
    #[must_use]
    pub fn naming(mut self, record: Digest) -> Self {
        self.evidence.push(record);
        self.evidence.sort_unstable();
        self.evidence.dedup();
        self
    }

    /// Returns whether the report names an execution record, besides the measurement that every
    /// effect except `none` has.
    pub fn names_record(&self) -> bool {
        let measured = usize::from(self.effect != Effect::None);
        self.evidence.len() > measured
    }
}

/// The availability of a rollback for a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rollback {
    /// The plan names one, and this decision did not order it.
    ToCome,
    /// The plan names none, or this decision is the one that orders it.
    NoneOrOrdered,
}

impl Statement for Report {
    const FIRST_LINE: &'static str = "quorate-report/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("number", self.number)
            .line("proposal", self.proposal)
            .line("agent", &self.agent)
            .line("answer", self.answer)
            .line("effect", self.effect)
            .line("witness", self.witness)
            .lines("evidence", &self.evidence)
            .line("started", or_word(self.started.as_ref(), "0"))
            .line("finished", self.finished);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            number: reader.value("number")?,
            proposal: reader.value("proposal")?,
            agent: reader.value("agent")?,
            answer: reader.value("answer")?,
            effect: reader.value("effect")?,
            witness: reader.value("witness")?,
            evidence: reader.values("evidence", Repeat::FEW)?,
            started: reader.value_with("started", zero_or)?,
            finished: reader.value("finished")?,
        })
    }
}

borsh_as_text!(Report);
