//! One offence bans once. Each question goes to a new monitor, so only the file remembers.

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_node::config::Automation;
use quorate_node::log::quorum::{OpenProposal, Stage};
use tempfile::TempDir;

use super::watchman_verifying;
use crate::common::name;
use crate::common::program::script;
use crate::common::stage::FORGED;
use crate::common::world::World;
use crate::named::evidence::configured;

/// A log, and the data directory of an observer whose FAKE hook finds one offence in any evidence.
struct Observer {
    world: World,
    directory: TempDir,
}

impl Observer {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        script(directory.path(), "hook", r#"echo '{"proven": true, "offence": "height/7"}'"#);
        Self { world: World::new(), directory }
    }

    fn ban(&mut self, target: &str, evidence: &str) -> Proposal {
        let ban = self.world.proposal(Kind::BanPeer, target, &["n1", "n2"], &["ttl-ms 1000"]);
        Proposal { evidence: vec![Digest::of(evidence.as_bytes())], ..ban }
    }

    /// Returns `Ok` for an approval, or the reason for abstaining.
    async fn judge(&self, proposal: &Proposal) -> Result<(), String> {
        let hook = self.directory.path().join("hook");
        let keys = format!("format = 'exec'\ncommand = ['{}']", hook.display());
        let check = configured(self.directory.path(), &keys).expect("a valid table");
        let watch = watchman_verifying(&self.world, Automation::Off, None, Some(check));
        let open = OpenProposal { proposal: proposal.clone(), stage: Stage::Voting };
        watch.stand_in.0.lock().await.open = vec![open];
        let answer = watch.until("a vote or an abstention", |told| {
            if !told.votes.is_empty() {
                return Some(Ok(()));
            }
            let mut facts = told.observations.iter().flat_map(|signed| &signed.statement.fact);
            let fact = facts.find(|fact| fact.key == FactKind::Abstains)?;
            Some(Err(fact.to_string().replace('~', " ")))
        });
        let answer = answer.await;
        watch.end().await;
        answer
    }

    async fn assert_abstains(&self, proposal: &Proposal, reason: &str) {
        let why = self.judge(proposal).await.expect_err(reason);
        assert!(why.contains(reason), "expected {reason:?}, got {why:?}");
    }

    /// Advances the log until it has forgotten how today's proposals ended.
    fn pass_a_day(&mut self) {
        self.world.advance(Span::from_secs(24 * 60 * 60));
        let unrelated = self.world.proposal(Kind::Quiesce, "service:a", &["n1"], &[]);
        self.world.end_undecided(&unrelated);
    }
}

#[tokio::test]
async fn an_offence_is_spent_by_a_decided_ban_and_stays_spent() {
    let mut observer = Observer::new();
    let (first, second) = (observer.ban("member:n4", "a b"), observer.ban("member:n4", "b a"));
    assert_eq!(observer.judge(&first).await, Ok(()));
    assert_eq!(observer.judge(&first).await, Ok(()), "the same proposal after a restart");
    observer.assert_abstains(&second, "for the same offence").await;
    observer.world.decide(&first, None);
    observer.assert_abstains(&second, "replayed").await;

    observer.pass_a_day();
    assert!(observer.world.history.ended(&first.id()).is_none());
    let (later, other) = (observer.ban("member:n4", "a c"), observer.ban("member:n3", "a b"));
    observer.assert_abstains(&later, "replayed").await;
    assert_eq!(observer.judge(&other).await, Ok(()), "another target's offence");
}

#[tokio::test]
async fn evidence_that_the_adapter_verifies_bans_once_too() {
    let mut observer = Observer::new();
    script(observer.directory.path(), "hook", r#"echo '{"proven": false}'"#);
    let forged = std::str::from_utf8(FORGED).expect("text");
    let first = observer.ban("peer:x", forged);
    assert_eq!(observer.judge(&first).await, Ok(()));
    observer.world.decide(&first, None);
    observer.pass_a_day();
    let (again, other) = (observer.ban("peer:x", forged), observer.ban("peer:y", forged));
    observer.assert_abstains(&again, "replayed").await;
    assert_eq!(observer.judge(&other).await, Ok(()), "another target's offence");
}

#[tokio::test]
async fn a_proposal_that_ends_undecided_frees_its_offence() {
    let mut observer = Observer::new();
    for forgotten in [false, true, false] {
        let ban = observer.ban("member:n4", "a b");
        assert_eq!(observer.judge(&ban).await, Ok(()));
        observer.world.end_undecided(&ban);
        if forgotten {
            observer.pass_a_day();
        }
    }
}

#[tokio::test]
async fn a_target_cannot_spend_evidence_by_proposing_its_own_ban() {
    let mut observer = Observer::new();
    let ban = observer.ban("member:n4", "a b");
    let own = Proposal { proposer: name("n4"), ..ban.clone() };
    observer.assert_abstains(&own, "own agent opened it").await;
    let harmless = Proposal { executor: vec![name("n4")], ..ban.clone() };
    observer.assert_abstains(&harmless, "its executors are the wrong agents").await;
    assert_eq!(observer.judge(&ban).await, Ok(()));
}

/// Never regenerate `offences-v1.json`.
#[tokio::test]
async fn a_file_of_version_1_is_read_and_a_damaged_one_stops_the_vote() {
    let mut observer = Observer::new();
    let (ban, file) =
        (observer.ban("member:n4", "a b"), observer.directory.path().join("offences.json"));
    std::fs::write(&file, include_str!("offences-v1.json")).expect("the file");
    observer.assert_abstains(&ban, "replayed").await;
    std::fs::write(&file, "{").expect("the file");
    observer.assert_abstains(&ban, "restore or delete").await;
}
