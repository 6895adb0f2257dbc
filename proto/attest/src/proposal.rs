//! A proposal: the action, its target, its executors and its evidence.
//!
//! Its id is the digest of its text, so a vote on the id covers all of it, including the charter's
//! content (*authority*). It is not signed: coordinators vouch for `proposer`.

mod lists;

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::capacity::ClusterLimits;
use crate::id::{
    CharterId, ClusterId, Digest, IncidentId, KeyName, MemberId, Nonce, Origin, ParamKey,
    ProposalId, Sentence, Word,
};
use crate::log_time::{LogTime, Span};
use crate::number::{DecisionNumber, Epoch};
use crate::remediation::Kind;
use crate::text::{
    Repeat, Statement, TextError, TextReader, TextWriter, UnknownWord, borsh_as_text,
};
use crate::word::key_and_words;

/// Most executors and most parameters of one proposal under rules version 1. Longer lists have a
/// shorter spelling.
pub const LIST_MAX: usize = 64;

/// The parameter that gives a decision a time to live, in milliseconds.
pub const TTL_PARAM: &str = "ttl-ms";

/// The parameter `planned yes`, with which operators restart a member that may be working.
pub const PLANNED_PARAM: &str = "planned";

/// The parameter `crashed yes`, with which a `restart` only starts a member that has no process
/// (rules version 4).
pub const CRASHED_PARAM: &str = "crashed";

/// The parameter `former <member>/<key id> attest:<how>`, with which operators attest that a member is
/// stopped on a host that was replaced (rules version 3).
pub const FORMER_PARAM: &str = "former";

/// `quorate-proposal/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Proposal {
    pub origin: Origin,
    pub epoch: Epoch,
    /// The charter it was made under: an epoch number alone would not bind its content.
    pub charter: CharterId,
    pub cluster: ClusterId,
    /// The incident. All steps of one incident's playbook share one budget unit.
    pub incident: IncidentId,
    pub kind: Kind,
    /// See [`Target`].
    pub target: Word,
    pub proposer: KeyName,
    /// The executing agents. Empty only for an abandon.
    pub executor: Vec<KeyName>,
    pub param: Vec<Param>,
    /// Digest of the plan text that every agent computes for itself.
    pub plan: Digest,
    pub reason: Sentence,
    pub evidence: Vec<Digest>,
    /// The log time before which it must be decided.
    pub expires: LogTime,
    pub nonce: Nonce,
}

impl Proposal {
    /// Returns the digest of the text, which votes name.
    pub fn id(&self) -> ProposalId {
        ProposalId(self.digest())
    }

    /// Parses the target.
    pub fn target(&self) -> Target {
        Target::of(&self.target)
    }

    /// Returns the member the target names, if it names one.
    pub fn target_member(&self) -> Option<MemberId> {
        match self.target() {
            Target::Member(member) => Some(member),
            Target::Key(_) | Target::Decision(_) | Target::Other => None,
        }
    }

    /// Returns whether this is a `restart` with `param planned yes`.
    pub fn is_planned_restart(&self) -> bool {
        self.kind == Kind::Restart
            && self.single(PLANNED_PARAM).is_some_and(|param| param.value.as_str() == "yes")
    }

    /// Lists the former hosts that it attests, each as `<member>/<key id>`.
    pub fn attested_hosts(&self) -> impl Iterator<Item = &str> {
        self.params(FORMER_PARAM).filter_map(|param| {
            let how = param.extra.as_ref()?.as_str().strip_prefix("attest:")?;
            (!how.is_empty()).then_some(param.value.as_str())
        })
    }

    /// Returns the values of one parameter, in order.
    pub fn params<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a Param> {
        self.param.iter().filter(move |param| param.key.as_str() == key)
    }

    /// Returns the value of a parameter that occurs once.
    pub fn single(&self, key: &str) -> Option<&Param> {
        let mut found = self.param.iter().filter(|param| param.key.as_str() == key);
        found.next().filter(|_| found.next().is_none())
    }

    /// Returns the time after which the decision is undone: `param ttl-ms`, if it occurs once, is
    /// above 0, and the kind has a rollback.
    pub fn ttl(&self) -> Option<Span> {
        let param = self.single(TTL_PARAM).filter(|_| self.kind.may_end_by_itself())?;
        let ttl: Span = param.value.as_str().parse().ok()?;
        (param.extra.is_none() && ttl > Span::ZERO).then_some(ttl)
    }

    /// Returns whether the time to live is invalid, or missing although required.
    pub fn lacks_ttl(&self) -> bool {
        let says = self.params(TTL_PARAM).next().is_some();
        (says || self.kind.must_end_by_itself()) && self.ttl().is_none()
    }

    /// Checks the lists and the length of the text against `limits`.
    pub fn check_size(&self, limits: &ClusterLimits) -> Result<(), TextError> {
        self.check_lists(limits)?;
        let (length, max) = (self.text().len(), limits.proposal_bytes);
        if length > max { Err(TextError::TooLong { length, max }) } else { Ok(()) }
    }

    pub(crate) fn check_lists(&self, limits: &ClusterLimits) -> Result<(), TextError> {
        /// The lines before the first `executor`.
        const BEFORE: usize = 9;
        let executors = self.executor.len();
        let too_many =
            |key, before: usize, max| TextError::TooMany { line: before + max + 1, key, max };
        if executors > limits.agents {
            return Err(too_many("executor", BEFORE, limits.agents));
        }
        if self.param.len() > limits.params {
            return Err(too_many("param", BEFORE + executors, limits.params));
        }
        Ok(())
    }

    /// Returns the plan's rollback: present exactly if `param rollback <digest>` is.
    pub fn rollback(&self) -> Option<Digest> {
        self.single("rollback").and_then(|param| param.value.as_str().parse().ok())
    }
}

impl Statement for Proposal {
    const FIRST_LINE: &'static str = "quorate-proposal/v1";
    const BYTES_MAX: usize = ClusterLimits::LARGEST.proposal_bytes;

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("charter", self.charter)
            .line("cluster", &self.cluster)
            .line("incident", &self.incident)
            .line("kind", self.kind)
            .line("target", &self.target)
            .line("proposer", &self.proposer);
        lists::write_executors(writer, &self.origin, &self.executor);
        lists::write_params(writer, &self.param);
        writer
            .line("plan", self.plan)
            .line("reason", &self.reason)
            .lines("evidence", &self.evidence)
            .line("expires", self.expires)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let origin: Origin = reader.value("origin")?;
        let proposal = Self {
            epoch: reader.value("epoch")?,
            charter: reader.value("charter")?,
            cluster: reader.value("cluster")?,
            incident: reader.value("incident")?,
            kind: reader.value("kind")?,
            target: reader.value("target")?,
            proposer: reader.value("proposer")?,
            executor: lists::read_executors(reader, &origin)?,
            param: lists::read_params(reader)?,
            origin,
            plan: reader.value("plan")?,
            reason: reader.reason()?,
            evidence: reader.values("evidence", Repeat::FEW)?,
            expires: reader.value("expires")?,
            nonce: reader.value("nonce")?,
        };
        let rollbacks = proposal.params("rollback").count();
        if rollbacks > 0 && proposal.rollback().is_none() {
            return Err(TextError::Contradiction {
                key: "param",
                found: "rollback".to_owned(),
                why: "a plan must have at most one rollback, named by its digest",
            });
        }
        Ok(proposal)
    }

    fn reason(&self) -> Option<&Sentence> {
        Some(&self.reason)
    }
}

borsh_as_text!(Proposal);

/// `param <label> <word>[ <word>]`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
pub struct Param {
    pub key: ParamKey,
    pub value: Word,
    pub extra: Option<Word>,
}

impl Param {
    /// Builds a parameter of one word.
    pub fn new(key: ParamKey, value: Word) -> Self {
        Self { key, value, extra: None }
    }
}

impl Display for Param {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.key, self.value)?;
        match &self.extra {
            Some(extra) => write!(formatter, " {extra}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Param {
    type Err = UnknownWord;

    fn from_str(line: &str) -> Result<Self, UnknownWord> {
        let (key, value, extra) =
            key_and_words(line).ok_or_else(|| UnknownWord::new("Param", line))?;
        Ok(Self { key, value, extra })
    }
}

/// A parsed target, as far as rules depend on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// `member:<member>`: its own observer has no voice, and cannot veto.
    Member(MemberId),
    /// `key:<key name>`: the key a `revoke-key` names; it cannot veto.
    Key(KeyName),
    /// `decision:<number>`: the decision that an `abandon` gives up.
    Decision(DecisionNumber),
    /// Any other target, which only the adapter interprets.
    Other,
}

impl Target {
    /// Reads a target word.
    pub fn of(word: &Word) -> Self {
        let Some((kind, rest)) = word.as_str().split_once(':') else { return Self::Other };
        let known = match kind {
            "member" => rest.parse().ok().map(Self::Member),
            "key" => rest.parse().ok().map(Self::Key),
            "decision" => rest.parse().ok().map(Self::Decision),
            _ => None,
        };
        known.unwrap_or(Self::Other)
    }
}
