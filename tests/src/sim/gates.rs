//! The members' start commands, each behind the product's gate (*dead-stays-dead*).
//!
//! The gate decides by the state that its agent left on disk. That disk may be an old one, and the agent may be down.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::log_time::LogTime;
use quorate_node::config::Config;
use quorate_node::gate::{Gate, GateState, Means};
use quorate_node::host::Boot;
use quorate_node::host::clock::Clock;
use quorate_node::journal::Pinned;
use quorate_node::log::trust::View;
use tokio::sync::watch;

use super::environment::EPOCH;
use super::genesis::{Genesis, MEMBERS, cluster};
use super::stage::{Phase, Stage};
use crate::invariants::Event;
use crate::seed::Seed;

/// Between two start commands, in milliseconds.
const PAUSE_MS: (u64, u64) = (200, 3_000);

/// The start commands of all members.
pub struct Gates {
    stage: Rc<Stage>,
    chance: Seed,
    next: Duration,
}

impl Gates {
    /// Creates them without starting any member.
    #[must_use]
    pub fn new(stage: &Rc<Stage>, chance: Seed) -> Self {
        Self { stage: Rc::clone(stage), chance, next: Duration::ZERO }
    }

    /// Starts a member when one is due.
    pub fn step(&mut self) {
        let (now, declared) = (self.stage.now(), self.stage.declared.get());
        // A gate may rely on an older head for this long. No declaration is in force sooner.
        let charter = &self.stage.charter().statement;
        let known_for = Duration::from_millis(charter.max_age.get() + charter.skew.get() + 1_000);
        let is_waiting = declared.is_some_and(|at| now < at + known_for);
        if self.stage.phase() < Phase::Storm || now < self.next || is_waiting {
            return;
        }
        let (least, most) = PAUSE_MS;
        self.next = now + Duration::from_millis(least + self.chance.below(most - least));
        let at = usize::try_from(self.chance.below(MEMBERS.len() as u64)).expect("few");
        let member = MEMBERS[at];
        let ms = u64::try_from((EPOCH + now).as_millis()).expect("a time within this age");
        let clock = Clock::new(move || LogTime::new(ms).expect("a time after 2001"));
        let gate = Gate::of(&configure(&self.stage.genesis, member), clock).expect("a gate");
        let is_open = gate.decide(Means::Ordinary).is_ok();
        self.stage.note(member, if is_open { "starts" } else { "is not let start" });
        if is_open {
            self.stage.see(&Event::MemberStarted { member, alone: false, at_ms: ms });
        }
    }
}

/// Writes the agent's verified state to its disk whenever it changes.
pub async fn keep_state(member: String, folder: PathBuf, mut view: watch::Receiver<View>) {
    loop {
        if let Some(state) = state(&member, &view.borrow_and_update()) {
            state.write(&GateState::path(&folder)).expect("a file");
        }
        if view.changed().await.is_err() {
            // The agent stops.
            return std::future::pending().await;
        }
    }
}

fn state(member: &str, view: &View) -> Option<GateState> {
    let (history, note) = (view.history()?, view.note()?);
    let member = member.parse().expect("a member");
    let is_dead = history.tombstoned(&cluster()).contains(&member);
    Some(GateState {
        cluster: cluster(),
        member,
        pinned: Pinned { head: note.to_vec(), history: borsh::to_vec(history).expect("bytes") },
        alarm: view.alarm().map(|alarm| alarm.heads().clone()),
        dead_since: is_dead.then(|| history.time()),
        heard: if view.is_heard() { Boot::current() } else { None },
    })
}

/// The configuration of a member's agent, which its gate reads too.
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
