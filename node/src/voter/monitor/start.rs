//! The monitor's part in first and cold starts: its facts, its vote, and leaving the members alone.

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use quorate_attest::start::{DECLARE_WORD, HAS_RUN_WORD, StartKind};
use quorate_member::probe::Reading;

use super::{Monitor, MonitorState};
use crate::state::hold::Standstill;

/// The time after a start in which its members are left to their agents, which start them.
const JOIN: Span = Span::from_secs(300);

impl Monitor {
    /// Returns the facts `recovery`, which tell coordinators and operators' tools how the system recovers.
    pub(super) fn recovery_facts(&self, history: &History) -> Vec<Fact> {
        let charter = history.charter();
        let declares = charter
            .cluster(&self.cluster)
            .is_some_and(|line| self.adapters.named_by(&line.adapter, Kind::DeclareDead).is_ok());
        let needed = StartKind::ALL.iter().filter(|kind| self.adapters.needs(**kind));
        let mut words: Vec<&str> = needed.map(|kind| kind.as_str()).collect();
        if !words.is_empty() && self.has_run(history) {
            words.push(HAS_RUN_WORD);
        }
        words.extend(declares.then_some(DECLARE_WORD));
        words.iter().filter_map(|word| FactKind::Recovery.fact(word)).collect()
    }

    fn has_run(&self, history: &History) -> bool {
        self.adapters.agent().readings().is_some_and(|readings| readings.has_run(history))
    }

    /// Approves a start once the own member is held and its disk is read. The approval of a first start
    /// is this agent's signed word that the member holds no data, and never did (*last-copy*).
    pub(super) fn judge_start(&self, history: &History, kind: StartKind) -> Result<(), String> {
        if !self.adapters.needs(kind) {
            return Err(format!("its system has no {kind} start"));
        }
        if !matches!(*self.standstill.borrow(), Standstill::Stopped(Some(_))) {
            return Err("its member is not stopped yet".to_owned());
        }
        let own = self.adapters.agent().readings().and_then(|readings| readings.own());
        let own = own.filter(|note| note.is_fresh(self.clock.now()));
        let own = own.ok_or("it has no recent reading of its member")?;
        if own.source != Source::Disk || own.reading.problem.is_some() {
            return Err(own.reading.problem.unwrap_or_else(|| "its disk is not read yet".into()));
        }
        if kind == StartKind::First && (own.reading.position != Some(0) || self.has_run(history)) {
            return Err("its member holds data, or has held some".to_owned());
        }
        Ok(())
    }

    /// Returns whether restarts would be in vain or in the way: the cluster is being started, or it is
    /// down and needs a start.
    pub(super) fn awaits_start(
        &self,
        state: &mut MonitorState,
        history: &History,
        now: LogTime,
    ) -> bool {
        if history.start_under_way(&self.cluster).is_some() {
            state.cluster_started = Some(now);
            return true;
        }
        let is_open = |it: &_| StartKind::of(history.charter(), it).is_some();
        let is_new = !history.has_run(&self.cluster) && !self.has_run(history);
        let needs_start =
            self.adapters.needs(StartKind::Cold) || is_new && self.adapters.needs(StartKind::First);
        self.precedents(state, history.charter()).any(|open| is_open(&open.proposal))
            || needs_start && state.liveness.readings(now).all(|(_, seen)| seen != Reading::Up)
    }

    /// Returns whether `member`, which fails `since` then, has yet to come back from a recent start. A
    /// restart would interrupt its transfer of the survivor's data.
    pub(super) fn is_joining(
        &self,
        state: &MonitorState,
        history: &History,
        (member, since): (&MemberId, LogTime),
        now: LogTime,
    ) -> bool {
        state.cluster_started.is_some_and(|at| since <= at && now.since(at) < JOIN)
            && history.newest_start(&self.cluster).is_some_and(|it| it.returning.contains(member))
    }
}
