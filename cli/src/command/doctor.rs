//! `quorate doctor`: the readiness check.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_ops::doctor::{self, DoctorVerdict, Request};
use quorate_ops::files::{AGENT_CONFIG, COORDINATOR_CONFIG};

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::doctor::DoctorPage;

/// The time after which the command says what it waits for.
const QUIET_FOR: Duration = Duration::from_secs(10);

/// Arguments of `doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate doctor
  quorate doctor --strict --ignore gate:agent/n3 -o json

It changes nothing and needs no quorum. Exit codes: 0 at most warnings, such as a recovery that
was not tried; 1 a check could not be made; 3 a check failed; 4 the coordinators have no quorum.")]
pub(crate) struct DoctorArgs {
    /// Also check this host's coordinator [default: the installed one, without a client context]
    #[arg(long, value_name = "FILE")]
    coordinator_config: Option<PathBuf>,
    /// Also check this host's agent [default: the installed one, without a client context]
    #[arg(long, value_name = "FILE")]
    agent_config: Option<PathBuf>,
    /// A pinned playbook of your own, to check the charter against its time limits
    #[arg(long = "playbook", value_name = "FILE")]
    playbooks: Vec<PathBuf>,
    /// Show this finding, but leave it out of the verdict and the exit code
    #[arg(long, value_name = "CHECK[:SUBJECT]")]
    ignore: Vec<String>,
    /// Exit with 3 on a warning too
    #[arg(long)]
    strict: bool,
    /// Also list the checks that passed, and each coordinator's sinks; JSON always has them
    #[arg(long)]
    all: bool,
}

pub(crate) async fn run(args: DoctorArgs, env: &Env) -> CommandResult {
    let DoctorArgs { coordinator_config, agent_config, playbooks, ignore, strict, all } = args;
    let options = env.options();
    let mut request = Request { options, coordinator_config, agent_config, playbooks, ignore };
    // A context may be for another deployment than the one that is installed here.
    let names_daemon = request.coordinator_config.is_some() || request.agent_config.is_some();
    if !names_daemon && env.context()?.endpoints.is_empty() {
        let installed =
            |path: &str| Path::new(path).try_exists().unwrap_or(true).then(|| PathBuf::from(path));
        request.coordinator_config = installed(COORDINATOR_CONFIG);
        request.agent_config = installed(AGENT_CONFIG);
    }
    let mut examining = Box::pin(doctor::examine(&request));
    let report = match tokio::time::timeout(QUIET_FOR, &mut examining).await {
        Ok(report) => report?,
        Err(_still_running) => {
            env.printer.explain(format!(
                "waiting up to {} s for the daemons; preflights get as long as in a real recovery",
                doctor::INSPECTION_MAX.as_secs()
            ));
            examining.await?
        }
    };
    let exit = match report.verdict {
        DoctorVerdict::NotReady if report.quorum == Some(false) => Exit::NoQuorum,
        DoctorVerdict::NotReady => Exit::Negative,
        DoctorVerdict::Unknown => Exit::Error,
        DoctorVerdict::Degraded if strict => Exit::Negative,
        DoctorVerdict::Degraded | DoctorVerdict::Ready => Exit::Ok,
    };
    env.printer.print(&DoctorPage { report, shows_passed: all })?;
    Ok(exit)
}
