//! Submits a plan's proposals to the new incarnation: first the abandons, then the declarations.

use std::collections::BTreeMap;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::KeyName;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{Action, AgentState, ClusterStatus, GetStatusRequest};

use super::host::refused;
use super::plan_file::IncarnationPlan;
use super::survivors::Fate;
use crate::failure::Failure;
use crate::proposal::bundle::Bundle;
use crate::session::Session;

/// Submits each abandon whose action waits for no executor but those that are attested to be off.
/// Describes, by cluster, each old action that still holds a slot which the plan needs.
///
/// # Errors
/// The caller is not the plan's proposer, or the coordinators refuse.
pub(crate) async fn end_actions(
    plan: &IncarnationPlan,
    session: &Session,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut held = BTreeMap::new();
    for cluster in clusters(session).await? {
        let abandon =
            plan.abandons().iter().find(|it| it.proposal().cluster.as_str() == cluster.name);
        let declares =
            plan.declarations().iter().any(|it| it.proposal().cluster.as_str() == cluster.name);
        let action = old_action(plan, &cluster).filter(|_| declares || abandon.is_some());
        let Some((token, action)) = action else { continue };
        let is_off = |agent: &&String| {
            let has_returned = cluster
                .members
                .iter()
                .any(|it| it.agent == **agent && it.agent_state() == AgentState::Live);
            !has_returned && agent.parse::<KeyName>().is_ok_and(|it| plan.is_powered_off(&it))
        };
        let running: Vec<&str> =
            action.awaited.iter().filter(|it| !is_off(it)).map(|it| last(it)).collect();
        let name = &cluster.name;
        held.insert(
            name.clone(),
            match abandon {
                Some(abandon) if running.is_empty() => {
                    abandon.submit(session).await?;
                    format!("decision {token} of {name} is being abandoned")
                }
                Some(_) | None if running.is_empty() => {
                    format!("decision {token} of {name} holds the slot")
                }
                Some(_) | None => {
                    format!(
                        "decision {token} of {name} waits for the report of {}",
                        running.join(", ")
                    )
                }
            },
        );
    }
    Ok(held)
}

/// Submits a declaration of `plan` with its overrides and votes. Returns `false` if it is not needed,
/// because the same one was under way at the loss and has taken effect.
///
/// # Errors
/// A host that the operators attested to be off has returned, or as [`Bundle::submit`].
pub(crate) async fn open_declaration(
    plan: &IncarnationPlan,
    bundle: &Bundle,
    session: &Session,
) -> Result<bool, Failure> {
    let name = bundle.proposal().cluster.as_str();
    let cluster =
        clusters(session).await?.into_iter().find(|it| it.name == name).unwrap_or_default();
    if bundle.ballot().state(session).await?.is_none() {
        check_hosts_are_off(plan, bundle, &cluster, session).await?;
    }
    match bundle.submit(session).await {
        Err(failure) if failure.reason == ErrorCode::AlreadyDeclared.reason() => {
            match old_action(plan, &cluster) {
                None => Ok(false),
                Some(_) => {
                    Err(failure
                        .help("start the survivor's agent, and repeat this command with --wait"))
                }
            }
        }
        submitted => submitted.map(|()| true),
    }
}

/// Refuses while an agent on a host that is attested to be off follows the new log and does not keep its member stopped.
/// Its gate is open until the declaration is decided.
async fn check_hosts_are_off(
    plan: &IncarnationPlan,
    bundle: &Bundle,
    cluster: &ClusterStatus,
    session: &Session,
) -> Result<(), Failure> {
    let facts = session.newest_facts(&cluster.name, "").await?;
    let returned = cluster.members.iter().filter(|it| {
        let fate =
            it.member.parse().map(|member| plan.fate_of(&bundle.proposal().cluster, &member));
        let is_held =
            facts.iter().any(|fact| fact.agent == it.agent && fact.key == FactKind::Stopped);
        bundle.proposal().params("dead").any(|dead| dead.value.as_str() == it.member)
            && matches!(fate, Ok(Fate::Removed(_) | Fate::Unknown))
            && it.agent_state() == AgentState::Live
            && it.tombstoned_by.is_empty()
            && !is_held
    });
    let returned: Vec<&str> = returned.map(|it| it.member.as_str()).collect();
    if returned.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "the declaration for {} is not opened: it attests that {} stay off, but their agents are running",
        cluster.name,
        returned.join(", ")
    ))
    .help(
        "if `quorate status` shows that the cluster has its quorum again, no declaration is needed. \
         Otherwise power those hosts off, or run `quorate agent hold --reason TEXT --wait` on each, \
         and repeat this command",
    ))
}

async fn clusters(session: &Session) -> Result<Vec<ClusterStatus>, Failure> {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    Ok(session.client.get_status(request).await?.clusters)
}

/// Returns the action in the slot with its token, if it was under way at the loss.
fn old_action<'c>(
    plan: &IncarnationPlan,
    cluster: &'c ClusterStatus,
) -> Option<(&'c str, &'c Action)> {
    let action = cluster.action.as_ref()?;
    let token = action.decision.as_ref()?.token.as_str();
    let mut slots = plan.report().open_slots.iter();
    slots.any(|slot| slot.cluster == cluster.name && slot.token == token).then_some((token, action))
}
