//! `quorate action`: re-issues or abandons a stuck remediation.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::ClusterId;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement;
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::guide::propose::proposer;
use quorate_ops::proposal::{Draft, open_draft};
use quorate_ops::signing::sentence;
use quorate_proto::pb::v1::{DecisionRef, OpenProposalRequest, ReissueActionRequest};

use super::{decision, proposal};
use crate::args::Submission;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::next_votes;

/// Subcommands of `action`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Re-issue a stuck decision to the same executors, under the next fencing token
    #[command(after_help = "\
Examples:
  quorate action reissue 1 --dry-run
  quorate action reissue shop/1 --confirm --wait

Use it when an executor returns after an outage. The executor resumes what its journal records as
started, and starts nothing new. If it will not return, use `quorate action abandon`.")]
    Reissue(ReissueArgs),
    /// Propose to abandon a decision whose executor is lost; most operators must approve
    #[command(after_help = "\
Examples:
  quorate action abandon 1 --stopped 'power-off:rack7' --reason 'n4 burnt down' --confirm=shop
  quorate action abandon shop/1 --stopped 'disk-removed' --reason 'agent lost' --dry-run

By approving, the operators attest that the executor has stopped. `--stopped` records how.")]
    Abandon(AbandonArgs),
}

/// Arguments of `action reissue`.
#[derive(Debug, Args)]
pub(crate) struct ReissueArgs {
    /// NUMBER, CLUSTER/NUMBER, or the fencing token INCARNATION.NUMBER
    decision: String,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    #[command(flatten)]
    submit: Submission,
}

/// Arguments of `action abandon`.
#[derive(Debug, Args)]
pub(crate) struct AbandonArgs {
    /// NUMBER, CLUSTER/NUMBER, or the fencing token INCARNATION.NUMBER
    decision: String,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// How the executor was stopped, in one word
    #[arg(long, value_name = "WORD")]
    stopped: String,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    #[command(flatten)]
    submit: Submission,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Reissue(args) => reissue(args, env).await,
        Verb::Abandon(args) => abandon(args, env).await,
    }
}

/// Asks `question`, unless the flags answer it.
fn settle(question: &Question, submit: &Submission, env: &Env) -> Result<(), Failure> {
    question.settle(&submit.confirmation.confirm, submit.expect.expect_answering, env).map(drop)
}

async fn reissue(args: ReissueArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let of = decision::named(&session, &args.decision, args.cluster.as_ref()).await?;
    if !args.submit.mutation.dry_run {
        let act = format!("re-issue decision {}/{}", of.cluster, of.number);
        let impact = vec!["executors   unchanged; each resumes from its own journal".to_owned()];
        let question = Question::new(Danger::Cluster, &of.cluster, act, impact);
        settle(&question, &args.submit, env)?;
    }
    let cluster = of.cluster.clone();
    let response = session
        .client
        .reissue_action(ReissueActionRequest {
            decision: Some(of),
            validate_only: args.submit.mutation.dry_run,
            request_id: args.submit.mutation.request_id(),
            expect: Some(args.submit.expectations()),
        })
        .await?;
    env.printer.print(&response)?;
    match args.submit.wait.span().filter(|_| !args.submit.mutation.dry_run) {
        Some(limit) => {
            let of = DecisionRef { cluster, number: response.number };
            proposal::wait_for_outcome(&session, of, limit, env).await
        }
        None => Ok(Exit::Ok),
    }
}

async fn abandon(args: AbandonArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    let of = decision::named(&session, &args.decision, args.cluster.as_ref()).await?;
    let proposer = proposer(&session)?;
    let word = |flag: &str, text: &str| {
        text.parse().map_err(|error| Failure::usage(format!("{flag} {text}: {error}")))
    };
    let stopped = "stopped".parse().map_err(|_| Failure::usage("invalid parameter key"))?;
    let cluster =
        ClusterId::new(of.cluster.as_str()).map_err(|error| Failure::usage(error.to_string()))?;
    let target = word("decision", &format!("decision:{}", of.number))?;
    let reason = sentence("--reason", &args.reason, &charter)?;
    let mut draft = Draft::new(Kind::Abandon, target, cluster.clone(), reason);
    draft.params = vec![Param::new(stopped, word("--stopped", &args.stopped)?)];
    draft.expires = Some(Duration::from_hours(1));
    let statement = open_draft(draft, &charter, proposer)?;
    if !args.submit.mutation.dry_run {
        let act = format!("abandon decision {}/{}", of.cluster, of.number);
        let impact = vec![
            format!("frees       the slot of {}, so another action can start", of.cluster),
            format!("stopped     {} (attested by you)", args.stopped),
        ];
        let question = Question::new(Danger::Irreversible, &cluster, act, impact);
        settle(&question, &args.submit, env)?;
    }
    let response = session
        .client
        .open_proposal(OpenProposalRequest {
            text: statement.text().into_bytes(),
            validate_only: args.submit.mutation.dry_run,
            request_id: args.submit.mutation.request_id(),
            expect: Some(args.submit.expectations()),
        })
        .await?;
    env.printer.print(&response)?;
    let Some(opened) = response.proposal.filter(|_| !args.submit.mutation.dry_run) else {
        return Ok(Exit::Ok);
    };
    for line in next_votes(&opened, &session.context.contexts) {
        env.printer.say(line);
    }
    match args.submit.wait.span() {
        Some(limit) => proposal::wait_for(&session, &opened.id, limit, env).await,
        None => Ok(Exit::Ok),
    }
}
