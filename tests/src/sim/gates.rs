//! The product's gate, in front of every start that a fake manager makes (*dead-stays-dead*).
//!
//! It asks its running agent, and verifies the state on that agent's disk. The disk may be an old one, and the agent may
//! be down.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::log_time::Span;
use quorate_node::config::Config;
use quorate_node::gate::{Gate, Means, Start};
use turmoil::Sim;

use super::agent::AgentMachine;
use super::environment::EPOCH;
use super::fake_member::Process;
use super::genesis::{Genesis, MEMBERS, cluster};
use super::operating_system::{Advance, lend};
use super::stage::{Phase, Stage};
use super::watcher::Watcher;
use crate::invariants::Event;
use crate::seed::Seed;

/// Between two start commands, in milliseconds.
const PAUSE_MS: (u64, u64) = (200, 3_000);

/// The gates of all members.
pub struct Gates {
    /// The reader of the log, which goes on while a gate waits.
    pub watcher: Rc<RefCell<Watcher>>,
    stage: Rc<Stage>,
    configs: BTreeMap<String, Config>,
    advance: Advance,
    chance: Seed,
    next: Duration,
}

impl Gates {
    /// Creates those of `agents`, without starting any member.
    #[must_use]
    pub fn new(stage: &Rc<Stage>, agents: &[AgentMachine], chance: Seed) -> Self {
        let watcher = Rc::new(RefCell::new(Watcher::new(stage)));
        let (shared, reader) = (Rc::clone(stage), Rc::clone(&watcher));
        let advance: Advance = Rc::new(move |sim| {
            if let Err(error) = sim.step() {
                shared.violated("no-panic", error);
            }
            shared.set_now(sim.elapsed());
            reader.borrow_mut().look();
        });
        let configs = agents.iter().map(|it| (it.label.clone(), it.config.clone())).collect();
        Self { watcher, stage: Rc::clone(stage), configs, advance, chance, next: Duration::ZERO }
    }

    /// Advances all hosts by one step, and reads the log.
    pub fn advance(&self, sim: &mut Sim<'static>) {
        (self.advance)(sim);
    }

    /// Returns the time for which a gate may rely on an older head. No declaration is in force sooner.
    #[must_use]
    pub fn known_within(&self) -> Duration {
        let charter = &self.stage.charter().statement;
        Duration::from_millis(charter.max_age.get() + charter.skew.get() + 1_000)
    }

    /// Lets a manager start its member, or start it again, when one is due.
    pub fn step(&mut self, sim: &mut Sim<'static>) {
        let (now, declared) = (self.stage.now(), self.stage.declared.get());
        let is_waiting = declared.is_some_and(|at| now < at + self.known_within());
        if self.stage.phase() < Phase::Storm || now < self.next || is_waiting {
            return;
        }
        let (least, most) = PAUSE_MS;
        self.next = now + Duration::from_millis(least + self.chance.below(most - least));
        let member =
            MEMBERS[usize::try_from(self.chance.below(MEMBERS.len() as u64)).expect("few")];
        self.stage.members.with(member, |it| it.is_pending = true);
        self.pass(sim, member, Span::ZERO);
    }

    /// Runs the gate for the pending start of `member`, on a clock that is `behind`. Returns the start that follows.
    pub fn pass(&self, sim: &mut Sim<'static>, member: &str, behind: Span) -> Option<Start> {
        let (config, declared) = (&self.configs[member], self.stage.declared.get());
        let decided = lend((sim, &self.advance), behind, |clock| {
            Gate::of(config, clock)
                .expect("a gate")
                .decide(Means::Alone { program: "true".as_ref() })
        });
        // A stop ends a gate that still waits.
        if !self.stage.members.with(member, |it| std::mem::take(&mut it.is_pending)) {
            return None;
        }
        let start = match decided {
            Ok(allowed) => allowed.start,
            Err(why) => {
                let (why, folder) = (why.to_string(), config.data_dir.to_string_lossy());
                let why = why.lines().next().unwrap_or_default().replace(&*folder, "");
                self.stage.note(member, format_args!("is not let start: {why}"));
                return None;
            }
        };
        let (now, alone) = (self.stage.now(), start != Start::Ordinary);
        self.stage.note(member, if alone { "starts alone" } else { "starts" });
        let process = Process { since: now, serves: alone, ..Process::default() };
        self.stage.members.with(member, |it| it.start(process));
        // A declaration that came while the gate ran is not in force yet.
        if self.stage.declared.get() == declared {
            let at_ms = u64::try_from((EPOCH + now).as_millis()).expect("a time within this age");
            self.stage.see(&Event::MemberStarted { member, alone, at_ms });
        }
        Some(start)
    }

    /// Makes a blocking `call` to the agent beside `member`, which gets the directory of its socket.
    pub fn ask<T>(&self, sim: &mut Sim<'static>, member: &str, call: impl FnOnce(&Path) -> T) -> T {
        lend((sim, &self.advance), Span::ZERO, |_| call(&self.configs[member].data_dir))
    }
}

/// Returns a plain configuration of a member's gate, for scenes.
#[must_use]
pub fn configure(genesis: &Genesis, member: &str) -> Config {
    let folder = genesis.agent_folder(member);
    let write = |name: &str, bytes: &[u8]| -> PathBuf {
        let path = Path::new(&folder).join(name);
        std::fs::write(&path, bytes).expect("a file");
        path
    };
    write("charter.leaf", &genesis.charter.to_bytes());
    let name = genesis.signers[member].vkey().name();
    let text = format!(
        "name = \"{name}\"\ncluster = \"{}\"\nmember = \"{member}\"\ndata_dir = \".\"\n\
         charter = \"charter.leaf\"\nvote_key = \"vote.pem\"\n\
         endpoints = [{{ id = 1, address = \"127.0.0.1:1\" }}]\n\
         [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n",
        cluster()
    );
    Config::load(&write("agent.toml", text.as_bytes())).expect("a configuration")
}
