//! With parties, an agent neither proposes nor approves what a host may refuse.

use quorate_attest::remediation::Kind;
use quorate_member::probe::Reading::{Down, Up};
use quorate_member::probe::detect::PeerFact;
use quorate_node::config::Automation;
use quorate_node::log::quorum::{OpenProposal, Stage};

use super::{member, watchman};
use crate::common::name;
use crate::common::world::{World, note_signer};
use crate::consent::name_parties;

#[tokio::test]
async fn an_agent_proposes_no_restart_and_approves_only_that_of_another_hosts_member() {
    let mut world = World::new();
    let mut charter = world.next_charter();
    name_parties(&mut charter);
    world.enact(charter, &["ana", "ben", "chen"].map(|id| note_signer("operator", id)));
    let watch = watchman(&world, Automation::Restart);
    let seen_down =
        |id| PeerFact { agent: name("n2"), member: member(id), reading: Down, observed: world.now };
    watch.stand_in.0.lock().await.facts = ["n1", "n4"].map(seen_down).to_vec();
    for (id, reading) in [("n2", Up), ("n3", Up), ("n1", Down), ("n4", Down)] {
        watch.see(id, reading).await;
    }
    let rounds = async |more: usize| {
        let listings = watch.stand_in.0.lock().await.listings;
        watch.until("more rounds", |told| (told.listings > listings + more).then_some(())).await;
    };
    rounds(5).await;
    assert_eq!(watch.stand_in.0.lock().await.opened, []);

    let restarts =
        ["n1", "n4"].map(|id| world.proposal(Kind::Restart, &format!("member:{id}"), &[id], &[]));
    let open = restarts.clone().map(|proposal| OpenProposal { proposal, stage: Stage::Voting });
    watch.stand_in.0.lock().await.open = open.to_vec();
    watch.until("a vote", |told| told.votes.first().cloned()).await;
    rounds(5).await;
    let votes = watch.stand_in.0.lock().await.votes.clone();
    assert_eq!(Vec::from_iter(votes.iter().map(|it| it.statement.proposal)), [restarts[1].id()]);
    watch.end().await;
}
