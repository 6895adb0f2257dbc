//! `/metrics`. Gauges of the replicated state are set on each scrape.

use std::collections::BTreeSet;

use axum::{extract::State, http::header, response::IntoResponse};
use metrics::{counter, gauge};
use quorate_attest::{
    drill::Standing,
    history::{History, Timer},
    id::ClusterId,
    log_time::LogTime,
    remediation::Kind,
};
use quorate_core::{Machine, Rejection};

use super::reading_metrics;
use crate::telemetry::float;
use crate::{
    api::{grpc::Context, readings},
    storage::catalog::Counts,
    tasks::{presence::Presence, slow_start},
    telemetry,
};

/// A scrape goes without the verdicts if the signer, which holds the observations, takes longer.
const VERDICTS_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);

/// Prometheus text.
pub(super) async fn metrics(State(state): State<Context>) -> impl IntoResponse {
    // Counts that rose again while a restarted replica reads its log would look like new events.
    let counts = match state.readiness.is_ready() {
        true => state.catalog.counts(state.handle.leaves().size().get()).await,
        false => None,
    };
    let judged = tokio::time::timeout(VERDICTS_WITHIN, state.verdicts.current(None)).await;
    for peer in state.handle.peers().ids() {
        telemetry::register_peer(&peer.to_string());
    }
    let judged = judged.unwrap_or_default();
    let snapshot = telemetry::render_snapshot(|| {
        record_replica(&state);
        state.notifier.record_metrics();
        let now = state.handle.clock().now();
        // A replica that has stopped shows no replicated state.
        drop(state.handle.machine(|machine| {
            record(machine, &state.presence, now);
            record_agents(machine, &state.presence);
        }));
        if let Ok(machine) = state.handle.machine(Machine::clone) {
            readings::describe(&machine, &state.presence, &judged, None, now)
                .iter()
                .for_each(reading_metrics::record);
        }
        for (cluster, verdict) in &judged {
            reading_metrics::record_verdict(cluster, verdict);
        }
        if let Some(counts) = &counts {
            record_counts(counts);
        }
    });
    let recorder = telemetry::recorder();
    recorder.run_upkeep();
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], recorder.render() + &snapshot)
}

/// Sets the gauges that do not come from the state machine.
fn record_replica(state: &Context) {
    state.handle.record_raft();
    gauge!("quorate_log_applied_size").set(float(state.handle.leaves().size().get()));
    let usage = state.store.usage();
    gauge!("quorate_store_bytes").set(float(usage.used));
    gauge!("quorate_records_bytes").set(float(state.records.bytes()));
    gauge!("quorate_store_quota_bytes").set(float(usage.quota));
    let unacknowledged = state.catalog.unacknowledged();
    for cluster in state.handle.in_force().iter().flat_map(|known| &known.charter.cluster) {
        let name = cluster.name.to_string();
        let open = unacknowledged.get(&name).map_or(0, BTreeSet::len);
        gauge!("quorate_decisions_unacknowledged", "cluster" => name.clone())
            .set(float(open as u64));
        let own = state.catalog.paused_ms(&name);
        let since = own.max(state.catalog.paused_ms("*")).map_or(0.0, |ms| float(ms) / 1_000.0);
        gauge!("quorate_automation_paused_timestamp_seconds", "cluster" => name).set(since);
    }
}

fn record_counts(counts: &Counts) {
    for verdict in ["effective", "ineffective", "harmful", "inconclusive", "none", "unmeasured"] {
        counter!("quorate_outcomes_total", "verdict" => verdict)
            .absolute(counts.outcomes.get(verdict).copied().unwrap_or(0));
    }
    counter!("quorate_outcome_records_missing_total").absolute(counts.unrecorded);
    counter!("quorate_equivocations_total").absolute(counts.equivocations);
}

/// An idle agent sends no observations, so its check-ins count too.
fn record_agents(machine: &Machine, presence: &Presence) {
    for agent in machine.state().ledger().iter().flat_map(|ledger| &ledger.charter().agent) {
        let name = agent.key.name();
        let observed = machine.state().observations().latest(name).map(|seen| seen.observed);
        let checked_in = presence.liveness(name).1;
        let labels = [
            ("agent", name.to_string()),
            ("cluster", agent.cluster.to_string()),
            ("member", agent.member.to_string()),
        ];
        gauge!("quorate_agent_last_seen_timestamp_seconds", &labels)
            .set(observed.max(checked_in).map_or(0.0, seconds));
    }
}

fn seconds(time: LogTime) -> f64 {
    float(time.get()) / 1_000.0
}

fn record(machine: &Machine, presence: &Presence, now: LogTime) {
    let Some(ledger) = machine.state().ledger() else { return };
    for line in &ledger.charter().cluster {
        let cluster = &line.name;
        let name = cluster.to_string();
        let running = ledger.running(cluster);
        let held = running.map_or(0.0, |running| seconds_since(now, running.since()));
        let mut stuck = ledger.stuck_at(cluster);
        if let Some(running) = running
            && slow_start::extends_deadline(machine, presence, running.proposal(), now)
        {
            stuck = stuck.map(|due| due.saturating_add(slow_start::START_MAX));
        }
        let deadline =
            running.zip(stuck).map_or(0.0, |(running, at)| seconds_since(at, running.since()));
        gauge!("quorate_slot_held_seconds", "cluster" => name.clone()).set(held);
        gauge!("quorate_slot_deadline_seconds", "cluster" => name.clone()).set(deadline);
        let number = ledger.history().cluster(cluster).and_then(|history| history.number);
        counter!("quorate_decisions_total", "cluster" => name.clone())
            .absolute(number.map_or(0, |number| number.get()));
        let open: Vec<_> = machine
            .state()
            .open()
            .values()
            .filter(|open| open.proposal().cluster == *cluster)
            .collect();
        gauge!("quorate_open_proposals", "cluster" => name.clone()).set(float(open.len() as u64));
        record_incidents(ledger.history(), cluster, now);
        let unstarted = machine.state().observations().unstarted(ledger.charter(), cluster);
        for member in ledger.charter().members(cluster).map(|line| &line.member) {
            let labels = [("cluster", name.clone()), ("member", member.to_string())];
            gauge!("quorate_member_unstarted", &labels).set(u8::from(unstarted.contains(member)));
        }
        let paused = ledger.history().paused(cluster, now).is_some();
        gauge!("quorate_automation_paused", "cluster" => name.clone()).set(u8::from(paused));
        let waits = open.iter().filter_map(|open| Some((open.id(), open.approved()?)));
        let oldest = waits.min_by_key(|(_, approved)| *approved);
        for word in ["slot", "budget", "rule", "veto"] {
            let waiting = oldest
                .filter(|(id, _)| {
                    machine.standing(now, id).is_some_and(|standing| {
                        standing.waiting_for.first().is_some_and(|reason| waits_for(reason) == word)
                    })
                })
                .map_or(0.0, |(_, approved)| seconds_since(now, approved));
            let labels = [("cluster", name.clone()), ("waiting_for", word.to_owned())];
            gauge!("quorate_approval_waiting_seconds", &labels).set(waiting);
        }
        let drill = record_drills(machine, cluster, now)
            || running.is_some_and(|running| running.proposal().kind == Kind::Drill);
        gauge!("quorate_drill_running", "cluster" => name.clone()).set(u8::from(drill));
        for (target, is_open) in ledger.breakers(cluster, now) {
            gauge!("quorate_breaker_open", "cluster" => name.clone(), "target" => target)
                .set(u8::from(is_open));
        }
    }
    for (left, next_allowed) in ledger.budgets(None, now) {
        gauge!("quorate_budget_next_allowed_timestamp_seconds", "key" => left.key.to_string())
            .set(next_allowed.map_or(0.0, seconds));
    }
}

/// Sets the gauges of escalated, unverified and overdue incidents.
fn record_incidents(history: &History, cluster: &ClusterId, now: LogTime) {
    let own = || history.incidents().filter(|(of, _, _)| *of == cluster);
    let escalated = own().filter(|(_, _, incident)| incident.escalated.is_some()).count();
    let unverified = own().filter(|(_, _, incident)| incident.unverified.is_some()).count();
    let name = cluster.to_string();
    gauge!("quorate_escalations", "cluster" => name.clone()).set(float(escalated as u64));
    gauge!("quorate_incidents_unverified", "cluster" => name.clone()).set(float(unverified as u64));
    for timer in Timer::ALL {
        let missed = own().filter(|(_, _, incident)| incident.is_overdue(timer, now)).count();
        let (cluster, timer) = (name.clone(), timer.as_str());
        gauge!("quorate_incidents_overdue", "cluster" => cluster, "timer" => timer)
            .set(float(missed as u64));
    }
}

/// Sets the gauges of failed and overdue drills, and returns whether a drill is running.
fn record_drills(machine: &Machine, cluster: &ClusterId, now: LogTime) -> bool {
    let observed = machine.state().observations().signed().map(|signed| &signed.statement);
    let all: Vec<Standing> =
        observed.filter(|observe| observe.cluster == *cluster).filter_map(Standing::of).collect();
    let sum = |is: &dyn Fn(&Standing) -> bool| {
        all.iter().fold(0.0, |sum, it| sum + f64::from(u8::from(is(it))))
    };
    gauge!("quorate_drill_failed", "cluster" => cluster.to_string())
        .set(sum(&|it| it.last.is_some_and(|last| !last.passed)));
    gauge!("quorate_drill_overdue", "cluster" => cluster.to_string())
        .set(sum(&|it| it.is_overdue(now)));
    all.iter().any(|standing| standing.running)
}

fn seconds_since(now: LogTime, since: LogTime) -> f64 {
    float(now.since(since).get()) / 1_000.0
}

/// Returns the label for what an approval waits for.
fn waits_for(reason: &Rejection) -> &'static str {
    match reason.reason() {
        "SLOT_BUSY" => "slot",
        "BUDGET_EXHAUSTED" | "COOLDOWN" => "budget",
        "RULE_REFUSED" if reason.rule().is_some_and(|rule| rule.as_str() == "veto-window") => {
            "veto"
        }
        _ => "rule",
    }
}
