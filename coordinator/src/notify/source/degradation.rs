//! A lasting degradation: the events of the topic `recovery/CLUSTER/degraded`.

use quorate_attest::{ladder::Severity, mutant};
use quorate_core::{Ledger, notify::Event};

use super::Inputs;
use crate::notify::{
    event::{
        self, DEGRADATION_CLOSED, DEGRADATION_NOTED, DEGRADATION_OPENED, TEXT_BYTES_MAX, Topic,
        clip, detail, with,
    },
    page::{MEMBER_CAUSES, Pager},
    service::Facts,
};

/// The detail with the members that an event is about, separated by spaces.
const MEMBERS: &str = "members";

/// Returns the current event of each degradation, or its end.
pub(super) fn current(scene: &Inputs, ledger: &Ledger) -> Vec<Event> {
    let clusters = ledger.charter().cluster.iter().map(|line| &line.name);
    let events = clusters.filter(|_| !mutant::is("degradation-untold")).filter_map(|cluster| {
        let topic = format!("recovery/{cluster}/degraded");
        let last = scene.announced(&topic);
        let Some(service) = scene.services.get(cluster) else { return last.cloned() };
        let origin = ledger.history().origin();
        let pager = Pager { origin, cluster, service, now: scene.now, sender: None };
        next(&pager, topic, last, scene.shares_hosts).or_else(|| last.cloned())
    });
    events.collect()
}

/// Returns the event that follows `last`, if one is due.
fn next(
    pager: &Pager<'_>,
    name: String,
    last: Option<&Event>,
    shares_hosts: bool,
) -> Option<Event> {
    let Pager { origin, cluster, service, now, .. } = *pager;
    if !service.seems_up() {
        return None;
    }
    let concerns = &service.concerns;
    let told = last
        .filter(|last| last.kind == DEGRADATION_OPENED)
        .map_or("", |last| detail(last, MEMBERS));
    // A list that was cut stands for all members.
    let is_told = |name: &String| told.ends_with('…') || told.split(' ').any(|told| told == name);
    let Facts { verdict, state, cause, member_causes, command, .. } = &service.facts;
    let (kind, severity, news) = match last {
        Some(last) if concerns.all.is_empty() && service.is_back() => {
            (DEGRADATION_CLOSED, last.severity, "This notice has ended.".to_owned())
        }
        _ if !concerns.overdue.iter().all(is_told) => (
            DEGRADATION_OPENED,
            Severity::P3,
            format!("No outage is known, but this has not passed by itself. Run `{command}`."),
        ),
        None if concerns.has_silent_host && shares_hosts => {
            let news = "Most coordinators see it serve. If the silent host has paged, that host is cut off.";
            (DEGRADATION_NOTED, Severity::P4, news.to_owned())
        }
        Some(_) | None => return None,
    };
    let since = last.map_or(now, |last| last.since);
    let topic = Topic { origin, name, cluster: cluster.to_string(), since, severity };
    let occasion = last.map_or_else(|| since.to_string(), |last| last.id.clone());
    let details = [
        ("target", format!("cluster:{cluster}")),
        ("state", state.clone()),
        ("cause", cause.clone()),
        (MEMBER_CAUSES, member_causes.clone()),
        (MEMBERS, Vec::from_iter(concerns.all.iter().map(String::as_str)).join(" ")),
    ];
    let event = with(topic.event((kind, &occasion), now, "", command), details);
    Some(event::finish(Event {
        summary: clip(&format!("{verdict}. {news}"), TEXT_BYTES_MAX),
        ..event
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::{page::fixture::Scene, service::Condition};

    #[test]
    fn a_degradation_asks_once_for_each_member_and_ends_only_while_the_cluster_serves() {
        let mut last: Option<Event> = None;
        for (condition, all, overdue, expected) in [
            (Condition::Up, "n2", "", "quorate.degradation.noted p4 false"),
            (Condition::Up, "n2", "", ""),
            (Condition::Up, "n2", "n2", "quorate.degradation.opened p3 true"),
            (Condition::Up, "n2 n3", "n2", ""),
            (Condition::Down, "n2 n3", "n2 n3", ""),
            (Condition::Up, "n2 n3", "n2 n3", "quorate.degradation.opened p3 true"),
            (Condition::Up, "n3", "", ""),
            (Condition::Unclear, "", "", ""),
            (Condition::Up, "", "", "quorate.degradation.closed p3 false"),
        ] {
            let mut scene = Scene::new(condition, 0);
            let concerns = &mut scene.service.concerns;
            concerns.all.extend(all.split_whitespace().map(str::to_owned));
            concerns.overdue.extend(overdue.split_whitespace().map(str::to_owned));
            concerns.has_silent_host = !all.is_empty();
            let event =
                next(&scene.pager(9), "recovery/kv/degraded".to_owned(), last.as_ref(), true);
            let outline = event.as_ref().map(|it| {
                format!("{} {} {}", it.kind, it.severity, detail(it, event::ASKS_PERSON))
            });
            assert_eq!(outline.unwrap_or_default(), expected, "{all}; {overdue}");
            last = event.or(last);
        }
    }
}
