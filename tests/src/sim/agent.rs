//! A simulated host with the product's whole agent, beside a [fake member](super::fake_member).
//!
//! Its monitor runs with the shipped defaults, with parties and with [`members`](super::members). Otherwise a fake
//! [`voter`] takes its place.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_attest::id::JournalInstance;
use quorate_attest::log_time::Span;
use quorate_member::host::clock::Clock;
use quorate_node::action::{Adapter, Permits};
use quorate_node::adapters::Adapters;
use quorate_node::app::Environment;
use quorate_node::journal::{Journal, Owner};
use quorate_node::{Agent, Config};
use quorate_platform::identity::Role;
use turmoil::Sim;

use super::genesis::{cluster, secret_of};
use super::guarded::GuardedSystem;
use super::installation::{Installation, environment, limit};
use super::members::system::FakeSystem;
use super::parties::cast;
use super::party::Party;
use super::stage::{Stage, log_time};
use super::voter;
use crate::seed::Seed;

/// The state of a host that outlives its agent.
#[derive(Debug, Clone)]
pub struct AgentMachine {
    /// The agent's label, which is its member's name.
    pub label: String,
    /// The configuration of its agent and its gate.
    pub config: Config,
    /// By how many milliseconds its wall clock is ahead.
    pub ahead_ms: Arc<AtomicU64>,
    /// The system that it acts on, unless the run has [`members`](super::members).
    guarded: GuardedSystem,
    /// Chance for all of its lives.
    chance: Rc<RefCell<Seed>>,
}

impl AgentMachine {
    /// A machine with the journal that enrolment makes.
    #[must_use]
    pub fn new(stage: &Rc<Stage>, label: &str, mut chance: Seed) -> Self {
        let config = configure(stage, label);
        let guarded = GuardedSystem::new(label, stage.activities(), Seed::fixed(chance.number()))
            .recoverable();
        let mut members = stage.genesis.charter.statement.member.iter();
        let at = members.position(|line| line.member.as_str() == label).expect("a member");
        let instance = JournalInstance::from_bytes([u8::try_from(at).expect("few members"); 16]);
        let owner = Owner::new(config.name.clone(), cluster());
        drop(Journal::create(&config.journal(), &owner, instance).expect("a journal"));
        let chance = Rc::new(RefCell::new(chance));
        Self { label: label.to_owned(), config, guarded, ahead_ms: Arc::default(), chance }
    }

    /// Puts it on the network. It runs its agent whenever it is switched on.
    pub fn plug_in(&self, sim: &mut Sim<'_>, stage: &Rc<Stage>) {
        let (machine, stage) = (self.clone(), Rc::clone(stage));
        sim.host(self.label.as_str(), move || machine.clone().run(Rc::clone(&stage)));
    }

    /// One life of an agent's process.
    async fn run(self, stage: Rc<Stage>) -> turmoil::Result {
        let chance = Seed::fixed(self.chance.borrow_mut().number());
        let party = Party::new(&stage, Role::Agent, &self.label, chance);
        let disk = stage.disks.borrow().get(&self.label).copied().unwrap_or_default();
        let (config, ahead_ms) = (self.config.clone(), Arc::clone(&self.ahead_ms));
        let (label, shared) = (self.label.clone(), Rc::clone(&stage));
        let running = Agent::start_in(
            config,
            Environment {
                clock: Clock::wall(move || {
                    log_time().saturating_add(Span::from_millis(ahead_ms.load(Ordering::Relaxed)))
                }),
                equip: Box::new(move |adapters, permits| self.equip(&shared, adapters, permits)),
                monitors: stage.has_real_voter(),
                ..environment(&disk.to_be_bytes(), party.nonce())
            },
        )?;
        stage.note(&label, "works");
        if !stage.has_real_voter() {
            tokio::task::spawn_local(voter::fake(party));
        }
        running.ended().await?;
        Err(format!("the agent on {label} has ended").into())
    }

    /// Adds the fake system, and the consent of the host's owner.
    fn equip(self, stage: &Stage, adapters: Adapters, permits: &Permits) -> Adapters {
        let system: Arc<dyn Adapter> = if stage.plays_members {
            Arc::new(FakeSystem::new(&self.label, &stage.members, permits))
        } else {
            Arc::new(self.guarded)
        };
        let adapters = adapters.without(&system.describe().kinds).with(system);
        let Some(cast) = &stage.cast else { return adapters };
        let owner = cast.all().find(|party| cast::agent(*party) == self.label).expect("a party");
        adapters.with_consent(cast.consent(&stage.genesis, owner))
    }
}

/// Installs the agent of `label`, with the shipped settings or with short waits.
fn configure(stage: &Rc<Stage>, label: &str) -> Config {
    let Stage { genesis, shipped, .. } = &**stage;
    let members = genesis.charter.statement.member.iter().map(|line| line.member.as_str());
    let installation = Installation {
        host: label,
        member: label,
        data_dir: &genesis.agent_folder(label),
        key: secret_of(label),
        pin: &genesis.charter,
        probed: &Vec::from_iter(members.filter(|_| stage.has_real_voter())),
        restart_ms: if stage.plays_members { (8_000, 2_000) } else { (1_000, 1_000) },
    };
    let mut config = installation.write(genesis, stage.operating_system());
    match shipped {
        Some(shipped) => shipped.configure(&mut config),
        None => {
            limit(&mut config, if stage.plays_members { [2, 15, 15] } else { [2, 5, 3] });
            (config.probe.failures, config.probe.interval) = (2, Duration::from_millis(500));
        }
    }
    config
}
