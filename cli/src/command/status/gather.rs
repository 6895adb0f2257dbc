//! Reads what the recovery advice needs beyond the status itself. A healthy cluster costs no call.

use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1::{
    ClusterStatus, GetStatusResponse, ListDecisionsRequest, ListProposalsRequest, ProposalState,
};

use super::advice::{self, Situation};
use crate::command::{Env, proposal};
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
    let proposals = ListProposalsRequest {
        cluster: name.clone(),
        states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
        consistency,
        ..Default::default()
    };
    let mut declarations = ListDecisionsRequest {
        page_size: 1,
        cluster: name.clone(),
        kind: Kind::DeclareDead.to_string(),
        consistency,
        ..Default::default()
    };
    // Proposals before decisions: one that is decided in between is then seen twice, not missed.
    let proposals = proposal::list::all(session, proposals, usize::MAX).await?.proposals;
    // One page searches a bounded part of the log. A cluster with a survivor has a declaration.
    let declaration = loop {
        let mut page = session.client.list_decisions(declarations.clone()).await?;
        let found = page.decisions.pop();
        if found.is_some() || page.next_page_token.is_empty() || cluster.survivor.is_empty() {
            break found;
        }
        declarations.page_token = page.next_page_token;
    };
    Ok(Situation {
        cluster,
        facts: session.newest_facts(name, "").await?,
        proposals,
        declaration,
        contexts: &session.context.contexts,
        context: None,
        names_cluster: false,
    })
}
