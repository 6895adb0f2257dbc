//! Certificates of a running deployment: the how-tos, under load and after expiry.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, ProposalId};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_harness::process::isolated;
use quorate_proto::client::Endpoint;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::client::{Draft, Party, reason};
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::wall_clock::{self, WallClock};
use quorate_tests::{binary, wait};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    WITHIN, assert_refused, follow, home, reload, renewal, restart, restart_member, section, shell,
};

const RENEW: &str = "change-the-charter";
const DAYS_366: u64 = 366 * 86_400;

/// Two operators who decide one action after another, each time over new connections. A decision
/// needs both votes.
struct Voters {
    folders: Vec<PathBuf>,
    endpoints: Vec<Endpoint>,
    charter: Charter,
    cluster: ClusterId,
    agents: Vec<KeyName>,
}

impl Voters {
    fn of(deployment: &Deployment) -> Self {
        let folder = |id: &String| deployment.root.join("operators").join(id);
        Self {
            folders: deployment.operators.iter().take(2).map(folder).collect(),
            endpoints: deployment.endpoints(),
            charter: deployment.charter.statement.clone(),
            cluster: deployment.cluster.clone(),
            agents: deployment.agents.values().map(|agent| agent.name.clone()).collect(),
        }
    }

    /// Returns the acknowledged votes. Every proposal must take effect.
    async fn run(
        self,
        rounds: watch::Sender<usize>,
        stop: CancellationToken,
    ) -> Vec<(ProposalId, KeyName)> {
        let mut acknowledged = Vec::new();
        for round in (1..).take_while(|_| !stop.is_cancelled()) {
            let open = |folder: &PathBuf| {
                Party::open(folder, &folder.join("key.pem"), self.endpoints.clone())
            };
            let operators: Vec<Party> = self.folders.iter().map(open).collect();
            let executors = [self.agents[round % self.agents.len()].clone()];
            let target = format!("service:s{round}");
            let draft = Draft { kind: Kind::Halt, target: &target, executors: &executors };
            let proposal = operators[0].draft(&self.charter, &self.cluster, &draft);
            operators[0].open_proposal(&proposal).await.expect("an open proposal");
            for operator in &operators {
                match operator.vote(&proposal, VoteChoice::Approve).await {
                    Ok(_) => acknowledged.push((proposal.id(), operator.name.clone())),
                    // On a loaded host, the client may repeat a vote that has already decided.
                    Err(error) => assert_eq!(reason(&error), Some(ErrorCode::ProposalClosed)),
                }
            }
            let number = operators[0].decided(&proposal.id(), WITHIN).await;
            operators[0].ends(&self.cluster, number, DecisionState::Effective, WITHIN).await;
            rounds.send_replace(round);
        }
        acknowledged
    }
}

/// Waits for a whole round that began after this call.
async fn next_round(rounds: &mut watch::Receiver<usize>) {
    let now = *rounds.borrow();
    rounds.wait_for(|round| *round >= now + 2).await.expect("the voters continue");
}

/// Copies the TLS files of the first operator, and returns the directory.
fn copy_identity(deployment: &Deployment, name: &str) -> PathBuf {
    let copy = home(deployment).join(name);
    fs::create_dir(&copy).expect("a directory");
    for file in ["tls.pem", "tls.key", "ca.pem"] {
        fs::copy(deployment.root.join("operators/o1").join(file), copy.join(file)).expect(file);
    }
    copy
}

fn status_as(deployment: &Deployment, identity: &Path, timeout: &str) -> Output {
    let identity = identity.to_str().expect("UTF-8");
    deployment.quorate("o1", &["status", "--identity", identity, "--timeout", timeout])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "half a minute"]
async fn certificates_and_their_authority_are_replaced_under_load_and_no_vote_is_lost() {
    let mut deployment = Options { adapter: Adapter::Counted, ..Options::of(3) }.started().await;
    let old = copy_identity(&deployment, "old");
    let ((progress, mut rounds), stop) = (watch::channel(0), CancellationToken::new());
    let (voters, stopped, runtime) = (Voters::of(&deployment), stop.clone(), Handle::current());
    let voters =
        tokio::task::spawn_blocking(move || runtime.block_on(voters.run(progress, stopped)));
    // A failed assertion must end the voters too.
    let stop = stop.drop_guard();
    next_round(&mut rounds).await;

    for title in ["Renew on the host", "Renew on another host"] {
        let commands = section(&deployment, RENEW, title);
        follow(&mut deployment, &commands, async || next_round(&mut rounds).await).await;
    }
    // The authority is replaced as `up` and `apply` do it: trust both, renew, and drop the old one.
    let create = format!("quorate tls create-authority new --network {}", deployment.network);
    shell(&deployment, &[create]);
    let new = home(&deployment).join("new");
    let pem = |folder: &Path| fs::read_to_string(folder.join("ca.pem")).expect("an authority");
    let both = pem(&deployment.root) + &pem(&new);
    for (authorities, changes) in [(&both, 9), (&both, 18), (&pem(&new), 9), (&pem(&new), 0)] {
        let made = renewal::everywhere(&deployment, &new, Some(authorities)).await;
        assert_eq!(made.len(), changes, "{made:?}");
        next_round(&mut rounds).await;
    }
    let reader = [
        "quorate tls install prod/reader --ca prod/ca.pem --ca new/ca.pem",
        "quorate tls renew prod/reader --authority new",
    ];
    shell(&deployment, &reader.map(str::to_owned));
    // The daemons that only reloaded must accept new connections from those that start again.
    let leader = deployment.leader().await;
    let follower = deployment.coordinators.iter_mut().find(|(id, _)| **id != leader);
    restart(&mut follower.expect("a follower").1.process);
    next_round(&mut rounds).await;
    drop(stop);
    let acknowledged = voters.await.expect("no call failed");

    let log = WholeLog::read(&deployment.operator("o1")).await;
    drop(log.verify(&deployment.charter.statement));
    deployment.certified(log.leaves.len() as u64).await;
    let mut logged = BTreeSet::new();
    for (_, decision) in log.decisions() {
        let voters = decision.votes.note().lines.into_iter().map(|line| line.name);
        logged.extend(voters.map(|voter| (decision.proposal.id(), voter)));
    }
    assert!(acknowledged.len() >= 14, "only {} votes", acknowledged.len());
    for (proposal, voter) in acknowledged {
        assert!(logged.contains(&(proposal, voter.to_string())), "{voter} on {proposal} is lost");
    }

    // This client accepts the coordinators, and they refuse its certificate.
    fs::copy(new.join("ca.pem"), old.join("ca.pem")).expect("the new authority");
    assert!(status_as(&deployment, &deployment.root.join("reader"), "2m").status.success());
    assert!(!status_as(&deployment, &old, "5s").status.success());
    assert!(deployment.coordinators[&leader].process.log_text().contains("authority was removed"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl and openssl"]
async fn curl_and_openssl_read_with_a_reader_certificate_and_the_real_host() {
    let mut deployment = Options::of(3).started().await;
    let commands = section(&deployment, RENEW, "Issue a read-only certificate");
    let metrics = shell(&deployment, &commands);
    assert!(metrics.contains("quorate_tls_certificate_not_after_timestamp_seconds"), "{metrics}");

    let address = deployment.coordinators[&2].endpoint.address.clone();
    let by_name = address.replace("127.0.0.1", "localhost");
    let curl = format!(
        "curl --fail --ipv4 --noproxy '*' --cacert prod/ca.pem --cert prod/reader/tls.pem \
         --key prod/reader/tls.key https://{by_name}/metrics"
    );
    let commands = [
        format!("code=0; {curl} || code=$?; test $code = 60"),
        "quorate tls renew prod/coordinator-2 --authority prod --host localhost,127.0.0.1".into(),
        "systemctl reload quorate-coordinator".into(),
        curl,
        format!(
            "openssl s_client -connect {address} -CAfile prod/ca.pem -cert prod/reader/tls.pem \
             -key prod/reader/tls.key -verify_return_error -verify_hostname localhost </dev/null"
        ),
    ];
    let printed = follow(&mut deployment, &commands, async || {}).await;
    assert!(printed.contains("quorate_connections"), "{printed}");
    assert!(printed.contains("Verified peername: localhost"), "{printed}");

    let reader = deployment.root.join("reader");
    let key = deployment.root.join("operators/o1/key.pem");
    let [reader, key] = [&reader, &key].map(|path| path.to_str().expect("UTF-8"));
    let pause =
        ["automation", "pause", "--reason=test", "--for=1m", "--identity", reader, "--key", key];
    assert_refused(&deployment.quorate("o1", &pause), 8, "ROLE_NOT_ALLOWED");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs openssl"]
async fn a_deployment_moves_to_an_rsa_authority_with_an_intermediate() {
    let mut deployment = Options::of(3).started().await;
    let commands = section(&deployment, RENEW, "Use your own authority");
    follow(&mut deployment, &commands, async || {}).await;
    // Every connection is now made anew.
    deployment.coordinators.values_mut().for_each(|one| restart(&mut one.process));
    restart_member(&deployment, "n1", |arguments| deployment.quorate("o1", arguments)).await;

    // The intermediate alone is enough, and its key may be another kind than the root's.
    let commands = [
        "quorate tls install prod/operators/o2 --ca issuing.pem",
        "quorate status --context o2 --timeout 2m",
        "cat prod/agent-n1/{tls,ca}.pem > all.pem && openssl storeutl -noout -text all.pem | tr -d ' '",
    ];
    let shown = shell(&deployment, &commands.map(str::to_owned));
    assert!(shown.contains("CN=Exampleissuing") && shown.contains("CN=Exampleroot"), "{shown}");
    assert!(!shown.contains("Quorateauthority"), "{shown}");
}

/// Runs the command line as the first operator, with a clock that is 366 days behind.
fn a_year_ago(deployment: &Deployment, arguments: &[&str]) -> Output {
    isolated(binary::of_this_build())
        .args(arguments)
        .current_dir(&deployment.root)
        .env("QUORATE_CONFIG", "config.toml")
        .env("LD_PRELOAD", wall_clock::library().expect("libfaketime"))
        .env("FAKETIME", format!("-{DAYS_366}"))
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .output()
        .expect("quorate runs")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn a_deployment_with_expired_certificates_works_again_after_renewal() {
    // A year ago, the certificates were issued and a member was restarted.
    let mut deployment = Options::of(3).build();
    let renew = "tls renew --authority . coordinator-1 coordinator-2 coordinator-3 agent-n1 \
                 agent-n2 agent-n3 operators/o1 operators/o2 operators/o3 reader";
    let renewed = a_year_ago(&deployment, &renew.split_whitespace().collect::<Vec<_>>());
    assert!(renewed.status.success(), "{renewed:?}");
    let coordinators = deployment.coordinators.values_mut().map(|one| &mut one.process);
    let daemons = coordinators.chain(deployment.agents.values_mut().map(|one| &mut one.process));
    let clocks: Vec<WallClock> = daemons.map(WallClock::of).collect();
    clocks.iter().for_each(|clock| clock.behind(Span::from_secs(366 * 86_400)));
    deployment.start_members();
    deployment.start_coordinators();
    deployment.start_agents();
    restart_member(&deployment, "n1", |arguments| a_year_ago(&deployment, arguments)).await;
    deployment.agents.values_mut().for_each(|agent| agent.process.kill());
    deployment.kill_coordinators(&[1, 2, 3]);

    // Today the daemons start again, and every certificate has expired.
    clocks.iter().for_each(WallClock::right);
    deployment.start_coordinators();
    deployment.start_agents();
    assert_refused(&deployment.quorate("o1", &["status"]), 2, "quorate tls renew");
    for one in deployment.coordinators.values() {
        let waits = || one.process.log_text().contains("waiting for a valid TLS certificate");
        wait::until_true("a coordinator reports the expiry", WITHIN, waits).await;
    }
    let config = deployment.agents["n2"].folder.join("agent.toml");
    let check = ["agent", "run", "--check", "--config", config.to_str().expect("UTF-8")];
    assert_refused(&binary::run(&check, None), 2, "expired");

    let mut commands = section(&deployment, RENEW, "Renew on the host");
    assert!(commands.pop().is_some_and(|last| last.starts_with("systemctl reload")));
    // The rig's clock files lie beside the folders too.
    commands.insert(0, "GLOBIGNORE+=':prod/*.clock'".to_owned());
    shell(&deployment, &commands);
    reload(&deployment).await;
    restart_member(&deployment, "n2", |arguments| deployment.quorate("o1", arguments)).await;

    let log = WholeLog::read(&deployment.operator("o1")).await;
    drop(log.verify(&deployment.charter.statement));
    let decisions = log.decisions();
    let [first, last] = [decisions.first(), decisions.last()].map(|it| &it.expect("a decision").1);
    let apart = last.proposal.expires.since(first.proposal.expires);
    assert!(apart >= Span::from_secs(365 * 86_400), "{apart:?}");
}
