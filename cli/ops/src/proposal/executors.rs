//! Default executors, chosen by the coordinators' newest facts.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_member::probe::detect::Agreement;
use quorate_node::log::link::peer_fact;
use quorate_node::voter::executors::Roster;
use quorate_proto::pb::v1::{Consistency, ListAgentsRequest};
use quorate_proto::planner::START_AGENT;

use crate::clock;
use crate::failure::Failure;
use crate::proposal::Draft;
use crate::session::Session;

/// Fills in running agents if the operator named no executor, and warns of silent executors.
pub(crate) async fn choose(
    mut draft: Draft,
    session: &Session,
    charter: &Charter,
    warn: impl Fn(String),
) -> Result<Draft, Failure> {
    if !draft.executors.is_empty() || charter.cluster(&draft.cluster).is_none() {
        return Ok(draft);
    }
    let cluster = draft.cluster.to_string();
    let mut facts = Agreement::default();
    for fact in session.newest_facts(&cluster, "").await?.iter().filter_map(peer_fact) {
        facts.take(fact);
    }
    let tombstoned = tombstoned(session, &draft.cluster).await?;
    let now = clock::now()?;
    let roster =
        Roster { charter, cluster: &draft.cluster, tombstoned: &tombstoned, facts: &facts, now };
    let chosen = roster.choose(draft.kind, &draft.target, &draft.params).unwrap_or_default();
    for line in chosen.iter().filter_map(|name| charter.agent(name)) {
        if roster.is_silent(line) {
            let (member, kind) = (&line.member, draft.kind);
            warn(format!(
                "the agent of {member} is silent, and only it can execute {kind}: \
                     start it with {START_AGENT} on its host"
            ));
        }
    }
    draft.executors = chosen.iter().map(KeyName::to_string).collect();
    Ok(draft)
}

/// Lists the members of `cluster` that are declared dead.
pub async fn tombstoned(
    session: &Session,
    cluster: &ClusterId,
) -> Result<BTreeSet<MemberId>, Failure> {
    let (cluster, consistency) = (cluster.to_string(), Consistency::Stale.into());
    let mut request = ListAgentsRequest { cluster, consistency, ..ListAgentsRequest::default() };
    let mut tombstoned = BTreeSet::new();
    loop {
        let page = session.client.list_agents(request.clone()).await?;
        let dead = page.agents.iter().filter(|agent| !agent.tombstoned_by.is_empty());
        tombstoned.extend(dead.filter_map(|agent| agent.member.parse().ok()));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(tombstoned);
        }
    }
}
