//! Joins new hosts and coordinators.

use std::collections::BTreeMap;

use toml::Table;

use super::super::event::Event;
use super::super::printed;
use super::super::testbed::Fate;
use super::super::violation::Checked;
use super::Operator;
use crate::daemons::set;
use crate::{CLUSTER, Daemon, Host, Layout, MEMBERS, NETWORK};

/// The directory of an installed host's folders.
pub(super) const INSTALLED: &str = "/etc/quorate";

/// The deployment's file, in the folder that all hosts share.
const FILE: &str = "quorate.toml";

impl Operator<'_, '_> {
    /// Gives the member of the lost host `old` a new one, which runs the printed command `up`.
    pub(super) fn replace_host(&mut self, old: Host, up: &str) -> Checked {
        let testbed = &*self.testbed;
        let member = testbed.lab.member(old).unwrap_or_default();
        let host = testbed.lab.add_host(Some(member))?;
        let address = testbed.lab.address(host).to_string();
        let client = format!("{address}:{}", testbed.subject.port());
        let has_coordinator = testbed.coordinators.contains_key(&old)
            || (testbed.layout == Layout::Shared && testbed.coordinators.len() < 3);
        self.note_blank(host);
        let edit = |file: &mut Table| {
            let mut own = Table::from_iter([("address".to_owned(), address.into())]);
            own.extend(has_coordinator.then(|| ("coordinator".to_owned(), true.into())));
            set(file, &["host"], member, own);
            set(file, &["cluster", CLUSTER, "members"], member, client);
        };
        let approved = self.join(host, member, (up.trim_start_matches("sudo "), ""), edit)?;
        self.testbed.coordinators.remove(&old);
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

    /// Adds a coordinator if there are fewer than three, as the manual does.
    pub(super) fn add_coordinator(&mut self) -> Checked<bool> {
        if self.testbed.coordinators.len() >= 3 {
            return Ok(false);
        }
        let lab = &self.testbed.lab;
        let (host, name) = match self.testbed.layout {
            Layout::Dedicated => {
                let host = lab.add_host(None)?;
                (host, format!("at-{}", lab.address(host)).replace('.', "-"))
            }
            Layout::Shared => {
                let mut members = self.testbed.members().into_iter();
                let lacking =
                    members.find(|(_, host)| !self.testbed.coordinators.contains_key(host));
                let Some((member, host)) = lacking else { return Ok(false) };
                lab.stop_daemon(host, Daemon::Coordinator)?;
                (host, member.to_owned())
            }
        };
        let address = lab.address(host).to_string();
        let once = if lab.has(host, Daemon::Coordinator) { "--replace=coordinator" } else { "" };
        let edit = |file: &mut Table| {
            set(file, &["host", &name], "address", address);
            set(file, &["host", &name], "coordinator", true);
        };
        self.join(host, &name, ("quorate up", once), edit).map(|_| true)
    }

    /// Exports the file, edits it, and admits `host`, whose table is `name`, with `up`, whose first run also has the option
    /// `once`. The lab starts the daemons itself. Returns the output of `apply`.
    fn join(
        &mut self,
        host: Host,
        name: &str,
        (up, once): (&str, &str),
        edit: impl FnOnce(&mut Table),
    ) -> Checked<String> {
        let here = Host::WORKSTATION;
        self.testbed.lab.must(here, &format!("rm -f {FILE}"))?;
        self.insist(here, &format!("quorate apply --export {FILE}"))?;
        let text = self.testbed.lab.must(here, &format!("cat {FILE}"))?;
        let mut file: Table = text.parse().map_err(|why| self.stuck(format!("{FILE}: {why}")))?;
        edit(&mut file);
        self.testbed.lab.write_file(here, FILE, &file.to_string())?;
        let up = format!("{up} --into {INSTALLED} --no-start");
        let waiting = self.testbed.lab.must(host, &format!("{up} {once} --no-wait -o json"))?;
        let report: serde_json::Value = serde_json::from_str(&waiting).unwrap_or_default();
        let request = report["request"].as_str();
        let request =
            request.ok_or_else(|| self.stuck(format!("`{up}` has no request: {waiting}")))?;
        set(&mut file, &["host", name], "request", request);
        self.testbed.lab.write_file(here, FILE, &file.to_string())?;
        let apply = format!("quorate apply {FILE} --key KEY --key KEY");
        let approved = self.insist(here, &format!("{apply} --confirm={NETWORK}"))?;
        let lab = &self.testbed.lab;
        lab.must(host, &format!("{up} --wait"))?;
        lab.start_daemons(host)?;
        self.testbed.coordinators.extend(lab.coordinator_id(host).map(|id| (host, id)));
        Ok(approved)
    }
}
