//! An agent receives all its old decisions again, long after its journal has dropped them. It loses power now and then.

use std::collections::BTreeMap;

use quorate_attest::history::Orders;
use quorate_attest::id::{Digest, JournalInstance, Nonce, ProposalId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::leaf_hash;
use quorate_attest::number::{DecisionNumber, Epoch, FencingToken, Incarnation};
use quorate_node::journal::fence::{Admission, Fenced, admit};
use quorate_node::journal::{Entry, Journal, Owner, Phase};

use super::checkers::Checkers;
use crate::invariants::{Action, Event};
use crate::seed::Seed;
use crate::sim::genesis::cluster;

/// How many orders it is handed.
const ORDERS: u64 = 60;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a directory");
    let path = folder.path().join("journal.redb");
    let name = "quorate.test/simulation/agent/n1".parse().expect("a key name");
    let owner = Owner::new(name, cluster());
    let instance = JournalInstance::from_bytes([1; 16]);
    drop(Journal::create(&path, &owner, instance).expect("a journal"));
    let mut journal = Journal::open(&path, &owner).expect("the same journal");
    let (mut checkers, mut newest) = (Checkers::of("token-monotone"), 0);
    let mut now = LogTime::new(1_800_000_000_000).expect("a time");
    for _ in 0..ORDERS {
        let number = match chance.below(3) {
            0 => newest + 1 + chance.below(2),
            _ => 1 + chance.below(newest + 1),
        };
        newest = newest.max(number);
        now = now.saturating_add(Span::from_secs(chance.below(90)));
        if take(&mut journal, number, now) {
            checkers.see(&Event::Started(&Action {
                agent: "n1".to_owned(),
                number,
                proposal: String::new(),
                at_ms: now.get(),
                // The certificate's signers do not matter here.
                signed: BTreeMap::new(),
            }));
        }
        journal.forget(now, |_| true).expect("a journal");
        if chance.below(8) == 0 {
            // Keep only what is on disk now; closing the file would write more.
            let left = path.with_extension("left");
            std::fs::copy(&path, &left).expect("a copy");
            drop(journal);
            std::fs::rename(&left, &path).expect("in its place");
            journal = Journal::open(&path, &owner).expect("the same journal");
        }
    }
    checkers.verdict()
}

/// Takes an order as far as `started`, if fence and journal let it.
fn take(journal: &mut Journal, number: u64, now: LogTime) -> bool {
    let text = format!("decision {number}");
    let order = Fenced {
        cluster: cluster(),
        token: FencingToken {
            incarnation: Incarnation::MIN,
            number: DecisionNumber::new(number).expect("a number"),
        },
        proposal: ProposalId(Digest::of(text.as_bytes())),
        leaf: leaf_hash(text.as_bytes()),
        continues: None,
    };
    if !matches!(admit(journal, &order), Ok(Admission::New)) {
        return false;
    }
    let entry = Entry {
        cluster: order.cluster.clone(),
        token: order.token,
        epoch: Epoch::MIN,
        proposal: order.proposal,
        leaf: order.leaf,
        continues: None,
        forget_after: now.saturating_add(Span::from_secs(60)),
        phase: Phase::Accepted,
        claim: None,
        prepared: None,
        started: None,
        report: None,
        orders: Orders::Action,
    };
    let (of, token) = (&order.cluster, order.token);
    let started = journal
        .accept(entry)
        .and_then(|()| journal.ready(of, token, None, Nonce::from_bytes([1; 16])))
        .and_then(|_| journal.start(of, token, now, None, None));
    if started.is_err() {
        return false;
    }
    journal.report(of, token, Phase::Done, b"done".to_vec()).expect("a report");
    journal.acknowledged(of, token, b"done").expect("it has arrived");
    true
}
