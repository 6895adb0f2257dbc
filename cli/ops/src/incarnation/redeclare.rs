//! New declarations for a plan that was read from its file. The file holds neither the kept log nor
//! the collections' positions, so nothing is tried on the log, and the loss is unknown.

use std::collections::BTreeSet;

use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::proposal::{FORMER_PARAM, Param};

use super::declare::Declare;
use super::plan_file::IncarnationPlan;
use super::survivors::{self, Fate};
use crate::failure::Failure;
use crate::proposal::bundle::{self, Bundle, Request};
use crate::proposal::last_known::LastKnown;
use crate::signing;

const UNTRIED: &str = "the declarations were made without the kept log, and have no overrides; after \
                       `recover verify`, `quorate proposal show` prints what they wait for";

/// Replaces the declarations of `plan`, as [`super::declare`] describes.
pub(super) fn declare(
    plan: &mut IncarnationPlan,
    choices: &Declare,
    reason: &str,
    proposer: impl FnOnce() -> Result<KeyName, Failure>,
) -> Result<(), Failure> {
    let survivors = choose(plan, choices)?;
    if survivors.is_empty() {
        return Ok(());
    }
    let (charter, proposer) = (plan.charter(), proposer()?);
    if charter.operator(&proposer).is_none() {
        let message = format!("{proposer} is not an operator in the kept charter");
        return Err(Failure::usage(message).help("name an operator's key with --key FILE"));
    }
    let reason = signing::sentence("--reason", reason, charter)?;
    let build = |(cluster, survivor): (ClusterId, MemberId)| {
        let members = charter.members(&cluster).map(|line| &line.member);
        let stopped =
            members.filter(|it| plan.fate_of(&cluster, it) == Fate::Kept).cloned().collect();
        let mut request = Request::new(cluster, survivor, proposer.clone(), reason.clone());
        (request.accept_loss, request.stopped) = (choices.accept_loss, stopped);
        request.valid_for = choices.valid_for.unwrap_or(request.valid_for);
        request.params.clone_from(&choices.params);
        request.stays_off = choices.stays_off;
        // The former declaration was made with the kept log.
        if let Some(former) = declaration_of(plan, &request.cluster) {
            let (hosts, how) = (former.proposal().attested_hosts(), bundle::off(choices.stays_off));
            let hosts = hosts.map(|host| format!("{FORMER_PARAM} {host} attest:{how}"));
            let hosts = hosts.filter_map(|line| line.parse::<Param>().ok());
            request.params.extend(hosts.filter(|it| !choices.params.contains(it)));
        }
        request.is_left_behind = is_second_choice(plan, &request.cluster, &request.survivor);
        Bundle::new(request, charter, LastKnown::default())
    };
    plan.declarations = survivors.into_iter().map(build).collect::<Result<_, _>>()?;
    plan.report.obstacles.clear();
    plan.report.warnings.retain(|warning| warning != UNTRIED);
    plan.report.warnings.push(UNTRIED.to_owned());
    Ok(())
}

fn declaration_of<'a>(plan: &'a IncarnationPlan, cluster: &ClusterId) -> Option<&'a Bundle> {
    plan.declarations.iter().find(|bundle| bundle.proposal().cluster == *cluster)
}

/// Returns whether the plan already names `member` as a survivor that its cluster has left behind.
fn is_second_choice(plan: &IncarnationPlan, cluster: &ClusterId, member: &MemberId) -> bool {
    declaration_of(plan, cluster).is_some_and(|bundle| {
        let mut survivors = bundle.proposal().params("survivor");
        bundle.is_left_behind() && survivors.any(|it| it.value.as_str() == member.as_str())
    })
}

fn choose(
    plan: &IncarnationPlan,
    choices: &Declare,
) -> Result<Vec<(ClusterId, MemberId)>, Failure> {
    let old = plan.previous_charter();
    let kept: Vec<u64> = plan.charter().node_ids().collect();
    let lost: Vec<u64> = old.node_ids().filter(|id| !kept.contains(id)).collect();
    let is_dead = |cluster: &ClusterId, member: &MemberId| {
        plan.report().tombstones.contains(&format!("{cluster}/{member}"))
            && !is_second_choice(plan, cluster, member)
    };
    let default = |cluster: &ClusterId| {
        let members = old.members(cluster).map(|line| &line.member);
        let dead: BTreeSet<_> = members.filter(|it| is_dead(cluster, it)).cloned().collect();
        bundle::sole_survivor(old, cluster, (&kept, &lost), &dead)
    };
    survivors::choose_by(plan, choices, default, is_dead)
}
