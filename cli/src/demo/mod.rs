//! `quorate demo`: a ban, a view change and a recovery with `--single`, on one host.
//!
//! Coordinators, agents and the members of a [`toy`] blockchain run as child processes. The
//! [`scenario`] injects faults and types commands, and the [`audit`] checks the results.

mod audit;
mod cluster;
mod deployment;
mod narrator;
mod ports;
mod process;
mod scenario;
mod toy;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_ops::failure::Failure;
use tokio::signal::unix::{SignalKind, signal};

use self::audit::Audit;
use self::cluster::{Cluster, failed};
use self::narrator::{Narrator, status_command};
use self::ports::Ports;
use self::scenario::Scenario;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::{ms_of, parse_span, span};
use crate::service::{self, LogFormat, Purpose};

/// Arguments of `demo`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  quorate demo
  quorate demo --coordinators 4 --duration 60s --assert

Quorate guards a toy blockchain, with shortened timers. It bans a member that double-signs, forces a
view change, rate-limits a second ban, loses its leader, restarts the only survivor with --single
and refuses an old member. Everything runs on this host and is deleted at the end."
)]
pub(crate) struct DemoArgs {
    #[command(subcommand)]
    child: Option<Child>,
    /// Keep the cluster up for at least this long in all [default: until the scenario ends; on a
    /// terminal, until Enter]
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    duration: Option<Duration>,
    /// Check each effect on the members and in the log; exit 3 if a check fails
    #[arg(long = "assert")]
    check: bool,
    /// Keep all files in this directory, which must not exist
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Seed that chooses the Byzantine members
    #[arg(long, default_value_t = 42, value_name = "N")]
    seed: u64,
    /// Number of coordinators
    #[arg(long, default_value_t = 3, value_parser = crate::args::parse_count,
        value_name = "3|4|5|7")]
    coordinators: u16,
    /// Print events as JSON, one object per line
    #[arg(long)]
    json: bool,
    /// First port; 0 picks free ones
    #[arg(long, default_value_t = quorate_ops::deployment::PORT_DEFAULT, value_name = "PORT")]
    port: u16,
}

impl DemoArgs {
    /// Returns whether `--json` is given.
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }
}

/// The demo's child processes.
#[derive(Debug, Subcommand)]
enum Child {
    /// Run a coordinator of the demo
    #[command(hide = true)]
    Coordinator(ServerArgs),
    /// Run an agent of the demo
    #[command(hide = true)]
    Agent(ServerArgs),
    /// Run a member of the toy blockchain
    #[command(hide = true)]
    Member(toy::MemberArgs),
    /// Answer one request of the exec adapter for the toy blockchain
    #[command(hide = true)]
    Adapter(toy::AdapterArgs),
    /// Remove the directory of a demo once it is killed
    #[command(hide = true)]
    CleanUp {
        /// Process id of the demo
        #[arg(long)]
        leash: u32,
    },
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// Configuration file
    #[arg(long)]
    config: PathBuf,
    /// Exit when the process with this id does
    #[arg(long)]
    leash: u32,
}

/// Runs the demo, or one of its child processes.
pub(crate) fn run(args: DemoArgs, env: &Env) -> CommandResult {
    match &args.child {
        Some(Child::Coordinator(server)) => {
            process::exit_with(server.leash);
            service::coordinator(&server.config, Some(LogFormat::Json), Purpose::Demo)
        }
        Some(Child::Agent(server)) => {
            process::exit_with(server.leash);
            service::agent(&server.config, Some(LogFormat::Json), Purpose::Demo)
        }
        Some(Child::Member(member)) => toy::run_member(member),
        Some(Child::Adapter(adapter)) => toy::run_adapter(adapter, env),
        Some(Child::CleanUp { leash }) => {
            process::clean_up_after(*leash);
            Ok(Exit::Ok)
        }
        None => crate::env::block_on(async {
            // Both are registered before the first file is written. A signal drops the cluster.
            let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            tokio::select! {
                done = Box::pin(demo(&args, env)) => done,
                _ = interrupt.recv() => Err(crate::env::interrupted(None)),
                _ = terminate.recv() => Ok(Exit::Terminated),
            }
        }),
    }
}

async fn demo(args: &DemoArgs, env: &Env) -> CommandResult {
    let narrator = Narrator { printer: env.printer, started: Instant::now() };
    let ports = Ports::take(args.port, args.coordinators)?;
    let cluster = Cluster::create(ports, args.keep.as_deref())?;
    narrator.banner(&cluster, args.seed)?;
    let played = async {
        let session = cluster.session(env)?;
        let client = session.client.clone().with_deadline(Duration::from_secs(5));
        let scenario = Scenario { cluster: &cluster, narrator: &narrator, client };
        let record = Box::pin(scenario.run(args.seed)).await?;
        stay_up(args.duration, &cluster, &narrator).await?;
        let audit = Audit::collect(&cluster, &record, &session).await?;
        audit.summarize(&narrator)?;
        if args.check {
            audit.check(&narrator)?;
        }
        narrator.what_next()?;
        Ok::<_, Failure>(Exit::Ok)
    };
    played.await.map_err(|failure| cluster.keep_after(failure))
}

/// Leaves the cluster running for the rest of `duration`, or on a terminal until Enter.
async fn stay_up(
    duration: Option<Duration>,
    cluster: &Cluster,
    narrator: &Narrator,
) -> Result<(), Failure> {
    let announce = |how_long: &str| {
        narrator
            .say("stays", &format!("The cluster stays up {how_long}. Try in another shell:"))?;
        narrator.say("command", &status_command(cluster))
    };
    match duration.map(|duration| duration.saturating_sub(narrator.started.elapsed())) {
        Some(rest) if !rest.is_zero() => {
            announce(&format!("for {}", span(ms_of(rest))))?;
            // Ends early if the reader of the output has gone.
            let _ = tokio::time::timeout(rest, crate::output::closed()).await;
        }
        None if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() => {
            announce("until you press Enter")?;
            // A detached thread: a pending read of `tokio::io::stdin` would block the exit on Ctrl-C.
            let (pressed, enter) = tokio::sync::oneshot::channel();
            std::thread::spawn(move || pressed.send(std::io::stdin().lines().next().is_some()));
            let _ = enter.await;
        }
        Some(_) | None => {}
    }
    Ok(())
}
