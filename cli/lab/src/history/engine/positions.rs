//! The steps about the members' positions: two let members fall behind, and one compares them.

use std::time::Duration;

use quorate_ops::clock::{now_ms, timestamp_ms};
use quorate_proto::pb::v1::{AgentState, MemberReading, ReadingSource};

use super::super::event::Event;
use super::super::page::Page;
use super::super::step::{Step, Verb};
use super::super::testbed::until;
use super::super::violation::{Checked, Requirement, Violation};
use super::faults::NOTICE_MAX;
use super::{Condition, Trial};
use crate::{Host, WriteResult};

/// The number of writes that a lagging member misses, at least.
const MISSED: usize = 3;
/// The time in which a cluster with a majority takes a write.
const WRITE_MAX: Duration = Duration::from_secs(60);
/// The time in which a new position shows in `status`.
const READING_MAX: Duration = Duration::from_secs(30);
/// The time that a reading is assumed to take, in milliseconds.
const READING_MS: u64 = 1_000;
pub(super) const NOT_CONNECTED: &str = "it needs all members to run and be connected";

impl Trial<'_> {
    pub(super) fn is_connected(&self) -> bool {
        self.testbed.running().len() == self.testbed.members().len()
            && self.cut.is_empty()
            && self.hung.is_empty()
    }

    /// Lets a majority of the hosts reach only each other, until it has taken writes out of the sight of
    /// `status`.
    pub(super) fn hide(&mut self, step: &Step) -> Checked {
        let hosts = self.testbed.hosts_of(&step.members);
        if !self.is_connected() || hosts.len() < step.members.len() {
            self.skip(step, NOT_CONNECTED);
            return Ok(());
        }
        self.read_disks();
        let writer = self.testbed.writer(&self.testbed.running());
        let can_write = !self.testbed.subject.is_single_writer()
            || writer.is_some_and(|it| hosts.contains(&it));
        self.testbed.lab.partition(&hosts)?;
        self.cut.extend(&hosts);
        self.note_fault(Some(Event::HiddenMajority));
        let is_hidden =
            |name: &str| self.testbed.lab.host_of(name).is_some_and(|it| hosts.contains(&it));
        let shows_them = |page: Page| {
            page.members().any(|it| is_hidden(&it.member) && it.agent_state() == AgentState::Live)
        };
        until(NOTICE_MAX, || (!self.testbed.status().is_ok_and(shows_them)).then_some(()));
        if can_write { self.write(&hosts) } else { Ok(()) }
    }

    /// Drops the traffic of a member or of its whole host, until the others have gone on without it
    /// and their agents have reported that.
    pub(super) fn lag(&mut self, step: &Step) -> Checked {
        let Some(host) = self.running_host(step).filter(|_| self.is_connected()) else {
            self.skip(step, NOT_CONNECTED);
            return Ok(());
        };
        self.read_disks();
        let writer = self.testbed.writer(&self.testbed.running());
        self.is_writer_cut = self.testbed.subject.is_single_writer() && writer == Some(host);
        if step.verb == Verb::Cut {
            self.testbed.lab.partition(&[host])?;
        } else {
            self.testbed.lab.cut_member(host)?;
        }
        self.cut.push(host);
        self.note_fault(Some(Event::LaggingMember));
        // Automation accepts no loss, so this writer goes on alone until the operators replace it.
        if self.is_writer_cut && self.testbed.events.contains(&Event::AsynchronousReplicas) {
            return self.write(&[host]);
        }
        let others = Vec::from_iter(self.testbed.running().into_iter().filter(|it| *it != host));
        let before = self.running_readings(&others);
        self.testbed.reported = self.advance(&others, 1)?;
        let after = self.running_readings(&others);
        let is_passed = |old: &MemberReading| {
            after.iter().any(|new| new.member == old.member && new.position > old.position)
        };
        self.testbed.passed = before.into_iter().filter(is_passed).collect();
        Ok(())
    }

    /// Returns the readings with a position that `status` shows of the members that run on `hosts`.
    fn running_readings(&self, hosts: &[Host]) -> Vec<MemberReading> {
        let page = self.testbed.status().unwrap_or_default();
        let is_wanted = |it: &MemberReading| {
            it.source() == ReadingSource::Running
                && it.position.is_some()
                && self.testbed.lab.host_of(&it.member).is_some_and(|host| hosts.contains(&host))
        };
        page.readings().filter(is_wanted).collect()
    }

    /// Makes some writes on `hosts`, and returns the time of the last once `count` of their agents have
    /// reported a later reading.
    pub(super) fn advance(&self, hosts: &[Host], count: usize) -> Checked<Option<u64>> {
        for _ in 0..MISSED {
            self.write(hosts)?;
        }
        let written = now_ms();
        Ok(until(READING_MAX, || {
            let mut later = self.running_readings(hosts);
            later.retain(|it| timestamp_ms(it.measured.as_ref()) > Some(written + READING_MS));
            (later.len() >= count).then_some(written)
        }))
    }

    /// Waits until one of `hosts` has acknowledged a write.
    fn write(&self, hosts: &[Host]) -> Checked {
        let written = until(WRITE_MAX, || {
            let write = self.testbed.lab.write(self.testbed.writer(hosts)?);
            (write.result == WriteResult::Acknowledged).then_some(())
        });
        written.ok_or_else(|| {
            let cause = format!("{} running members took no write for a minute", hosts.len());
            Violation::new(Requirement::BoundedTime, cause)
        })
    }

    /// Requires that one write takes every member's position above all earlier ones.
    pub(super) fn compare_positions(&mut self) -> Checked {
        self.reach(Condition::Whole)?;
        self.testbed.lab.pause_clients();
        // The first readings may be old, so only the later rounds are exact.
        let mut before = self.positions_above(&[])?;
        for _ in 0..2 {
            self.write(&self.testbed.running())?;
            before = self.positions_above(&before)?;
        }
        self.testbed.lab.resume_clients();
        Ok(())
    }

    /// Waits until every member reports a position above all those in `before`.
    fn positions_above(&self, before: &[Position]) -> Checked<Vec<Position>> {
        let (floor, mut now) = (before.iter().filter_map(|it| it.1).max(), Vec::new());
        let risen = until(READING_MAX, || {
            now =
                self.testbed.status().ok()?.readings().map(|it| (it.member, it.position)).collect();
            now.iter().all(|(_, position)| *position > floor).then_some(())
        });
        match risen {
            Some(()) => Ok(now),
            None => Err(Violation::new(Requirement::Position, diagnose(before, &now))),
        }
    }
}

/// A member and its position, if that is known.
type Position = (String, Option<u64>);

fn diagnose(before: &[Position], after: &[Position]) -> String {
    let list = |all: &[Position]| {
        let word = |it: Option<u64>| it.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
        Vec::from_iter(all.iter().map(|(member, it)| format!("{member} {}", word(*it)))).join(", ")
    };
    if after.iter().any(|(_, position)| position.is_none()) {
        format!("a running member has no position: {}", list(after))
    } else if before == after {
        format!("the position does not rise: after a write it is still {}", list(after))
    } else {
        format!(
            "the members' positions cannot be compared: they are {} before a write and {} after it, \
             so a member with the write does not rank above one without it",
            list(before),
            list(after)
        )
    }
}
