//! The findings of a readiness check, and its verdict.

use quorate_proto::inspection::NOT_TRIED;
use quorate_proto::pb::v1::{HostCheck, HostCheckResult, InspectSinksResponse};
use serde::Serialize;

use crate::failure::Failure;

/// The names of the checks.
const CHECKS: &[&str] = &[
    "adapter",
    "agent",
    "alarm",
    "authority",
    "automation",
    "bar",
    "budget",
    "certificate",
    "certification",
    "charter",
    "clock",
    "consent",
    "coordinator",
    "declare-dead",
    "disk",
    "disk-reading",
    "drill",
    "failover",
    "fence",
    "files",
    "floor",
    "former-hosts",
    "fsync",
    "gate",
    "has-data",
    "history",
    "hosts",
    "ignored-peer",
    "inspection",
    "key",
    "limit",
    "log",
    "losses",
    "member-backups",
    "member-certificate",
    "member-disk",
    "member-list",
    "members",
    NOT_TRIED,
    "participation",
    "pause",
    "peer-minimum",
    "pinned-authority",
    "playbooks",
    "position",
    "probe",
    "programs",
    "quorum",
    "reading",
    "recovery-time",
    "regrowth",
    "restart",
    "restore",
    "rights",
    "settlement",
    "signals",
    "sinks",
    "slot",
    "steps",
    "survivor",
    "undo",
    "upgrade",
    "version",
];

/// The result of one check, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A recovery would fail or be refused.
    Failed,
    /// The check could not be made.
    Unknown,
    /// A recovery is possible, but something needs attention.
    Warning,
    /// The check was made and found nothing.
    Passed,
}

/// The result of one check of one subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// One of `CHECKS`, or a name that a newer daemon reports.
    pub check: String,
    /// The object of the check, such as `coordinator/1`, `agent/n2` or a cluster.
    pub subject: String,
    /// The result.
    pub result: Outcome,
    /// The measurement and its consequence.
    pub message: String,
    /// The remedy; absent only if the check passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// Whether the caller has excluded it from the verdict.
    pub ignored: bool,
    /// Whether it is a warning about steps that have not run on the host with its present settings.
    #[serde(rename = "notTried", skip_serializing_if = "std::ops::Not::not")]
    pub not_tried: bool,
}

/// The answer of a readiness check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DoctorVerdict {
    /// Every check passed.
    Ready,
    /// There are only warnings.
    Degraded,
    /// No check failed, but one could not be made.
    #[default]
    Unknown,
    /// A check failed.
    NotReady,
}

/// The number of further losses that one ability survives.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tolerance {
    /// `coordinators`, `hosts`, `members` or `operators`.
    pub of: &'static str,
    /// The cluster, if the ability concerns one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The number in the charter.
    pub total: usize,
    /// The number that the ability needs.
    pub needed: usize,
    /// The number that works now; `None` if unknown. Operators are assumed to be at hand.
    pub available: Option<usize>,
    /// The number that may still be lost; `None` if unknown.
    pub can_lose: Option<usize>,
    /// The ability.
    pub purpose: String,
}

/// The expected time from the approval of a declaration to a working survivor. The time that
/// people take comes on top.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryEstimate {
    /// The cluster.
    pub cluster: String,
    /// The charter's waits if operators attest the loss, in milliseconds.
    pub wait_ms: u64,
    /// The longest estimate of an agent for its work as the survivor; `None` if none gave one.
    pub work_ms: Option<u64>,
    /// Their sum.
    pub total_ms: Option<u64>,
    /// The recovery time target of the pinned playbook that declares, if there is one.
    pub target_ms: Option<u64>,
}

/// The result of a readiness check.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// The answer.
    pub verdict: DoctorVerdict,
    /// Whether the coordinators answered a linearizable read; `None` if they could not be asked.
    pub quorum: Option<bool>,
    /// All findings, worst first.
    pub findings: Vec<Finding>,
    /// The limits of this forecast that are no fault. Each is also a finding that passed.
    pub notes: Vec<String>,
    /// The losses that the deployment tolerates.
    pub tolerance: Vec<Tolerance>,
    /// The recovery time of each cluster that can be declared dead.
    pub recovery: Vec<RecoveryEstimate>,
    /// Whom each coordinator that answered notifies.
    pub sinks: Vec<InspectSinksResponse>,
}

impl Report {
    /// Returns whether a cluster has no verified backup, and the caller has not accepted that.
    #[must_use]
    pub fn lacks_backup(&self) -> bool {
        // The agents' own checks of that name have an agent as their subject.
        self.findings.iter().any(|it| {
            it.check == "member-backups"
                && !it.subject.starts_with("agent/")
                && it.result != Outcome::Passed
                && !it.ignored
        })
    }
}

pub(super) struct Findings {
    all: Vec<Finding>,
    notes: Vec<String>,
    ignore: Vec<String>,
}

impl Findings {
    pub(super) fn ignoring(ignore: &[String]) -> Result<Self, Failure> {
        let mut names = ignore.iter().filter_map(|it| it.split(':').next());
        if let Some(name) = names.find(|name| !CHECKS.contains(name)) {
            return Err(Failure::usage(format!("--ignore: there is no check {name:?}"))
                .help(format!("the checks are {}", CHECKS.join(", "))));
        }
        Ok(Self { all: Vec::new(), notes: Vec::new(), ignore: ignore.to_vec() })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn add(
        &mut self,
        result: Outcome,
        check: &str,
        subject: &str,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) {
        let untried = check.strip_prefix(NOT_TRIED).and_then(|rest| rest.strip_prefix(':'));
        let (check, not_tried) = (untried.unwrap_or(check), untried.is_some());
        let ignores = |name: &str| {
            self.ignore.iter().any(|it| *it == name || *it == format!("{name}:{subject}"))
        };
        let ignored = ignores(check) || not_tried && ignores(NOT_TRIED);
        self.all.push(Finding {
            check: check.to_owned(),
            subject: subject.to_owned(),
            result,
            message: message.into(),
            fix: (result != Outcome::Passed).then(|| fix.into()),
            ignored,
            not_tried,
        });
    }

    pub(super) fn pass(&mut self, check: &str, subject: &str, message: impl Into<String>) {
        self.add(Outcome::Passed, check, subject, message, "");
    }

    /// Adds a finding that is always shown, but does not count for the verdict.
    pub(super) fn note(&mut self, check: &str, subject: &str, message: String) {
        self.notes.push(format!("{check}:{subject}  {message}"));
        self.pass(check, subject, message);
    }

    /// Adds a daemon's checks of its host.
    pub(super) fn host(&mut self, subject: &str, checks: &[HostCheck]) {
        for check in checks {
            let result = match check.result() {
                HostCheckResult::Unspecified => Outcome::Unknown,
                // The owner's settings are no fault, but they explain why an action does not happen.
                HostCheckResult::Passed if check.name == "consent" => {
                    self.note(&check.name, subject, check.fact.clone());
                    continue;
                }
                HostCheckResult::Passed => Outcome::Passed,
                HostCheckResult::Warning => Outcome::Warning,
                HostCheckResult::Failed => Outcome::Failed,
            };
            self.add(result, &check.name, subject, &check.fact, &check.fix);
        }
    }

    pub(super) fn conclude(mut self, report: Report) -> Report {
        let order =
            |it: &Finding| (it.result, it.subject.clone(), it.check.clone(), it.message.clone());
        self.all.sort_by_cached_key(order);
        self.all.dedup();
        let worst = self.all.iter().filter(|it| !it.ignored).map(|it| it.result).min();
        let verdict = match worst {
            Some(Outcome::Failed) => DoctorVerdict::NotReady,
            Some(Outcome::Unknown) | None => DoctorVerdict::Unknown,
            Some(Outcome::Warning) => DoctorVerdict::Degraded,
            Some(Outcome::Passed) => DoctorVerdict::Ready,
        };
        Report { verdict, findings: self.all, notes: self.notes, ..report }
    }
}
