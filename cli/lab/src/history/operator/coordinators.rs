//! Brings the coordinators back: `recover`, also from a backup, the settlement, and permits for shared hosts.

use super::super::event::Event;
use super::super::page::Page;
use super::super::printed::{self, is};
use super::super::step::Interruption;
use super::super::testbed::{COMMAND_MAX, Fate};
use super::super::violation::Checked;
use super::guided::Route;
use super::{NOTICE_MAX, Operator, attests_staying_off, by_another, key_of};
use crate::{Daemon, Host, OPERATORS};

const REMOVE_OLD_FILES: &str = "rm -f ./*.collection ./*.plan";

/// The command that begins a recovery from a backup.
const RESTORE: &str = "recover collect --backup";

impl Operator<'_, '_> {
    /// Follows the help of a refused `status`. `named` is the command of the cluster's verdict.
    pub(super) fn recover_coordinators(
        &mut self,
        help: &str,
        named: Option<&str>,
    ) -> Checked<bool> {
        // A restore is offered only if no coordinator answers.
        if let Some(restore) = printed::find(help, RESTORE)
            && self.restore_coordinator(restore)?
        {
            return Ok(true);
        }
        let collects = |it: &&str| printed::is(it, "recover collect") && !printed::is(it, RESTORE);
        let collect = printed::commands(help).filter(collects).max_by_key(|it| it.len());
        let Some(collect) = collect else { return Ok(false) };
        let Some(host) = self.answering_coordinator() else { return Ok(false) };
        // The help is for the case that most are lost, and the plan attests that they are off.
        let others = self.other_coordinators(host);
        let off = others.iter().filter(|other| !self.finds_on(**other)).count();
        if 2 * off < self.testbed.coordinators.len() {
            return Ok(false);
        }
        self.testbed.lab.must(Host::WORKSTATION, REMOVE_OLD_FILES)?;
        match self.route(named, NOTICE_MAX) {
            Route::Guided(command) => {
                self.testbed.power_off(&others)?;
                let stays_off = attests_staying_off(self.testbed.lab.member(host));
                self.declare_dead(command, Some(host), stays_off).map(|()| true)
            }
            Route::Undecided => Ok(false),
            Route::Manual => {
                let collected = self.insist(host, collect)?;
                self.plan_and_apply(host, &collected).map(|()| true)
            }
        }
    }

    /// Returns the host of the first coordinator that answers `hosts status`.
    fn answering_coordinator(&self) -> Option<Host> {
        let command = "quorate hosts status --timeout 2s -o json";
        let output = self.testbed.lab.run(Host::WORKSTATION, command, COMMAND_MAX);
        let shown: serde_json::Value = serde_json::from_str(&output.stdout).ok()?;
        let processes = shown["processes"].as_array()?;
        let answers = |id: u64| {
            processes.iter().any(|it| it["coordinator"] == id && it["report"].is_object())
        };
        self.testbed.coordinators.iter().find(|(_, id)| answers(**id)).map(|(host, _)| *host)
    }

    fn other_coordinators(&self, host: Host) -> Vec<Host> {
        self.testbed.coordinators.keys().copied().filter(|other| *other != host).collect()
    }

    /// Tries the newest backup on each host that it names, and returns whether one took it. Quorate
    /// refuses that on a host which still has its store.
    fn restore_coordinator(&mut self, printed: &str) -> Checked<bool> {
        let Some(backup) = &self.testbed.backup else { return Ok(false) };
        let command = printed.replace("BACKUP", &backup.file);
        let mut hosts = backup.hosts.clone();
        hosts.retain(|host| self.testbed.coordinators.contains_key(host));
        self.testbed.lab.must(Host::WORKSTATION, REMOVE_OLD_FILES)?;
        for host in hosts {
            let output = self.run(host, &command, COMMAND_MAX);
            if output.is_success() {
                return self.plan_and_apply(host, &output.text()).map(|()| true);
            }
        }
        Ok(false)
    }

    /// Makes the coordinator on `host` the only one. `collected` is the output of its first command.
    pub(super) fn plan_and_apply(&mut self, host: Host, collected: &str) -> Checked {
        let others = self.other_coordinators(host);
        self.testbed.power_off(&others)?;
        self.testbed.reboot_if_due(Interruption::RebootCollected, host)?;
        let stays_off = attests_staying_off(self.testbed.lab.member(host));
        let (plan, flag) =
            (self.next(collected, "recover plan")?, if stays_off { " --stays-off" } else { "" });
        let plan = self.insist(Host::WORKSTATION, &format!("{plan}{flag}"))?;
        self.note_attestation(&plan);
        let signed = self.insist(Host::WORKSTATION, &by_another(self.next(&plan, "sign")?))?;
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
                return Ok(());
            }
        }
    }

    /// Starts the coordinator on `host`, which an applied plan has made the only one.
    pub(super) fn resume_coordinator(&mut self, host: Host) -> Checked {
        self.testbed.reboot_if_due(Interruption::RebootApplied, host)?;
        self.testbed.lab.start_daemon(host, Daemon::Coordinator)?;
        self.testbed.coordinators.retain(|other, _| *other == host);
        self.testbed.recovered_on = Some(host);
        Ok(())
    }

    /// Lets the shared hosts go on without one that `page` shows as missing, if that one is off.
    pub(super) fn permit_hosts(&mut self, page: &Page, command: &str) -> Checked<bool> {
        let lab = &self.testbed.lab;
        let is_missing = |host: Host| lab.member(host).is_some_and(|it| !page.has_agent(it));
        if !self.testbed.coordinators.keys().any(|it| is_missing(*it) && !self.finds_on(*it)) {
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

    /// Returns the options that name the agents on the members' current hosts.
    pub(super) fn agent_options(&self) -> Option<String> {
        let lab = &self.testbed.lab;
        let members = self.testbed.members().into_iter();
        let options = Vec::from_iter(members.filter_map(|(member, host)| {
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
