//! A coordinator is replaced by one that never starts, so it stays a Raft voter. Its certificate is
//! then used to claim leadership, and an agent reports on a cluster that is not its own.

use std::rc::Rc;

use quorate_platform::identity::Role;
use quorate_proto::client::{ChannelOptions, Endpoint, channel};
use quorate_proto::pb::raft::v1::{Message, raft_client::RaftClient};
use quorate_proto::pb::v1 as pb;
use quorate_store::codec::VERSION;

use super::coordinators::Coordinators;
use crate::byzantine::wire::{self, Append};
use crate::seed::Seed;
use crate::sim::environment::dial;
use crate::sim::genesis::{Genesis, PORTS, host};
use crate::sim::party::Party;
use crate::sim::stage::{Phase, Stage, log_time};
use crate::statements::observation;

const REMOVED: u64 = 3;
/// The coordinators that stay.
const STAYING: [u64; 2] = [1, 2];
/// A term that no election of this scene reaches.
const TERM: u64 = 1_000;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut coordinators = Coordinators::of(chance.number(), Genesis::new(3, 0, Some(REMOVED)));
    let stage = Rc::clone(&coordinators.stage);
    coordinators.sim.client("ana", async move {
        let agent = Party::new(&stage, Role::Agent, "n1", Seed::fixed(chance.number()));
        let ana = Party::new(&stage, Role::Operator, "ana", chance);
        let successor = stage.genesis.successor.clone().expect("a second charter");
        let request = pb::AmendCharterRequest { note: successor.to_bytes(), ..Default::default() };
        while !STAYING.iter().all(|id| has_listed_leader(&stage, *id)) {
            // Refused once it is in force.
            drop(ana.client.amend_charter(request.clone()).await);
            ana.rest(100, 200).await;
        }
        for id in STAYING {
            claim_leadership(&stage, id).await;
        }
        observe_other_cluster(&agent).await;
        stage.enter(Phase::Over);
        Ok(())
    });
    let stage = Rc::clone(&coordinators.stage);
    let mut violations = coordinators.play(|_, _| {});
    if stage.phase() != Phase::Over {
        violations.push("progress: no coordinator of the amended charter leads".to_owned());
    }
    violations
}

/// Returns whether coordinator `id` has applied the amendment and follows a leader that it lists.
fn has_listed_leader(stage: &Stage, id: u64) -> bool {
    stage.live.borrow().get(&id).is_some_and(|live| {
        live.handle.in_force().is_some_and(|in_force| in_force.charter.previous.is_some())
            && live.handle.leader().is_some_and(|leader| leader != REMOVED)
    })
}

async fn claim_leadership(stage: &Stage, to: u64) {
    let transport = stage.genesis.transport(Role::Coordinator, &REMOVED.to_string());
    let endpoint = Endpoint { id: to, address: format!("{}:{}", host(to), PORTS[1]) };
    let channel = channel(&endpoint, &transport, ChannelOptions::default(), &dial());
    let append = Append { term: TERM, leader: REMOVED, previous: None, entries: &[], commit: None };
    let heartbeat = Message {
        origin: stage.charter().statement.origin.to_string(),
        from: REMOVED,
        to,
        codec: u32::from(VERSION),
        body: wire::append(&append).into(),
        clock_ms: log_time().get(),
    };
    let mut raft = RaftClient::new(channel.expect("an address"));
    if let Ok(answers) = raft.stream_append(futures::stream::iter([heartbeat])).await
        && answers.into_inner().message().await.is_ok()
    {
        stage.violated("authority", format_args!("{to} follows {REMOVED}, which was removed"));
    }
}

async fn observe_other_cluster(agent: &Party) {
    let charter = &agent.stage.genesis.successor.as_ref().expect("a second charter").statement;
    let west = "west".parse().expect("a cluster");
    let facts = vec!["member w1 up".parse().expect("a fact")];
    let observe = observation(agent.signer(), charter, west, 1, log_time(), facts);
    let request = pb::ObserveRequest { note: observe.to_bytes() };
    for (id, answer) in agent.client_of(STAYING).observe_everywhere(request).await {
        if answer.is_ok() {
            let what = format!("{id} holds an agent's observation of another cluster");
            agent.stage.violated("authority", what);
        }
    }
}
