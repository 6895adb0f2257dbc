//! A member's host: the product's agent, and a FAKE manager that starts the member through the product's gate.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::Span;
use quorate_member::probe::Reading;
use quorate_node::action::Adapter as _;
use quorate_node::app::Environment;
use quorate_node::config::Automation;
use quorate_node::gate::grounds::{PeerAgents, StatementReply, StatementRequest, Uptime};
use quorate_node::gate::{Gate, GateState, Means, Start};
use quorate_node::log::trust::{Testimony, View};
use quorate_node::{Agent, Config};
use tokio::sync::mpsc;
use turmoil::Sim;

use super::system::{self, System};
use super::world::{Host, MEMBERS, World};
use crate::sim::genesis::secret;
use crate::sim::installation::{Installation, environment, limit};
use crate::sim::operating_system::{Advance, Command, Members, Status, lend};

/// Between two probes, and between two attempts to start the member.
const INTERVAL: Duration = Duration::from_millis(1_500);
const FRESHNESS: Duration = Duration::from_secs(6);

/// Puts the host on the network.
pub(super) fn plug_in(sim: &mut Sim<'_>, world: &Rc<World>, host: &Rc<Host>) {
    let (world, host, name) = (Rc::clone(world), Rc::clone(host), host.name.clone());
    sim.host(name, move || run(Rc::clone(&world), Rc::clone(&host)));
}

/// Runs the host from its boot until it loses power.
async fn run(world: Rc<World>, host: Rc<Host>) -> turmoil::Result {
    // All hosts share the real boot id, so a boot has to erase it.
    let path = GateState::path(&host.agent_folder());
    if let Ok(state) = GateState::read_any(&path) {
        GateState { heard: None, ..state }.write(&path)?;
    }
    let (config, (calls, requests)) = (install(&world, &host), mpsc::channel(1));
    host.config.replace(Some(config.clone()));
    let random = u128::from(world.fork().number()) << 64;
    let running = Agent::start_in(
        config,
        Environment {
            equip: Box::new(|adapters, permits| {
                let system = System::new(calls, permits.clone());
                adapters.without(&system.describe().kinds).with(Arc::new(system))
            }),
            ..environment(host.name.as_bytes(), random.to_be_bytes())
        },
    )?;
    host.view.replace(Some(running.view()));
    tokio::select! {
        biased;
        ended = running.ended() => ended?,
        () = system::serve(&world, &host, requests) => {}
    }
    Err(format!("the agent on {} has ended", host.name).into())
}

/// Writes the host's present key and pin, and returns its configuration.
fn install(world: &World, host: &Host) -> Config {
    let installation = Installation {
        host: &host.name,
        member: host.member,
        data_dir: &host.agent_folder(),
        key: secret(host.key.get()),
        pin: &host.pin.borrow(),
        probed: &MEMBERS,
        restart_ms: (1_000, 1_000),
    };
    let mut config = installation.write(&world.stage.genesis, world.stage.operating_system());
    limit(&mut config, [5; 3]);
    (config.gate, config.automation) = (host.place(), Automation::Off);
    (config.probe.failures, config.probe.interval, config.probe.freshness) =
        (2, INTERVAL, FRESHNESS);
    config
}

impl Members for World {
    fn manage(&self, host: &str, command: Command) -> BoxFuture<'static, Status> {
        let host = self.host_named(host);
        // The manager retries by itself, so a request to start adds nothing.
        if command == Command::Stop {
            self.stop(&host);
        }
        Box::pin(std::future::ready(if host.runs.get() {
            Status::Runs(1)
        } else {
            Status::Stopped
        }))
    }

    fn reach(&self, from: &str, member: &str) -> Option<Reading> {
        let from = self.host_named(from);
        let host = if member == from.member { Rc::clone(&from) } else { self.host(member) };
        Some(if member != from.member && !(host.is_reachable() && from.is_reachable()) {
            Reading::Unreachable
        } else if host.runs.get() {
            Reading::Up
        } else {
            Reading::Down
        })
    }

    fn end_stray(&self, _: &str) -> bool {
        false
    }
}

/// Starts the member on `host` if an attempt is due, it has a disk, and its gate opens.
pub(super) fn supervise(sim: (&mut Sim<'static>, &Advance), world: &World, host: &Host) {
    let is_stopped = host.view().is_some() && !host.runs.get() && host.disk.borrow().is_some();
    if !is_stopped || world.stage.now() < host.next_start.get() {
        return;
    }
    let config = host.config.borrow().clone().expect("its agent has started");
    let reached = world.hosts().into_iter().filter(|it| it.is_reachable() && host.is_reachable());
    // A member's newest host that is on has its address.
    let views = reached.filter_map(|it| Some((world.key_name(it.member), it.view()?)));
    let peers = Arc::new(Peers(views.collect()));
    host.is_at_gate.set(true);
    let decided = lend(sim, Span::ZERO, |clock| {
        let gate = Gate::of(&config, clock).expect("a gate").with_peers(peers, Uptime::system());
        gate.decide(Means::Alone { program: "true".as_ref() })
    });
    host.is_at_gate.set(false);
    host.next_start.set(world.stage.now() + INTERVAL);
    match decided {
        Ok(allowed) => {
            let alone = host.disk.borrow().clone().filter(|_| allowed.start != Start::Ordinary);
            alone.iter().for_each(|disk| disk.is_primary.set(true));
            world.start(host);
        }
        Err(why) => {
            let line = why.to_string().lines().next().unwrap_or_default().to_owned();
            let line = line.replace(&*host.folder.to_string_lossy(), "");
            if host.refusal.replace(line.clone()) != line {
                world.stage.note(&host.name, format_args!("gate: {line}"));
            }
        }
    }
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
