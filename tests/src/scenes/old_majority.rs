//! Host 1 of three shared hosts is recovered alone, and the other two return in several ways. If they stop
//! waiting, two incarnations certify.
//!
//! The waits, the host files and the guards are the product's. Reports travel by calls instead of TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{KeyName, Nonce, Origin};
use quorate_attest::incarnation::{Abort, Release};
use quorate_attest::log_time::CosignTime;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::Signed;
use quorate_node::voter::vote::Guard;
use quorate_platform::uptime::Uptime;
use quorate_proto::boot_wait::{HostFile, Wait};
use tempfile::TempDir;

use super::replicas::Replicas;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::genesis::{Genesis, MEMBERS, OPERATORS, cluster};

/// One way in which the old hosts return.
type ReturnScenario = fn(&mut Hosts<'_>);

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let plots: [(&str, ReturnScenario); 7] = [
        ("they boot without a route", |hosts| {
            hosts.recover();
            hosts.boot_old();
        }),
        ("they boot and reach the survivor before it applies", |hosts| {
            hosts.collect();
            let incarnation = hosts.sign();
            hosts.boot_old();
            hosts.exchange(&[0, 1, 2]);
            hosts.apply(&incarnation);
        }),
        ("an earlier order and its abort reach the survivor again", |hosts| {
            hosts.order(2);
            let incarnation = hosts.sign();
            hosts.order(1);
            hosts.abort(1);
            hosts.boot_old();
            hosts.exchange(&[0, 1, 2]);
            hosts.apply(&incarnation);
        }),
        ("a delayed confirmation arrives", |hosts| {
            let delayed = hosts.waits[0].answer(&hosts.name(1), &hosts.waits[1].report());
            hosts.recover();
            hosts.boot_old();
            hosts.waits[1].answer(&hosts.name(0), &delayed);
        }),
        ("they resume from hibernation", |hosts| {
            hosts.recover();
            hosts.uptime_s.fetch_add(600, Ordering::SeqCst);
        }),
        ("permits from before and after the recovery arrive", |hosts| {
            let before = hosts.permits();
            hosts.recover();
            hosts.boot_old();
            for note in before.into_iter().chain(hosts.permits()) {
                let _refused = hosts.waits[1].permit(&note);
            }
        }),
        ("they kept running against the attestation, and reach the survivor", |hosts| {
            hosts.recover();
            hosts.exchange(&[0, 1, 2]);
        }),
    ];
    for (plot, run) in plots {
        let mut hosts = Hosts::new(&replicas);
        run(&mut hosts);
        hosts.exchange(&[1, 2]);
        let old_certifies = hosts.waits[1..].iter().all(|wait| wait.status().is_open());
        let question = format!("the log that continues after {plot}");
        for text in
            std::iter::once("the new incarnation").chain(old_certifies.then_some("the old one"))
        {
            let question = question.clone();
            replicas.checkers.see(&Event::Answered {
                validator: "the coordinators",
                question,
                text,
            });
        }
    }
    replicas.checkers.verdict()
}

/// Three hosts, from 0, each with the wait of its coordinator.
struct Hosts<'a> {
    genesis: &'a Genesis,
    charter: Charter,
    incarnation: IncarnationStatement,
    folders: [TempDir; 3],
    waits: Vec<Wait>,
    uptime_s: Arc<AtomicU64>,
}

impl<'a> Hosts<'a> {
    /// Boots all three and lets them confirm each other.
    fn new(replicas: &'a Replicas) -> Self {
        let genesis = &replicas.genesis;
        let mut charter = genesis.charter.statement.clone();
        charter.coordinator.truncate(3);
        for (id, member) in (1..=3).zip(MEMBERS) {
            charter.set_host(id, &cluster(), &member.parse().expect("a member"));
        }
        let history = replicas.machine().state().ledger().expect("a ledger").history();
        let old = &charter.origin;
        let counter = old.incarnation.next().expect("a small counter");
        let incarnation = IncarnationStatement {
            origin: Origin { incarnation: counter, salt: [2; 16], ..old.clone() },
            epoch: history.epoch().next().expect("a small epoch"),
            old_origin: old.clone(),
            size: history.size(),
            root: history.root(),
            charter: history.charter_id(),
            reason: "quorum lost".parse().expect("a sentence"),
        };
        let folders = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let (waits, uptime_s) = (Vec::new(), Arc::default());
        let mut hosts = Self { genesis, charter, incarnation, folders, waits, uptime_s };
        hosts.waits = (0..3).map(|at| hosts.boot(at)).collect();
        hosts.exchange(&[0, 1, 2]);
        assert!(hosts.waits.iter().all(|wait| wait.status().is_open()), "all three are up");
        hosts
    }

    fn name(&self, at: usize) -> KeyName {
        self.charter.coordinator[at].name().clone()
    }

    fn boot(&self, at: usize) -> Wait {
        let seconds = Arc::clone(&self.uptime_s);
        let uptime = Uptime::new(move || Duration::from_secs(seconds.load(Ordering::SeqCst)));
        Wait::new(self.name(at), &self.charter, self.folders[at].path()).with_uptime(uptime)
    }

    fn boot_old(&mut self) {
        (self.waits[1], self.waits[2]) = (self.boot(1), self.boot(2));
    }

    /// Lets each of `hosts` call each other one.
    fn exchange(&self, hosts: &[usize]) {
        for &from in hosts {
            for &to in hosts.iter().filter(|to| **to != from) {
                let reply = self.waits[to].answer(&self.name(from), &self.waits[from].report());
                if let Some(answer) = self.waits[from].take_reply(&self.name(to), &reply) {
                    self.waits[to].answer(&self.name(from), &answer);
                }
            }
        }
    }

    fn guard(&self, operator: &str) -> Guard {
        Guard::beside(&self.folders[0].path().join(operator))
    }

    fn collect(&self) {
        let file = HostFile::new(self.folders[0].path());
        file.suspend(&self.charter.origin, Nonce::from_bytes([1; 16])).expect("a file");
    }

    /// Passes the survivor an operator's order to suspend under this nonce.
    fn order(&self, nonce: u8) {
        let (origin, nonce) = (self.charter.origin.clone(), Nonce::from_bytes([nonce; 16]));
        let order = HostOrder { origin, coordinator: 1, action: HostAction::Suspend, nonce };
        let note = self.genesis.signers[OPERATORS[0]].signed(order).to_bytes();
        HostFile::new(self.folders[0].path())
            .take_order(&note, &self.charter, 1)
            .expect("an order");
    }

    /// Passes it the signed abort of the suspension with this nonce.
    fn abort(&self, nonce: u8) {
        let (origin, suspension) = (self.charter.origin.clone(), Nonce::from_bytes([nonce; 16]));
        let time = CosignTime::new(1).expect("a time");
        let note = self.genesis.cosigner(1).abort(Abort { origin, suspension }, time).to_bytes();
        HostFile::new(self.folders[0].path())
            .take_abort(&note, &self.charter, 1)
            .expect("an abort");
    }

    /// Signs the incarnation with the keys of the first two operators.
    fn sign(&self) -> Vec<u8> {
        let sign = |name: &&str| {
            let signer = &self.genesis.signers[*name];
            self.guard(name)
                .sign_incarnation(signer, self.incarnation.clone(), &Release::default())
                .expect("the first")
                .lines
        };
        Signed::new(self.incarnation.clone(), OPERATORS[..2].iter().flat_map(sign).collect())
            .to_bytes()
    }

    fn apply(&self, note: &[u8]) {
        HostFile::new(self.folders[0].path()).retire(&self.charter.origin, note).expect("a file");
    }

    fn recover(&self) {
        self.collect();
        self.apply(&self.sign());
    }

    /// Returns a permit for the wait of host 1 from each operator whose guard allows it.
    fn permits(&self) -> Vec<Vec<u8>> {
        let (origin, nonce) = (&self.charter.origin, self.waits[1].report().nonce);
        let permit = HostPermit::new(origin.clone(), nonce.parse().expect("a nonce"), false);
        let allows =
            |name: &&str| self.guard(name).check_not_replaced(origin, &Release::default()).is_ok();
        let sign = |name: &str| self.genesis.signers[name].signed(permit.clone()).to_bytes();
        OPERATORS.into_iter().filter(allows).map(sign).collect()
    }
}
