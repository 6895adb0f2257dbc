//! A run with four or seven parties, of which f use all their keys freely (*consent*).
//!
//! Each party of the [`cast`] has a real coordinator, and each honest one a real agent with the real voter.
//! The Byzantine coordinators lie as in the other runs, and the [`adversary`] signs for their operators and
//! agents. A run has these phases:
//!
//! 1. A Byzantine agent equivocates, which gives valid evidence against its member.
//! 2. During the storm the adversary plays random tricks, and honest validators fail now and then.
//! 3. The adversary prepares against the ban. Half of the runs then have its coordinators censor every write.
//! 4. The honest parties must get one ban approved, and the Byzantine parties expelled, while the tricks go
//!    on. They ignore a Byzantine leader that delays them, but never a follower.
//!
//! With `--runs`, the phases of [`runs`] replace these.

pub mod adversary;
pub mod cast;
mod clients;
pub mod runs;
pub mod sight;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use quorate_rig::torn::TornDisk;
use turmoil::Sim;

use self::cast::{Cast, agent};
use self::clients::{Clients, Counts};
use super::agent::AgentMachine;
use super::byzantine::ByzantineSet;
use super::byzantine::lie::Lie;
use super::coordinator::Machine;
use super::options::RunOptions;
use super::run::network;
use super::stage::{Phase, Stage};
use super::verdict::Verdict;
use super::watcher::Watcher;
use crate::seed::Seed;

/// The interval at which the network delivers.
const STEP: Duration = Duration::from_millis(10);
/// The time for each phase that must end by itself.
const WITHIN: Duration = Duration::from_secs(60);
/// The range of the time between two changes of an honest validator's health, in milliseconds.
const HEALTH_MS: (u64, u64) = (2_000, 6_000);

/// Runs one seed with `count` parties, and returns its verdict and its trace.
#[must_use]
pub fn run(seed: u64, count: u64, course: RunOptions) -> (Verdict, String) {
    quorate_store::runtime::seed(seed);
    fastrand::seed(seed);
    let mut chance = Seed::fixed(seed);
    let cast = Cast::draw(count, &mut chance);
    let censors = chance.below(2) == 0;
    let mut run = Run::new(seed, cast, chance, course.is_runs);
    let begun = if course.is_runs {
        run.play_runs(course.storm)
    } else {
        run.play_ban(course.storm, censors)
    };

    let Run { stage, faulty, watcher, counts, .. } = run;
    let Counts { mut faults, accepted, refused } = counts.take();
    faults.extend(faulty.counts().iter().map(|(kind, times)| ((*kind).to_owned(), *times)));
    let ms = |time: Duration| u64::try_from(time.as_millis()).expect("a short run");
    let verdict = Verdict {
        seed,
        course: course.to_string(),
        coordinators: count,
        simulated_ms: ms(stage.now()),
        faults,
        ok: accepted,
        fail: refused,
        decisions: watcher.decisions(),
        healed_ms: ms(stage.now() - begun),
        violations: stage.violations.take(),
        ..Verdict::default()
    };
    (verdict, stage.trace())
}

struct Run {
    sim: Sim<'static>,
    stage: Rc<Stage>,
    faulty: ByzantineSet,
    watcher: Watcher,
    counts: Rc<RefCell<Counts>>,
    honest: Vec<u64>,
    disks: BTreeMap<u64, TornDisk>,
    chance: Seed,
    next_change: Duration,
}

impl Run {
    fn new(seed: u64, cast: Cast, mut chance: Seed, is_runs: bool) -> Self {
        let mut stage = Stage::new(cast.found(&cast.byzantine));
        cast.introduce(|event| stage.see(event));
        stage.note("everybody", format_args!("{cast:?}"));
        let (byzantine, honest) =
            (cast.byzantine.clone(), Vec::from_iter(cast.honest.keys().copied()));
        stage.cast = Some(cast);
        let stage = Rc::new(stage);
        let mut sim = network(seed, STEP);
        let faulty = ByzantineSet::of(&stage, byzantine, Seed::fixed(!seed));
        let mut disks = BTreeMap::new();
        for id in stage.genesis.ids() {
            let machine = Machine::new(&stage, id, Duration::from_millis(chance.below(12)));
            disks.insert(id, machine.disk.clone());
            Machine { proxy: faulty.proxy(id), ..machine }.plug_in(&mut sim, &stage);
        }
        for party in &honest {
            AgentMachine::new(&stage, &agent(*party), Seed::fixed(chance.number()))
                .plug_in(&mut sim, &stage);
        }
        let counts = Rc::default();
        let mut clients = || Clients::new(&stage, &counts, Seed::fixed(chance.number()));
        if is_runs {
            sim.client("adversary", clients().attack_runs());
            sim.client("owners", clients().vote_on_runs());
        } else {
            sim.client("adversary", clients().attack());
            sim.client("owners", clients().defend());
        }
        let (watcher, next_change) = (Watcher::new(&stage), Duration::ZERO);
        Self { sim, stage, faulty, watcher, counts, honest, disks, chance, next_change }
    }

    /// Plays the phases that lead to the ban. Returns when the last one began.
    fn play_ban(&mut self, storm: Duration, censors: bool) -> Duration {
        self.until(Phase::Storm, "liveness", "the log has evidence");
        let storm_ends = self.stage.now() + storm;
        while self.stage.now() < storm_ends {
            self.change_health();
            self.step();
        }
        self.stage.down.borrow_mut().clear();
        self.stage.enter(Phase::Quiet);
        self.faulty.tell(None);
        self.until(Phase::Calm, "liveness", "the adversary has prepared");
        self.faulty.tell(censors.then_some(Lie::Censors));
        let begun = self.stage.now();
        self.until(Phase::Over, "consent", "a ban on valid evidence and an expulsion are approved");
        begun
    }

    fn step(&mut self) {
        if let Err(error) = self.sim.step() {
            self.stage.violated("no-panic", error);
        }
        self.stage.set_now(self.sim.elapsed());
        self.watcher.look();
        self.faulty.step();
    }

    /// Steps until the clients have entered `phase`, or reports a violation of `guarantee`.
    fn until(&mut self, phase: Phase, guarantee: &str, what: &str) {
        let end = self.stage.now() + WITHIN;
        while self.stage.phase() < phase {
            if self.stage.now() >= end {
                return self.stage.violated(guarantee, format_args!("{what}: not in {WITHIN:?}"));
            }
            self.step();
        }
    }

    /// Lets one honest validator fail, or recover, when that is due.
    fn change_health(&mut self) {
        let now = self.stage.now();
        if now < self.next_change {
            return;
        }
        let (least, most) = HEALTH_MS;
        self.next_change = now + Duration::from_millis(least + self.chance.below(most - least));
        let mut down = self.stage.down.borrow_mut();
        if let Some((member, _)) = down.pop_first() {
            return self.stage.note(&member, "works again");
        }
        let at = usize::try_from(self.chance.below(self.honest.len() as u64)).expect("few");
        self.stage.note(&agent(self.honest[at]), "fails");
        down.insert(agent(self.honest[at]), now);
    }
}
