//! The renewal that `up` and `apply` share, on the folders of `init`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_ops::renewal::Renewal;
use quorate_ops::session::{self, Context, Session};
use quorate_ops::signing::Signer;
use quorate_ops::tls;
use quorate_platform::identity::Role;
use quorate_tests::deployment::{Deployment, Options};

use super::{WITHIN, reload, shell};

fn run_of(authorities: Option<&str>) -> Renewal<'_> {
    Renewal::new(authorities, false)
}

async fn up_agent<'a>(folder: &Path, authorities: Option<&'a str>) -> Renewal<'a> {
    let mut run = run_of(authorities);
    run.host(Role::Agent, &folder.join("agent.toml")).await.expect("an agent's folder");
    run
}

/// Does the part of `up` on every host, and returns the changes.
pub(super) async fn up(deployment: &Deployment, authorities: Option<&str>) -> Vec<String> {
    let mut run = run_of(authorities);
    for one in deployment.coordinators.values() {
        run.host(Role::Coordinator, &one.folder.join("coordinator.toml")).await.expect("renewed");
    }
    for one in deployment.agents.values() {
        run.changes.extend(up_agent(&one.folder, authorities).await.changes);
    }
    run.changes
}

/// Does the part of one operator's `apply`.
pub(super) async fn apply<'a>(
    deployment: &Deployment,
    operator: &str,
    authority: Option<&Path>,
    authorities: Option<&'a str>,
) -> Renewal<'a> {
    let options = session::Options {
        client_config: Some(deployment.root.join("config.toml")),
        context: Some(operator.to_owned()),
        ..session::Options::new(WITHIN)
    };
    let context = Context::of(&options).expect("a context");
    let signer = [Signer::of(None, &context).expect("a key")];
    let authority = authority.map(|folder| tls::authority(folder).expect("an authority"));
    let mut run = run_of(authorities);
    run.operator(&context, &signer, authority.as_ref()).await.expect("her own certificate");
    if let Some(authority) = &authority {
        let session = Session::open(&options).expect("a session");
        run.issue(&session, &signer, &deployment.charter.statement, authority)
            .await
            .expect("issued");
    }
    run
}

/// Runs `apply` as every operator, of whom the first has `authority`, and then `up` on every host.
pub(super) async fn everywhere(
    deployment: &Deployment,
    authority: &Path,
    authorities: Option<&str>,
) -> Vec<String> {
    let mut changes = Vec::new();
    for (at, operator) in deployment.operators.iter().enumerate() {
        let authority = (at == 0).then_some(authority);
        changes.extend(apply(deployment, operator, authority, authorities).await.changes);
    }
    changes.extend(up(deployment, authorities).await);
    reload(deployment).await;
    changes
}

fn days_left(folder: &Path) -> u64 {
    let own = tls::inspect(&folder.join("tls.pem")).expect("a certificate").remove(0);
    own.not_after.duration_since(std::time::SystemTime::now()).unwrap_or_default().as_secs()
        / 86_400
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_is_due_is_renewed_once_and_only_for_the_charters_key() {
    let deployment = Options::of(3).started().await;
    let root = &deployment.root;
    // A certificate is backdated by an hour, so these are in their last third.
    let due = "prod/coordinator-2 prod/agent-n1 prod/operators/o1 prod/operators/o2";
    shell(&deployment, &[
        format!("quorate tls renew {due} --authority prod --valid-for 20m"),
        "quorate tls renew prod/coordinator-2 --authority prod --valid-for 20m --host q2.example.org,127.0.0.1".into(),
        // An earlier host of n3 has its name and a valid certificate, and not the charter's key.
        "mkdir earlier && cp -r prod/agent-n3/{*.toml,*.pem,*.key,charter.leaf} earlier/".into(),
        "cp prod/agent-n2/vote.pem earlier/vote.pem".into(),
        "quorate tls renew earlier --authority prod --valid-for 20m --new-key".into(),
    ]);
    let earlier = super::home(&deployment).join("earlier");
    let key = fs::read(root.join("agent-n1/tls.key")).expect("a key");
    up(&deployment, None).await;
    apply(&deployment, "o2", None, None).await;
    let warnings = up_agent(&earlier, None).await.warnings;
    assert!(warnings[0].contains("tls.csr") && earlier.join("tls.csr").exists(), "{warnings:?}");

    let first = apply(&deployment, "o1", Some(root), None).await;
    let issued = first.changes.iter().filter_map(|it| it.strip_prefix("issue a certificate for "));
    assert_eq!(Vec::from_iter(issued), ["agent/n1", "coordinator/2", "operator/o1", "operator/o2"]);
    assert!(first.warnings.iter().any(|it| it.contains("renewal of agent/n3")), "{first:?}");
    let again = apply(&deployment, "o1", Some(root), None).await;
    assert!(again.changes.is_empty(), "{again:?}");
    let mut dry = Renewal::new(None, true);
    assert!(dry.host(Role::Agent, &root.join("agent-n1/agent.toml")).await.expect("a dry run"));
    assert_eq!(days_left(&root.join("agent-n1")), 0);

    assert_eq!(everywhere(&deployment, root, None).await.len(), 3);
    assert!(up_agent(&earlier, None).await.changes.is_empty() && days_left(&earlier) == 0);
    for folder in due.split(' ').map(|it| root.join(it.trim_start_matches("prod/"))) {
        assert!(days_left(&folder) >= 364 && !folder.join("tls.csr").exists(), "{folder:?}");
    }
    let own = tls::inspect(&root.join("coordinator-2/tls.pem")).expect("a certificate").remove(0);
    assert_eq!(own.hosts, ["q2.example.org", "127.0.0.1"]);
    assert_eq!(fs::read(root.join("agent-n1/tls.key")).expect("a key"), key);
    assert_eq!(everywhere(&deployment, root, None).await, [""; 0]);

    // A requested key is due at once.
    shell(&deployment, &["quorate tls renew prod/agent-n1 --new-key".into()]);
    up(&deployment, None).await;
    assert_eq!(everywhere(&deployment, root, None).await.len(), 2);
    assert_ne!(fs::read(root.join("agent-n1/tls.key")).expect("a key"), key);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_authority_waits_for_every_daemon_and_the_old_one_cannot_be_dropped_early() {
    let deployment = Options::of(3).started().await;
    let create = format!("quorate tls create-authority new --network {}", deployment.network);
    shell(&deployment, &[create]);
    let new = super::home(&deployment).join("new");
    let pem = |folder: &Path| fs::read_to_string(folder.join("ca.pem")).expect("an authority");
    let (only_new, both) = (pem(&new), pem(&deployment.root) + &pem(&new));
    up(&deployment, None).await;
    up_agent(&deployment.agents["n1"].folder, Some(&both)).await;

    let early = apply(&deployment, "o1", Some(&new), Some(&both)).await;
    assert!(early.changes.iter().all(|it| !it.starts_with("issue")), "{early:?}");
    assert!(early.warnings[0].contains("until agent/n2, agent/n3, coordinator/1"), "{early:?}");
    let config = deployment.agents["n1"].folder.join("agent.toml");
    for is_dry_run in [true, false] {
        let mut run = Renewal::new(Some(&only_new), is_dry_run);
        let refusal = run.host(Role::Agent, &config).await.expect_err("its issuer is missing");
        assert!(refusal.message.contains("no trusted authority issued it"), "{refusal:?}");
    }
    assert_eq!(pem(&deployment.agents["n1"].folder), both);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_and_operators_are_renewed_after_their_expiry() {
    const VALIDITY: Duration = Duration::from_secs(20);
    let deployment = Options::of(3).started().await;
    let root = &deployment.root;
    let folders = ["agent-n1", "operators/o1", "operators/o2"].map(|it| root.join(it));
    let authority = tls::authority(root).expect("an authority");
    for folder in &folders {
        tls::renew(folder, &authority, (None, &[], false), VALIDITY).expect("a short certificate");
    }
    up_agent(&folders[0], None).await;
    apply(&deployment, "o2", None, None).await;
    tokio::time::sleep(VALIDITY + Duration::from_secs(1)).await;
    super::assert_refused(&deployment.quorate("o2", &["status"]), 2, "quorate apply");

    everywhere(&deployment, root, None).await;
    assert!(folders.iter().all(|folder| days_left(folder) >= 364));
    super::restart_member(&deployment, "n1", |arguments| deployment.quorate("o2", arguments)).await;
}
