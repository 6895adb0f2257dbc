//! Recoveries that take longer than their objective, counted from the outage.
//!
//! The outage began at the earliest of: the agents' last sight of the target, the start of an alert
//! about it, and its first proposal or decision.

use std::collections::BTreeMap;

use quorate_attest::{
    history::AttemptEnd,
    id::{ClusterId, MemberId},
    ladder::{Rto, Rung, Severity},
    log_time::{LogTime, Span},
    shell,
};
use quorate_core::{Ledger, notify::Event};

use super::Inputs;
use crate::notify::{
    event::{self, ASKS_PERSON, Topic, detail, with},
    page::{self, Pager, TIMER},
};

const TARGET: &str = "rto-target";
const MAX: &str = "rto-max";

/// A target that is not recovered.
struct Outage {
    since: LogTime,
    rto: Rto,
}

/// Returns the current event of each overdue recovery. A cluster's page stands for those of its members.
pub(super) fn overdue(
    scene: &Inputs,
    ledger: &Ledger,
    has_page: impl Fn(&ClusterId) -> bool,
) -> Vec<Event> {
    let all = outages(scene, ledger).into_iter().filter_map(|((cluster, target), outage)| {
        if !has_page(&cluster) {
            return of_outage(scene, ledger, &cluster, &target, &outage);
        }
        let last = scene.announced(&topic_name(&cluster, &target));
        last.filter(|last| last.topic != page::topic_name(&cluster)).cloned()
    });
    all.collect()
}

/// Returns the event for a timer that has run out since `last`, the newest event of a page.
pub(super) fn of_page(
    scene: &Inputs,
    ledger: &Ledger,
    pager: &Pager<'_>,
    last: &Event,
) -> Option<Event> {
    if !pager.service.is_out() || detail(last, TIMER) == MAX {
        return None;
    }
    let (cluster, lasted) = (pager.cluster, scene.now.since(last.since));
    let key = (cluster.clone(), format!("cluster:{cluster}"));
    let (timer, allowed) = match outages(scene, ledger).get(&key).map(|outage| outage.rto) {
        Some(rto) if lasted > rto.max => (MAX, rto.max),
        Some(rto) => (TARGET, rto.target),
        None => (TARGET, scene.recovery_time),
    };
    if lasted <= allowed || detail(last, TIMER) == timer {
        return None;
    }
    // Those who have just been paged, or have proposed something, are not called again at the target.
    let mut open = scene.machine.state().open().values().map(|open| open.proposal());
    let is_attended = scene.now.since(last.time) < Span::from_millis(allowed.get() / 2)
        || ledger.running(cluster).is_some()
        || open.any(|it| it.cluster == *cluster && ledger.charter().agent(&it.proposer).is_none());
    let asks = timer == MAX || !is_attended;
    let news = format!(" That is longer ago than its {timer} of {}.", allowed.words());
    let event = pager.update(event::RECOVERY_OVERDUE, last, &news);
    Some(with(event, [(TIMER, timer.to_owned()), (ASKS_PERSON, asks.to_string())]))
}

fn topic_name(cluster: &ClusterId, target: &str) -> String {
    format!("recovery/{cluster}/{target}")
}

fn outages(scene: &Inputs, ledger: &Ledger) -> BTreeMap<(ClusterId, String), Outage> {
    let mut outages = BTreeMap::new();
    let mut note = |cluster: &ClusterId, target: &str, since: LogTime, rto: Rto| {
        // A member that is declared dead is not expected to recover.
        if member_of(target).is_none_or(|member| ledger.tombstone(cluster, &member).is_none()) {
            let key = (cluster.clone(), target.to_owned());
            let known = outages.entry(key).or_insert(Outage { since, rto });
            known.since = known.since.min(since);
        }
    };
    for (cluster, _, incident) in ledger.history().incidents() {
        let worked = matches!(incident.last.ended, Some((_, AttemptEnd::Effective)));
        if let Some(rto) = incident.rto().filter(|_| !worked && !incident.has_ended(scene.now)) {
            note(cluster, incident.target.as_str(), incident.since, rto);
        }
    }
    for open in scene.machine.state().open().values() {
        let proposal = open.proposal();
        let is_up = proposal.target_member().and_then(|it| scene.is_up(&proposal.cluster, &it));
        let rto = Rung::of(proposal).ok().flatten().and_then(|rung| rung.rto);
        if let Some(rto) = rto.filter(|_| !open.is_repair() || is_up != Some(true)) {
            note(&proposal.cluster, proposal.target.as_str(), open.opened(), rto);
        }
    }
    outages
}

fn member_of(target: &str) -> Option<MemberId> {
    target.strip_prefix("member:")?.parse().ok()
}

/// Returns since when the member has been failing.
fn failing_since(scene: &Inputs, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
    let since = scene.machine.state().observations().counts_silent_since(cluster, member);
    since.filter(|_| scene.is_up(cluster, member) == Some(false))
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
    let observed = member_of(target).and_then(|member| failing_since(scene, cluster, &member));
    let drafts = scene.machine.state().drafts().open(scene.now);
    let alerted = drafts
        .filter(|it| it.subject.cluster == *cluster && it.subject.target.as_str() == target)
        .map(|draft| draft.since);
    let earliest = alerted.chain(observed).fold(outage.since, LogTime::min);
    let since = last.map_or(earliest, |last| last.since);
    let is_past = |span| scene.now.since(since) > span;
    let (timer, allowed, severity) = if is_past(outage.rto.max) {
        (MAX, outage.rto.max, Severity::P1)
    } else if last.is_some() {
        return last.cloned();
    } else {
        (TARGET, outage.rto.target, Severity::P2)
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
    Some(with(event, [("target", target.to_owned()), (TIMER, timer.to_owned())]))
}
