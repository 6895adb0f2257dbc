//! The preflight: an executor's signed report, before the vote, that it can finish and verify an
//! action, and of the data that the action would lose (*no-harm*).

mod extent;

use std::cmp::Reverse;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

pub use self::extent::{ACCEPTED_EXTENT_CHECK, EXTENT_CHECK, EXTENT_PARAM, Extent};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, MemberId, Origin, ProposalId};
use crate::log_time::{LogTime, Span};
pub use crate::loss::{ACCEPT_LOSS_PARAM, AcceptedLoss, COPY_PARAM, Loss, forgoes_copy};
use crate::number::Epoch;
use crate::proposal::Proposal;
use crate::remediation::{Class, Kind};
use crate::signed::{Signatures, Signed};
use crate::text::{
    Repeat, Statement, TextError, TextReader, TextWriter, UnknownWord, borsh_as_text, or_word,
    unless, words,
};

/// Most `check` lines of one preflight.
pub const CHECKS_MAX: usize = 20;
/// Most `position` lines.
pub const POSITIONS_MAX: usize = 128;
/// Most `warning` lines.
pub const WARNINGS_MAX: usize = 12;
/// Longest fact or warning, in bytes.
pub const PROSE_BYTES_MAX: usize = 400;
/// Longest name of a check, in bytes.
const NAME_BYTES_MAX: usize = 80;

/// The name of the check that fails if the agent or its adapter refuses the proposal's kind, target
/// or parameters. Waiting does not change that result.
pub const REQUEST_CHECK: &str = "request";
/// The name of the check that reports an emptied or rolled-back survivor. It passes, because the
/// loss already counts the fall, but no proposer accepts that count by default.
pub const FALLEN_CHECK: &str = "fallen-survivor";

/// Returns whether `charter` requires a passing preflight before `proposal` is decided: it is
/// irreversible or a `run`, or it asks the operators to accept a loss, which they must see before
/// they vote.
pub fn is_required(charter: &Charter, proposal: &Proposal) -> bool {
    charter.is_v2() && proposal.kind.class() == Class::Irreversible
        || proposal.kind == Kind::Run
        || charter.needs_operators_for_loss(proposal)
}

/// Escapes everything but printable ASCII, and cuts the result to `max` bytes with a visible mark.
///
/// The result is never empty and has no blank at either end. Applying it twice changes nothing.
pub fn printable(text: &str, max: usize) -> String {
    const CUT: &str = "...(cut)";
    let mut escaped = String::new();
    for character in text.trim().chars().take(max.saturating_add(1)) {
        match character {
            ' '..='~' => escaped.push(character),
            other => escaped.extend(other.escape_default()),
        }
    }
    if escaped.len() > max {
        escaped.truncate(max.saturating_sub(CUT.len()));
        escaped.push_str(CUT);
    }
    if escaped.is_empty() { "-".to_owned() } else { escaped }
}

words! {
    /// The occasion of a preflight.
    #[derive(PartialOrd, Ord)]
    pub enum Purpose {
        /// The proposal is not open. This preflight never counts for a decision.
        DryRun => "dry-run",
        /// The proposal is open.
        Opened => "opened",
    }
}

words! {
    /// The result of one check.
    #[derive(PartialOrd, Ord)]
    pub enum CheckResult {
        /// The condition does not hold.
        Failed => "failed",
        /// The condition could not be measured.
        Unknown => "unknown",
        /// The condition holds.
        Passed => "passed",
    }
}

/// `check <result> <name> <fact>`: one precondition, as measured.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{result} {name} {fact}")]
pub struct Check {
    pub result: CheckResult,
    pub name: String,
    pub fact: String,
}

impl Check {
    /// Makes a check from an adapter's text, which is escaped and cut as the grammar requires.
    pub fn new(result: CheckResult, name: &str, fact: &str) -> Self {
        let name = printable(name, NAME_BYTES_MAX).replace(' ', "-");
        Self { result, name, fact: printable(fact, PROSE_BYTES_MAX) }
    }
}

impl FromStr for Check {
    type Err = UnknownWord;

    fn from_str(line: &str) -> Result<Self, UnknownWord> {
        let mut words = line.splitn(3, ' ');
        let mut next = || words.next().unwrap_or_default();
        Ok(Self::new(next().parse()?, next(), next()))
    }
}

/// `position <member> <number> <time>`, or `position <member> -` if none is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberPosition {
    /// The member.
    pub member: MemberId,
    /// Its last known revision or height, and the time of that measurement.
    pub last_known: Option<(u64, LogTime)>,
}

impl Display for MemberPosition {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self.last_known {
            Some((position, time)) => write!(formatter, "{} {position} {time}", self.member),
            None => write!(formatter, "{} -", self.member),
        }
    }
}

impl MemberPosition {
    fn read(line: &str) -> Option<Self> {
        let (member, rest) = line.split_once(' ')?;
        let last_known = match rest.split_once(' ') {
            Some((position, time)) => Some((position.parse().ok()?, time.parse().ok()?)),
            None if rest == "-" => None,
            None => return None,
        };
        Some(Self { member: member.parse().ok()?, last_known })
    }
}

/// `quorate-preflight/v1`: one executor's preflight of one proposal. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Preflight {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub proposal: ProposalId,
    pub agent: KeyName,
    pub purpose: Purpose,
    /// The end of the measurement, by the agent's clock.
    pub time: LogTime,
    /// None if this executor's part of the action discards no data.
    pub loss: Option<Loss>,
    pub free_bytes: Option<u64>,
    pub needed_bytes: Option<u64>,
    pub estimate: Option<Span>,
    pub check: Vec<Check>,
    pub position: Vec<MemberPosition>,
    pub warning: Vec<String>,
    /// The number of checks, positions and warnings beyond the limits.
    pub omitted: u64,
}

/// The reason why a preflight does not permit a decision.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum PreflightFailure {
    /// A precondition does not hold, or could not be measured.
    #[error("{name}: {fact}")]
    Check { name: String, fact: String },
    #[error("the adapter measured no precondition")]
    NoCheck,
    /// The action would lose more than the proposal accepts.
    #[error("the data loss would be {loss}, and the proposal accepts {accepted}")]
    Loss { loss: Loss, accepted: AcceptedLoss },
}

impl Preflight {
    /// Starts a preflight of `proposal` that has measured nothing yet.
    pub fn of(proposal: &Proposal, agent: KeyName, purpose: Purpose, time: LogTime) -> Self {
        Self {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            cluster: proposal.cluster.clone(),
            proposal: proposal.id(),
            agent,
            purpose,
            time,
            loss: None,
            free_bytes: None,
            needed_bytes: None,
            estimate: None,
            check: Vec::new(),
            position: Vec::new(),
            warning: Vec::new(),
            omitted: 0,
        }
    }

    /// Cuts the lists to their limits and counts the rest in `omitted`. Failed checks and the highest
    /// positions stay, so the result of [`Preflight::permits`] does not change.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        let lines = |this: &Self| this.check.len() + this.position.len() + this.warning.len();
        let before = lines(&self);
        self.check.sort_by_key(|check| check.result);
        self.check.truncate(CHECKS_MAX);
        self.position.sort_by_key(|line| Reverse(line.last_known));
        self.position.truncate(POSITIONS_MAX);
        self.warning.truncate(WARNINGS_MAX);
        self.warning.iter_mut().for_each(|text| *text = printable(text, PROSE_BYTES_MAX));
        self.omitted = self.omitted.saturating_add((before - lines(&self)) as u64);
        self
    }

    /// Checks that every precondition holds and that the loss stays within `accepted`.
    pub fn permits(&self, accepted: AcceptedLoss) -> Result<(), PreflightFailure> {
        if let Some(Check { name, fact, .. }) = self.unmet().next() {
            return Err(PreflightFailure::Check { name: name.clone(), fact: fact.clone() });
        }
        if self.check.is_empty() {
            return Err(PreflightFailure::NoCheck);
        }
        match self.loss {
            Some(loss) if !accepted.covers(loss) => Err(PreflightFailure::Loss { loss, accepted }),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the extent of the loss's unknown part, if the agent has stated one.
    pub fn extent(&self) -> Option<Extent> {
        self.check.iter().find(|check| check.name == EXTENT_CHECK)?.fact.parse().ok()
    }

    /// Returns the checks that did not pass.
    pub fn unmet(&self) -> impl Iterator<Item = &Check> {
        self.check.iter().filter(|check| check.result != CheckResult::Passed)
    }
}

impl Signed<Preflight> {
    /// Returns whether the agent that it names signed it, by its key in `charter`.
    pub fn is_genuine(&self, charter: &Charter) -> bool {
        let agent = &self.statement.agent;
        let own = |line: &_| charter.agent_of_line(line).filter(|key| key.name() == agent);
        self.statement.origin == charter.origin
            && self.verify_strict(Signatures::Verify, own).is_ok()
    }
}

impl Statement for Preflight {
    const FIRST_LINE: &'static str = "quorate-preflight/v1";
    const BYTES_MAX: usize = 31 * 1_024;

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("proposal", self.proposal)
            .line("agent", &self.agent)
            .line("purpose", self.purpose)
            .line("time", self.time)
            .line("loss", or_word(self.loss.as_ref(), "-"))
            .line("free", or_word(self.free_bytes.as_ref(), "-"))
            .line("needed", or_word(self.needed_bytes.as_ref(), "-"))
            .line("estimate", or_word(self.estimate.map(|span| span.get()).as_ref(), "-"))
            .lines("check", &self.check)
            .lines("position", &self.position)
            .lines("warning", &self.warning)
            .line("omitted", self.omitted);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let number = |value| unless::<u64>("-", value);
        let prose = |text| Some(printable(text, PROSE_BYTES_MAX));
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            proposal: reader.value("proposal")?,
            agent: reader.value("agent")?,
            purpose: reader.value("purpose")?,
            time: reader.value("time")?,
            loss: reader.value_with("loss", |value| unless("-", value))?,
            free_bytes: reader.value_with("free", number)?,
            needed_bytes: reader.value_with("needed", number)?,
            estimate: reader.value_with("estimate", number)?.map(Span::from_millis),
            check: reader.values("check", Repeat::up_to(CHECKS_MAX))?,
            position: reader.values_with(
                "position",
                Repeat::up_to(POSITIONS_MAX),
                MemberPosition::read,
            )?,
            warning: reader.values_with("warning", Repeat::up_to(WARNINGS_MAX), prose)?,
            omitted: reader.value("omitted")?,
        })
    }
}

borsh_as_text!(Preflight);
