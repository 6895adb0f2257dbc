//! `quorate hosts`: the wait after a break on shared hosts, and the permit that ends it.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{Nonce, Origin};
use quorate_node::config::Config;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::guide::console::Console as _;
use quorate_ops::hosts::{self, PermitSigner};
use quorate_ops::round::{Round, Source};
use quorate_proto::boot_wait::WaitStatus;
use quorate_proto::pb::v1::HostStatus;

use super::recover::PlanSigningArgs;
use super::round::{self, Screen};
use super::sign::SignArgs;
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
prints a note for `quorate submit`.")]
    Permit(Box<PermitArgs>),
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
    #[command(flatten)]
    signing: PlanSigningArgs,
    /// The charter to verify --abort with [default: the context's]
    #[arg(long, value_name = "FILE", requires = "abort")]
    charter: Option<PathBuf>,
    /// Sign offline for the agent that follows this log, as `hosts status --config` prints it
    #[arg(long, requires = "nonce")]
    origin: Option<Origin>,
    /// That agent's nonce
    #[arg(long, requires = "origin")]
    nonce: Option<Nonce>,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let processes = match verb {
        Verb::Status(StatusArgs { config: None }) => hosts::coordinators(&env.session()?).await?,
        Verb::Status(StatusArgs { config: Some(path) }) => {
            vec![hosts::agent(&data_dir(&path)?, None)?]
        }
        Verb::Permit(args) => return permit(*args, env).await,
    };
    env.succeed(&HostsPage::of(processes))
}

fn data_dir(path: &Path) -> Result<PathBuf, Failure> {
    Ok(Config::load(path).map_err(|error| service::refused(path, &error))?.data_dir)
}

/// Passes permits to the agent on this host. Their signers may have attested different things, so each
/// goes by itself.
pub(super) fn submit(permits: &[Source], config: &Path, env: &Env) -> CommandResult {
    let (data_dir, mut last) = (data_dir(config)?, None);
    for permit in permits {
        last = Some(hosts::agent(&data_dir, Some(permit))?);
    }
    env.succeed(&HostsPage::of(Vec::from_iter(last)))
}

/// Adds a signature to another operator's permit.
pub(super) fn sign_file(source: &Source, args: &SignArgs, env: &Env) -> CommandResult {
    let mut round = Round::<HostPermit>::merge(std::slice::from_ref(source), None)?;
    let HostPermit { origin, nonce, survivor_destroyed } = round.text().clone();
    let destroyed = survivor_destroyed.then_some("the survivor of a recovery is destroyed");
    let screen = Screen {
        facts: vec![
            ("permit", format!("the hosts of {origin} go on without the missing ones")),
            ("attestation", destroyed.unwrap_or_default().to_owned()),
        ],
    };
    if args.dry_run {
        return env.succeed(&screen);
    }
    if survivor_destroyed != args.signing.survivor_destroyed {
        return Err(Failure::usage("you and this permit's signer differ in --survivor-destroyed")
            .help(
                "sign a note of your own with `quorate hosts permit --origin ORIGIN --nonce NONCE`",
            ));
    }
    let operator = operator(&args.signing, args.charter.clone(), env)?;
    env.printer.explain_view(&screen);
    confirm(Vec::new(), &args.signing, env)?;
    round.add(&operator.sign(origin, nonce)?)?;
    round::save(&mut round, args.outlet.out.as_deref().unwrap_or(&source.path), env)
}

fn operator(
    args: &PlanSigningArgs,
    charter: Option<PathBuf>,
    env: &Env,
) -> Result<PermitSigner, Failure> {
    let signer = round::signer(args.key.as_deref(), env)?;
    let charter = charter.or(env.context()?.charter);
    let release = hosts::release(&args.abort, args.survivor_destroyed, charter.as_deref())?;
    Ok(PermitSigner { guard: env.guard(&signer)?, signer, release })
}

fn confirm(mut impact: Vec<String>, args: &PlanSigningArgs, env: &Env) -> Result<(), Failure> {
    impact.push("If a missing host was recovered alone, this starts a second cluster.".to_owned());
    let act = "go on without the missing hosts".to_owned();
    let question = Question::new(Danger::Cluster, "", act, impact);
    question.settle(&args.confirmation.confirm, None, env).map(drop)
}

async fn permit(args: PermitArgs, env: &Env) -> CommandResult {
    let operator = operator(&args.signing, args.charter, env)?;
    if let Some((origin, nonce)) = args.origin.zip(args.nonce) {
        confirm(Vec::new(), &args.signing, env)?;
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
        let impact = silent.map(|one| format!("{} does not answer.", one.name)).collect();
        confirm(impact, &args.signing, env)?;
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
