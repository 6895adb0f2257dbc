//! `quorate view-change`: leads through the view change of a stalled chain.

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::reading::AlarmKind;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_ops::failure::Failure;
use quorate_ops::guide::intent::Intent;
use quorate_ops::guide::limits::Limits;
use quorate_ops::guide::propose::propose;
use quorate_ops::guide::vote::resume;
use quorate_ops::proposal::stall::{HEIGHT_PARAM, Stall, height_of};
use quorate_ops::proposal::step;
use quorate_ops::session::Session;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    self as pb, ClusterReading, DecisionRef, DecisionState, ListProposalsRequest, Proposal,
    ProposalState, ServiceState,
};
use serde::Serialize;

use super::decision;
use super::proposal::guide::{self, Guiding};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};

const KIND: Kind = Kind::ForceViewChange;
/// The most earlier view changes that are read. One stall has at most one for each validator.
const EARLIER_MAX: i32 = 50;

/// Arguments of `view-change`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate view-change
  quorate view-change --cluster chain --confirm
  quorate view-change n3 --height 41 --dry-run

One validator's own agent restarts its consensus, and refuses if that validator has committed. The
observers measure the stall themselves and vote. If a view change is proposed, this approves it. It
is safe to interrupt and to repeat; after an attempt without effect, it tries the next validator.")]
pub(crate) struct ViewChangeArgs {
    /// The validator to restart [default: the agents' best candidate that has not been tried]
    member: Option<String>,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The height of the newest block [default: as the agents report]
    #[arg(long, value_name = "N")]
    height: Option<u64>,
    /// A further parameter of the proposal: KEY=VALUE, or KEY='VALUE MORE'
    #[arg(long = "param", value_name = "KEY=VALUE")]
    params: Vec<String>,
    /// The reason, in any language, up to 1,000 characters [default: the stall and its height]
    #[arg(long, value_name = "SENTENCE")]
    reason: Option<String>,
    #[command(flatten)]
    guiding: Guiding,
}

/// The result where no view change is needed.
#[derive(Serialize)]
struct NotStalled {
    cluster: String,
    summary: String,
}

impl View for NotStalled {
    fn draw(&self, paper: &mut Paper) {
        paper.line(&self.summary);
    }
}

pub(crate) async fn run(args: ViewChangeArgs, env: &Env) -> CommandResult {
    Box::pin(view_change(&args, env)).await.map_err(guide::with_next_step)
}

async fn view_change(args: &ViewChangeArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = guide::cluster(&session, args.cluster.as_ref(), &charter)?;
    let named = args.member.as_ref().map(|it| guide::target_of(it, &charter, &cluster));
    let named = named.transpose()?;
    let reading = guide::reading(&session, &cluster).await?;
    let stall = Stall::of(&session.newest_facts(cluster.as_str(), "").await?, &charter);
    let alarm = reading.agent_alarms.iter().find(|it| it.kind == AlarmKind::Stalled.as_str());
    let newest = reading.members.iter().filter(|it| it.current).filter_map(|it| it.position).max();
    let height = args.height.or(stall.height()).or(newest.filter(|_| alarm.is_some()));
    let is_named = |it: &Proposal| named.as_ref().is_none_or(|named| *named == it.target);
    let is_same = |it: &Proposal| {
        it.state() == ProposalState::Decided
            || is_named(it) && height.is_some() && height_of(it) == height
    };
    if let Some(found) = guide::find(&session, &cluster, KIND, is_same).await? {
        let mut submit = args.guiding.submission();
        submit.limits = Limits::of_params(&args.params)?;
        let exit = Box::pin(resume(&session, &found, &submit, env)).await?;
        return Ok(after(exit, args, &cluster, env));
    }
    let stands = |height: &u64| stall.height() == Some(*height) || newest <= Some(*height);
    let Some(height) = height.filter(stands) else {
        return not_stalled(&cluster, &reading, height.and(newest), env);
    };
    let tried = tried(&session, &cluster, height).await?;
    // An attempt that has worked or done harm is the last, unless the operator names the next.
    let answers = |(proposal, state): &&(Proposal, DecisionState)| {
        *state == DecisionState::Effective
            || is_named(proposal) && (named.is_some() || *state == DecisionState::Harmful)
    };
    if let Some((earlier, _)) = tried.iter().find(answers) {
        let exit = Box::pin(resume(&session, earlier, &args.guiding.submission(), env)).await?;
        return Ok(after(exit, args, &cluster, env));
    }
    alarm.iter().for_each(|alarm| env.printer.explain(&alarm.summary));
    let is_new = |target: &&String| tried.iter().all(|(it, _)| it.target != **target);
    let target = match named.as_ref().or(stall.candidates.iter().find(is_new)) {
        Some(target) => target.clone(),
        None => {
            let why = format!("the agents of {cluster} name no validator that is left to try");
            let typed = args.guiding.ask(&why, "Which one is to be restarted?", &["MEMBER"])?;
            guide::target_of(&typed, &charter, &cluster)?
        }
    };
    let place = (&charter, &cluster, target);
    let exit = Box::pin(open(args, &session, place, (&stall, height), env)).await?;
    Ok(after(exit, args, &cluster, env))
}

/// Opens the view change, as a step of the pinned playbook if that is due.
async fn open(
    args: &ViewChangeArgs,
    session: &Session,
    (charter, cluster, target): (&Charter, &ClusterId, String),
    (stall, height): (&Stall, u64),
    env: &Env,
) -> CommandResult {
    let playbook = step::first_due(session, charter, (cluster, target.as_str()), KIND).await?;
    let reason = args.reason.clone().unwrap_or_else(|| format!("stalled at height {height}"));
    let is_typed = |key: &str| args.params.iter().any(|it| it.split('=').next() == Some(key));
    let mut params = stall.params.clone();
    params.insert(HEIGHT_PARAM.to_owned(), height.to_string());
    params.retain(|key, _| !is_typed(key));
    let params = params.iter().map(|(key, value)| format!("{key}={value}"));
    let mut intent = Intent::new(KIND, target, cluster, &reason);
    intent.params.extend(params.chain(args.params.iter().cloned()));
    intent.rung.step = playbook.as_ref().map(|_| "1".to_owned());
    intent.rung.pinned = playbook;
    propose(intent, &args.guiding.submission(), env).await
}

/// Lists the view changes that were carried out at `height`, each with its outcome.
async fn tried(
    session: &Session,
    cluster: &ClusterId,
    height: u64,
) -> Result<Vec<(Proposal, DecisionState)>, Failure> {
    use DecisionState::{Effective, Harmful, Ineffective};
    let request = ListProposalsRequest {
        page_size: EARLIER_MAX,
        cluster: cluster.to_string(),
        states: vec![ProposalState::Decided.into()],
        kind: KIND.to_string(),
        consistency: session.consistency,
        ..ListProposalsRequest::default()
    };
    let decided = session.client.list_proposals(request).await?.proposals;
    let mut tried = Vec::new();
    for proposal in decided.into_iter().filter(|it| height_of(it) == Some(height)) {
        let of = DecisionRef { cluster: cluster.to_string(), number: proposal.decision_number };
        let state = decision::one(session, of, pb::View::Basic).await?.state();
        if matches!(state, Effective | Ineffective | Harmful) {
            tried.push((proposal, state));
        }
    }
    Ok(tried)
}

/// Reports that no view change is due. `reached` is the height, if it is past that of the stall.
fn not_stalled(
    cluster: &ClusterId,
    reading: &ClusterReading,
    reached: Option<u64>,
    env: &Env,
) -> CommandResult {
    let verdict = reading.verdict.clone().unwrap_or_default();
    let by_hand = shell::quorate("view-change").argument("MEMBER").option("--cluster", cluster);
    let by_hand = format!("`{}`", by_hand.option("--height", "N"));
    let serves = matches!(verdict.state(), ServiceState::Serving | ServiceState::Degraded);
    let summary = match reached {
        Some(height) => format!("{cluster} has reached height {height}: the stall is over."),
        None if serves => {
            format!("The agents of {cluster} see no stall. If there is one, name it: {by_hand}")
        }
        None => {
            let why = format!("the agents of {cluster} report no stalled height");
            let failure = Failure::known(ErrorCode::ExpectationFailed, why).with("field", "height");
            let help = format!("`quorate status` names the next step; or name it with {by_hand}");
            return Err(failure.help(help));
        }
    };
    env.succeed(&NotStalled { cluster: cluster.to_string(), summary })
}

/// Names the next step after a view change that was not effective.
fn after(exit: Exit, args: &ViewChangeArgs, cluster: &ClusterId, env: &Env) -> Exit {
    if exit != Exit::Ok && !args.guiding.dry_run {
        let next = shell::quorate("view-change").option("--cluster", cluster);
        env.printer.explain(format!(
            "If it did harm, repair that first. If the chain is only still stalled, `{next}` tries \
             the next validator."
        ));
    }
    exit
}
