//! Recoveries that take longer than their objective, counted from the outage.
//!
//! The outage began at the earliest of: the agents' last sight of the target, the start of an alert
//! about it, and its first proposal or decision.

use std::collections::BTreeMap;

use quorate_attest::{
    history::AttemptEnd,
    id::{ClusterId, MemberId},
    ladder::{Rto, Rung, Severity},
    log_time::LogTime,
    shell,
};
use quorate_core::{Ledger, notify::Event};

use super::Inputs;
use crate::notify::event::{self, Topic, with};

/// A target that is not recovered.
struct Outage {
    since: LogTime,
    rto: Option<Rto>,
}

/// Returns the current event of each overdue recovery.
pub(super) fn overdue(scene: &Inputs, ledger: &Ledger) -> Vec<Event> {
    let all = outages(scene, ledger).into_iter();
    all.filter_map(|((cluster, target), it)| of_outage(scene, ledger, &cluster, &target, &it))
        .collect()
}

fn topic_name(cluster: &ClusterId, target: &str) -> String {
    format!("recovery/{cluster}/{target}")
}

fn outages(scene: &Inputs, ledger: &Ledger) -> BTreeMap<(ClusterId, String), Outage> {
    let mut outages = BTreeMap::new();
    let mut note = |cluster: &ClusterId, target: &str, since: LogTime, rto: Option<Rto>| {
        let key = (cluster.clone(), target.to_owned());
        let known = outages.entry(key).or_insert(Outage { since, rto });
        *known = Outage { since: known.since.min(since), rto: known.rto.or(rto) };
    };
    for (cluster, _, incident) in ledger.history().incidents() {
        let worked = matches!(incident.last.ended, Some((_, AttemptEnd::Effective)));
        if incident.rto().is_some() && !worked && !incident.has_ended(scene.now) {
            note(cluster, incident.target.as_str(), incident.since, incident.rto());
        }
    }
    for open in scene.machine.state().open().values() {
        let proposal = open.proposal();
        if let Some(rto) = Rung::of(proposal).ok().flatten().and_then(|rung| rung.rto) {
            note(&proposal.cluster, proposal.target.as_str(), open.opened(), Some(rto));
        }
    }
    for cluster in ledger.charter().cluster.iter().map(|line| &line.name) {
        let target = format!("cluster:{cluster}");
        // Unknown health, as after an election, neither begins an outage nor ends one.
        let goes_on = scene.announced(&topic_name(cluster, &target)).map(|last| last.since);
        let goes_on = goes_on.filter(|_| !has_majority(scene, ledger, cluster));
        if let Some(since) = goes_on.or_else(|| majority_lost(scene, ledger, cluster)) {
            note(cluster, &target, since, None);
        }
    }
    outages
}

/// Returns the members that count towards the majority. Those that a declaration lists as dead
/// still do while it runs.
fn voters(scene: &Inputs, ledger: &Ledger, cluster: &ClusterId) -> Vec<MemberId> {
    let running = ledger.running(cluster);
    let counts = |member: &&MemberId| {
        let tombstone = ledger.tombstone(cluster, member);
        !ledger.is_removed(cluster, member, scene.now)
            && tombstone.is_none_or(|by| running.is_some_and(|running| running.has(by)))
    };
    let members = ledger.charter().quorum_members(cluster).map(|line| &line.member);
    members.filter(counts).cloned().collect()
}

fn is_up(scene: &Inputs, cluster: &ClusterId, member: &MemberId) -> Option<bool> {
    scene.health.get(&(cluster.clone(), member.clone())).copied()
}

fn has_majority(scene: &Inputs, ledger: &Ledger, cluster: &ClusterId) -> bool {
    let voters = voters(scene, ledger, cluster);
    let up = voters.iter().filter(|member| is_up(scene, cluster, member) == Some(true));
    up.count() * 2 > voters.len()
}

/// Returns since when the member has been failing.
fn failing_since(scene: &Inputs, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
    let since = scene.machine.state().observations().counts_silent_since(cluster, member);
    since.filter(|_| is_up(scene, cluster, member) == Some(false))
}

/// Returns since when at least half of the members have been failing.
fn majority_lost(scene: &Inputs, ledger: &Ledger, cluster: &ClusterId) -> Option<LogTime> {
    let voters = voters(scene, ledger, cluster);
    let mut failures: Vec<LogTime> =
        voters.iter().filter_map(|member| failing_since(scene, cluster, member)).collect();
    failures.sort_unstable();
    failures.get(voters.len().checked_sub(1)? / 2).copied()
}

fn of_outage(
    scene: &Inputs,
    ledger: &Ledger,
    cluster: &ClusterId,
    target: &str,
    outage: &Outage,
) -> Option<Event> {
    let name = topic_name(cluster, target);
    let last = scene.announced(&name);
    let member = target.strip_prefix("member:").and_then(|member| member.parse().ok());
    let observed = member.and_then(|member: MemberId| failing_since(scene, cluster, &member));
    let drafts = scene.machine.state().drafts().open(scene.now);
    let alerted = drafts
        .filter(|it| it.subject.cluster == *cluster && it.subject.target.as_str() == target)
        .map(|draft| draft.since);
    let earliest = alerted.chain(observed).fold(outage.since, LogTime::min);
    let since = last.map_or(earliest, |last| last.since);
    let is_past = |span| scene.now.since(since) > span;
    let (timer, allowed, severity) = match outage.rto {
        Some(rto) if is_past(rto.max) => ("rto-max", rto.max, Severity::P1),
        Some(_) | None if last.is_some() => return last.cloned(),
        Some(rto) => ("rto-target", rto.target, Severity::P2),
        None => ("rto-target", scene.recovery_time, Severity::P1),
    };
    if !is_past(allowed) {
        return None;
    }
    let origin = ledger.history().origin();
    let topic = Topic { origin, name, cluster: cluster.to_string(), since, severity };
    let (began, words) = (since.utc(), allowed.words());
    let summary =
        format!("{target} has been out since {began}, longer than its {timer} of {words}");
    let occasion = format!("{since} {timer}");
    let time = since.saturating_add(allowed);
    let event =
        topic.event((event::RECOVERY_OVERDUE, &occasion), time, &summary, shell::quorate("status"));
    Some(with(event, [("target", target.to_owned()), ("timer", timer.to_owned())]))
}
