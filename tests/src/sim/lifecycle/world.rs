//! The ground truth: hosts, disks and what was done to them. It checks *one-writer*, *no-forgetting* and
//! *token-monotone* without asking Quorate.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{JournalInstance, KeyName};
use quorate_attest::key::NoteSigner;
use quorate_attest::number::FencingToken;
use quorate_attest::signed::Signed;
use quorate_member::host::GateConfig;
use quorate_node::Config;
use quorate_node::journal::{Journal, Owner};
use quorate_node::log::trust::View;
use tokio::sync::watch;

use crate::seed::Seed;
use crate::sim::genesis::{cluster, secret, seed_of};
use crate::sim::stage::Stage;

pub(super) const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
pub(super) const COORDINATORS: [u64; 3] = [1, 2, 3];
/// The seed of the first key that the genesis does not hold.
const FIRST_NEW_KEY: u8 = 120;
/// Long enough for the simulator to apply a change of power.
const SWITCH: Duration = Duration::from_millis(100);

/// A machine's power switch, and the right to use it.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) is_on: Cell<bool>,
    /// Whether the operators or a returning disk are using it.
    pub(super) is_taken: Cell<bool>,
}

impl Machine {
    /// Waits until nobody else uses it.
    pub(super) async fn take(&self) {
        while self.is_taken.replace(true) {
            tokio::time::sleep(SWITCH).await;
        }
    }

    pub(super) async fn switch(&self, is_on: bool) {
        if self.is_on.replace(is_on) != is_on {
            tokio::time::sleep(SWITCH).await;
        }
    }
}

/// A member's data.
#[derive(Debug)]
pub(super) struct Disk {
    pub(super) number: usize,
    /// Whether a member that runs on it takes writes.
    pub(super) is_primary: Cell<bool>,
    /// Whether a declaration or a rejoin has left it behind.
    pub(super) is_dead: Cell<bool>,
}

#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) member: &'static str,
    pub(super) folder: PathBuf,
    pub(super) machine: Machine,
    /// The seed of its agent's key.
    pub(super) key: Cell<u8>,
    pub(super) pin: RefCell<Signed<Charter>>,
    /// Whether it reaches no other machine.
    pub(super) is_cut: Cell<bool>,
    pub(super) is_replaced: Cell<bool>,
    pub(super) is_revoked: Cell<bool>,
    /// Whether the coordinators may know another or a later state of its journal.
    pub(super) needs_enrolment: Cell<bool>,
    /// The disk in the member's data directory.
    pub(super) disk: RefCell<Option<Rc<Disk>>>,
    /// The disks that were moved aside.
    pub(super) old_disks: RefCell<Vec<Rc<Disk>>>,
    /// Whether its member runs.
    pub(super) runs: Cell<bool>,
    /// Whether its gate is deciding, and the earliest time of the next attempt.
    pub(super) is_at_gate: Cell<bool>,
    pub(super) next_start: Cell<Duration>,
    /// The last refusal of its gate.
    pub(super) refusal: RefCell<String>,
    /// The configuration of its last boot.
    pub(super) config: RefCell<Option<Config>>,
    /// The verified log of its agent, while that runs.
    pub(super) view: RefCell<Option<watch::Receiver<View>>>,
}

impl Host {
    pub(super) fn agent_folder(&self) -> PathBuf {
        self.folder.join("agent")
    }

    pub(super) fn journal(&self) -> PathBuf {
        self.agent_folder().join("journal.redb")
    }

    pub(super) fn data_folder(&self) -> PathBuf {
        self.folder.join("data")
    }

    pub(super) fn place(&self) -> GateConfig {
        let (directory, host) = (Some(self.data_folder()), Some(self.name.clone()));
        GateConfig { directory, host, ..GateConfig::default() }
    }

    pub(super) fn view(&self) -> Option<View> {
        let view = self.view.borrow();
        view.as_ref().filter(|_| self.machine.is_on.get()).map(|view| view.borrow().clone())
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.machine.is_on.get() && !self.is_cut.get()
    }

    pub(super) fn is_primary(&self) -> bool {
        self.disk.borrow().as_ref().is_some_and(|disk| disk.is_primary.get())
    }

    /// Waits for a gate that is deciding. It runs outside the host, so nothing there can end it.
    pub(super) async fn await_gate(&self) {
        while self.is_at_gate.get() {
            tokio::time::sleep(SWITCH).await;
        }
    }

    pub(super) async fn power_off(&self) {
        self.await_gate().await;
        self.runs.set(false);
        self.view.take();
        self.machine.switch(false).await;
    }

    /// Moves the disk in the data directory aside, and puts `next` in its place.
    pub(super) fn exchange_disk(&self, next: Option<&Rc<Disk>>) {
        let aside = |disk: &Disk| self.folder.join(format!("disk-{}", disk.number));
        if let Some(disk) = self.disk.replace(next.cloned()) {
            std::fs::rename(self.data_folder(), aside(&disk)).expect("a disk");
            self.old_disks.borrow_mut().push(disk);
        }
        if let Some(disk) = next {
            std::fs::rename(aside(disk), self.data_folder()).expect("a disk");
            self.old_disks.borrow_mut().retain(|old| old.number != disk.number);
        }
    }
}

/// How the next survivor fares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SurvivorOutcome {
    Works,
    FailsBeforeStart,
    FailsAfterStart,
}

/// The shared state of one story.
pub(super) struct World {
    pub(super) stage: Rc<Stage>,
    pub(super) coordinators: [Machine; 3],
    /// The coordinators that a recovery left out, and whose disks still exist.
    pub(super) lost_coordinators: RefCell<BTreeSet<u64>>,
    pub(super) isolated: RefCell<BTreeSet<&'static str>>,
    pub(super) fate: Cell<SurvivorOutcome>,
    /// Whether a restored log still lacks what only some agents know.
    pub(super) is_unsettled: Cell<bool>,
    /// The exports that backups hold, oldest first.
    pub(super) backups: RefCell<Vec<PathBuf>>,
    pub(super) events: RefCell<BTreeMap<String, u64>>,
    pub(super) decisions: Cell<u64>,
    hosts: RefCell<Vec<Rc<Host>>>,
    disks: RefCell<Vec<Rc<Disk>>>,
    token: Cell<Option<FencingToken>>,
    keys: Cell<u8>,
    chance: RefCell<Seed>,
}

impl World {
    /// Founds a cluster whose first member is the primary.
    pub(super) fn new(stage: &Rc<Stage>, chance: Seed) -> Self {
        let world = Self {
            stage: Rc::clone(stage),
            coordinators: COORDINATORS.map(|_| Machine::default()),
            lost_coordinators: RefCell::default(),
            isolated: RefCell::default(),
            fate: Cell::new(SurvivorOutcome::Works),
            is_unsettled: Cell::new(false),
            backups: RefCell::default(),
            events: RefCell::default(),
            decisions: Cell::new(0),
            hosts: RefCell::default(),
            disks: RefCell::default(),
            token: Cell::new(None),
            keys: Cell::new(FIRST_NEW_KEY),
            chance: RefCell::new(chance),
        };
        world.coordinators.iter().for_each(|machine| machine.is_on.set(true));
        for member in MEMBERS {
            let host = world.add_host(member, seed_of(member), &stage.genesis.charter);
            world.add_disk(&host).is_primary.set(member == MEMBERS[0]);
            host.machine.is_on.set(true);
        }
        world
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.chance.borrow_mut().below(limit)
    }

    pub(super) fn one_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub(super) fn pick<T: Clone>(&self, of: &[T]) -> Option<T> {
        of.get(usize::try_from(self.below(of.len().max(1) as u64)).ok()?).cloned()
    }

    pub(super) fn fork(&self) -> Seed {
        Seed::fixed(self.chance.borrow_mut().number())
    }

    /// Waits between `least` and `most` milliseconds.
    pub(super) async fn rest(&self, least: u64, most: u64) {
        tokio::time::sleep(Duration::from_millis(least + self.below(most - least))).await;
    }

    /// Counts an event, and adds it to the trace.
    pub(super) fn event(&self, kind: &str, what: impl Display) {
        *self.events.borrow_mut().entry(kind.to_owned()).or_default() += 1;
        self.stage.note("story", format_args!("{kind} {what}"));
    }

    pub(super) fn coordinator(&self, id: u64) -> &Machine {
        &self.coordinators[usize::try_from(id - 1).expect("a coordinator")]
    }

    /// Returns every host that ever existed, oldest first.
    pub(super) fn hosts(&self) -> Vec<Rc<Host>> {
        self.hosts.borrow().clone()
    }

    pub(super) fn host(&self, member: &str) -> Rc<Host> {
        self.hosts().into_iter().rfind(|host| host.member == member).expect("a member")
    }

    pub(super) fn host_named(&self, name: &str) -> Rc<Host> {
        self.hosts().into_iter().find(|host| host.name == name).expect("a host")
    }

    pub(super) fn new_key(&self) -> u8 {
        self.keys.replace(self.keys.get() + 1)
    }

    pub(super) fn signer(&self, label: &str, key: u8) -> NoteSigner {
        NoteSigner::new(self.key_name(label), secret(key))
    }

    pub(super) fn key_name(&self, label: &str) -> KeyName {
        self.stage.genesis.signers[label].vkey().name().clone()
    }

    pub(super) fn owner(&self, host: &Host) -> Owner {
        Owner::new(self.key_name(host.member), cluster())
    }

    /// Adds a host that is off and has no disk. It replaces the member's earlier ones.
    pub(super) fn add_host(
        &self,
        member: &'static str,
        key: u8,
        pin: &Signed<Charter>,
    ) -> Rc<Host> {
        let former: Vec<_> = self.hosts().into_iter().filter(|it| it.member == member).collect();
        former.iter().for_each(|host| host.is_replaced.set(true));
        let name = format!("{member}-{}", former.len() + 1);
        let host = Rc::new(Host {
            folder: self.stage.genesis.agent_folder(&name),
            name,
            member,
            machine: Machine::default(),
            key: Cell::new(key),
            pin: RefCell::new(pin.clone()),
            is_cut: Cell::new(false),
            is_replaced: Cell::new(false),
            is_revoked: Cell::new(false),
            needs_enrolment: Cell::new(!former.is_empty()),
            disk: RefCell::default(),
            old_disks: RefCell::default(),
            runs: Cell::new(false),
            is_at_gate: Cell::new(false),
            next_start: Cell::default(),
            refusal: RefCell::default(),
            config: RefCell::default(),
            view: RefCell::default(),
        });
        std::fs::create_dir(host.agent_folder()).expect("a directory");
        self.new_journal(&host);
        self.hosts.borrow_mut().push(Rc::clone(&host));
        host
    }

    pub(super) fn new_journal(&self, host: &Host) -> JournalInstance {
        let instance = JournalInstance::from_bytes(u128::from(self.fork().number()).to_be_bytes());
        drop(Journal::create(&host.journal(), &self.owner(host), instance).expect("a journal"));
        instance
    }

    /// Gives `host` a standby's disk, which takes the place of all earlier ones of its member.
    pub(super) fn add_disk(&self, host: &Host) -> Rc<Disk> {
        for other in self.hosts().iter().filter(|other| other.member == host.member) {
            let (present, old) = (other.disk.borrow(), other.old_disks.borrow());
            present.iter().chain(&*old).for_each(|disk| disk.is_dead.set(true));
        }
        let number = self.disks.borrow().len() + 1;
        let disk = Rc::new(Disk { number, is_primary: false.into(), is_dead: false.into() });
        std::fs::create_dir_all(host.data_folder()).expect("a directory");
        std::fs::write(host.data_folder().join("data"), number.to_string()).expect("a file");
        self.disks.borrow_mut().push(Rc::clone(&disk));
        host.disk.replace(Some(Rc::clone(&disk)));
        disk
    }

    /// Leaves every disk behind but that of `survivor`.
    pub(super) fn declare(&self, survivor: &Disk) {
        for disk in &*self.disks.borrow() {
            disk.is_dead.set(disk.number != survivor.number);
        }
    }

    /// Returns the reason, if there is one, why the member must not start on `host`.
    pub(super) fn restriction(&self, host: &Host) -> Option<&'static str> {
        let is_dead = host.disk.borrow().as_ref().is_some_and(|disk| disk.is_dead.get());
        let all = [
            (host.is_replaced.get(), "its host was replaced"),
            (host.is_revoked.get(), "its host's key was revoked"),
            (is_dead, "its disk was left behind"),
            (self.isolated.borrow().contains(host.member), "it is isolated"),
        ];
        all.into_iter().find_map(|(holds, why)| holds.then_some(why))
    }

    /// Starts the member on `host`.
    pub(super) fn start(&self, host: &Host) {
        let role = if host.is_primary() { "the primary" } else { "a standby" };
        self.stage.note(&host.name, format_args!("starts as {role}"));
        host.runs.set(true);
        self.check_one_writer();
        if let Some(why) = self.restriction(host) {
            let what = format!("{} starts, although {why}", host.name);
            self.stage.violated("no-forgetting", what);
        }
    }

    /// Lets the agent on `host` stop its member.
    pub(super) fn stop(&self, host: &Host) {
        if !host.runs.replace(false) {
            return;
        }
        self.stage.note(&host.name, "is stopped by its agent");
        if self.restriction(host).is_none() {
            let what = format!("{} is stopped for a restriction that was lifted", host.name);
            self.stage.violated("no-forgetting", what);
        }
    }

    pub(super) fn writers(&self) -> Vec<String> {
        let writers = self.hosts().into_iter().filter(|it| it.runs.get() && it.is_primary());
        writers.map(|host| host.name.clone()).collect()
    }

    pub(super) fn check_one_writer(&self) {
        let writers = self.writers();
        if writers.len() > 1 {
            self.stage.violated("one-writer", format!("{} take writes", writers.join(" and ")));
        }
    }

    /// Records the token of an action that reaches the cluster.
    pub(super) fn execute(&self, token: FencingToken) {
        self.decisions.set(self.decisions.get() + 1);
        if let Some(before) = self.token.replace(Some(token)).filter(|before| token <= *before) {
            self.stage.violated("token-monotone", format!("{token} follows {before}"));
        }
    }

    /// Checks that the tokens of a new incarnation will be above all that the cluster has seen.
    pub(super) fn begin_incarnation(&self, charter: &Charter) {
        let number = charter.origin.incarnation;
        if let Some(token) = self.token.get().filter(|token| number <= token.incarnation) {
            let what = format!("incarnation {number} begins after the token {token}");
            self.stage.violated("token-monotone", what);
        }
    }
}
