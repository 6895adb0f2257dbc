//! Members crash, and their disks come back emptied, rolled back, foreign or unreadable.
//!
//! The marks, the classes, the answer to a start and the loss are the product's. The system is a FAKE:
//! any running majority copies its highest disk and acknowledges writes. The daemons' polling and files
//! are replaced by direct calls. The checks use only the true disks and the acknowledged writes.
//!
//! As in the model, only damage that can show is drawn: a rollback goes below a reported position, a
//! wrong disk is readable at least once, and an agent sees its member catch up.

mod host;

use std::collections::BTreeMap;

use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::preflight::Extent;
use quorate_attest::reading::data::{KnownData, Start};
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, weigh};

use self::host::{Disk, Host, Process};
use super::environment::EPOCH;
use super::genesis::{MEMBERS, cluster};
use super::verdict::Verdict;
use crate::seed::Seed;

const STEPS: u64 = 2_000;
const ORIGIN: &str = "example.org/disks/1-0f0e0d0c0b0a09080706050403020100";
/// The silence that precedes a declaration.
const GRACE: Span = Span::from_secs(60);

struct World {
    chance: Seed,
    now: LogTime,
    hosts: Vec<Host>,
    /// The time of each acknowledged write, by its position.
    acknowledged: BTreeMap<u64, LogTime>,
    /// The first violation of each guarantee.
    broken: BTreeMap<&'static str, String>,
    verdict: Verdict,
    trace: Vec<String>,
}

/// Plays one course of events, and returns its verdict and its trace.
pub(crate) fn run(chance: Seed) -> (Verdict, String) {
    let mut world = World::new(chance);
    let began = world.now;
    for _ in 0..3 {
        world.write();
    }
    world.hosts.iter_mut().for_each(|host| host.read(began, true));
    for _ in 0..STEPS {
        // After a lost write, a position no longer says which writes a disk holds.
        if world.broken.contains_key("known-data") {
            break;
        }
        world.step();
    }
    let violations = world.broken.iter().map(|(name, what)| format!("{name}: {what}")).collect();
    let simulated_ms = world.now.since(began).get();
    (Verdict { simulated_ms, violations, ..world.verdict }, world.trace.join("\n"))
}

/// Returns the readings and marks that the coordinators have.
fn readings(hosts: &[Host], now: LogTime) -> ClusterReadings {
    let mut all = ClusterReadings::new(hosts.iter().map(|host| host.member.clone()), now);
    for host in hosts {
        all.insert(&host.member, host.note.clone());
        all.insert_data(&host.member, host.held.clone());
    }
    all
}

impl World {
    fn new(mut chance: Seed) -> Self {
        let now = LogTime::new(EPOCH.as_secs() * 1_000).expect("a time");
        let host = |name: &str| {
            let agent = format!("example.org/disks/agent/{name}").parse().expect("a key name");
            let names = (ORIGIN.parse().expect("an origin"), cluster(), agent);
            Host::new(
                name.parse().expect("a member"),
                ReadingNote::new(names, now, Reading::default()),
            )
        };
        let size = if chance.below(2) == 0 { 3 } else { 5 };
        Self {
            chance,
            now,
            hosts: MEMBERS.into_iter().take(size).map(host).collect(),
            acknowledged: BTreeMap::new(),
            broken: BTreeMap::new(),
            verdict: Verdict::default(),
            trace: Vec::new(),
        }
    }

    fn step(&mut self) {
        self.tick();
        let at = usize::try_from(self.chance.below(self.hosts.len() as u64)).expect("few");
        let is_stopped = self.hosts[at].process == Process::Stopped;
        match self.chance.below(32) {
            0..=6 => self.write(),
            7..=10 => self.hosts[at].read(self.now, self.chance.below(2) == 0),
            11..=12 => self.crash(at),
            13 => (0..self.hosts.len()).for_each(|at| self.crash(at)),
            14..=15 => self.weigh(at),
            16..=18 if is_stopped => self.damage(at),
            19..=20 if is_stopped => self.remount(at),
            _ if is_stopped => self.start(at),
            _ => {}
        }
    }

    fn tick(&mut self) {
        self.now = self.now.saturating_add(Span::from_secs(1));
    }

    fn say(&mut self, at: usize, what: &str) {
        let Host { member, disk, .. } = &self.hosts[at];
        self.trace.push(format!("{} {member} at {}: {what}", self.now.get(), disk.position));
    }

    fn fault(&mut self, at: usize, kind: &str) {
        *self.verdict.faults.entry(kind.to_owned()).or_default() += 1;
        self.say(at, kind);
    }

    fn violate(&mut self, guarantee: &'static str, at: usize, what: &str) {
        self.say(at, what);
        let member = &self.hosts[at].member;
        self.broken.entry(guarantee).or_insert_with(|| format!("{member} {what}"));
    }

    /// Returns the hosts whose process `counts`, if they are a majority.
    fn majority(&self, counts: fn(Process) -> bool) -> Option<Vec<usize>> {
        let all = 0..self.hosts.len();
        let found: Vec<usize> = all.filter(|at| counts(self.hosts[*at].process)).collect();
        (found.len() * 2 > self.hosts.len()).then_some(found)
    }

    fn write(&mut self) {
        let Some(running) = self.majority(|it| it != Process::Stopped) else { return };
        let leader = running.iter().copied().max_by_key(|at| self.hosts[*at].disk.position);
        let leader = leader.expect("a majority has a member");
        let position = self.hosts[leader].disk.position + 1;
        if self.acknowledged.insert(position, self.now).is_some() {
            return self.violate("known-data", leader, "leads without acknowledged writes");
        }
        for at in running {
            let host = &mut self.hosts[at];
            (host.disk.position, host.process) = (position, Process::Participating);
            if host.displaced.take().is_some() {
                host.read(self.now, true);
            }
        }
        self.verdict.ok += 1;
        self.say(leader, "acknowledges a write");
    }

    fn crash(&mut self, at: usize) {
        if std::mem::replace(&mut self.hosts[at].process, Process::Stopped) != Process::Stopped {
            self.fault(at, "crash");
        }
        if self.majority(|it| it == Process::Participating).is_none() {
            let running = self.hosts.iter_mut().filter(|host| host.process != Process::Stopped);
            running.for_each(|host| host.process = Process::Waiting);
        }
    }

    fn damage(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.displaced.is_some() {
            return;
        }
        let (kind, position, is_foreign) = match self.chance.below(3) {
            0 => ("emptied disk", 0, false),
            1 => ("rolled-back disk", 1 + self.chance.below(host.reported - 1), false),
            _ => ("foreign disk", 1 + self.chance.below(host.disk.position * 2), true),
        };
        host.displaced = Some(std::mem::replace(&mut host.disk, Disk { position, is_foreign }));
        host.is_seen = false;
        self.fault(at, kind);
        if self.chance.below(3) == 0 {
            self.hosts[at].known = KnownData::default();
            self.fault(at, "lost memory");
        }
    }

    fn remount(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(intact) = host.displaced.take() else { return };
        host.disk = intact;
        host.read(self.now, true);
        self.say(at, "has its volume back");
    }

    fn start(&mut self, at: usize) {
        if self.hosts[at].is_seen && self.chance.below(6) == 0 {
            self.hosts[at].fail_to_read(self.now);
            self.fault(at, "unreadable disk");
        } else {
            self.hosts[at].read(self.now, false);
        }
        // Half of the starts wait until the serving members have been read again.
        let serving = self.majority(|it| it == Process::Participating);
        let witnesses = serving.filter(|_| self.chance.below(2) == 0).unwrap_or_default();
        self.tick();
        for other in &witnesses {
            self.hosts[*other].read(self.now, false);
        }
        let all = readings(&self.hosts, self.now);
        let host = &mut self.hosts[at];
        let replication = host.known.replication;
        if let Some(finding) = host.known.finding.as_mut().filter(|it| it.awaits_evidence()) {
            finding.is_cleared =
                all.serves_without(&host.member, finding.since, replication, &mut None);
        }
        let (is_intact, is_foreign) = (host.displaced.is_none(), host.disk.is_foreign);
        if !matches!(host.known.start(), Start::Waits | Start::Refused) {
            host.process = Process::Waiting;
            self.say(at, "starts");
            if is_foreign {
                self.violate("known-data", at, "starts on foreign data");
            }
        } else if is_intact {
            self.violate("progress", at, "is refused on intact data");
        } else if !is_foreign && !witnesses.is_empty() {
            self.violate("progress", at, "cannot join a cluster that serves without it");
        } else {
            self.verdict.fail += 1;
            self.say(at, "is refused");
        }
    }

    /// Compares the loss that a declaration with this survivor would sign now with the real one.
    fn weigh(&mut self, at: usize) {
        let (mut hosts, now) = (self.hosts.clone(), self.now.saturating_add(GRACE));
        let is_cold_start = self.chance.below(2) == 0;
        for (index, host) in hosts.iter_mut().enumerate() {
            host.process = Process::Stopped;
            if index == at || is_cold_start || self.chance.below(2) == 0 {
                host.read(now, true);
            }
        }
        let (survivor, disk) = (&hosts[at].member, hosts[at].disk);
        let others = hosts.iter().map(|host| host.member.clone()).filter(|it| it != survivor);
        let (ended, all) = (others.collect::<Vec<_>>(), readings(&hosts, now));
        let (is_own_data, is_left_behind) = (true, false);
        let change =
            weigh::Change::Declaration { params: &[], ended: &ended, is_own_data, is_left_behind };
        let signed = weigh::loss(&all, survivor, change, &disk.reading());
        let is_excused = |time: LogTime| {
            matches!(signed.extent, Some(Extent::Since(moment)) if time > moment)
                || signed.extent == Some(Extent::Unbounded)
        };
        // No extent excuses a write that the coordinators were told of.
        let reported = hosts.iter().map(|host| host.reported).max().unwrap_or(0);
        let lost = self.acknowledged.range(disk.position + 1..);
        let due = lost.filter(|(write, time)| **write <= reported || !is_excused(**time)).count();
        let is_unrelated = signed.extent == Some(Extent::Unrelated);
        self.verdict.decisions += 1;
        if is_unrelated != disk.is_foreign || !is_unrelated && signed.loss.known < due as u64 {
            let what = format!("would lose at least {due} writes on {disk:?}, and sign {signed:?}");
            self.violate("last-copy", at, &what);
        }
    }
}
