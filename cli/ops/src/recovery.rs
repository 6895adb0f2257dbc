//! Advice for a cluster that has lost a member or its quorum: the possible survivors and the next
//! commands.

mod advice;
mod restriction;
pub mod start;

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::id::{ClusterId, MemberId, Origin};
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::UNSETTLED_FACT;
use quorate_attest::position::Position;
use quorate_attest::reading::{Cause, ClusterReadings, ReadingNote};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::start::RECOVERY_FACT;
use quorate_proto::client::Route;
use quorate_proto::pb::v1::{
    AgentState, ClusterReading, ClusterStatus, Fact, GetStatusResponse, ListDecisionsRequest,
    ListProposalsRequest, ListReadingsRequest, ProposalState, View,
};
use quorate_proto::wkt::Timestamp;
use serde::Serialize;

use self::advice::{Situation, chain, failover};
pub use self::restriction::{Restriction, in_context, restrictions, restrictions_by};
use crate::failure::Failure;
use crate::proposal;
use crate::session::Session;

/// A coordinator that was last known to be current longer ago is out of touch with the leader.
pub(crate) const AGE_MAX_SECONDS: i64 = 10;

/// The most declarations that are searched for survivors that have failed.
const DECLARATIONS_READ: i32 = 8;

/// Advice for one cluster that has lost a member or its quorum.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// The cluster's name.
    pub cluster: String,
    /// Whether the cluster cannot take writes for lack of a majority.
    pub quorum_lost: bool,
    /// The situation in one sentence.
    pub summary: String,
    /// The members that could be the survivor; empty unless one must be chosen.
    pub survivors: Vec<Survivor>,
    /// The steps that are due now, in order.
    pub next: Vec<Step>,
}

/// A member, compared with the others as the possible survivor.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Survivor {
    /// Its name.
    pub member: String,
    /// `up`, `down`, `unreachable`, `stopped` or `unknown`.
    pub health: &'static str,
    /// Whether its agent is connected. Only then can it be the survivor.
    pub agent_live: bool,
    /// Its last known revision or height, in decimal like every 64-bit number of the API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The time of that reading.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position_observed: Option<Timestamp>,
    /// Whether it is the best choice.
    pub recommended: bool,
}

/// The purpose of a step, for scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Action {
    /// Start a member whose host is fine.
    StartMember,
    /// Stop a member and have its agent sign that.
    Hold,
    /// Propose the declaration.
    Declare,
    /// Cast a missing vote.
    Vote,
    /// Follow a proposal or decision.
    Wait,
    /// Register the agent of a replacement host.
    Enrol,
    /// Start an agent.
    RunAgent,
    /// Begin the recovery of the coordinators.
    Collect,
    /// Propose that a member joins again.
    Rejoin,
    /// Re-issue a stuck action to its executor.
    Reissue,
    /// Give up a stuck action whose executor is lost.
    Abandon,
    /// Raise the rules version, so that a tombstoned member can be the survivor.
    Upgrade,
    /// Give the cluster its first start, or a cold start.
    Start,
    /// Request keys for a new host.
    Join,
    /// Restart a member that hangs.
    Restart,
    /// Propose that a standby replaces the primary.
    Failover,
    /// Propose to fence a standby that is in the way of a failover.
    Isolate,
    /// Give a standby a new copy of the primary's data.
    Copy,
}

/// One command, and when to run it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Step {
    /// Its purpose.
    pub action: Action,
    /// The member that it concerns, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Its reason and conditions. Consecutive steps may share them.
    pub why: String,
    /// The command line, quoted for a POSIX shell.
    pub command: String,
    /// The same as separate words.
    pub arguments: Vec<String>,
}

/// Returns the advice for `cluster`, or `None` if it needs none or its system is no chain and has neither
/// a declaration nor a failover. An open settlement also withholds it.
///
/// Suggested commands repeat `context`, and name the cluster if `status` has several.
pub async fn advise(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    context: Option<&str>,
) -> Result<Option<Recovery>, Failure> {
    let listed = session.client.cluster_readings().await.unwrap_or_default();
    Box::pin(advise_by(session, status, cluster, &listed, context)).await
}

/// Like [`advise`], but follows the verdict in `listed`, so that both can be shown together.
pub async fn advise_by(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
    context: Option<&str>,
) -> Result<Option<Recovery>, Failure> {
    let own = listed.iter().find(|it| it.cluster == cluster.name);
    let readings = readings(session, cluster).await;
    let has_idle = advice::has_idle(&readings);
    let fails_over = failover::fails_over(cluster);
    let verdict = own.and_then(|it| it.verdict.as_ref());
    let is_unread = !fails_over && verdict.is_some_and(|it| it.cause == Cause::NoReports.as_str());
    if !(advice::is_damaged(cluster) || readings.serves() == Some(false) || has_idle || is_unread) {
        return Ok(None);
    }
    let facts = session.newest_facts(&cluster.name, "").await?;
    let declares = advice::declares(cluster, &facts);
    if !(declares || fails_over || chain::is_chain(cluster) && advice::is_damaged(cluster)) {
        return Ok(None);
    }
    let situation = situation(session, cluster, facts, readings).await?;
    // Advice would rest on tombstones that may have been lifted, or lack some.
    if situation.facts.iter().any(|fact| fact.key == UNSETTLED_FACT && fact.fresh) {
        return Ok(None);
    }
    let incarnation = status.origin.parse::<Origin>().ok().map(|origin| origin.incarnation);
    let names_cluster = status.clusters.len() > 1;
    let mut in_force = Vec::new();
    if fails_over || has_idle {
        in_force = restrictions_by(session, status, listed, context).await?;
        in_force.retain(|it| it.cluster == cluster.name);
    }
    let mut restricted: BTreeSet<String> = in_force.iter().map(|it| it.target.clone()).collect();
    if has_idle {
        restricted.extend(own.into_iter().flat_map(|it| &it.bans).map(|ban| ban.target.clone()));
    }
    let situation =
        Situation { verdict, restricted, incarnation, names_cluster, context, ..situation };
    let age = status.read.as_ref().and_then(|read| read.age).map_or(0, |age| age.seconds);
    let has_no_leader = status.leader_id == 0 || age > AGE_MAX_SECONDS;
    let recovery = if fails_over {
        let isolated = in_force.into_iter().filter(|it| it.state == "isolated");
        failover::advise(&situation, &isolated.map(|it| it.target).collect::<Vec<_>>())
    } else if declares {
        advice::advise(&situation)
    } else {
        chain::advise(&situation)
    };
    Ok(recovery.map(
        |recovery| {
            if has_no_leader { advice::without_coordinators(recovery) } else { recovery }
        },
    ))
}

/// Returns whether an agent signs the fact `recovery` with this word.
fn has_word(facts: &[Fact], word: &str) -> bool {
    facts.iter().any(|fact| fact.key == RECOVERY_FACT && fact.values == [word])
}

/// Returns each member's last reading, unverified like the positions in the status. A saved reading may
/// be older than the replicated position.
async fn readings(session: &Session, cluster: &ClusterStatus) -> ClusterReadings {
    let request = ListReadingsRequest { cluster: cluster.name.clone() };
    let listed = session.client.list_readings(Route::Any, request).await.unwrap_or_default();
    let notes = listed.readings.iter().filter_map(|note| Signed::<ReadingNote>::parse(note).ok());
    let mut notes: BTreeMap<_, _> =
        notes.map(|note| (note.statement.agent.to_string(), note.statement)).collect();
    for last in listed.positions.iter().filter_map(|note| Signed::<Position>::parse(note).ok()) {
        let agent = last.statement.agent.to_string();
        let merged = ReadingNote::merged(notes.remove(&agent), &last.statement);
        notes.insert(agent, merged);
    }
    // Ages count by the agents' clocks, because this host's may be wrong.
    let live = cluster.members.iter().filter(|one| one.agent_state() == AgentState::Live);
    let now = live.filter_map(|one| Some(notes.get(&one.agent)?.observed)).max();
    let ids = cluster.members.iter().filter_map(|one| Some((one.member.parse().ok()?, &one.agent)));
    let mut all = ClusterReadings::new(ids.clone().map(|(id, _)| id), now.unwrap_or(LogTime::MAX));
    for (id, agent) in ids {
        notes.remove(agent).into_iter().for_each(|note| all.insert(&id, note));
    }
    all
}

async fn situation<'a>(
    session: &'a Session,
    cluster: &'a ClusterStatus,
    facts: Vec<Fact>,
    mut readings: ClusterReadings,
) -> Result<Situation<'a>, Failure> {
    let (name, consistency) = (&cluster.name, session.consistency);
    let proposals = ListProposalsRequest {
        cluster: name.clone(),
        states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
        consistency,
        ..Default::default()
    };
    let mut declarations = ListDecisionsRequest {
        page_size: DECLARATIONS_READ,
        cluster: name.clone(),
        kind: Kind::DeclareDead.to_string(),
        consistency,
        view: View::Full.into(),
        ..Default::default()
    };
    // Proposals before decisions: one that is decided in between is then seen twice, not missed.
    let proposals = proposal::list(session, proposals, usize::MAX).await?.proposals;
    // One page searches a bounded part of the log. A cluster with a survivor has a declaration.
    let mut newest_first = loop {
        let page = session.client.list_decisions(declarations.clone()).await?;
        let is_last = page.next_page_token.is_empty() || cluster.survivor.is_empty();
        if !page.decisions.is_empty() || is_last {
            break page.decisions.into_iter();
        }
        declarations.page_token = page.next_page_token;
    };
    let has_dead = cluster.members.iter().any(|member| !member.tombstoned_by.is_empty());
    let has_silent = cluster.members.iter().any(|member| member.agent_state() != AgentState::Live);
    // Coordinators without a quorum may not answer, and then decide nothing anyway.
    let charter = session.charter().await.ok();
    let named = charter.as_ref().zip(cluster.name.parse::<ClusterId>().ok());
    let enforcers = named.as_ref().map(|(charter, name)| charter.enforcers(name));
    let enforcers = enforcers.unwrap_or_default();
    readings.set_enforcers(enforcers.clone());
    let declaration = newest_first.next();
    let returning = declaration.as_ref().and_then(advice::returning).unwrap_or_default();
    let amended = named.filter(|(charter, _)| {
        declaration.as_ref().is_some_and(|decision| decision.epoch < charter.epoch.get())
    });
    let new_hosts: BTreeSet<MemberId> = amended
        .map(|(charter, name)| charter.member_addresses(&name).into_keys().collect())
        .unwrap_or_default();
    // Under older rules the charter makes a moment without participation count as a stall.
    let charter = charter.filter(|_| has_dead || has_silent || failover::fails_over(cluster));
    Ok(Situation {
        cluster,
        verdict: None,
        facts,
        readings,
        proposals,
        declaration,
        earlier: newest_first.collect(),
        has_second_choice: has_dead && charter.as_ref().is_some_and(|it| it.is_v3()),
        charter,
        enforcers,
        returning,
        new_hosts,
        restricted: BTreeSet::new(),
        incarnation: None,
        contexts: &session.context.contexts,
        context: None,
        names_cluster: false,
    })
}
