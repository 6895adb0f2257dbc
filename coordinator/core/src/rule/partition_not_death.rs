//! `partition-not-death`: an unreachable member is not dead (*floor*).
//!
//! A declaration requires every member listed as dead to be silent for the grace period; any sign
//! of life aborts it. It also requires a fresh report from every other member's agent, so that it
//! is not made from the wrong side of a partition. A removal or failover requires its target to be
//! known down, known alive (then the floors apply), or silent for the grace period.

use std::collections::BTreeSet;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::observation::{Health, Seen, seen};
use crate::rule::{Refused, Scene};

pub(super) fn judge(scene: &Scene<'_>) -> Result<(), Refused> {
    if scene.ledger.is_v2() {
        super::observed::judge(scene)?;
    }
    if Declaration::declares(scene.proposal) {
        let exempt = exempt_from_grace(scene);
        for member in listed(scene, "dead") {
            no_sign_of_life(scene, &member)?;
            if !exempt.contains(&member) {
                silent(scene, &member)?;
            }
        }
        return every_other_agent_has_reported(scene);
    }
    if scene.proposal.kind == Kind::Readmit {
        return super::replacement::judge(scene);
    }
    if !matches!(scene.proposal.kind, Kind::RemoveMember | Kind::Failover) {
        return Ok(());
    }
    let Some(member) = scene.proposal.target_member() else { return Ok(()) };
    match scene.health(&member) {
        Health::Healthy | Health::Down => Ok(()),
        Health::Unreachable | Health::Unknown => silent(scene, &member),
    }
}

/// Returns a member listed as dead that was seen after the declaration was opened, which ends it. A
/// live member must be listed as fenced, in another declaration.
pub(crate) fn heard_since(scene: &Scene<'_>, opened: LogTime) -> Option<(MemberId, LogTime)> {
    let overridden = scene.ledger.is_overridden(&scene.id, "partition-not-death", scene.now);
    if overridden || !Declaration::declares(scene.proposal) {
        return None;
    }
    listed(scene, "dead").into_iter().find_map(|member| {
        let heard = scene.observations.silent_since(&scene.proposal.cluster, &member)?;
        (heard > opened).then_some((member, heard))
    })
}

/// Returns when the last grace of a declaration's dead ends, if they stay silent.
pub(crate) fn grace_ends(scene: &Scene<'_>) -> LogTime {
    let exempt = exempt_from_grace(scene);
    let waiting = listed(scene, "dead").into_iter().filter(|member| !exempt.contains(member));
    let ends = waiting.filter_map(|member| silent(scene, &member).err()?.next_allowed);
    ends.max().unwrap_or(scene.now)
}

/// Returns the members that need not be silent for the grace. Under version 2 a signed stop or a
/// fencing proof, which `stop-proven` checks, replaces it.
fn exempt_from_grace(scene: &Scene<'_>) -> BTreeSet<MemberId> {
    if !scene.charter().is_v2() {
        return BTreeSet::new();
    }
    let hows = Declaration::hows(scene.proposal);
    let proven = hows.filter(|(_, how)| matches!(how, How::Stop(_) | How::Proof(_)));
    proven.map(|(member, _)| member).collect()
}

fn listed(scene: &Scene<'_>, set: &str) -> Vec<MemberId> {
    scene.proposal.params(set).filter_map(|param| param.value.as_str().parse().ok()).collect()
}

fn no_sign_of_life(scene: &Scene<'_>, member: &MemberId) -> Result<(), Refused> {
    let cluster = &scene.proposal.cluster;
    let mut fresh = scene.observations.fresh(cluster, scene.freshness(), scene.now);
    match fresh.find(|observe| seen(observe, member) == Some(Seen::Up)) {
        Some(observe) => {
            let stale = observe
                .observed
                .saturating_add(scene.freshness())
                .saturating_add(Span::from_millis(1));
            Err(Refused::because("who", member)
                .and("seen_by", &observe.agent)
                .and("when", observe.observed.utc())
                .until(stale))
        }
        None => Ok(()),
    }
}

fn silent(scene: &Scene<'_>, member: &MemberId) -> Result<(), Refused> {
    let grace = scene.grace();
    let silence = scene.observations.counts_silent_since(&scene.proposal.cluster, member);
    let Some(since) = silence else {
        return Err(Refused::because("who", member).and("silent_since", "never watched"));
    };
    let allowed = since.saturating_add(grace);
    if scene.now >= allowed || mutant::is("silence-not-waited-for") {
        return Ok(());
    }
    Err(Refused::because("who", member)
        .and("silent_since", since.utc())
        .and("grace", grace.words())
        .until(allowed))
}

fn every_other_agent_has_reported(scene: &Scene<'_>) -> Result<(), Refused> {
    let cluster = &scene.proposal.cluster;
    let dead = listed(scene, "dead");
    let tombstoned = scene.ledger.tombstoned(cluster);
    for agent in scene.charter().agents(cluster) {
        if dead.contains(&agent.member) || tombstoned.contains(&agent.member) {
            continue;
        }
        let reported = scene
            .observations
            .fresh(cluster, scene.freshness(), scene.now)
            .any(|observe| observe.agent == *agent.key.name());
        if !reported {
            return Err(Refused::because("who", &agent.member)
                .and("missing", "a fresh report of its agent"));
        }
    }
    Ok(())
}
