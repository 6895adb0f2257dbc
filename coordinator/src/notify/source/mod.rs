//! Derives events from the state and the leaves.
//!
//! A *condition*, such as a missing vote, is read from the state and compared with the open topics
//! of the outbox. A failure is read from its leaf, because the state forgets it.

mod actions;
mod alarms;
mod backups;
mod degradation;
mod drills;
mod ending;
mod expiry;
mod moot;
mod outage;
mod recovery;
mod restore;
mod votes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_attest::{
    id::{ClusterId, MemberId},
    log_time::{LogTime, Span},
    shared::Shared,
    shell,
};
use quorate_core::{
    Ledger, Machine,
    notify::{Event, Outbox},
};
use quorate_store::LeavesView;

pub(super) use self::alarms::LastReported;
use self::ending::Ending;
use super::{
    event::{self, Topic},
    service::Services,
};
use crate::{storage::certificates::Seen, tasks::presence::Presence};

/// The most contacts in one event. `charter set` knows as many roles.
const CONTACTS_MAX: usize = 4;

/// Whether each member is up. Members of unknown health are missing.
pub(crate) type Health = BTreeMap<(ClusterId, MemberId), bool>;

pub(super) struct Inputs {
    pub(super) machine: Machine,
    pub(super) outbox: Shared<Outbox>,
    /// This coordinator's own outbox, with the pages that it has sent without a quorum.
    pub(super) own: Shared<Outbox>,
    pub(super) services: Arc<Services>,
    pub(super) health: Health,
    pub(super) presence: Presence,
    pub(super) certificates: Arc<Seen>,
    /// The recovery time of a cluster that does not serve, while no playbook states one.
    pub(super) recovery_time: Span,
    /// Whether coordinators run on the members' hosts, so that a silent host may page by itself.
    pub(super) shares_hosts: bool,
    pub(super) now: LogTime,
}

impl Inputs {
    /// Returns the newest event of an open topic.
    fn announced(&self, topic: &str) -> Option<&Event> {
        self.outbox.open().get(topic).map(|event| &**event)
    }

    /// Returns whether a member is up, if that is known.
    fn is_up(&self, cluster: &ClusterId, member: &MemberId) -> Option<bool> {
        self.health.get(&(cluster.clone(), member.clone())).copied()
    }
}

/// Returns at most `max` new events, each with whether its topic stays open, and the number of
/// leaves that they cover. `from` is that number after the last look.
pub(super) fn events(
    scene: &Inputs,
    leaves: &LeavesView,
    from: Option<u64>,
    max: usize,
    reported: &mut LastReported,
) -> Option<(Vec<(Event, bool)>, u64)> {
    let ledger = scene.machine.state().ledger()?;
    // The leaves follow the state by a moment, and closing events need them.
    if leaves.size() < ledger.history().size() {
        return None;
    }
    let (failures, cursor) = actions::failures(scene, ledger, leaves, from, max / 2)?;
    let mut conditions = alarms::raised(scene, ledger, reported);
    let pages = outage::pages(scene, ledger, leaves, &conditions);
    conditions.extend(votes::proposals(scene, ledger));
    conditions.extend(votes::drafts(scene, ledger));
    conditions.extend(actions::stuck(scene, ledger, reported));
    conditions.extend(recovery::overdue(scene, ledger, |it| pages.contains_key(it.as_str())));
    conditions.extend(drills::missed(scene, ledger));
    conditions.extend(backups::failing(scene, ledger));
    conditions.extend(expiry::expiring(scene, ledger.charter()));
    let mut notices = degradation::current(scene, ledger);
    let paged = || pages.values().map(|page| &page.event);
    let mut current: BTreeSet<&String> = paged().map(|it| &it.topic).collect();
    current.extend(conditions.iter().chain(&notices).map(|it| &it.topic));
    let over = scene.outbox.open().values().filter(|last| !current.contains(&last.topic));
    let closing: Vec<Event> = over.map(|last| closing(scene, ledger, leaves, last)).collect();
    let is_new = |now: &Event| scene.announced(&now.topic).is_none_or(|last| last.id != now.id);
    conditions.retain(|now| is_new(now) && !outage::is_held(scene, &pages, now));
    notices.retain(is_new);
    let notices = notices.into_iter().map(|event| {
        let is_open = !event::is_end(&event);
        (event, is_open)
    });
    let (ended, begun): (Vec<Event>, Vec<Event>) =
        paged().filter(|now| is_new(now)).cloned().partition(event::is_end);
    // A page begins before its other events and ends after them. No failure may be cut off, because
    // the cursor has passed it. Closing events go before new topics, which may be waiting for room.
    let first = begun.into_iter().take(max / 2).map(|event| (event, true));
    let ends = failures.into_iter().chain(closing).map(|event| (event, false));
    let others = ends.chain(conditions.into_iter().map(|event| (event, true)));
    let others = others.map(|(event, is_open)| (rated(&scene.services, event), is_open));
    let others = others.map(|(event, is_open)| (outage::join(&pages, event), is_open));
    let events = first.chain(others).chain(ended.into_iter().map(|event| (event, false)));
    let events = events.chain(notices).take(max);
    let events = events.map(|(it, is_open)| (event::finish(with_contacts(it, ledger)), is_open));
    Some((events.collect(), cursor))
}

/// Lets the severity of a failed, stuck or overdue recovery follow its cluster's verdict. Votes and
/// alarms keep theirs: a declaration or a double signature is urgent while the cluster serves.
fn rated(services: &Services, mut event: Event) -> Event {
    let service = event.cluster.parse::<ClusterId>().ok().and_then(|it| services.get(&it));
    if let Some(service) = service
        && matches!(event::topic_kind(&event), "action" | "recovery")
    {
        event.severity = service.limit(event.severity);
    }
    event
}

/// Adds the charter's settings `contact-ROLE` of the event's cluster to its details.
fn with_contacts(mut event: Event, ledger: &Ledger) -> Event {
    if let Ok(cluster) = event.cluster.parse() {
        let rules = ledger.charter().rules(&cluster).into_iter();
        let contacts = rules.filter(|(name, _)| name.as_str().starts_with("contact-"));
        let contacts = contacts.map(|(name, address)| (name.to_string(), address.to_string()));
        event.details.extend(contacts.take(CONTACTS_MAX));
    }
    event
}

/// Builds the event that closes the topic of `last`.
fn closing(scene: &Inputs, ledger: &Ledger, leaves: &LeavesView, last: &Event) -> Event {
    let detail = |key: &str| event::detail(last, key);
    let mut outcome = Vec::new();
    let (kind, target) = (detail("kind"), detail("target"));
    let (event, summary, command) = match last.topic.split('/').next() {
        Some("draft") => {
            let summary = format!("the draft for {target} is closed");
            (event::DRAFT_CLOSED, summary, shell::quorate("draft list"))
        }
        Some("proposal") => {
            let command = shell::quorate("proposal show").argument(detail("proposal"));
            let mut summary = format!("the proposal {kind} {target} has ended");
            let id = detail("proposal").parse().ok();
            if let Some(ending) =
                id.and_then(|id| Ending::of(&scene.outbox, ending::newest(leaves), id))
            {
                summary += &format!(": {}", ending.words);
                outcome = ending.details;
            }
            (event::PROPOSAL_CLOSED, summary, command)
        }
        Some("action") => {
            let command = shell::quorate("decision show").argument(detail("decision"));
            (event::ACTION_CLOSED, format!("{kind} {target} is no longer stuck"), command)
        }
        Some("drill") => {
            let summary = format!("the drills of {target} need no more attention");
            (event::DRILL_CLOSED, summary, shell::quorate("drill report"))
        }
        Some("backup") => {
            let summary = format!("the backups of {target} need no more attention");
            (event::BACKUP_CLOSED, summary, shell::quorate("status"))
        }
        Some("alarm") if last.kind == event::CERTIFICATE_EXPIRING => {
            let summary = format!("the TLS renewal is complete for {}", detail("names"));
            (event::CERTIFICATE_CLOSED, summary, shell::quorate("doctor"))
        }
        Some("alarm") => {
            let summary = format!("no agent reports the alarm {kind} for {target} any more");
            (event::ALARM_CLOSED, summary, shell::quorate("status"))
        }
        _ => {
            let summary = format!("the recovery of {target} is no longer overdue");
            (event::RECOVERY_CLOSED, summary, shell::quorate("status"))
        }
    };
    let topic = Topic::of(ledger.history().origin(), last);
    let closing = topic.event((event, &last.id), scene.now, &summary, command);
    let kept = ["draft", "proposal", "decision", "kind", "target"];
    let closing = event::with(closing, kept.map(|key| (key, detail(key).to_owned())));
    event::with(closing, outcome)
}

#[cfg(test)]
mod tests {
    use quorate_attest::ladder::Severity::{P1, P2};

    use super::*;
    use crate::notify::{page::fixture::Scene, service::Condition};

    #[test]
    fn a_setback_has_the_highest_severity_only_if_the_cluster_may_be_down() {
        let page = Scene::new(Condition::Down, 0).pager(10).current(None).unwrap();
        for (topic, condition, expected) in [
            ("action/kv/1/stuck", Condition::Up, P2),
            ("action/kv/1/stuck", Condition::Down, P1),
            ("action/kv/1/stuck", Condition::Silent, P1),
            ("recovery/kv/member:n2", Condition::Up, P2),
            ("proposal/1", Condition::Up, P1),
            ("alarm/kv/double-sign/member:n1", Condition::Up, P1),
        ] {
            let service = Scene::new(condition, 0).service;
            let services = Services::from([("kv".parse().unwrap(), service)]);
            let event = Event { topic: topic.to_owned(), ..page.clone() };
            assert_eq!(rated(&services, event).severity, expected, "{topic}, {condition:?}");
        }
    }
}
