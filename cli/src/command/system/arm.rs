//! `quorate system arm` and `disarm`: change a cluster, or this host, between watched and armed.

use std::cell::OnceCell;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_lab::rehearsal::{self, Rights};
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::drill::recovery::Outcome;
use quorate_node::gate::Gate;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::AGENT_CONFIG;
use quorate_ops::guide::arm;
use quorate_ops::guide::arm::host::{Host, Programs, Restart};
use quorate_ops::guide::console::Pending;
use quorate_ops::host::Service;
use quorate_ops::install::{self, Machine, Role, Run};
use serde::Serialize;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use crate::command::charter::edit::DraftArgs;
use crate::env::{Env, block_on, interrupted, runtime};
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::output::{Paper, View};
use crate::service;

/// Arguments of `system arm`.
#[derive(Debug, clap::Args)]
pub(crate) struct ArmArgs {
    /// Only install the gate and the agent's rights, and try nothing; works in an outage
    #[arg(long, requires = "config")]
    no_restart: bool,
    /// Stop the member even if the cluster takes no writes without it
    #[arg(long, requires = "config", conflicts_with = "no_restart")]
    accept_downtime: bool,
    /// Skip the rehearsal, as for a member that cannot start without a network
    #[arg(long, requires = "config")]
    no_rehearsal: bool,
    /// Time that the member gets to participate again
    #[arg(long, value_name = "SPAN", default_value = "15m", value_parser = parse_span)]
    start_timeout: Duration,
    #[command(flatten)]
    subject: Subject,
}

/// Arguments of `system disarm`.
#[derive(Debug, clap::Args)]
pub(crate) struct DisarmArgs {
    /// Disarm a host whose data is wiped, or whose coordinators are gone; you attest that it holds no data that a recovery left behind
    #[arg(long, requires = "config")]
    anyway: bool,
    #[command(flatten)]
    subject: Subject,
}

#[derive(Clone, Copy)]
enum Change {
    Arm { restart: Restart, rehearses: bool, start_limit: Duration },
    Disarm { is_forced: bool },
}

/// The host or the cluster that changes.
#[derive(Debug, clap::Args)]
struct Subject {
    /// Change this host, whose agent has this configuration, instead of amending the charter
    #[arg(long, value_name = "FILE", conflicts_with_all = ["cluster", "keys", "file", "dry_run"])]
    config: Option<PathBuf>,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    #[command(flatten)]
    drafting: DraftArgs,
}

#[derive(Serialize)]
struct ModeView {
    cluster: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<String>,
    armed: bool,
}

const fn mode(is_armed: bool) -> &'static str {
    if is_armed { "armed" } else { "only watched" }
}

impl View for ModeView {
    fn draw(&self, paper: &mut Paper) {
        let mode = mode(self.armed);
        match &self.member {
            Some(member) => paper.line(format_args!("The host of {member} is {mode}.")),
            None => paper.line(format_args!("Cluster {} is {mode}.", self.cluster)),
        }
    }
}

pub(super) fn arm(args: &ArmArgs, env: &Env) -> CommandResult {
    let restart = match (args.no_restart, args.accept_downtime) {
        (true, _) => Restart::Never,
        (false, true) => Restart::Always,
        (false, false) => Restart::IfSpared,
    };
    let (rehearses, start_limit) = (!args.no_rehearsal, args.start_timeout);
    change(&args.subject, Change::Arm { restart, rehearses, start_limit }, env)
}

pub(super) fn disarm(args: &DisarmArgs, env: &Env) -> CommandResult {
    change(&args.subject, Change::Disarm { is_forced: args.anyway }, env)
}

/// Arms or disarms this host for `up`, with the defaults of the two commands.
pub(crate) fn switch(config: &Path, armed: bool, env: &Env) -> Result<(), Failure> {
    let (restart, start_limit) = (Restart::IfSpared, Duration::from_mins(15));
    let (asked, verb) = if armed {
        (Change::Arm { restart, rehearses: true, start_limit }, "arm")
    } else {
        (Change::Disarm { is_forced: false }, "disarm")
    };
    let env = Env { printer: env.printer.nested(), ..env.clone() };
    change_host(config, asked, &env).map(drop).map_err(|failure| {
        let Some(help) = failure.help.clone().filter(|it| it.contains("--")) else {
            return failure;
        };
        let command = format!("quorate system {verb} --config {}", config.display());
        failure.help(format!("{help}; these options belong to `{command}`"))
    })
}

fn change(subject: &Subject, asked: Change, env: &Env) -> CommandResult {
    match &subject.config {
        Some(path) => change_host(path, asked, env),
        None => block_on(Box::pin(amend(subject, matches!(asked, Change::Arm { .. }), env))),
    }
}

fn change_host(path: &Path, asked: Change, env: &Env) -> CommandResult {
    let (armed, rehearses, start_limit) = match asked {
        Change::Arm { rehearses, start_limit, .. } => (true, rehearses, start_limit),
        Change::Disarm { .. } => (false, false, Duration::ZERO),
    };
    let config = &Config::load(path).map_err(|error| service::refused(path, &error))?;
    let _lock = lock(path)?;
    let gate =
        &Gate::of(config, Clock::system()).map_err(|error| Failure::config(chain(&error)))?;
    let machine = Machine::from_env();
    let installed = machine.folder(Role::Agent).join("agent.toml").canonicalize().ok();
    let is_installed = path.canonicalize().is_ok_and(|it| Some(it) == installed);
    let machine = (is_installed && machine.has_services()).then_some(machine);
    let programs = &HostPrograms { config, machine, rehearses, agent: OnceCell::new(), env };
    let host = Host { config, gate, console: env, programs, start_limit };
    match asked {
        Change::Arm { restart, .. } => {
            // Ctrl-C must not end this command while the member is stopped.
            let runtime = runtime()?;
            let ended = runtime.block_on(Box::pin(host.arm(restart, Box::pin(interrupt()))));
            // An interrupted rehearsal ends with this process.
            runtime.shutdown_background();
            ended?;
        }
        Change::Disarm { is_forced } => runtime()?.block_on(Box::pin(host.disarm(is_forced)))?,
    }
    let (cluster, member) = (config.cluster.to_string(), Some(config.member.to_string()));
    env.printer.print(&ModeView { cluster, member, armed })?;
    if armed && gate.newest_charter().is_watched(&config.cluster) {
        env.printer.explain(
            "Once every host is armed, operators run `quorate apply`, with armed = true in quorate.toml. \
             Without that file, they run `quorate system arm --key FILE --key FILE`.",
        );
    }
    Ok(Exit::Ok)
}

async fn amend(subject: &Subject, armed: bool, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = session.cluster(subject.cluster.as_ref(), &charter)?;
    if charter.cluster(&cluster).is_none() {
        return Err(Failure::usage(format!("the charter has no cluster {cluster}"))
            .help("`quorate status` lists the clusters"));
    }
    if charter.is_watched(&cluster) != armed {
        return env.succeed(&ModeView { cluster: cluster.to_string(), member: None, armed });
    }
    if armed {
        arm::check_hosts(&session, &charter, &cluster).await?;
        env.printer.explain(format!(
            "This amendment arms {cluster}: it turns the automatic actions on. An amendment stays \
             in the log, but `quorate system disarm` turns them off again."
        ));
    } else {
        env.printer.explain(format!(
            "This amendment ends the automation of {cluster}, and lifts no tombstone. Each host \
             keeps its gate until root runs `quorate system disarm --config {AGENT_CONFIG}` there."
        ));
    }
    let exit = Box::pin(subject.drafting.run(|old| arm::draft(old, &cluster, !armed), env)).await?;
    // A draft, or an amendment that still needs signatures, has changed nothing.
    if session.charter().await.is_ok_and(|now| now.is_watched(&cluster) != armed) {
        env.printer.explain(format!("Cluster {cluster} is {}.", mode(armed)));
    }
    Ok(exit)
}

/// Keeps a second command from changing this host at the same time.
fn lock(config: &Path) -> Result<File, Failure> {
    let file = File::open(config).map_err(|why| Failure::file(config, why))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(why)) => Err(Failure::file(config, why)),
        Err(TryLockError::WouldBlock) => {
            let why = "another command is arming or disarming this host; wait for its end";
            Err(Failure::local(LocalReason::ArmingRefused, why))
        }
    }
}

/// Fails at Ctrl-C, at SIGTERM, or when the terminal is lost.
async fn interrupt() -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|why| interrupted(Some(why)));
    let mut ctrl_c = listen(SignalKind::interrupt())?;
    let (mut term, mut hangup) = (listen(SignalKind::terminate())?, listen(SignalKind::hangup())?);
    tokio::select! {
        _ = ctrl_c.recv() => {}
        _ = term.recv() => {}
        _ = hangup.recv() => {}
    }
    Err(Failure::local(LocalReason::Interrupted, "interrupted"))
}

struct HostPrograms<'a> {
    config: &'a Config,
    /// The machine on which the agent is installed, if it is.
    machine: Option<Machine>,
    rehearses: bool,
    agent: OnceCell<Rights>,
    env: &'a Env,
}

impl Programs for HostPrograms<'_> {
    fn install(&self, is_armed: bool) -> Result<(), Failure> {
        let Some(machine) = &self.machine else { return Ok(()) };
        let outcome = install::switch(machine, is_armed, Run::Real)?;
        outcome.notes.iter().for_each(|note| self.env.printer.say(note));
        if outcome.restart { machine.restart(Role::Agent) } else { Ok(()) }
    }

    fn renew(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let Some(machine) = &self.machine else { return Ok(()) };
            let say = |words: &str| self.env.printer.explain(words);
            let agent = Service { machine, role: Role::Agent, say: &say };
            let outcome =
                agent.install(Run::Real, |run| install::switch(machine, true, run)).await?;
            outcome.notes.iter().for_each(|note| self.env.printer.say(note));
            if outcome.restart && agent.is_active() { agent.restart().await } else { Ok(()) }
        })
    }

    fn rehearse(&self) -> Pending<'_, ()> {
        let (config, printer) = (self.config.file.clone(), self.env.printer);
        Box::pin(async move {
            if !self.rehearses {
                return Ok(());
            }
            let failed = |why: String| Failure::local(LocalReason::ArmingRefused, why);
            let rehearse = move || rehearsal::run(&config, &|line| printer.say(line));
            let outcome = tokio::task::spawn_blocking(rehearse).await;
            let outcome = outcome.map_err(|why| failed(why.to_string()))?;
            if matches!(outcome, Outcome::Failed(_)) {
                return Err(failed(outcome.to_string()).help(
                    "remove the cause that this message or the member's log shows, and repeat this \
                     command. --no-rehearsal helps only a member that needs a network to start",
                ));
            }
            printer.say(outcome.to_string());
            Ok(())
        })
    }

    fn note_rights(&self) -> Result<(), Failure> {
        // Any other user who reaches the agent's socket is the agent's user.
        let is_root = rustix::process::geteuid().is_root();
        if is_root && self.config.member_process.is_some() && self.agent.get().is_none() {
            let rights = Rights::of_agent(self.config).map_err(|why| {
                let why = format!("cannot take the agent's rights for the member's start: {why}");
                Failure::local(LocalReason::ArmingRefused, why)
            })?;
            self.agent.get_or_init(|| rights);
        }
        Ok(())
    }

    fn start_process(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let own = std::env::current_exe();
            let own = own.map_err(|why| Failure::file(Path::new("/proc/self/exe"), why))?;
            let file = &self.config.file;
            let file = std::path::absolute(file).map_err(|why| Failure::file(file, why))?;
            self.note_rights()?;
            let mut command = match self.agent.get() {
                Some(agent) => Command::from(agent.on_this_host(&own)),
                None => Command::new(own),
            };
            run(command.args(["agent", "start-member", "--config"]).arg(file)).await
        })
    }
}

/// Runs `command` out of the reach of Ctrl-C.
async fn run(command: &mut Command) -> Result<(), Failure> {
    let program = &PathBuf::from(command.as_std().get_program());
    command.stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    let output = command.output().await.map_err(|why| Failure::file(program, why))?;
    if output.status.success() {
        return Ok(());
    }
    let cause = String::from_utf8_lossy(&output.stderr);
    let why = format!("{} failed: {}", program.display(), cause.trim());
    Err(Failure::local(LocalReason::ArmingRefused, why))
}
