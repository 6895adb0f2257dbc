//! TLS certificates that expire soon.
//!
//! Most certificates of a deployment expire on one day, so there is one topic for each cure, and not for
//! each name. An operator who is away then also hides no host's certificate.

use quorate_attest::{charter::Charter, id::KeyName, ladder::Severity, log_time::LogTime, shell};
use quorate_core::notify::Event;

use super::Inputs;
use crate::{
    notify::event::{self, Topic, with},
    storage::certificates::{Seen, Validity},
};

const DAY: u64 = 24 * 3_600;
/// The most names in a summary.
const NAMED_MAX: usize = 8;

/// The certificates that share a topic.
struct Group {
    topic: &'static str,
    subject: &'static str,
    cure: &'static str,
    /// Each severity with the days before the end at which it begins, the highest first.
    stages: &'static [(Severity, u64)],
}

const HOSTS: Group = Group {
    topic: "alarm/certificates/hosts",
    subject: "certificate",
    cure: "Run `quorate apply` on the machine with the TLS authority, then `sudo quorate up` on each host",
    stages: &[(Severity::P1, 2), (Severity::P2, 7), (Severity::P3, 28)],
};
const OPERATORS: Group = Group {
    topic: "alarm/certificates/operators",
    subject: "certificate",
    cure: "Run `quorate apply` on the machine with the TLS authority, then on each operator's",
    stages: &[(Severity::P2, 7), (Severity::P3, 28)],
};
const AUTHORITY: Group = Group {
    topic: "alarm/certificates/authority",
    subject: "authority",
    cure: "Create another with `quorate tls create-authority`, add it to `authorities` in \
           quorate.toml, and move to it with `sudo quorate up` and `quorate apply`",
    stages: &[(Severity::P1, 7), (Severity::P2, 30), (Severity::P3, 90)],
};

impl Group {
    /// Returns the severity of a certificate. A short-lived one counts only in the last quarter of its
    /// life, because its renewal is due in the last third.
    fn severity(&self, validity: Validity, now: u64) -> Option<Severity> {
        let (left, life) =
            (validity.until.saturating_sub(now), validity.until.saturating_sub(validity.from));
        let mut stages = self.stages.iter().rev().zip([4, 8, 16]);
        let reached = stages.rfind(|((_, days), part)| left <= (days * DAY).min(life / part));
        reached.map(|((severity, _), _)| *severity)
    }

    /// Returns the event for those of `all` that expire soon. `last` is the one that was announced.
    fn event<'a>(
        &self,
        all: impl Iterator<Item = (&'a KeyName, Validity)>,
        (charter, last): (&Charter, Option<&Event>),
        now: LogTime,
    ) -> Option<Event> {
        let seconds = now.get() / 1_000;
        let mut due = Vec::from_iter(
            all.filter_map(|(name, it)| Some((self.severity(it, seconds)?, it.until, name))),
        );
        due.sort();
        let &(severity, until, _) = due.first()?;
        let network = charter.origin.network.to_string();
        let short = |name: &'a KeyName| name.as_str().get(network.len() + 1..).unwrap_or_default();
        let names = Vec::from_iter(due.iter().map(|(_, _, name)| short(name)));
        let mut named = Vec::from_iter(names.iter().copied().take(NAMED_MAX)).join(", ");
        if names.len() > NAMED_MAX {
            named += &format!(" and {} more", names.len() - NAMED_MAX);
        }
        let end = LogTime::new(until.saturating_mul(1_000)).unwrap_or(now).utc().to_string();
        let verb = if until <= seconds { "expired" } else { "expires" };
        let first = if names.len() > 1 { "the first " } else { "" };
        let Self { subject, cure, .. } = self;
        let summary =
            format!("renew the TLS {subject} of {named}: {first}{verb} at {end}. {cure}.");
        let details = [("names", names.join(" ")), ("expires", end)];
        let (origin, since) = (&charter.origin, last.map_or(now, |last| last.since));
        let topic =
            Topic { origin, name: self.topic.to_owned(), cluster: network, since, severity };
        // Renewing the hosts one by one announces nothing new.
        let occasion = format!("{since} {severity} {}", until / DAY);
        let occasion = (event::CERTIFICATE_EXPIRING, &occasion as _);
        Some(with(topic.event(occasion, now, &summary, shell::quorate("apply")), details))
    }
}

/// Returns the current event of each topic.
pub(super) fn expiring(scene: &Inputs, charter: &Charter) -> Vec<Event> {
    events(&scene.certificates, charter, |topic| scene.announced(topic), scene.now)
}

fn events<'a>(
    seen: &Seen,
    charter: &Charter,
    announced: impl Fn(&str) -> Option<&'a Event>,
    now: LogTime,
) -> Vec<Event> {
    let all =
        || charter.keys().filter_map(|key| Some((key.name(), *seen.get(key.name().as_str())?)));
    let own = |is_operator: bool| {
        let wanted = all().filter(move |(name, _)| charter.operator(name).is_some() == is_operator);
        wanted.map(|(name, dates)| (name, dates.own))
    };
    let authorities = all().filter_map(|(name, dates)| Some((name, dates.authority?)));
    let events = [
        HOSTS.event(own(false), (charter, announced(HOSTS.topic)), now),
        OPERATORS.event(own(true), (charter, announced(OPERATORS.topic)), now),
        AUTHORITY.event(authorities, (charter, announced(AUTHORITY.topic)), now),
    ];
    // A new leader cannot know of a renewal before it has met the holder.
    let is_unseen = |short: &str| {
        let name = format!("{}/{short}", charter.origin.network);
        !seen.contains_key(&name) && charter.keys().any(|key| key.name().as_str() == name)
    };
    let open = [HOSTS, OPERATORS, AUTHORITY].map(|group| {
        announced(group.topic).filter(|it| {
            it.kind == event::CERTIFICATE_EXPIRING
                && event::detail(it, "names").split(' ').any(is_unseen)
        })
    });
    events.into_iter().zip(open).filter_map(|(due, open)| due.or_else(|| open.cloned())).collect()
}

#[cfg(test)]
mod tests {
    use Severity::{P1, P2, P3};

    use super::*;
    use crate::storage::certificates::Dates;

    const START: u64 = 20_000 * DAY;

    fn days(count: u64) -> Validity {
        Validity { from: START, until: START + count * DAY }
    }

    #[test]
    fn the_severity_rises_weeks_ahead_but_not_before_a_renewal_is_due() {
        for (group, life, left, expected) in [
            (HOSTS, 365, 29, None),
            (HOSTS, 365, 28, Some(P3)),
            (HOSTS, 365, 7, Some(P2)),
            (HOSTS, 365, 2, Some(P1)),
            (HOSTS, 30, 8, None),
            (HOSTS, 30, 7, Some(P3)),
            (OPERATORS, 365, 0, Some(P2)),
            (AUTHORITY, 3_650, 90, Some(P3)),
            (AUTHORITY, 3_650, 7, Some(P1)),
        ] {
            let found = group.severity(days(life), START + (life - left) * DAY);
            assert_eq!(found, expected, "{}: {left} of {life} days", group.topic);
        }
    }

    #[test]
    fn one_event_names_all_hosts_and_lasts_until_the_last_is_renewed() {
        let charter = quorate_world::World::new().history.charter().clone();
        let dates = |life| Dates { own: days(life), authority: None };
        let mut seen =
            Seen::from_iter(charter.keys().map(|it| (it.name().to_string(), dates(365))));
        seen.insert("example.org/prod/agent/removed".to_owned(), dates(1));
        let at = |day: u64| LogTime::new((START + day * DAY) * 1_000).unwrap();
        assert_eq!(events(&seen, &charter, |_| None, at(300)), []);

        let [hosts, operators] = events(&seen, &charter, |_| None, at(340)).try_into().unwrap();
        assert_eq!((hosts.severity, operators.topic.as_str()), (P3, OPERATORS.topic));
        assert!(hosts.summary.contains("coordinator/1") && !hosts.summary.contains("operator/"));
        assert_eq!(event::detail(&hosts, "expires"), at(365).utc().to_string());

        let last = |topic: &str| (topic == HOSTS.topic).then_some(&hosts);
        seen.insert(charter.coordinator[0].name().to_string(), dates(700));
        assert_eq!(events(&seen, &charter, last, at(341))[0].id, hosts.id);
        let urgent = events(&seen, &charter, last, at(364)).remove(0);
        assert!(urgent.severity == P1 && urgent.id != hosts.id && urgent.since == hosts.since);
        seen.values_mut().for_each(|it| *it = dates(700));
        assert_eq!(events(&seen, &charter, last, at(364)), []);
        seen.remove(charter.coordinator[0].name().as_str());
        assert_eq!(events(&seen, &charter, last, at(364))[0].id, hosts.id);
    }
}
