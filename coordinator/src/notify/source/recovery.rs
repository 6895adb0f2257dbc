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
use quorate_core::{
    Ledger,
    notify::{Event, Outbox},
};

use super::Inputs;
use crate::notify::{
    event::{self, ASKS_PERSON, OUTAGE, Topic, detail, with},
    page::{self, Pager, RTO_MAX, RTO_TARGET, TIMER},
};

/// The time that operators get for one step of a recovery before they are called again.
const STEP_WITHIN: Span = Span::from_secs(300);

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

/// Returns the event that an overdue outage is due. `last` is the newest event of its page.
pub(super) fn of_page(
    scene: &Inputs,
    ledger: &Ledger,
    pager: &Pager<'_>,
    last: &Event,
) -> Option<Event> {
    if !pager.service.is_out() {
        return None;
    }
    let (cluster, lasted) = (pager.cluster, scene.now.since(last.since));
    let key = (cluster.clone(), format!("cluster:{cluster}"));
    let timer = match outages(scene, ledger).get(&key).map(|outage| outage.rto) {
        Some(rto) if lasted > rto.max => (RTO_MAX, rto.max),
        Some(rto) => (RTO_TARGET, rto.target),
        None => (RTO_TARGET, scene.recovery_time),
    };
    let open = scene.machine.state().open().values().filter(|open| {
        let proposal = open.proposal();
        proposal.cluster == *cluster && ledger.charter().agent(&proposal.proposer).is_none()
    });
    let running = ledger.running(cluster).map(|_| scene.now);
    let acted = open.map(|open| open.opened()).chain(running).max();
    reminder(&scene.outbox, pager, last, timer, acted)
}

/// Returns the event for a timer that has run out. It asks for a person once for each timer, when the
/// recovery has made no progress for a while. `acted` is the operators' last step that has no event.
fn reminder(
    outbox: &Outbox,
    pager: &Pager<'_>,
    last: &Event,
    (timer, allowed): (&str, Span),
    acted: Option<LogTime>,
) -> Option<Event> {
    if pager.now.since(last.since) <= allowed {
        return None;
    }
    // The maximum stays passed when the proposal that stated it has ended.
    let passed = if detail(last, TIMER) == RTO_MAX { RTO_MAX } else { timer };
    let (mut progress, mut has_asked) = (acted, false);
    for (_, entry) in outbox.entries().filter(|(_, it)| detail(&it.event, OUTAGE) == last.topic) {
        let sent: &Event = &entry.event;
        if sent.kind != event::RECOVERY_OVERDUE {
            progress = progress.max(Some(entry.queued));
        } else if sent.since == last.since && detail(sent, TIMER) == passed {
            has_asked |= detail(sent, ASKS_PERSON) == "true";
        }
    }
    let patience = if timer == RTO_MAX { STEP_WITHIN.min(allowed) } else { STEP_WITHIN };
    let asks = !has_asked && progress.is_none_or(|at| pager.now.since(at) >= patience);
    if !asks && detail(last, TIMER) == passed {
        return None;
    }
    let idle = if asks { ", and the recovery makes no progress" } else { "" };
    let news = format!(" That is longer ago than its {timer} of {}{idle}.", allowed.words());
    Some(pager.overdue(last, passed, &news, asks))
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
        (RTO_MAX, outage.rto.max, Severity::P1)
    } else if last.is_some() {
        return last.cloned();
    } else {
        (RTO_TARGET, outage.rto.target, Severity::P2)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::{
        page::fixture::{Scene, announce, at},
        service::Condition,
    };

    /// Follows an outage with the objectives of 3 and 10 minutes, in which operators act at the seconds
    /// `steps`. Returns the second of each reminder, its timer, and whether it asks for a person.
    fn reminders(steps: &[u64], until: u64) -> Vec<String> {
        let (scene, mut outbox) = (Scene::new(Condition::Down, 0), Outbox::default());
        announce(&mut outbox, scene.pager(10).current(None).unwrap(), 10);
        let mut sent = Vec::new();
        for second in 11..until {
            let (timer, allowed) = if second > 600 { (RTO_MAX, 600) } else { (RTO_TARGET, 180) };
            let timer = (timer, Span::from_secs(allowed));
            let acted = steps.iter().copied().filter(|step| *step <= second).max().map(at);
            let last = page::open_in(&outbox, &scene.cluster).unwrap();
            if let Some(event) = reminder(&outbox, &scene.pager(second), last, timer, acted) {
                let (timer, asks) = (detail(&event, TIMER), detail(&event, ASKS_PERSON));
                sent.push(format!("{second} {timer} {asks}"));
                announce(&mut outbox, event, second);
            }
        }
        sent
    }

    #[test]
    fn operators_who_take_minutes_for_each_step_are_not_called_again() {
        assert_eq!(reminders(&[250, 500, 750], 900), ["181 rto-target false", "601 rto-max false"]);
    }

    #[test]
    fn a_recovery_without_progress_calls_once_for_each_timer() {
        let unattended = ["181 rto-target false", "310 rto-target true", "601 rto-max true"];
        assert_eq!(reminders(&[], 2_000), unattended);
        let abandoned = ["181 rto-target false", "601 rto-max false", "800 rto-max true"];
        assert_eq!(reminders(&[250, 500], 2_000), abandoned);
    }
}
