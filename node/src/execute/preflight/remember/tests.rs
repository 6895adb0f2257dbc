//! The rounds of an agent's exchange with FAKE coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Claim, Observe};
use quorate_attest::id::{ClusterId, MemberId, ProposalId};
use quorate_attest::number::DecisionNumber;
use quorate_attest::position::Position;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::data::Start;
use quorate_attest::reading::health::MemberCondition;
use quorate_attest::reading::{Reading, ReadingNote};
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use quorate_member::host::clock::Clock;
use quorate_world::{CLUSTER, World, note_signer};

use super::*;
use crate::log::quorum::{
    Asked, ClaimRefused, Claimed, Offered, OpenProposal, Quorum, Sightings, Taken,
};
use crate::log::trust::View;
use crate::reading::Attempt;

#[derive(Debug, Default)]
struct Held {
    /// The number of coordinators that keep marks.
    keepers: usize,
    marks: Vec<Signed<DataNote>>,
    readings: Vec<Signed<ReadingNote>>,
    calls: usize,
}

#[derive(Debug)]
struct FakeCoordinators(watch::Sender<Held>);

#[async_trait]
impl Quorum for FakeCoordinators {
    async fn data_notes(
        &self,
        _: &ClusterId,
        own: Option<&Signed<DataNote>>,
    ) -> Result<Vec<Signed<DataNote>>, Asked> {
        self.0.send_modify(|held| {
            held.calls += 1;
            if let Some(own) = own {
                held.marks = vec![own.clone(); held.keepers];
            }
        });
        Ok(self.0.borrow().marks.clone())
    }

    async fn readings(
        &self,
        _: &ClusterId,
    ) -> Result<(Vec<Signed<ReadingNote>>, Vec<Signed<Position>>), Asked> {
        Ok((self.0.borrow().readings.clone(), Vec::new()))
    }

    async fn certificate(&self, _: &ClusterId, _: DecisionNumber) -> Result<Offered, Asked> {
        unreachable!()
    }

    fn avoid(&self, _: u64) {
        unreachable!()
    }

    async fn claim(&self, _: &Signed<Claim>) -> Result<Claimed, ClaimRefused> {
        unreachable!()
    }

    async fn report(&self, _: &[u8]) -> Result<(), Asked> {
        unreachable!()
    }

    async fn observe(&self, _: &Signed<Observe>) -> Taken {
        unreachable!()
    }

    async fn log_sizes(&self) -> BTreeMap<u64, u64> {
        unreachable!()
    }

    fn coordinators(&self) -> Vec<u64> {
        unreachable!()
    }

    async fn put_record(&self, _: u64, _: &[u8]) -> Result<(), Asked> {
        unreachable!()
    }

    async fn vote(&self, _: &Signed<Vote>) -> Result<(), Asked> {
        unreachable!()
    }

    async fn open(&self, _: &Proposal) -> Result<ProposalId, Asked> {
        unreachable!()
    }

    async fn proposals(&self, _: &ClusterId) -> Result<Vec<OpenProposal>, Asked> {
        unreachable!()
    }

    async fn sightings(&self, _: &ClusterId, _: &[MemberId]) -> Result<Sightings, Asked> {
        unreachable!()
    }
}

fn running(position: u64) -> Reading {
    let mut data = Reading::at(Some(position));
    (data.participating, data.flushed) = (Some(true), data.position);
    data
}

/// The agent of n1, one of four members.
struct Agent {
    world: World,
    fake: Arc<FakeCoordinators>,
    memory: watch::Sender<MemberMemory>,
    readings: Readings,
    sharing: Sharing,
}

impl Agent {
    fn new(keepers: usize) -> Self {
        let (world, memory) = (World::new(), watch::Sender::new(MemberMemory::default()));
        let fake =
            Arc::new(FakeCoordinators(watch::Sender::new(Held { keepers, ..Held::default() })));
        // The others are read later than n1, by more than the skew.
        let later = world.now.saturating_add(Span::from_secs(5));
        let readings = Readings {
            name: note_signer("agent", "n1").vkey().name().clone(),
            cluster: CLUSTER.parse().unwrap(),
            quorum: Arc::<FakeCoordinators>::clone(&fake),
            view: watch::channel(View::default()).1,
            clock: Clock::new(move || later),
            memory: memory.subscribe(),
        };
        Self { world, fake, memory, readings, sharing: Sharing::default() }
    }

    /// Plays `seconds` rounds in which n1 is read as `attempt`. Returns the number of calls for marks.
    async fn play(&mut self, attempt: Attempt, seconds: u32) -> usize {
        let Self { world, fake, memory, readings, sharing } = self;
        let (signer, before) = (note_signer("agent", "n1"), fake.0.borrow().calls);
        let names = (&world.history, &readings.cluster, &readings.name);
        for _ in 0..seconds {
            memory.send_modify(|it| it.record(attempt.clone(), names, world.now));
            sharing.send(memory, (&*readings, &world.history), &signer).await;
            sharing.clear(memory, readings, &world.history).await;
            let saved = memory.borrow().clone();
            memory.send_if_modified(|it| it.set_saved(&saved));
            tokio::time::sleep(LOOK_EVERY).await;
        }
        fake.0.borrow().calls - before
    }

    fn others_run(&self, others: [(&str, u64); 2]) {
        let Readings { cluster, clock, .. } = &self.readings;
        let notes = others.map(|(member, position)| {
            let signer = note_signer("agent", member);
            let names = (
                self.world.history.origin().clone(),
                cluster.clone(),
                signer.vkey().name().clone(),
            );
            signer.signed(ReadingNote::new(names, clock.now(), running(position)))
        });
        self.fake.0.send_modify(|held| held.readings = notes.to_vec());
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_agent_is_silent_and_seldom_repeats_a_mark_that_a_coordinator_lacks() {
    for (keepers, repeats) in [(3, 0), (2, 4)] {
        let mut agent = Agent::new(keepers);
        assert_eq!(agent.play(Attempt::Running(running(40)), 3).await, 2, "it listens, then sends");
        assert_eq!(agent.play(Attempt::Running(running(40)), 120).await, repeats);
        assert_eq!(agent.play(Attempt::Running(running(41)), 1).await, 1);
        assert_eq!(agent.play(Attempt::Running(running(42)), 3).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_without_its_memory_takes_the_mark_back_and_waits_for_the_others_to_catch_up() {
    let mut agent = Agent::new(3);
    agent.play(Attempt::Running(running(40)), 2).await;
    agent.memory.send_modify(|it| *it = MemberMemory::default());
    agent.sharing = Sharing::default();
    for (lagging, newest, start) in [(30, 50, Start::Waits), (50, 70, Start::Joins)] {
        agent.others_run([("n2", lagging), ("n3", newest)]);
        agent.play(Attempt::Disk(Reading::at(Some(20))), 3).await;
        assert_eq!(agent.readings.known_data().start(), start);
    }
}

#[tokio::test(start_paused = true)]
async fn health_is_sent_once_for_each_change_and_keeps_its_member_list_across_a_restart() {
    let mut agent = Agent::new(3);
    agent.play(Attempt::Running(running(40)), 3).await;
    let bare = Health::new(MemberCondition::Alive, agent.world.now);
    let mut listed = bare.clone();
    listed.peers.push(Peer::new("a", 1));
    for calls in [1, 0] {
        agent.sharing.set_health(Some(listed.clone()));
        assert_eq!(agent.play(Attempt::Running(running(40)), 9).await, calls);
    }
    agent.memory.send_modify(|it| *it = MemberMemory::default());
    agent.sharing = Sharing { health: Some(bare), ..Sharing::default() };
    assert_eq!(agent.play(Attempt::Running(running(40)), 3).await, 2);
    assert_eq!(agent.fake.0.borrow().marks[0].statement.health, Some(listed));
}
