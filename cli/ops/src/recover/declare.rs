//! The declarations in a plan, for guarded clusters that lost their members with the coordinators.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::signed::Signed;

use super::plan_file::Plan;
use crate::failure::Failure;
use crate::proposal::bundle::{self, Bundle, Request};
use crate::signing;

/// The operators' choices for [`declare`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Declare {
    /// The only cluster to consider.
    pub cluster: Option<ClusterId>,
    /// The survivor, for a charter that does not say which members share the coordinators' hosts.
    pub survivor: Option<MemberId>,
    /// The accepted loss, or `None` for the loss that the last known positions show.
    pub accept_loss: Option<AcceptedLoss>,
    /// The time in which the plan must be signed and applied, or `None` for [`bundle::VALID_FOR`].
    pub valid_for: Option<Duration>,
}

/// Adds a declaration for each etcd cluster of which one member is left. `proposer` names the
/// operator who will open them, and is called only if there is one.
///
/// # Errors
/// The choices fit no cluster, or a declaration is invalid.
pub fn declare(
    plan: &mut Plan,
    choices: &Declare,
    reason: &str,
    proposer: impl FnOnce() -> Result<KeyName, Failure>,
) -> Result<(), Failure> {
    let survivors = survivors(plan, choices)?;
    if survivors.is_empty() {
        return Ok(());
    }
    let (charter, proposer) = (plan.charter(), proposer()?);
    if charter.operator(&proposer).is_none() {
        let message = format!("{proposer} is not an operator in the kept charter");
        return Err(Failure::usage(message).help("name an operator's key with --key FILE"));
    }
    let reason = signing::sentence("--reason", reason, charter)?;
    let notes = plan.positions.iter().filter_map(|note| Signed::parse(note.as_bytes()).ok());
    let positions: Vec<_> = notes.collect();
    let build = |(cluster, survivor)| {
        let mut request = Request::new(cluster, survivor, proposer.clone(), reason.clone());
        request.accept_loss = choices.accept_loss;
        request.valid_for = choices.valid_for.unwrap_or(request.valid_for);
        Bundle::new(request, charter, &positions)
    };
    plan.declarations = survivors.into_iter().map(build).collect::<Result<_, _>>()?;
    Ok(())
}

/// Returns each cluster that needs a declaration, with its survivor.
fn survivors(plan: &Plan, choices: &Declare) -> Result<Vec<(ClusterId, MemberId)>, Failure> {
    let old = plan.previous_charter();
    let kept: Vec<u64> = plan.charter().node_ids().collect();
    let lost: Vec<u64> = old.node_ids().filter(|id| !kept.contains(id)).collect();
    let clusters = old.cluster.iter().map(|line| &line.name).filter(|cluster| {
        bundle::is_supported(old, cluster)
            && choices.cluster.as_ref().is_none_or(|it| it == *cluster)
    });
    let mut found = Vec::new();
    for cluster in clusters {
        let members = old.members(cluster).map(|line| line.member.clone());
        let is_dead = |it: &MemberId| plan.report().tombstones.contains(&format!("{cluster}/{it}"));
        let tombstoned: BTreeSet<MemberId> = members.filter(is_dead).collect();
        let survivor = match &choices.survivor {
            Some(member) => Some(member.clone()).filter(|it| old.member(cluster, it).is_some()),
            None => bundle::sole_survivor(old, cluster, (&kept, &lost), &tombstoned),
        };
        if let Some(member) = survivor.as_ref().filter(|it| tombstoned.contains(*it)) {
            let message = format!("{member} is declared dead, so it cannot be the survivor");
            return Err(Failure::usage(message).help("choose another --survivor"));
        }
        found.extend(survivor.map(|survivor| (cluster.clone(), survivor)));
    }
    let is_asked = choices.cluster.is_some() || choices.accept_loss.is_some();
    match (&choices.survivor, found.len()) {
        (Some(member), 0) => Err(Failure::usage(format!(
            "--survivor {member}: no etcd cluster with a fail-closed gate has this member"
        ))
        .help("correct the name; for other systems, `quorate status` advises after the recovery")),
        (Some(member), 2..) => {
            Err(Failure::usage(format!("several clusters have a member {member}"))
                .help("name one with --cluster"))
        }
        (None, 0) if is_asked => {
            Err(Failure::usage("the charter shows no etcd cluster with exactly one member left")
                .help("name that member with --survivor, or leave out --cluster and --accept-loss"))
        }
        (Some(_) | None, _) => Ok(found),
    }
}
