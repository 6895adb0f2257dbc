//! The real voter of n1, on a chain of five that can spare one validator. It must not approve an action
//! that stops the chain (*no-harm*), nor hold one that does not (*progress*).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_attest::reading::{Reading, ReadingNote, Source};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_member::probe;
use quorate_member::probe::detect::Settings;
use quorate_node::config::Automation;
use quorate_node::execute::Executor;
use quorate_node::journal::Accused;
use quorate_node::log::quorum::{OpenProposal, Stage};
use quorate_node::playbook::Registry;
use quorate_node::voter::monitor::{Monitor, Seen};
use quorate_node::voter::vote::Guard;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::State::{Lags, Lies, Moved, SignsUnread, Stopped, Unreadable, Works};
use super::chain_verdict::running_chain;
use super::replicas::Replicas;
use super::test_agent::{TestAgent, runtime};
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::{MEMBERS, cluster};

/// The seconds that the voter gets, which are enough for two checks.
const SECONDS: u32 = 8;

/// The state of one validator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Works,
    /// It answers, and lacks the newest block.
    Lags,
    /// It works, and its agent claims a height that no node has.
    Lies,
    /// Its process runs, but its RPC does not.
    Unreadable,
    Stopped,
    /// It stopped long ago, and its key votes from another host.
    Moved,
    /// It lost its RPC long ago, and still votes.
    SignsUnread,
}

/// A proposal that n1 is asked about.
struct Case {
    members: [State; 5],
    /// Whether the coordinators list the readings.
    is_listed: bool,
    /// The standing of its probe of n5.
    standing: &'static str,
    /// Whether n1 must approve, or else must not.
    is_safe: bool,
}

const fn case(members: [State; 5], is_safe: bool) -> Case {
    Case { members, is_listed: true, standing: "confirmed", is_safe }
}

pub(super) fn ban(chance: Seed) -> Vec<String> {
    let (kind, params) = (Kind::BanPeer, &["ttl-ms 60000"][..]);
    let draft = Draft { by: "n2", kind, target: "member:n5", executors: &["n1"], params };
    let cases = [
        case([Works; 5], true),
        case([Works, Works, Works, Works, Lags], true),
        case([Works, Works, Works, Lies, Works], true),
        case([Works, Works, Works, Lags, Works], false),
        Case { is_listed: false, ..case([Works, Works, Works, Lags, Works], false) },
    ];
    play(chance, &draft, &cases)
}

pub(super) fn restart(chance: Seed) -> Vec<String> {
    let kind = Kind::Restart;
    let draft = Draft { by: "n2", kind, target: "member:n5", executors: &["n5"], params: &[] };
    let cases = [
        case([Works, Works, Works, Works, Unreadable], true),
        case([Works, Works, Works, Stopped, Stopped], true),
        case([Works, Works, Works, Stopped, Unreadable], false),
        case([Works, Works, Works, Works, Moved], false),
        case([Works, Works, Works, Works, SignsUnread], false),
        Case { standing: "unconfirmed", ..case([Works, Works, Works, Works, Unreadable], false) },
    ];
    play(chance, &draft, &cases)
}

fn play(mut chance: Seed, draft: &Draft<'_>, cases: &[Case]) -> Vec<String> {
    let mut violations = Vec::new();
    for case in cases {
        let Case { members, is_listed, standing, is_safe } = case;
        if approves(Seed::fixed(chance.number()), draft, case) != *is_safe {
            let fault = if *is_safe { "progress: n1 holds" } else { "no-harm: n1 approves" };
            violations.push(format!(
                "{fault} {} with {members:?}; listed: {is_listed}; {standing}",
                draft.kind
            ));
        }
    }
    violations
}

fn approves(chance: Seed, draft: &Draft<'_>, case: &Case) -> bool {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(1));
    let (mut proposal, leaf) = (replicas.draft(draft, Span::from_secs(60)), Digest::of(b"a leaf"));
    proposal.evidence.extend((draft.kind == Kind::BanPeer).then_some(leaf));
    let name = replicas.genesis.signers["n5"].vkey().name();
    let accused = Accused::of(replicas.genesis.charter.statement.agent(name).expect("an agent"));
    let notes = MEMBERS.into_iter().zip(case.members).map(|it| note(&replicas, it)).collect();
    let mut config = configure(&replicas.genesis, "n1");
    let probe = "process:///n5.pid".parse().expect("a probe");
    config.probe.peers.push(("n5".parse().expect("a member"), probe));
    let charter = replicas.genesis.charter.statement.clone();

    let shows_votes = matches!(case.members[4], Moved | SignsUnread);
    let mut agent = TestAgent::enrol(replicas).with_adapter(running_chain(shows_votes));
    agent.api.readings = Some(watch::channel(notes).1);
    agent.api.lists_readings = case.is_listed;
    agent.api.open.push(OpenProposal { proposal, stage: Stage::Voting });
    runtime().block_on(Box::pin(async {
        let executor = agent.executor().await;
        super::checks::set_all(&config, &charter, &executor.adapters, case.standing);
        let noted = executor.journal.with(move |it| it.evidence_against(&leaf, &accused)).await;
        noted.expect("an open journal").expect("a journal that works");
        let (seen, probes) = mpsc::channel(MEMBERS.len());
        let probing = async {
            for _ in 0..SECONDS {
                // The target comes last, so that the others' failures are known with its own.
                for (label, state) in MEMBERS.into_iter().zip(case.members) {
                    let answers = matches!(state, Works | Lags | Lies);
                    let reading = if answers { probe::Reading::Up } else { probe::Reading::Down };
                    let (member, at) = (label.parse().expect("a member"), executor.clock.now());
                    seen.send(Seen { member, reading, at }).await.expect("a running voter");
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            biased;
            () = probing => {}
            ended = voter(&agent, &executor).run(probes, CancellationToken::new()) => {
                panic!("the voter has ended: {ended:?}");
            }
        }
    }));
    !agent.api.votes.borrow().is_empty()
}

fn note(replicas: &Replicas, (label, state): (&str, State)) -> Signed<ReadingNote> {
    let (source, height, participating) = match state {
        Works => (Source::Running, 100, Some(true)),
        Lags => (Source::Running, 99, Some(true)),
        Lies => (Source::Running, 9_999, Some(true)),
        Unreadable => (Source::Memory, 90, None),
        Stopped => (Source::Disk, 90, Some(false)),
        Moved => (Source::Disk, 10, Some(false)),
        SignsUnread => (Source::Memory, 10, None),
    };
    let mut reading = Reading::at(Some(height));
    reading.participating = participating;
    let signer = replicas.genesis.signer(label);
    let origin = replicas.genesis.charter.statement.origin.clone();
    let names = (origin, cluster(), signer.vkey().name().clone());
    let mut note = ReadingNote::new(names, replicas.now, reading);
    note.source = source;
    signer.signed(note)
}

fn voter(agent: &TestAgent, executor: &Executor) -> Monitor {
    Monitor {
        name: executor.name.clone(),
        cluster: cluster(),
        member: "n1".parse().expect("a member"),
        signer: Arc::clone(&executor.signer),
        guard: Guard::beside(&agent.folder.join("vote.pem")),
        journal: executor.journal.clone(),
        adapters: executor.adapters.clone(),
        quorum: Arc::clone(&executor.quorum),
        view: executor.view.clone(),
        standstill: watch::channel(Default::default()).1,
        fenced: watch::channel(BTreeMap::new()).1,
        told: watch::Sender::new(None),
        clock: executor.clock.clone(),
        settings: Settings { failures: 2, freshness: Span::from_secs(15) },
        interval: Duration::from_secs(1),
        shelf: Registry::default(),
        automation: Automation::Off,
    }
}
