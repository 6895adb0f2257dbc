//! Derives events from the state and the leaves.
//!
//! A *condition*, such as a missing vote, is read from the state and compared with the open topics
//! of the outbox. A failure is read from its leaf, because the state forgets it.

mod actions;
mod alarms;
mod backups;
mod drills;
mod recovery;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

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
use super::event::{self, Topic};
use crate::tasks::presence::Presence;

/// The most contacts in one event. `charter set` knows as many roles.
const CONTACTS_MAX: usize = 4;

/// Whether each member is up. Members of unknown health are missing.
pub(crate) type Health = BTreeMap<(ClusterId, MemberId), bool>;

pub(super) struct Inputs {
    pub(super) machine: Machine,
    pub(super) outbox: Shared<Outbox>,
    pub(super) health: Health,
    pub(super) presence: Presence,
    /// The recovery time of a cluster that has lost its majority, while no playbook states one.
    pub(super) recovery_time: Span,
    pub(super) now: LogTime,
}

impl Inputs {
    /// Returns the newest event of an open topic.
    fn announced(&self, topic: &str) -> Option<&Event> {
        self.outbox.open().get(topic).map(|event| &**event)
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
    let (failures, cursor) = actions::failures(scene, ledger, leaves, from, max / 2)?;
    let mut conditions = alarms::raised(scene, ledger, reported);
    conditions.extend(votes::proposals(scene, ledger));
    conditions.extend(votes::drafts(scene, ledger));
    conditions.extend(actions::stuck(scene, ledger));
    conditions.extend(recovery::overdue(scene, ledger));
    conditions.extend(drills::missed(scene, ledger));
    conditions.extend(backups::failing(scene, ledger));
    let current: BTreeSet<&String> = conditions.iter().map(|event| &event.topic).collect();
    let over = scene.outbox.open().values().filter(|last| !current.contains(&last.topic));
    let closing: Vec<Event> = over.map(|last| closing(scene, ledger, last)).collect();
    conditions.retain(|now| scene.announced(&now.topic).is_none_or(|last| last.id != now.id));
    // Closing events go before new topics, which may be waiting for room.
    let ends = failures.into_iter().chain(closing).map(|event| (event, false));
    let events = ends.chain(conditions.into_iter().map(|event| (event, true)));
    let events = events.take(max).map(|(event, is_open)| (with_contacts(event, ledger), is_open));
    Some((events.collect(), cursor))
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
fn closing(scene: &Inputs, ledger: &Ledger, last: &Event) -> Event {
    let detail = |key: &str| last.details.get(key).map_or("", String::as_str);
    let (kind, target) = (detail("kind"), detail("target"));
    let (event, summary, command) = match last.topic.split('/').next() {
        Some("draft") => {
            let summary = format!("the draft for {target} is closed");
            (event::DRAFT_CLOSED, summary, shell::quorate("draft list"))
        }
        Some("proposal") => {
            let command = shell::quorate("proposal show").argument(detail("proposal"));
            (event::PROPOSAL_CLOSED, format!("the proposal {kind} {target} has ended"), command)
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
    event::with(closing, kept.map(|key| (key, detail(key).to_owned())))
}
