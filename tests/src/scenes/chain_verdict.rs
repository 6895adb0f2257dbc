//! A firewall takes a ban, whatever becomes of the chain. Only the chain can show the truth
//! (*honest-outcome*).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::chain::{
    Chain, ChainState, Conflict, Peer, Validator, ValidatorName,
};
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused, Witness,
};
use quorate_node::action::role::Roles;
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use quorate_node::execute::Settled;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS};

/// What the ban of n5 does to the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Course {
    /// The chain goes on, and its node shows no votes.
    GoesOn,
    Relayed,
    Stops,
}

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    for course in [Course::GoesOn, Course::Relayed, Course::Stops] {
        let effect = ban(Seed::fixed(chance.number()), course);
        let wanted = match course {
            Course::GoesOn => Effect::Effective,
            Course::Relayed => Effect::Ineffective,
            Course::Stops => Effect::Harmful,
        };
        if effect != wanted {
            violations.push(format!("honest-outcome: a ban is {effect}; the chain: {course:?}"));
        }
    }
    violations
}

fn ban(chance: Seed, course: Course) -> Effect {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(1));
    let (kind, params) = (Kind::BanPeer, &["ttl-ms 60000"][..]);
    let draft = Draft { by: "ana", kind, target: "member:n5", executors: &["n1"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(600));
    let voters = [&OPERATORS[..], &MEMBERS[..]].concat();
    replicas.put_to_vote(&proposal, &voters);
    while replicas.decisions.is_empty() && replicas.now < proposal.expires {
        replicas.live(Span::from_secs(4));
    }
    assert!(!replicas.decisions.is_empty(), "the ban is decided");
    replicas.live(Span::from_secs(1));
    let chain =
        FakeChain { course, is_banned: AtomicBool::new(false), height: AtomicU64::new(100) };
    match TestAgent::enrol(replicas).with_adapter(Arc::new(chain)).live(None) {
        Some(Settled::Reported(outcome)) => outcome.effect,
        other => panic!("the agent reports nothing: {other:?}"),
    }
}

/// Returns a fake chain of all members that no action stops.
pub(super) fn running_chain(shows_votes: bool) -> Arc<dyn Adapter> {
    let (is_banned, height) = (AtomicBool::new(false), AtomicU64::new(100));
    // Nothing is banned here, so neither course ever stops.
    let course = if shows_votes { Course::Stops } else { Course::GoesOn };
    Arc::new(FakeChain { course, is_banned, height })
}

/// A fake firewall, and a fake chain that makes a block whenever it is asked.
#[derive(Debug)]
struct FakeChain {
    course: Course,
    is_banned: AtomicBool,
    height: AtomicU64,
}

#[async_trait]
impl Chain for FakeChain {
    async fn state(&self, _: Duration) -> Result<ChainState, String> {
        let stands = self.course == Course::Stops && self.is_banned.load(Ordering::SeqCst);
        let height = self.height.fetch_add(u64::from(!stands), Ordering::SeqCst);
        let validator = |member: &str| Validator {
            name: ValidatorName::Member(member.parse().expect("a member")),
            power: 1,
            voted: (self.course != Course::GoesOn).then_some(height),
        };
        Ok(ChainState {
            height,
            age: Duration::from_secs(if stands { 9 } else { 0 }),
            block_time: Duration::from_secs(1),
            overdue_at: Some(Duration::from_secs(8)),
            validators: MEMBERS.map(validator).to_vec(),
            votes_show_within: 2,
            peers: vec![Peer { address: [192, 0, 2, 8].into(), member: None }],
            peer_minimum: None,
        })
    }

    async fn conflicts(&self, _: Duration) -> Vec<Conflict> {
        Vec::new()
    }

    async fn explain_stall(&self, _: &ChainState, _: Duration) -> String {
        "n5 is missing".to_owned()
    }
}

#[async_trait]
impl Adapter for FakeChain {
    fn describe(&self) -> Description {
        let (system, kinds) = ("fake".to_owned(), vec![Kind::BanPeer, Kind::UnbanPeer]);
        Description { system, kinds, judges: Vec::new(), gaps: Vec::new() }
    }

    fn roles(&self) -> Roles<'_> {
        Roles { chain: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: std::collections::BTreeMap::new() }
    }

    async fn assess(&self, _: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let (name, fact) = ("ready".to_owned(), "always".to_owned());
        let preconditions = vec![Precondition { name, held: ConditionResult::Yes, fact }];
        Ok(Assessment::new(Witness::default(), preconditions))
    }

    async fn execute(&self, _: &Prepared, _: &Order) -> Execution {
        self.is_banned.store(true, Ordering::SeqCst);
        Execution::new(Answer::Applied, "blocked")
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        let (after, difference) = (Witness::default(), "blocked".to_owned());
        MeasuredEffect { effect: Effect::Effective, after, difference }
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        self.is_banned.store(false, Ordering::SeqCst);
        Execution::new(Answer::Applied, "unblocked")
    }
}
