//! Asks the coordinators for the state of one cluster. Every call that a plan needs is made here.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::id::{ClusterId, MemberId, Origin};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::CosignTime;
use quorate_attest::number::{FencingToken, LeafIndex};
use quorate_attest::position::Position;
use quorate_attest::reading::{Cause, ClusterReadings, ReadingNote};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_proto::client::Route;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    AgentState, ClusterReading, ClusterStatus, Decision, DecisionRef, GetDecisionRequest,
    GetStatusRequest, GetStatusResponse, ListDecisionsRequest, ListProposalsRequest,
    ListReadingsRequest, Proposal, ProposalState, View,
};
use quorate_proto::planner::{Answers, ClusterState, Renderer, System, VerifiedLog, last_readings};
use quorate_systems as systems;

use super::restriction::restrictions;
use crate::audit::export_to;
use crate::failure::exit::Exit;
use crate::failure::{Failure, chain};
use crate::session::Session;
use crate::{admission, proposal};

/// A coordinator that was last known to be current longer ago is out of touch with the leader.
pub(crate) const AGE_MAX_SECONDS: i64 = 10;
/// The most declarations that are searched for survivors that have failed.
const DECLARATIONS_READ: i32 = 8;

/// Reads the whole state of the cluster `name`, for a command that acts on it.
///
/// # Errors
/// The coordinators have no quorum, or know no such cluster.
pub async fn state(
    session: &Session,
    charter: &Charter,
    name: &ClusterId,
) -> Result<ClusterState, Failure> {
    let unknown = || {
        let names = Vec::from_iter(charter.cluster.iter().map(|line| line.name.as_str()));
        Failure::known(ErrorCode::UnknownTarget, format!("no cluster is named {name}"))
            .help(format!("name one of these: {}", names.join(", ")))
    };
    charter.cluster(name).ok_or_else(unknown)?;
    // Proposals before the slot: one that is decided in between is then seen twice, not missed.
    let proposals = undecided(session, name.as_str(), View::Full).await?;
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    let status = session.client.get_status(request).await?;
    let cluster = status.clusters.iter().find(|it| it.name == name.as_str()).ok_or_else(unknown)?;
    let listed = session.client.cluster_readings().await?;
    let mut answers = Box::new(overview(session, &status, cluster, &listed).await?);
    answers.proposals = proposals;
    answers.charter = Some(charter.clone());
    answers.running = Box::pin(running(session, cluster)).await?;
    answers.replaced = Box::pin(replaced(session, charter, cluster)).await?;
    Box::pin(complete(session, &listed, answers)).await
}

/// Reads the rest of the state of `cluster`, for a caller that shows `status` and the verdicts in
/// `listed`. For a cluster that needs no plan it makes only two calls, and leaves the other answers out.
pub(crate) async fn shown_state(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
) -> Result<ClusterState, Failure> {
    let mut answers = Box::new(overview(session, status, cluster, listed).await?);
    let state = Box::new(classify(Answers::clone(&answers))?);
    // The facts name the candidates for a view change.
    if state.is_untroubled() && state.verdict.cause != Cause::Stalled.as_str() {
        return Ok(*state);
    }
    // Proposals before decisions, for the same reason as in `state`.
    answers.proposals = undecided(session, &cluster.name, View::Basic).await?;
    // Coordinators without a quorum may not answer, and then decide nothing anyway.
    answers.charter = session.charter().await.ok();
    Box::pin(complete(session, listed, answers)).await
}

/// Returns the renderer for the caller of `session`, whose `--context` is `context`.
pub(crate) fn renderer(session: &Session, state: &ClusterState, context: Option<&str>) -> Renderer {
    let mut renderer = Renderer::new(state);
    renderer.context = context.map(str::to_owned);
    renderer.contexts.clone_from(&session.context.contexts);
    renderer
}

/// Downloads and verifies the log. It changes only with a decision or its outcome.
pub(crate) async fn log(session: &Session, cluster: &ClusterId) -> Result<VerifiedLog, Failure> {
    let invalid = |error: &dyn std::error::Error| Failure::unverified(chain(error));
    let mut verifier = ExportVerifier::new(Root::OwnCharter);
    let mut declared = LeafIndex::MIN;
    let mut note = |index: LeafIndex, leaf: &CanonicalLeaf| {
        if let Leaf::Decision(decision) = &**leaf
            && decision.cluster == *cluster
            && Declaration::declares(&decision.proposal)
        {
            declared = index;
        }
    };
    let mut push = |bytes: &[u8]| verifier.push(bytes, &mut note).map_err(|it| invalid(&it));
    export_to(session, &mut push).await?;
    let history = verifier.finish(CosignTime::MAX).map_err(|it| invalid(&it))?.history;
    Ok(VerifiedLog::new(history, declared))
}

/// Returns the ways of recovery of the system that `adapter` guards.
pub fn system(adapter: &str) -> System {
    let (profile, declaration) = (systems::profile(adapter), systems::declaration(adapter));
    System {
        rejoins: declaration.is_some(),
        needs_running_survivor: declaration.is_some_and(|it| it.needs_running_survivor),
        keeps_old_data: declaration.is_some_and(|it| it.rejoins),
        reads_on_request: adapter == systems::system_file::NAME,
        relists: adapter == systems::system_file::NAME,
        fails_over: profile.and_then(|it| it.template.as_ref()).is_some_and(|it| it.fails_over),
        is_chain: profile.is_some_and(|profile| profile.is_chain),
        start_advice: profile.and_then(|profile| profile.start_advice),
    }
}

fn classify(answers: Answers) -> Result<ClusterState, Failure> {
    ClusterState::new(answers)
        .map_err(|why| Failure::unverified(format!("the coordinator sent an invalid {why}")))
}

/// Returns the answers that tell whether the cluster is in trouble.
async fn overview(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
) -> Result<Answers, Failure> {
    let readings = readings(session, cluster).await?;
    let mut answers = Answers::new(cluster.clone(), readings, system(&cluster.adapter));
    if let Some(own) = listed.iter().find(|it| it.cluster == cluster.name) {
        answers.verdict.clone_from(&own.verdict);
        answers.restricted.extend(own.bans.iter().map(|ban| ban.target.clone()));
    }
    let age = status.read.as_ref().and_then(|read| read.age).map_or(0, |age| age.seconds);
    answers.has_leader = status.leader_id != 0 && age <= AGE_MAX_SECONDS;
    answers.incarnation = status.origin.parse::<Origin>().ok().map(|origin| origin.incarnation);
    answers.has_other_clusters = status.clusters.len() > 1;
    Ok(answers)
}

/// Adds the facts, the declarations and the restrictions.
async fn complete(
    session: &Session,
    listed: &[ClusterReading],
    mut answers: Box<Answers>,
) -> Result<ClusterState, Failure> {
    answers.facts = session.newest_facts(&answers.status.name, "").await?;
    answers.declarations = declarations(session, &answers.status).await?;
    let restrictions = restrictions(listed, None);
    let name = answers.status.name.clone();
    for restriction in restrictions.iter().flatten().filter(|it| it.cluster == name) {
        answers.restrict(&restriction.target, restriction.state);
    }
    let state = classify(*answers)?;
    // Other plans can do without restrictions: at worst they advise a start that the gate refuses.
    if state.answers.system.fails_over || state.has_idle_reading() {
        restrictions?;
    }
    Ok(state)
}

pub(crate) async fn undecided(
    session: &Session,
    cluster: &str,
    view: View,
) -> Result<Vec<Proposal>, Failure> {
    let request = ListProposalsRequest {
        cluster: cluster.to_owned(),
        states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
        consistency: session.consistency,
        view: view.into(),
        ..Default::default()
    };
    Ok(proposal::list(session, request, usize::MAX).await?.proposals)
}

/// Returns the proposal whose decision holds the slot.
async fn running(session: &Session, cluster: &ClusterStatus) -> Result<Option<Proposal>, Failure> {
    let in_slot = cluster.action.as_ref().and_then(|action| action.decision.as_ref());
    let Some(decision) = in_slot else { return Ok(None) };
    match proposal::fetch(session, &decision.proposal_id).await {
        // A recovery of the coordinators keeps decisions, but not their proposals.
        Err(failure) if failure.reason == ErrorCode::UnknownProposal.reason() => Ok(None),
        fetched => Ok(Some(fetched?.1)),
    }
}

/// Returns the newest `declare-dead` decisions, newest first.
pub(crate) async fn declarations(
    session: &Session,
    cluster: &ClusterStatus,
) -> Result<Vec<Decision>, Failure> {
    let mut request = ListDecisionsRequest {
        page_size: DECLARATIONS_READ,
        cluster: cluster.name.clone(),
        kind: Kind::DeclareDead.to_string(),
        consistency: session.consistency,
        view: View::Full.into(),
        ..Default::default()
    };
    // One page searches a bounded part of the log. A cluster with a survivor has a declaration.
    loop {
        let page = session.client.list_decisions(request.clone()).await?;
        let is_last = page.next_page_token.is_empty() || cluster.survivor.is_empty();
        if !page.decisions.is_empty() || is_last {
            return Ok(page.decisions);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns each member's last reading, unverified like the positions in the status.
async fn readings(session: &Session, cluster: &ClusterStatus) -> Result<ClusterReadings, Failure> {
    let request = ListReadingsRequest { cluster: cluster.name.clone() };
    let listed = session.client.list_readings(Route::Any, request).await.unwrap_or_default();
    let notes = listed.readings.iter().filter_map(|note| Signed::<ReadingNote>::parse(note).ok());
    let positions = listed.positions.iter().filter_map(|it| Signed::<Position>::parse(it).ok());
    let (notes, positions) =
        (notes.map(|it| it.statement).collect(), Vec::from_iter(positions.map(|it| it.statement)));
    let data = session.client.data_notes(Route::Any, &cluster.name, Vec::new()).await;
    // Without the marks, wrong data would pass for intact.
    let data = data.map_err(|error| {
        let mut failure = Failure::from(error);
        failure.message = format!("cannot fetch the members' marks: {}", failure.message);
        failure
    })?;
    let data = Vec::from_iter(data.into_iter().map(|it| it.statement));
    Ok(last_readings(cluster, notes, &positions, &data))
}

/// Returns the dead members without a running agent whose agent's key was replaced since their declaration.
async fn replaced(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterStatus,
) -> Result<BTreeSet<MemberId>, Failure> {
    let mut by_decision = BTreeMap::<u64, Vec<&str>>::new();
    for member in cluster.members.iter().filter(|it| it.agent_state() != AgentState::Live) {
        if let Ok(token) = member.tombstoned_by.parse::<FencingToken>() {
            by_decision.entry(token.number.get()).or_default().push(&member.member);
        }
    }
    let mut found = BTreeSet::new();
    for (number, members) in by_decision {
        let request = GetDecisionRequest {
            decision: Some(DecisionRef { cluster: cluster.name.clone(), number }),
            consistency: session.consistency,
            view: View::Basic.into(),
        };
        let epoch = match session.client.get_decision(request).await.map_err(Failure::from) {
            Ok(response) => response.decision.unwrap_or_default().epoch,
            // A settlement brings back tombstones without their decisions.
            Err(failure) if failure.kind != Exit::NoQuorum => continue,
            Err(failure) => return Err(failure),
        };
        if epoch >= charter.epoch.get() {
            continue;
        }
        let then = admission::signed_charter(session, epoch).await?.statement;
        let own = charter.agent.iter().filter(|line| {
            line.cluster.as_str() == cluster.name && members.contains(&line.member.as_str())
        });
        let new = own.filter(|line| then.agent.iter().all(|old| old.key != line.key));
        found.extend(new.map(|line| line.member.clone()));
    }
    Ok(found)
}
