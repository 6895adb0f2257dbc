//! The test's own part in a recovery: it sees each page that the operator reads, checks the positions of
//! stopped members, and injects the fault that waits for its moment.

use std::thread;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_ops::clock::{now_ms, timestamp_ms};
use quorate_proto::names::last;
use quorate_proto::pb::v1::{MemberReading, ReadingSource};

use super::event::Event;
use super::page::Page;
use super::printed;
use super::step::Interruption;
use super::testbed::{Fate, POLL, Testbed};
use super::violation::{Checked, Requirement, Violation};
use crate::threads::joined;
use crate::{Daemon, Host, Output};

impl Testbed<'_> {
    /// Requires that the first reading of a disk is above a position that its member had passed.
    pub(super) fn check_stopped_positions(&mut self, page: &Page) -> Checked {
        page.readings().try_for_each(|reading| check_stopped(&mut self.passed, &reading))
    }

    /// Injects the waiting fault if `page` shows an action under way, and returns whether it did.
    pub(super) fn interrupt(&mut self, page: &Page) -> Checked<bool> {
        let Some((host, at)) = self.strike(page)? else { return Ok(false) };
        self.note_strike(host, at)?;
        Ok(true)
    }

    /// Reboots the surviving coordinator's `host`, if `fault` is the one that waits. No action is under
    /// way then, so the checker makes no allowance for it.
    pub(super) fn reboot_if_due(&mut self, fault: Interruption, host: Host) -> Checked {
        if self.interruption.take_if(|waiting| *waiting == fault).is_none() {
            return Ok(());
        }
        self.events.insert(Event::InterruptedCoordinatorRecovery);
        self.power_off(&[host])?;
        Ok(self.lab.boot(host)?)
    }

    /// Runs an operator's command. `declare-dead` follows its action to the end, so the waiting fault
    /// strikes while that command runs.
    pub(super) fn run(&mut self, host: Host, command: &str, limit: Duration) -> Output {
        let lab = &self.lab;
        let on = self.coordinators.keys().filter(|it| lab.is_on(**it)).count();
        if self.interruption.is_none()
            || 2 * on <= self.coordinators.len()
            || host != Host::WORKSTATION
            || !printed::is(command, "declare-dead")
        {
            return lab.run(host, command, limit);
        }
        let (output, struck) = thread::scope(|scope| {
            let running = scope.spawn(move || lab.run(host, command, limit));
            let mut struck: Checked<Option<(Host, u64)>> = Ok(None);
            while matches!(struck, Ok(None)) && !running.is_finished() {
                struck = self.status().map_or(Ok(None), |page| self.strike(&page));
                thread::sleep(POLL);
            }
            (joined(running), struck)
        });
        let noted =
            struck.and_then(|it| it.map_or(Ok(()), |(host, at)| self.note_strike(host, at)));
        self.failed_strike = self.failed_strike.take().or(noted.err());
        output
    }

    /// Causes the waiting fault if it is due, and returns the executor's host and the time.
    fn strike(&self, page: &Page) -> Checked<Option<(Host, u64)>> {
        let Some((fault, host)) = self.interruption.zip(self.executor(page)) else {
            return Ok(None);
        };
        let lab = &self.lab;
        match fault {
            Interruption::RebootCollected | Interruption::RebootApplied => return Ok(None),
            Interruption::Reboot => {
                lab.power_off(&[host])?;
                lab.boot(host)?;
            }
            Interruption::Lose if self.copies_beside(&[host]) != (true, true) => return Ok(None),
            Interruption::Lose => lab.power_off(&[host])?,
            Interruption::CrashCoordinators => {
                let on =
                    Vec::from_iter(self.coordinators.keys().copied().filter(|it| lab.is_on(*it)));
                on.iter().try_for_each(|it| lab.kill_daemon(*it, Daemon::Coordinator))?;
                on.iter().try_for_each(|it| lab.start_daemon(*it, Daemon::Coordinator))?;
            }
        }
        Ok(Some((host, now_ms())))
    }

    fn note_strike(&mut self, executor: Host, at: u64) -> Checked {
        let fault = self.interruption.take();
        self.interrupted = Some(at);
        self.events.insert(Event::InterruptedRecovery);
        if fault == Some(Interruption::CrashCoordinators)
            || self.coordinators.contains_key(&executor)
        {
            self.reported = None;
        }
        if fault == Some(Interruption::Lose) {
            self.set_fate(executor, Fate::Lost);
            self.boot_last_copies()?;
        }
        Ok(())
    }

    /// Returns the host that executes a decision, unless that is a mere restart.
    fn executor(&self, page: &Page) -> Option<Host> {
        let decision = page.decision().filter(|it| it.kind != Kind::Restart.as_str())?;
        let execution = decision.executions.iter().find(|it| it.claimed && !it.terminal)?;
        self.lab.host_of(last(&execution.agent)).filter(|host| self.lab.is_on(*host))
    }
}

/// Compares `reading`, if it is of a disk, with its member's entry in `passed`, and removes that.
fn check_stopped(passed: &mut Vec<MemberReading>, reading: &MemberReading) -> Checked {
    let is_earlier = |it: &MemberReading| {
        it.member == reading.member
            && timestamp_ms(it.measured.as_ref()) < timestamp_ms(reading.measured.as_ref())
    };
    let position = reading.position.filter(|_| reading.source() == ReadingSource::Disk);
    let Some((position, at)) = position.zip(passed.iter().position(is_earlier)) else {
        return Ok(());
    };
    // Position 0 means no data, as during a resync.
    let Some(floor) = passed.remove(at).position.filter(|floor| (1..=*floor).contains(&position))
    else {
        return Ok(());
    };
    let cause = format!(
        "the stopped position of {} is {position}, although it took further writes after {floor}",
        reading.member
    );
    Err(Violation::new(Requirement::Position, cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_position_that_is_always_1_fails() {
        let reading = |source: ReadingSource, position, seconds| {
            let mut reading = MemberReading {
                source: source.into(),
                position: Some(position),
                ..MemberReading::default()
            };
            reading.measured.get_or_insert_default().seconds = seconds;
            reading
        };
        let judge = |source, position, seconds| {
            let mut passed = vec![reading(ReadingSource::Running, 5, 100)];
            check_stopped(&mut passed, &reading(source, position, seconds))
                .err()
                .map(|it| it.requirement)
        };
        assert_eq!(judge(ReadingSource::Disk, 1, 110), Some(Requirement::Position));
        assert_eq!(judge(ReadingSource::Disk, 6, 110), None);
        assert_eq!(judge(ReadingSource::Disk, 1, 90), None);
        assert_eq!(judge(ReadingSource::Memory, 5, 110), None);
    }
}
