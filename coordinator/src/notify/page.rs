//! The page of an outage: the events of the topic `recovery/CLUSTER/cluster:CLUSTER`.
//!
//! The topic names neither a coordinator nor an incarnation, so whoever can send continues the same page.

use quorate_attest::{
    id::{ClusterId, Origin},
    ladder::Severity,
    log_time::{LogTime, Span},
    reading::{Cause, ServiceState},
};
use quorate_core::notify::{Event, Outbox};
use quorate_proto::planner::FirstStep;

use super::{
    event::{self, OPERATOR_MACHINE, OUTAGE, RUN_ON, TEXT_BYTES_MAX, Topic, clip, detail, with},
    service::{Condition, Facts, Service},
};

/// The detail with the timer that has run out last.
pub(super) const TIMER: &str = "timer";
pub(super) const RTO_TARGET: &str = "rto-target";
pub(super) const RTO_MAX: &str = "rto-max";
/// The detail with the members' causes.
pub(super) const MEMBER_CAUSES: &str = "member-causes";
/// The least time between a page's event and the update for a changed verdict.
const UPDATE_AFTER: Span = Span::from_secs(10);
/// The precision of an outage's start in its first id. Coordinators hear the same last check-in at
/// slightly different times, and two outages begin further apart than this.
const START_PRECISION_MS: u64 = 5_000;

/// Returns the topic of a cluster's page.
pub(super) fn topic_name(cluster: &ClusterId) -> String {
    format!("recovery/{cluster}/cluster:{cluster}")
}

/// Returns the newest event of the cluster's page, if that is open in `outbox`.
pub(super) fn open_in<'a>(outbox: &'a Outbox, cluster: &ClusterId) -> Option<&'a Event> {
    let last: &Event = outbox.open().get(&topic_name(cluster))?;
    last.details.contains_key(OUTAGE).then_some(last)
}

/// The builder of one cluster's page.
pub(super) struct Pager<'a> {
    pub(super) origin: &'a Origin,
    pub(super) cluster: &'a ClusterId,
    pub(super) service: &'a Service,
    pub(super) now: LogTime,
    /// This coordinator's name, if it sends without a quorum.
    pub(super) sender: Option<&'a str>,
}

impl Pager<'_> {
    /// Returns the current event of a page that does not end: the first, an update, or `last`.
    pub(super) fn current(&self, last: Option<&Event>) -> Option<Event> {
        let (service, facts) = (self.service, &self.service.facts);
        let Some(last) = last else {
            return service.is_out().then(|| self.event(event::OUTAGE_OPENED, None, "", true));
        };
        let is_told = |cause| detail(last, MEMBER_CAUSES).split(' ').any(|told| told == cause);
        let has_changed = !facts.member_causes.split_whitespace().all(is_told)
            || detail(last, "cause") != facts.cause
            || last.command != facts.command;
        let is_due = service.is_out() && has_changed && self.now.since(last.time) >= UPDATE_AFTER;
        Some(if is_due { self.update(event::OUTAGE_UPDATED, last, "") } else { last.clone() })
    }

    /// Builds the event that follows `last`, and asks for nobody. `news` is empty, or whole sentences
    /// after a space.
    pub(super) fn update(&self, kind: &str, last: &Event, news: &str) -> Event {
        with(self.event(kind, Some(last), news, false), [(TIMER, detail(last, TIMER).to_owned())])
    }

    /// Builds the event for a `timer` that has run out, with `news` like an update's.
    pub(super) fn overdue(&self, last: &Event, timer: &str, news: &str, asks: bool) -> Event {
        let event = self.event(event::RECOVERY_OVERDUE, Some(last), news, asks);
        with(event, [(TIMER, timer.to_owned()), (event::ASKS_PERSON, asks.to_string())])
    }

    /// Builds the last event, with `outcome` like the `news` of an update.
    pub(super) fn closing(&self, last: &Event, outcome: &str) -> Event {
        let lasted = Span::from_secs(self.service.changed.since(last.since).get() / 1_000).words();
        let Facts { verdict, state, command, .. } = &self.service.facts;
        let end = if state == ServiceState::NotServing.as_str() {
            format!("That is deliberate, so this page ends after {lasted}.")
        } else if detail(last, "cause") == Cause::Unreachable.as_str() && outcome.is_empty() {
            format!("Contact is back after {lasted}.")
        } else if state == ServiceState::Degraded.as_str() {
            format!("The outage has ended after {lasted}. Next, run `{command}`.")
        } else {
            format!("The outage has ended after {lasted}.")
        };
        let summary = format!("{verdict}. {end}{outcome}");
        let event = self.event(event::RECOVERY_CLOSED, Some(last), "", false);
        Event { summary: clip(&summary, TEXT_BYTES_MAX), ..event }
    }

    /// Returns the verdict to report. While the current one is unclear, that of `last` stands.
    pub(super) fn facts(&self, last: Option<&Event>) -> Facts {
        let Some(last) = last.filter(|_| self.service.condition == Condition::Unclear) else {
            return self.service.facts.clone();
        };
        let [verdict, state, cause, missing, member_causes, next] =
            ["verdict", "state", "cause", "missing-members", MEMBER_CAUSES, "next"]
                .map(|key| detail(last, key).to_owned());
        let (command, step) = (last.command.clone(), detail(last, "step").parse().ok());
        Facts { verdict, state, cause, missing, member_causes, command, step, next }
    }

    fn event(&self, kind: &str, last: Option<&Event>, news: &str, asks: bool) -> Event {
        let Facts { verdict, state, cause, missing, member_causes, command, step, next } =
            self.facts(last);
        let since = last.map_or(self.service.since, |last| last.since);
        let began = since.to_cosign_time().utc();
        let run = if asks { "Run" } else { "This is only an update: whoever handles it uses" };
        let mut summary = format!(
            "{verdict}. It began at {began}.{news} {run} `{command}` on {OPERATOR_MACHINE}."
        );
        if let Some(sender) = self.sender {
            summary += &format!(
                " Sent by {sender}, which reaches no quorum of coordinators; it may be the one that is cut off."
            );
            if step == Some(FirstStep::DeclareDead) {
                summary += " The command checks that first, and asks before it changes anything.";
            } else if cause == Cause::Unreachable.as_str() {
                summary +=
                    " The command asks the other hosts, and names the recovery if they are lost.";
            }
        }
        let (name, cluster) = (topic_name(self.cluster), self.cluster.to_string());
        let details = [
            (OUTAGE, name.clone()),
            ("target", format!("cluster:{cluster}")),
            ("verdict", verdict),
            ("state", state),
            ("cause", cause),
            ("step", step.map_or("", FirstStep::as_str).to_owned()),
            ("next", next),
            ("missing-members", missing),
            (MEMBER_CAUSES, member_causes),
            (RUN_ON, OPERATOR_MACHINE.to_owned()),
            ("sent-by", self.sender.unwrap_or_default().to_owned()),
        ];
        let topic = Topic { origin: self.origin, name, cluster, since, severity: Severity::P1 };
        let occasion = last
            .map_or_else(|| (since.get() / START_PRECISION_MS).to_string(), |last| last.id.clone());
        let event = with(topic.event((kind, &occasion), self.now, "", command), details);
        Event { summary: clip(&summary, TEXT_BYTES_MAX), ..event }
    }
}

/// A scripted cluster `kv`, for the tests of this module's users as well.
#[cfg(test)]
pub(super) mod fixture {
    use quorate_core::notify::{OutboxChange, Queued};

    use super::*;
    use crate::notify::concerns::Lasting;

    pub(in crate::notify) struct Scene {
        origin: Origin,
        pub(in crate::notify) cluster: ClusterId,
        pub(in crate::notify) service: Service,
    }

    pub(in crate::notify) fn at(seconds: u64) -> LogTime {
        LogTime::new(1_767_225_600_000 + seconds * 1_000).unwrap()
    }

    pub(in crate::notify) fn push(outbox: &mut Outbox, queued: Queued, second: u64) {
        let change = OutboxChange::Enqueue { next: outbox.next(), cursor: 0, events: vec![queued] };
        assert_eq!(outbox.apply(change, at(second)), Ok(true));
    }

    /// Enqueues `event` for no sink. Its topic stays open unless the event ends it.
    pub(in crate::notify) fn announce(outbox: &mut Outbox, event: Event, second: u64) {
        let is_open = !event::is_end(&event);
        push(outbox, Queued { event, sinks: Vec::new(), is_open }, second);
    }

    impl Scene {
        /// Builds a cluster whose condition began at the second `since`, and has settled.
        pub(in crate::notify) fn new(condition: Condition, since: u64) -> Self {
            let [verdict, state, cause, missing] = match condition {
                Condition::Down => {
                    ["kv is not serving: n2 and n3 are lost", "not-serving", "quorum-lost", "n2 n3"]
                }
                Condition::Up => ["kv is serving: all take part", "serving", "", ""],
                Condition::Silent => ["kv is silent", "unknown", "agents-silent", ""],
                Condition::Unclear => ["kv is unread", "unknown", "no-reports", ""],
            }
            .map(str::to_owned);
            let (command, step) =
                ("quorate declare-dead kv".to_owned(), Some(FirstStep::DeclareDead));
            let facts = Facts {
                verdict,
                state,
                cause,
                missing,
                member_causes: String::new(),
                command,
                step,
                next: String::new(),
            };
            let (changed, since) = (at(since), at(since));
            Self {
                origin: "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap(),
                cluster: "kv".parse().unwrap(),
                service: Service {
                    condition,
                    is_settled: true,
                    changed,
                    since,
                    facts,
                    concerns: Lasting::default(),
                },
            }
        }

        pub(in crate::notify) fn pager(&self, now: u64) -> Pager<'_> {
            let Self { origin, cluster, service } = self;
            Pager { origin, cluster, service, now: at(now), sender: None }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::ClusterVerdict;

    use super::{fixture::Scene, *};

    #[test]
    fn the_page_has_the_first_step_of_the_planner() {
        let advice = ["quorate status", "status", "Start n2: quorate agent start-member"];
        let [command, step, next] = advice.map(str::to_owned);
        let mut scene = Scene::new(Condition::Down, 0);
        scene.service.facts.advise(ClusterVerdict { command, step, next, ..Default::default() });
        let page = scene.pager(12).current(None).unwrap();
        assert_eq!([page.command.as_str(), detail(&page, "step"), detail(&page, "next")], advice);
    }

    #[test]
    fn a_late_plan_does_not_update_the_page_of_the_same_trouble() {
        let before = Scene::new(Condition::Down, 0);
        let page = before.pager(12).current(None).unwrap();
        for (missing, next, is_kept) in
            [("n2 n3", "", true), ("n2", "", false), ("n2 n3", "Free some space", false)]
        {
            let mut scene = Scene::new(Condition::Down, 0);
            let [command, step, next] = ["quorate status", "status", next].map(str::to_owned);
            let facts = &mut scene.service.facts;
            missing.clone_into(&mut facts.missing);
            facts.advise(ClusterVerdict { command, step, next, ..Default::default() });
            facts.keep_command(&before.service.facts);
            assert_eq!(scene.pager(60).current(Some(&page)).unwrap() == page, is_kept);
        }
    }

    #[test]
    fn the_page_says_what_is_down_since_when_and_what_to_run_where() {
        let scene = Scene::new(Condition::Down, 0);
        let page = scene.pager(12).current(None).unwrap();
        assert_eq!(
            page.summary,
            "kv is not serving: n2 and n3 are lost. It began at 2026-01-01T00:00:00Z. \
             Run `quorate declare-dead kv` on an operator's machine, \
             with QUORATE_CONFIG set to that operator's config.toml."
        );
        assert_eq!(page.command, "quorate declare-dead kv");
        let survivor = Pager { sender: Some("coordinator 2"), ..scene.pager(14) };
        assert_eq!(survivor.current(None).unwrap().id, page.id);
        assert_ne!(Scene::new(Condition::Down, 90).pager(99).current(None).unwrap().id, page.id);
    }

    #[test]
    fn only_an_event_that_asks_for_a_person_says_run() {
        let scene = Scene::new(Condition::Down, 0);
        let (page, pager) = (scene.pager(10).current(None).unwrap(), scene.pager(200));
        let update = pager.update(event::OUTAGE_UPDATED, &page, "");
        for Event { summary, .. } in [update, pager.overdue(&page, "rto-target", "", false)] {
            assert!(summary.contains("only an update") && !summary.contains("Run"), "{summary}");
        }
        assert!(pager.overdue(&page, "rto-target", "", true).summary.contains(" Run `quorate "));
    }

    #[test]
    fn a_survivor_vouches_only_for_the_command_that_checks_the_quorum() {
        let mut scene = Scene::new(Condition::Down, 0);
        for (step, checks) in [(FirstStep::DeclareDead, true), (FirstStep::Doctor, false)] {
            scene.service.facts.step = Some(step);
            let survivor = Pager { sender: Some("coordinator 2"), ..scene.pager(14) };
            let summary = survivor.current(None).unwrap().summary;
            assert_eq!(summary.contains("checks that first"), checks, "{summary}");
        }
    }

    #[test]
    fn the_end_says_what_is_left_to_do_and_calls_no_halt_a_recovery() {
        let page = Scene::new(Condition::Down, 0).pager(10).current(None).unwrap();
        let end = |state: ServiceState| {
            let mut scene = Scene::new(Condition::Up, 60);
            scene.service.facts.state = state.to_string();
            scene.pager(63).closing(&page, "").summary
        };
        let (whole, halted) = (end(ServiceState::Serving), end(ServiceState::NotServing));
        assert!(whole.contains("The outage has ended") && !whole.contains("Next"), "{whole}");
        assert!(halted.contains("deliberate") && !halted.contains("has ended"), "{halted}");
        assert!(end(ServiceState::Degraded).ends_with("Next, run `quorate declare-dead kv`."));
    }

    #[test]
    fn a_cause_that_becomes_known_updates_the_page_once() {
        let mut scene = Scene::new(Condition::Down, 0);
        let page = scene.pager(10).current(None).unwrap();
        scene.service.facts.member_causes = "disk-full no-peers".to_owned();
        let update = scene.pager(20).current(Some(&page)).unwrap();
        assert_eq!(update.kind, event::OUTAGE_UPDATED);
        scene.service.facts.member_causes = "disk-full".to_owned();
        assert_eq!(scene.pager(60).current(Some(&update)).unwrap(), update);
    }

    #[test]
    fn only_a_settled_change_updates_the_page() {
        let page = Scene::new(Condition::Silent, 0).pager(15).current(None).unwrap();
        let next =
            |condition, now| Scene::new(condition, 16).pager(now).current(Some(&page)).unwrap();
        assert_eq!(next(Condition::Silent, 60), page);
        assert_eq!(next(Condition::Unclear, 60), page);
        assert_eq!(next(Condition::Down, 21), page, "too soon");
        let update = next(Condition::Down, 60);
        assert_eq!((update.kind.as_str(), update.since), (event::OUTAGE_UPDATED, page.since));
        assert_eq!(detail(&update, "missing-members"), "n2 n3");
    }
}
