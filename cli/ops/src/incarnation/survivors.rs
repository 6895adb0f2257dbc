//! Chooses the clusters that a plan declares dead, and their survivors.

use quorate_attest::charter::HOST_RULE_PREFIX;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::remediation::Kind;
use quorate_core::Ledger;

use super::declare::Declare;
use super::plan_file::IncarnationPlan;
use crate::failure::Failure;
use crate::proposal::bundle;

/// The fate of a member's host under a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// Its coordinator is a survivor.
    Kept,
    /// The plan removes its coordinator, which has this id, and says to power it off.
    Removed(u64),
    /// The charter puts no coordinator on it.
    Unknown,
}

impl IncarnationPlan {
    pub(super) fn fate_of(&self, cluster: &ClusterId, member: &MemberId) -> Fate {
        let (old, new) = (self.previous_charter(), self.charter());
        let agents = || new.agents(cluster).filter(|line| line.member == *member);
        if agents().any(|line| new.host_of(line.key.name()).is_some()) {
            return Fate::Kept;
        }
        // The settlement drops the line of a member that has moved to another host.
        let stays = |id: &u64| {
            let placed = new.rule(cluster, &format!("{HOST_RULE_PREFIX}{id}"));
            placed.is_some_and(|it| it.as_str() == member.as_str())
        };
        let host = agents().find_map(|line| old.host_of(line.key.name()));
        host.filter(stays).map_or(Fate::Unknown, Fate::Removed)
    }
}

/// Returns each cluster that needs a declaration, with its survivor. `after` is the ledger once the
/// actions that were under way have ended, and `kept` the one before the plan.
pub(super) fn choose(
    plan: &IncarnationPlan,
    choices: &Declare,
    (kept, after): (&Ledger, &Ledger),
) -> Result<Vec<(ClusterId, MemberId)>, Failure> {
    let charter = plan.charter();
    let clusters = charter.cluster.iter().map(|line| &line.name).filter(|cluster| {
        bundle::is_supported(charter, cluster)
            && choices.cluster.as_ref().is_none_or(|it| it == *cluster)
    });
    let mut found = Vec::new();
    for cluster in clusters {
        let survivor = match &choices.survivor {
            Some(member) => Some(member.clone()).filter(|it| charter.member(cluster, it).is_some()),
            None => default(plan, cluster, (kept, after)),
        };
        if let Some(member) = survivor {
            let is_dead = after.tombstone(cluster, &member).is_some()
                && !after.history().may_survive(cluster, &member);
            check(plan, cluster, &member, is_dead)?;
            found.push((cluster.clone(), member));
        }
    }
    let is_asked =
        choices.cluster.is_some() || choices.accept_loss.is_some() || !choices.params.is_empty();
    let systems = bundle::supported_systems();
    match (&choices.survivor, found.len()) {
        (Some(member), 0) => Err(Failure::usage(format!(
            "--survivor {member}: no {systems} cluster with a fail-closed gate has this member"
        ))
        .help("correct the name; for other systems, `quorate status` advises after the recovery")),
        (Some(member), 2..) => {
            Err(Failure::usage(format!("several clusters have a member {member}"))
                .help("name one with --cluster"))
        }
        (None, 0) if is_asked => Err(Failure::usage(format!(
            "the charter shows no {systems} cluster with exactly one member left"
        ))
        .help(
            "name that member with --survivor, or leave out --cluster, --accept-loss and --param",
        )),
        (Some(_) | None, _) => Ok(found),
    }
}

/// Returns the only member on a kept host that can survive, if the cluster needs a declaration.
fn default(
    plan: &IncarnationPlan,
    cluster: &ClusterId,
    (kept, after): (&Ledger, &Ledger),
) -> Option<MemberId> {
    let dead = after.tombstoned(cluster);
    let is_kept = |member: &MemberId| plan.fate_of(cluster, member) == Fate::Kept;
    let live =
        plan.charter().members(cluster).map(|it| &it.member).filter(|it| !dead.contains(*it));
    let (gone, mut left): (Vec<_>, Vec<_>) =
        live.partition(|member| matches!(plan.fate_of(cluster, member), Fate::Removed(_)));
    if left.is_empty() {
        // The second choice: the first survivor is lost too.
        let may_survive = |member: &&MemberId| after.history().may_survive(cluster, member);
        left = dead.iter().filter(may_survive).filter(|member| is_kept(member)).collect();
    }
    // A declaration that was under way cannot start in the new incarnation, so it is made again.
    let was_declaring = kept
        .running(cluster)
        .map(|running| running.proposal())
        .is_some_and(|it| it.kind == Kind::DeclareDead && it.params("backup").next().is_none());
    let [survivor] = left[..] else { return None };
    ((was_declaring || !gone.is_empty()) && is_kept(survivor)).then(|| survivor.clone())
}

fn check(
    plan: &IncarnationPlan,
    cluster: &ClusterId,
    member: &MemberId,
    is_dead: bool,
) -> Result<(), Failure> {
    if let Fate::Removed(id) = plan.fate_of(cluster, member) {
        return Err(Failure::usage(format!(
            "{member} cannot be the survivor: it shares the host of coordinator {id}, which this \
             plan says to power off"
        ))
        .help(
            "choose another --survivor, or run `quorate recover collect` on that host and plan with \
             its collection; if its coordinator's store is lost, add `--from COLLECTION` there",
        ));
    }
    if is_dead {
        return Err(Failure::usage(format!(
            "{member} is declared dead, so it cannot be the survivor"
        ))
        .help(
            "choose another --survivor, or plan with --no-declaration and follow `quorate status`",
        ));
    }
    Ok(())
}
