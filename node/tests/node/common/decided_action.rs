//! One decided remediation on the stage, and what came of it.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::log_time::Span;
use quorate_attest::number::LeafIndex;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_harness::wait::until_true;
use quorate_member::host::clock::Clock;
use quorate_node::adapters::Adapters;
use quorate_node::execute::Settled;
use quorate_node::journal::Phase;
use quorate_node::playbook::{Due, Playbook};

use super::stage::{Behaviour, Stage};
use super::stand_in::StandIn;
use super::token;
use super::world::{CLUSTER, World};

pub(crate) struct DecidedAction {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) world: World,
    pub(crate) stand_in: StandIn,
    pub(crate) stage: Stage,
    pub(crate) index: LeafIndex,
}

impl DecidedAction {
    /// A restart of member n1 is decided; the executor is n1's agent.
    pub(crate) fn new(behaviour: Behaviour) -> Self {
        Self::of(behaviour, Kind::Restart, "member:n1", &["n1"], &[])
    }

    /// The first attempt of a playbook at n1.
    pub(crate) fn following(behaviour: Behaviour, playbook: &Playbook) -> Self {
        let world = World::following(&[playbook]);
        let place = (CLUSTER.parse().expect("a cluster"), "member:n1".parse().expect("a word"));
        let (_, due) = playbook.due(&world.history, (&place.0, &place.1), world.now);
        let Due::Attempt { rung, .. } = due else { panic!("nothing is due: {due:?}") };
        let params: Vec<String> = rung.params().iter().map(ToString::to_string).collect();
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        Self::decided(behaviour, world, (Kind::Restart, "member:n1", &["n1"]), &params)
    }

    pub(crate) fn of(
        behaviour: Behaviour,
        kind: Kind,
        target: &str,
        executors: &[&str],
        params: &[&str],
    ) -> Self {
        Self::decided(behaviour, World::new(), (kind, target, executors), params)
    }

    /// A ban of n4, which the agents of n1 and n2 execute.
    pub(crate) fn ban_of_n4() -> Self {
        let ban = (Kind::BanPeer, "member:n4", &["n1", "n2"][..]);
        Self::decided(Behaviour::Works, World::new(), ban, &["ttl-ms 600000"])
    }

    /// The same restart, where coordinator 1 may lie.
    pub(crate) fn with_one_byzantine(behaviour: Behaviour) -> Self {
        let restart = (Kind::Restart, "member:n1", &["n1"][..]);
        Self::decided(behaviour, World::tolerating_one_fault(), restart, &[])
    }

    pub(crate) fn decided(
        behaviour: Behaviour,
        mut world: World,
        (kind, target, executors): (Kind, &str, &[&str]),
        params: &[&str],
    ) -> Self {
        let directory = tempfile::tempdir().expect("directory");
        let proposal = world.proposal(kind, target, executors, params);
        let index = world.decide(&proposal, None);
        let stand_in = StandIn::default();
        let stage = Stage::new(directory.path(), &world, behaviour, Arc::new(stand_in.clone()));
        Self { directory, world, stand_in, stage, index }
    }

    /// That n1 survives and everybody else is fenced is decided, and may be started.
    pub(crate) fn declared(behaviour: Behaviour) -> Self {
        let directory = tempfile::tempdir().expect("directory");
        let mut world = World::new();
        let index = world.declare_dead("n1");
        let stand_in = StandIn::default();
        let stage = Stage::new(directory.path(), &world, behaviour, Arc::new(stand_in.clone()));
        let mut behaviour = Self { directory, world, stand_in, stage, index };
        behaviour.at(Span::from_secs(700));
        behaviour
    }

    pub(crate) async fn execute(&self) -> Settled {
        let bytes = self.world.certificate(self.index);
        self.stage.executor.carry_out(&bytes).await.expect("no halt")
    }

    pub(crate) async fn phase(&self, number: u64) -> Option<Phase> {
        let cluster = CLUSTER.parse().expect("a cluster");
        let journal = &self.stage.executor.journal;
        let asked =
            journal.with(move |journal| journal.entry(&cluster, token(number)).map(|e| e.phase));
        asked.await.expect("the journal")
    }

    /// The log as it is now becomes what the agent believes, and its time the agent's.
    pub(crate) fn believe(&mut self) {
        let now = self.world.now;
        self.stage.executor.clock = Clock::new(move || now);
        self.learn();
    }

    /// The same, without its time: also while the agent is at work.
    pub(crate) fn learn(&self) {
        self.stage.view.send_replace(self.world.trust().view());
    }

    /// What the target does from now on; what was done to it stays.
    pub(crate) fn plays(&mut self, behaviour: Behaviour) {
        self.stage.target.behaviour = behaviour;
        let target = Arc::new(self.stage.target.clone());
        self.stage.executor.adapters = Adapters::none().with(target);
    }

    /// Runs up to `started` and is cut off there, as by a crash.
    pub(crate) async fn cut_off_after_start(&mut self) {
        let was = self.stage.target.behaviour;
        self.plays(Behaviour::Hangs);
        let sign = self.stage.target.sign_of_hanging();
        tokio::select! {
            settled = self.execute() => panic!("it does not hang: {settled:?}"),
            () = until_true("the start", Duration::from_secs(30), || sign.exists()) => {}
        }
        fs::remove_file(sign).expect("remove");
        self.plays(was);
    }

    /// It is done, and then the agent starts anew on a disk from before, which does not know of it.
    pub(crate) async fn forgotten(self) -> Self {
        let path = self.directory.path().join("journal.redb");
        let yesterday = fs::read(&path).expect("a copy of the disk");
        assert_eq!(outcome(self.execute().await), (Answer::Applied, Effect::Effective));
        self.restarted_on(Some(yesterday))
    }

    /// The agent starts anew on the same disk.
    pub(crate) fn restarted(self) -> Self {
        self.restarted_on(None)
    }

    /// The agent starts anew, on that disk if it is given one.
    pub(crate) fn restarted_on(self, journal: Option<Vec<u8>>) -> Self {
        let Self { directory, world, stand_in, stage, index } = self;
        let behaviour = stage.target.behaviour;
        stage.close();
        if let Some(journal) = journal {
            fs::write(directory.path().join("journal.redb"), journal).expect("restore");
        }
        let stage = Stage::new(directory.path(), &world, behaviour, Arc::new(stand_in.clone()));
        Self { directory, world, stand_in, stage, index }
    }

    /// The machine re-issues the action after `number`; its claims on earlier numbers stand.
    pub(crate) async fn reissued(&mut self, number: u64) {
        self.index = self.world.reissue(number);
        self.stand_in.0.lock().await.before.push(number);
        self.believe();
    }

    /// The signed report of a decision, as the journal holds it.
    pub(crate) async fn report(&self, number: u64) -> Signed<Report> {
        let cluster = CLUSTER.parse().expect("a cluster");
        let entry = self.stage.executor.journal.with(move |journal| {
            journal.entry(&cluster, token(number)).and_then(|entry| entry.report.clone())
        });
        let report = entry.await.expect("the journal").expect("a report");
        Signed::parse(&report.note).expect("a signed report")
    }

    pub(crate) fn at(&mut self, span: Span) {
        self.world.advance(span);
        self.believe();
    }
}

pub(crate) fn outcome(settled: Settled) -> (Answer, Effect) {
    match settled {
        Settled::Reported(outcome) => (outcome.answer, outcome.effect),
        other @ (Settled::Waits(_)
        | Settled::Disbelieved(_)
        | Settled::NotTaken(_)
        | Settled::Fenced(_)
        | Settled::Abandoned
        | Settled::Known(_)
        | Settled::RolledBack(_)) => panic!("no report: {other:?}"),
    }
}
