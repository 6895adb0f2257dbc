//! `quorate proposal`: creates, shows, withdraws and vetoes proposals.

pub(super) mod guide;
mod list;
pub(super) mod restart;
mod stage;
mod wait;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::{ClusterId, IncidentId, MemberId, Sentence};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Veto;
use quorate_ops::failure::Failure;
use quorate_ops::guide::intent::{Intent, Rejoin, Rung};
use quorate_ops::guide::propose::propose;
use quorate_ops::guide::tally::is_undecided;
use quorate_ops::proposal::declare::DeclareOptions;
use quorate_ops::proposal::{abstentions, resolve, successor};
use quorate_ops::session::Session;
use quorate_ops::signing::{self, Signer};
use quorate_proto::client::request_id;
use quorate_proto::pb::v1::{
    GetProposalRequest, ListOverridesRequest, Override, Proposal, ProposalState,
    VetoProposalRequest, VetoProposalResponse, View,
};

use crate::args::{Mutation, Submission};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::proposal::ProposalPage;
use crate::view::short;

pub(super) use wait::{wait_for, wait_for_outcome};

/// Subcommands of `proposal`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Open a proposal, or preview its effect with --dry-run
    #[command(after_help = "\
Examples:
  quorate proposal create restart member:n4 --reason 'does not answer' --dry-run
  quorate proposal create ban-peer member:n5 --param ttl-ms=600000 --reason 'lies' --confirm
  quorate proposal create rejoin member:n2 --reason 'new host' --approve
  quorate proposal create declare-dead --survivor n1 --dead n2=attest:burnt --reason 'rack 7' --approve")]
    Create(Box<CreateArgs>),
    /// List proposals, newest first
    #[command(after_help = "\
Examples:
  quorate proposal list
  quorate proposal list --state approved -o jsonl")]
    List(list::ListArgs),
    /// Show a proposal, its votes, its overrides and what it is waiting for
    #[command(after_help = "\
Examples:
  quorate proposal show 9f3c41
  quorate proposal show 9f3c41 --text > p.txt")]
    Show(ShowArgs),
    /// Withdraw a proposal that you opened
    #[command(after_help = "\
Examples:
  quorate proposal withdraw 9f3c41 --reason 'n4 came back'
  quorate proposal withdraw 9f3c41 --reason 'wrong member' --key ana.pem")]
    Withdraw(EndArgs),
    /// Veto a proposal as an operator, up to the end of its veto window
    #[command(after_help = "\
Examples:
  quorate proposal veto 9f3c41 --reason 'planned maintenance until noon'
  quorate proposal veto 9f3c41 --reason 'not now' --key ana.pem")]
    Veto(EndArgs),
}

/// Arguments of `proposal create`.
#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The kind of remediation, such as restart, ban-peer, declare-dead or rejoin
    #[arg(value_parser = parse_kind)]
    kind: Kind,
    /// The target, such as member:n4 [default for declare-dead: the whole cluster]
    #[arg(required_unless_present = "survivor")]
    target: Option<String>,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// The incident that this proposal belongs to; one incident's playbook steps share a budget unit
    /// [default: KIND-TIME]
    #[arg(long, value_name = "NAME")]
    incident: Option<IncidentId>,
    /// A parameter: KEY=VALUE, or KEY='VALUE MORE'
    #[arg(long = "param", value_name = "KEY=VALUE")]
    params: Vec<String>,
    #[command(flatten)]
    declare: DeclareArgs,
    #[command(flatten)]
    rung: RungArgs,
    #[command(flatten)]
    rejoin: RejoinArgs,
    /// Agents that execute it [default: the target's or survivor's own, or all others for a ban]
    #[arg(long = "executor", value_name = "AGENT")]
    executors: Vec<String>,
    /// Digests of evidence, sha256:…
    #[arg(long, value_name = "DIGEST")]
    evidence: Vec<String>,
    /// How long it may stay undecided [default: the deadline of the playbook's step, else 10m and its waits]
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    expires: Option<Duration>,
    /// The most data that the action may lose, in its system's unit: N, unknown, N+unknown, unrelated or any
    /// [default: what the dry run finds for an irreversible kind; no known loss for failover,
    /// activate-region, resync and wipe-member; otherwise none]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option)]
    accept_loss: Option<AcceptedLoss>,
    /// Also cast your own approving vote
    #[arg(long)]
    approve: bool,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE", requires = "approve")]
    key: Option<PathBuf>,
    #[command(flatten)]
    submit: Submission,
}

/// The survivor, the dead members and the fenced ones. Together they must cover the whole cluster.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DeclareArgs {
    /// The member that will restart as a single-node cluster
    #[arg(long, value_name = "MEMBER", help_heading = "Declaration")]
    survivor: Option<MemberId>,
    /// A dead member, and the evidence that it has stopped: attest:TEXT, stop (its agent's current
    /// signed stop), stop:DIGEST, proof (an agent's current fencing proof) or proof:DIGEST. With
    /// attest:stays-off, its host stays powered off until the survivor has started, which does not wait for it
    #[arg(long, value_name = "MEMBER=HOW", requires = "survivor", help_heading = "Declaration")]
    dead: Vec<String>,
    /// A live member other than the survivor, and how it was stopped. With stop:decided, its agent stops it
    /// after the vote. Add --param return=MEMBER to bring it back by the same vote, with its data set aside
    #[arg(long, value_name = "MEMBER=HOW", requires = "survivor", help_heading = "Declaration")]
    fenced: Vec<String>,
    /// The disk identity of a dead or fenced member, if it is known
    #[arg(long, value_name = "MEMBER=DIGEST", requires = "survivor", help_heading = "Declaration")]
    disk: Vec<String>,
}

/// The word that stands for `readmit` with `method join`.
const REJOIN: &str = "rejoin";

/// The place of a member that comes back.
#[derive(Debug, Args)]
pub(crate) struct RejoinArgs {
    /// For rejoin and readmit: the host it comes back on [default: as its agent reports]
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// For rejoin and readmit: its empty data directory [default: as its agent reports]
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    /// Set when the kind was typed as `rejoin`.
    #[arg(long, hide = true, default_value_if("kind", REJOIN, "true"))]
    join: bool,
}

/// The step of a playbook.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RungArgs {
    /// Open it as a step of this playbook, which the charter must pin
    #[arg(long, value_name = "FILE", help_heading = "Playbook")]
    playbook: Option<PathBuf>,
    /// The step, by name or number [default: the only one of this kind]
    #[arg(long, value_name = "STEP", requires = "playbook", help_heading = "Playbook")]
    step: Option<String>,
}

fn parse_kind(word: &str) -> Result<Kind, String> {
    if word == REJOIN {
        return Ok(Kind::Readmit);
    }
    let known = || Kind::ALL.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", ");
    word.parse().map_err(|_| format!("the kinds are {}, {REJOIN}", known()))
}

/// Arguments of `proposal show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The proposal id, or a prefix of it
    id: String,
    /// Print only the exact text that voters sign
    #[arg(long)]
    text: bool,
}

/// Arguments of `proposal withdraw` and `proposal veto`.
#[derive(Debug, Args)]
pub(crate) struct EndArgs {
    /// The proposal id, or a prefix of it
    id: String,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Create(args) => create(*args, env).await,
        Verb::List(args) => list::run(&args, env).await,
        Verb::Show(args) => show(&args, env).await,
        Verb::Withdraw(args) | Verb::Veto(args) => end(&args, env).await,
    }
}

async fn create(args: CreateArgs, env: &Env) -> CommandResult {
    let RejoinArgs { host, directory, join } = args.rejoin;
    let DeclareArgs { survivor, dead, fenced, disk } = args.declare;
    let intent = Intent {
        kind: args.kind,
        target: args.target,
        cluster: args.cluster,
        reason: args.reason,
        incident: args.incident,
        params: args.params,
        executors: args.executors,
        evidence: args.evidence,
        expires: args.expires,
        accept_loss: args.accept_loss,
        approve: args.approve,
        declare: DeclareOptions { survivor, dead, fenced, disk },
        rejoin: Rejoin { host, directory, join },
        rung: Rung { playbook: args.rung.playbook, pinned: None, step: args.rung.step },
    };
    propose(intent, &args.submit.signed_by(args.key), env).await
}

async fn show(args: &ShowArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let id = resolve(&session, &args.id).await?;
    let response = session
        .client
        .get_proposal(GetProposalRequest {
            id: id.clone(),
            consistency: session.consistency,
            view: View::Full.into(),
        })
        .await?;
    if args.text {
        let text = response.proposal.unwrap_or_default().text;
        env.printer.document(&text)?;
    } else {
        let overrides = overrides_in_force(&session, id, env).await;
        env.printer.print(&ProposalPage { answer: &response, overrides })?;
        if let Some(proposal) = &response.proposal {
            for line in crate::view::next_votes(proposal, &session.context.contexts) {
                env.printer.say(line);
            }
            explain(proposal, &session, env).await?;
        }
    }
    Ok(Exit::Ok)
}

/// Returns the overrides of one proposal, or with an empty id of all. A failed call is only a warning.
pub(super) async fn overrides_in_force(
    session: &Session,
    proposal_id: String,
    env: &Env,
) -> Vec<Override> {
    let request = ListOverridesRequest { proposal_id, consistency: session.consistency };
    let answer = Box::pin(session.client.list_overrides(request)).await;
    answer.map(|answer| answer.overrides).unwrap_or_else(|error| {
        env.printer.say(format!("warning: overrides are not shown: {error}"));
        Vec::new()
    })
}

/// Prints why observers have not voted on an open proposal, or which proposal has superseded it.
async fn explain(proposal: &Proposal, session: &Session, env: &Env) -> Result<(), Failure> {
    if proposal.state() == ProposalState::Superseded {
        let successor = successor::Successor::of(session, &proposal.id).await?;
        successor.iter().for_each(|successor| env.printer.say(successor.describe()));
    }
    abstentions(proposal, session).await?.iter().for_each(|line| env.printer.say(line));
    Ok(())
}

/// Vetoes or withdraws a proposal. Both use the same statement; the signer's role tells them apart.
async fn end(args: &EndArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let signer = Signer::of(args.key.as_deref(), &session.context)?;
    let id = resolve(&session, &args.id).await?;
    // An objection to a proposal is one to its successor too.
    let proposal = successor::newest(&session, id, |it| env.printer.explain(it.describe())).await?;
    // A veto is urgent, so the charter's version is fetched only for a long reason.
    let mut reason = signing::reason("--reason", &args.reason)?;
    if reason.as_str().len() > Sentence::BYTES_MAX {
        reason = signing::sentence("--reason", &args.reason, &session.charter().await?)?;
    }
    let veto: Signed<Veto> = signer.sign(Veto {
        origin: proposal.origin.clone(),
        epoch: proposal.epoch,
        proposal: proposal.id(),
        reason,
    })?;
    let request = VetoProposalRequest {
        note: veto.to_bytes(),
        validate_only: args.mutation.dry_run,
        request_id: args.mutation.request_id(),
    };
    let mut response = send_veto(&session, request, env).await?;
    // With parties, the veto binds once enough of them have signed the same text.
    let is_open = |it: &VetoProposalResponse| it.proposal.as_ref().is_some_and(is_undecided);
    if is_open(&response) && !args.mutation.dry_run && session.charter().await?.has_parties() {
        let note = signer.sign(veto.statement.joint())?.to_bytes();
        let joint = VetoProposalRequest { note, validate_only: false, request_id: request_id() };
        response = session.client.veto_proposal(joint).await?;
        if is_open(&response) {
            let veto = shell::quorate("proposal veto").argument(short(&proposal.id().to_string()));
            env.printer.explain(format!(
                "the veto is recorded, but does not bind yet; other parties add theirs with `{}`",
                veto.option("--reason", "WHY")
            ));
        }
    }
    env.succeed(&response)
}

/// Sends the veto to every coordinator. One that holds it refuses to cosign, whatever the leader
/// does.
async fn send_veto(
    session: &Session,
    request: VetoProposalRequest,
    env: &Env,
) -> Result<VetoProposalResponse, Failure> {
    if request.validate_only {
        return Ok(session.client.veto_proposal(request).await?);
    }
    let everywhere = session.client.clone().with_deadline(Duration::from_secs(3));
    let answers = everywhere.veto_everywhere(request.clone()).await;
    let (mut held, mut ended) = (0, None);
    for (_, answer) in answers {
        if let Ok(response) = answer {
            held += 1;
            if response.proposal.is_some() {
                ended = Some(response);
            }
        }
    }
    if held > 0 {
        let all = session.context.endpoints.len().max(held);
        env.printer.say(format!("received by {held} of {all} coordinators"));
    }
    match ended {
        Some(response) => Ok(response),
        // No coordinator has ended it yet. The leader does so now, or explains why not.
        None => Ok(session.client.veto_proposal(request).await?),
    }
}
