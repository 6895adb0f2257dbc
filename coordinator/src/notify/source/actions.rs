//! Actions that have ended badly, or do not end.

use quorate_attest::{
    agent_statement::Effect,
    id::ClusterId,
    ladder::Severity,
    leaf::{Leaf, LeafKind},
    log_time::{LogTime, Span},
    number::DecisionNumber,
    operator_statement::Subject,
    proposal::Proposal,
    remediation::Kind,
    shell,
};
use quorate_core::{Ledger, notify::Event};
use quorate_store::LeavesView;

use super::{Inputs, alarms::LastReported};
use crate::notify::{
    event::{self, Topic, with},
    outbox::GIVE_UP_AFTER,
};
use crate::tasks::slow_start::{self, START_MAX};

/// The most leaves of one look.
const LEAVES_MAX: u64 = 4_096;
const BYTES_MAX: usize = 8 << 20;
/// How many leaves are searched backwards, at the first look and for an outcome's decision.
const LOOK_BACK: u64 = 256;
/// The oldest failure that the first look reports.
const FIRST_LOOK_AGE: Span = Span::from_secs(600);
/// The time after a member's start for its stability window, by default 30 s, and for the report.
const SETTLES_WITHIN: Span = Span::from_secs(60);

/// Returns at most `max` events of the leaves from `from` on, and the index at which to continue.
pub(super) fn failures(
    scene: &Inputs,
    ledger: &Ledger,
    leaves: &LeavesView,
    from: Option<u64>,
    max: usize,
) -> Option<(Vec<Event>, u64)> {
    let age_max = if from.is_some() { GIVE_UP_AFTER } else { FIRST_LOOK_AGE };
    let mut cursor = from.unwrap_or_else(|| leaves.size().get().saturating_sub(LOOK_BACK));
    let mut events = Vec::new();
    for (index, bytes) in leaves.range(cursor..cursor.saturating_add(LEAVES_MAX), BYTES_MAX).ok()? {
        if events.len() >= max {
            break;
        }
        cursor = index + 1;
        if LeafKind::of_entry(&bytes) == Some(LeafKind::Charter) {
            continue;
        }
        let Ok(leaf) = Leaf::parse(&bytes) else { continue };
        let event = if let Leaf::Act(signed) = &leaf {
            let act = &signed.statement;
            let Some(Subject::Decision(token)) = act.subject() else { continue };
            acknowledged(scene, ledger, &events, &topic_name(&act.cluster, token.number))
        } else {
            let failure = Failure::of(leaf, || decided_before(leaves, index));
            failure.map(|failure| failure.event(ledger, index))
        };
        events.extend(event.filter(|event| scene.now.since(event.time) <= age_max));
    }
    Some((events, cursor))
}

fn topic_name(cluster: &ClusterId, number: DecisionNumber) -> String {
    format!("action/{cluster}/{number}")
}

/// A leaf that records a bad end.
struct Failure {
    cluster: ClusterId,
    number: DecisionNumber,
    time: LogTime,
    /// The action, if it is known.
    proposal: Option<Proposal>,
    /// `ineffective`, `harmful`, `failed`, `refused`, `cancelled`, `incomplete` or `abandoned`.
    result: &'static str,
    cause: String,
}

impl Failure {
    fn of(leaf: Leaf, proposal: impl FnOnce() -> Option<Proposal>) -> Option<Self> {
        match leaf {
            Leaf::Outcome(outcome) => {
                let report = &outcome.report.statement;
                let result = match report.effect {
                    Effect::Effective => return None,
                    Effect::Unmeasured if report.is_success() => return None,
                    Effect::Ineffective => "ineffective",
                    Effect::Harmful => "harmful",
                    Effect::Inconclusive | Effect::None | Effect::Unmeasured => "failed",
                };
                let cause = format!("{} reports {}", report.agent, report.answer);
                let (cluster, number, time) = (outcome.cluster, outcome.number, outcome.time);
                Some(Self { cluster, number, time, proposal: proposal(), result, cause })
            }
            Leaf::Void(void) => {
                let number = void.decision()?;
                let (result, cause) = match void.cancelled() {
                    Some((_, cause)) if void.is_release() => ("incomplete", cause.explain()),
                    Some((_, cause)) => ("cancelled", cause.explain()),
                    None => ("refused", "the coordinators refused to certify it"),
                };
                let (cluster, time, proposal) = (void.cluster, void.time, Some(void.proposal));
                Some(Self { cluster, number, time, proposal, result, cause: cause.to_owned() })
            }
            Leaf::Decision(decision) if decision.proposal.kind == Kind::Abandon => {
                let number = decision.proposal.target.as_str().strip_prefix("decision:")?;
                Some(Self {
                    number: number.parse().ok()?,
                    cause: decision.proposal.reason.to_text(),
                    cluster: decision.cluster,
                    time: decision.time,
                    proposal: None,
                    result: "abandoned",
                })
            }
            Leaf::Decision(_)
            | Leaf::Charter(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Act(_)
            | Leaf::Incarnation(_) => None,
        }
    }

    fn event(self, ledger: &Ledger, leaf: u64) -> Event {
        let Self { cluster, number, time, proposal, result, cause } = self;
        let is_false_alarm =
            proposal.as_ref().is_some_and(|it| ledger.history().is_false_alarm(it));
        let (result, severity) = rate(result, is_false_alarm);
        let topic = Topic {
            origin: ledger.history().origin(),
            name: topic_name(&cluster, number),
            cluster: cluster.to_string(),
            since: time,
            severity,
        };
        let named = proposal.map(|it| (it.kind.to_string(), it.target.to_string()));
        let action = named.as_ref().map(|(kind, target)| format!(" ({kind} {target})"));
        let summary = format!("decision {number}{} ended: {result}", action.unwrap_or_default());
        let (decision, (kind, target)) = (format!("{cluster}/{number}"), named.unwrap_or_default());
        let command = shell::quorate("decision show").argument(&decision);
        let details = [
            ("decision", decision),
            ("token", ledger.token_in(&cluster, number).to_string()),
            ("kind", kind),
            ("target", target),
            ("result", result.to_owned()),
            ("cause", cause),
            (event::FALSE_ALARM, if severity == Severity::P4 { "true" } else { "" }.to_owned()),
        ];
        with(topic.event((event::ACTION_FAILED, &leaf), time, &summary, command), details)
    }
}

/// Returns the word and the severity of a result. A false alarm is only information, except that
/// of an executor which let its decision expire.
fn rate(result: &'static str, is_false_alarm: bool) -> (&'static str, Severity) {
    match result {
        "failed" if is_false_alarm => ("declined", Severity::P4),
        "refused" if is_false_alarm => (result, Severity::P4),
        "harmful" => (result, Severity::P1),
        _ => (result, Severity::P2),
    }
}

/// Returns the proposal that the outcome at `index` reports on, if its decision is nearby.
fn decided_before(leaves: &LeavesView, index: u64) -> Option<Proposal> {
    let leaf = |index| Leaf::parse(&leaves.get(index).ok()??).ok();
    let Leaf::Outcome(outcome) = leaf(index)? else { return None };
    (index.saturating_sub(LOOK_BACK)..index).rev().filter_map(leaf).find_map(|leaf| {
        let Leaf::Decision(decision) = leaf else { return None };
        let is_it = decision.cluster == outcome.cluster && decision.number == outcome.number;
        is_it.then_some(decision.proposal)
    })
}

/// Closes the topic of a failure that operators were told of.
fn acknowledged(scene: &Inputs, ledger: &Ledger, new: &[Event], topic: &str) -> Option<Event> {
    let known = scene.outbox.entries().map(|(_, entry)| &*entry.event).chain(new);
    let last = known.rev().find(|event| event.topic == topic)?;
    let decision = last.details.get("decision").filter(|_| last.kind == event::ACTION_FAILED)?;
    let summary = format!("an operator has acknowledged decision {decision}");
    let command = shell::quorate("decision show").argument(decision);
    let topic = Topic::of(ledger.history().origin(), last);
    let event = topic.event((event::ACTION_CLOSED, &last.id), scene.now, &summary, command);
    Some(with(event, [("decision", decision.clone())]))
}

/// Returns whether an action is late. `starting` is the last time at which its member was starting.
fn is_late(due: LogTime, starting: Option<LogTime>, now: LogTime) -> bool {
    let is_excused = starting.is_some_and(|seen| now.distance(seen) < SETTLES_WITHIN);
    now >= if is_excused { due.saturating_add(START_MAX) } else { due }
}

/// Returns an event for each action that holds its slot too long, or whose result is unknown.
pub(super) fn stuck(scene: &Inputs, ledger: &Ledger, reported: &mut LastReported) -> Vec<Event> {
    reported.retain(|topic, seen| {
        !topic.starts_with("action/") || scene.now.distance(*seen) < SETTLES_WITHIN
    });
    let mut events = Vec::new();
    for (cluster, running) in ledger.all_running() {
        let (number, proposal) = (running.newest(), running.proposal());
        let name = format!("{}/stuck", topic_name(cluster, number));
        // A start does not close an open page.
        if scene.announced(&name).is_none()
            && slow_start::extends_deadline(&scene.machine, &scene.presence, proposal, scene.now)
        {
            reported.insert(name.clone(), scene.now);
        }
        let starting = reported.get(&name).copied();
        let mut reports = scene.machine.state().reports(cluster, number);
        let cause = if reports.any(|it| it.report.statement.effect == Effect::Inconclusive) {
            "its executor cannot tell the result"
        } else if ledger.stuck_at(cluster).is_some_and(|due| is_late(due, starting, scene.now)) {
            "it has not ended in time"
        } else {
            continue;
        };
        let topic = Topic {
            origin: ledger.history().origin(),
            name,
            cluster: cluster.to_string(),
            since: running.since(),
            severity: Severity::P1,
        };
        let (kind, target) = (proposal.kind, &proposal.target);
        let summary = format!("decision {number} ({kind} {target}) blocks other actions: {cause}");
        let command = shell::quorate("status");
        let details = [
            ("decision", format!("{cluster}/{number}")),
            ("token", running.token().to_string()),
            ("kind", kind.to_string()),
            ("target", target.to_string()),
        ];
        let event = topic.event((event::ACTION_STUCK, &number), scene.now, &summary, command);
        events.push(with(event, details));
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_start_delays_the_page_for_a_limited_time() {
        let at = |seconds: u64| LogTime::new(1_790_000_000_000 + 1_000 * seconds).unwrap();
        for (starting, first) in
            [(None, 90), (Some(10), 90), (Some(200), 260), (Some(3_689), 3_690)]
        {
            assert!(!is_late(at(90), starting.map(at), at(first - 1)), "{starting:?}");
            assert!(is_late(at(90), starting.map(at), at(first)), "{starting:?}");
        }
    }

    #[test]
    fn only_a_declined_or_refused_false_alarm_is_mere_information() {
        assert_eq!(rate("failed", true), ("declined", Severity::P4));
        assert_eq!(rate("refused", true), ("refused", Severity::P4));
        assert_eq!(rate("cancelled", true), ("cancelled", Severity::P2));
        assert_eq!(rate("failed", false), ("failed", Severity::P2));
        assert_eq!(rate("harmful", false), ("harmful", Severity::P1));
    }
}
