//! Looks at the chain and at `status`, and the steps that wait for them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_ops::clock::{ms_of, now_ms, span};
use quorate_proto::pb::v1::AgentAlarm;

use super::super::page::Page;
use super::super::printed;
use super::super::testbed::{COMMAND_MAX, POLL};
use super::super::violation::{Checked, Requirement, Violation};
use super::Trial;
use super::checker::{self, NOTICE_MS, STALL_MS, Sample};
use crate::{Host, Sentries};

/// The pause between two runs of `status`, which cost more than a look at the heights.
const STATUS_PAUSE: Duration = Duration::from_secs(2);
/// The least time for which `watch` waits for a decision.
const WATCH_MS: u64 = 8_000;
/// The time that Quorate gets to restart a validator, with one pause between two attempts.
const RESTART_MAX: Duration = Duration::from_secs(45);
/// The time that it gets to cure a stall which it has explained.
const CURE_MAX: Duration = Duration::from_secs(60);
const STALLED: &str = "stalled";

impl Trial {
    /// Records the validators' heights, and what `status` says of a stall.
    fn look(&mut self) -> Checked {
        let names = self.topology.names();
        let heights = names.iter().zip(self.lab.heights(&self.lab.hosts_of(names))?);
        let heights: BTreeMap<&'static str, u64> =
            heights.filter_map(|(name, height)| Some((*name, height?))).collect();
        if self.records.samples.last().is_none_or(|last| last.heights != heights) {
            self.lab.note(format_args!("heights: {heights:?}"));
        }
        if let Some(tip) = heights.values().copied().max().filter(|tip| *tip > self.tip.0) {
            self.tip = (tip, Instant::now());
        }
        // A new process has its consensus again.
        let mut stopped = std::mem::take(&mut self.stopped);
        stopped.retain(|name, pid| self.process(name).is_some_and(|it| it.1 == *pid));
        self.stopped = stopped;
        let at = now_ms();
        if self.asked.is_none_or(|asked| asked.elapsed() > STATUS_PAUSE) {
            let output = self.lab.query(Host::WORKSTATION, "quorate status -o json", COMMAND_MAX);
            // A refusal has no members.
            let is_complete = !printed::is_page_incomplete(&output.stderr);
            let page = serde_json::from_str::<Page>(&output.stdout).ok();
            self.page = page.filter(|page| is_complete && page.members().next().is_some());
            self.asked = Some(Instant::now());
        }
        let impaired = self.cut.iter().chain(self.stopped.keys()).copied().collect();
        let (tip, is_explained) = (self.tip.0, self.is_explained());
        self.records.samples.push(Sample { at, tip, heights, impaired, is_explained });
        Ok(())
    }

    /// Looks, with a new page of `status`.
    pub(super) fn look_afresh(&mut self) -> Checked {
        self.asked = None;
        self.look()
    }

    /// Returns the height of `member` at the last look.
    pub(super) fn height(&self, member: &str) -> Option<u64> {
        self.records.samples.last()?.heights.get(member).copied()
    }

    pub(super) fn is_banned(&self, member: &str) -> bool {
        self.page.as_ref().is_some_and(|page| page.ban(member).is_some())
    }

    /// Returns whether `status` answers, and shows no action under way.
    pub(super) fn is_idle(&self) -> bool {
        self.page.as_ref().is_some_and(|page| !page.is_busy())
    }

    fn stall_alarm(&self) -> Option<&AgentAlarm> {
        self.page.as_ref()?.agent_alarms(STALLED).next()
    }

    /// Returns whether `status` reports a stall. If validators are cut off, it has to name one of them.
    fn is_explained(&self) -> bool {
        self.stall_alarm().is_some_and(|alarm| {
            let is_named = |name: &&str| alarm.reports.values().any(|text| text.contains(*name));
            self.cut.is_empty() || self.cut.iter().any(is_named)
        })
    }

    /// Returns whether every validator but the banned ones has the newest blocks and `height`, and
    /// `status` shows neither an action nor a stall.
    pub(super) fn is_whole(&self, height: u64) -> bool {
        let needed = Some(height.max(self.tip.0.saturating_sub(1)));
        let mut names = self.topology.names().iter();
        self.is_idle()
            && self.stall_alarm().is_none()
            && names.all(|name| self.is_banned(name) || self.height(name) >= needed)
    }

    /// Looks until `is_done`. After `limit` it fails `requirement`, unless the checker knows more.
    pub(super) fn wait(
        &mut self,
        limit: Duration,
        requirement: Requirement,
        what: &str,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> Checked {
        let began = Instant::now();
        self.look_afresh()?;
        while !is_done(self) {
            if began.elapsed() > limit || checker::explained_stalls(&self.records).is_err() {
                self.check()?;
                let cause = format!("{what} after {}: {}", span(ms_of(limit)), self.describe());
                return Err(Violation::new(requirement, cause));
            }
            std::thread::sleep(POLL);
            self.look()?;
        }
        Ok(())
    }

    /// Describes the last look in one line.
    fn describe(&self) -> String {
        let height = |name: &&str| match self.height(name) {
            Some(height) => format!("{name} has block {height}"),
            None => format!("{name} does not answer"),
        };
        let heights = Vec::from_iter(self.topology.names().iter().map(height)).join(", ");
        let status = match (&self.page, self.stall_alarm()) {
            (None, _) => "does not answer".to_owned(),
            (Some(_), Some(alarm)) => format!("says that {}", alarm.summary),
            (Some(page), None) if page.is_busy() => "shows an action under way".to_owned(),
            (Some(_), None) => "shows no action and no stall".to_owned(),
        };
        format!("{heights}; status {status}")
    }

    /// Leaves the faults in place until Quorate has had time to notice them. Then it waits for a block
    /// with no action under way, or for an explained stall.
    pub(super) fn watch(&mut self) -> Checked {
        let now = now_ms();
        let noticed =
            self.records.faults.iter().map(|it| now.min(*it.time.end()) + NOTICE_MS).max();
        let (due, mut tip) = (noticed.unwrap_or_default().max(now + WATCH_MS), self.tip.0);
        self.wait(self.limit, Requirement::BoundedTime, "Quorate has not come to rest", |trial| {
            if now_ms() < due {
                tip = trial.tip.0;
                return false;
            }
            let is_stalled = ms_of(trial.tip.1.elapsed()) > STALL_MS + ms_of(STATUS_PAUSE);
            (trial.tip.0 > tip && trial.is_idle()) || (is_stalled && trial.is_explained())
        })?;
        self.check()
    }

    /// Waits for the ban of `member`, and unless sentries relay for it, until it has fallen behind.
    pub(super) fn await_ban(&mut self, member: &str) -> Checked {
        let what = format!("{member} is not banned and cut off");
        let is_relayed = self.topology.sentries == Sentries::Unguarded;
        self.wait(self.limit, Requirement::DoubleSigner, &what, |trial| {
            let is_behind = trial.height(member) < Some(trial.tip.0.saturating_sub(2));
            trial.is_idle() && trial.is_banned(member) && (is_relayed || is_behind)
        })?;
        self.watch()
    }

    /// Ends the faults, and waits until the chain runs with all validators. Unless `is_strict`, a stall
    /// may last if `status` explains it, and a validator that Quorate leaves down is started.
    pub(super) fn recover(&mut self, is_strict: bool) -> Checked {
        self.heal()?;
        self.look()?;
        // One more block may have been on its way.
        let (began, height) = (Instant::now(), self.tip.0 + 2);
        let mut may_start = !is_strict;
        self.wait(self.limit, Requirement::BoundedTime, "the chain has not recovered", |trial| {
            if trial.tip.0 >= height {
                trial.resume_consensus();
            }
            if may_start && began.elapsed() > RESTART_MAX && trial.is_idle() {
                may_start = false;
                trial.start_validators();
            }
            let has_lasted = began.elapsed().min(trial.tip.1.elapsed()) > CURE_MAX;
            trial.is_stalled_for_good = !is_strict && has_lasted && trial.is_explained();
            trial.is_stalled_for_good || trial.is_whole(height)
        })?;
        self.check()
    }

    /// Resumes the validators that are still stopped: Quorate restarts only as many as the chain needs.
    fn resume_consensus(&mut self) {
        for (member, pid) in std::mem::take(&mut self.stopped) {
            if let Some(host) = self.lab.host_of(member) {
                // It fails if Quorate has just replaced the process, which then needs nothing.
                drop(self.lab.resume_consensus(host, pid));
            }
        }
    }

    /// Starts the validators that do not run, as an operator would.
    fn start_validators(&mut self) {
        for member in self.topology.names() {
            if let Some(host) = self.lab.host_of(member).filter(|it| !self.lab.member_runs(*it)) {
                self.lab.run(host, "quorate agent start-member", COMMAND_MAX);
                let after = span(ms_of(RESTART_MAX));
                let what =
                    format!("the restart of {member}, because the test started it after {after}");
                self.gaps.unchecked.push(what);
            }
        }
    }
}
