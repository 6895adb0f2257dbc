//! `quorate submit`: merges copies of a signed document, and hands it to whoever takes it.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::operator_statement::{Act, Override, Pause, is_permit};
use quorate_attest::vote::Vote;
use quorate_ops::failure::Failure;
use quorate_ops::files::{AGENT_CONFIG, COORDINATOR_CONFIG};
use quorate_ops::round::{Document, Kind, Round, Source};
use quorate_proto::pb::v1::Expectations;
use quorate_proto::shell;

use super::round::Order;
use super::{charter, hosts, permit, recover};
use crate::args::Submission;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Arguments of `submit`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate submit next.charter --confirm=example.org/prod
  quorate submit ana.vote ben.vote --wait
  quorate submit --config /etc/quorate/agent/agent.toml ana.permit ben.permit

The coordinators take an amendment, votes, an override, a resume and an act. An amendment ends all
open proposals. The others are taken on this host: a start permit by the waiting gate, a hosts'
permit by the agent, and a recovery plan by the surviving coordinator, as in `quorate recover
apply`.")]
pub(crate) struct SubmitArgs {
    /// Signed copies of one document [default: the start permit that operators have signed with --share]
    #[arg(value_name = "FILE", required_unless_present = "config")]
    files: Vec<PathBuf>,
    /// The configuration of the agent that takes a permit, or of the coordinator that takes a plan
    /// [default: the installed one]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A pinned playbook of your own, to check the charter against its time limits
    #[arg(long = "playbook", value_name = "FILE")]
    playbooks: Vec<PathBuf>,
    #[command(flatten)]
    submission: Submission,
}

impl SubmitArgs {
    /// Refuses each option that the taker would ignore: `--dry-run` must never start a member.
    fn check_options(&self, kind: Kind, is_local: bool) -> Result<(), Failure> {
        let Submission { mutation, expect, wait, .. } = &self.submission;
        let expects = expect.message(None) != Expectations::default();
        let options = [
            ("--config", self.config.is_some(), is_local),
            ("--dry-run", mutation.dry_run, !is_local),
            ("--request-id", mutation.request_id.is_some(), !is_local),
            ("an --expect option", expects, matches!(kind, Kind::Charter | Kind::Vote)),
            ("--playbook", !self.playbooks.is_empty(), kind == Kind::Charter),
            ("--wait", wait.span().is_some(), kind == Kind::Vote),
        ];
        match options.into_iter().find(|(_, is_given, applies)| *is_given && !applies) {
            None => Ok(()),
            Some((flag, ..)) => {
                Err(Failure::usage(format!("{flag} does not apply to this document"))
                    .help("nothing is submitted; `quorate sign FILE --dry-run` shows the document"))
            }
        }
    }
}

pub(crate) async fn run(args: &SubmitArgs, env: &Env) -> CommandResult {
    let copies = args.files.iter().map(Source::read).collect::<Result<Vec<_>, _>>()?;
    let config = |default: &'static str| args.config.as_deref().unwrap_or(Path::new(default));
    let Some(first) = copies.first() else {
        args.check_options(Kind::Override, true)?;
        return permit::submit(&copies, config(AGENT_CONFIG), env).await;
    };
    let kind = first.kind()?;
    let starts = kind == Kind::Override && is_permit(&first.parse()?.statement);
    args.check_options(kind, starts || matches!(kind, Kind::Plan | Kind::HostPermit))?;
    // The taker verifies the signatures, with the charter that it knows to be in force.
    match kind {
        Kind::Override if starts => permit::submit(&copies, config(AGENT_CONFIG), env).await,
        Kind::HostPermit => hosts::submit(&copies, config(AGENT_CONFIG), env),
        Kind::Plan => recover::submit(&first.path, &args.files, config(COORDINATOR_CONFIG), env),
        Kind::Charter => amendment(&Round::merge(&copies, None)?, first, args, env).await,
        Kind::Override => order::<Override>(&Round::merge(&copies, None)?, first, args, env).await,
        Kind::Pause => order::<Pause>(&Round::merge(&copies, None)?, first, args, env).await,
        Kind::Act => order::<Act>(&Round::merge(&copies, None)?, first, args, env).await,
        Kind::Vote => {
            let (votes, options) = (Round::<Vote>::merge(&copies, None)?, &args.submission);
            let session = env.session()?;
            quorate_ops::guide::vote::send(&session, votes.signed(), &options.signed_by(None), env)
                .await
        }
        Kind::Proposal | Kind::StartRequest => {
            Err(Failure::usage(format!("{}: is only a request", first.path.display()))
                .help("submit the notes with which `quorate sign` answers it"))
        }
    }
}

async fn amendment(
    round: &Round<Charter>,
    file: &Source,
    args: &SubmitArgs,
    env: &Env,
) -> CommandResult {
    let options = charter::Submission::of(&args.submission, &args.playbooks);
    let refusal = match Box::pin(charter::submit(round.signed(), &options, None, env)).await {
        Ok(exit) => return Ok(exit),
        Err(refusal) => refusal,
    };
    if round.text().previous.is_none() {
        let found = shell::quorate("apply").option("--out", file.path.display());
        return Err(refusal.help(format!("this is a first charter; `{found}` founds with it")));
    }
    Err(name_missing(refusal, round, file, env).await)
}

async fn order<D: Order>(
    round: &Round<D>,
    file: &Source,
    args: &SubmitArgs,
    env: &Env,
) -> CommandResult {
    match D::submit(round.signed(), &env.session()?, &args.submission.mutation, env).await {
        Ok(exit) => Ok(exit),
        Err(refusal) => Err(name_missing(refusal, round, file, env).await),
    }
}

/// Adds to a refusal who must still sign `file`, if anybody must.
async fn name_missing<D: Document>(
    mut refusal: Failure,
    round: &Round<D>,
    file: &Source,
    env: &Env,
) -> Failure {
    let missing = async {
        let session = env.session().ok().filter(|_| refusal.kind != Exit::NoQuorum)?;
        let charter = session.charter().await.ok().filter(|it| round.text().rests_on(Some(it)))?;
        Round::of(round.signed(), Some(&charter)).ok()?.missing()
    };
    let Some(missing) = missing.await else { return refusal };
    let sign = shell::quorate("sign").argument(file.path.display());
    // The general remedy for such a refusal is about something else.
    refusal.remedy = None;
    refusal.with("missing", missing.count).help(format!("{}: `{sign}`", missing.progress()))
}
