//! Joins new hosts and coordinators.

use std::collections::BTreeMap;

use super::super::event::Event;
use super::super::printed;
use super::super::testbed::Fate;
use super::super::violation::Checked;
use super::Operator;
use crate::{Daemon, Host, Layout, MEMBERS, NETWORK};

/// The directory of an installed host's folders.
pub(super) const INSTALLED: &str = "/etc/quorate";

impl Operator<'_, '_> {
    /// Gives the member of the lost host `old` a new one, beginning with the printed `request`.
    pub(super) fn replace_host(&mut self, old: Host, request: &str) -> Checked {
        let lab = &self.testbed.lab;
        let host = lab.add_host(lab.member(old), None)?;
        let request = request.replace("HOST", &lab.address(host).to_string());
        let request = request.replace("PORT", &self.testbed.subject.port().to_string());
        self.note_blank(host);
        let approved = self.join(host, &request.replace("DIR", INSTALLED))?;
        self.expect_agent(host);
        self.testbed.events.insert(Event::ReplacedHost);
        // A former host blocks automatic failovers until operators attest that it is off.
        let attest = printed::former_host_attestation(&approved);
        if let Some(attest) = attest.filter(|_| self.testbed.subject.is_single_writer()) {
            self.testbed.set_fate(old, Fate::Destroyed);
            self.insist(Host::WORKSTATION, &format!("{attest} --key KEY --key KEY"))?;
        }
        Ok(())
    }

    /// Tells the agents that their fence devices control the present hosts, as the lab's always do, once
    /// the log may show a replacement. Returns whether an agent was restarted for that.
    pub(super) fn name_fenced_hosts(&mut self) -> Checked<bool> {
        let events = &self.testbed.events;
        let is_due = events.contains(&Event::ReplacedHost) || events.contains(&Event::Restore);
        if !is_due || !self.testbed.subject.is_single_writer() {
            return Ok(false);
        }
        let charter = self.insist(Host::WORKSTATION, "quorate charter show --note")?;
        let key = |member: &'static str| {
            let (_, key) = charter.split_once(&format!("{NETWORK}/agent/{member}+"))?;
            Some((member, key.split('+').next()?))
        };
        let keys: BTreeMap<&str, &str> = MEMBERS.into_iter().filter_map(key).collect();
        let (lab, mut has_acted) = (&self.testbed.lab, false);
        for (_, host) in self.testbed.members() {
            if lab.name_hosts(host, &keys)? {
                lab.stop_daemon(host, Daemon::Agent)?;
                lab.start_daemon(host, Daemon::Agent)?;
                has_acted = true;
            }
        }
        Ok(has_acted)
    }

    /// Adds a coordinator if there are fewer than three, with the first command of the manual.
    pub(super) fn add_coordinator(&mut self) -> Checked<bool> {
        if self.testbed.coordinators.len() >= 3 {
            return Ok(false);
        }
        let lab = &self.testbed.lab;
        let (host, beside) = match self.testbed.layout {
            Layout::Dedicated => (lab.add_host(None, None)?, String::new()),
            Layout::Shared => {
                let mut members = self.testbed.members().into_iter();
                let lacking =
                    members.find(|(_, host)| !self.testbed.coordinators.contains_key(host));
                let Some((member, host)) = lacking else { return Ok(false) };
                lab.stop_daemon(host, Daemon::Coordinator)?;
                (host, format!(" --beside {member}"))
            }
        };
        let address = lab.address(host);
        let request =
            format!("quorate join request {INSTALLED} --network {NETWORK} --coordinator {address}");
        self.join(host, &(request + &beside)).map(|_| true)
    }

    /// Runs `request` on `host` and the commands that follow it. Returns the output of the approval.
    fn join(&mut self, host: Host, request: &str) -> Checked<String> {
        let requested = self.insist(host, request)?;
        self.testbed
            .lab
            .must(host, &format!("rm -f join.grant && cp {INSTALLED}/join.request ."))?;
        let mut approve = self.next(&requested, "join approve")?.to_owned();
        let testbed = &*self.testbed;
        let member = testbed.lab.member(host);
        let is_replaced = |(old, _): &(&Host, &u64)| {
            **old != host && member.is_some() && testbed.lab.member(**old) == member
        };
        let has_coordinator = printed::requests_coordinator(request);
        let replaced = testbed.coordinators.iter().find(is_replaced).filter(|_| has_coordinator);
        let replaced = replaced.map(|(old, id)| (*old, *id));
        if let Some((old, id)) = replaced {
            approve += &format!(" --replace coordinator/{id}");
            self.testbed.coordinators.remove(&old);
        }
        let approved = self.insist(Host::WORKSTATION, &approve)?;
        let accept = self.next(&approved, "join accept")?.replace("DIR", INSTALLED);
        let accepted = self.insist(host, &accept)?;
        for (verb, daemon) in
            [("coordinator run", Daemon::Coordinator), ("agent run", Daemon::Agent)]
        {
            if printed::find(&accepted, verb).is_some() {
                self.testbed.lab.start_daemon(host, daemon)?;
            }
        }
        self.testbed.coordinators.extend(printed::coordinator_id(&accepted).map(|id| (host, id)));
        Ok(approved)
    }
}
