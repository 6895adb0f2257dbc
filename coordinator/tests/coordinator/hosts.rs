//! One bad host among three: a firewall, a full disk, a wrong clock, a partition.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use quorate_coordinator::{Config, Coordinator, Running, runtime::environment::Environment};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{Dial, Io, tcp},
    error_code::ErrorCode,
    pb::v1::{self as pb, OpenProposalRequest, watch_decisions_response::Event},
};
use tokio::sync::watch;

use crate::support::{
    Deployment,
    steps::{decide, facts_known, leader, observe_down, open_request},
    until, within,
};

/// A fake firewall between coordinators: the blocked pairs of a source and an address.
#[derive(Clone, Default)]
struct Firewall(watch::Sender<BTreeSet<(u64, String)>>);

impl Firewall {
    fn block(&self, sources: impl IntoIterator<Item = u64>, address: &str) {
        let pairs = sources.into_iter().map(|id| (id, address.to_owned()));
        self.0.send_modify(|blocked| blocked.extend(pairs));
    }

    /// Refuses blocked connections of coordinator `from`, and cuts the established ones.
    fn dial(&self, from: u64) -> Dial {
        let rules = self.0.clone();
        Arc::new(move |address: String| {
            let (mut rules, pair) = (rules.subscribe(), (from, address.clone()));
            Box::pin(async move {
                if rules.borrow().contains(&pair) {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                let mut outside = tcp()(address).await?;
                let (near, mut far) = tokio::io::duplex(1 << 16);
                tokio::spawn(async move {
                    tokio::select! {
                        _ended = tokio::io::copy_bidirectional(&mut far, &mut outside) => {}
                        _blocked = rules.wait_for(|blocked| blocked.contains(&pair)) => {}
                    }
                });
                Ok(Box::new(near) as Box<dyn Io>)
            })
        })
    }
}

struct Site {
    deployment: Deployment,
    firewall: Firewall,
    running: BTreeMap<u64, Running>,
    config: Config,
}

impl Site {
    async fn start(change: impl Fn(&mut Config)) -> Self {
        let (deployment, firewall) = (Deployment::new(3, 0), Firewall::default());
        let starting = deployment.configs.iter().map(|(id, path)| {
            let mut config = Config::load(path).unwrap();
            change(&mut config);
            let environment = Environment { dial: firewall.dial(*id), ..Environment::machine() };
            async move { (*id, Coordinator::start_on(config, environment).await.unwrap()) }
        });
        let running = futures::future::join_all(starting).await.into_iter().collect();
        let config = Config::load(&deployment.configs[&1]).unwrap();
        let site = Self { deployment, firewall, running, config };
        until("the charter is in force everywhere", || async {
            site.running.values().all(|one| one.handle().in_force().is_some()).then_some(())
        })
        .await;
        site
    }

    async fn leader(&self) -> u64 {
        until("a leader", || async { leader(&self.running) }).await
    }
}

fn open(deployment: &Deployment, nonce: u8) -> OpenProposalRequest {
    open_request(&deployment.proposal("ana", "n1", nonce))
}

async fn a_blocked_leader_hands_over(peer_port: bool, public_port: bool) {
    let site = Site::start(|_| {}).await;
    let blocked = site.leader().await;
    if peer_port {
        site.firewall.block(1..=3, &site.config.peers[&blocked]);
    }
    if public_port {
        site.firewall.block(1..=3, &site.config.clients[&blocked]);
    }
    until("another coordinator leads, and the blocked one knows that it does not", || async {
        let leads = |id: u64| site.running[&id].handle().leads();
        (!leads(blocked) && (1..=3).any(leads)).then_some(())
    })
    .await;
    let ana = site.deployment.client_of(Role::Operator, "ana", (1..=3).filter(|id| *id != blocked));
    ana.open_proposal(open(&site.deployment, 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_if_either_port_or_both_cannot_be_reached() {
    let ports = [(true, false), (false, true), (true, true)];
    let cases = ports.map(|(peer, public)| Box::pin(a_blocked_leader_hands_over(peer, public)));
    futures::future::join_all(cases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_firewall_rule_and_one_followers_complaint_cause_no_election() {
    // Long enough that a busy machine causes no election either.
    let site = Site::start(|config| {
        (config.raft.election_min_ms, config.raft.election_max_ms) = (5_000, 6_000);
    })
    .await;
    let first = site.leader().await;
    let term = || site.running[&first].handle().raft_view().term;
    let before = term();
    site.config.clients.values().for_each(|address| site.firewall.block(1..=3, address));
    site.firewall.block([first % 3 + 1], &site.config.peers[&first]);
    // Twice the time that a handover takes here.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!((site.leader().await, term()), (first, before));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_skips_a_leader_or_follower_with_a_full_store_and_the_error_names_it() {
    let site = Site::start(|config| {
        if config.id != 3 {
            config.store.quota_bytes = 1;
        }
    })
    .await;
    let deployment = &site.deployment;
    let refused = deployment.client_of(Role::Operator, "ana", [2, 1]);
    let refused = refused.open_proposal(open(deployment, 1)).await.unwrap_err();
    let problem = refused.problem().unwrap();
    assert_eq!((problem.code(), problem.coordinator()), (ErrorCode::StoreQuota, Some(2)));
    assert!(problem.message().starts_with("coordinator 2: "), "{problem}");
    let ana = deployment.client(Role::Operator, "ana");
    ana.transfer_leader(pb::TransferLeaderRequest { to: 1, ..Default::default() }).await.unwrap();
    ana.open_proposal(open(deployment, 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_an_unreachable_follower_is_refused_without_an_election() {
    // Long enough that a busy machine causes no election either.
    let site = Site::start(|config| {
        (config.raft.election_min_ms, config.raft.election_max_ms) = (5_000, 6_000);
    })
    .await;
    let first = site.leader().await;
    let (cut, view) = (first % 3 + 1, || site.running[&first].handle().raft_view());
    let before = view().term;
    site.firewall.block(1..=3, &site.config.peers[&cut]);
    until("the follower is silent", || async {
        view().matched[&cut].1.is_none_or(|heard| heard > Duration::from_secs(1)).then_some(())
    })
    .await;
    let ana = site.deployment.client(Role::Operator, "ana");
    let request = |to| pb::TransferLeaderRequest { to, ..Default::default() };
    let refused = ana.transfer_leader(request(cut)).await.unwrap_err();
    assert_eq!(refused.problem().unwrap().code(), ErrorCode::ExpectationFailed);
    assert_eq!((view().leader, view().term), (Some(first), before));
    assert_eq!(ana.transfer_leader(request(0)).await.unwrap().leader_id, cut % 3 + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_passes_over_a_follower_with_a_wrong_clock() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let first = until("a leader", || async { leader(&running) }).await;
    let wrong = first % 3 + 1;
    deployment.shifts[&wrong].store(3_600_000, Ordering::Relaxed);
    let request = OpenProposalRequest { validate_only: true, ..open(&deployment, 1) };
    let ana = deployment.client_of(Role::Operator, "ana", [wrong, first]);
    ana.open_proposal(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_leaves_a_coordinator_that_is_cut_off() {
    let site = Site::start(|_| {}).await;
    let deployment = &site.deployment;
    let (cut, others) = (3, deployment.client_of(Role::Operator, "ana", [1, 2]));
    site.firewall.block(1..=3, &site.config.peers[&cut]);
    site.config.peers.values().for_each(|address| site.firewall.block([cut], address));
    observe_down(deployment, 1).await;
    facts_known(&others, 9).await;
    let decided = decide(deployment, &others, 1).await;
    let client = deployment.client_of(Role::Operator, "ana", [cut, 1, 2]);
    let mut watch = client.watch(pb::WatchDecisionsRequest::default());
    let seen = within("the decision arrives", async {
        loop {
            if let Some(Event::Decision(decision)) = watch.next().await.unwrap().event {
                return decision;
            }
        }
    });
    assert_eq!(Box::pin(seen).await.token, decided.token);
}
