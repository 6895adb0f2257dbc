//! `quorate agent start-member`: start this host's member by hand, through its gate.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_node::config::{Config, MemberService};
use quorate_node::gate::{Gate, Means, Refusal};
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::AGENT_CONFIG;
use serde::Serialize;

use crate::command::gate::wait::{ROUND, Waiter, patience_with, waiting_for};
use crate::command::{gate, hosts, permit};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::time::parse_span;
use crate::output::{Paper, View};
use crate::service;

/// The time for which the process is watched, to catch a command that fails at once.
const WATCHED: Duration = Duration::from_secs(2);
/// The longest wait for another manager, such as a kubelet, to create the member's process.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// Arguments of `agent start-member`.
#[derive(Debug, Args)]
pub(crate) struct StartArgs {
    /// Configuration of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// If the gate needs two operators' permit, print its request and let it wait this long
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    wait_for_permit: Option<Duration>,
    /// Command to run behind the gate instead of the configured one, for this start only
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StartView {
    member: String,
    /// Absent if something else runs the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<i32>,
    already_running: bool,
}

impl View for StartView {
    fn draw(&self, paper: &mut Paper) {
        let verb = if self.already_running { "is already running" } else { "started" };
        let process = self.pid.map(|pid| format!(" as process {pid}")).unwrap_or_default();
        paper.line(format_args!("{} {verb}{process}", self.member));
    }
}

/// Starts the member as the agent would, so that the agent finds it later.
pub(super) async fn start(args: &StartArgs, env: &Env) -> CommandResult {
    let mut config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    if let Some(service) = config.member_service() {
        return start_service(&service, &config, args, env).await;
    }
    if config.has_unit() && args.command.is_empty() {
        return Box::pin(start_unit(&config, args, env)).await;
    }
    if let (Some(process), false) = (&mut config.member_process, args.command.is_empty()) {
        let words = &mut process.command;
        let is_gated = words.get(1).is_some_and(|word| word == "gate");
        let separator = words.iter().position(|word| is_gated && word == "--");
        words.splice(separator.map_or(0, |at| at + 1).., args.command.iter().cloned());
    }
    if let (Some(process), Some(limit)) = (&mut config.member_process, args.wait_for_permit) {
        permit::let_gate_wait(process, limit)?;
    }
    let Some(supervisor) = config.supervisor() else {
        let message =
            format!("{} has no [member_process] or [adapter.service]", args.config.display());
        return Err(Failure::config(message)
            .help("start the member with its service manager, such as `systemctl start UNIT`"));
    };
    let member = config.member.to_string();
    let failed = |cause: String| {
        let help = match &supervisor.config().log_file {
            Some(log) => format!("check [member_process] and read {}", log.display()),
            None => "check [member_process], and set its log_file to see the output".to_owned(),
        };
        let message = format!("cannot start {member}: {cause}");
        Failure::local(LocalReason::ServerFailed, message).help(help)
    };
    // A gate that already waits is replaced by one that has the limit and prints a new request.
    let waiting = supervisor.find().filter(|running| running.is_at_gate());
    if let Some(waiting) = waiting.filter(|_| args.wait_for_permit.is_some()) {
        supervisor.stop(waiting).await.map_err(|error| failed(error.to_string()))?;
    }
    let runs =
        || std::future::ready(supervisor.find().is_some_and(|running| !running.is_at_gate()));
    let needs_permit = await_gate(&config, args, env, runs).await?;
    if let Some(running) = supervisor.find() {
        return env.succeed(&StartView { member, pid: Some(running.pid), already_running: true });
    }
    let log = supervisor.config().log_file.as_deref().filter(|_| needs_permit);
    let log = log.map(permit::GateLog::from_now);
    let started = supervisor.start_unless_running().await;
    let (_, is_new) = started.map_err(|error| failed(error.to_string()))?;
    tokio::time::sleep(WATCHED).await;
    // A member that daemonizes has another id by now.
    let running =
        supervisor.find().ok_or_else(|| failed("its process exited immediately".to_owned()))?;
    if let Some(log) = log {
        env.printer.say_lines(log.request().await);
    }
    env.succeed(&StartView { member, pid: Some(running.pid), already_running: !is_new })
}

/// Starts the member's systemd unit.
async fn start_unit(config: &Config, args: &StartArgs, env: &Env) -> CommandResult {
    let member = config.member.to_string();
    if await_gate(config, args, env, || std::future::ready(false)).await? {
        env.printer.say(permit::SERVICE_WAITS);
    }
    let runs = config.start_unit().await.transpose().map_err(|cause| {
        Failure::local(LocalReason::ServerFailed, format!("cannot start {member}: {cause}"))
            .help("run this as root, and read the unit's log with `journalctl`")
    })?;
    env.succeed(&StartView { member, pid: None, already_running: runs == Some(true) })
}

/// Starts the member of `[adapter.service]`, and waits until one run has lasted a moment.
async fn start_service(
    service: &MemberService,
    config: &Config,
    args: &StartArgs,
    env: &Env,
) -> CommandResult {
    if !args.command.is_empty() {
        return Err(Failure::usage(
            "the command of [adapter.service] cannot be replaced for one start",
        )
        .help("leave out `--` and what follows it, or change the member's own definition"));
    }
    let member = config.member.to_string();
    let failed = |cause: String| {
        Failure::local(LocalReason::ServerFailed, format!("cannot start {member}: {cause}"))
            .help("read the member's log, in which its gate also gives the reason for a refusal")
    };
    let already_running = service.running().await.map_err(failed)?.is_some();
    if !already_running {
        let runs = move || async move { service.running().await.is_ok_and(|run| run.is_some()) };
        let needs_permit = await_gate(config, args, env, runs).await?;
        if !runs().await {
            service.start().await.map_err(failed)?;
        }
        let (end, mut last) = (Instant::now() + SERVICE_TIMEOUT, None);
        loop {
            let run = service.running().await.map_err(failed)?;
            if run.is_some() && run == last {
                break;
            }
            if run.is_none() && (last.is_some() || Instant::now() >= end) {
                return Err(failed("its process did not appear, or exited immediately".to_owned()));
            }
            if last.is_some() {
                return Err(failed("its process exited, and is being restarted".to_owned()));
            }
            tokio::time::sleep(if run.is_some() { WATCHED } else { POLL * 2 }).await;
            last = run;
        }
        if needs_permit {
            env.printer.say(permit::SERVICE_WAITS);
        }
    }
    env.succeed(&StartView { member, pid: None, already_running })
}

/// Returns the start of `[member_process]`, or one without a program if something else runs the member.
fn launch_of(config: &Config) -> Launch {
    let Some(process) = &config.member_process else { return Launch::default() };
    let added = process.environment.iter().map(|(name, it)| (name.into(), it.into()));
    Launch::new(&process.command, std::env::vars_os().chain(added), process.directory.clone())
}

/// Asks the gate first, so that a wait or a refusal is shown here and not only in the member's log.
/// The wait also ends once the member `runs`. Returns whether the gate will wait for a permit.
async fn await_gate<F: Future<Output = bool>>(
    config: &Config,
    args: &StartArgs,
    env: &Env,
    runs: impl Fn() -> F,
) -> Result<bool, Failure> {
    let gate = Gate::of(config, Clock::system())
        .map_err(|error| Failure::config(chain(&error)))?
        .before(launch_of(config));
    let (mut waiter, mut data_refused) = (Waiter::new(&gate, env), None::<Instant>);
    while !gate.stands_aside(config) && !runs().await {
        let has_time = args.wait_for_permit.is_none() || waiter.is_young();
        let status = gate.check_hosts();
        if has_time && waiter.awaits_hosts(&gate, &status) {
            waiter.report_if_lasting(status.to_string());
            tokio::time::sleep(ROUND).await;
            continue;
        }
        hosts::require_open(&status, config)?;
        let Err(refusal) = gate.decide(Means::Ordinary).map(drop) else { break };
        if let Refusal::Data(wrong) = &refusal
            && data_refused.get_or_insert_with(Instant::now).elapsed() < patience_with(wrong)
        {
            waiter.report_if_lasting(waiting_for(wrong, config));
            tokio::time::sleep(ROUND).await;
            continue;
        }
        let is_liftable = matches!(refusal, Refusal::NoFreshHead { .. });
        if is_liftable && args.wait_for_permit.is_some() {
            return Ok(true);
        }
        // The agent may have only just started.
        let is_catching_up =
            is_liftable || matches!(refusal, Refusal::NothingKnown { .. } | Refusal::Stale { .. });
        let waits =
            (has_time && waiter.can_pass(&refusal)) || (is_catching_up && waiter.is_young());
        if !waits {
            return Err(gate::failure(&refusal, config));
        }
        let mut cause = format!("waiting: {refusal}");
        if is_liftable {
            cause += &format!("; {}", permit::next_step(config));
        }
        waiter.report_if_lasting(cause);
        tokio::time::sleep(if is_liftable { ROUND } else { POLL }).await;
    }
    if gate.stands_aside(config) && !runs().await {
        gate.check_start_loss().map_err(|refusal| gate::failure(&refusal, config))?;
    }
    Ok(false)
}
