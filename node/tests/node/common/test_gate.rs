//! One member's gate and its agent's gatekeeper, over a real socket and journal. The test sets the agent's verified
//! state.

use std::fs;
use std::path::PathBuf;

use quorate_attest::id::KeyName;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::{FencingToken, LeafIndex};
use quorate_member::host::clock::Clock;
use quorate_node::action::{Carried, Permits};
use quorate_node::config::Config;
use quorate_node::gate::{Allowed, Gate, Gatekeeper, GatekeeperContext, Means, Refusal, Who};
use quorate_node::journal::{Entry, Journal, JournalHalt, JournalHandle, Owner};
use quorate_node::log::trust::View;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::PROCESS;
use super::world::{CLUSTER, World};

/// A member's agent and its gate.
#[derive(Debug)]
pub(crate) struct TestGate {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) member: String,
    pub(crate) permits: Permits,
    pub(crate) journal: JournalHandle,
    pub(crate) view: watch::Sender<View>,
    pub(crate) now: LogTime,
    stop: CancellationToken,
    running: Option<JoinHandle<Result<(), JournalHalt>>>,
}

pub(crate) fn who(member: &str) -> Who {
    let agent: KeyName = super::name(member);
    let cluster = CLUSTER.parse().expect("a cluster");
    Who { cluster, member: member.parse().expect("a member"), agent }
}

/// The agent's configuration beside `member`, with the words of its table `[gate]`.
pub(crate) fn config_text(member: &str, gate: &str) -> String {
    format!(
        "name = \"quorate.example/testnet/agent/{member}\"\ncluster = \"{CLUSTER}\"\n\
         member = \"{member}\"\ndata_dir = \"data\"\ncharter = \"charter.leaf\"\n\
         vote_key = \"vote.pem\"\nendpoints = [{{ id = 1, address = \"127.0.0.1:1\" }}]\n\
         [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n[gate]\n{gate}"
    )
}

impl TestGate {
    /// An agent that believes all of `world`, and serves its gate once it has started.
    pub(crate) fn new(world: &World, member: &str, gate: &str) -> Self {
        let directory = tempfile::tempdir().expect("directory");
        let data = directory.path().join("data");
        fs::create_dir(&data).expect("data");
        fs::write(directory.path().join("charter.leaf"), world.charter.to_bytes())
            .expect("charter");
        fs::write(directory.path().join("agent.toml"), config_text(member, gate)).expect("config");
        let owner = Owner::new(super::name(member), CLUSTER.parse().expect("a cluster"));
        let journal = Journal::create(&data.join("journal.redb"), &owner, super::instance());
        let (journal, _thread) =
            JournalHandle::spawn(journal.expect("a journal")).expect("a thread");
        let (view, _) = watch::channel(world.trust().view());
        Self {
            directory,
            member: member.to_owned(),
            permits: Permits::default(),
            journal,
            view,
            now: world.now,
            stop: CancellationToken::new(),
            running: None,
        }
    }

    /// The same, serving, with the newest of `world` in its state.
    pub(crate) async fn open(world: &World, member: &str, gate: &str) -> Self {
        let mut test_gate = Self::new(world, member, gate);
        test_gate.serve();
        test_gate.learn(world).await;
        test_gate
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub(crate) fn clock(&self) -> Clock {
        let now = self.now;
        Clock::new(move || now)
    }

    pub(crate) fn serve(&mut self) {
        let desk = GatekeeperContext {
            who: who(&self.member),
            journal: self.journal.clone(),
            permits: self.permits.clone(),
            clock: self.clock(),
        };
        let keeper = Gatekeeper::bind(desk, self.data(), self.view.subscribe()).expect("a socket");
        self.stop = CancellationToken::new();
        self.running = Some(tokio::spawn(keeper.run(self.stop.clone())));
    }

    /// The agent ends; what it wrote stays.
    pub(crate) async fn close(&mut self) {
        self.stop.cancel();
        if let Some(running) = self.running.take() {
            running.await.expect("the gatekeeper").expect("no halt");
        }
    }

    /// The agent believes the log as it is now, and the machine's clock is the log's.
    pub(crate) async fn learn(&mut self, world: &World) {
        self.view.send_replace(world.trust().view());
        self.now = world.now;
        // An answer comes after everything that is believed was written.
        let _answered = self.decide(GateMode::Ordinary).await;
    }

    /// What the gate decides now.
    pub(crate) async fn decide(&self, ask: GateMode) -> Result<Allowed, Refusal> {
        let config = Config::load(&self.directory.path().join("agent.toml")).expect("a config");
        let gate = Gate::of(&config, self.clock()).expect("a gate");
        let decided = tokio::task::spawn_blocking(move || {
            gate.decide(match ask {
                GateMode::Ordinary => Means::Ordinary,
                GateMode::Alone => Means::Alone { program: "true".as_ref() },
                GateMode::Nothing => Means::Alone { program: "no-such-program".as_ref() },
            })
        });
        decided.await.expect("the gate")
    }

    /// The journal of an agent that has just fsynced `started` of the decision at `index`.
    pub(crate) async fn started(&self, world: &World, index: LeafIndex) -> FencingToken {
        let (decision, hash) = decision_at(world, index);
        let entry = Entry {
            token: decision.token(),
            proposal: decision.proposal.id(),
            leaf: hash,
            ..super::entry(1, "declared")
        };
        let (cluster, token, now) = (entry.cluster.clone(), entry.token, self.now);
        let started = self.journal.with(move |journal| {
            journal.accept(entry)?;
            journal.ready(&cluster, token, None, PROCESS)?;
            journal.start(&cluster, token, now, None, None)
        });
        started.await.expect("the journal").expect("started");
        token
    }

    /// What an executor arms after that.
    pub(crate) fn carried(&self, world: &World, index: LeafIndex) -> Carried {
        let (decision, _) = decision_at(world, index);
        Carried {
            cluster: decision.cluster.clone(),
            token: decision.token(),
            certificate: world.certificate(index),
        }
    }
}

/// With which means the gate is asked.
#[derive(Debug, Clone, Copy)]
pub(crate) enum GateMode {
    /// No way to start alone.
    Ordinary,
    /// A program, and arguments to start alone.
    Alone,
    /// Arguments to start alone, and no such program.
    Nothing,
}

pub(crate) fn decision_at(
    world: &World,
    index: LeafIndex,
) -> (Decision, quorate_attest::merkle::Hash) {
    let bytes = &world.leaves[usize::try_from(index.get()).expect("small")];
    let Leaf::Decision(decision) = Leaf::parse(bytes).expect("a leaf") else {
        panic!("leaf {index} is a decision")
    };
    (decision, quorate_attest::merkle::leaf_hash(bytes))
}

/// A declaration that names `survivor`, at a time at which it may start.
pub(crate) fn declared(survivor: &str, executor: &str) -> (World, LeafIndex) {
    let mut world = World::new();
    let index = world.declare(survivor, executor, &[]);
    wait_out(&mut world, index);
    (world, index)
}

/// Time passes until a declaration may start: every gate that has not seen it has become stale, and
/// twice the skew is over.
pub(crate) fn wait_out(world: &mut World, index: LeafIndex) {
    let not_before = decision_at(world, index).0.not_before;
    world.now = not_before.saturating_add(Span::from_millis(2_001));
}
