//! Brings the coordinators back: `recover`, `restore`, the settlement, and permits for shared hosts.

use super::super::event::Event;
use super::super::printed::{self, is};
use super::super::testbed::{COMMAND_MAX, Fate};
use super::super::violation::Checked;
use super::guided::Route;
use super::{Operator, attests_staying_off, by_another, key_of};
use crate::lab::{Daemon, Host, Layout, OPERATORS};

impl Operator<'_, '_> {
    /// Follows the help of a refused `status`, if most coordinators are really gone. `named` is the
    /// command of the cluster's verdict.
    pub(super) fn recover_coordinators(
        &mut self,
        help: &str,
        named: Option<&str>,
    ) -> Checked<bool> {
        let testbed = &*self.testbed;
        let all = Vec::from_iter(testbed.coordinators.keys().copied());
        let on = Vec::from_iter(all.iter().copied().filter(|host| testbed.lab.is_on(*host)));
        let backup = testbed.backup.as_ref().filter(|_| testbed.are_stores_erased);
        let (host, verb) = match backup {
            Some(backup) => (on.iter().find(|host| backup.hosts.contains(host)), "restore"),
            None => (on.first().filter(|_| 2 * on.len() <= all.len()), "recover collect"),
        };
        // The first answers after a loss may not show it yet.
        let Some((&host, first)) = host.zip(printed::find(help, verb)) else { return Ok(false) };
        let first = first.replace("BACKUP", backup.map_or("", |backup| &backup.file));
        let route = if backup.is_some() { Route::Manual } else { self.route(named) };
        let others = Vec::from_iter(all.into_iter().filter(|other| *other != host));
        let stays_off = attests_staying_off(self.testbed.lab.member(host));
        self.testbed.lab.must(host, "rm -f ./*.collection ./*.plan")?;
        match route {
            Route::Guided(command) => {
                self.testbed.power_off(&others)?;
                return self.declare_dead(command, Some(host), stays_off).map(|()| true);
            }
            Route::Undecided => return Ok(false),
            Route::Manual => {}
        }
        let collected = self.insist(host, &first)?;
        self.testbed.power_off(&others)?;
        let (plan, flag) =
            (self.next(&collected, "recover plan")?, if stays_off { " --stays-off" } else { "" });
        let plan = self.insist(Host::WORKSTATION, &format!("{plan}{flag}"))?;
        self.note_attestation(&plan);
        let signed =
            self.insist(Host::WORKSTATION, &by_another(self.next(&plan, "recover sign")?))?;
        if printed::asks_for_wipe(&plan) {
            others.iter().for_each(|other| self.testbed.set_fate(*other, Fate::Destroyed));
        }
        let applied = self.insist(host, self.next(&signed, "recover apply")?)?;
        self.resume_coordinator(host)?;
        if std::mem::take(&mut self.testbed.are_stores_erased) {
            self.testbed.events.insert(Event::Restore);
        }
        let verify = self.next(&applied, "recover verify")?;
        loop {
            let text = self.insist(Host::WORKSTATION, verify)?;
            if printed::is_submitted(&text) || self.began.0.elapsed() > self.limit {
                return Ok(true);
            }
        }
    }

    /// Starts the coordinator on `host`, which an applied plan has made the only one.
    pub(super) fn resume_coordinator(&mut self, host: Host) -> Checked {
        self.testbed.lab.start_daemon(host, Daemon::Coordinator)?;
        self.testbed.coordinators.retain(|other, _| *other == host);
        self.testbed.recovered_on = Some(host);
        Ok(())
    }

    /// Lets the shared hosts go on without one that is off.
    pub(super) fn permit_hosts(&mut self, command: &str) -> Checked<bool> {
        let lab = &self.testbed.lab;
        if self.testbed.layout != Layout::Shared
            || self.testbed.coordinators.keys().all(|it| lab.is_on(*it))
        {
            return Ok(false);
        }
        let shown = if is(command, "hosts status") {
            lab.run(Host::WORKSTATION, command, COMMAND_MAX).text()
        } else {
            command.to_owned()
        };
        let Some(permit) = printed::find(&shown, "hosts permit") else { return Ok(false) };
        self.attempt(Host::WORKSTATION, permit, None)?;
        self.attempt(Host::WORKSTATION, &by_another(permit), None)?;
        Ok(true)
    }

    /// Returns the options that name the agents on the members' current hosts, unless all are off.
    pub(super) fn agent_options(&self) -> Option<String> {
        let lab = &self.testbed.lab;
        let on = self.testbed.members().into_iter().filter(|(_, host)| lab.is_on(*host));
        let options = Vec::from_iter(on.filter_map(|(member, host)| {
            Some(format!("--agent {member}={}:{}", lab.address(host), lab.agent_port(host)?))
        }));
        (!options.is_empty()).then(|| options.join(" "))
    }

    /// Lists what a restored log lacks, and signs it.
    pub(super) fn settle(&mut self, command: &str) -> Checked<bool> {
        let Some(listed) = self.attempt(Host::WORKSTATION, command, None)? else { return Ok(true) };
        let (first, second) = (key_of(OPERATORS[0]), key_of(OPERATORS[1]));
        let Some(sign) = printed::settlement_signing(&listed, [&first, &second]) else {
            return Ok(false);
        };
        self.attempt(Host::WORKSTATION, &sign, None)?;
        Ok(true)
    }
}
