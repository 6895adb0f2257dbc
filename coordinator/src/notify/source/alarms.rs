//! The agents' alarms, from their check-ins with this leader. Each episode is announced once.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::{
    id::{ClusterId, MemberId},
    log_time::{LogTime, Span},
    reading::{AlarmKind, ClusterAlarm},
    shell,
};
use quorate_core::{Ledger, notify::Event};

use super::Inputs;
use crate::notify::{
    alarms,
    event::{self, Topic, with},
};

/// An episode ends after this time without a report. That outlasts a failed reading, and a new
/// leader's wait for the agents.
const ENDS_AFTER: Span = Span::from_secs(10);
/// The time for the verdict to show a new stall. Its alarm must not overtake its page.
const VERDICT_WITHIN: Span = Span::from_secs(3);
/// The most episodes of one kind and severity that one agent alone opens within [`ALONE_PERIOD`].
const ALONE_MAX: usize = 2;
const ALONE_PERIOD: Span = Span::from_secs(3_600);

const REPORTED_BY: &str = "reported-by";

/// For each open topic, the last time at which this leader could not rule its alarm out. For a
/// stall that is not announced yet, the time at which this leader first saw it. For an action, the
/// last time at which its member was starting.
pub(crate) type LastReported = BTreeMap<String, LogTime>;

/// Returns the event of each episode that lasts or begins.
pub(super) fn raised(scene: &Inputs, ledger: &Ledger, reported: &mut LastReported) -> Vec<Event> {
    let current = alarms::current(ledger, &scene.presence, scene.now);
    let (mut events, mut repeated) = (Vec::new(), BTreeSet::new());
    let mut new_stalls = BTreeSet::new();
    for (&cluster, all) in &current {
        for alarm in all {
            let topic = format!("alarm/{cluster}/{}/{}", alarm.kind, alarm.subject);
            if scene.announced(&topic).is_some() {
                repeated.insert(topic);
                continue;
            }
            if alarm.kind == AlarmKind::Stalled {
                new_stalls.insert(topic.clone());
                let seen = *reported.entry(topic.clone()).or_insert(scene.now);
                if scene.now.distance(seen) < VERDICT_WITHIN {
                    continue;
                }
            }
            let new = opening(scene, ledger, (cluster, topic), alarm);
            if alarm.reports.len() > 1 || is_within_limit(scene, &events, &new) {
                events.push(new);
            }
        }
    }
    reported.retain(|topic, _| {
        !topic.starts_with("alarm/")
            || scene.announced(topic).is_some()
            || new_stalls.contains(topic)
    });
    for last in scene.outbox.open().values().filter(|it| it.kind == event::ALARM_RAISED) {
        // While no member of the cluster is read, nothing shows that the alarm has ended.
        let is_unknown = last.cluster.parse::<ClusterId>().is_ok_and(|cluster| {
            !current.contains_key(&cluster) && ledger.charter().cluster(&cluster).is_some()
        });
        let time = reported.entry(last.topic.clone()).or_insert(scene.now);
        if is_unknown || repeated.contains(&last.topic) {
            *time = scene.now;
        }
        if scene.now.distance(*time) < ENDS_AFTER {
            events.push(Event::clone(last));
        }
    }
    events
}

fn opening(
    scene: &Inputs,
    ledger: &Ledger,
    (cluster, name): (&ClusterId, String),
    alarm: &ClusterAlarm,
) -> Event {
    // An agent that was silent returns with the same start, and receivers drop a repeated id.
    let previous = scene.outbox.entries().rev().find(|(_, entry)| entry.event.topic == name);
    let previous = previous.map_or("", |(_, entry)| entry.event.id.as_str());
    let occasion = format!("{} {previous}", alarm.since);
    let (severity, summary) = alarms::describe(ledger, cluster, alarm);
    let (origin, since) = (ledger.history().origin(), alarm.since.min(scene.now));
    let topic = Topic { origin, name, cluster: cluster.to_string(), since, severity };
    let command = shell::quorate("status");
    let event = topic.event((event::ALARM_RAISED, &occasion), scene.now, &summary, command);
    let reporters: Vec<&str> = alarm.reports.keys().map(MemberId::as_str).collect();
    let details = [
        ("kind", alarm.kind.to_string()),
        ("target", alarm.subject.to_string()),
        (REPORTED_BY, reporters.join(", ")),
    ];
    with(event, details)
}

/// Returns whether the only reporter of `new` may open another episode. The outbox keeps the count,
/// so a change of leader does not reset it. `batch` has the events that are about to join it.
fn is_within_limit(scene: &Inputs, batch: &[Event], new: &Event) -> bool {
    let recent = scene.outbox.entries().filter(|(_, it)| scene.now.since(it.queued) < ALONE_PERIOD);
    let alike = recent.map(|(_, entry)| &*entry.event).chain(batch).filter(|it| {
        (&it.kind, &it.cluster, it.severity) == (&new.kind, &new.cluster, new.severity)
            && ["kind", REPORTED_BY].iter().all(|key| it.details.get(*key) == new.details.get(*key))
    });
    alike.count() < ALONE_MAX
}
