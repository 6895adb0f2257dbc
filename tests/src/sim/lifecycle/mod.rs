//! A deployment with a past: each seed plays a random `story`.
//!
//! Coordinators, agents, gates, and the steps of `quorate recover` are the product's. The guarded cluster has one
//! primary and two standbys. The `operators` attest only what they have made true, while old disks return
//! at any time. The checks use only the `world`'s record of members and disks.
//!
//! Disk markers and suspensions are random, so the trace has no digest.

mod coordinators;
mod host;
mod operators;
mod recover;
mod returns;
mod story;
mod system;
mod world;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::remediation::Class;
use quorate_platform::identity::Role;
use turmoil::Sim;

use self::operators::Operators;
use self::world::{COORDINATORS, MEMBERS, World};
use super::genesis::{self, Genesis, OPERATORS};
use super::operating_system::{Advance, OperatingSystem};
use super::options::RunOptions;
use super::party::Party;
use super::run::network_at;
use super::stage::{Phase, Stage};
use super::verdict::Verdict;
use crate::seed::Seed;

/// The start time. It lies in the past, because `quorate recover` checks heads against the real clock.
const EPOCH: Duration = Duration::from_secs(1_700_000_000);
const STEP: Duration = Duration::from_millis(40);
/// Every wait of a story has its own limit, so only a hung simulation reaches this one.
const RUN_MAX: Duration = Duration::from_secs(7_200);

/// The cause of a dead end, which violates *progress*.
type Step<T = ()> = Result<T, String>;

/// Runs one seed and returns its verdict and its trace.
#[must_use]
pub fn run(seed: u64, course: RunOptions) -> (Verdict, String) {
    quorate_store::runtime::seed(seed);
    fastrand::seed(seed);
    let stage = Rc::new(Stage::new(Genesis::with_charter(3, 0, None, shape)));
    let world = Rc::new(World::new(&stage, Seed::fixed(seed)));
    stage.operating_system.get_or_init(|| OperatingSystem::install(Rc::<World>::downgrade(&world)));
    let mut sim = network_at(seed, STEP, EPOCH);
    for id in COORDINATORS {
        coordinators::plug_in(&mut sim, &world, id);
    }
    let (story, visits) = (Rc::clone(&world), Rc::clone(&world));
    sim.client("operators", async move {
        if let Err(why) = story::play(&Operators::new(&story)).await {
            story.stage.violated("progress", without_digests(&why));
        }
        story.stage.enter(Phase::Over);
        Ok(())
    });
    sim.client("returns", async move {
        let party = Party::new(&visits.stage, Role::Operator, OPERATORS[2], visits.fork());
        tokio::join!(returns::play(&visits), recover::back_up(&visits, &party));
        Ok(())
    });
    let (switches, shared) = (RefCell::new(Switches::default()), Rc::clone(&world));
    let advance: Advance = Rc::new(move |sim| {
        switches.borrow_mut().apply(sim, &shared);
        if let Err(error) = sim.step() {
            shared.stage.violated("no-panic", error);
        }
        shared.stage.set_now(sim.elapsed());
    });
    while stage.phase() < Phase::Over && stage.violations.borrow().is_empty() {
        advance(&mut sim);
        world.hosts().iter().for_each(|it| host::supervise((&mut sim, &advance), &world, it));
        if stage.now() > RUN_MAX {
            stage.violated("progress", "the story does not end");
        }
    }
    let verdict = Verdict {
        seed,
        course: course.to_string(),
        is_lifecycle: true,
        coordinators: COORDINATORS.len() as u64,
        simulated_ms: u64::try_from(stage.now().as_millis()).expect("a short run"),
        faults: world.events.take(),
        decisions: world.decisions.get(),
        violations: stage.violations.take(),
        ..Verdict::default()
    };
    (verdict, without_digests(&stage.trace()))
}

/// Reduces the charter to three members, with a grace of seconds and the thresholds of `quorate init`.
fn shape(charter: &mut Charter) {
    charter.member.retain(|line| MEMBERS.contains(&line.member.as_str()));
    charter.agent.retain(|line| MEMBERS.contains(&line.member.as_str()));
    for line in charter.class.iter_mut().filter(|line| line.class == Class::Irreversible) {
        (line.policy.numerator, line.policy.denominator) = (1, 2);
    }
    charter.rule.retain(|line| line.rule.as_str() != "min-healthy");
    genesis::set_rule(charter, "freshness", "6000");
    genesis::set_rule(charter, "grace", "5000");
}

/// Removes the digits of every digest.
fn without_digests(text: &str) -> String {
    let mut parts = text.split("sha256:");
    let first = parts.next().unwrap_or_default().to_owned();
    let rest = parts.map(|part| part.trim_start_matches(|it: char| it.is_ascii_hexdigit()));
    rest.fold(first, |text, part| text + "…" + part)
}

/// The power and links of each machine as the simulator has them.
#[derive(Default)]
struct Switches(BTreeMap<String, (bool, bool)>);

impl Switches {
    /// Adds, boots, crashes and partitions machines until they are as `world` says.
    fn apply(&mut self, sim: &mut Sim<'_>, world: &Rc<World>) {
        for (id, machine) in COORDINATORS.into_iter().zip(&world.coordinators) {
            self.set(sim, &genesis::host(id), machine.is_on.get(), false);
        }
        for host in world.hosts() {
            if !self.0.contains_key(&host.name) {
                host::plug_in(sim, world, &host);
            }
            self.set(sim, &host.name, host.machine.is_on.get(), host.is_cut.get());
        }
    }

    fn set(&mut self, sim: &mut Sim<'_>, name: &str, is_on: bool, is_cut: bool) {
        let before = self.0.insert(name.to_owned(), (is_on, is_cut));
        let (was_on, was_cut) = before.unwrap_or((true, false));
        for coordinator in COORDINATORS.map(genesis::host).iter().filter(|_| is_cut != was_cut) {
            if is_cut {
                sim.partition(name, coordinator.as_str());
            } else {
                sim.repair(name, coordinator.as_str());
            }
        }
        if is_on && !was_on {
            sim.bounce(name);
        } else if was_on && !is_on {
            sim.crash(name);
        }
    }
}
