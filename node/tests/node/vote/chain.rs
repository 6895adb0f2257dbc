//! The monitor beside a FAKE chain: its facts for the floors, and the evidence that it submits.

use std::sync::Arc;

use quorate_attest::id::Digest;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::chain::{Conflict, ValidatorName};
use quorate_node::action::Adapter;
use quorate_node::config::Automation;
use quorate_node::log::quorum::{OpenProposal, Stage};
use tempfile::TempDir;

use super::{Watch, watchman_verifying};
use crate::common::fake_chain::{AfterBan, FakeChain, foreign, member};
use crate::common::program::script;
use crate::common::stage::{Behaviour, Target};
use crate::common::world::World;
use crate::named::evidence::configured;

/// A FAKE verifier. It accepts evidence that begins with `signed` (`c2lnbmVk` in base64), and each
/// such piece is an offence of its own.
const HOOK: &str = r#"content=$(sed -n 's/.*"content":"\(c2lnbmVk[^"]*\)".*/\1/p')
if [ -n "$content" ]; then echo '{"proven":true,"offence":"'"$content"'"}'; else echo '{"proven":false}'; fi"#;

/// The agent of n1, which is the first in turn.
struct Site {
    watch: Watch,
    chain: Arc<FakeChain>,
    _directory: TempDir,
}

fn double_vote(signer: ValidatorName, height: u64) -> Conflict {
    Conflict { signer, height, evidence: Some(format!("signed at {height}").into_bytes()) }
}

impl Site {
    fn new(world: &World, automation: Automation) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        script(directory.path(), "hook", HOOK);
        let hook = directory.path().join("hook");
        let keys = format!("format = 'exec'\ncommand = ['{}']", hook.display());
        let check = configured(directory.path(), &keys).expect("a valid table");
        let bans = Target { effects: directory.path().join("bans"), behaviour: Behaviour::Works };
        let chain = Arc::new(FakeChain::new(bans, AfterBan::GoesOn));
        let adapter: Arc<dyn Adapter> = chain.clone();
        let watch = watchman_verifying(world, automation, Some(adapter), Some(check));
        Self { watch, chain, _directory: directory }
    }

    /// Waits for `count` submissions and for two seconds' worth of rounds, and returns all of them.
    async fn submitted(&self, count: usize) -> Vec<String> {
        let first = self.watch.until("the submissions", |told| {
            (told.submitted.len() >= count).then_some(told.listings)
        });
        let first = first.await;
        let all = self.watch.until("further rounds", |told| {
            (told.listings >= first + 100).then(|| told.submitted.clone())
        });
        let line = |(target, evidence): (String, Vec<u8>)| {
            format!("{target} {}", String::from_utf8_lossy(&evidence))
        };
        all.await.into_iter().map(line).collect()
    }
}

#[tokio::test]
async fn the_observation_has_the_voting_power_and_the_peer_minimum() {
    let site = Site::new(&World::new(), Automation::Off);
    let facts = site.watch.until("the chain's facts", |told| {
        let facts = told.observations.last()?.statement.fact.iter().map(ToString::to_string);
        let facts: Vec<String> = facts.collect();
        facts.iter().any(|fact| fact.starts_with("power-total")).then_some(facts)
    });
    let facts = facts.await;
    for wanted in [
        "power n4 10",
        "power-idle n3 2",
        "power-outside 5 5",
        "power-total 37",
        "peer-minimum MinPeers 5",
        "peer-needed member:n4 4",
    ] {
        assert!(facts.iter().any(|fact| fact == wanted), "{wanted} in {facts:?}");
    }
    site.watch.end().await;
}

#[tokio::test]
async fn only_another_members_first_valid_double_vote_is_submitted() {
    let site = Site::new(&World::new(), Automation::Restart);
    site.chain.conflicts.send_replace(vec![
        double_vote(member("n1"), 7),
        Conflict { evidence: None, ..double_vote(member("n2"), 7) },
        double_vote(member("n4"), 9),
        double_vote(member("n4"), 8),
        Conflict { evidence: Some(b"forged".to_vec()), ..double_vote(member("n4"), 7) },
        double_vote(member("n9"), 7),
        double_vote(foreign(), 7),
    ]);
    assert_eq!(site.submitted(1).await, ["member:n4 signed at 8"]);
    site.watch.end().await;
}

#[tokio::test]
async fn nothing_is_submitted_while_automation_is_off() {
    let site = Site::new(&World::new(), Automation::Off);
    site.chain.conflicts.send_replace(vec![double_vote(member("n4"), 7)]);
    assert!(site.submitted(0).await.is_empty());
    site.watch.end().await;
}

#[tokio::test]
async fn an_open_ban_holds_a_submission_back_unless_its_evidence_is_refused() {
    let mut world = World::new();
    let mut open = |target: &str, evidence: &[u8]| {
        let ban = world.proposal(Kind::BanPeer, target, &["n1", "n2"], &["ttl-ms 1000"]);
        let proposal = Proposal { evidence: vec![Digest::of(evidence)], ..ban };
        OpenProposal { proposal, stage: Stage::Voting }
    };
    // The fake coordinators return no evidence, so this agent refuses both.
    let open = vec![open("member:n3", b"signed at 7"), open("member:n4", b"forged")];
    let site = Site::new(&world, Automation::Restart);
    site.watch.stand_in.0.lock().await.open = open;
    let both = site.watch.until("two abstentions", |told| {
        let facts = &told.observations.last()?.statement.fact;
        (facts.iter().filter(|fact| fact.key.as_str() == "abstains").count() == 2).then_some(())
    });
    both.await;
    let conflicts = vec![double_vote(member("n3"), 7), double_vote(member("n4"), 7)];
    site.chain.conflicts.send_replace(conflicts);
    assert_eq!(site.submitted(1).await, ["member:n4 signed at 7"]);
    site.watch.end().await;
}

#[tokio::test]
async fn a_ban_answers_the_conflicts_before_its_end() {
    let mut world = World::new();
    for target in ["member:n3", "member:n4"] {
        world.carry_out(Kind::BanPeer, target, "n2", &["ttl-ms 600000"]);
    }
    world.carry_out(Kind::UnbanPeer, "member:n4", "n2", &[]);
    let site = Site::new(&world, Automation::Restart);
    let at = |height| [double_vote(member("n3"), height), double_vote(member("n4"), height)];
    site.chain.conflicts.send_replace([at(7), at(5_000)].concat());
    assert_eq!(site.submitted(1).await, ["member:n4 signed at 5000"]);
    site.watch.end().await;
}
