//! A simulated host with a real agent: verified state, log followers, journal, executor and reporter.
//!
//! Its [`voter`] is real with the shipped defaults or with parties, and a fake otherwise.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_attest::id::JournalInstance;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_node::action::Permits;
use quorate_node::adapters::Adapters;
use quorate_node::control::Worker;
use quorate_node::execute::preflight::Preflighter;
use quorate_node::execute::record::Records;
use quorate_node::execute::report::Reporter;
use quorate_node::execute::{Deadlines, Executor, nonce_under, work};
use quorate_node::gate::stopper::{Brake, Stopper};
use quorate_node::host::clock::Clock;
use quorate_node::journal::{Journal, JournalHandle, Owner};
use quorate_node::log::link::Link;
use quorate_node::log::quorum::Quorum;
use quorate_node::log::tail::{TrustKeeper, tail};
use quorate_node::log::trust::{Anchor, Trust, View};
use quorate_platform::identity::Role;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use turmoil::Sim;

use super::genesis::cluster;
use super::guarded::GuardedSystem;
use super::parties::cast;
use super::party::Party;
use super::shipped::ShippedDefaults;
use super::stage::{Stage, log_time};
use super::{gates, voter};
use crate::seed::Seed;

/// The state of a host that outlives its agent.
#[derive(Debug, Clone)]
pub struct AgentMachine {
    /// The agent's label, which is its member's name.
    pub label: String,
    /// Its data directory.
    pub folder: PathBuf,
    /// The system that it acts on.
    pub guarded: GuardedSystem,
    /// By how many milliseconds its wall clock is ahead.
    pub ahead_ms: Arc<AtomicU64>,
    /// Chance for all of its lives.
    chance: Rc<RefCell<Seed>>,
}

impl AgentMachine {
    /// A machine with the journal that enrolment makes.
    #[must_use]
    pub fn new(stage: &Stage, label: &str, mut chance: Seed) -> Self {
        let folder = stage.genesis.agent_folder(label);
        let guarded = GuardedSystem::new(label, stage.activities(), Seed::fixed(chance.number()))
            .recoverable();
        let mut members = stage.genesis.charter.statement.member.iter();
        let at = members.position(|line| line.member.as_str() == label).expect("a member");
        let instance = JournalInstance::from_bytes([u8::try_from(at).expect("few members"); 16]);
        let owner = owner(stage, label);
        drop(Journal::create(&folder.join("journal.redb"), &owner, instance).expect("a journal"));
        let chance = Rc::new(RefCell::new(chance));
        Self { label: label.to_owned(), folder, guarded, ahead_ms: Arc::default(), chance }
    }

    /// Puts it on the network. It runs its agent whenever it is switched on.
    pub fn plug_in(&self, sim: &mut Sim<'_>, stage: &Rc<Stage>) {
        let (machine, stage) = (self.clone(), Rc::clone(stage));
        sim.host(self.label.as_str(), move || run(machine.clone(), Rc::clone(&stage)));
    }
}

fn owner(stage: &Stage, label: &str) -> Owner {
    Owner::new(stage.genesis.signers[label].vkey().name().clone(), cluster())
}

/// One life of an agent's process.
async fn run(machine: AgentMachine, stage: Rc<Stage>) -> turmoil::Result {
    let chance = Seed::fixed(machine.chance.borrow_mut().number());
    let party = Party::new(&stage, Role::Agent, &machine.label, chance);
    let journal =
        Journal::open(&machine.folder.join("journal.redb"), &owner(&stage, &machine.label))?;
    let anchor = Anchor::of(&stage.genesis.charter);
    let trust = match journal.pinned() {
        Some(pinned) => Trust::resume(anchor, pinned)?,
        None => Trust::new(anchor),
    };
    let ahead_ms = Arc::clone(&machine.ahead_ms);
    let clock = Clock::wall(move || {
        log_time().saturating_add(Span::from_millis(ahead_ms.load(Ordering::Relaxed)))
    });
    let journal = JournalHandle::task(journal);
    let (keeper, inbox, view) = TrustKeeper::new(trust, cluster(), journal.clone(), clock.clone());
    let stop = CancellationToken::new();
    for id in stage.genesis.ids() {
        let client = party.client_of([id]);
        tokio::spawn(tail(id, client, inbox.clone(), stop.clone()));
    }
    let link = Link::new(party.client.clone());
    if stage.cast.is_some() {
        let name = party.signer().vkey().name().clone();
        tokio::spawn(link.clone().follow_charter(view.clone()));
        tokio::spawn(link.clone().prefer_own_party(name, view.clone()));
    }
    let quorum: Arc<dyn Quorum> = Arc::new(link.clone());
    let (worker, wake) = worker(&machine, &party, journal, quorum, view.clone(), clock);
    tokio::spawn(Preflighter::new(&worker.executor, link, &machine.folder).run(stop.clone()));
    let reporter = Reporter::new(
        worker.executor.name.clone(),
        worker.executor.journal.clone(),
        Arc::clone(&worker.executor.quorum),
        worker.executor.view.clone(),
    );
    stage.note(&machine.label, "works");
    let monitor = voter::monitor(&party, &worker);
    let voting = async {
        match monitor {
            Some(monitor) => voter::run(party, monitor).await?,
            None => voter::fake(party).await,
        }
        // Nothing is begun any more, but what was begun comes to its end.
        std::future::pending::<turmoil::Result>().await
    };
    let gate = gates::keep_state(machine.label, machine.folder, view);
    tokio::select! {
        ended = keeper.run() => ended?,
        ended = worker.run(stop.clone()) => ended?,
        ended = work::report(reporter, wake, stop.clone()) => ended?,
        ended = voting => ended?,
        () = gate => {}
    }
    Ok(())
}

fn worker(
    machine: &AgentMachine,
    party: &Party,
    journal: JournalHandle,
    quorum: Arc<dyn Quorum>,
    view: watch::Receiver<View>,
    clock: Clock,
) -> (Worker, mpsc::Receiver<()>) {
    let member = machine.label.parse().expect("a member");
    let (standstill, _) = watch::channel(Default::default());
    let (_, told) = watch::channel(None);
    let stopper = Stopper {
        cluster: cluster(),
        member: machine.label.parse().expect("a member"),
        brake: Brake::new(member, None, None),
        data_dir: machine.folder.clone(),
        journal: journal.clone(),
        standstill,
        told,
    };
    let seconds = Duration::from_secs;
    let short = Deadlines { measure: seconds(2), execute: seconds(5), verify: seconds(3) };
    let disk = party.stage.disks.borrow().get(&machine.label).copied().unwrap_or_default();
    let signer: Arc<NoteSigner> = Arc::new(party.stage.genesis.signer(&machine.label));
    let mut adapters = Adapters::none().with(Arc::new(machine.guarded.clone()));
    let Stage { cast, genesis, .. } = &*party.stage;
    if let Some(cast) = cast {
        let owner = cast.all().find(|party| cast::agent(*party) == machine.label).expect("a party");
        adapters = adapters.with_consent(cast.consent(genesis, owner));
    }
    let executor = Executor {
        name: signer.vkey().name().clone(),
        cluster: cluster(),
        signer,
        nonce: nonce_under(&disk.to_be_bytes(), party.nonce()),
        journal,
        adapters,
        quorum,
        view,
        clock,
        deadlines: party.stage.shipped.as_ref().map_or(short, ShippedDefaults::deadlines),
        permits: Permits::default(),
        records: Records::new(&machine.folder),
    };
    let (done, wake) = mpsc::channel(1);
    (Worker { executor, stopper, done }, wake)
}
