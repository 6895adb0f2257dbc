//! The ways in which a history fails.

use quorate_attest::remediation::Kind;
use quorate_ops::failure::Failure;
use quorate_systems::system_file::SystemFile;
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
    /// The verdict of `status` agrees with what the clients see.
    TrueStatus,
    /// No counter that a client has seen is used again.
    RisingCounter,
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
    /// The cause. Further lines hold the output that shows it.
    pub cause: String,
    /// The part whose action failed, if one did.
    pub part: Option<Part>,
}

impl Violation {
    pub(super) fn new(requirement: Requirement, cause: impl Into<String>) -> Self {
        Self { requirement, cause: cause.into(), part: None }
    }

    /// Returns what to change in `file`: the first command that the cause names, or else the rule that
    /// the failed part must follow.
    pub(super) fn remedy(&self, file: &SystemFile) -> Option<String> {
        let commands = file.commands();
        let named = commands.iter().filter_map(|command| {
            let ends = [' ', ':'].map(|end| self.cause.find(&format!("{}{end}", command.name)));
            Some((ends.into_iter().flatten().min()?, command))
        });
        match named.min_by_key(|(at, _)| *at) {
            Some((_, command)) => Some(format!("check {}, in line {}", command.name, command.line)),
            None => self.rule().map(str::to_owned),
        }
    }

    fn rule(&self) -> Option<&'static str> {
        Some(match (self.requirement, self.part) {
            (_, Some(Part::Alone)) => {
                "[alone] must hold every step that makes one member take writes without the others: \
                 check its `before`, `arguments` and `after`"
            }
            (_, Some(Part::Join)) => {
                "[join] must hold every step that adds an empty member to the running cluster; if \
                 each member keeps its own list of members, add [relist]"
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
            (Requirement::TrueOutcome | Requirement::TrueStatus, None) => {
                "`participating` and `serving` in [read] must hold exactly while the member is in a \
                 cluster that takes writes"
            }
            (Requirement::RisingCounter, None) => {
                "[alone] must raise the counter that the test's `write` prints above all that the lost \
                 members may have used"
            }
            // A setup that names no command may have failed through no fault of the file.
            (
                Requirement::Setup
                | Requirement::TrueForecast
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
        let help = failure.help.as_ref().map(|help| format!("\n{help}")).unwrap_or_default();
        Self::new(Requirement::Setup, format!("{}{help}", failure.message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_names_the_failed_command_and_never_blames_the_file_for_the_lab() {
        let file = SystemFile::load("galera").unwrap();
        let remedy = |cause| Violation::new(Requirement::Setup, cause).remedy(&file);
        let line =
            file.text.lines().position(|line| line.starts_with("before_return")).unwrap() + 1;
        assert_eq!(
            remedy("[alone] before_return ended with 1\n[test] read exited with 1"),
            Some(format!("check [alone] before_return, in line {line}"))
        );
        assert_eq!(remedy("cannot cut off the member on host1: the command exited with 1"), None);
    }
}
