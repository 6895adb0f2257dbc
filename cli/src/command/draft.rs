//! `quorate draft`: the drafts that alerts open.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::shell;
use quorate_attest::vote::VoteChoice;
use quorate_node::playbook::Playbook;
use quorate_ops::draft;
use quorate_ops::guide::confirm::not_staying_off;
use quorate_ops::guide::intent::Intent;
use quorate_ops::guide::limits::Limits;
use quorate_ops::guide::propose::propose;
use quorate_ops::guide::vote;
use quorate_ops::proposal::{fetch, former};
use quorate_ops::session::Session;
use quorate_proto::pb::v1::{DismissDraftRequest, Draft, DraftState, ListDraftsRequest};

use super::proposal;
use crate::args::{Proposing, Submission};
use crate::confirm::can_ask;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::short;

/// Subcommands of `draft`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the open drafts, or show one with its alert
    #[command(after_help = "\
Examples:
  quorate draft list
  quorate draft list 5c1e07 -o json")]
    List {
        /// A draft's id, or a prefix of it
        id: Option<String>,
    },
    /// Propose the step of a draft's playbook that is due, and vote for it
    #[command(after_help = "\
Examples:
  quorate draft approve 5c1e07
  quorate draft approve 5c1e07 --dry-run
  quorate draft approve 5c1e07 --playbook s36.toml --param height=7 --wait

If that step is already proposed, this votes on it. If it is running or has worked, nothing is done.
On a terminal it asks first; elsewhere only an irreversible step needs --confirm.")]
    Approve(Box<ApproveArgs>),
    /// Close a draft until a new alert arrives for it
    #[command(after_help = "\
Examples:
  quorate draft dismiss 5c1e07
  quorate draft dismiss 5c1e07 -o json")]
    Dismiss(IdArgs),
}

/// Arguments of `draft dismiss`.
#[derive(Debug, Args)]
pub(crate) struct IdArgs {
    /// The draft's id, or a prefix of it
    id: String,
}

/// Arguments of `draft approve`.
#[derive(Debug, Args)]
#[command(
    mut_arg("params", |it| it.help("A parameter that the step needs: KEY=VALUE")),
    mut_arg("reason", |it| it.help(
        "The reason, in any language, up to 1,000 characters [default: the alert's summary]"
    ))
)]
pub(crate) struct ApproveArgs {
    /// The draft's id, or a prefix of it
    id: String,
    /// The pinned playbook [default: a shipped one, or a copy beside the client's configuration]
    #[arg(long, value_name = "FILE")]
    playbook: Option<PathBuf>,
    /// The most data that the step may lose: N, unknown, N+unknown, unrelated or any [default: as for
    /// `proposal create`]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option)]
    accept_loss: Option<AcceptedLoss>,
    #[command(flatten)]
    proposing: Proposing,
    #[command(flatten)]
    submit: Submission,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    match verb {
        Verb::List { id: None } => {
            let request = ListDraftsRequest { consistency: session.consistency };
            env.printer.print(&session.client.list_drafts(request).await?)?;
        }
        Verb::List { id: Some(id) } => env.printer.print(&draft::find(&session, &id).await?)?,
        Verb::Dismiss(args) => {
            let id = draft::find(&session, &args.id).await?.id;
            let request = DismissDraftRequest { id, ..DismissDraftRequest::default() };
            env.printer.print(&session.client.dismiss_draft(request).await?)?;
        }
        Verb::Approve(args) => return Box::pin(approve(*args, &session, env)).await,
    }
    Ok(Exit::Ok)
}

async fn approve(args: ApproveArgs, session: &Session, env: &Env) -> CommandResult {
    let found = draft::find(session, &args.id).await?;
    if matches!(found.state(), DraftState::Running | DraftState::Done) {
        let show = shell::quorate("proposal show").argument(short(&found.proposal_id));
        env.printer
            .explain(format!("nothing to approve: its step is already decided; see `{show}`"));
        return match args.submit.wait.span() {
            Some(limit) => proposal::wait_for(session, &found.proposal_id, limit, env).await,
            None => env.printer.print(&found).map(|()| Exit::Ok),
        };
    }
    let charter = session.charter().await?;
    let playbook = draft::playbook_of(&found, args.playbook.as_deref(), session, &charter)?;
    if found.state() == DraftState::Proposed {
        let (open, _) = fetch(session, &found.proposal_id).await?;
        draft::check_answers(&found, &playbook, &open)?;
        let staying = former::staying_off(&open);
        if !staying.is_empty() {
            let vote = shell::quorate("vote approve").argument(open.id()).flag("--stays-off");
            let act = "`quorate vote approve` of this draft's proposal";
            return Err(not_staying_off(act, &staying, "--stays-off").help(vote));
        }
        env.printer.explain(format!("{} {} is already proposed; voting", open.kind, open.target));
        // A retry's request id may be that of the opening. A vote needs none: it counts once.
        let mut submit = args.submit.signed_by(args.proposing.key);
        submit.request_id = None;
        submit.limits = Limits::of_params(&args.proposing.params)?;
        submit.limits.accept_loss = args.accept_loss;
        let cast = vote::cast(&found.proposal_id, VoteChoice::Approve, true, &submit, env);
        return Box::pin(cast).await;
    }
    Box::pin(propose_step(args, &found, playbook, session, env)).await
}

/// Proposes and approves the step that is due.
async fn propose_step(
    args: ApproveArgs,
    found: &Draft,
    playbook: Playbook,
    session: &Session,
    env: &Env,
) -> CommandResult {
    let step = draft::due_step(found, &playbook, session).await?;
    let reason = args
        .proposing
        .reason
        .unwrap_or_else(|| format!("draft {}: {}", short(&found.id), found.summary));
    let cluster = draft::cluster_of(found)?;
    let mut intent = Intent::new(step.kind, found.target.clone(), &cluster, &reason);
    if step.kind == Kind::DeclareDead {
        intent.declare(&Box::pin(draft::declaration(found, session)).await?, false);
    }
    (intent.params, intent.accept_loss) = (args.proposing.params, args.accept_loss);
    let mut submit = args.submit.signed_by(args.proposing.key);
    // As with `vote approve`, a script need not confirm what can be undone.
    if !can_ask() && step.kind.class() != Class::Irreversible {
        submit.confirm.get_or_insert(None);
    }
    intent.rung.step = Some(step.name.to_string());
    intent.rung.pinned = Some(playbook);
    propose(intent, &submit, env).await
}
