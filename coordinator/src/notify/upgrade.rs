//! Asks the operators to run `quorate upgrade` while the charter has older rules than this program.
//!
//! The leader sends it through its own outbox. Rules version 1 has no replicated one, and a
//! coordinator of the previous release would misread the topic there.

use quorate_attest::{
    charter::{Charter, Version},
    ladder::Severity,
    log_time::{LogTime, Span},
    shell,
};
use quorate_core::notify::{Event, Outbox};

use super::event::{self, Topic};

pub(super) const TOPIC: &str = "alarm/upgrade";
/// The interval of the reminders while nothing is decided.
const PENDING_EVERY: Span = Span::from_secs(24 * 3_600);
/// Their interval while the older rules still decide.
const OUTDATED_EVERY: Span = Span::from_secs(7 * 24 * 3_600);

/// Returns the next event for the outbox `own`, if one is due. Only a leader reminds, but whoever
/// has reminded closes the topic.
pub(super) fn due(charter: &Charter, own: &Outbox, leads: bool, now: LogTime) -> Option<Event> {
    let (origin, version, latest) = (&charter.origin, charter.version(), Version::LATEST);
    let last = own.open().get(TOPIC);
    if version >= latest {
        let (topic, summary) =
            (Topic::of(origin, last?), format!("it has rules version {version}"));
        let occasion = (event::ALARM_CLOSED, &version as _);
        return Some(event::finish(event::with_cluster(topic.event(
            occasion,
            now,
            &summary,
            shell::quorate("status"),
        ))));
    }
    let (severity, every, until_then) = if charter.is_upgrade_pending() {
        (Severity::P2, PENDING_EVERY, "nothing is decided, not even a recovery")
    } else {
        (Severity::P4, OUTDATED_EVERY, "it decides by the older rules")
    };
    if !leads || last.is_some_and(|last| now.since(last.time) < every) {
        return None;
    }
    let command = shell::quorate("upgrade");
    let summary = format!(
        "it has rules version {version}, and the newest is {latest}. Once every daemon runs the new \
         program, each operator runs `{command}`. Until then {until_then}."
    );
    let (name, cluster) = (TOPIC.to_owned(), origin.network.to_string());
    let topic = Topic { origin, name, cluster, since: last.map_or(now, |it| it.since), severity };
    // Another leader's reminder of the same period has the same id, so receivers can drop it.
    let period = format!("{version} {}", now.get() / every.get());
    Some(event::finish(event::with_cluster(topic.event(
        (event::ALARM_RAISED, &period),
        now,
        &summary,
        command,
    ))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::page::fixture::{announce, at};

    const DAY: u64 = 24 * 3_600;

    fn charter(version: Version) -> Charter {
        let mut charter = quorate_world::World::new().history.charter().clone();
        charter.set_version(version);
        charter
    }

    #[test]
    fn a_leader_reminds_until_the_charter_has_the_newest_rules() {
        for (version, days, words) in [
            (Version::V1, 1, "Until then nothing is decided"),
            (Version::V3, 1, "Until then nothing is decided"),
            (Version::V4, 7, "Until then it decides by the older rules"),
        ] {
            let (old, new, mut own) =
                (charter(version), charter(Version::LATEST), Outbox::default());
            assert_eq!(due(&old, &own, false, at(0)), None);
            assert_eq!(due(&new, &own, true, at(0)), None);
            let first = due(&old, &own, true, at(0)).unwrap();
            assert!(first.summary.contains(words), "{}", first.summary);
            assert_eq!(first.command, "quorate upgrade");
            announce(&mut own, first.clone(), 0);

            assert_eq!(due(&old, &own, true, at(days * DAY - 1)), None);
            let second = due(&old, &own, true, at(days * DAY)).unwrap();
            assert!(second.id != first.id && second.since == first.since);

            let end = due(&new, &own, false, at(60)).unwrap();
            assert_eq!((end.kind.as_str(), end.topic.as_str()), (event::ALARM_CLOSED, TOPIC));
            announce(&mut own, end, 60);
            assert_eq!(due(&new, &own, true, at(61)), None);
        }
    }
}
