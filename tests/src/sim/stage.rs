//! The shared state of one run. A single thread runs everything, so nothing is locked.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_coordinator::replica::handle::Handle;
use quorate_coordinator::replica::raft::membership::roster;
use quorate_coordinator::signer::SignerHandle;

use super::environment::{EPOCH, since_1970};
use super::fake_member::{FakeMember, FakeMembers, Process};
use super::genesis::Genesis;
use super::guarded::Activity;
use super::operating_system::OperatingSystem;
use super::parties::cast::Cast;
use super::replayer::SignedStatement;
use super::shipped::ShippedDefaults;
use crate::history::History;
use crate::invariants::{Event, Invariants};

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// All hosts start, without faults.
    Start,
    /// Faults come and go while operators and agents work.
    Storm,
    /// Every fault is healed, until the next storm.
    Quiet,
    /// Every fault is healed: now there must be progress.
    Calm,
    /// No party starts new work.
    Over,
    /// All states were compared.
    Audited,
}

/// A coordinator that runs.
#[derive(Clone)]
pub struct LiveCoordinator {
    /// Which of this machine's processes it is.
    pub life: u64,
    /// Its log and its role.
    pub handle: Handle,
    /// Its signer.
    pub signer: SignerHandle,
}

/// The shared part of one run.
pub struct Stage {
    /// Keys, charter, files.
    pub genesis: Genesis,
    /// The coordinators that run now.
    pub live: RefCell<BTreeMap<u64, LiveCoordinator>>,
    /// The clients' responses.
    pub history: RefCell<History>,
    /// The announced proposals that may still be open.
    pub board: RefCell<Vec<Proposal>>,
    /// The operators' signed statements, for replay.
    pub said: RefCell<Vec<SignedStatement>>,
    /// Of how many leaves each coordinator has signed a head.
    pub signed: RefCell<BTreeMap<u64, u64>>,
    /// The Byzantine coordinators.
    pub faulty: RefCell<BTreeSet<u64>>,
    /// Members of the guarded cluster that do not work, and since when.
    pub down: RefCell<BTreeMap<String, Duration>>,
    /// Hosts that are lost with member and agent, until operators replace them.
    pub lost: RefCell<BTreeSet<&'static str>>,
    /// How often each agent's disk was replaced.
    pub disks: RefCell<BTreeMap<String, u64>>,
    /// The defaults of `init`, in a run of [`recovery`](super::recovery).
    pub shipped: Option<ShippedDefaults>,
    /// The organisations, in a run of [`parties`](super::parties).
    pub cast: Option<Cast>,
    /// Whether this is a run of [`members`](super::members).
    pub plays_members: bool,
    /// The members' processes.
    pub members: FakeMembers,
    /// The leaves that honest coordinators have applied.
    pub leaves: RefCell<Vec<Vec<u8>>>,
    /// When members were declared dead.
    pub declared: Cell<Option<Duration>>,
    /// The violations.
    pub violations: RefCell<Vec<String>>,
    pub(super) operating_system: OnceCell<Rc<OperatingSystem>>,
    activities: (Sender<Activity>, Receiver<Activity>),
    lies: (Sender<String>, Receiver<String>),
    /// The ids of requests to which a Byzantine coordinator made up the response.
    lied: RefCell<BTreeSet<String>>,
    invariants: RefCell<Invariants>,
    amended: Cell<bool>,
    lives: Cell<u64>,
    phase: Cell<Phase>,
    now: Cell<Duration>,
    trace: RefCell<Vec<String>>,
}

impl Stage {
    /// An empty stage.
    #[must_use]
    pub fn new(genesis: Genesis) -> Self {
        let members = FakeMembers::default();
        for line in &genesis.charter.statement.member {
            let mut member = FakeMember::default();
            member.start(Process::default());
            members.record().members.insert(line.member.to_string(), member);
        }
        Self {
            genesis,
            plays_members: false,
            members,
            operating_system: OnceCell::new(),
            live: RefCell::default(),
            history: RefCell::default(),
            board: RefCell::default(),
            said: RefCell::default(),
            signed: RefCell::default(),
            faulty: RefCell::default(),
            down: RefCell::default(),
            lost: RefCell::default(),
            disks: RefCell::default(),
            shipped: None,
            cast: None,
            leaves: RefCell::default(),
            declared: Cell::default(),
            violations: RefCell::default(),
            activities: channel(),
            lies: channel(),
            lied: RefCell::default(),
            invariants: RefCell::default(),
            amended: Cell::new(false),
            lives: Cell::new(0),
            phase: Cell::new(Phase::Start),
            now: Cell::new(Duration::ZERO),
            trace: RefCell::default(),
        }
    }

    /// Returns the newest charter that any coordinator has applied.
    pub fn charter(&self) -> &Signed<Charter> {
        let successor = self.genesis.successor.as_ref().filter(|_| self.amended.get());
        successor.unwrap_or(&self.genesis.charter)
    }

    /// Notes that a coordinator has applied the next charter.
    pub fn is_amended(&self) {
        self.amended.set(true);
    }

    /// Whether this coordinator is in no charter that was in force so far.
    pub fn is_newcomer(&self, id: u64) -> bool {
        let known = [self.charter(), &self.genesis.charter];
        !known.iter().any(|charter| roster(&charter.statement).contains_key(&id))
    }

    /// Returns the honest coordinators of that charter.
    pub fn coordinators(&self) -> Vec<u64> {
        let faulty = self.faulty.borrow();
        roster(&self.charter().statement).into_keys().filter(|id| !faulty.contains(id)).collect()
    }

    /// Whether this coordinator has lied, and runs no more.
    pub fn is_silenced(&self, id: u64) -> bool {
        self.phase() >= Phase::Calm && self.faulty.borrow().contains(&id)
    }

    /// Returns the channel on which Byzantine coordinators name the requests whose response they made up.
    pub fn lies_told(&self) -> Sender<String> {
        self.lies.0.clone()
    }

    /// Returns whether a Byzantine coordinator made up the response to this request. A client cannot tell.
    pub fn is_lie(&self, request_id: &str) -> bool {
        let mut lied = self.lied.borrow_mut();
        lied.extend(self.lies.1.try_iter());
        lied.contains(request_id)
    }

    /// Returns whether this is a run of [`recovery`](super::recovery).
    pub fn is_recovery(&self) -> bool {
        self.shipped.is_some()
    }

    /// Returns whether the agents' own monitors observe and vote.
    pub fn has_real_voter(&self) -> bool {
        self.shipped.is_some() || self.cast.is_some() || self.plays_members
    }

    /// Returns the hosts' operating system. The first call installs it, with the stage's own members.
    pub fn operating_system(self: &Rc<Self>) -> &OperatingSystem {
        self.operating_system.get_or_init(|| OperatingSystem::install(Rc::<Self>::downgrade(self)))
    }

    /// Returns the run's phase.
    pub fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// The next phase begins.
    pub fn enter(&self, phase: Phase) {
        self.phase.set(phase);
        self.note("everybody", format_args!("{phase:?}"));
    }

    /// How long the run has lasted.
    pub fn now(&self) -> Duration {
        self.now.get()
    }

    /// Time has passed.
    pub fn set_now(&self, now: Duration) {
        self.now.set(now);
    }

    /// A line of the trace.
    pub fn note(&self, who: &str, what: impl Display) {
        let line = format!("{:9.3} {who:8} {what}", self.now().as_secs_f64());
        self.trace.borrow_mut().push(line);
    }

    /// Returns the channel on which agents report their actions.
    pub fn activities(&self) -> Sender<Activity> {
        self.activities.0.clone()
    }

    /// Returns the actions reported since the last call.
    pub fn done(&self) -> Vec<Activity> {
        self.activities.1.try_iter().collect()
    }

    /// Members that have not worked for so long.
    pub fn down_for(&self, span: Duration) -> BTreeSet<String> {
        let now = self.now();
        let down = self.down.borrow();
        let long = down.iter().filter(|(_, since)| now >= **since + span);
        long.map(|(member, _)| member.clone()).collect()
    }

    /// Since when members have not worked, in milliseconds since 1970.
    pub fn down_since(&self) -> BTreeMap<String, u64> {
        let ms = |since: &Duration| u64::try_from((EPOCH + *since).as_millis()).expect("this age");
        self.down.borrow().iter().map(|(member, since)| (member.clone(), ms(since))).collect()
    }

    /// Another process begins.
    pub fn next_life(&self) -> u64 {
        self.lives.set(self.lives.get() + 1);
        self.lives.get()
    }

    /// Holds something that was seen against every guarantee.
    pub fn see(&self, event: &Event<'_>) {
        let broken = self.invariants.borrow_mut().see(event);
        broken.into_iter().for_each(|(guarantee, what)| self.violated(guarantee, what));
    }

    /// Something happened that a guarantee excludes.
    pub fn violated(&self, guarantee: &str, what: impl Display) {
        self.note(guarantee, format_args!("VIOLATED: {what}"));
        self.violations.borrow_mut().push(format!("{guarantee}: {what}"));
    }

    /// The whole trace so far.
    pub fn trace(&self) -> String {
        self.trace.borrow().join("\n")
    }
}

/// Returns the true time as log time.
#[must_use]
pub fn log_time() -> LogTime {
    let ms = u64::try_from(since_1970().as_millis()).expect("a time within this age");
    LogTime::new(ms).expect("a time after 2001")
}
