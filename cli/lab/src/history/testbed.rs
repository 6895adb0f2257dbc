//! The lab of one history, and the truth about its hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_ops::clock::now_ms;
use quorate_platform::wait;
use quorate_proto::pb::v1::MemberReading;
use quorate_proto::shell;
use tokio::sync::Mutex;

use super::checker::{Keys, Sighting};
use super::event::Event;
use super::page::Page;
use super::printed;
use super::step::{Interruption, Who};
use super::violation::{Checked, Violation};
use crate::threads::each;
use crate::{Daemon, Host, Lab, Layout, MEMBERS, Shape, Subject, WriteResult};

/// The pause between two looks at a condition.
pub(super) const POLL: Duration = Duration::from_millis(400);
/// The most time for a command that waits for nothing.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(120);

/// The future of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It runs, or can be powered on.
    Kept,
    /// It is off and has to be replaced, but may boot unasked.
    Lost,
    /// The operators have attested that it never boots again.
    Destroyed,
}

/// The state of a member's data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Disk {
    /// It holds at least these keys.
    Intact(Keys),
    /// It is unreadable, or of another cluster.
    Damaged,
    Empty,
}

/// A backup of Quorate's own state.
pub(super) struct Backup {
    pub file: String,
    /// The hosts of the coordinators at that time.
    pub hosts: Vec<Host>,
}

pub(super) struct Testbed<'a> {
    pub lab: Lab,
    pub subject: &'a Subject,
    pub layout: Layout,
    /// The time from the creation of the hosts until the cluster worked.
    pub deployed_in: Duration,
    fates: BTreeMap<Host, Fate>,
    /// The truth about the data, by which the test is steered and judged. The operator chooses nothing by it.
    pub disks: BTreeMap<Host, Disk>,
    /// The times at which the test or the operator has replaced a member's data.
    pub disk_changes: Vec<(&'static str, u64)>,
    /// The hosts of the coordinators in the charter, with their ids.
    pub coordinators: BTreeMap<Host, u64>,
    /// Whether every coordinator's store is gone.
    pub are_stores_erased: bool,
    /// The host on which the coordinators were last recovered.
    pub recovered_on: Option<Host>,
    pub backup: Option<Backup>,
    /// The keys that the newest backup of the members' data holds, at least.
    pub data_backup: Option<Keys>,
    /// A time before which the coordinators have heard of every write.
    pub reported: Option<u64>,
    /// Whether the operator uses `quorate declare-dead` where `status` names it.
    pub is_guided: bool,
    /// The hosts whose members somebody other than the operator holds.
    pub held: BTreeSet<Host>,
    /// The fault that waits for its moment in the next recovery.
    pub interruption: Option<Interruption>,
    /// The time at which it struck an action.
    pub interrupted: Option<u64>,
    /// The lab's failure to cause it during a command.
    pub failed_strike: Option<Violation>,
    /// For some members, a running reading that their disks have since passed.
    pub passed: Vec<MemberReading>,
    pub events: BTreeSet<Event>,
    /// Every verdict that `status` has shown.
    pub sightings: Mutex<Vec<Sighting>>,
}

impl<'a> Testbed<'a> {
    /// Deploys a cluster and starts its clients.
    pub(super) fn deploy(subject: &'a Subject, shape: Shape, keeps_logs: bool) -> Checked<Self> {
        let (lab, layout) = (Lab::deploy(subject, shape, keeps_logs)?, shape.layout);
        lab.resume_clients();
        let hosts = lab.hosts();
        let with_coordinator = hosts.iter().copied().filter(|it| lab.has(*it, Daemon::Coordinator));
        let with_member = hosts.iter().filter(|host| lab.member(**host).is_some());
        let event = match layout {
            Layout::Shared => Event::SharedCoordinators,
            Layout::Dedicated => Event::DedicatedCoordinators,
        };
        Ok(Self {
            coordinators: with_coordinator.zip(1..).collect(),
            disks: with_member.map(|host| (*host, Disk::Intact(Keys::new()))).collect(),
            deployed_in: lab.age(),
            lab,
            subject,
            layout,
            fates: BTreeMap::new(),
            are_stores_erased: false,
            recovered_on: None,
            backup: None,
            data_backup: None,
            reported: None,
            is_guided: false,
            held: BTreeSet::new(),
            interruption: None,
            interrupted: None,
            failed_strike: None,
            passed: Vec::new(),
            disk_changes: Vec::new(),
            sightings: Mutex::default(),
            events: [event]
                .into_iter()
                .chain((shape.members == 5).then_some(Event::FiveMembers))
                .collect(),
        })
    }

    pub(super) fn fate(&self, host: Host) -> Fate {
        self.fates.get(&host).copied().unwrap_or(Fate::Kept)
    }

    pub(super) fn set_fate(&mut self, host: Host, fate: Fate) {
        self.fates.insert(host, fate);
    }

    pub(super) fn change_disk(&mut self, host: Host, disk: Disk) {
        self.disks.insert(host, disk);
        self.disk_changes.extend(self.lab.member(host).map(|member| (member, now_ms())));
    }

    /// Lists each member with its current host.
    pub(super) fn members(&self) -> Vec<(&'static str, Host)> {
        MEMBERS.into_iter().filter_map(|name| Some((name, self.lab.host_of(name)?))).collect()
    }

    /// Lists the current hosts whose members run.
    pub(super) fn running(&self) -> Vec<Host> {
        let hosts = self.members().into_iter().map(|(_, host)| host);
        hosts.filter(|host| self.lab.is_on(*host) && self.lab.member_runs(*host)).collect()
    }

    /// Lists the hosts that are off and can be powered on.
    pub(super) fn switched_off(&self) -> Vec<Host> {
        let hosts = self.lab.hosts().into_iter();
        hosts.filter(|host| self.fate(*host) == Fate::Kept && !self.lab.is_on(*host)).collect()
    }

    pub(super) fn is_intact(&self, host: Host) -> bool {
        matches!(self.disks.get(&host), Some(Disk::Intact(_)))
    }

    /// Returns whether a host besides `hosts` has intact data, and whether one has a coordinator.
    pub(super) fn copies_beside(&self, hosts: &[Host]) -> (bool, bool) {
        let stays = |host: &Host| !hosts.contains(host) && self.fate(*host) == Fate::Kept;
        let has_data = self.members().iter().any(|(_, host)| stays(host) && self.is_intact(*host));
        (has_data, self.coordinators.keys().any(stays))
    }

    /// Boots the hosts that were switched off if no running one has data, or a coordinator's store.
    pub(super) fn boot_last_copies(&self) -> Checked {
        let has_data =
            self.members().iter().any(|(_, it)| self.lab.is_on(*it) && self.is_intact(*it));
        if !has_data || !self.coordinators.keys().any(|host| self.lab.is_on(*host)) {
            self.switched_off().into_iter().try_for_each(|host| self.lab.boot(host))?;
        }
        Ok(())
    }

    /// Returns the one of `hosts` that acknowledged a write last.
    pub(super) fn writer(&self, hosts: &[Host]) -> Option<Host> {
        let writes = self.lab.writes().into_iter().filter(|it| hosts.contains(&it.host));
        let newest =
            writes.filter(|it| it.result == WriteResult::Acknowledged).max_by_key(|it| it.ended_ms);
        newest.map(|write| write.host).or(hosts.first().copied())
    }

    /// Returns the current hosts of `members`.
    pub(super) fn hosts_of(&self, members: &[Who]) -> Vec<Host> {
        let running = self.running();
        let writer = self.writer(&running);
        let hosts = members.iter().filter_map(|who| match who {
            Who::Member(name) => self.lab.host_of(name),
            Who::Writer => writer,
            Who::Standby => running.iter().copied().find(|host| Some(*host) != writer),
        });
        hosts.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Reads the members on `hosts` side by side, and returns the keys of those that answer.
    pub(super) fn read(&mut self, hosts: &[Host]) -> BTreeMap<Host, Keys> {
        let lab = &self.lab;
        let answers = each(hosts, |host| {
            let keys = lab.keys(host).map_err(|failure| failure.message.clone());
            lab.note(format_args!("{host} holds the writes {keys:?}"));
            keys.ok()
        });
        let read: BTreeMap<Host, Keys> =
            answers.into_iter().filter_map(|(host, keys)| Some((host, keys?))).collect();
        for (host, keys) in read.iter().filter(|(_, keys)| !keys.is_empty()) {
            self.disks.insert(*host, Disk::Intact(keys.clone()));
        }
        read
    }

    /// Cuts the power of `hosts`.
    pub(super) fn power_off(&mut self, hosts: &[Host]) -> Checked {
        if hosts.iter().any(|host| self.coordinators.contains_key(host)) {
            self.reported = None;
        }
        Ok(self.lab.power_off(hosts)?)
    }

    /// Adds the last state of the deployment to the transcript.
    pub(super) fn describe(&self) {
        let limit = Duration::from_secs(20);
        for verb in ["status", "proposal list -o json", "decision list -o json", "doctor"] {
            self.lab.run(Host::WORKSTATION, &format!("quorate {verb} --timeout 2s"), limit);
        }
        for (_, host) in self.members() {
            let data = shell::command([self.lab.data(host)]);
            self.lab.run(host, &format!("cat /proc/loadavg; ls -lA {data}; ps -ef"), limit);
        }
    }

    /// Runs `quorate status`, and returns its page or its refusal.
    pub(super) fn status(&self) -> Result<Page, String> {
        let command = "quorate status --timeout 4s -o json";
        let output = self.lab.query(Host::WORKSTATION, command, COMMAND_MAX);
        if !output.is_success() || printed::is_page_incomplete(&output.stderr) {
            return Err(output.stderr);
        }
        let page = serde_json::from_str::<Page>(&output.stdout);
        let page = page.map_err(|why| format!("unreadable status: {why}"))?;
        if let Some(verdict) = page.verdict() {
            let (mut seen, agentless) = (self.running(), self.lab.agentless());
            seen.retain(|host| !agentless.contains(host));
            let mut stopped = self.members().into_iter();
            let stopped = stopped.find(|(name, host)| !seen.contains(host) && !page.bars(name));
            let sighting = Sighting {
                at: now_ms(),
                state: verdict.state(),
                summary: verdict.summary.clone(),
                stopped: stopped.map(|(name, _)| name),
                is_blind: !agentless.is_empty() || self.lab.is_partitioned(),
            };
            self.sightings.blocking_lock().push(sighting);
        }
        Ok(page)
    }
}

/// Repeats `attempt` until it returns a value, for at most `limit`.
pub(super) fn until<T>(limit: Duration, attempt: impl FnMut() -> Option<T>) -> Option<T> {
    wait::poll(limit, POLL, attempt)
}
