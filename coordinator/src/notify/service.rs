//! Each cluster's verdict as paging sees it: whether it means an outage, and whether it has lasted.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::{
    id::{ClusterId, MemberId, Word},
    ladder::Severity,
    log_time::{LogTime, Span},
    mutant,
    reading::{
        Cause, ClusterHealth, ClusterReport, Concern, MemberReport, ServiceState, Source,
        health::cause::{GATE_CLOSED, PLANNED_HALT},
    },
    shell,
};
use quorate_proto::{pb::v1::ClusterVerdict, planner::FirstStep};
use tokio::time::Instant;

use super::{
    concerns::{Concerns, Lasting},
    event::clip,
};

/// The most bytes of a verdict in a summary, which leaves room for the command.
const VERDICT_BYTES_MAX: usize = 560;
/// The age of an outage at which it is paged after only [`CONFIRMED_AFTER`]. That leaves 6 s of the 20 s
/// within which a page is due for a late reading, the next look and the delivery.
pub(super) const PAGED_AFTER: Span = Span::from_secs(14);
const CONFIRMED_AFTER: Duration = Duration::from_secs(2);
/// A quorum that was lost with several hosts is paged at the second look, whatever the outage's age. That
/// verdict has already waited for their agents to fall silent, and for their probes to time out.
const LOST_HOSTS_AFTER: Duration = Duration::from_millis(500);
/// The time after which a planned halt counts as an upgrade that has failed.
const HALT_MAX: Duration = Duration::from_hours(1);
/// A planned halt that returns within this time is the same one, as when the new version keeps crashing.
const HALT_ENDS_AFTER: Duration = Duration::from_secs(300);

/// The meaning of a verdict for a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The cluster does not serve, or this coordinator reaches only a minority of it.
    Down,
    /// The cluster served, and now its agents are silent or report too little.
    Silent,
    /// The cluster serves, or a decision has halted it.
    Up,
    /// It neither begins an outage nor ends one, like an election or a first start.
    Unclear,
}

impl Condition {
    fn of(state: ServiceState, cause: Option<Cause>, has_served: bool) -> Self {
        // A silent agent beside a member that answers is no outage, and does not show the end of one.
        let is_unconfirmed = state == ServiceState::Unknown && cause == Some(Cause::Unconfirmed);
        if is_unconfirmed
            || matches!(cause, Some(Cause::NotStarted | Cause::Electing | Cause::LoginRefused))
        {
            Self::Unclear
        } else if cause == Some(Cause::TwoWriters) {
            // Acknowledged writes are missing even if the second writer has stopped.
            Self::Down
        } else if cause == Some(Cause::Halted)
            || matches!(state, ServiceState::Serving | ServiceState::Degraded)
        {
            Self::Up
        } else if state == ServiceState::NotServing || cause == Some(Cause::Unreachable) {
            Self::Down
        } else if has_served {
            Self::Silent
        } else {
            Self::Unclear
        }
    }

    /// Returns how long it must last to count. Silence must outlast a restart of all agents.
    const fn settles_after(self) -> Duration {
        Duration::from_secs(match self {
            Self::Down => 5,
            Self::Silent => 10,
            Self::Up | Self::Unclear => 3,
        })
    }
}

/// Returns whether a cluster serves, or is halted on purpose.
pub(crate) fn is_up(verdict: &ClusterHealth) -> bool {
    let cause = verdict.cause.filter(|cause| *cause != Cause::TwoWriters);
    Condition::of(verdict.state, cause, true) == Condition::Up
}

/// Judges a cluster for its page. After a lost quorum, a survivor is idle or stopped, but is not listed
/// as missing: readers take that list for the hosts that are off.
pub(super) fn verdict(report: &ClusterReport) -> ClusterHealth {
    let mut verdict = report.verdict();
    let is_left = |one: &MemberReport| {
        one.has_agent == Some(true)
            && one.note.as_ref().is_some_and(|note| {
                let is_idle =
                    note.source == Source::Running && note.reading.participating == Some(false);
                note.is_fresh(report.now) && (is_idle || note.is_stopped())
            })
    };
    if verdict.cause == Some(Cause::QuorumLost) {
        verdict
            .missing
            .retain(|name| !report.members.iter().any(|it| it.name == *name && is_left(it)));
    }
    verdict
}

/// Like [`verdict`], for a coordinator without a quorum.
pub(super) fn verdict_alone(report: &ClusterReport) -> ClusterHealth {
    let unknown = report.verdict_of_minority().filter(|_| !mutant::is("minority-pages-loss"));
    unknown.unwrap_or_else(|| verdict(report))
}

/// The parts of a verdict that a page repeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Facts {
    /// The headline and the summary.
    pub(super) verdict: String,
    pub(super) state: String,
    pub(super) cause: String,
    /// The missing members, separated by spaces.
    pub(super) missing: String,
    /// The members' causes, separated by spaces.
    pub(super) member_causes: String,
    pub(super) command: String,
    pub(super) step: Option<FirstStep>,
    /// The planner's first step, as `status` prints it.
    pub(super) next: String,
}

impl Facts {
    fn of(cluster: &ClusterId, verdict: &ClusterHealth) -> Self {
        let headline = ClusterVerdict::of(cluster, verdict).headline(cluster.as_str());
        let missing: Vec<&str> = verdict.missing.iter().map(MemberId::as_str).collect();
        Self {
            verdict: clip(&format!("{headline}: {}", verdict.summary), VERDICT_BYTES_MAX),
            state: verdict.state.to_string(),
            cause: verdict.cause.map(|cause| cause.to_string()).unwrap_or_default(),
            missing: missing.join(" "),
            member_causes: Vec::from_iter(verdict.member_causes.iter().map(Word::as_str)).join(" "),
            command: shell::quorate("status").into(),
            step: None,
            next: String::new(),
        }
    }

    /// Takes the first step from the `advised` verdict. A page names a command even if that has none.
    pub(super) fn advise(&mut self, advised: ClusterVerdict) {
        (self.step, self.next) = (advised.first_step(), advised.next);
        if !advised.command.is_empty() {
            self.command = advised.command;
        }
    }

    /// Keeps the command of the look `before` if this one got no plan for the same trouble. Each late plan
    /// would otherwise update the page twice. Such a command plans again before it acts.
    pub(super) fn keep_command(&mut self, before: &Self) {
        let is_unplanned = self.step == Some(FirstStep::Status) && self.next.is_empty();
        let is_same = self.state == before.state
            && self.cause == before.cause
            && self.missing == before.missing
            && self.member_causes == before.member_causes;
        // The verdict itself names permits and the end of a halt, for as long as they are due.
        let was_planned = before.step.is_some_and(|step| step != FirstStep::PermitHosts);
        if is_unplanned && is_same && was_planned {
            self.step = before.step;
            self.command.clone_from(&before.command);
        }
    }
}

/// One cluster's verdict and its recent past.
#[derive(Debug, Clone)]
pub(super) struct Service {
    pub(super) condition: Condition,
    /// Whether the condition has lasted long enough to count.
    pub(super) is_settled: bool,
    /// When this coordinator first saw the condition.
    pub(super) changed: LogTime,
    /// The start of the outage, if the condition is one.
    pub(super) since: LogTime,
    pub(super) facts: Facts,
    pub(super) concerns: Lasting,
}

impl Service {
    pub(super) fn has_cause(&self, cause: Cause) -> bool {
        self.facts.cause == cause.as_str()
    }

    /// Returns whether the cluster is up, or no member gives a reason to think otherwise.
    pub(super) fn seems_up(&self) -> bool {
        self.condition == Condition::Up
            || [Cause::LoginRefused, Cause::Unconfirmed].into_iter().any(|it| self.has_cause(it))
    }

    /// Returns the severity of a setback in a recovery. Only an outage makes it the highest.
    pub(super) fn limit(&self, severity: Severity) -> Severity {
        let is_calm = self.seems_up() || self.has_cause(Cause::Electing);
        if is_calm { severity.max(Severity::P2) } else { severity }
    }

    /// Returns whether it calls for a page.
    pub(super) fn is_out(&self) -> bool {
        self.is_settled && matches!(self.condition, Condition::Down | Condition::Silent)
    }

    /// Returns whether it ends a page.
    pub(super) fn is_back(&self) -> bool {
        self.is_settled && self.condition == Condition::Up
    }
}

pub(super) type Services = BTreeMap<ClusterId, Service>;

/// A run of verdicts with one condition.
struct Streak {
    condition: Condition,
    began: (Instant, LogTime),
    /// When the cluster last began to serve; `None` if it has not since this start or a halt.
    served: Option<LogTime>,
    /// The start of a pause in the writes that began like an election, until it is known as an outage.
    paused: Option<LogTime>,
    /// The first and the last sight of the newest planned halt.
    halted: Option<(Instant, Instant)>,
    concerns: Concerns,
}

impl Streak {
    const fn new(began: (Instant, LogTime)) -> Self {
        Self {
            condition: Condition::Unclear,
            began,
            served: None,
            paused: None,
            halted: None,
            concerns: Concerns::new(),
        }
    }

    /// Dates a pause by its first sign. Members that notice one fault in turn would otherwise each get
    /// the time of an election.
    fn join_elections(&mut self, mut verdict: ClusterHealth, now: LogTime) -> ClusterHealth {
        let is_electing = verdict.cause == Some(Cause::Electing);
        let is_down = Condition::of(verdict.state, verdict.cause, true) == Condition::Down;
        if is_electing && self.condition == Condition::Up {
            self.paused =
                verdict.since.map(|since| since.max(now.saturating_sub(Cause::ELECTION_TIME)));
        }
        self.paused =
            self.paused.filter(|since| is_electing || is_down && now.since(*since) <= PAGED_AFTER);
        if let Some(since) =
            self.paused.filter(|since| is_electing && now.since(*since) >= Cause::ELECTION_TIME)
        {
            (verdict.state, verdict.cause) = (ServiceState::NotServing, Some(Cause::NoWrites));
            verdict.since = Some(since);
        }
        verdict
    }

    /// Makes an outage of a planned halt that does not end. No decision and no timer would end it.
    fn limit_halt(&mut self, mut verdict: ClusterHealth, now: Instant) -> ClusterHealth {
        let is_planned = verdict.member_causes.iter().any(|cause| cause.as_str() == PLANNED_HALT);
        if verdict.cause != Some(Cause::Halted) || !is_planned {
            return verdict;
        }
        let same = self.halted.filter(|(_, last)| now - *last < HALT_ENDS_AFTER);
        let first = same.map_or(now, |(first, _)| first);
        self.halted = Some((first, now));
        if now - first >= HALT_MAX {
            verdict.cause = Some(Cause::NoWrites);
            verdict.summary = format!("its halt has lasted over an hour; {}", verdict.summary);
        }
        verdict
    }

    /// Takes the next verdict, and returns whether its condition has settled.
    fn see(&mut self, state: ServiceState, cause: Option<Cause>, now: (Instant, LogTime)) -> bool {
        let condition = Condition::of(state, cause, self.served.is_some());
        if condition != self.condition {
            (self.condition, self.began) = (condition, now);
        }
        if condition == Condition::Up {
            self.served = (state != ServiceState::NotServing).then_some(self.began.1);
        }
        now.0.saturating_duration_since(self.began.0) >= condition.settles_after()
    }

    /// Returns whether an outage that began at `since` was noticed too late to wait any longer.
    fn is_overdue(&self, verdict: &ClusterHealth, since: LogTime, now: (Instant, LogTime)) -> bool {
        // A host counts as silent only after a wait, and no election ends the loss of a quorum.
        let has_lost_hosts = matches!(verdict.cause, Some(Cause::QuorumLost | Cause::Unreachable))
            && verdict.concerns.values().filter(|it| **it == Concern::Silent).count() > 1;
        let lasted = now.0.saturating_duration_since(self.began.0);
        let is_old = now.1.since(since) >= PAGED_AFTER && lasted >= CONFIRMED_AFTER;
        // A stall is old when it is reported, and no view change opens a gate. One missing member, such
        // as an isolated one, is rarely the cause of a stall.
        let is_stalled_at_gate = verdict.cause == Some(Cause::Stalled)
            && verdict.missing.len() > 1
            && verdict.member_causes.iter().any(|cause| cause.as_str() == GATE_CLOSED);
        // A coordinator that has just started dates an outage by its saved readings.
        let is_late =
            self.served.is_some() && (is_old || has_lost_hosts && lasted >= LOST_HOSTS_AFTER);
        matches!(self.condition, Condition::Down | Condition::Silent)
            && (is_late || is_stalled_at_gate && lasted >= CONFIRMED_AFTER)
    }
}

/// The streaks of all clusters.
#[derive(Default)]
pub(super) struct Streaks(BTreeMap<ClusterId, Streak>);

impl Streaks {
    /// Takes the next verdicts.
    pub(super) fn see(
        &mut self,
        all: &BTreeMap<ClusterId, ClusterHealth>,
        time: LogTime,
    ) -> Services {
        let now = (Instant::now(), time);
        self.0.retain(|cluster, _| all.contains_key(cluster));
        let mut services = Services::new();
        for (cluster, verdict) in all {
            let streak = self.0.entry(cluster.clone()).or_insert_with(|| Streak::new(now));
            let verdict = streak.limit_halt(verdict.clone(), now.0);
            let verdict = &streak.join_elections(verdict, time);
            let is_settled = streak.see(verdict.state, verdict.cause, now);
            let (condition, changed) = (streak.condition, streak.began.1);
            // The start determines the page's id, so no two outages may share it.
            let since = verdict.since.max(verdict.since.and(streak.served));
            let since = since.map_or(changed, |since| since.min(changed));
            let facts = Facts::of(cluster, verdict);
            let is_settled = is_settled || streak.is_overdue(verdict, since, now);
            // An outage has its page, and its members get the full time again to return after it.
            let is_paged = is_settled && matches!(condition, Condition::Down | Condition::Silent);
            let is_counted =
                !is_paged && !matches!(verdict.cause, Some(Cause::NotStarted | Cause::Halted));
            let concerns = streak.concerns.see(&verdict.concerns, is_counted, now.0);
            let service = Service { condition, is_settled, changed, since, facts, concerns };
            services.insert(cluster.clone(), service);
        }
        services
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::reading::{Reading, ReadingNote};

    use super::*;

    /// A state, its cause, and the seconds for which they last.
    type Phase = (ServiceState, Option<Cause>, u64);

    const SERVING: Phase = (ServiceState::Serving, None, 30);

    /// Returns the second at which these phases first call for a page.
    fn paged_at(phases: &[Phase]) -> Option<u64> {
        let start = Instant::now();
        let at = |second| {
            let time = LogTime::MIN.saturating_add(Span::from_secs(second));
            (start + Duration::from_secs(second), time)
        };
        let mut streak = Streak::new(at(0));
        let seconds = phases.iter().flat_map(|phase| (0..phase.2).map(move |_| phase));
        (0_u64..).zip(seconds).find_map(|(second, (state, cause, _))| {
            let is_settled = streak.see(*state, *cause, at(second));
            let is_out = matches!(streak.condition, Condition::Down | Condition::Silent);
            (is_settled && is_out).then_some(second)
        })
    }

    #[test]
    fn the_survivor_of_a_lost_quorum_is_not_missing_whether_idle_or_stopped() {
        let (now, cluster): (_, ClusterId) = (LogTime::MIN, "kv".parse().unwrap());
        for source in [Source::Running, Source::Disk] {
            let origin = "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap();
            let agent = "example.org/prod/agent/n1".parse().unwrap();
            let mut note =
                ReadingNote::new((origin, cluster.clone(), agent), now, Reading::at(Some(9)));
            (note.source, note.reading.participating) = (source, Some(false));
            let members = ["n1", "n2", "n3"].map(|name| {
                let (mut one, is_left) = (MemberReport::new(name.parse().unwrap()), name == "n1");
                (one.has_agent, one.answers) = (Some(is_left), Some(false));
                one.note = is_left.then(|| note.clone());
                one
            });
            let mut report = ClusterReport::new(cluster.clone(), members.to_vec(), now);
            (report.declares, report.has_run) = (true, true);
            let facts = Facts::of(&cluster, &verdict(&report));
            assert_eq!((facts.cause.as_str(), facts.missing.as_str()), ("quorum-lost", "n2 n3"));
        }
    }

    #[test]
    fn a_lost_quorum_and_silence_after_service_page_once_they_last() {
        let lost = |seconds| (ServiceState::NotServing, Some(Cause::QuorumLost), seconds);
        let silent = |seconds| (ServiceState::Unknown, Some(Cause::AgentsSilent), seconds);
        assert_eq!(paged_at(&[SERVING, lost(60)]), Some(35));
        assert_eq!(paged_at(&[lost(60)]), Some(5), "a new coordinator need not have seen it serve");
        assert_eq!(paged_at(&[SERVING, silent(60)]), Some(40));
        assert_eq!(paged_at(&[SERVING, lost(4), SERVING, lost(4), SERVING, silent(9)]), None);
        assert_eq!(paged_at(&[silent(600)]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_that_is_noticed_late_is_paged_by_its_own_age() {
        let at = |second| LogTime::MIN.saturating_add(Span::from_secs(second));
        let cluster: ClusterId = "kv".parse().unwrap();
        let mut verdict = ClusterReport::new(cluster.clone(), Vec::new(), at(0)).verdict();
        for (silent, noticed, paged) in [(0, 42, 44), (1, 37, 42), (2, 37, 38), (2, 35, 36)] {
            verdict.concerns = (0..silent).map(|n| (format!("n{n}"), Concern::Silent)).collect();
            verdict.since = Some(at(30));
            let mut streaks = Streaks::default();
            for second in 0..50 {
                (verdict.state, verdict.cause) = if second < noticed {
                    (ServiceState::Serving, None)
                } else {
                    (ServiceState::NotServing, Some(Cause::QuorumLost))
                };
                let all = BTreeMap::from([(cluster.clone(), verdict.clone())]);
                let is_out = streaks.see(&all, at(second))[&cluster].is_out();
                assert_eq!(is_out, second >= paged, "{silent} silent hosts at {second}");
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_paged_sooner_while_a_gate_is_closed() {
        let cluster: ClusterId = "kv".parse().unwrap();
        let mut verdict = ClusterReport::new(cluster.clone(), Vec::new(), LogTime::MIN).verdict();
        (verdict.state, verdict.cause) = (ServiceState::NotServing, Some(Cause::Stalled));
        for (cause, missing, paged) in [(GATE_CLOSED, 2, 2), (GATE_CLOSED, 1, 5), ("busy", 2, 5)] {
            verdict.missing = (0..missing).map(|n| format!("n{n}").parse().unwrap()).collect();
            verdict.member_causes = [cause.parse().unwrap()].into();
            let all = BTreeMap::from([(cluster.clone(), verdict.clone())]);
            let mut streaks = Streaks::default();
            for second in 0..8 {
                let now = LogTime::MIN.saturating_add(Span::from_secs(second));
                let is_out = streaks.see(&all, now)[&cluster].is_out();
                assert_eq!(is_out, second >= paged, "{cause}, {missing} missing, at {second}");
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn elections_in_a_row_are_one_outage_unless_a_write_separates_them() {
        let at = |second| LogTime::MIN.saturating_add(Span::from_secs(second));
        let cluster: ClusterId = "kv".parse().unwrap();
        let mut verdict = ClusterReport::new(cluster.clone(), Vec::new(), at(0)).verdict();
        for has_write in [false, true] {
            let mut streaks = Streaks::default();
            for second in 0..50 {
                (verdict.state, verdict.cause) = if second < 30 || has_write && second == 39 {
                    (ServiceState::Serving, None)
                } else {
                    (ServiceState::Degraded, Some(Cause::Electing))
                };
                verdict.since = Some(at(second - second % 10));
                let all = BTreeMap::from([(cluster.clone(), verdict.clone())]);
                let is_out = streaks.see(&all, at(second))[&cluster].is_out();
                assert_eq!(is_out, !has_write && second >= 44, "{second}");
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_planned_halt_pages_after_an_hour_unless_the_chain_has_gone_on() {
        let cluster: ClusterId = "kv".parse().unwrap();
        let mut verdict = ClusterReport::new(cluster.clone(), Vec::new(), LogTime::MIN).verdict();
        for (cause, serving, paged) in [
            (PLANNED_HALT, 0..0, Some(61)),
            (PLANNED_HALT, 30..32, Some(61)),
            (PLANNED_HALT, 30..40, Some(101)),
            ("busy", 0..0, None),
        ] {
            verdict.member_causes = [cause.parse().unwrap()].into();
            let (mut streaks, mut found) = (Streaks::default(), None);
            for minute in 0..120 {
                (verdict.state, verdict.cause) = if serving.contains(&minute) {
                    (ServiceState::Serving, None)
                } else {
                    (ServiceState::NotServing, Some(Cause::Halted))
                };
                let all = BTreeMap::from([(cluster.clone(), verdict.clone())]);
                let now = LogTime::MIN.saturating_add(Span::from_secs(minute * 60));
                found = found.or(streaks.see(&all, now)[&cluster].is_out().then_some(minute));
                tokio::time::advance(Duration::from_secs(60)).await;
            }
            assert_eq!(found, paged, "{cause}, serving in the minutes {serving:?}");
        }
    }

    #[test]
    fn elections_restarts_first_starts_and_halts_page_nobody() {
        let silent = (ServiceState::Unknown, Some(Cause::AgentsSilent), 60);
        let halted = (ServiceState::NotServing, Some(Cause::Halted), 600);
        for quiet in [
            (ServiceState::Degraded, Some(Cause::Electing), 600),
            (ServiceState::Degraded, Some(Cause::MemberMissing), 600),
            (ServiceState::NotServing, Some(Cause::NotStarted), 600),
            (ServiceState::Unknown, Some(Cause::LoginRefused), 600),
            (ServiceState::Unknown, Some(Cause::Unconfirmed), 600),
            (ServiceState::Degraded, Some(Cause::Unconfirmed), 600),
            halted,
        ] {
            assert_eq!(paged_at(&[quiet, SERVING, quiet]), None, "{quiet:?}");
        }
        assert_eq!(paged_at(&[SERVING, halted, silent]), None);
        assert_eq!(paged_at(&[(ServiceState::Unknown, Some(Cause::NoReports), 600)]), None);
    }
}
