//! Hosts 2 and 3 are lost, and operators recover host 1 through its mailbox. No command gets its files.

use std::fmt::Debug;
use std::fs;
use std::time::Duration;

use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::id::Digest;
use quorate_ops::incarnation::{IncarnationPlan, remote};
use quorate_ops::session::{self, Session};
use quorate_ops::signing::Signer;
use quorate_proto::client::{CallError, Client, RENEWAL_TOPIC, grant_topic};
use quorate_proto::pb::v1::{InspectRecoveryResponse, RecoveryStage};
use quorate_tests::deployment::Options;
use tokio::runtime::Runtime;

use super::{REFUSED, Site, gate};

const ABORT: &str = "recover abort --coordinator 1";

/// A client with the certificate in one folder of the deployment, and the key of operator `o1`.
struct Caller {
    client: Client,
    signer: Signer,
    runtime: Runtime,
}

impl Caller {
    fn of(site: &Site, folder: &str) -> Self {
        let mut options = session::Options::new(Duration::from_secs(60));
        let all = site.0.coordinators.iter();
        options.endpoints = all.map(|(id, it)| format!("{id}={}", it.endpoint.address)).collect();
        options.identity = Some(site.0.root.join(folder));
        options.client_config = Some(site.0.root.join("config.toml"));
        let runtime = Runtime::new().expect("a runtime");
        let client = runtime.block_on(async { Session::open(&options) }).expect("a session").client;
        let signer = Signer::open(&site.0.root.join("operators/o1/key.pem")).expect("a key");
        Self { client, signer, runtime }
    }

    fn run<T>(&self, call: impl Future<Output = T>) -> T {
        self.runtime.block_on(call)
    }

    fn state(&self, id: u64) -> InspectRecoveryResponse {
        self.run(self.client.inspect_recovery(id)).expect("an answer")
    }

    fn until(&self, site: &Site, id: u64, stage: RecoveryStage) {
        site.until(stage.as_str_name(), || self.state(id).stage() == stage);
    }

    fn suspend(&self, site: &Site, id: u64) {
        self.until(site, id, RecoveryStage::Alone);
        self.run(remote::suspend(&self.client, &self.signer, id)).expect("a suspension");
    }

    /// Returns an order for the present nonce of coordinator 1.
    fn order(&self, action: HostAction) -> HostOrder {
        let state = self.state(1);
        let (origin, nonce) =
            (state.origin.parse().expect("one"), state.nonce.parse().expect("one"));
        HostOrder { origin, coordinator: 1, action, nonce }
    }

    fn submit(&self, order: &HostOrder) -> Result<(), CallError> {
        let note = self.signer.sign(order.clone()).expect("a signature").to_bytes();
        self.run(self.client.submit_host_order(1, note))
    }

    /// Waits for the collection of coordinator `id`, and saves it as `cID`.
    fn download(&self, site: &Site, id: u64) {
        self.until(site, id, RecoveryStage::Collected);
        let collection = self.run(self.client.read_collection(id)).expect("a collection");
        fs::write(site.0.root.join(format!("c{id}")), collection).expect("a file");
    }

    fn apply(&self, site: &Site, id: u64, source: u64) -> Result<(), CallError> {
        let path = site.0.root.join("plan");
        let origin = IncarnationPlan::read(&path).expect("a plan").incarnation().origin.to_string();
        self.run(self.client.apply_plan(id, fs::read(path).expect("a plan"), origin, source))
    }
}

#[track_caller]
fn refused<T: Debug>(result: Result<T, CallError>, words: &str) {
    let said = result.expect_err(words).to_string();
    assert!(said.contains(words), "{said}");
}

fn sign(site: &Site, operator: u8) {
    site.good(operator, &format!("sign @plan --confirm={}", site.0.network));
}

fn reboot(site: &mut Site) {
    site.power_off(&[1]);
    site.boot(&[1]);
}

/// Loses two hosts, suspends the third, and has two operators sign its plan.
fn signed_recovery() -> (Site, Caller) {
    let mut site = Site::start();
    let ana = Caller::of(&site, "operators/o1");
    site.power_off(&[2, 3]);
    ana.suspend(&site, 1);
    ana.download(&site, 1);
    site.good(1, "recover plan @c1 --out @plan");
    sign(&site, 1);
    refused(ana.apply(&site, 1, 0), "signatures of 1 more operator");
    sign(&site, 2);
    (site, ana)
}

#[test]
fn letters_need_no_quorum_outlast_a_restart_and_are_limited() {
    let mut site = Site(Options::of(3).build());
    site.coordinator(1).start();
    let [ana, ben, agent] =
        ["operators/o1", "operators/o2", "agent-n1"].map(|it| Caller::of(&site, it));
    let post = |who: &Caller, topic: &str, bytes: usize| {
        who.run(who.client.post_letter(1, topic, vec![7; bytes]))
    };
    let sizes = |who: &Caller, prefix: &str| {
        let letters = who.run(who.client.read_letters(1, prefix)).expect("letters");
        Vec::from_iter(letters.iter().map(|it| it.body.len()))
    };
    let grant = grant_topic(&Digest::of(b"ticket"));
    for (who, topic, bytes) in [
        (&ana, "plan", 1),
        (&ana, "plan", 3 << 20),
        (&ben, "plan", 2 << 20),
        (&ana, "permit/kv/n1", 4),
        (&ben, grant.as_str(), 2),
    ] {
        post(who, topic, bytes).expect("a letter");
    }
    refused(post(&ana, "plan", (3 << 20) + 1), "over 3 MiB");
    refused(post(&ana, "two\nlines", 1), "`topic`");
    refused(post(&agent, "plan", 1), "is no operator");
    refused(post(&agent, RENEWAL_TOPIC, (32 << 10) + 1), "over 32 KiB");
    post(&agent, RENEWAL_TOPIC, 5).expect("a request for a certificate");

    site.coordinator(1).kill();
    site.coordinator(1).start();
    assert_eq!(sizes(&ben, "plan"), [3 << 20, 2 << 20]);
    assert_eq!(sizes(&ben, RENEWAL_TOPIC), [5]);
    assert_eq!(sizes(&agent, ""), [4]);
    let fetch = |ticket: &[u8]| agent.run(agent.client.fetch_grant(1, ticket.to_vec())).unwrap();
    assert_eq!((fetch(b"ticket"), fetch(b"other")), (Some(vec![7, 7]), None));

    let hasty = ana.client.clone().with_deadline(Duration::from_millis(400));
    site.until("a burst is limited", || {
        let burst = (0..12).map(|_| hasty.post_letter(1, "burst", Vec::new()));
        let mut errors =
            ana.run(futures::future::join_all(burst)).into_iter().filter_map(Result::err);
        errors.any(|it| it.to_string().contains("5 writes a second"))
    });
    let hasty = agent.client.clone().with_deadline(Duration::from_millis(400));
    site.until("a burst of fetches is limited", || {
        let burst = (0..60).map(|_| hasty.fetch_grant(1, b"other".to_vec()));
        let mut errors =
            agent.run(futures::future::join_all(burst)).into_iter().filter_map(Result::err);
        errors.any(|it| it.to_string().contains("20 requests for a grant"))
    });
}

#[test]
#[ignore = "restarts real daemons several times"]
fn an_order_counts_once_without_a_quorum_and_the_collection_waits_for_the_agent() {
    let mut site = Site::start();
    let ana = Caller::of(&site, "operators/o1");
    let early = ana.order(HostAction::Suspend);
    refused(ana.submit(&early), "has a quorum");
    site.fails(1, ABORT, REFUSED, "is not suspended");

    site.power_off(&[1, 2, 3]);
    site.coordinator(1).start();
    refused(ana.submit(&early), "has restarted");
    let order = ana.order(HostAction::Suspend);
    refused(ana.submit(&HostOrder { coordinator: 2, ..order.clone() }), "another host");
    let by_agent = Signer::open(&site.0.root.join("agent-n1/vote.pem")).expect("a key");
    let by_agent = by_agent.sign(order.clone()).expect("a signature").to_bytes();
    refused(ana.run(ana.client.submit_host_order(1, by_agent)), "`order`");
    ana.submit(&order).expect("a suspension");
    ana.submit(&order).expect("a repeat");
    site.until("the agent is named", || ana.state(1).obstacle.contains("agent/n1"));
    assert_eq!(ana.state(1).stage(), RecoveryStage::Collecting);
    site.agent(1).start();
    ana.download(&site, 1);
    site.fails(1, &gate(1), REFUSED, "suspended");

    // The agent misses both the abort and the next suspension.
    site.agent(1).kill();
    let abort = ana.order(HostAction::Abort);
    assert_eq!(site.good(2, ABORT), site.good(2, ABORT));
    ana.until(&site, 1, RecoveryStage::Alone);
    refused(ana.submit(&order), "has restarted");
    ana.suspend(&site, 1);
    ana.submit(&abort).expect("a repeat without effect");
    site.agent(1).start();
    ana.download(&site, 1);

    // The command on the host ends an ordered suspension too.
    site.good(1, "recover abort --config @coordinator-1/coordinator.toml");
    site.boot(&[2, 3]);
    site.until_open(&[1, 2, 3]);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn a_survivor_that_hears_the_old_quorum_pages_and_refuses_the_plan() {
    let (mut site, ana) = signed_recovery();
    site.add_sink();
    reboot(&mut site);
    site.boot(&[2, 3]);
    site.until_paged(ABORT);
    refused(ana.apply(&site, 1, 0), ABORT);
    site.fails(1, "recover apply @plan --config @coordinator-1/coordinator.toml", REFUSED, ABORT);
    site.is_blocked([2, 3], "waiting for the host of coordinator 1");

    site.good(3, ABORT);
    site.until_open(&[1, 2, 3]);
    site.certifies(1);
    site.until_paged("the suspension of coordinator 1 has ended");
    refused(ana.apply(&site, 1, 0), "is not suspended");
}

#[test]
#[ignore = "restarts real daemons several times"]
fn the_survivor_is_killed_at_each_step_of_apply_and_the_old_hosts_start_nothing() {
    let (mut site, ana) = signed_recovery();
    let hasty = Caller::of(&site, "operators/o2");
    let hasty = Caller { client: hasty.client.with_deadline(Duration::from_secs(2)), ..hasty };
    // The second point commits the plan. From there, the coordinator goes on by itself.
    let points = ["Built", "Staged", "Moved", "Installed", "Ended"];
    for (step, point) in points.into_iter().enumerate() {
        let orders = tempfile::tempdir().unwrap();
        fs::write(orders.path().join("order"), format!("Recovery{point} kill 1")).unwrap();
        let variables = [("QUORATE_FAILPOINTS", orders.path().display().to_string())];
        site.coordinator(1).runs_with(&variables);
        reboot(&mut site);
        site.until(point, || {
            assert!(step > 1 || hasty.apply(&site, 1, 0).is_err());
            orders.path().join("obeyed").exists()
        });
    }
    site.power_off(&[1]);
    site.boot(&[2, 3]);
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);
    site.is_blocked([2, 3], "waiting for the host of coordinator 1");

    site.boot(&[1]);
    ana.apply(&site, 1, 0).expect("a repeat");
    site.good(1, &format!("recover verify @plan --wait=100s {}", site.only(1)));
    site.until_open(&[1]);
    site.until_coordinators(&[2, 3], "RETIRED", &[]);
    site.fails(1, ABORT, REFUSED, "is not suspended");
}

#[test]
#[ignore = "restarts real daemons several times"]
fn a_command_on_the_host_completes_an_order_whose_agent_is_down() {
    let mut site = Site::start();
    let ana = Caller::of(&site, "operators/o1");
    site.power_off(&[2, 3]);
    site.agent(1).kill();
    ana.suspend(&site, 1);
    site.until("the advice", || ana.state(1).obstacle.contains("quorate recover collect"));
    site.fails(2, "status", 4, ABORT);
    site.good(1, "recover collect --config @coordinator-1/coordinator.toml --out @copy");
    ana.download(&site, 1);
    site.good(1, "recover plan @c1 --out @plan");
    sign(&site, 1);
    sign(&site, 2);
    ana.apply(&site, 1, 0).expect("a recovery");
    site.agent(1).start();
    site.until_open(&[1]);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn a_survivor_with_a_shorter_log_takes_the_other_survivors() {
    let mut site = Site(Options::of(5).build());
    (1..=5).for_each(|id| site.coordinator(id).start());
    site.certifies(2);
    site.coordinator(2).kill();
    site.certifies(1);
    (3..=5).for_each(|id| site.coordinator(id).kill());
    let ana = Caller::of(&site, "operators/o1");
    ana.suspend(&site, 1);
    ana.download(&site, 1);
    site.coordinator(2).start();
    ana.suspend(&site, 2);
    ana.download(&site, 2);
    site.good(1, "recover plan @c1 @c2 --out @plan");
    sign(&site, 1);
    sign(&site, 2);
    refused(ana.apply(&site, 2, 0), "that the plan keeps");
    for id in [2, 1] {
        ana.apply(&site, id, 1).expect("a recovery");
    }
    site.certifies(2);
}
