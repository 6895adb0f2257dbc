//! The survivor's executor when a declaration may skip its wait (rules version 3), and the gate of an
//! agent that has restarted. The power device is a FAKE.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::id::Digest;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::Span;
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::execute::{Settled, judge_still_off};
use quorate_node::gate::Refusal;
use quorate_node::log::trust::{Anchor, Trust};
use tempfile::TempDir;

use crate::common::program::script;
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::test_gate::{GateMode, TestGate, config_text};
use crate::common::world::World;

const STAYS_OFF: &str = "attest:stays-off";
/// An attestation that keeps the wait.
const POWERED_OFF: &str = "attest:powered-off";
/// Just over max-age and twice the skew.
const WAIT: Span = Span::from_secs(605);
/// The exit codes of a fence agent's `status`.
const ON: u8 = 0;
const FAILS: u8 = 1;
const OFF: u8 = 2;

fn power_proof() -> String {
    format!("proof:{}", Digest::of(b"the host of n2 is powered off\n"))
}

/// Lets only the first coordinator show the last leaf.
fn show_by_one(world: &World, trust: &mut Trust) {
    trust.begin(1);
    let (index, leaf) = (trust.size().get(), world.leaves.last().expect("a leaf"));
    trust.leaf(1, index, leaf, world.now).expect("a leaf");
    trust.head(1, &world.head(2, world.now), world.now).expect("a head");
}

/// Decides with the start window that coordinators give, and returns the certificate.
fn declare(world: &mut World, hows: [&str; 3]) -> Vec<u8> {
    let mut params = vec!["survivor n1".to_owned()];
    for (member, how) in ["n2", "n3", "n4"].into_iter().zip(hows) {
        params.extend([format!("dead {member} {how}"), format!("identity {member} -")]);
    }
    let params = Vec::from_iter(params.iter().map(String::as_str));
    let proposal = world.proposal(Kind::DeclareDead, "cluster:demo", &["n1"], &params);
    let charter = world.history.charter();
    let not_before = charter.earliest_start(&proposal, world.now);
    let decision = Decision {
        origin: world.origin(),
        epoch: world.history.epoch(),
        time: world.now,
        cluster: proposal.cluster.clone(),
        number: DecisionNumber::MIN,
        continues: None,
        approved: world.now,
        not_before,
        expires: not_before.saturating_add(charter.start_window(&proposal)),
        votes: world.votes(&proposal),
        proposal,
    };
    let index = world.append(&Leaf::Decision(decision));
    world.certificate(index)
}

/// The agent of n1, with a device for n2 and a declaration that one coordinator has shown to it.
struct Survivor {
    world: World,
    trust: Trust,
    stage: Stage,
    certificate: Vec<u8>,
    folder: TempDir,
}

impl Survivor {
    /// Declares `after` an amendment, with the evidence `n2` and `n3`.
    fn declared(after: Span, n2: &str, n3: &str) -> Self {
        let mut world = World::new();
        world.amend();
        let mut trust = world.trust();
        world.advance(after);
        let certificate = declare(&mut world, [n2, n3, STAYS_OFF]);
        show_by_one(&world, &mut trust);
        let folder = tempfile::tempdir().expect("a folder");
        // Without a measured effect, no verdict waits for the cluster.
        let mut stage =
            Stage::new(folder.path(), &world, Behaviour::Dark, Arc::new(StandIn::default()));
        let adapters = with_device(folder.path()).adapters(&stage.executor.permits);
        stage.executor.adapters = adapters.expect("adapters").with(Arc::new(stage.target.clone()));
        stage.view.send_replace(trust.view());
        stage.executor.adapters.attach(stage.view.subscribe(), folder.path());
        Self { world, trust, stage, certificate, folder }
    }

    /// Lets `span` pass. Then all coordinators show their head.
    fn pass(&mut self, span: Span) {
        self.world.advance(span);
        self.world.show(&mut self.trust).expect("the log");
        self.stage.view.send_replace(self.trust.view());
        let now = self.world.now;
        self.stage.executor.clock = Clock::new(move || now);
    }

    /// Lets the device say off. Until it has answered, this agent counts as restarted during the wait,
    /// because only the log's clock is advanced here.
    async fn hear_off(&self) {
        fs::write(self.folder.path().join("device.power"), OFF.to_string()).expect("a file");
        let (cluster, now) = ("demo".parse().expect("a cluster"), self.world.now);
        let trusted = Trusted::by_history(&self.world.history, &cluster);
        let verified = verify_certificate(&self.certificate, &trusted, now).expect("a certificate");
        let (adapters, limit) = (&self.stage.executor.adapters, Duration::from_secs(60));
        judge_still_off(adapters, &verified.decision, now, limit).await.expect("off");
    }

    async fn carry_out(&self, power: u8) -> Settled {
        fs::write(self.folder.path().join("device.power"), power.to_string()).expect("a file");
        self.stage.executor.carry_out(&self.certificate).await.expect("no halt")
    }

    async fn waits(&self, power: u8, cause: &str) {
        let settled = self.carry_out(power).await;
        assert!(matches!(&settled, Settled::Waits(why) if why.contains(cause)), "{settled:?}");
        assert_eq!(self.stage.target.count(), 0);
    }

    /// Returns the grounds that the record gives for not waiting.
    async fn starts(&self, power: u8) -> Option<String> {
        let settled = self.carry_out(power).await;
        assert_eq!(self.stage.target.count(), 1, "{settled:?}");
        let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
        outcome.told.notes.iter().find_map(|note| note.strip_prefix("no wait: ")).map(str::to_owned)
    }

    async fn declines(&self, power: u8) {
        let settled = self.carry_out(power).await;
        let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
        assert_eq!((outcome.answer, self.stage.target.count()), (Answer::RefusedPrecondition, 0));
        assert!(outcome.told.notes[0].contains("power that host off"), "{outcome:?}");
    }
}

fn with_device(folder: &Path) -> Config {
    let device = script(folder, "device", "cat >/dev/null\nexit \"$(cat \"$0.power\")\"\n");
    let tables = format!(
        "[[peer]]\nmember = \"n2\"\nprobe = \"process:///n2.pid\"\n\
         [adapter.fence.devices.n2]\nagent = {device:?}\n"
    );
    let file = folder.join("agent.toml");
    fs::write(&file, config_text("n1", &tables)).expect("agent.toml");
    Config::load(&file).expect("a configuration")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_is_skipped_once_enough_coordinators_serve_the_declaration_and_the_host_is_off() {
    let mut survivor = Survivor::declared(WAIT, &power_proof(), STAYS_OFF);
    survivor.waits(OFF, "fewer than 2 coordinators").await;
    survivor.pass(Span::from_secs(1));
    survivor.waits(ON, "reports n2 as on").await;
    assert_eq!(
        survivor.starts(OFF).await.expect("grounds"),
        "1 host reported off by a fence device after certification, 2 hosts attested to stay off \
         until the survivor has started"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recent_amendment_keeps_only_the_rest_of_the_wait() {
    let mut survivor = Survivor::declared(Span::from_secs(500), STAYS_OFF, STAYS_OFF);
    survivor.pass(Span::from_secs(104));
    survivor.waits(FAILS, "before the last amendment").await;
    survivor.pass(Span::from_secs(1));
    assert!(survivor.starts(FAILS).await.expect("grounds").starts_with("3 hosts attested"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_fails_leads_to_a_start_after_the_wait() {
    let mut survivor = Survivor::declared(WAIT, &power_proof(), STAYS_OFF);
    survivor.hear_off().await;
    survivor.pass(Span::from_secs(1));
    survivor.waits(FAILS, "the wait is not skipped").await;
    survivor.pass(WAIT);
    assert_eq!(survivor.starts(FAILS).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_has_restarted_during_the_wait_declines_if_the_device_fails() {
    let mut survivor = Survivor::declared(WAIT, &power_proof(), STAYS_OFF);
    survivor.pass(WAIT);
    survivor.declines(FAILS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_on_again_is_refused_after_the_wait_whether_or_not_it_could_be_skipped() {
    for n3 in [STAYS_OFF, POWERED_OFF] {
        let mut survivor = Survivor::declared(WAIT, &power_proof(), n3);
        survivor.pass(WAIT);
        survivor.declines(ON).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_was_on_during_the_wait_counts_as_on_until_its_device_says_off() {
    for power in [FAILS, OFF] {
        let mut survivor = Survivor::declared(WAIT, &power_proof(), STAYS_OFF);
        survivor.pass(Span::from_secs(1));
        survivor.waits(ON, "reports n2 as on").await;
        survivor.pass(WAIT);
        if power == OFF {
            assert_eq!(survivor.starts(power).await, None);
        } else {
            survivor.declines(power).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_said_on_outweighs_stays_off_until_it_says_off() {
    for power in [FAILS, OFF] {
        let mut survivor = Survivor::declared(WAIT, STAYS_OFF, STAYS_OFF);
        survivor.pass(Span::from_secs(1));
        survivor.waits(ON, "n2 as on against the attestation").await;
        if power == OFF {
            assert!(survivor.starts(OFF).await.expect("grounds").starts_with("3 hosts attested"));
        } else {
            survivor.waits(FAILS, "n2 as on against the attestation").await;
            survivor.pass(WAIT);
            survivor.declines(FAILS).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn power_does_not_contradict_the_proof_of_a_closed_switch_port() {
    let proof = format!("proof:{}", Digest::of(b"port 7 is closed"));
    let mut survivor = Survivor::declared(WAIT, &proof, STAYS_OFF);
    survivor.pass(WAIT);
    assert_eq!(survivor.starts(ON).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_agent_needs_no_coordinator_to_open_its_gate_until_the_charter_changes() {
    let mut world = World::new();
    world.amend();
    let mut gate = TestGate::open(&world, "n1", "").await;
    gate.close().await;
    let pinned = world.trust().pinned().expect("a head");
    let mut trust = Trust::resume(Anchor::of(&world.charter), &pinned).expect("its own state");
    gate.view.send_replace(trust.view());
    gate.serve();
    gate.decide(GateMode::Ordinary).await.expect("it has heard them in this boot");

    world.amend();
    show_by_one(&world, &mut trust);
    gate.view.send_replace(trust.view());
    let refused = gate.decide(GateMode::Ordinary).await.expect_err("it is closed");
    assert!(matches!(refused, Refusal::NoFreshHead { is_heard: false, .. }), "{refused}");
    world.show(&mut trust).expect("the log");
    gate.view.send_replace(trust.view());
    gate.decide(GateMode::Ordinary).await.expect("it has heard those of this charter");
}
