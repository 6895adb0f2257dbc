//! `quorate hosts`: the wait after a break on shared hosts, and the permit that ends it.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::id::{Nonce, Origin};
use quorate_node::config::Config;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::files::AGENT_CONFIG;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::guide::console::Console as _;
use quorate_ops::hosts::{self, PermitSigner};
use quorate_ops::signing::Signer;
use quorate_proto::boot_wait::WaitStatus;
use quorate_proto::pb::v1::HostStatus;

use crate::args::Confirmation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::service;
use crate::view::hosts::HostsPage;

/// Subcommands of `hosts`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show which coordinators wait for which hosts; needs no quorum
    #[command(after_help = "\
Examples:
  quorate hosts status
  quorate hosts status --config /etc/quorate/agent/agent.toml -o json")]
    Status(StatusArgs),
    /// Let the hosts that are up go on without one that does not return; two operators run it
    #[command(after_help = "\
Examples:
  quorate hosts permit --context ana
  quorate hosts permit --context ben --abort host1.abort --confirm

Run it only if no missing host was recovered alone with `quorate recover`. The guard file beside the
key refuses if this key signed such a recovery. With --origin and --nonce it works offline, and
prints a note for `quorate hosts apply`.")]
    Permit(Box<PermitArgs>),
    /// Pass signed permits to the agent on this host, while no coordinator runs
    #[command(after_help = "\
Examples:
  quorate hosts apply ana.permit ben.permit
  quorate hosts apply --config /etc/quorate/agent/agent.toml ana.permit ben.permit")]
    Apply(ApplyArgs),
}

/// Arguments of `hosts status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Ask the agent with this configuration file, on this host, instead of the coordinators
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Arguments of `hosts permit`.
#[derive(Debug, Args)]
pub(crate) struct PermitArgs {
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// A file from `recover abort`, one per survivor of a plan that this key signed
    #[arg(long, value_name = "FILE")]
    abort: Vec<PathBuf>,
    /// The charter to verify --abort with [default: the context's]
    #[arg(long, value_name = "FILE", requires = "abort")]
    charter: Option<PathBuf>,
    /// Attest that the survivor of a recovery that this key signed is destroyed, with its data
    #[arg(long)]
    survivor_destroyed: bool,
    /// Sign offline for the agent that follows this log, as `hosts status --config` prints it
    #[arg(long, requires = "nonce")]
    origin: Option<Origin>,
    /// That agent's nonce
    #[arg(long, requires = "origin")]
    nonce: Option<Nonce>,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Arguments of `hosts apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// Configuration file of the agent
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// The notes from `hosts permit --origin ORIGIN --nonce NONCE`
    #[arg(required = true, value_name = "NOTE")]
    notes: Vec<PathBuf>,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let processes = match verb {
        Verb::Status(StatusArgs { config: None }) => hosts::coordinators(&env.session()?).await?,
        Verb::Status(StatusArgs { config: Some(path) }) => {
            vec![hosts::agent(&data_dir(&path)?, None)?]
        }
        Verb::Permit(args) => return permit(*args, env).await,
        Verb::Apply(args) => {
            let (data_dir, mut last) = (data_dir(&args.config)?, None);
            for note in &args.notes {
                last = Some(hosts::agent(&data_dir, Some(note))?);
            }
            Vec::from_iter(last)
        }
    };
    env.succeed(&HostsPage::of(processes))
}

fn data_dir(path: &Path) -> Result<PathBuf, Failure> {
    Ok(Config::load(path).map_err(|error| service::refused(path, &error))?.data_dir)
}

async fn permit(args: PermitArgs, env: &Env) -> CommandResult {
    let context = env.context()?;
    let signer = Signer::of(args.key.as_deref(), &context)?;
    let charter = args.charter.or(context.charter);
    let release = hosts::release(&args.abort, args.survivor_destroyed, charter.as_deref())?;
    let guard = env.guard(&signer)?;
    let operator = PermitSigner { signer: &signer, guard: &guard, release: &release };
    let confirm = |mut impact: Vec<String>| {
        impact.push(
            "If a missing host was recovered alone, this starts a second cluster.".to_owned(),
        );
        let act = "go on without the missing hosts".to_owned();
        let question = Question::new(Danger::Cluster, "", act, impact);
        question.settle(&args.confirmation.confirm, None, env)
    };
    if let Some((origin, nonce)) = args.origin.zip(args.nonce) {
        confirm(Vec::new())?;
        env.printer.document(&operator.sign(origin, nonce)?.to_bytes())?;
        return Ok(Exit::Ok);
    }
    let session = env.session()?;
    let mut all = hosts::coordinators(&session).await?;
    hosts::check_no_recovery(&all)?;
    if all.iter().all(|one| one.report_if(HostStatus::Waiting).is_none()) {
        env.printer.say("No coordinator is waiting; nothing was signed.");
    } else {
        let silent = all.iter().filter(|one| one.report.is_none());
        confirm(silent.map(|one| format!("{} does not answer.", one.name)).collect())?;
        if operator.submit(&session, &mut all).await? {
            env.printer.say("The wait has ended. The other processes follow within seconds.");
        }
    }
    env.succeed(&HostsPage::of(all))
}

/// Returns the gate's refusal for `status`, unless that is open.
pub(super) fn require_open(status: &WaitStatus, config: &Config) -> Result<(), Failure> {
    let Some(next_step) = status.next_step() else { return Ok(()) };
    let message = format!("{} does not start: {}", config.member, status.cause());
    let failure = Failure::local(LocalReason::GateClosed, message).with("why", "hosts");
    let failure = failure.with("cluster", &config.cluster).with("member", &config.member);
    Err(failure.with("status", status.code().as_str_name()).help(next_step))
}
