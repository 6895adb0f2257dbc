//! Start permits: the operators let one member start without a fresh head. Works offline.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_attest::offline_start::StartRequest;
use quorate_attest::wording::{self, PERMIT_REQUEST_END};
use quorate_member::host::ProcessConfig;
use quorate_node::config::Config;
use quorate_node::gate::{Allowed, Gate, Means, Refusal};
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::guide::console::Console as _;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::permit;
use quorate_ops::round::{Round, Source};
use quorate_proto::shell;
use serde::Serialize;

use super::round::{self, STANDARD, Screen};
use super::sign::SignArgs;
use crate::env::Env;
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

/// Answers a waiting gate's request with one operator's permit.
pub(super) async fn sign(request: &StartRequest, args: &SignArgs, env: &Env) -> CommandResult {
    let StartRequest { cluster, member, .. } = request;
    let screen = Screen {
        facts: vec![
            ("permit", format!("{member} of {cluster} may start once without a fresh head")),
            ("log", format!("{}, epoch {}", request.origin, request.epoch)),
            ("known", format!("up to {}", env.printer.aside().time(request.time.get()))),
            ("attestation", "no other member has been recovered alone".to_owned()),
        ],
    };
    if args.dry_run {
        return env.succeed(&screen);
    }
    let signer = args.signer(env)?;
    let verified = |state: &Path| {
        let charter = args.charter.clone().or(env.context()?.charter);
        permit::verified_state(state, charter.as_deref())
    };
    let state = args.state.as_deref().map(verified).transpose()?;
    args.review("permit", &screen, env)?;
    let guard = env.guard(&signer)?;
    let permit = guard.sign_permit(signer.inner(), request, state.as_ref(), clock::now()?)?;
    env.printer.say(format!("{} has signed a permit for {member} of {cluster}", signer.name()));
    if !args.outlet.share {
        let out = args.outlet.out.as_deref().unwrap_or(Path::new(STANDARD));
        return round::save(&mut Round::of(&permit, None)?, out, env);
    }
    let topic = permit::topic(cluster, member);
    Mailboxes::find(&env.session()?).await.post(&topic, &permit.to_bytes()).await?;
    let submit = shell::quorate("submit").option("--config", "AGENT_TOML");
    env.printer.say(format!("Once enough operators have signed, run `{submit}` on its host."));
    Ok(Exit::Ok)
}

/// Passes the permit in `copies`, or else the shared one, to the gate that waits on this host.
pub(super) async fn submit(copies: &[Source], config: &Path, env: &Env) -> CommandResult {
    let config = Config::load(config).map_err(|error| service::refused(config, &error))?;
    let operators = if copies.is_empty() {
        permit::apply_shared(&config, env.options().timeout).await?
    } else {
        permit::offer(&config, Round::merge(copies, None)?.signed())?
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
    let apply = ["quorate", "submit", "--config", &path];
    env.printer.say_lines(format!(
        "gate: {} waits{} for the coordinators, for peer statements or for a permit.\n\
         More than half of the operators and at least two, or with parties those of a quorum, each \
         run this with --context NAME or --key FILE, and save the output:\n  {}\n\
         If any coordinator answers, they can add --share instead, and you leave out the files.\n\
         Then, on this host:\n  {} {PERMIT_REQUEST_END}",
        config.member,
        limit.map(|limit| format!(" up to {} s", limit.as_secs())).unwrap_or_default(),
        shell::quorate("sign").argument(permit::request_word(&request)),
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
