//! `quorate restart`: planned restarts, one member at a time.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_attest::id::{ClusterId, MemberId, Sentence};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::shell;
use quorate_attest::text::Statement as _;
use quorate_ops::clock::now_ms;
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::guide::propose::{loss_param, proposer};
use quorate_ops::guide::vote::approve_own;
use quorate_ops::proposal::restart;
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, sentence};
use quorate_proto::pb::v1::OpenProposalRequest;

use super::wait_for;
use crate::args::Confirmation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::short;

/// Arguments of `restart`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate restart n2 --reason 'new certificate'
  quorate restart --all --reason 'upgrade to 3.5.17' --confirm

Each member is restarted by its own decision, and must pass its stability window before the next.
The command stops at the first member that is refused or fails, and prints how to continue.")]
pub(crate) struct RestartArgs {
    /// Members to restart, in this order
    #[arg(value_name = "MEMBER", required_unless_present = "all", value_delimiter = ',',
        value_parser = parse_member)]
    members: Vec<MemberId>,
    /// Restart every member that is not dead, removed or held; failing ones first
    #[arg(long, conflicts_with = "members")]
    all: bool,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// How long each restart may wait for votes, floors and budgets [default: 1m; if it needs another
    /// operator, 10m and its waits]
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    expires: Option<Duration>,
    /// How long to wait for each outcome beyond that
    #[arg(long, value_name = "SPAN", default_value = "10m", value_parser = parse_span)]
    outcome_timeout: Duration,
    /// The most data that each restart may lose: N, unknown, N+unknown, unrelated or any; more than half
    /// of the operators must then approve [default: none]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option)]
    accept_loss: Option<AcceptedLoss>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn parse_member(word: &str) -> Result<MemberId, String> {
    word.strip_prefix("member:").unwrap_or(word).parse().map_err(|error| format!("{error}"))
}

/// The inputs that all steps share.
struct Rollout<'a> {
    args: &'a RestartArgs,
    env: &'a Env,
    session: Session,
    signer: Signer,
    cluster: ClusterId,
    reason: Sentence,
}

/// Restarts the members in turn, and stops at the first that does not come back.
pub(crate) async fn run(args: RestartArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    let rollout = Rollout {
        args: &args,
        env,
        signer: Signer::of(args.key.as_deref(), &session.context)?,
        cluster: session.cluster(args.cluster.as_ref(), &charter)?,
        reason: sentence("--reason", &args.reason, &charter)?,
        session,
    };
    let members = rollout.members().await?;
    let act = format!("restart {}, one at a time", names(&members));
    let (danger, cluster) = (Danger::Local, rollout.cluster.to_string());
    let question = Question { danger, cluster, act, impact: Vec::new(), answering: None };
    question.settle(&args.confirmation.confirm, None, env)?;
    for (at, member) in members.iter().enumerate() {
        env.printer.say(format!("restarting {member} ({} of {})", at + 1, members.len()));
        let done = Box::pin(rollout.step(member)).await;
        if !matches!(done, Ok(Exit::Ok)) {
            rollout.explain_stop(&members[..at], member, &members[at + 1..]);
            return done;
        }
    }
    env.printer.say(format!("restarted {}", names(&members)));
    Ok(Exit::Ok)
}

fn names(members: &[MemberId]) -> String {
    members.iter().map(MemberId::as_str).collect::<Vec<_>>().join(", ")
}

impl Rollout<'_> {
    /// Returns the members in the order of their restarts. All are checked before the first one stops.
    async fn members(&self) -> Result<Vec<MemberId>, Failure> {
        let skipped =
            |member: &str, why: &str| self.env.printer.say(format!("skipped: {member} {why}"));
        let named = (!self.args.all).then_some(self.args.members.as_slice());
        restart::order(&self.session, &self.cluster, named, skipped).await
    }

    /// Opens and approves the restart of one member, and waits for its outcome.
    async fn step(&self, member: &MemberId) -> CommandResult {
        let Self { args, env, session, signer, .. } = self;
        let mut draft = restart::draft(&self.cluster, member, &self.reason, args.expires)?;
        draft.params.extend(args.accept_loss.map(loss_param).transpose()?);
        // An amendment may have taken effect since the last step.
        let charter = session.charter().await?;
        let proposal = restart::open(draft, &charter, proposer(session)?)?;
        let request = OpenProposalRequest {
            text: proposal.text().into_bytes(),
            request_id: uuid::Uuid::new_v4().to_string(),
            ..OpenProposalRequest::default()
        };
        let mut response = session.client.open_proposal(request).await?;
        approve_own(&proposal, signer, session, &mut response, *env).await?;
        let id = proposal.id().to_string();
        let left_s = proposal.expires.get().saturating_sub(now_ms()).div_ceil(1_000);
        let limit = Duration::from_secs(left_s).saturating_add(args.outcome_timeout);
        let done = wait_for(session, &id, limit, env);
        let exit = done.await?;
        if exit != Exit::Ok {
            let show = shell::quorate("proposal show").argument(short(&id));
            env.printer.say(format!("details: {show}"));
        }
        Ok(exit)
    }

    /// Prints what has been restarted, and the commands that continue.
    fn explain_stop(&self, done: &[MemberId], failed: &MemberId, rest: &[MemberId]) {
        let printer = &self.env.printer;
        let command = |first: Option<&MemberId>| {
            let members = first.into_iter().chain(rest);
            let command = members.fold(shell::quorate("restart"), |all, one| all.argument(one));
            command.option("--cluster", &self.cluster).option("--reason", &self.args.reason)
        };
        let done = if done.is_empty() { "none".to_owned() } else { names(done) };
        printer.say(format!("stopped at {failed}; restarted before it: {done}"));
        printer.say(format!(
            "Check `quorate status` and remove the cause. To retry {failed} and continue:"
        ));
        printer.say(format!("  {}", command(Some(failed))));
        if !rest.is_empty() {
            printer.say(format!("To continue without {failed}:"));
            printer.say(format!("  {}", command(None)));
        }
    }
}
