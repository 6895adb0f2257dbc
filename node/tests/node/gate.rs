//! The gate in front of a member: who may start, who never, and what is refused when nobody can
//! know (*dead-stays-dead*). Starts alone are in `gate_alone.rs`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use quorate_attest::charter::{Charter, Gate as Fails};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_member::host::Boot;
use quorate_node::gate::{GateState, NotKnown, Refusal, Start};
use quorate_node::log::trust::{Anchor, Trust, TrustRefused};

use crate::common::test_gate::{GateMode, TestGate};
use crate::common::world::{World, note_signer};

const MAX_AGE: Span = Span::from_secs(600);

fn amend_gates(world: &mut World, fails: Fails) -> Signed<Charter> {
    let mut charter = world.history.charter().clone();
    charter.epoch = charter.epoch.next().expect("an epoch");
    charter.previous = Some(world.history.charter_id());
    for cluster in &mut charter.cluster {
        cluster.gate = fails;
    }
    let operators = ["ana", "ben", "chen"].map(|id| note_signer("operator", id));
    let lines = operators.iter().map(|operator| operator.sign(&charter)).collect();
    let signed = Signed::new(charter, lines);
    world.append(&Leaf::Charter(signed.clone()));
    signed
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_starts_with_its_agent_and_without_it() {
    let world = World::new();
    let mut gate = TestGate::open(&world, "n1", "").await;
    let allowed = gate.decide(GateMode::Alone).await.expect("it may start");
    assert_eq!((allowed.start, allowed.warnings.len()), (Start::Ordinary, 0));
    let mode = |name: &str| {
        let found = fs::metadata(gate.data().join(name)).expect("a file");
        found.permissions().mode() & 0o777
    };
    assert_eq!((mode("gate.sock"), mode("gate.state")), (0o600, 0o600));
    gate.close().await;
    assert!(!gate.data().join("gate.sock").exists());
    let allowed = gate.decide(GateMode::Alone).await.expect("it may start");
    assert_eq!(allowed.start, Start::Ordinary);
    assert!(allowed.warnings[0].starts_with("no agent answered"), "{:?}", allowed.warnings);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_without_a_valid_state_is_closed() {
    let world = World::new();
    let gate = TestGate::new(&world, "n1", "");
    let unknown = |decided: Result<_, Refusal>| match decided {
        Err(Refusal::NothingKnown { source, .. }) => source,
        other => panic!("it is closed: {other:?}"),
    };
    assert!(matches!(unknown(gate.decide(GateMode::Ordinary).await), NotKnown::Missing { .. }));
    let path = GateState::path(&gate.data());
    for garbage in [&b""[..], b"\n", b"quorate-gate-state/v1\n", &[0xff; 4_096]] {
        fs::write(&path, garbage).expect("write");
        assert!(matches!(unknown(gate.decide(GateMode::Ordinary).await), NotKnown::Damaged { .. }));
    }
    // Another member's state, and a state with any byte of it changed.
    let other = TestGate::open(&world, "n2", "").await;
    let state = fs::read(GateState::path(&other.data())).expect("a state");
    fs::write(&path, &state).expect("write");
    assert!(matches!(unknown(gate.decide(GateMode::Ordinary).await), NotKnown::Other { .. }));
    let path = GateState::path(&other.data());
    let mut other = other;
    other.close().await;
    for at in (0..state.len()).step_by(state.len() / 40) {
        let mut flipped = state.clone();
        flipped[at] ^= 1;
        fs::write(&path, &flipped).expect("write");
        let _closed = unknown(other.decide(GateMode::Ordinary).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_of_another_log_or_with_too_few_cosignatures_is_refused() {
    let world = World::new();
    let gate = TestGate::open(&world, "n1", "").await;
    let path = GateState::path(&gate.data());
    let who = crate::common::test_gate::who("n1");
    let good = GateState::read(&path, &who.cluster, &who.member).expect("a state");
    let mut gate = gate;
    gate.close().await;
    let mut one = good.clone();
    one.pinned.head = world.head(1, world.now);
    let mut grown = World::new();
    let proposal = grown.proposal(Kind::Restart, "member:n1", &["n1"], &[]);
    grown.decide(&proposal, None);
    let mut other_root = good.clone();
    other_root.pinned.head = grown.head(2, grown.now);
    for forged in [one, other_root] {
        forged.write(&path).expect("write");
        let refused = gate.decide(GateMode::Ordinary).await.expect_err("it is closed");
        assert!(
            matches!(refused, Refusal::NothingKnown { source: NotKnown::Refused { .. }, .. }),
            "{refused}"
        );
    }
    // A head from tomorrow would be fresh for ever.
    let mut tomorrow = good.clone();
    tomorrow.pinned.head = world.head(2, world.now.saturating_add(Span::from_secs(86_400)));
    tomorrow.write(&path).expect("write");
    let refused =
        without_fresh_head(gate.decide(GateMode::Ordinary).await).expect_err("it is closed");
    assert!(
        matches!(refused, Refusal::NothingKnown { source: NotKnown::Future { .. }, .. }),
        "{refused}"
    );
    good.write(&path).expect("write");
    assert!(gate.decide(GateMode::Ordinary).await.is_ok());
}

/// Replaces a refusal that peer statements would lift by the reason why the gate's head does not count.
fn without_fresh_head<T>(decided: Result<T, Refusal>) -> Result<T, Refusal> {
    decided.map_err(|refusal| {
        let Refusal::NoFreshHead { cause, .. } = refusal else { panic!("{refusal}") };
        *cause
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_head_closes_the_gate_unless_the_charter_says_it_fails_open() {
    for fails in [Fails::Closed, Fails::Open] {
        let mut world = World::new();
        if fails == Fails::Open {
            let _amended = amend_gates(&mut world, fails);
        }
        let mut gate = TestGate::open(&world, "n1", "").await;
        gate.now = world.now.saturating_add(MAX_AGE);
        assert!(gate.decide(GateMode::Ordinary).await.is_ok(), "at max-age it is fresh");
        gate.now = gate.now.saturating_add(Span::from_secs(1));
        for agent in ["answers", "is gone"] {
            let decided = gate.decide(GateMode::Ordinary).await;
            match (fails, without_fresh_head(decided)) {
                (Fails::Closed, Err(Refusal::Stale { .. })) => {}
                (Fails::Open, Ok(allowed)) => {
                    assert!(allowed.warnings[0].contains("cosigned at"), "{:?}", allowed.warnings);
                }
                (_, other) => panic!("{fails:?}, the agent {agent}: {other:?}"),
            }
            gate.close().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_behind_does_not_bring_back_a_pinned_charter_that_fails_open() {
    let mut world = World::new();
    let (pinned, yesterday) = (amend_gates(&mut world, Fails::Open), world.now);
    world.advance(Span::from_secs(86_400));
    let decide = async |world: &World| {
        let mut gate = TestGate::open(world, "n2", "").await;
        gate.close().await;
        fs::write(gate.directory.path().join("charter.leaf"), pinned.to_bytes()).expect("a pin");
        gate.now = yesterday;
        gate.decide(GateMode::Ordinary).await
    };
    let allowed = decide(&world).await.expect("it fails open");
    assert!(allowed.as_of.is_some(), "its log was judged");

    let _amended = amend_gates(&mut world, Fails::Closed);
    let refused = without_fresh_head(decide(&world).await).expect_err("it is closed");
    assert!(
        matches!(refused, Refusal::NothingKnown { source: NotKnown::Future { .. }, .. }),
        "{refused}"
    );

    world.declare_dead("n1");
    let refused = decide(&world).await.expect_err("it is dead");
    assert!(matches!(refused, Refusal::DeclaredDead { .. }), "{refused}");
}

/// A machine was off while its member was declared dead, and its clock goes on from where it stood: what it
/// knows looks fresh, and whoever knows better seems to come from the future.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_from_before_a_boot_is_refused_until_coordinators_confirm_it() {
    let world = World::new();
    let mut gate = TestGate::open(&world, "n1", "").await;
    gate.close().await;
    let (path, who) = (GateState::path(&gate.data()), crate::common::test_gate::who("n1"));
    let mut state = GateState::read(&path, &who.cluster, &who.member).expect("a state");
    assert_eq!(state.heard, Boot::current());
    let earlier = borsh::to_vec("an earlier one").expect("a text");
    state.heard = Some(borsh::from_slice(&earlier).expect("a boot"));
    state.write(&path).expect("write");
    let unheard = |decided: Result<_, Refusal>| match without_fresh_head(decided) {
        Err(Refusal::Unheard { .. }) => {}
        other => panic!("it is closed: {other:?}"),
    };
    unheard(gate.decide(GateMode::Ordinary).await);
    // Its agent starts, with what it had written down, and hears one coordinator that slept as long.
    let pinned = world.trust().pinned().expect("a head");
    let mut trust = Trust::resume(Anchor::of(&world.charter), &pinned).expect("it holds");
    gate.view.send_replace(trust.view());
    gate.serve();
    unheard(gate.decide(GateMode::Ordinary).await);
    trust.head(1, &pinned.head, world.now).expect("a head");
    gate.view.send_replace(trust.view());
    unheard(gate.decide(GateMode::Ordinary).await);
    // Whoever knows more is refused, as if it came from the future.
    let mut later = World::new();
    later.advance(Span::from_secs(3_600));
    later.declare_dead("n2");
    let tell = |trust: &mut Trust, now| {
        trust.begin(2);
        trust.head(2, &later.head(2, later.now), now)?;
        for (index, leaf) in later.leaves.iter().enumerate().skip(world.leaves.len()) {
            trust.leaf(2, index as u64, leaf, now)?;
        }
        Ok::<_, TrustRefused>(())
    };
    assert!(matches!(tell(&mut trust, world.now), Err(TrustRefused::Head { .. })));
    gate.view.send_replace(trust.view());
    unheard(gate.decide(GateMode::Ordinary).await);
    // With the clock set it learns what had happened.
    tell(&mut trust, later.now).expect("believed");
    gate.view.send_replace(trust.view());
    gate.now = later.now;
    let dead = gate.decide(GateMode::Ordinary).await.expect_err("it is dead");
    assert!(matches!(dead, Refusal::DeclaredDead { .. }), "{dead}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_starts_after_a_boot_once_enough_coordinators_confirm_the_head() {
    let world = World::new();
    let mut gate = TestGate::new(&world, "n1", "");
    let pinned = world.trust().pinned().expect("a head");
    let mut trust = Trust::resume(Anchor::of(&world.charter), &pinned).expect("it holds");
    gate.view.send_replace(trust.view());
    gate.serve();
    let refused =
        without_fresh_head(gate.decide(GateMode::Ordinary).await).expect_err("it is closed");
    assert!(matches!(refused, Refusal::Unheard { .. }), "{refused}");
    for source in [1, 2] {
        trust.head(source, &pinned.head, world.now).expect("a head");
    }
    gate.view.send_replace(trust.view());
    assert!(gate.decide(GateMode::Ordinary).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_or_fenced_member_never_starts() {
    let mut world = World::new();
    let mut gate = TestGate::open(&world, "n2", "").await;
    world.advance(Span::from_secs(1));
    world.declare_dead("n1");
    let dead = |decided: Result<_, Refusal>| match decided {
        Err(Refusal::DeclaredDead { decision, dead_since, .. }) => {
            assert_eq!((decision.get(), dead_since), (1, Some(crate::common::time(1_000))));
        }
        other => panic!("it is dead: {other:?}"),
    };
    gate.learn(&world).await;
    dead(gate.decide(GateMode::Ordinary).await);
    dead(gate.decide(GateMode::Alone).await);
    gate.close().await;
    dead(gate.decide(GateMode::Ordinary).await);
    // Long after: what is known to be dead is said before what is too old.
    gate.now = gate.now.saturating_add(Span::from_secs(86_400));
    dead(gate.decide(GateMode::Ordinary).await);
    // The survivor starts as ever.
    let survivor = TestGate::open(&world, "n1", "").await;
    assert_eq!(survivor.decide(GateMode::Alone).await.expect("it may").start, Start::Ordinary);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_outside_the_charter_does_not_start() {
    let world = World::new();
    let gate = TestGate::open(&world, "n9", "").await;
    let refused = gate.decide(GateMode::Ordinary).await.expect_err("it is closed");
    assert!(matches!(refused, Refusal::NotMember { .. }), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_contradicts_itself_closes_the_gate() {
    let world = World::new();
    let gate = TestGate::open(&world, "n1", "").await;
    let heads = [world.head(2, world.now), world.head(3, world.now)];
    gate.view.send_replace(world.trust().alarmed(heads).view());
    let refused = gate.decide(GateMode::Ordinary).await.expect_err("it is closed");
    assert!(matches!(refused, Refusal::Alarm { .. }), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_or_silent_gate_clients_block_neither_the_agent_nor_other_gates() {
    let world = World::new();
    let gate = TestGate::open(&world, "n1", "").await;
    let socket = gate.data().join("gate.sock");
    for garbage in [&b"\n"[..], b"{}\n", b"{\"ask\":\"start\"}\n", b"\xff\xfe\n", &[b'x'; 1 << 16]]
    {
        let mut stream = UnixStream::connect(&socket).expect("it listens");
        // It may be hung up on before all of it is written.
        let _written = stream.write_all(garbage);
    }
    let taken = b"{\"ask\":\"take\",\"token\":\"1.1\"}\n";
    let mut stream = UnixStream::connect(&socket).expect("it listens");
    stream.write_all(taken).expect("it reads");
    // More gates than there are places, all silent: the real one still goes by the state at least.
    let silent: Vec<_> =
        (0..32).map(|_| UnixStream::connect(&socket).expect("it listens")).collect();
    assert_eq!(gate.decide(GateMode::Alone).await.expect("it may").start, Start::Ordinary);
    drop(silent);
    let end = std::time::Instant::now() + Duration::from_secs(20);
    while !gate.decide(GateMode::Alone).await.expect("it may").warnings.is_empty() {
        assert!(std::time::Instant::now() < end, "the agent serves again");
    }
}

/// A gate that has asked its question.
fn heard(listener: &UnixListener) -> UnixStream {
    let (stream, _) = listener.accept().expect("a gate");
    let mut question = String::new();
    let mut lines = BufReader::new(stream.try_clone().expect("a handle"));
    lines.read_line(&mut question).expect("it asks");
    assert!(question.contains("start"), "{question}");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_treats_a_hung_or_malformed_agent_as_absent() {
    let world = World::new();
    let mut gate = TestGate::open(&world, "n1", "").await;
    gate.close().await;
    let socket = gate.data().join("gate.sock");
    let flood = [b'x'; 1 << 16];
    let answers: [&'static [u8]; 4] =
        [b"", b"nonsense\n", b"{\"answer\":\"taken\"}\n", b"{\"answer\":\"alone\"}\n"];
    for answer in answers {
        let _gone = fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket).expect("bind");
        let agent = std::thread::spawn(move || {
            let mut stream = heard(&listener);
            let _written = stream.write_all(answer);
            if answer.is_empty() {
                // A fake that hangs with the connection open, until the gate has gone.
                let _ended = std::io::copy(&mut stream, &mut std::io::sink());
            }
        });
        let begun = std::time::Instant::now();
        let allowed = gate.decide(GateMode::Alone).await.expect("it may");
        assert_eq!((allowed.start, allowed.warnings.len()), (Start::Ordinary, 1));
        assert!(begun.elapsed() < Duration::from_secs(20));
        agent.join().expect("the stand-in");
    }
    let _gone = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).expect("bind");
    let agent = std::thread::spawn(move || {
        let mut stream = heard(&listener);
        while stream.write_all(&flood).is_ok() {}
    });
    assert_eq!(gate.decide(GateMode::Alone).await.expect("it may").start, Start::Ordinary);
    agent.join().expect("the stand-in");
    // One that cannot write down what it knows closes the gate.
    let _gone = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).expect("bind");
    let agent = std::thread::spawn(move || {
        let mut stream = heard(&listener);
        stream.write_all(b"{\"answer\":\"failed\",\"why\":\"disk full\"}\n").expect("write");
    });
    let refused = gate.decide(GateMode::Alone).await.expect_err("it is closed");
    assert!(matches!(refused, Refusal::AgentFailed { .. }), "{refused}");
    agent.join().expect("the stand-in");
}
