//! Four organisations with an authority each: a host obeys only its owner, and an authority issues
//! only its own party's names.

use std::fs;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::key::NoteSigner;
use quorate_attest::signed::Signed;
use quorate_platform::authority::{Authority, VALIDITY_DEFAULT};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;
use quorate_platform::tls::authority_digest;
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::scenario::WITHIN;
use quorate_tests::wait;
use serde_json::Value;

use crate::end_to_end::all_up;

const PARTIES: [u64; 4] = [1, 2, 3, 4];

/// Gives `folder` a certificate of `authority`, which is the only one in its `ca.pem`.
fn certify(deployment: &Deployment, authority: &Authority, (role, id): (Role, &str)) {
    let folder = match role {
        Role::Operator => deployment.root.join("operators").join(id),
        Role::Coordinator | Role::Agent | Role::Reader | Role::Alertmanager => {
            deployment.root.join(format!("{role}-{id}"))
        }
    };
    let identity = Identity::new(deployment.network.clone(), role, id).expect("an identity");
    let issued = authority.issue(&identity, VALIDITY_DEFAULT).expect("a certificate");
    for (name, pem) in [
        ("tls.pem", issued.certificate_pem()),
        ("tls.key", issued.key_pem()),
        ("ca.pem", authority.certificate_pem()),
    ] {
        fs::write(folder.join(name), pem).expect("written");
    }
}

fn pin(charter: &mut Charter, n: u64, authority: &Authority) {
    let digest = authority_digest(authority.certificate()).expect("a certificate");
    charter.set_authority(&format!("org{n}").parse().expect("a party"), digest).expect("a pin");
}

fn signed(deployment: &Deployment, charter: Charter) -> Signed<Charter> {
    let sign = |id: &String| {
        let key = key_file::load(&deployment.root.join("operators").join(id).join("key.pem"));
        let name = format!("{}/operator/{id}", deployment.network).parse().expect("a name");
        NoteSigner::new(name, key.expect("a key")).sign(&charter)
    };
    let lines = deployment.operators.iter().map(sign).collect();
    Signed::new(charter, lines)
}

fn append(path: &Path, text: &str) {
    fs::write(path, fs::read_to_string(path).expect("a file") + text).expect("written");
}

/// Starts a deployment in which orgN owns operator oN, member nN and coordinator N.
async fn start() -> (Deployment, [Authority; 4]) {
    let mut deployment = Options { operators: 4, members: 4, ..Options::of(4) }.build();
    let authorities = PARTIES.map(|_| Authority::new(&deployment.network).expect("an authority"));
    let mut charter = deployment.charter.statement.clone();
    charter.set_parties();
    let first = deployment.root.join("operators/o1");
    for (at, (n, authority)) in PARTIES.into_iter().zip(&authorities).enumerate() {
        let party = format!("org{n}").parse().expect("a party");
        charter.set_party_of_coordinator(n, &party);
        charter.operator[at].domain = Some(party.clone());
        charter.member[at].domain = Some(party);
        pin(&mut charter, n, authority);
        for (role, prefix) in [(Role::Coordinator, ""), (Role::Agent, "n"), (Role::Operator, "o")] {
            certify(&deployment, authority, (role, &format!("{prefix}{n}")));
        }
    }
    // The harness asks as o1 and follows no charter, like a program of an earlier release.
    append(&first.join("tls.pem"), authorities[0].certificate_pem());
    authorities[1..].iter().for_each(|it| append(&first.join("ca.pem"), it.certificate_pem()));
    deployment.charter = signed(&deployment, charter);
    let daemons = deployment.coordinators.values().map(|it| &it.folder);
    for folder in
        daemons.chain(deployment.agents.values().map(|it| &it.folder)).chain([&deployment.root])
    {
        fs::write(folder.join("charter.leaf"), deployment.charter.to_bytes()).expect("written");
    }
    deployment.start().await;
    (deployment, authorities)
}

/// Returns whether the command succeeds, and all that it prints.
fn run(deployment: &Deployment, operator: &str, arguments: &[&str]) -> (bool, String) {
    let output = deployment.quorate(operator, arguments);
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

const RESTART: [&str; 8] =
    ["proposal", "create", "restart", "member:n4", "--param", "planned=yes", "--reason", "a test"];

/// Proposes and approves a restart of n4 as `operator`, and returns the proposal's id.
fn restart_n4(deployment: &Deployment, operator: &str) -> String {
    let arguments = [&RESTART[..], &["--approve", "--confirm", "-o", "json"]].concat();
    let opened: Value =
        serde_json::from_slice(&deployment.stdout(operator, &arguments)).expect("JSON");
    opened["proposal"]["id"].as_str().expect("an id").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_operator_restarts_an_organisations_member() {
    let (deployment, _authorities) = start().await;
    all_up(&deployment).await;
    let (_, forecast) = run(&deployment, "o2", &[&RESTART[..], &["--dry-run"]].concat());
    assert!(forecast.contains("o4 proposes it with --approve"), "{forecast}");

    // Not even all other organisations together can restart it.
    let id = restart_n4(&deployment, "o2");
    for operator in ["o1", "o3"] {
        let (is_ok, said) = run(&deployment, operator, &["vote", "approve", &id]);
        assert!(is_ok || said.contains("has ended: decided"), "{said}");
    }
    let decision = format!("{}/1", deployment.cluster);
    wait::until_true("the refusal with its way forward", WITHIN, || {
        let (_, shown) = run(&deployment, "o2", &["decision", "show", &decision]);
        shown.contains("o4 proposes it with --approve") && shown.contains("refused")
    })
    .await;
    assert_eq!(deployment.members["n4"].starts(), 1);
    let (_, readiness) = run(&deployment, "o2", &["doctor", "--ignore", "consent", "-o", "json"]);
    let note =
        "consent:agent/n4  its owner's settings have refused decision 1.1 (restart member:n4)";
    let compares_sinks = readiness.replace(' ', "").contains(r#""check":"sinks""#);
    assert!(readiness.contains(note) && !compares_sinks, "{readiness}");
    let adopted = fs::read_to_string(deployment.agents["n4"].folder.join("data/consent.operators"));
    assert!(adopted.expect("the adopted operators").contains("/operator/o4+"));

    restart_n4(&deployment, "o4");
    drop(
        deployment
            .operator("o1")
            .ends(&deployment.cluster, 2, DecisionState::Effective, WITHIN)
            .await,
    );
    assert_eq!(deployment.members["n4"].starts(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_amendment_alone_replaces_an_authority_and_none_issues_another_partys_names() {
    let (mut deployment, authorities) = start().await;
    let is_admitted = |deployment: &Deployment, operator: &str| {
        run(deployment, operator, &["charter", "show", "--next", "--timeout", "3s"]).0
    };
    wait::until_true("o4 is admitted", WITHIN, || is_admitted(&deployment, "o4")).await;
    certify(&deployment, &authorities[1], (Role::Operator, "o3"));
    assert!(!is_admitted(&deployment, "o3"), "org2 has issued the name of org3's operator");

    let new = Authority::new(&deployment.network).expect("an authority");
    let former = &deployment.charter.statement;
    let epoch = former.epoch.next().expect("an epoch");
    let mut next = Charter { epoch, previous: Some(former.id()), ..former.clone() };
    pin(&mut next, 4, &new);
    let note = deployment.root.join("next.note");
    fs::write(&note, signed(&deployment, next).to_bytes()).expect("written");
    let (note, confirm) = (note.display().to_string(), format!("--confirm={}", deployment.network));
    let amend = ["submit", &note, &confirm];
    wait::until_true("the amendment is in force", WITHIN, || {
        drop(deployment.quorate("o2", &amend));
        run(&deployment, "o2", &["charter", "show", "--next"]).1.contains("\nepoch 3\n")
    })
    .await;
    wait::until_true("the former authority admits nobody", WITHIN, || {
        !is_admitted(&deployment, "o4")
    })
    .await;

    // No other host has a file that names the new authority.
    certify(&deployment, &new, (Role::Operator, "o4"));
    certify(&deployment, &new, (Role::Coordinator, "4"));
    wait::until_true("the new authority is trusted", WITHIN, || is_admitted(&deployment, "o4"))
        .await;
    deployment.kill_coordinators(&[4, 3]);
    deployment.coordinators.get_mut(&4).expect("coordinator 4").process.start();
    wait::until_true("coordinator 4 makes a Raft quorum", WITHIN, || {
        is_admitted(&deployment, "o2")
    })
    .await;
    deployment.kill_coordinators(&[1, 2]);
    wait::until_true("an operator's earlier context accepts coordinator 4", WITHIN, || {
        run(&deployment, "o2", &["charter", "show", "--stale", "--timeout", "3s"]).0
    })
    .await;
}
