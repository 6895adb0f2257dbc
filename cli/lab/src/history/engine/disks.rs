//! The steps in which hosts lose power, and come back with emptied, older or foreign data.

use std::collections::BTreeMap;

use super::super::checker::Keys;
use super::super::event::Event;
use super::super::step::Step;
use super::super::testbed::{Disk, Fate, until};
use super::super::violation::Checked;
use super::Trial;
use super::faults::{ANSWER_MAX, NOTICE_MAX};
use super::positions::NOT_CONNECTED;
use crate::threads::{each, on_each};
use crate::{Host, Swap};

impl Trial<'_> {
    /// Boots hosts with other data, and tries to start their members. The clients show what comes of that.
    pub(super) fn swap_disks(&mut self, step: &Step, swap: Swap) -> Checked {
        let hosts = self.testbed.hosts_of(&step.members);
        let is_usable =
            |host: &Host| self.testbed.fate(*host) == Fate::Kept && self.testbed.is_intact(*host);
        if hosts.is_empty()
            || !hosts.iter().all(is_usable)
            || !self.leaves_a_copy(step.verb, &hosts)
        {
            self.skip(step, "the hosts have lost their data, or hold the last copy");
            return Ok(());
        }
        let copies = if swap == Swap::Older {
            self.take_copies(step, &hosts)?
        } else {
            Some(BTreeMap::new())
        };
        let Some(mut copies) = copies else { return Ok(()) };
        self.read_disks();
        self.testbed.power_off(&hosts)?;
        self.testbed.passed.clear();
        self.drop_forecast(step);
        for host in &hosts {
            let (disk, event) = match swap {
                Swap::Empty => (Disk::Empty, Event::EmptiedDisk),
                Swap::Older => {
                    (Disk::Intact(copies.remove(host).unwrap_or_default()), Event::OlderDisk)
                }
                Swap::Foreign => (Disk::Damaged, Event::ForeignDisk),
            };
            self.testbed.change_disk(*host, disk);
            self.note_fault(Some(event));
        }
        let lab = &self.testbed.lab;
        on_each(&hosts, |host| lab.boot_with(host, swap))?;
        // Otherwise the operator might stop a member before its gate has had the chance to be wrong.
        each(&hosts, |host| lab.run(host, "quorate agent start-member", ANSWER_MAX));
        // A single member that has passed its gate resyncs by itself, and a rejoin would cut that short.
        if let [host] = hosts[..] {
            let is_whole = || self.testbed.status().is_ok_and(|page| page.is_whole());
            until(NOTICE_MAX, || (!lab.member_runs(host) || is_whole()).then_some(()));
        }
        Ok(())
    }

    /// Copies the data on `hosts`, and returns the writes that each copy holds at least. Nobody can tell a
    /// copy from its disk until the agent has read later writes, so the step is skipped without that.
    fn take_copies(
        &mut self,
        step: &Step,
        hosts: &[Host],
    ) -> Checked<Option<BTreeMap<Host, Keys>>> {
        if !self.is_connected() {
            self.skip(step, NOT_CONNECTED);
            return Ok(None);
        }
        let (copies, all) = (self.testbed.read(hosts), self.testbed.running());
        hosts.iter().try_for_each(|host| self.testbed.lab.copy_data(*host))?;
        // A reader may call a position flushed only at a later reading.
        for _ in 0..2 {
            if self.advance(&all, all.len())?.is_none() {
                self.skip(step, "the agents reported no later position");
                return Ok(None);
            }
        }
        Ok(Some(copies))
    }
}
