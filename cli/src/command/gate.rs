//! `quorate gate`: checks whether a member may start, then replaces itself with the member's
//! command.

mod data;
pub(super) mod wait;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::number::DecisionNumber;
use quorate_attest::shell;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::{Launch, LaunchError};
use quorate_member::unit_file::{own_command, root_of};
use quorate_node::app::drift;
use quorate_node::config::Config;
use quorate_node::gate::{
    Allowed, Gate, Marks, Means, Refusal, Start, alone_launch, check_not_alone,
    check_unchanged_start, join_only,
};
use quorate_node::state::hold::Hold;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::AGENT_CONFIG;
use quorate_proto::boot_wait::WaitStatus;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::planner::START_AGENT;
use quorate_systems as systems;
use quorate_systems::system_file::{FileStart, StartRefused};
use serde::Serialize;

use super::{hosts, permit};
use crate::env::{Env, block_on, runtime};
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::output::{Paper, View};
use crate::service;

/// The limit of a wait that has to end with an answer. It is shorter than systemd's default start
/// timeout.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);

/// Arguments of `gate`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate gate --config /etc/quorate/agent/agent.toml -- etcd --data-dir /var/lib/etcd
  quorate gate --config /etc/quorate/agent/agent.toml --unit etcd.service
  quorate gate --config agent.toml --alone-argument=--single -- ledger --data n1
  quorate gate --config /etc/quorate/agent/agent.toml

Without a command, the gate answers by its exit code, for systemd's ExecCondition=: 0 lets the
unit start and 7 skips it. A member may start as a single-node cluster only once, while its agent
executes a declare-dead decision. Only then does the gate append the --alone-argument values or
a system file's arguments, or set etcd's force-new-cluster. It refuses any
other start with such a setting.

With a command or --wait, the gate waits for missing hosts and coordinators without a time limit,
unless --wait-for-permit sets one.")]
pub(crate) struct GateArgs {
    /// Configuration file of this member's agent
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// Argument that starts the member as a single-node cluster; appended only when permitted
    #[arg(long = "alone-argument", value_name = "ARG", allow_hyphen_values = true)]
    alone_arguments: Vec<OsString>,
    /// Start the member by the `command` of the agent's system file
    #[arg(long, conflicts_with = "command")]
    system_command: bool,
    /// Start the member by the `ExecStart=` that this systemd unit has without the gate
    #[arg(long, value_name = "NAME", conflicts_with_all = ["command", "system_command"])]
    unit: Option<String>,
    /// If neither coordinators nor peers can confirm the start, request a permit and wait this long
    #[arg(long, value_name = "SPAN", value_parser = parse_span, env = permit::WAIT_VARIABLE)]
    wait_for_permit: Option<Duration>,
    /// Wait without a time limit even if there is no command
    #[arg(long)]
    wait: bool,
    /// For the installer: only print the directory to which the member's data has moved
    #[arg(long, hide = true)]
    moved_data: bool,
    /// The member's start command and its arguments; no shell is involved
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    start: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    head_as_of: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ids: Option<String>,
    warnings: Vec<String>,
}

impl View for Answer {
    fn draw(&self, paper: &mut Paper) {
        let unknown = || "unknown".to_owned();
        paper.facts(&[
            ("start", self.start.to_owned()),
            ("head as of", self.head_as_of.clone().unwrap_or_else(unknown)),
            ("identity", self.identity.clone().unwrap_or_else(|| "-".to_owned())),
            ("ids", self.ids.clone().unwrap_or_else(|| "-".to_owned())),
        ]);
        for warning in &self.warnings {
            paper.line(format_args!("warning: {warning}"));
        }
    }
}

/// Runs the gate, and executes the command if the member may start.
pub(crate) fn run(args: &GateArgs, env: &Env) -> CommandResult {
    let config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    let mut gate =
        Gate::of(&config, Clock::system()).map_err(|error| Failure::config(chain(&error)))?;
    let invalid = Failure::config;
    let file = gate.file_start(&config).map_err(invalid)?;
    if args.moved_data {
        return block_on(print_moved_data(&config, env));
    }
    let launch = command_of(args, file.as_ref(), &config)?;
    let program = launch.command.first().cloned();
    config.record_start(&launch);
    if gate.stands_aside(&config) {
        return start_unchecked(program, launch, env);
    }
    // In ExecCondition=, the command that follows is the unit's.
    let of_unit = if program.is_none() { unit_command(&config) } else { None };
    let launch = of_unit.unwrap_or(launch);
    check_directory(&config, &launch)?;
    if args.wait || program.is_some() {
        gate = gate.before(launch.clone());
    }
    // Built first, so that the single-use permission is not spent on a start that would be an
    // ordinary one.
    let alone = alone_launch(&config, &launch, &args.alone_arguments);
    let alone = alone.or_else(|| file.as_ref().map(|_| Ok(launch.clone())));
    let means = match (&program, &alone) {
        (Some(program), Some(Ok(_))) => Means::Alone { program },
        _ => Means::Ordinary,
    };
    let decided = if args.wait_for_permit.is_none() && (args.wait || program.is_some()) {
        wait::until_decided(&mut gate, means, &config, env)?
    } else {
        decide_in_time(&mut gate, means, args, &config, env)?
    };
    let mut allowed = decided.map_err(|refusal| match (&refusal, &alone) {
        (Refusal::Alone(_), Some(Err(cause))) => refused_alone("argument", chain(cause), &config),
        _ => failure(&refusal, &config),
    })?;
    let launch = match (allowed.start, alone) {
        (Start::Alone(token), Some(Ok(alone))) => {
            env.printer.say(format!("gate: {} starts alone under decision {token}", config.member));
            match &file {
                Some(file) => file.alone(alone, gate.start_kind()).map_err(invalid)?,
                None => alone,
            }
        }
        _ => {
            let checked = check_not_alone(&config, &launch, &args.alone_arguments);
            allowed.warnings.extend(checked.map_err(|setting| unpermitted(&setting, &config))?);
            // The log may have changed while the gate waited.
            let launch = match gate.file_start(&config).map_err(invalid)? {
                Some(file) => file
                    .ordinary(launch, &mut allowed.warnings)
                    .map_err(|refused| refused_by_file(refused, &config))?,
                None => launch,
            };
            if program.is_none() {
                if config.has_unit() {
                    check_unchanged_start(&config, &launch)
                        .map_err(|why| failure(&why, &config))?;
                }
                launch
            } else {
                join_only(&config, launch).map_err(|refusal| failure(&refusal, &config))?
            }
        }
    };
    gate.note_start().map_err(|refusal| failure(&refusal, &config))?;
    let Some(program) = program else {
        return env.succeed(&answer(&allowed));
    };
    for warning in &allowed.warnings {
        env.printer.say(format!("gate: {warning}"));
    }
    config.prepare_start(&launch).map_err(|why| of_member(closed("unfinished", &why), &config))?;
    Failpoint::MemberToStart.reach();
    // `exec` keeps the process id, so a pid file stays valid.
    Err(Failure::file(program.as_ref(), launch.exec()))
}

/// Returns the start that the arguments ask for. It has no program if the gate only answers.
fn command_of(
    args: &GateArgs,
    file: Option<&FileStart>,
    config: &Config,
) -> Result<Launch, Failure> {
    if args.system_command {
        let why = "--system-command needs [adapter.system], and `command` in its file";
        return Ok(file.and_then(FileStart::command).ok_or_else(|| Failure::config(why))?.1);
    }
    let Some(unit) = &args.unit else {
        return Ok(Launch::new(&args.command, std::env::vars_os(), None));
    };
    let own = own_command(&args.config, unit, std::env::vars_os()).map(systems::as_gated);
    own.map_err(|why| of_member(closed("unit", &why), config))
}

fn unit_command(config: &Config) -> Option<Launch> {
    runtime().ok()?.block_on(config.ungated_unit_command())
}

async fn print_moved_data(config: &Config, env: &Env) -> CommandResult {
    let moved = Box::pin(drift::moved_data(config)).await;
    env.printer.raw(moved.unwrap_or_default().as_os_str().as_encoded_bytes())?;
    Ok(Exit::Ok)
}

/// Lets the member of a watched host start as if it had no gate.
fn start_unchecked(program: Option<OsString>, launch: Launch, env: &Env) -> CommandResult {
    if let Some(program) = program {
        return Err(Failure::file(program.as_ref(), launch.exec()));
    }
    let warnings = vec!["this host is only watched, so nothing was checked".to_owned()];
    env.succeed(&Answer { start: "ordinary", warnings, ..Answer::default() })
}

/// Refuses a start on another data directory than the one that the gate judges. It comes first, so
/// that no permission is spent on such a start.
fn check_directory(config: &Config, launch: &Launch) -> Result<(), Failure> {
    let Some(own) = &config.gate.directory else { return Ok(()) };
    let Some(used) = runtime()?.block_on(Box::pin(drift::other_directory(config, launch))) else {
        return Ok(());
    };
    let help = if root_of(&config.file).is_some() {
        "if the data has moved there, run `sudo quorate up /etc/quorate/agent`, and start the member \
         again; otherwise correct the member's settings"
    } else {
        "correct whichever does not name the member's data; for a unit, `systemctl cat` shows the \
         command, and its last ExecStart= counts"
    };
    let other = LaunchError::OtherDirectory { used, own: own.clone() };
    Err(of_member(closed("directory", &chain(&other)), config).help(help))
}

/// Returns the refusal of an ordinary start that has a single-node `setting`.
fn unpermitted(setting: &str, config: &Config) -> Failure {
    let member = &config.member;
    let words = format!("{setting} would start {member} alone, and no decision permits that");
    refused_alone("unpermitted", words, config)
        .help("remove the setting; the gate adds it itself when a declare-dead decision permits it")
}

fn refused_by_file(refused: StartRefused, config: &Config) -> Failure {
    let member = config.member.clone();
    match refused {
        StartRefused::Alone(setting) => unpermitted(&setting, config),
        StartRefused::WouldBootstrap(why) => {
            failure(&Refusal::WouldBootstrap { member, why }, config).help(rejoin(config))
        }
        StartRefused::Unfinished(why) => of_member(closed("unfinished", &why), config),
    }
}

fn refused_alone(why: &str, words: String, config: &Config) -> Failure {
    of_member(Failure::known(ErrorCode::StartAloneRefused, words).with("why", why), config)
}

fn of_member(failure: Failure, config: &Config) -> Failure {
    failure.with("cluster", &config.cluster).with("member", &config.member)
}

/// Decides like [`wait::until_decided`], but gives up after `--wait-for-permit` or [`PATIENCE`].
fn decide_in_time(
    gate: &mut Gate,
    means: Means<'_>,
    args: &GateArgs,
    config: &Config,
    env: &Env,
) -> Result<Result<Allowed, Refusal>, Failure> {
    let end = Instant::now() + PATIENCE;
    await_hosts(gate, args.wait_for_permit.unwrap_or(PATIENCE), config, env)?;
    let decided = match (decide(gate, means, args, end), args.wait_for_permit) {
        (Err(Refusal::NoFreshHead { .. }), Some(limit)) => {
            permit::wait(gate, means, limit, (config, env))
        }
        (decided, _) => decided,
    };
    let decided = wait::for_data(gate, means, decided, args.wait_for_permit, (config, env));
    if decided.is_ok() {
        // The host may have been suspended during the wait.
        hosts::require_open(&gate.check_hosts(), config)?;
    }
    Ok(decided)
}

/// Waits up to `limit` for the other shared hosts, which may be booting too.
fn await_hosts(gate: &Gate, limit: Duration, config: &Config, env: &Env) -> Result<(), Failure> {
    let (began, mut said) = (Instant::now(), None);
    loop {
        let status = gate.check_hosts();
        if !matches!(status, WaitStatus::Waiting { .. }) || began.elapsed() >= limit {
            return hosts::require_open(&status, config);
        }
        if said.as_ref() != Some(&status) {
            env.printer.say(format!("gate: {status}"));
            said = Some(status);
        }
        std::thread::sleep(POLL * 2);
    }
}

/// Decides on the start. After a boot it waits for the agent, which starts together with the
/// member.
fn decide(
    gate: &Gate,
    means: Means<'_>,
    args: &GateArgs,
    end: Instant,
) -> Result<Allowed, Refusal> {
    loop {
        match gate.decide(means) {
            Err(Refusal::Unheard { .. }) if Instant::now() < end => std::thread::sleep(POLL),
            // The other hosts may be booting too.
            Err(Refusal::NoFreshHead { is_heard: false, .. })
                if Instant::now() < end && args.wait_for_permit.is_none() =>
            {
                std::thread::sleep(POLL * 4);
            }
            decided => return decided,
        }
    }
}

fn answer(allowed: &Allowed) -> Answer {
    Answer {
        start: match allowed.start {
            Start::Ordinary => "ordinary",
            Start::Alone(_) => "alone",
        },
        head_as_of: allowed.as_of.map(|time| time.utc().to_string()),
        identity: allowed.identity.map(|identity| identity.to_string()),
        ids: allowed.ids.map(|ids| ids.to_string()),
        warnings: allowed.warnings.clone(),
    }
}

/// Returns the command that proposes `kind` for this member.
fn proposal(kind: &str, config: &Config) -> shell::Command {
    let member = format_args!("member:{}", config.member);
    shell::quorate("proposal create").argument(kind).argument(member)
}

fn rejoin(config: &Config) -> String {
    let command = proposal("rejoin", config).option("--cluster", &config.cluster);
    command.option("--reason", "back again").into()
}

/// Returns the steps that bring a dead member, or one on an old disk, back.
fn way_back(config: &Config) -> String {
    let member = &config.member;
    let back: String = match &config.gate.directory {
        Some(_) if systems::declarations(&config.adapter).any(|it| it.rejoins) => rejoin(config),
        Some(_) | None => proposal("readmit", config)
            .option("--param", format_args!("member={member}"))
            .option("--param", "host=HOST")
            .option("--param", "directory=EMPTY_DIRECTORY")
            .option("--reason", "…")
            .into(),
    };
    format!(
        "keep its data and its agent running, and follow `quorate status`: if the cluster is down, \
         {member} may have to be the survivor. While the cluster takes writes, the way back is: {back}"
    )
}

fn unisolate(config: &Config) -> String {
    proposal("unisolate-member", config).option("--reason", "…").into()
}

/// Returns the refusal of a member that a decision has isolated.
fn isolated(config: &Config, decision: DecisionNumber) -> Failure {
    let Config { member, cluster, .. } = config;
    let words = format!(
        "{member} of {cluster} was isolated by decision {decision}: it does not start until an \
         unisolate-member brings it back"
    );
    let back = unisolate(config);
    Failure::local(LocalReason::GateClosed, words)
        .with("why", "isolated")
        .with("decision", decision)
        .help(format!("keep its agent running, then: {back}"))
}

/// The next step for a host whose key the charter does not list.
const NEW_KEY: &str = "give the host a new key with `quorate up --replace`, or after a restore run \
                       `quorate recover settle`";
/// The next step while a settlement is open.
const SETTLE: &str = "operators run `quorate recover settle`";

/// Converts a refusal to a failure with its reason, metadata and next step.
pub(super) fn failure(refusal: &Refusal, config: &Config) -> Failure {
    let mut failure = of_variant(refusal, config);
    if let Some(mark) = Marks::of(config).placed() {
        let advice = format!(
            "if Quorate is gone for good and no other cluster serves this data, delete {} and \
             start the member without its gate",
            mark.display()
        );
        let next = failure.help.take().map(|help| format!("{help}\n"));
        failure = failure.with("mark", mark.display()).help(next.unwrap_or_default() + &advice);
    }
    of_member(failure, config)
}

fn closed(why: &str, words: &str) -> Failure {
    Failure::local(LocalReason::GateClosed, words).with("why", why)
}

/// Describes a hold. `None` stands for one whose file is damaged.
fn held(hold: Option<&Hold>, words: &str, config: &Config) -> Failure {
    let command = |words| shell::quorate(words).option("--config", config.file.display());
    let Some(hold) = hold else {
        let hold = command("agent hold").option("--reason", "damaged hold");
        let release = command("agent release").flag("--wait");
        return closed("held", words).help(format!(
            "do not delete the file; with the agent running, renew the hold and end it: {hold} && {release}"
        ));
    };
    let failure =
        closed("held", words).with("since", hold.since.utc()).with("digest", hold.digest());
    if hold.is_for_start() {
        return failure.help(
            "its agent ends this hold when the cluster's start is over; see `quorate status`",
        );
    }
    failure.help(command("agent release"))
}

fn of_variant(refusal: &Refusal, config: &Config) -> Failure {
    let member = &config.member;
    let readmit = way_back(config);
    let words = chain(refusal);
    let is_isolated =
        || Gate::of(config, Clock::system()).is_ok_and(|gate| gate.isolated_by().is_some());
    let has_action = || Gate::of(config, Clock::system()).is_ok_and(|gate| gate.is_slot_taken());
    match refusal {
        Refusal::DeclaredDead { decision, .. } if is_isolated() => isolated(config, *decision),
        Refusal::DeclaredDead { decision, dead_since, .. } => {
            let mut failure =
                Failure::known(ErrorCode::DeclaredDead, words).with("decision", decision);
            if let Some(since) = dead_since {
                failure = failure.with("since", since.utc());
            }
            failure.help(readmit)
        }
        Refusal::DeadIdentity { decision, identity, .. } => {
            Failure::known(ErrorCode::DeclaredDead, words)
                .with("decision", decision)
                .with("identity", identity)
                .help(readmit)
        }
        Refusal::NotReadmittedHere { what, wanted, .. } => {
            closed("readmission", &words).with("what", what).with("wanted", wanted).help(readmit)
        }
        Refusal::Unclaimed { token, .. } => closed("unclaimed", &words)
            .with("token", token)
            .help("keep its agent running and try again; `quorate status` shows the wait"),
        Refusal::WouldBootstrap { .. } => closed("bootstrap", &words).help(format!(
            "{}; or add the member by hand and start it with --initial-cluster-state=existing; \
             or, only to found a new cluster, start it once without the gate",
            rejoin(config)
        )),
        Refusal::NotMember { .. } => {
            closed("roster", &words).help("operators add a member with `quorate apply`")
        }
        Refusal::NothingKnown { .. } => closed("nothing-known", &words)
            .help(format!("start its agent and let it reach the coordinators: {START_AGENT}")),
        Refusal::Stale { as_of, .. } => closed("stale", &words).with("as_of", as_of.utc()).help(
            "let its agent reach the coordinators; `quorate status` shows whether they have a \
                 quorum",
        ),
        Refusal::Unheard { .. } => closed("boot", &words)
            .help("correct this host's clock and let its agent reach the coordinators"),
        Refusal::NoFreshHead { cause, .. } => {
            let permit = permit::next_step(config);
            let help = if matches!(**cause, Refusal::Unlisted { .. }) {
                format!("{NEW_KEY}. Or, for one start: {permit}")
            } else if matches!(**cause, Refusal::Unsettled { .. }) {
                format!("{SETTLE}. Or, for one start: {permit}")
            } else {
                permit
            };
            let mut failure = of_variant(cause, config).help(help);
            failure.message = words;
            failure
        }
        // The same reason as without the peer's answer: this gate's own head is too old.
        Refusal::DeadByPeer { peer, .. } => closed("stale", &words).with("peer", peer).help(format!(
            "run its agent with a route to the coordinators; the gate then reports the way back, \
             which after a failover or an isolation is: {}",
            unisolate(config)
        )),
        Refusal::Replaced { .. } => closed("replaced", &words).help(
            "leave the member stopped here. To use this host again, give it a new key with \
             `quorate up --replace`; after a change of key on this host, restart its agent",
        ),
        Refusal::Unlisted { .. } => closed("unlisted", &words).help(NEW_KEY),
        Refusal::Unsettled { .. } => closed("unsettled", &words).help(SETTLE),
        Refusal::Data(wrong) => closed(&wrong.class.to_string(), &wrong.to_string())
            .help(data::next_step(wrong, config)),
        Refusal::Loss { why, .. } => closed("loss", &words).help(why.next_step()),
        Refusal::Alarm { .. } => closed("alarm", &words).help(
            "investigate which coordinators signed both heads, then enrol a new journal for \
                 the agent",
        ),
        Refusal::AgentFailed { .. } => {
            closed("agent", &words).help("check the agent's log and its disk")
        }
        Refusal::Halted { .. } => {
            closed("halted", &words).help("`quorate status` shows the command that ends the halt")
        }
        Refusal::Held { hold, .. } => held(hold.as_deref(), &words, config),
        Refusal::Reserved { token, .. } if !has_action() => {
            let words = format!(
                "decision {token} named {member} the survivor and ended without starting it: only a \
                 declaration may start it"
            );
            closed("reserved", &words).with("token", token).help("quorate status")
        }
        Refusal::Reserved { token, .. } => {
            closed("reserved", &words).with("token", token).help("quorate status")
        }
        Refusal::Alone(alone) => Failure::known(ErrorCode::StartAloneRefused, words)
            .with("why", alone.why())
            .help("quorate status"),
        Refusal::Place { .. } => closed("directory", &words).help(
            "check [gate] directory in the configuration, and that its owner can read and \
                 write it",
        ),
    }
}
