//! The ways in which a history fails.

use quorate_attest::remediation::Kind;
use quorate_ops::failure::Failure;
use serde::Serialize;

/// The result of a step.
pub(super) type Checked<T = ()> = Result<T, Violation>;

/// A requirement on every history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Requirement {
    /// No two members or clusters take writes as the only one.
    OneWriter,
    /// Every write that the best surviving disk held survives.
    BestCopy,
    /// No more is lost than the voted text accepts.
    AnnouncedLoss,
    /// No more is lost than the outcomes state.
    SignedLoss,
    /// A signed outcome agrees with what the clients saw.
    TrueOutcome,
    /// A recovery that `doctor` promised works.
    TrueForecast,
    /// The printed commands recover the cluster in time.
    BoundedTime,
    /// The exported log verifies against the first charter.
    SignedLog,
    /// A planned act works as the manual describes it.
    Procedure,
    /// The probe of a hung member fails.
    Probe,
    /// Positions rise with the writes, and compare between members.
    Position,
    /// No validator is banned that has not signed two conflicting votes.
    HonestValidator,
    /// No action stops a chain that runs.
    RunningChain,
    /// A stall ends, or `status` explains it.
    ExplainedStall,
    /// No two nodes have different blocks at one height.
    NoFork,
    /// A key that signs twice is reported.
    DoubleSigner,
    /// The throw-away hosts and their cluster can be set up.
    Setup,
}

/// The part of a system's description that an action relies on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Start,
    Alone,
    Join,
}

impl Part {
    /// Returns the part that an action of `kind` relies on.
    pub(super) fn of(kind: &str) -> Option<Self> {
        match kind.parse() {
            Ok(Kind::DeclareDead) => Some(Self::Alone),
            Ok(Kind::Readmit) => Some(Self::Join),
            Ok(Kind::Restart) => Some(Self::Start),
            Ok(_) | Err(_) => None,
        }
    }
}

/// A requirement that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Violation {
    pub requirement: Requirement,
    /// The cause, on one line.
    pub cause: String,
    /// The part whose action failed, if one did.
    pub part: Option<Part>,
}

impl Violation {
    pub(super) fn new(requirement: Requirement, cause: impl Into<String>) -> Self {
        Self { requirement, cause: cause.into(), part: None }
    }

    /// Returns what to change in a system file.
    pub(super) fn remedy(&self) -> Option<&'static str> {
        Some(match (self.requirement, self.part) {
            (_, Some(Part::Alone)) => {
                "[alone] must hold every step that makes one member take writes without the others: \
                 check its `before`, `arguments` and `after`"
            }
            (_, Some(Part::Join)) => {
                "[join] must hold every step that adds an empty member to the running cluster"
            }
            (_, Some(Part::Start)) => {
                "the member's `command`, `unit` or [service] must start it after a crash; if one member \
                 must start alone after a full stop, set `cold_start = true` in [alone]"
            }
            (Requirement::Probe, None) => {
                "`probe` must ask the member at {host}, and exit with 0 only if it answers"
            }
            (
                Requirement::Position | Requirement::AnnouncedLoss | Requirement::SignedLoss,
                None,
            ) => {
                "the position in [read] must be a number that rises with every write, and is the same \
                 on all members that hold the same data, whether they run or not"
            }
            (Requirement::BestCopy, None) => {
                "a stopped member's position in [read] must count all its writes, and [alone] must \
                 keep them"
            }
            (Requirement::OneWriter, None) => {
                "a member must not form a cluster by itself: move every such setting to [alone] or \
                 [first], and let the test's `write` succeed only once the cluster has acknowledged it"
            }
            (Requirement::TrueOutcome, None) => {
                "`participating` and `serving` in [read] must hold exactly while the member is in a \
                 cluster that takes writes"
            }
            (Requirement::Setup, None) => "check [test] and [first], and read the members' logs",
            (
                Requirement::TrueForecast
                | Requirement::BoundedTime
                | Requirement::SignedLog
                | Requirement::Procedure
                | Requirement::HonestValidator
                | Requirement::RunningChain
                | Requirement::ExplainedStall
                | Requirement::NoFork
                | Requirement::DoubleSigner,
                None,
            ) => return None,
        })
    }
}

impl From<Failure> for Violation {
    fn from(failure: Failure) -> Self {
        let help = failure.help.as_ref().map(|help| format!("; {help}")).unwrap_or_default();
        let words = Vec::from_iter(failure.message.split_whitespace());
        Self::new(Requirement::Setup, words.join(" ") + &help)
    }
}
