//! Advice for a cluster that has lost a member or its quorum: the possible survivors and the next
//! commands.

mod advice;
mod restriction;

use std::collections::BTreeMap;

use quorate_attest::id::Origin;
use quorate_attest::memory::UNSETTLED_FACT;
use quorate_attest::position::Position;
use quorate_attest::reading::{Reading, ReadingNote};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_proto::client::Route;
use quorate_proto::pb::v1::{
    ClusterStatus, GetStatusResponse, ListDecisionsRequest, ListProposalsRequest,
    ListReadingsRequest, ProposalState,
};
use quorate_proto::wkt::Timestamp;
use serde::Serialize;

use self::advice::Situation;
pub use self::restriction::{Restriction, restrictions};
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

/// Returns the advice for `cluster`, or `None` if it needs none, which costs no call. An open
/// settlement also withholds it.
///
/// Suggested commands repeat `context`, and name the cluster if `status` has several.
pub async fn advise(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    context: Option<&str>,
) -> Result<Option<Recovery>, Failure> {
    if !advice::is_damaged(cluster) {
        return Ok(None);
    }
    let situation = situation(session, cluster).await?;
    // Advice would rest on tombstones that may have been lifted, or lack some.
    if situation.facts.iter().any(|fact| fact.key == UNSETTLED_FACT && fact.fresh) {
        return Ok(None);
    }
    let incarnation = status.origin.parse::<Origin>().ok().map(|origin| origin.incarnation);
    let names_cluster = status.clusters.len() > 1;
    let situation = Situation { incarnation, names_cluster, context, ..situation };
    let age = status.read.as_ref().and_then(|read| read.age).map_or(0, |age| age.seconds);
    let has_no_leader = status.leader_id == 0 || age > AGE_MAX_SECONDS;
    Ok(advice::advise(&situation).map(|recovery| {
        if has_no_leader { advice::without_coordinators(recovery) } else { recovery }
    }))
}

/// Returns each agent's last reading, unverified like the positions in the status. These serve instead
/// if the coordinator holds no readings. A saved reading may be older than the replicated position.
async fn readings(session: &Session, cluster: &str) -> BTreeMap<String, Reading> {
    let request = ListReadingsRequest { cluster: cluster.to_owned() };
    let listed = session.client.list_readings(Route::Any, request).await.unwrap_or_default();
    let notes = listed.readings.iter().filter_map(|note| Signed::<ReadingNote>::parse(note).ok());
    let mut notes: BTreeMap<_, _> =
        notes.map(|note| (note.statement.agent.to_string(), note.statement)).collect();
    for last in listed.positions.iter().filter_map(|note| Signed::<Position>::parse(note).ok()) {
        if let Some(note) = notes.get_mut(last.statement.agent.as_str()) {
            *note = ReadingNote::merged(Some(note.clone()), &last.statement);
        }
    }
    notes.into_iter().map(|(agent, note)| (agent, note.reading)).collect()
}

async fn situation<'a>(
    session: &'a Session,
    cluster: &'a ClusterStatus,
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
    // Coordinators without a quorum may not answer, and then decide nothing anyway.
    let has_second_choice = has_dead && session.charter().await.is_ok_and(|it| it.is_v3());
    Ok(Situation {
        cluster,
        facts: session.newest_facts(name, "").await?,
        readings: readings(session, name).await,
        proposals,
        declaration: newest_first.next(),
        earlier: newest_first.collect(),
        has_second_choice,
        incarnation: None,
        contexts: &session.context.contexts,
        context: None,
        names_cluster: false,
    })
}
