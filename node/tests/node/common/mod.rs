//! Helpers of the agent's tests.

use std::time::Duration;

use quorate_attest::history::Orders;
use quorate_attest::id::{Digest, JournalInstance, KeyName, Nonce, ProposalId};
use quorate_attest::key::{NoteSigner, SecretKey};
use quorate_attest::log_time::LogTime;
use quorate_attest::merkle::{Hash, leaf_hash};
use quorate_attest::number::{DecisionNumber, Epoch, FencingToken, Incarnation};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_node::action::Prepared;
use quorate_node::action::plan::plan_of;
use quorate_node::journal::{Entry, Owner, Phase};
use zeroize::Zeroizing;

/// A process that claims.
pub(crate) const PROCESS: Nonce = Nonce::from_bytes([1; 16]);

/// Waits until `condition` holds, at most ten seconds.
pub(crate) async fn eventually(what: &str, condition: impl FnMut() -> bool) {
    quorate_harness::wait::until_true(what, Duration::from_secs(10), condition).await;
}

pub(crate) fn time(ms: u64) -> LogTime {
    LogTime::new(world::START_MS + ms).expect("a time")
}

pub(crate) fn name(id: &str) -> KeyName {
    format!("quorate.example/testnet/agent/{id}").parse().expect("a key name")
}

pub(crate) fn signer(id: &str) -> NoteSigner {
    let mut seed = [7; 32];
    seed[..id.len()].copy_from_slice(id.as_bytes());
    NoteSigner::new(name(id), SecretKey::from_seed(Zeroizing::new(seed)))
}

pub(crate) fn owner() -> Owner {
    Owner::new(name("n1"), "demo".parse().expect("a cluster"))
}

pub(crate) fn instance() -> JournalInstance {
    JournalInstance::from_bytes([3; 16])
}

pub(crate) fn token(number: u64) -> FencingToken {
    FencingToken {
        incarnation: Incarnation::MIN,
        number: DecisionNumber::new(number).expect("a number"),
    }
}

pub(crate) fn proposal(tag: &str) -> ProposalId {
    ProposalId(Digest::of(tag.as_bytes()))
}

pub(crate) fn leaf(tag: &str) -> Hash {
    leaf_hash(tag.as_bytes())
}

pub(crate) fn entry(number: u64, tag: &str) -> Entry {
    Entry {
        cluster: owner().cluster,
        token: token(number),
        epoch: Epoch::MIN,
        proposal: proposal(tag),
        leaf: leaf(&format!("{number}{tag}")),
        continues: None,
        forget_after: time(600_000),
        phase: Phase::Accepted,
        claim: None,
        prepared: None,
        started: None,
        report: None,
        orders: Orders::Action,
    }
}

pub(crate) fn action(kind: Kind, target: &str) -> Action {
    Action { kind, target: target.parse().expect("a word"), params: Vec::new() }
}

pub(crate) fn prepared(kind: Kind, target: &str) -> Prepared {
    let action = action(kind, target);
    let plan = plan_of(&"process".parse().expect("an adapter"), &action);
    let witness = Witness::default().with("process", Measure::Value("17 4711".into()));
    Prepared { action, plan, witness, preconditions: Vec::new() }
}

pub(crate) mod adapter;
pub(crate) mod decided_action;
pub(crate) mod fake;
pub(crate) mod fake_chain;
pub(crate) mod forks;
pub(crate) mod outcomes;
pub(crate) mod program;
pub(crate) mod stage;
pub(crate) mod stand_in;
pub(crate) mod test_gate;

pub(crate) use quorate_world as world;
