//! Reads what the recovery advice needs beyond the status itself. A healthy cluster costs no call.

use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1::{
    ClusterStatus, GetStatusResponse, ListDecisionsRequest, ListFactsRequest, ListProposalsRequest,
    ProposalState,
};

use super::advice::{self, Situation};
use crate::command::Env;
use crate::connect::Session;
use crate::failure::Failure;
use crate::view::recovery::Recovery;

/// Returns advice for every cluster that needs it. A failed call is a warning: the status page is
/// still worth printing.
pub(super) async fn recovery(
    session: &Session,
    status: &GetStatusResponse,
    env: &Env,
) -> Vec<Recovery> {
    let mut all = Vec::new();
    for cluster in status.clusters.iter().filter(|cluster| advice::is_damaged(cluster)) {
        match situation(session, cluster).await {
            Ok(situation) => all.extend(advice::advise(&Situation {
                names_cluster: status.clusters.len() > 1,
                context: env.global.connection.context.as_deref(),
                ..situation
            })),
            Err(failure) => env.printer.say(format!(
                "warning: no recovery advice for {}: {}; run `quorate status` again",
                cluster.name, failure.message
            )),
        }
    }
    all
}

async fn situation<'a>(
    session: &'a Session,
    cluster: &'a ClusterStatus,
) -> Result<Situation<'a>, Failure> {
    let (name, consistency) = (&cluster.name, session.consistency);
    let facts = ListFactsRequest { cluster: name.clone(), consistency, ..Default::default() };
    // The largest page; a cluster has far fewer open proposals.
    let proposals = ListProposalsRequest {
        page_size: 1_000,
        cluster: name.clone(),
        states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
        consistency,
        ..Default::default()
    };
    let declarations = ListDecisionsRequest {
        page_size: 1,
        cluster: name.clone(),
        kind: Kind::DeclareDead.to_string(),
        consistency,
        ..Default::default()
    };
    // Proposals before decisions: one that is decided in between is then seen twice, not missed.
    let proposals = session.client.list_proposals(proposals).await?.proposals;
    let mut declarations = session.client.list_decisions(declarations).await?.decisions;
    Ok(Situation {
        cluster,
        facts: session.client.list_facts(facts).await?.facts,
        proposals,
        declaration: declarations.pop(),
        contexts: &session.context.contexts,
        context: None,
        names_cluster: false,
    })
}
