//! `quorate drill`: runs a drill on this host, and shows and verifies drills' reports.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::charter::Charter;
use quorate_attest::drill::{DrillReport, Standing};
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_node::action::Permits;
use quorate_node::app::rehearsal;
use quorate_node::config::Config;
use quorate_node::drill::Reports;
use quorate_node::drill::recovery::Outcome;
use quorate_node::gate::{AskFailed, ask_standing};
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::{self, AGENT_CONFIG};
use quorate_ops::session::Session;
use quorate_ops::{checklist, clock};
use quorate_proto::pb::v1::{Decision, DecisionState, ListDecisionsRequest};

use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::service;
use crate::view::drill::{AgentDrills, Drills, Exercise, Exercises, VerifiedReport};

/// The interval at which a request is polled.
const LOOK: Duration = Duration::from_millis(500);

/// Subcommands of `drill`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Have this host's agent rehearse a vote and restore the latest backup into a scratch folder
    #[command(after_help = "\
Examples:
  quorate drill run
  quorate drill run --config agent.toml -o json

The drill changes nothing in the guarded system, and waits while a decision runs. The command waits
for its report, and exits with 3 if it failed or missed a target.")]
    Run(RunArgs),
    /// Start a private copy of this host's member alone, as a recovery would
    #[command(after_help = "\
Examples:
  quorate drill recovery
  quorate drill recovery --config agent.toml -o json

Run it as root, while the agent runs. The steps get the agent's rights, in a sandbox that reaches
neither the real member nor the network. `quorate doctor` then reports the result. The command exits
with 3 if a step failed, and with 1 if the steps could not be tried.")]
    Recovery(RecoveryArgs),
    /// List every agent's newest drill, or verify one signed report offline
    #[command(after_help = "\
Examples:
  quorate drill report
  quorate drill report --config agent.toml
  quorate drill report --kinds declare-dead,readmit --within 92d
  quorate drill report 1790000000000.passed --charter charter.leaf -o json

It exits with 3 if a drill failed or is overdue, or if the report does not verify.")]
    Report(ReportArgs),
}

/// Arguments of `drill run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
}

/// Arguments of `drill recovery`.
#[derive(Debug, Args)]
pub(crate) struct RecoveryArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// Only print the directories that a recovery writes; run this as the agent's user
    #[arg(long)]
    list_directories: bool,
    /// Run the one step that the calling drill has put into the environment
    #[arg(long, hide = true)]
    step: bool,
}

/// Arguments of `drill report`.
#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    /// A signed report to verify
    #[arg(requires = "charter", conflicts_with = "config")]
    file: Option<PathBuf>,
    /// The signed charter that was in force during the drill
    #[arg(long, value_name = "FILE", requires = "file")]
    charter: Option<PathBuf>,
    /// Show the newest report of this host's agent, by its configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Show when each of these kinds was last effective, as on a copy of the deployment
    #[arg(long, value_name = "KIND,...", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["file", "config"])]
    kinds: Vec<Kind>,
    /// The time after which such a kind is overdue
    #[arg(long, value_name = "DURATION", default_value = "92d", value_parser = parse_span)]
    #[arg(requires = "kinds")]
    within: Duration,
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Run(args) => drill(&args.config, env),
        Verb::Recovery(args) => recovery(&args, env),
        Verb::Report(ReportArgs { file: Some(file), charter: Some(charter), .. }) => {
            show(&file, &read(&file)?, &files::read_charter(&charter)?, env)
        }
        Verb::Report(ReportArgs { config: Some(path), .. }) => {
            let config = load(&path)?;
            let Some(file) = newest(&config)? else {
                let run = shell::quorate("drill run").option("--config", path.display());
                return Err(Failure::usage("this agent has run no drill yet").help(run));
            };
            show_own(&config, &file, env)
        }
        Verb::Report(args) if args.kinds.is_empty() => block_on(list(env)),
        Verb::Report(args) => block_on(exercises(&args.kinds, args.within, env)),
    }
}

fn load(path: &Path) -> Result<Config, Failure> {
    Config::load(path).map_err(|error| service::refused(path, &error))
}

fn recovery(args: &RecoveryArgs, env: &Env) -> CommandResult {
    let config = load(&args.config)?;
    if args.step || args.list_directories {
        return block_on(async {
            let text = if args.step {
                Box::pin(rehearsal::answer(config)).await
            } else {
                let listed = Box::pin(rehearsal::list_directories(&config)).await;
                listed.map_err(Failure::config)?
            };
            env.printer.raw(text.as_bytes())?;
            Ok(Exit::Ok)
        });
    }
    let outcome = quorate_lab::rehearsal::run(&args.config, &|stage| env.printer.explain(stage));
    env.printer.print(&outcome)?;
    Ok(match outcome {
        Outcome::Passed(_) => Exit::Ok,
        Outcome::Failed(_) => Exit::Negative,
        Outcome::NotTried(_) => Exit::Error,
    })
}

fn newest(config: &Config) -> Result<Option<PathBuf>, Failure> {
    Reports::new(&config.data_dir).newest().map_err(|why| Failure::file(&config.data_dir, why))
}

fn drill(path: &Path, env: &Env) -> CommandResult {
    let config = load(path)?;
    if !config.adapters(&Permits::default()).is_ok_and(|adapters| adapters.backups().is_some()) {
        let why =
            format!("{}: a drill restores a backup, and this agent has no store", path.display());
        let help = "set `store` in [adapter.data], and restart the agent; `quorate drill recovery` \
                    needs no store";
        return Err(Failure::config(why).help(help));
    }
    let is_running = || match ask_standing(&config.data_dir) {
        Err(silent @ AskFailed::Silent(_)) => {
            let start = shell::quorate("agent run").option("--config", path.display());
            Err(Failure::local(LocalReason::ServerFailed, chain(&silent)).help(start))
        }
        Ok(_) | Err(AskFailed::Refused { .. }) => Ok(()),
    };
    is_running()?;
    let (reports, before) = (Reports::new(&config.data_dir), newest(&config)?);
    reports.request().map_err(|why| Failure::file(&config.data_dir, why))?;
    env.printer
        .explain("waiting for the drill; it continues after Ctrl-C, and yields to decisions");
    while reports.is_requested() {
        if crate::output::is_closed() {
            return Err(crate::output::wait_abandoned());
        }
        thread::sleep(LOOK);
        is_running()?;
    }
    match newest(&config)? {
        Some(file) if Some(&file) != before.as_ref() => show_own(&config, &file, env),
        Some(_) | None => {
            Err(Failure::file(&config.data_dir, "the agent could not write its report")
                .help("read the agent's log, and check the free space"))
        }
    }
}

fn read(file: &Path) -> Result<Signed<DrillReport>, Failure> {
    Signed::parse(&files::read_note(file)?).map_err(|why| {
        Failure::unverified(format!("{}: is not a drill's report: {}", file.display(), chain(&why)))
    })
}

fn show_own(config: &Config, file: &Path, env: &Env) -> CommandResult {
    let signed = read(file)?;
    let charter = Reports::new(&config.data_dir).charter_of(&signed.statement);
    let charter = charter.map_err(|why| {
        let verify = shell::quorate("drill report").argument(file.display());
        Failure::file(file, format!("cannot read the agent's copy of its charter: {why}"))
            .help(verify.option("--charter", "charter.leaf"))
    })?;
    show(file, &signed, &charter, env)
}

fn show(file: &Path, signed: &Signed<DrillReport>, charter: &Charter, env: &Env) -> CommandResult {
    DrillReport::verify(signed, charter)
        .map_err(|why| Failure::unverified(format!("{}: {}", file.display(), chain(&why))))?;
    let view = VerifiedReport::of(file, &signed.statement, charter);
    env.printer.print(&view)?;
    Ok(if view.passed { Exit::Ok } else { Exit::Negative })
}

async fn list(env: &Env) -> CommandResult {
    let session = env.session()?;
    let (charter, mut drills) = (session.charter().await?, Vec::new());
    for cluster in charter.cluster.iter().map(|line| &line.name) {
        let (observed, now) =
            (checklist::observations(&session, &charter, cluster).await?, clock::now()?);
        drills.extend(
            observed.iter().filter_map(|it| Some(AgentDrills::of(it, Standing::of(it)?, now))),
        );
    }
    let is_well = drills.iter().all(|one| !one.overdue && one.passed != Some(false));
    env.printer.print(&Drills { drills })?;
    Ok(if is_well { Exit::Ok } else { Exit::Negative })
}

async fn exercises(wanted: &[Kind], within: Duration, env: &Env) -> CommandResult {
    let session = env.session()?;
    let (charter, mut kinds) = (session.charter().await?, Vec::new());
    for cluster in charter.cluster.iter().map(|line| line.name.as_str()) {
        for kind in wanted {
            let last = last_effective(&session, cluster, *kind).await?;
            let times = (clock::ms_of(within), clock::now_ms());
            kinds.push(Exercise::of(cluster, *kind, last.as_ref(), times));
        }
    }
    let is_well = kinds.iter().all(|one| !one.overdue);
    env.printer.print(&Exercises { kinds })?;
    Ok(if is_well { Exit::Ok } else { Exit::Negative })
}

async fn last_effective(
    session: &Session,
    cluster: &str,
    kind: Kind,
) -> Result<Option<Decision>, Failure> {
    let mut request = ListDecisionsRequest {
        page_size: 1,
        cluster: cluster.to_owned(),
        kind: kind.to_string(),
        states: vec![DecisionState::Effective.into()],
        consistency: session.consistency,
        ..ListDecisionsRequest::default()
    };
    // One page searches a bounded part of the log.
    loop {
        let mut page = session.client.list_decisions(request.clone()).await?;
        if !page.decisions.is_empty() || page.next_page_token.is_empty() {
            return Ok(page.decisions.pop());
        }
        request.page_token = page.next_page_token;
    }
}
