//! `quorate agent hold` and `release`: keep this host's member stopped at an operator's request.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_attest::remediation::Touch;
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::gate::{
    Answered, AskFailed, Gate, Progress, ask_hold, ask_release, ask_standing,
};
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::AGENT_CONFIG;
use quorate_ops::signing;
use quorate_proto::planner::START_AGENT;
use serde::Serialize;

use crate::args::Wait;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};
use crate::service;

/// The interval at which a hold is polled.
const LOOK: Duration = Duration::from_millis(200);

/// Arguments of `agent hold`.
#[derive(Debug, Args)]
pub(crate) struct HoldArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    #[command(flatten)]
    wait: Wait,
}

/// Arguments of `agent release`.
#[derive(Debug, Args)]
pub(crate) struct ReleaseArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    #[command(flatten)]
    wait: Wait,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HoldStatus {
    member: String,
    progress: Progress,
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl View for HoldStatus {
    fn draw(&self, paper: &mut Paper) {
        let or_none = |word: &Option<String>| word.clone().unwrap_or_else(|| "-".to_owned());
        let says = match self.progress {
            Progress::Free => "not held",
            Progress::Stopping => "held; stopping",
            Progress::Stopped => "stopped; not yet reported to a coordinator",
            Progress::Signed => "stopped; its agent has signed the stop",
            Progress::Releasing => "held until the coordinators have recorded the end of the stop",
        };
        let facts = [
            ("member", self.member.clone()),
            ("progress", says.to_owned()),
            ("digest", or_none(&self.digest)),
            ("since", or_none(&self.since)),
            ("reason", or_none(&self.reason)),
        ];
        paper.facts_with_prose(&facts, "reason");
        if self.progress == Progress::Signed {
            let member = &self.member;
            paper.line(format_args!("a declare-dead proposal can use --dead {member}=stop"));
        }
    }
}

pub(super) fn hold(args: &HoldArgs, env: &Env) -> CommandResult {
    let config = load(&args.config)?;
    let reason = signing::reason("--reason", &args.reason)?;
    check_loss(&config)?;
    let answered = ask_hold(&config.data_dir, reason.as_str());
    if answered.is_ok() {
        tell_former_hosts(&config, env);
    }
    settle(&config, answered, Progress::Signed, &args.wait, env)
}

/// Refuses a hold whose stop would discard data that no disk and no other member holds.
fn check_loss(config: &Config) -> Result<(), Failure> {
    let gate = Gate::of(config, Clock::system()).ok().filter(|gate| !gate.is_barred());
    gate.map_or(Ok(()), |gate| gate.check_loss(Touch::Stop)).map_err(|why| {
        let words = format!("{} is not stopped: {}", config.member, why.fact);
        Failure::local(LocalReason::GateClosed, words).with("why", "loss").help(format!(
            "{}; or give the data up by stopping the member yourself. Then repeat this command",
            why.cure
        ))
    })
}

/// Says what the hosts need on which the member ran before.
fn tell_former_hosts(config: &Config, env: &Env) {
    let member = &config.member;
    let gate = Gate::of(config, Clock::system());
    let hosts = gate.map(|gate| gate.former_hosts()).unwrap_or_default();
    for host in &hosts {
        env.printer.say(format!(
            "A stop covers only this host. {member} may still run on its former host {host}, so two \
             operators must attest that it is off: --param 'former={host} attest:powered-off'"
        ));
    }
    // The log cannot tell two hosts with one key apart.
    if hosts.is_empty() {
        env.printer.say(format!(
            "A stop covers only this host. If {member} ran on another one with the same key, two \
             operators must attest that it is off: --dead {member}=attest:powered-off"
        ));
    }
}

pub(super) fn release(args: &ReleaseArgs, env: &Env) -> CommandResult {
    let config = load(&args.config)?;
    let answered = ask_release(&config.data_dir);
    if Gate::of(&config, Clock::system()).is_ok_and(|gate| gate.is_halted()) {
        let member = &config.member;
        env.printer
            .say(format!("{member} stays halted until a vote ends that; see `quorate status`."));
    }
    settle(&config, answered, Progress::Free, &args.wait, env)
}

fn load(path: &Path) -> Result<Config, Failure> {
    Config::load(path).map_err(|error| service::refused(path, &error))
}

/// Prints the hold's progress, at once or after waiting for completion.
fn settle(
    config: &Config,
    first: Result<Answered, AskFailed>,
    wanted: Progress,
    wait: &Wait,
    env: &Env,
) -> CommandResult {
    let mut answered = first.map_err(|failed| failure(&failed, wanted, config))?;
    let end = wait.span().map(|span| Instant::now() + span);
    while let Some(end) = end.filter(|_| answered.progress != wanted) {
        if Instant::now() >= end {
            env.printer.print(&standing(config, &answered))?;
            // The other command would undo the request, so neither message names it.
            let words = if wanted == Progress::Free {
                "the release continues; repeat this command to see its progress"
            } else {
                "the hold continues; repeat this command to see its progress"
            };
            return Err(Failure::local(LocalReason::WaitTimedOut, words));
        }
        if crate::output::is_closed() {
            return Err(crate::output::wait_abandoned());
        }
        thread::sleep(LOOK);
        // The agent may restart meanwhile; the request is in its journal.
        match ask_standing(&config.data_dir) {
            Ok(now) => answered = now,
            Err(AskFailed::Silent(_)) => {}
            Err(failed @ AskFailed::Refused { .. }) => {
                return Err(failure(&failed, wanted, config));
            }
        }
    }
    env.succeed(&standing(config, &answered))
}

fn standing(config: &Config, answered: &Answered) -> HoldStatus {
    let hold = answered.hold.as_ref();
    HoldStatus {
        member: config.member.to_string(),
        progress: answered.progress,
        digest: hold.map(|hold| hold.digest().to_string()),
        since: hold.map(|hold| hold.since.utc().to_string()),
        reason: hold.map(|hold| hold.reason.to_text()),
    }
}

fn failure(failed: &AskFailed, wanted: Progress, config: &Config) -> Failure {
    let failure = Failure::local(LocalReason::HoldRefused, chain(failed));
    let failure = failure.with("cluster", &config.cluster).with("member", &config.member);
    match failed {
        AskFailed::Silent(_) => failure.help(format!("start it on this host: {START_AGENT}")),
        AskFailed::Refused { .. } if wanted == Progress::Free => failure,
        AskFailed::Refused { .. } => failure.help(
            "if the agent cannot stop its member, two operators must attest that it is stopped: \
             power this host off, and `quorate status` prints the next step",
        ),
    }
}
