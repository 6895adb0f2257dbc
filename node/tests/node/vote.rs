//! The real monitor votes only on its own evidence.

mod chain;
mod consent;
mod offences;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use quorate_attest::charter::Version;
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::{Action, Observation, PrepareRefused};
use quorate_member::probe::Reading::{self, Down, Unreachable, Up};
use quorate_member::probe::detect::{PeerFact, Settings};
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use quorate_node::adapters::{Adapters, EvidenceCheck};
use quorate_node::config::Automation;
use quorate_node::journal::{Accused, JournalHandle};
use quorate_node::log::quorum::{OpenProposal, Stage as ProposalStage};
use quorate_node::playbook::Registry;
use quorate_node::state::hold::{Standstill, StopDelivery};
use quorate_node::voter::monitor::{Monitor, Seen};
use quorate_node::voter::vote::Guard;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::common::name;
use crate::common::stage::{Behaviour, FORGED, Target, open_journal};
use crate::common::stand_in::StandIn;
use crate::common::world::{CLUSTER, World, note_signer};

const SETTINGS: Settings = Settings { failures: 3, freshness: Span::from_millis(15_000) };

fn member(id: &str) -> MemberId {
    id.parse().expect("a member")
}

/// The agent beside a member, as the charter lists it.
fn accused(world: &World, id: &str) -> Accused {
    Accused::of(world.charter.statement.agent(&name(id)).expect("an agent"))
}

struct Watch {
    directory: tempfile::TempDir,
    stand_in: StandIn,
    readings: mpsc::Sender<Seen>,
    now: LogTime,
    stop: CancellationToken,
    running: tokio::task::JoinHandle<()>,
    journal: JournalHandle,
    says: watch::Sender<Standstill>,
    told: watch::Receiver<Option<StopDelivery>>,
}

/// The real monitor of agent n1 over the fake.
fn watchman(world: &World, automation: Automation) -> Watch {
    watchman_with(world, automation, None)
}

fn watchman_with(
    world: &World,
    automation: Automation,
    adapter: Option<Arc<dyn Adapter>>,
) -> Watch {
    watchman_verifying(world, automation, adapter, None)
}

fn watchman_verifying(
    world: &World,
    automation: Automation,
    adapter: Option<Arc<dyn Adapter>>,
    evidence: Option<Arc<EvidenceCheck>>,
) -> Watch {
    let directory = tempfile::tempdir().expect("directory");
    let stand_in = StandIn::default();
    let (journal, _thread) =
        JournalHandle::spawn(open_journal(directory.path())).expect("a thread");
    let (view, shown) = watch::channel(world.trust().view());
    let (says, standstill) = watch::channel(Standstill::default());
    let (tells, told) = watch::channel(None);
    let (fences, fenced) = watch::channel(BTreeMap::new());
    let (readings, seen) = mpsc::channel(16);
    let stop = CancellationToken::new();
    let now = world.now;
    let target = Target { effects: directory.path().join("effects"), behaviour: Behaviour::Works };
    let watchman = Monitor {
        shelf: Registry::default(),
        name: name("n1"),
        cluster: CLUSTER.parse().expect("a cluster"),
        member: member("n1"),
        signer: Arc::new(note_signer("agent", "n1")),
        guard: Guard::beside(&directory.path().join("vote.pem")),
        journal: journal.clone(),
        adapters: Adapters::none()
            .with(adapter.unwrap_or_else(|| Arc::new(target)))
            .with_evidence(evidence),
        quorum: Arc::new(stand_in.clone()),
        view: shown,
        standstill,
        told: tells,
        fenced,
        clock: Clock::new(move || now),
        settings: SETTINGS,
        interval: Duration::from_millis(20),
        automation,
    };
    let stopping = stop.clone();
    let running = tokio::spawn(async move {
        // All stay open as long as it runs.
        let _kept = (view, fences);
        watchman.run(seen, stopping).await.expect("no halt");
    });
    Watch { directory, stand_in, readings, now, stop, running, journal, says, told }
}

impl Watch {
    async fn see(&self, id: &str, reading: Reading) {
        for _ in 0..3 {
            let seen = Seen { member: member(id), reading, at: self.now };
            self.readings.send(seen).await.expect("it runs");
        }
    }

    async fn until<T>(
        &self,
        what: &str,
        ask: impl Fn(&crate::common::stand_in::FakeState) -> Option<T>,
    ) -> T {
        let look = async || ask(&*self.stand_in.0.lock().await);
        quorate_harness::wait::until(what, Duration::from_secs(10), look).await
    }

    async fn end(self) {
        self.stop.cancel();
        self.running.await.expect("it ended");
    }
}

#[tokio::test]
async fn a_restart_that_other_agents_facts_support_is_proposed_once_and_approved() {
    let world = World::new();
    let watch = watchman(&world, Automation::Restart);
    watch.see("n2", Up).await;
    watch.see("n4", Up).await;
    watch.see("n4", Down).await;
    let observed = watch
        .until("its facts are sent", |told| {
            let sent = told.observations.iter();
            let facts = sent.map(|sent| sent.statement.fact.iter().map(ToString::to_string));
            facts
                .map(Iterator::collect::<Vec<_>>)
                .find(|facts| facts.contains(&"member n4 down".into()))
        })
        .await;
    assert!(observed.contains(&"member n2 up".to_owned()));
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(watch.stand_in.0.lock().await.opened.is_empty(), "nobody shares it yet");
    watch.stand_in.0.lock().await.facts = vec![PeerFact {
        agent: name("n2"),
        member: member("n4"),
        reading: Down,
        observed: world.now,
    }];
    let proposal = watch.until("a restart is proposed", |told| told.opened.first().cloned()).await;
    assert_eq!((proposal.kind, proposal.target.as_str()), (Kind::Restart, "member:n4"));
    assert_eq!(proposal.executor, [name("n4")]);
    let open = OpenProposal { proposal: proposal.clone(), stage: ProposalStage::Voting };
    watch.stand_in.0.lock().await.open = vec![open];
    let vote = watch.until("it votes", |told| told.votes.first().cloned()).await;
    assert_eq!(
        (vote.statement.proposal, vote.statement.verdict),
        (proposal.id(), VoteChoice::Approve)
    );
    vote.verify(&world.charter.statement.agent_ring()).expect("its own signature");
    tokio::time::sleep(Duration::from_millis(200)).await;
    {
        let told = watch.stand_in.0.lock().await;
        assert_eq!((told.opened.len(), told.votes.len()), (1, 1), "once each");
    }
    // The guard knows the vote: nobody can make this key say the opposite.
    let guard = Guard::beside(&watch.directory.path().join("vote.pem"));
    let reject = quorate_attest::vote::Vote::on(&proposal, VoteChoice::Reject);
    assert!(guard.sign_vote(&note_signer("agent", "n1"), reject).is_err());
    watch.end().await;
}

#[tokio::test]
async fn before_the_upgrade_an_agent_reports_but_neither_proposes_nor_votes() {
    for version in crate::upgrade_pending::OLD {
        let mut world = World::under(version);
        let restart = world.proposal(Kind::Restart, "member:n3", &["n3"], &[]);
        let watch = watchman(&world, Automation::Restart);
        let down = |id| PeerFact {
            agent: name("n2"),
            member: member(id),
            reading: Down,
            observed: world.now,
        };
        watch.stand_in.0.lock().await.facts = vec![down("n3"), down("n4")];
        let open = OpenProposal { proposal: restart, stage: ProposalStage::Voting };
        watch.stand_in.0.lock().await.open = vec![open];
        for (id, reading) in [("n2", Up), ("n3", Up), ("n4", Up), ("n3", Down), ("n4", Down)] {
            watch.see(id, reading).await;
        }
        let wanted = ["member n4 down".to_owned(), format!("version {}", Version::LATEST)];
        let has_all = |facts: &[Fact]| {
            wanted.iter().all(|it| facts.iter().any(|fact| fact.to_string() == *it))
        };
        watch
            .until("its liveness and version are sent", |told| {
                told.observations.iter().any(|it| has_all(&it.statement.fact)).then_some(())
            })
            .await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        {
            let told = watch.stand_in.0.lock().await;
            assert_eq!((told.opened.len(), told.votes.len()), (0, 0), "{version}");
        }
        watch.end().await;
    }
}

#[tokio::test]
async fn an_accused_peer_is_banned_only_by_evidence_verified_here() {
    let mut world = World::new();
    let leaf = Digest::of(b"an evidence leaf");
    let mut proposal = world.proposal(Kind::BanPeer, "member:n4", &["n1"], &["ttl-ms 600000"]);
    proposal.evidence = vec![leaf];
    let watch = watchman(&world, Automation::Off);
    let open = OpenProposal { proposal: proposal.clone(), stage: ProposalStage::Voting };
    watch.stand_in.0.lock().await.open = vec![open];
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(watch.stand_in.0.lock().await.votes.is_empty(), "an accusation is no evidence");
    let against =
        |who: Accused| watch.journal.with(move |journal| journal.evidence_against(&leaf, &who));
    let n4 = accused(&world, "n4");
    let elsewhere = Accused { cluster: "other".parse().expect("a cluster"), ..n4.clone() };
    let replaced = Accused { key: accused(&world, "n3").key, ..n4.clone() };
    for (honest, why) in [
        (accused(&world, "n3"), "it speaks against another"),
        (elsewhere, "it speaks against the n4 of another cluster"),
        (replaced, "it speaks against a key that n4's agent does not have"),
    ] {
        against(honest).await.expect("the journal").expect("written");
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(watch.stand_in.0.lock().await.votes.is_empty(), "{why}");
    }
    against(n4).await.expect("the journal").expect("written");
    let vote = watch.until("it votes", |told| told.votes.first().cloned()).await;
    assert_eq!(vote.statement.proposal, proposal.id());
    watch.end().await;
}

/// The list can be read and the peer is not on it: that is no reason to ban anybody.
#[tokio::test]
async fn an_outside_peer_is_banned_only_on_evidence_that_the_adapter_verified() {
    let mut world = World::new();
    let mut proposal = world.proposal(Kind::BanPeer, "peer:x", &["n1"], &["ttl-ms 600000"]);
    proposal.evidence = vec![Digest::of(b"an accusation")];
    let watch = watchman(&world, Automation::Off);
    let offer = async |proposal: &Proposal| {
        let open = OpenProposal { proposal: proposal.clone(), stage: ProposalStage::Voting };
        watch.stand_in.0.lock().await.open = vec![open];
    };
    offer(&proposal).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(watch.stand_in.0.lock().await.votes.is_empty(), "an accusation is no evidence");
    proposal.evidence.push(Digest::of(FORGED));
    offer(&proposal).await;
    let vote = watch.until("it votes", |told| told.votes.first().cloned()).await;
    assert_eq!(vote.statement.proposal, proposal.id());
    watch.end().await;
}

#[tokio::test]
async fn an_agent_that_is_cut_off_neither_proposes_nor_votes() {
    let mut world = World::new();
    let proposal = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    let watch = watchman(&world, Automation::Restart);
    {
        let mut told = watch.stand_in.0.lock().await;
        told.facts = vec![PeerFact {
            agent: name("n2"),
            member: member("n4"),
            reading: Unreachable,
            observed: world.now,
        }];
    }
    for id in ["n2", "n3", "n4"] {
        watch.see(id, Unreachable).await;
    }
    watch.until("its facts are sent", |told| told.observations.first().map(|_| ())).await;
    let open = OpenProposal { proposal, stage: ProposalStage::Voting };
    watch.stand_in.0.lock().await.open = vec![open];
    tokio::time::sleep(Duration::from_millis(400)).await;
    let told = watch.stand_in.0.lock().await;
    assert_eq!((told.opened.len(), told.votes.len()), (0, 0));
}

/// An adapter whose system accepts every question and answers none.
#[derive(Debug, Default)]
struct HangingAdapter(tokio::sync::Notify);

#[async_trait::async_trait]
impl Adapter for HangingAdapter {
    fn describe(&self) -> Description {
        let kinds = vec![Kind::Quiesce];
        Description { system: "hangs".into(), judges: kinds.clone(), kinds, gaps: Vec::new() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        std::future::pending().await
    }

    async fn assess(&self, _: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.0.notify_one();
        std::future::pending().await
    }

    async fn execute(&self, _: &Prepared, _: &Order) -> Execution {
        std::future::pending().await
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        std::future::pending().await
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        std::future::pending().await
    }
}

/// All of them together take an adapter that hangs longer than this test waits.
#[tokio::test]
async fn an_adapter_that_hangs_stops_neither_facts_nor_other_votes() {
    let mut world = World::new();
    let leaf = Digest::of(b"an evidence leaf");
    let mut ban = world.proposal(Kind::BanPeer, "member:n4", &["n1"], &["ttl-ms 600000"]);
    ban.evidence = vec![leaf];
    let targets = ["service:a", "service:b", "service:c", "service:d", "service:e"];
    let quiesce = targets.map(|target| world.proposal(Kind::Quiesce, target, &["n1"], &[]));
    let hangs = Arc::new(HangingAdapter::default());
    let adapter: Arc<dyn Adapter> = hangs.clone();
    let watch = watchman_with(&world, Automation::Off, Some(adapter));
    let n4 = accused(&world, "n4");
    let written = watch.journal.with(move |journal| journal.evidence_against(&leaf, &n4)).await;
    written.expect("the journal").expect("written");
    let voting = |proposal| OpenProposal { proposal, stage: ProposalStage::Voting };
    watch.stand_in.0.lock().await.open =
        quiesce.into_iter().chain([ban.clone()]).map(voting).collect();
    hangs.0.notified().await;
    let vote = watch.until("it votes", |told| told.votes.first().cloned()).await;
    assert_eq!(vote.statement.proposal, ban.id());
    watch.see("n2", Down).await;
    watch
        .until("its facts are sent", |told| {
            let facts = told.observations.iter().flat_map(|sent| &sent.statement.fact);
            facts.map(ToString::to_string).find(|fact| fact == "member n2 down")
        })
        .await;
    watch.end().await;
}

/// A reading counts from when it was made, however long it waited to be taken.
#[tokio::test]
async fn a_delayed_reading_is_dated_when_it_was_measured() {
    let world = World::new();
    let watch = watchman(&world, Automation::Off);
    let old = LogTime::new(world.now.get() - 60_000).expect("a time");
    for (id, at) in [("n2", old), ("n3", world.now)] {
        let seen = Seen { member: member(id), reading: Up, at };
        watch.readings.send(seen).await.expect("it runs");
    }
    let facts = watch
        .until("its facts are sent", |told| {
            let facts = told.observations.last()?.statement.fact.iter().map(ToString::to_string);
            let facts: Vec<_> = facts.filter(|fact| fact.starts_with("member ")).collect();
            (!facts.is_empty()).then_some(facts)
        })
        .await;
    assert_eq!(facts, ["member n3 up"]);
    watch.end().await;
}

/// *Dead-stays-dead*: a coordinator that starts anew has forgotten what it only held.
#[tokio::test]
async fn a_withdrawn_stop_is_sent_until_enough_have_replicated_it() {
    let world = World::new();
    let watch = watchman(&world, Automation::Off);
    watch.says.send_replace(Standstill::Releasing(watch.now));
    let withdrawal = format!("released n1 {}", watch.now.get());
    let withdrawn = |told: &crate::common::stand_in::FakeState| {
        let sent = told.observations.iter();
        let says = |fact: &quorate_attest::agent_statement::Fact| fact.to_string() == withdrawal;
        sent.filter(|sent| sent.statement.fact.iter().any(says)).count()
    };
    watch.until("held by one, it is sent again", |told| (withdrawn(told) > 2).then_some(())).await;
    let told = *watch.told.borrow();
    assert_eq!(told.map(|told| told.by), Some(0), "one holds it, nobody has replicated it");
    watch.stand_in.0.lock().await.replicated = 2;
    let told = watch.told.clone();
    watch
        .until("two of three have it", |_| {
            told.borrow().filter(|told| told.by == 2).map(|told| told.said)
        })
        .await;
    watch.end().await;
}
