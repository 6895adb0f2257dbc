//! `storm`: if most members are unhealthy, no single member is the cause. Automation stops, and
//! also waits after the cluster has recovered, because reports arrive late. From rules version 4
//! it still starts crashed members, which takes nothing away. From version 5 it also bans
//! clients, whose flood may be the cause.

use quorate_attest::id::{ClusterId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::ledger::{Ledger, is_client, parse_storm};
use crate::observation::{Health, Observations};
use crate::rule::context::{HealthView, roster};
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let is_start =
        context.charter().starts_crashed(context.proposal) && !mutant::is("storm-blocks-starts");
    let proposal = context.proposal;
    let bans_client = proposal.kind == Kind::BanPeer
        && is_client(context.charter(), &proposal.cluster, &proposal.target);
    if !context.is_automatic() || context.has_operator() || is_start || bans_client {
        return Ok(());
    }
    check_calm(context)
}

/// Returns whether a storm, or the wait after one, holds automation back.
pub(crate) fn storm_holds(context: &Context<'_>) -> bool {
    check_calm(context).is_err()
}

fn check_calm(context: &Context<'_>) -> Result<(), Denial> {
    let Some(word) = context.word("storm") else { return Ok(()) };
    let Some((percent, quiet)) = parse_storm(word) else {
        return Err(Denial::because("unreadable", word));
    };
    let cluster = &context.proposal.cluster;
    if is_stormy(context.ledger, cluster, context.observations, context.now) {
        return Err(Denial::because("unhealthy_over_percent", percent));
    }
    match context.observations.last_storm(cluster).map(|last| (last, last.saturating_add(quiet))) {
        Some((last, over)) if context.now < over => {
            Err(Denial::because("last_storm", last.utc()).and("quiet", quiet.words()).until(over))
        }
        Some(_) | None => Ok(()),
    }
}

/// Whether more than the charter's share of the roster is known to be unhealthy. From rules version 3,
/// a member that has never run is not.
pub(crate) fn is_stormy(
    ledger: &Ledger,
    cluster: &ClusterId,
    observations: &Observations,
    now: LogTime,
) -> bool {
    let word = ledger.charter().rule(cluster, "storm").map(Word::as_str);
    let Some((percent, _)) = word.and_then(parse_storm) else { return false };
    let members = roster(ledger, cluster);
    let health_view = HealthView::new(ledger, observations, cluster, now);
    let mut ill: Vec<_> = members
        .iter()
        .filter(|member| match health_view.of(member) {
            Health::Down | Health::Unreachable => true,
            Health::Healthy | Health::Unknown => false,
        })
        .collect();
    if !ill.is_empty() && ledger.charter().is_v3() {
        let unstarted = observations.unstarted(ledger.charter(), cluster);
        ill.retain(|member| !unstarted.contains(*member));
    }
    ill.len() * 100 > members.len() * percent
}
