//! `quorate permit`: two operators let one member start without a fresh head. Works offline.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_attest::id::{ClusterId, MemberId, Nonce, Origin, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{DecisionNumber, Epoch};
use quorate_attest::offline_start::StartRequest;
use quorate_attest::wording::{self, PERMIT_REQUEST_END};
use quorate_member::host::ProcessConfig;
use quorate_node::config::Config;
use quorate_node::gate::{Allowed, Gate, Means, Refusal};
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::files::AGENT_CONFIG;
use quorate_ops::guide::console::Console as _;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::permit;
use quorate_ops::signing::Signer;
use quorate_proto::shell;
use serde::Serialize;

use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};
use crate::service;

/// The environment variable equivalent to the gate's `--wait-for-permit`.
pub(super) const WAIT_VARIABLE: &str = "QUORATE_WAIT_FOR_PERMIT";
/// The most of a member's log that is searched for the request.
const LOG_BYTES_MAX: u64 = 64 << 10;
/// The interval at which a waiting gate asks its peers again and looks for a permit.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// The time a gate has to print its request: two rounds with peers that do not answer.
const PRINTED_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

/// Subcommands of `permit`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Sign a waiting gate's request and print the signed note
    #[command(after_help = "\
Examples:
  quorate permit sign --origin example.org/prod/1-0f0e0d0c0b0a09080706050403020100 --epoch 1 --cluster shop --member n2 --decision 0 --log-time 1790000000000 --nonce 000102030405060708090a0b0c0d0e0f --key ana.pem > ana.permit
  quorate permit sign --origin example.org/prod/1-0f0e0d0c0b0a09080706050403020100 --epoch 1 --cluster shop --member n2 --decision 0 --log-time 1790000000000 --nonce 000102030405060708090a0b0c0d0e0f --context ben > ben.permit

`quorate gate --wait-for-permit 15m` prints this command with its values. Sign only if no other
member has been recovered alone. The guard file beside the key refuses a member that is listed in a
declaration which this key approved, unless the gate knows how that declaration ended.")]
    Sign(Box<SignArgs>),
    /// Pass the operators' signed notes to the gate that is waiting on this host
    #[command(after_help = "\
Examples:
  quorate permit apply ana.permit ben.permit
  quorate permit apply --config /etc/quorate/agent/agent.toml ana.permit ben.permit

The member's agent submits the permit to the decision log when the coordinators return.")]
    Apply(ApplyArgs),
}

/// Arguments of `permit sign`.
#[derive(Debug, Args)]
pub(crate) struct SignArgs {
    /// The log that the gate follows
    #[arg(long)]
    origin: Origin,
    /// The charter epoch that the gate knows
    #[arg(long)]
    epoch: Epoch,
    /// The guarded cluster
    #[arg(long, value_name = "NAME")]
    cluster: ClusterId,
    /// The member to start
    #[arg(long, value_name = "NAME")]
    member: MemberId,
    /// The newest decision that the gate knows, or 0
    #[arg(long, value_name = "NUMBER")]
    decision: u64,
    /// The time of the newest leaf that the gate knows
    #[arg(long, value_name = "MS")]
    log_time: LogTime,
    /// A recent declaration whose end the gate knows
    #[arg(long, value_name = "ID")]
    ended: Vec<ProposalId>,
    /// The waiting gate's nonce
    #[arg(long)]
    nonce: Nonce,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Leave the note with the coordinators that answer, instead of printing it
    #[arg(long)]
    share: bool,
    /// Another agent's gate.state, to show the guard that a declaration ended undecided
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// The charter to verify --state with [default: the context's]
    #[arg(long, value_name = "FILE", requires = "state")]
    charter: Option<PathBuf>,
}

/// Arguments of `permit apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// Configuration file of the member's agent
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// The notes from `permit sign`, one per operator [default: those signed with --share]
    #[arg(value_name = "NOTE")]
    notes: Vec<PathBuf>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AppliedPermit {
    member: String,
    operators: Vec<String>,
}

impl View for AppliedPermit {
    fn draw(&self, paper: &mut Paper) {
        let operators = self.operators.join(" and ");
        paper.line(format_args!("The gate of {} accepted the permit of {operators}.", self.member));
    }
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Sign(args) => sign(*args, env),
        Verb::Apply(args) => block_on(Box::pin(apply(&args, env))),
    }
}

fn sign(args: SignArgs, env: &Env) -> CommandResult {
    let context = env.context()?;
    let signer = Signer::of(args.key.as_deref(), &context)?;
    let charter = args.charter.or(context.charter);
    let state =
        args.state.map(|state| permit::verified_state(&state, charter.as_deref())).transpose()?;
    let request = StartRequest {
        origin: args.origin,
        epoch: args.epoch,
        cluster: args.cluster,
        member: args.member,
        decision: DecisionNumber::new(args.decision).ok(),
        time: args.log_time,
        ended: args.ended,
        nonce: args.nonce,
    };
    let guard = env.guard(&signer)?;
    let permit = guard.sign_permit(signer.inner(), &request, state.as_ref(), clock::now()?)?;
    env.printer.say(format!(
        "{} has signed a permit: {} of {} may start once without a fresh head",
        signer.name(),
        request.member,
        request.cluster
    ));
    if args.share {
        return block_on(Box::pin(async {
            let topic = permit::topic(&request.cluster, &request.member);
            Mailboxes::find(&env.session()?).await.post(&topic, &permit.to_bytes()).await?;
            env.printer
                .say("Once enough operators have signed, run `quorate permit apply` on its host.");
            Ok(Exit::Ok)
        }));
    }
    env.printer.raw(&permit.to_bytes())?;
    Ok(Exit::Ok)
}

async fn apply(args: &ApplyArgs, env: &Env) -> CommandResult {
    let config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    let operators = if args.notes.is_empty() {
        permit::apply_shared(&config, env.options().timeout).await?
    } else {
        permit::apply(&config, &args.notes)?
    };
    let operators = operators.iter().map(ToString::to_string).collect();
    env.succeed(&AppliedPermit { member: config.member.to_string(), operators })
}

/// Makes the gate accept a permit, and prints the request for the operators.
pub(super) fn request(
    gate: &mut Gate,
    limit: Option<Duration>,
    config: &Config,
    env: &Env,
) -> Result<(), Refusal> {
    let request = gate.request_permit()?;
    let path = absolute_path(config);
    let apply = ["quorate", "permit", "apply", "--config", &path];
    env.printer.say_lines(format!(
        "gate: {} waits{} for the coordinators, for peer statements or for a permit.\n\
         More than half of the operators and at least two, or with parties those of a quorum, each \
         run this with --context NAME or --key FILE, and save the output:\n  {}\n\
         If any coordinator answers, they can add --share instead, and you leave out the files.\n\
         Then, on this host:\n  {} {PERMIT_REQUEST_END}",
        config.member,
        limit.map(|limit| format!(" up to {} s", limit.as_secs())).unwrap_or_default(),
        sign_command(&request),
        shell::command(apply),
    ));
    Ok(())
}

/// Requests a permit, and keeps deciding until the gate opens or `limit` is over.
pub(super) fn wait(
    gate: &mut Gate,
    means: Means<'_>,
    limit: Duration,
    (config, env): (&Config, &Env),
) -> Result<Allowed, Refusal> {
    let began = Instant::now();
    request(gate, Some(limit), config, env)?;
    let mut said = String::new();
    loop {
        match gate.decide(means) {
            Err(closed @ Refusal::NoFreshHead { .. }) if began.elapsed() < limit => {
                let words = closed.to_string();
                if words != said {
                    env.printer.say(format!("gate: {words}"));
                    said = words;
                }
                std::thread::sleep(ASK_AGAIN);
            }
            decided => return decided,
        }
    }
}

fn sign_command(request: &StartRequest) -> String {
    let flags = [
        ("origin", request.origin.to_string()),
        ("epoch", request.epoch.to_string()),
        ("cluster", request.cluster.to_string()),
        ("member", request.member.to_string()),
        ("decision", request.decision.map_or(0, DecisionNumber::get).to_string()),
        ("log-time", request.time.to_string()),
        ("nonce", request.nonce.to_string()),
    ];
    let ended = request.ended.iter().map(|proposal| ("ended", proposal.to_string()));
    let flags = flags.into_iter().chain(ended).map(|(flag, value)| format!("--{flag}={value}"));
    shell::command(["quorate", "permit", "sign"].map(str::to_owned).into_iter().chain(flags))
}

fn absolute_path(config: &Config) -> String {
    let path = std::path::absolute(&config.file).unwrap_or_else(|_| config.file.clone());
    path.to_string_lossy().into_owned()
}

/// Where to find the request of a gate that something else starts.
pub(super) const SERVICE_WAITS: &str = "a gate that has --wait-for-permit in the member's command prints its request to the member's log";

/// Names the next step for a gate that has neither a fresh head nor all statements.
pub(super) fn next_step(config: &Config) -> String {
    const WAIT: &str = "--wait-for-permit=15m";
    let is_gated = |process: &ProcessConfig| process.command.get(1).is_some_and(|it| it == "gate");
    let path = absolute_path(config);
    let start = || shell::command(["quorate", "agent", "start-member", "--config", &path, WAIT]);
    let command = if config.member_process.as_ref().is_some_and(is_gated) {
        start()
    } else if config.member_service().is_some() {
        format!("{} ({SERVICE_WAITS})", start())
    } else {
        let lossy = |word: OsString| word.to_string_lossy().into_owned();
        // The member's own arguments may hold secrets.
        let mut words: Vec<_> =
            std::env::args_os().map(lossy).take_while(|it| it != "--").collect();
        if !words.iter().any(|word| word.starts_with("--wait-for-permit")) {
            words.push(WAIT.to_owned());
        }
        format!("{} -- COMMAND (in a unit, set {WAIT_VARIABLE}=15m)", shell::command(words))
    };
    format!(
        "bring back the coordinators or the missing agents, or ask the operators for a permit: \
         {command}"
    )
}

/// Makes the gate in a member's start command wait for a permit.
pub(super) fn let_gate_wait(process: &mut ProcessConfig, limit: Duration) -> Result<(), Failure> {
    if process.log_file.is_none() {
        return Err(Failure::usage(
            "--wait-for-permit: the gate has no log to print its request to",
        )
        .help("set log_file in [member_process]"));
    }
    process.environment.insert(WAIT_VARIABLE.to_owned(), format!("{}ms", limit.as_millis()));
    Ok(())
}

/// The part of a member's log that a gate is about to write.
pub(super) struct GateLog<'a> {
    path: &'a Path,
    from: u64,
}

impl<'a> GateLog<'a> {
    /// Notes where the log ends now.
    pub(super) fn from_now(path: &'a Path) -> Self {
        Self { path, from: std::fs::metadata(path).map_or(0, |found| found.len()) }
    }

    /// Waits for the gate's request and returns it, or else says where to look.
    pub(super) async fn request(&self) -> String {
        let deadline = Instant::now() + PRINTED_WITHIN;
        while Instant::now() < deadline {
            let text = self.read().unwrap_or_default();
            if let Some(request) = wording::permit_request(&text) {
                return request.to_owned();
            }
            tokio::time::sleep(POLL).await;
        }
        format!(
            "the gate has printed no request, and may have opened: read {}",
            self.path.display()
        )
    }

    fn read(&self) -> std::io::Result<String> {
        let (mut file, mut bytes) = (File::open(self.path)?, Vec::new());
        file.seek(SeekFrom::Start(self.from))?;
        file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}
