//! The readiness check: could this deployment recover right now?
//!
//! It changes nothing and needs no quorum. Each coordinator is asked on its own, for its status and
//! for the inspections that the daemons make of their hosts.

mod automation;
mod backups;
mod clocks;
mod clusters;
mod coordinators;
mod local;
mod losses;
mod readings;
mod regrowth;
mod report;
mod survey;

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_node::playbook::Playbook;

use self::local::Local;
use self::report::Findings;
pub use self::report::{DoctorVerdict, Finding, Outcome, RecoveryEstimate, Report, Tolerance};
use self::survey::CoordinatorSurvey;
pub use self::survey::INSPECTION_MAX;
use crate::failure::Failure;
use crate::files::{self, playbook};
use crate::session::{Context, Options, Session};

/// The inputs of a readiness check.
#[derive(Debug, Clone)]
pub struct Request {
    /// The connection. Without endpoints, those and the identity of a local daemon are used.
    pub options: Options,
    /// The configuration of a coordinator on this host.
    pub coordinator_config: Option<PathBuf>,
    /// The configuration of an agent on this host.
    pub agent_config: Option<PathBuf>,
    /// Pinned playbooks other than the shipped ones.
    pub playbooks: Vec<PathBuf>,
    /// Findings that do not count for the verdict, each as `CHECK` or `CHECK:SUBJECT`.
    pub ignore: Vec<String>,
}

/// Runs every check. A fault of the deployment is a finding, not an error.
///
/// # Errors
/// The request names no deployment, an unknown check, or a file that does not exist.
pub async fn examine(request: &Request) -> Result<Report, Failure> {
    let mut findings = Findings::ignoring(&request.ignore)?;
    let local = Local::load(request, &mut findings)?;
    let options = local.connection(&request.options)?;
    let context = Context::of(&options)?;
    let session = match Session::open(&options) {
        Err(failure) if context.endpoints.is_empty() && findings.is_empty() => return Err(failure),
        Err(failure) => {
            let fix = failure.help.as_deref().unwrap_or("correct --identity and --endpoints");
            let message = format!("cannot ask the coordinators: {}", failure.message);
            findings.add(Outcome::Unknown, "quorum", "coordinators", message, fix);
            None
        }
        Ok(session) => Some(session),
    };
    let survey = match session {
        Some(session) => {
            session.learn_authorities().await;
            CoordinatorSurvey::take(session, options.timeout).await
        }
        None => CoordinatorSurvey::default(),
    };
    let pinned = context.charter.iter().chain(local.charters());
    let charter = survey.charter.clone().or_else(|| pinned_charter(pinned, &mut findings));
    local::identity(&context, &local, survey.charter.as_ref(), &mut findings);
    let inspected = Box::pin(local.inspect(&survey, charter.as_ref(), &mut findings)).await;

    let mut report = Report::default();
    if let Some(charter) = &charter {
        let playbooks = request.playbooks.iter().map(|it| playbook::read_for(it, Some(charter)));
        let playbooks: Vec<Playbook> = playbooks.collect::<Result<_, _>>()?;
        coordinators::rules(charter, &mut findings);
        coordinators::check(&survey, charter, &mut findings);
        clocks::check(&survey, charter, &mut findings);
        clusters::check(&survey, charter, &inspected, &mut findings).await;
        automation::check(&survey, charter, &playbooks, &mut findings);
        regrowth::check(&context, charter, &mut findings);
        regrowth::check_former_hosts(charter, &mut findings);
        losses::risks(charter, &playbooks, &mut findings);
        report.sinks = coordinators::sinks(&survey, charter, &mut findings);
        report.tolerance = losses::tolerance(&survey, charter, &mut findings);
        report.recovery = losses::recovery(&survey, charter, &playbooks, &mut findings);
    } else {
        coordinators::reachability(&survey, &mut findings);
    }
    report.quorum = survey.session.is_some().then_some(survey.has_quorum);
    Ok(findings.conclude(report))
}

/// Falls back on the newest charter on this host.
fn pinned_charter<'a>(
    paths: impl Iterator<Item = &'a PathBuf>,
    findings: &mut Findings,
) -> Option<Charter> {
    let pinned = paths.filter_map(|path| files::read_charter(path).ok()).max_by_key(|it| it.epoch);
    let consequence = match &pinned {
        Some(charter) => format!("this host's copy of epoch {} is checked instead", charter.epoch),
        None => "this host has no copy, so clocks, clusters and budgets are unchecked".to_owned(),
    };
    let message = format!("no coordinator sent the charter in force; {consequence}");
    findings.add(Outcome::Unknown, "charter", "deployment", message, "reach one coordinator");
    pinned
}
