//! Operator statements other than votes: overrides, acts, pauses and incarnations. Each becomes a
//! leaf, so that replay and cosigners can verify its consequences.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::{
    CharterId, ClusterId, Digest, IncidentId, JournalInstance, KeyName, Nonce, Origin, ProposalId,
    RuleName, Sentence, Word,
};
use crate::log_time::{LogTime, Span};
use crate::merkle::Hash;
use crate::number::{Epoch, FencingToken, TreeSize};
pub use crate::scope::Scope;
use crate::text::{
    Repeat, Statement, TextError, TextReader, TextWriter, borsh_as_text, or_word, words, zero_or,
};

/// The longest an override lasts: one hour.
pub const OVERRIDE_MAX: Span = Span::from_millis(3_600_000);

/// The number of distinct operators who must sign an emergency permit.
pub const PERMIT_OPERATORS: u32 = 2;

pub(crate) const PERMIT_RULE: &str = "start-permit";

/// The `expires` of every permit, the last second of the year 9999: a permit is logged however
/// long the coordinators were away. Its nonce limits its use.
pub(crate) const PERMIT_EXPIRES_MS: u64 = 253_402_300_799_000;

/// Returns whether an override has the form of an emergency permit.
pub fn is_permit(statement: &Override) -> bool {
    statement.rule.as_str() == PERMIT_RULE && statement.expires.get() == PERMIT_EXPIRES_MS
}

/// `quorate-override/v1`: lifts one rule for one proposal (R13).
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Override {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub rule: RuleName,
    /// The one proposal it covers; never a cluster.
    pub scope: ProposalId,
    pub reason: Sentence,
    /// Its end, and the last log time at which it may be appended.
    pub expires: LogTime,
    pub nonce: Nonce,
}

impl Override {
    /// Returns whether it applies at `at`. It covers only the last hour before its expiry.
    pub fn in_force(&self, at: LogTime) -> bool {
        at <= self.expires && self.expires <= at.saturating_add(OVERRIDE_MAX)
    }

    /// Returns the number of operators needed to override a rule; `None` if it cannot be
    /// overridden.
    pub fn operators_needed(rule: &RuleName) -> Option<u32> {
        match rule.as_str() {
            "one-survivor" | "tombstone" | "dead-stays-dead" | "fail-closed" | "ladder"
            | "stop-proven" | "former-hosts" | "cluster-start" | "held" | "planned" => None,
            "quorum-floor" | "partition-not-death" | "once-open" | "survivor-known" => Some(2),
            _ => Some(1),
        }
    }
}

impl Statement for Override {
    const FIRST_LINE: &'static str = "quorate-override/v1";
    const BYTES_MAX: usize = crate::text::WITH_REASON_BYTES_MAX;

    fn reason(&self) -> Option<&Sentence> {
        Some(&self.reason)
    }

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("rule", &self.rule)
            .line("scope", self.scope)
            .line("reason", &self.reason)
            .line("expires", self.expires)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            rule: reader.value("rule")?,
            scope: reader.value("scope")?,
            reason: reader.reason()?,
            expires: reader.value("expires")?,
            nonce: reader.value("nonce")?,
        })
    }
}

borsh_as_text!(Override);

words! {
    /// An action that a single operator may take.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "the words of the grammar")]
    pub enum ActKind {
        Ack => "ack",
        Close => "close",
        ResetBreaker => "reset-breaker",
        Enrol => "enrol",
    }
}

impl ActKind {
    /// Returns the number of evidence files that the act must name. Closing an incident requires
    /// one.
    pub const fn evidence_files(self) -> usize {
        match self {
            Self::Close => 1,
            Self::Ack | Self::ResetBreaker | Self::Enrol => 0,
        }
    }
}

/// `quorate-act/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Act {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub act: ActKind,
    /// See [`Act::subject`].
    pub subject: Word,
    /// SHA-256 of the incident's evidence file; see [`ActKind::evidence_files`].
    pub evidence: Vec<Digest>,
    pub reason: Sentence,
    /// The last log time at which it may be appended.
    pub expires: LogTime,
    pub nonce: Nonce,
}

/// The subject of an act.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// Automation may open that kind and target again.
    Proposal(ProposalId),
    /// The cooldown after that decision ends.
    Decision(FencingToken),
    /// Closes that incident, although its checklist did not pass automatically.
    Incident(IncidentId),
    /// The breaker of that target is reset.
    Target(Word),
    /// Enrols a new journal for that agent.
    Journal {
        /// The agent's key name.
        agent: KeyName,
        /// The new journal's instance.
        instance: JournalInstance,
    },
}

impl Act {
    /// Parses the subject; `None` if it does not fit the kind of act.
    pub fn subject(&self) -> Option<Subject> {
        let word = self.subject.as_str();
        match self.act {
            ActKind::Ack => match word.parse() {
                Ok(proposal) => Some(Subject::Proposal(proposal)),
                Err(_) => word.parse().ok().map(Subject::Decision),
            },
            ActKind::Close => word.parse().ok().map(Subject::Incident),
            ActKind::ResetBreaker => Some(Subject::Target(self.subject.clone())),
            ActKind::Enrol => {
                let (agent, instance) = word.split_once('+')?;
                let (agent, instance) = (agent.parse().ok()?, instance.parse().ok()?);
                Some(Subject::Journal { agent, instance })
            }
        }
    }
}

impl Statement for Act {
    const FIRST_LINE: &'static str = "quorate-act/v1";
    const BYTES_MAX: usize = crate::text::WITH_REASON_BYTES_MAX;

    fn reason(&self) -> Option<&Sentence> {
        Some(&self.reason)
    }

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("act", self.act)
            .line("subject", &self.subject)
            .lines("evidence", &self.evidence)
            .line("reason", &self.reason)
            .line("expires", self.expires)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let act = Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            act: reader.value("act")?,
            subject: reader.value("subject")?,
            evidence: reader.values("evidence", Repeat::FEW)?,
            reason: reader.reason()?,
            expires: reader.value("expires")?,
            nonce: reader.value("nonce")?,
        };
        if act.subject().is_none() {
            return Err(TextError::Contradiction {
                key: "subject",
                found: act.subject.to_string(),
                why: "the subject does not fit this kind of act",
            });
        }
        Ok(act)
    }
}

borsh_as_text!(Act);

words! {
    /// The state of automation: whether it may start new actions.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "the words of the grammar")]
    pub enum Automation {
        Paused => "paused",
        Running => "running",
    }
}

/// `quorate-pause/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Pause {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: Scope,
    pub automation: Automation,
    /// The end of the pause. With `None` it lasts until a `running` statement.
    pub until: Option<LogTime>,
    pub reason: Sentence,
    /// The last log time at which it may be appended.
    pub expires: LogTime,
    pub nonce: Nonce,
}

impl Statement for Pause {
    const FIRST_LINE: &'static str = "quorate-pause/v1";
    const BYTES_MAX: usize = crate::text::WITH_REASON_BYTES_MAX;

    fn reason(&self) -> Option<&Sentence> {
        Some(&self.reason)
    }

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("automation", self.automation)
            .line("until", or_word(self.until.as_ref(), "0"))
            .line("reason", &self.reason)
            .line("expires", self.expires)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value_with("cluster", Scope::read)?,
            automation: reader.value("automation")?,
            until: reader.value_with("until", zero_or)?,
            reason: reader.reason()?,
            expires: reader.value("expires")?,
            nonce: reader.value("nonce")?,
        })
    }
}

borsh_as_text!(Pause);

/// `quorate-incarnation/v1`: continues the log under a new origin after a loss of quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct IncarnationStatement {
    /// The new origin: the old counter plus one.
    pub origin: Origin,
    /// The epoch of the charter it names: the old one plus one.
    pub epoch: Epoch,
    pub old_origin: Origin,
    /// The number of leaves kept.
    pub size: TreeSize,
    /// Root of the kept leaves.
    pub root: Hash,
    /// The charter in the next leaf.
    pub charter: CharterId,
    pub reason: Sentence,
}

impl Statement for IncarnationStatement {
    const FIRST_LINE: &'static str = "quorate-incarnation/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("old-origin", &self.old_origin)
            .line("size", self.size)
            .line("root", self.root)
            .line("charter", self.charter)
            .line("reason", &self.reason);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            old_origin: reader.value("old-origin")?,
            size: reader.value("size")?,
            root: reader.value("root")?,
            charter: reader.value("charter")?,
            reason: reader.value("reason")?,
        })
    }
}

borsh_as_text!(IncarnationStatement);
