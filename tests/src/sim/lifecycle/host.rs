//! A member's host: the product's agent, and a supervisor that starts the member through the product's gate.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::Span;
use quorate_node::action::{Adapter, Permits};
use quorate_node::adapters::Adapters;
use quorate_node::config::Automation;
use quorate_node::control::Worker;
use quorate_node::execute::preflight::Preflighter;
use quorate_node::execute::record::Records;
use quorate_node::execute::report::Reporter;
use quorate_node::execute::{Deadlines, Executor, nonce_under, work};
use quorate_node::gate;
use quorate_node::gate::grounds::{PeerAgents, StatementReply, StatementRequest, Uptime};
use quorate_node::gate::stopper::{Brake, Stopper};
use quorate_node::gate::{Gate, GateState, Refusal, Start};
use quorate_node::host::Boot;
use quorate_node::host::clock::Clock;
use quorate_node::host::identity::HostIdentity;
use quorate_node::journal::{Journal, JournalHandle};
use quorate_node::log::link::Link;
use quorate_node::log::tail::{TrustKeeper, tail};
use quorate_node::log::trust::{Anchor, Testimony, Trust, View};
use quorate_node::playbook::Registry;
use quorate_node::probe::Reading;
use quorate_node::probe::detect::Settings;
use quorate_node::voter::monitor::{Monitor, Seen};
use quorate_node::voter::vote::Guard;
use quorate_platform::identity::Role;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use turmoil::Sim;

use super::system::{self, System};
use super::world::{COORDINATORS, Host, MEMBERS, World};
use crate::sim::gates::configure;
use crate::sim::genesis::cluster;
use crate::sim::party::Party;
use crate::sim::stage::log_time;

/// Between two probes, and between two attempts to start the member.
const INTERVAL: Duration = Duration::from_millis(1_500);
const FRESHNESS: Span = Span::from_secs(6);

/// Puts the host on the network.
pub(super) fn plug_in(sim: &mut Sim<'_>, world: &Rc<World>, host: &Rc<Host>) {
    let (world, host, name) = (Rc::clone(world), Rc::clone(host), host.name.clone());
    sim.host(name, move || run(Rc::clone(&world), Rc::clone(&host)));
}

/// Runs the host from its boot until it loses power.
async fn run(world: Rc<World>, host: Rc<Host>) -> turmoil::Result {
    let party = Party::new(&world.stage, Role::Agent, host.member, world.fork());
    let (folder, stop) = (host.agent_folder(), CancellationToken::new());
    let journal = Journal::open(&host.journal(), &world.owner(&host))?;
    let trust = trust(&host, &journal)?;
    let (journal, clock) = (JournalHandle::task(journal), Clock::wall(log_time));
    let (keeper, inbox, view) = TrustKeeper::new(trust, cluster(), journal.clone(), clock.clone());
    for id in COORDINATORS {
        tokio::spawn(tail(id, party.client_of([id]), inbox.clone(), stop.clone()));
    }
    let link = Link::new(party.client.clone());
    tokio::spawn(link.clone().follow_charter(view.clone()));
    let (adapter, requests) = System::new();
    let adapter = Arc::new(adapter);
    let signer = Arc::new(world.signer(host.member, host.key.get()));
    let identity = HostIdentity::new(&folder, signer.vkey().clone(), &host.pin.borrow().statement);
    let (limit, permits) = (Duration::from_secs(5), Permits::default());
    let executor = Executor {
        name: signer.vkey().name().clone(),
        cluster: cluster(),
        signer,
        nonce: nonce_under(host.name.as_bytes(), party.nonce()),
        journal: journal.clone(),
        adapters: Adapters::none().with(Arc::clone(&adapter) as Arc<dyn Adapter>),
        quorum: Arc::new(link.clone()),
        view: view.clone(),
        clock,
        deadlines: Deadlines { measure: limit, execute: limit, verify: limit },
        permits: permits.clone(),
        records: Records::new(&folder),
    };
    let preflighter = Preflighter::new(&executor, link, &folder).identified(identity.clone());
    tokio::spawn(preflighter.run(stop.clone()));
    let quorum = Arc::clone(&executor.quorum);
    let reporter = Reporter::new(executor.name.clone(), journal, quorum, view.clone());
    let (stopper, monitor) = stopper_and_monitor(&host, &executor, adapter);
    let ((done, wake), (seen, readings)) = (mpsc::channel(1), mpsc::channel(MEMBERS.len()));
    host.view.replace(Some(view.clone()));
    tokio::select! {
        biased;
        () = keep_state(&host, &identity, view) => {}
        ended = keeper.run() => ended?,
        ended = Worker { executor, stopper, done }.run(stop.clone()) => ended?,
        ended = work::report(reporter, wake, stop.clone()) => ended?,
        ended = monitor.run(readings, stop.clone()) => ended?,
        () = system::serve(&world, &host, &permits, requests) => {}
        () = supervise(&world, &host, seen) => {}
    }
    Err(format!("the agent on {} has ended", host.name).into())
}

/// Restores the verified state, as the start of an agent does.
fn trust(host: &Host, journal: &Journal) -> turmoil::Result<Trust> {
    let pin = host.pin.borrow();
    let (anchor, state) = (Anchor::of(&pin), GateState::path(&host.agent_folder()));
    let trust = match (journal.pinned(), GateState::read_any(&state)) {
        (Some(pinned), _) => Trust::restart(anchor, pinned)?,
        (None, Ok(former)) => Trust::new(anchor).remembering(&former.pinned),
        (None, Err(_)) => Trust::new(anchor),
    };
    Ok(trust.pinning(&pin.statement))
}

fn stopper_and_monitor(
    host: &Host,
    executor: &Executor,
    system: Arc<System>,
) -> (Stopper, Monitor) {
    let member = || host.member.parse().expect("a member");
    let ((says, standstill), (tells, told)) =
        (watch::channel(Default::default()), watch::channel(None));
    let stopper = Stopper {
        cluster: cluster(),
        member: member(),
        brake: Brake::new(member(), None, None).with_manager(system),
        data_dir: host.agent_folder(),
        journal: executor.journal.clone(),
        standstill: says,
        told,
    };
    let monitor = Monitor {
        name: executor.name.clone(),
        cluster: cluster(),
        member: member(),
        signer: Arc::clone(&executor.signer),
        guard: Guard::beside(&host.folder.join(format!("key-{}.pem", host.key.get()))),
        journal: executor.journal.clone(),
        adapters: executor.adapters.clone(),
        quorum: Arc::clone(&executor.quorum),
        view: executor.view.clone(),
        standstill,
        told: tells,
        fenced: watch::channel(BTreeMap::new()).1,
        clock: executor.clock.clone(),
        settings: Settings { failures: 2, freshness: FRESHNESS },
        interval: INTERVAL,
        shelf: Registry::default(),
        automation: Automation::Off,
    };
    (stopper, monitor)
}

/// Writes the gate's files whenever the verified state changes, as the gatekeeper does.
async fn keep_state(host: &Host, identity: &HostIdentity, mut view: watch::Receiver<View>) {
    let path = GateState::path(&host.agent_folder());
    // All hosts share the real boot id, so a boot has to erase it.
    if let Ok(state) = GateState::read_any(&path) {
        GateState { heard: None, ..state }.write(&path).expect("a file");
    }
    loop {
        let now = view.borrow_and_update().clone();
        let _standing = identity.standing(now.history());
        identity.record().expect("a file");
        if let Some(pinned) = now.pinned() {
            let state = GateState {
                cluster: cluster(),
                member: host.member.parse().expect("a member"),
                pinned,
                alarm: now.alarm().map(|alarm| alarm.heads().clone()),
                dead_since: None,
                heard: Boot::current().filter(|_| now.is_heard()),
            };
            state.write(&path).expect("a file");
        }
        if view.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Probes the members, and starts the own one whenever it has a disk and its gate opens.
async fn supervise(world: &World, host: &Host, seen: mpsc::Sender<Seen>) {
    let mut refused = String::new();
    loop {
        for member in MEMBERS {
            let (reading, member) = (probe(world, host, member), member.parse().expect("a member"));
            drop(seen.send(Seen { member, reading, at: log_time() }).await);
        }
        if host.machine.is_on.get() && !host.runs.get() && host.disk.borrow().is_some() {
            match ask_gate(world, host, gate::Means::Ordinary) {
                Ok(_) => world.start(host),
                Err(why) if why.to_string() == refused => {}
                Err(why) => {
                    refused = why.to_string();
                    let line = refused.lines().next().unwrap_or_default();
                    let line = line.replace(&*host.folder.to_string_lossy(), "");
                    world.stage.note(&host.name, format_args!("gate: {line}"));
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn probe(world: &World, from: &Host, member: &str) -> Reading {
    let other = world.host(member);
    let host = if member == from.member { from } else { &*other };
    if member != from.member && !(host.is_reachable() && from.is_reachable()) {
        Reading::Unreachable
    } else if host.runs.get() {
        Reading::Up
    } else {
        Reading::Down
    }
}

/// Runs the gate of `host` once.
pub(super) fn ask_gate(world: &World, host: &Host, means: gate::Means) -> Result<Start, Refusal> {
    let mut config = configure(&world.stage.genesis, host.member);
    std::fs::write(&config.charter, host.pin.borrow().to_bytes()).expect("a file");
    (config.data_dir, config.gate) = (host.agent_folder(), host.place());
    let reached = world.hosts().into_iter().filter(|it| it.is_reachable() && host.is_reachable());
    // A member's newest host that is on has its address.
    let views = reached.filter_map(|it| Some((world.key_name(it.member), it.view()?)));
    let now = log_time();
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    let gate = gate.with_peers(Arc::new(Peers(views.collect())), Uptime::system());
    gate.decide(means).map(|allowed| allowed.start)
}

/// The agents that a gate reaches. They testify, and give no peer statements.
#[derive(Debug)]
struct Peers(BTreeMap<KeyName, View>);

impl PeerAgents for Peers {
    fn ask(
        &self,
        _: &Charter,
        agents: &[KeyName],
        _: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>> {
        agents.iter().map(|_| Err("none is given".to_owned())).collect()
    }

    fn recall(&self, _: &Charter, agents: &[KeyName]) -> Vec<Option<Testimony>> {
        agents.iter().map(|name| Testimony::of(self.0.get(name)?)).collect()
    }
}
