//! The steps that break things. One that would destroy the last copy of the data, or that finds
//! nothing to act on, is skipped and reported, so that any part of a history is a history too.

use std::time::Duration;

use quorate_ops::failure::exit::Exit;
use quorate_proto::pb::v1::MemberState;

use super::super::checker;
use super::super::event::{Event, Traits};
use super::super::operator::Operator;
use super::super::printed::gist;
use super::super::step::{Step, Verb};
use super::super::testbed::{Disk, Fate, until};
use super::super::violation::{Checked, Requirement, Violation};
use super::{Condition, Trial};
use crate::threads::each;
use crate::{Daemon, Host, Layout, Output};

/// The time in which the agents notice a fault.
pub(super) const NOTICE_MAX: Duration = Duration::from_secs(40);
/// The time for which a gate is watched that is cut off, and so waits for an answer.
const GATE_MAX: Duration = Duration::from_secs(6);
/// The time in which a connected gate refuses, or a start that has passed its gate ends.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(20);

impl Trial<'_> {
    /// Suspends a member's processes, and waits until Quorate notices.
    pub(super) fn hang(&mut self, step: &Step) -> Checked {
        let Some(host) = self.running_host(step) else {
            self.skip(step, "the member does not run");
            return Ok(());
        };
        self.read_disks();
        let before = until(NOTICE_MAX, || Some(self.testbed.status().ok()?.token().to_owned()));
        self.testbed.lab.freeze_member(host)?;
        self.hung.push(host);
        self.note_fault(Some(Event::HungMember));
        // An agent sees a suspended process without its probe, but would not see a deadlock.
        if self.testbed.lab.probe_misses_hang(host) {
            let cause = format!("the probe does not fail: the member on {host} is suspended");
            return Err(Violation::new(Requirement::Probe, cause));
        }
        let (Some(before), Some(member)) = (before, self.testbed.lab.member(host)) else {
            self.skip(step, "`quorate status` does not answer, so the probe was not tested");
            return Ok(());
        };
        let noticed = until(NOTICE_MAX, || {
            let page = self.testbed.status().ok()?;
            let is_up =
                page.members().any(|it| it.member == member && it.health() == MemberState::Up);
            (!is_up || page.token() != before).then_some(())
        });
        noticed.ok_or_else(|| {
            let seconds = NOTICE_MAX.as_secs();
            let cause = format!(
                "the probe does not fail: {member} has hung for {seconds}s, and counts as up"
            );
            Violation::new(Requirement::Probe, cause)
        })
    }

    /// Holds members, as an administrator would, and requires that they cannot be started.
    pub(super) fn hold(&mut self, step: &Step) -> Checked {
        let hosts = self.testbed.hosts_of(&step.members);
        if hosts.is_empty() || !hosts.iter().all(|host| self.testbed.lab.is_on(*host)) {
            self.skip(step, "a host is off");
            return Ok(());
        }
        self.read_disks();
        for host in &hosts {
            let held =
                self.testbed.lab.must(*host, "quorate agent hold --reason maintenance --wait");
            held.map_err(|it| Violation {
                requirement: Requirement::Procedure,
                ..Violation::from(it)
            })?;
        }
        self.testbed.held.extend(&hosts);
        self.note_fault(Some(Event::HeldMember));
        self.expect_closed_gates(&hosts, GATE_MAX, "under a hold").map(drop)
    }

    /// Returns the host that `step` names, if its member runs.
    pub(super) fn running_host(&self, step: &Step) -> Option<Host> {
        let host = self.testbed.hosts_of(&step.members).first().copied();
        host.filter(|host| self.testbed.running().contains(host))
    }

    pub(super) fn note_fault(&mut self, event: Option<Event>) {
        self.condition = Condition::Faulty;
        self.testbed.events.extend(event);
    }

    /// Kills members, destroys their data, or cuts their hosts' power.
    pub(super) fn strike(&mut self, step: &Step) -> Checked {
        let mut hosts = self.testbed.hosts_of(&step.members);
        hosts.retain(|host| self.testbed.lab.is_on(*host));
        if hosts.is_empty() || !self.leaves_a_copy(step.verb, &hosts) {
            self.skip(step, "the hosts are off, or hold the last copy");
            return Ok(());
        }
        if hosts.len() < step.members.len() {
            self.skip(step, &format!("it struck only {} of the hosts", hosts.len()));
        }
        self.read_disks();
        if matches!(step.verb, Verb::Off | Verb::Lose) {
            let is_total = hosts.len() == self.testbed.members().len();
            self.note_fault(is_total.then_some(Event::PowerLoss));
            let lost = hosts.iter().filter(|_| step.verb == Verb::Lose);
            lost.for_each(|host| self.testbed.set_fate(*host, Fate::Lost));
            return self.testbed.power_off(&hosts);
        }
        let lab = &self.testbed.lab;
        // Suspended first, so that no restart comes between the crash and the damage.
        let mut running = hosts.iter().filter(|host| lab.member_runs(**host));
        running.try_for_each(|host| lab.freeze_member(*host))?;
        for host in &hosts {
            if step.verb == Verb::Damage {
                self.testbed.lab.damage_data(*host)?;
                self.testbed.change_disk(*host, Disk::Damaged);
            } else if step.verb == Verb::Erase {
                self.testbed.lab.wipe_data(*host)?;
                self.testbed.change_disk(*host, Disk::Empty);
            }
        }
        hosts.iter().try_for_each(|host| self.testbed.lab.kill_member(*host))?;
        if step.verb != Verb::Crash {
            self.testbed.passed.clear();
            self.drop_forecast(step);
        }
        self.note_fault((step.verb != Verb::Crash).then_some(Event::DamagedMember));
        Ok(())
    }

    /// Returns whether the members' data and a coordinator's store outlast `verb` on `hosts`.
    pub(super) fn leaves_a_copy(&self, verb: Verb, hosts: &[Host]) -> bool {
        let testbed = &self.testbed;
        let (has_data, has_store) = testbed.copies_beside(hosts);
        if verb == Verb::Lose {
            return has_data && has_store;
        }
        let is_restorable =
            testbed.data_backup.is_some() && Traits::of(testbed.subject).restores_data();
        has_data
            || is_restorable
            || !matches!(verb, Verb::Damage | Verb::Erase | Verb::Empty | Verb::Foreign)
    }

    /// Destroys all dedicated coordinators but one.
    pub(super) fn lose_coordinators(&mut self, step: &Step) -> Checked {
        if self.testbed.layout == Layout::Shared {
            self.skip(step, "the coordinators are not dedicated");
            return Ok(());
        }
        let lost = Vec::from_iter(self.testbed.coordinators.keys().copied().rev().skip(1));
        lost.iter().for_each(|host| self.testbed.set_fate(*host, Fate::Destroyed));
        self.note_fault(None);
        self.testbed.power_off(&lost)
    }

    /// Deletes the store of every coordinator. If no backup names a coordinator that is still there,
    /// one is taken first, as the manual asks after each amendment.
    pub(super) fn erase_coordinators(&mut self, step: &Step) -> Checked {
        let (on, off): (Vec<Host>, Vec<Host>) =
            self.testbed.coordinators.keys().partition(|host| self.testbed.lab.is_on(**host));
        let backup = self.testbed.backup.as_ref();
        if !backup.is_some_and(|backup| on.iter().any(|host| backup.hosts.contains(host))) {
            if on.len() <= off.len() {
                self.skip(step, "there is no backup of these coordinators");
                return Ok(());
            }
            Operator::new(&mut self.testbed, self.limit).back_up()?;
        }
        off.into_iter().for_each(|host| self.testbed.set_fate(host, Fate::Destroyed));
        let lab = &self.testbed.lab;
        on.iter().try_for_each(|host| lab.stop_daemon(*host, Daemon::Coordinator))?;
        on.iter().try_for_each(|host| {
            lab.must(*host, "rm -r /etc/quorate/coordinator/data").map(drop)
        })?;
        (self.testbed.are_stores_erased, self.testbed.reported) = (true, None);
        self.drop_forecast(step);
        self.note_fault(None);
        Ok(())
    }

    /// Boots the named hosts, or all that were switched off.
    pub(super) fn power_on(&mut self, step: &Step) -> Checked {
        let (named, mut hosts) =
            (self.testbed.hosts_of(&step.members), self.testbed.switched_off());
        hosts.retain(|host| step.members.is_empty() || named.contains(host));
        if hosts.is_empty() {
            self.skip(step, "no such host is off and may boot");
        } else if hosts.len() < step.members.len() {
            self.skip(step, &format!("it booted only {} of the hosts", hosts.len()));
        }
        Ok(hosts.into_iter().try_for_each(|host| self.testbed.lab.boot(host))?)
    }

    /// Boots the members' old hosts with their old disks: first cut off from the others, where
    /// they may be a majority, and then connected. The replaced ones are powered off again.
    pub(super) fn boot_old_hosts(&mut self, step: &Step) -> Checked {
        // The operators have attested that they stay off until then.
        self.reach(Condition::Serving)?;
        let (testbed, lab) = (&self.testbed, &self.testbed.lab);
        let mut old = lab.hosts();
        old.retain(|it| {
            lab.member(*it).is_some() && !lab.is_on(*it) && testbed.fate(*it) != Fate::Destroyed
        });
        if old.is_empty() {
            self.skip(step, "no old host is off and may boot");
            return Ok(());
        }
        let page = until(NOTICE_MAX, || testbed.status().ok()).unwrap_or_default();
        let (current, replaced): (Vec<Host>, Vec<Host>) = old
            .iter()
            .partition(|host| testbed.members().iter().any(|(_, current)| current == *host));
        // The signed log decides. The page can only add members, such as isolated ones.
        let actions = self.log.actions();
        let is_barred = |host: &Host| {
            lab.member(*host).is_some_and(|it| checker::is_barred(&actions, it) || page.bars(it))
        };
        let barred =
            Vec::from_iter(current.iter().copied().filter(is_barred).chain(replaced.clone()));
        lab.partition(&old)?;
        old.iter().try_for_each(|host| lab.boot(*host))?;
        self.expect_closed_gates(&barred, GATE_MAX, "cut off from the others")?;
        lab.reconnect(&old)?;
        let starts = self.expect_closed_gates(&barred, ANSWER_MAX, "connected to the others")?;
        lab.power_off(&replaced)?;
        current.into_iter().for_each(|host| self.testbed.set_fate(host, Fate::Kept));
        self.note_fault(Some(Event::OldHostBack));
        if barred.is_empty() {
            self.skip(step, "no old member is barred, so no gate was tested");
        }
        for (host, start) in starts.iter().filter(|(_, it)| !is_refusal(it)) {
            let end = gist(&start.summary());
            self.skip(step, &format!("the start on {host} was not refused by its gate: {end}"));
        }
        Ok(())
    }

    /// Tries to start the members on `hosts`, and returns how each attempt failed.
    fn expect_closed_gates(
        &self,
        hosts: &[Host],
        limit: Duration,
        situation: &str,
    ) -> Checked<Vec<(Host, Output)>> {
        let lab = &self.testbed.lab;
        let starts = each(hosts, |host| {
            let start = |limit| lab.run(host, "quorate agent start-member", limit);
            let first = start(limit);
            // A slow start may have passed the gate. The next one then finds the member running.
            if first.code.is_none() && lab.member_runs(host) { start(ANSWER_MAX) } else { first }
        });
        let Some((host, output)) = starts.iter().find(|(_, it)| it.is_success()) else {
            return Ok(starts);
        };
        let cause = format!(
            "a barred member started with its old data on {host}, {situation}: {}",
            gist(&output.text())
        );
        Err(Violation::new(Requirement::OneWriter, cause))
    }
}

/// Returns whether the gate ended a start. A member that exits by itself says nothing about its gate.
fn is_refusal(start: &Output) -> bool {
    start.code == Some(Exit::Precondition.code().into())
}

#[cfg(test)]
mod tests {
    use quorate_ops::failure::LocalReason;

    use super::*;

    #[test]
    fn only_a_closed_gate_counts_as_a_refusal() {
        let ends_with = |reason: LocalReason| Output {
            code: Some(reason.kind().code().into()),
            stdout: String::new(),
            stderr: String::new(),
        };
        assert!(is_refusal(&ends_with(LocalReason::GateClosed)));
        assert!(!is_refusal(&ends_with(LocalReason::ServerFailed)));
        assert!(!is_refusal(&ends_with(LocalReason::ConfigInvalid)));
    }
}
