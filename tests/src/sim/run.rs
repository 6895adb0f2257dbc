//! One seed, from its start to its verdict.

use std::rc::Rc;
use std::time::{Duration, SystemTime};

use quorate_platform::identity::Role;
use turmoil::Sim;

use super::agent::AgentMachine;
use super::byzantine::ByzantineSet;
use super::coordinator::Machine;
use super::environment::EPOCH;
use super::faults::Faults;
use super::gates::Gates;
use super::genesis::{Genesis, MEMBERS, OPERATORS, SEVEN_OPERATORS};
use super::old_disks::OldDisks;
use super::options::RunOptions;
use super::party::Party;
use super::recovery::{self, Losses};
use super::shipped::ShippedDefaults;
use super::stage::{Phase, Stage};
use super::verdict::Verdict;
use super::{
    audit, declaring_operators, disks, duty, lifecycle, members, operator, parties, replayer,
};
use crate::history::Answer;
use crate::seed::Seed;

/// The time allowed for all hosts to start.
const START_WITHIN: Duration = Duration::from_secs(20);
/// How long the audit may take: an approval may wait for its turn and for its budget.
const AUDIT_WITHIN: Duration = Duration::from_secs(120);
/// The range of the time between two storms, in seconds. Cooldowns end and budgets refill in it.
const QUIET_S: (u64, u64) = (60, 1_200);

/// Runs one seed and returns its verdict and its trace.
#[must_use]
pub fn run(seed: u64, course: RunOptions) -> (Verdict, String) {
    if course.is_lifecycle {
        return lifecycle::run(seed, course);
    }
    if let Some(count) = course.parties {
        return parties::run(seed, count, course);
    }
    if course.is_members {
        return members::run(seed, course);
    }
    if course.is_disks {
        let (verdict, trace) = disks::run(Seed::fixed(seed));
        return (Verdict { seed, course: course.to_string(), ..verdict }, trace);
    }
    quorate_store::runtime::seed(seed);
    fastrand::seed(seed);
    let mut chance = Seed::fixed(seed);
    let (coordinators, faults) = [(3, 0), (3, 0), (4, 1), (5, 0), (5, 1), (7, 2)]
        [usize::try_from(chance.below(6)).expect("few")];
    let replaced = (chance.below(3) == 0).then(|| 1 + chance.below(coordinators));
    let shipped = course.is_recovery.then(ShippedDefaults::init);
    let operators = [3, 3, 4, 5, 7][usize::try_from(chance.below(5)).expect("few")];
    // A recovery must succeed with two operators at hand.
    let operators = if course.is_recovery { &OPERATORS } else { &SEVEN_OPERATORS[..operators] };
    let genesis = Genesis::with_operators(operators, (coordinators, faults), replaced, |charter| {
        if let Some(shipped) = &shipped {
            shipped.apply(charter);
        }
    });
    let mut stage = Stage::new(genesis);
    stage.shipped = shipped;
    let stage = Rc::new(stage);
    let mut sim = network(seed, course.step());
    let mut machines: Vec<Machine> = stage
        .genesis
        .ids()
        .map(|id| Machine::new(&stage, id, Duration::from_millis(chance.below(12))))
        .collect();
    let bears = if course.is_honest { 0 } else { u64::from(faults) };
    let faulty = ByzantineSet::new(&stage, coordinators, bears, Seed::fixed(!seed));
    machines.iter_mut().for_each(|machine| machine.proxy = faulty.proxy(machine.id));
    machines.iter().for_each(|machine| machine.plug_in(&mut sim, &stage));
    let agent = |label| AgentMachine::new(&stage, label, Seed::fixed(chance.number()));
    let agents: Vec<AgentMachine> = MEMBERS.into_iter().map(agent).collect();
    agents.iter().for_each(|agent| agent.plug_in(&mut sim, &stage));
    people(&mut sim, &stage, &mut chance);
    let mut own = Seed::fixed(seed.rotate_left(48));
    if !course.is_honest && own.below(declaring_operators::RUNS_ONE_IN) == 0 {
        sim.client("declaring-operators", declaring_operators::work(Rc::clone(&stage), own));
    }
    let faults = Faults::new(&stage, machines, Seed::fixed(chance.number()));
    let old_disks = OldDisks::new(&stage, course.is_honest, Seed::fixed(seed.rotate_left(32)));
    let gates = Gates::new(&stage, &agents, Seed::fixed(seed.rotate_left(16)));
    let healed = Duration::ZERO;
    let mut run = Run { sim, stage, faults, faulty, old_disks, gates, healed, losses: None };
    run.start();
    for _ in 1..course.storms {
        run.storm(course.storm);
        run.quiet(Duration::from_secs(QUIET_S.0 + chance.below(QUIET_S.1 - QUIET_S.0)));
    }
    run.losses =
        course.is_recovery.then(|| Losses::new(run.stage.now(), course.storm, &mut chance));
    run.storm(course.storm);
    run.calm(Seed::fixed(chance.number()));
    let course = course.to_string();
    (Verdict { seed, course, coordinators, ..run.verdict() }, run.stage.trace())
}

pub(crate) fn network(seed: u64, step: Duration) -> Sim<'static> {
    network_at(seed, step, EPOCH)
}

/// Builds a network whose clocks start `epoch` after 1970.
pub(super) fn network_at(seed: u64, step: Duration, epoch: Duration) -> Sim<'static> {
    turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(SystemTime::UNIX_EPOCH + epoch)
        .tick_duration(step)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(8))
        .tcp_capacity(4_096)
        .simulation_duration(Duration::from_secs(86_400))
        .enable_random_order()
        .build()
}

/// Gives each party its own host, because a client connects from the host on which it was created.
fn people(sim: &mut Sim<'_>, stage: &Rc<Stage>, chance: &mut Seed) {
    for label in stage.genesis.operators() {
        let (stage, chance, own) =
            (Rc::clone(stage), Seed::fixed(chance.number()), label.to_owned());
        sim.client(label, async move {
            operator::work(Party::new(&stage, Role::Operator, &own, chance)).await
        });
    }
    if let Some(successor) = stage.genesis.successor.clone() {
        let (stage, chance) = (Rc::clone(stage), Seed::fixed(chance.number()));
        sim.client("amender", async move {
            let amender = Party::new(&stage, Role::Operator, OPERATORS[0], chance);
            operator::amend(amender, successor).await
        });
    }
    sim.client(replayer::HOST, replayer::work(Rc::clone(stage), Seed::fixed(chance.number())));
}

struct Run {
    sim: Sim<'static>,
    stage: Rc<Stage>,
    faults: Faults,
    faulty: ByzantineSet,
    old_disks: OldDisks,
    gates: Gates,
    losses: Option<Losses>,
    /// From the end of the faults to a new certified decision.
    healed: Duration,
}

impl Run {
    /// Advances all hosts by one step.
    fn step(&mut self) {
        self.gates.advance(&mut self.sim);
        self.faults.step(&mut self.sim);
        self.faulty.step();
        self.old_disks.step(&mut self.sim);
        self.gates.step(&mut self.sim);
        if let Some(losses) = &mut self.losses {
            losses.step(&self.stage, &mut self.sim);
        }
    }

    /// Steps until `done`, or reports a violation of `guarantee`.
    fn until(
        &mut self,
        guarantee: &str,
        what: &str,
        within: Duration,
        mut done: impl FnMut(&Stage) -> bool,
    ) {
        let end = self.stage.now() + within;
        while !done(&self.stage) {
            if self.stage.now() >= end {
                return self.stage.violated(guarantee, format_args!("{what}: not in {within:?}"));
            }
            self.step();
        }
    }

    fn start(&mut self) {
        self.until("liveness", "everybody runs and somebody leads", START_WITHIN, |stage| {
            let live = stage.live.borrow();
            stage.coordinators().iter().all(|id| live.contains_key(id))
                && live.values().any(|live| live.handle.leads())
        });
    }

    fn storm(&mut self, storm: Duration) {
        self.stage.enter(Phase::Storm);
        self.pass(storm);
    }

    /// Heals every fault, and lets time pass once the coordinators have a leader.
    fn quiet(&mut self, time: Duration) {
        self.stage.enter(Phase::Quiet);
        self.faults.heal_all(&mut self.sim);
        self.start();
        self.pass(time);
    }

    fn pass(&mut self, time: Duration) {
        let end = self.stage.now() + time;
        while self.stage.now() < end {
            self.step();
        }
    }

    fn calm(&mut self, chance: Seed) {
        self.stage.enter(Phase::Calm);
        self.faults.heal_all(&mut self.sim);
        self.faults.stop_byzantine(&mut self.sim);
        let begun = self.stage.now();
        self.start();
        // With f > 0, a veto that only some coordinators received can leave too few to cosign a decision and too few to
        // refuse it. The operators then abandon it.
        let can_split = self.stage.genesis.charter.statement.faults > 0;
        let has_old_disks = !self.old_disks.counts().is_empty();
        let stage = Rc::clone(&self.stage);
        let (guarantee, goal, within) = if stage.is_recovery() {
            self.sim.client("recovery", recovery::work(stage, chance.clone()));
            ("progress", "the cluster has its full size", recovery::WITHIN)
        } else {
            self.sim.client("auditor", audit::progress(stage, chance.clone()));
            // An agent on a copied disk cannot tell what its original did. It waits out a declaration, and then its
            // re-issue, before the operators abandon it.
            let may_lose_track = has_old_disks && self.stage.declared.get().is_some();
            let within = if may_lose_track { AUDIT_WITHIN * 2 } else { AUDIT_WITHIN };
            ("liveness", "a new decision is certified", within)
        };
        if !self.stage.is_recovery() && (can_split || has_old_disks) {
            self.sim.client("duty", duty::work(Rc::clone(&self.stage), chance.clone()));
        }
        self.until(guarantee, goal, within, |stage| stage.phase() == Phase::Over);
        self.healed = self.stage.now() - begun;
        self.sim.client("reviser", audit::level(Rc::clone(&self.stage), chance));
        self.until("liveness", "all states are equal", AUDIT_WITHIN, |stage| {
            stage.phase() == Phase::Audited
        });
    }

    fn verdict(&self) -> Verdict {
        let history = self.stage.history.borrow();
        let count = |answer| history.count(answer) as u64;
        let mut faults = self.faults.counts();
        faults.extend(self.faulty.counts());
        faults.extend(self.old_disks.counts());
        faults.insert("declaration-of-death", u64::from(self.stage.declared.get().is_some()));
        Verdict {
            simulated_ms: u64::try_from(self.stage.now().as_millis()).expect("a short run"),
            faults: faults.into_iter().map(|(kind, times)| (kind.to_owned(), times)).collect(),
            lost_sectors: self.faults.lost_sectors(),
            ok: count(Answer::Ok),
            fail: count(Answer::Fail),
            unknown: count(Answer::Unknown),
            is_recovery: self.stage.is_recovery(),
            decisions: self.gates.watcher.borrow().decisions(),
            healed_ms: u64::try_from(self.healed.as_millis()).expect("a short run"),
            violations: self.stage.violations.borrow().clone(),
            ..Verdict::default()
        }
    }
}
