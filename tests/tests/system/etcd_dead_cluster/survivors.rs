//! Survivors as operators find them: rebooted, stopped, compacted, at their quota, behind TLS and a login.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};

use quorate_tests::deployment::{Adapter, Deployment, Options, SafetyWaits, gate_command};
use quorate_tests::etcd_stage::{Stage, WITHIN};
use quorate_tests::process::Process;
use quorate_tests::{etcd, settings, wait};
use toml::Value;

const KEYS: usize = 30;

fn deployment() -> Deployment {
    Options {
        adapter: Adapter::Etcd,
        holds: SafetyWaits::Short { grace_ms: 1_000 },
        ..Options::of(3)
    }
    .build()
}

/// Returns n1's flags as pairs of name and value.
fn flags(deployment: &Deployment) -> Vec<(String, String)> {
    let voters: Vec<_> = deployment.seats.iter().take(3).collect();
    let command = deployment.seat("n1").command(&voters, "new");
    command[1..].chunks(2).map(|pair| (pair[0][2..].to_owned(), pair[1].clone())).collect()
}

/// Replaces n1's command behind its gate, for the test and for its agent.
fn run_as(deployment: &mut Deployment, command: &[String]) {
    let config = deployment.agents["n1"].folder.join("agent.toml");
    let command = gate_command(&config, command);
    settings::edit(&config, |table| {
        settings::sub(table, "member_process").insert("command".into(), command.clone().into());
    });
    let member = deployment.members.get_mut("n1").expect("n1");
    member.process = Process::of("n1".to_owned(), &command, member.process.log_path().to_owned());
}

async fn start(mut deployment: Deployment) -> (Stage, String) {
    deployment.start_etcd().await;
    let url = deployment.seat("n1").client_url();
    for key in 0..KEYS {
        let key = format!("before/{key}");
        wait::until("a write", WITHIN, async || etcd::put(&url, &key, "x").await.then_some(()))
            .await;
    }
    // No load: it would retry without a pause once its writes are refused.
    let idle = etcd::Load::start(vec![deployment.seat("n4").client_url()]);
    let mut stage = Stage::of(deployment);
    std::mem::replace(&mut stage.load, idle).end().await;
    (stage, url)
}

fn etcdctl(url: &str, words: &[&str]) -> Output {
    Command::new("etcdctl")
        .args(["--dial-timeout=10s", "--endpoints", url])
        .args(words)
        .output()
        .expect("etcdctl")
}

async fn until_ok(url: &str, words: &[&str]) -> String {
    let ran = async || Some(etcdctl(url, words)).filter(|output| output.status.success());
    let output = wait::until(&format!("etcdctl {words:?}"), WITHIN, ran).await;
    String::from_utf8_lossy(&output.stdout).into_owned()
}

async fn keys(url: &str, login: &[&str]) -> usize {
    let words = [login, &["get", "--prefix", "--keys-only", "before/"]].concat();
    until_ok(url, &words).await.matches("before/").count()
}

/// Kills all three members. Only n1 keeps its data.
async fn lose_power(stage: &mut Stage) {
    for name in ["n2", "n3"] {
        stage.deployment.lose(name).await;
    }
    stage.deployment.members.get_mut("n1").expect("n1").kill();
    stage.suspected(&["n2", "n3"]).await;
}

async fn recover(stage: &Stage, more: &[&str]) {
    let mut words = stage.declaration("n1", &["n2", "n3"]);
    words.extend(more.iter().map(|word| (*word).to_owned()));
    let id = stage.open(&words).await;
    for operator in ["o1", "o2", "o3"] {
        stage.approve(operator, &id, &[]).await;
    }
    drop(stage.effective(stage.decided(&id).await).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd-server and etcd-client"]
async fn a_rebooted_survivor_with_a_configuration_file_tls_and_a_login_is_recovered() {
    if !etcd::is_installed("etcd_dead_cluster") {
        return;
    }
    let mut deployment = deployment();
    let root = deployment.root.clone();
    let write = |name: &str, text: &str| {
        fs::write(root.join(name), text).expect("a file");
        fs::set_permissions(root.join(name), fs::Permissions::from_mode(0o600)).expect("its mode");
        root.join(name).display().to_string()
    };
    let issued =
        rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let certificate = write("etcd.pem", &issued.cert.pem());
    let key = write("etcd.key", &issued.signing_key.serialize_pem());
    let secure = deployment.seat("n5").client_url().replace("http", "https");
    let mut text = format!(
        "snapshot-count: 10\nbcrypt-cost: 4\nforce-new-cluster: false\nclient-transport-security:\n  \
         cert-file: {certificate}\n  key-file: '{key}'\n"
    );
    for (name, value) in flags(&deployment) {
        let more = if name == "listen-client-urls" { format!(",{secure}") } else { String::new() };
        text += &format!("{name}: {value}{more}\n");
    }
    let file = write("etcd.yaml", &text);
    run_as(&mut deployment, &["etcd".to_owned(), "--config-file".to_owned(), file.clone()]);
    let password = write("password", "secret\n");
    settings::edit(&deployment.agents["n1"].folder.join("agent.toml"), |table| {
        let adapter = settings::sub(settings::sub(table, "adapter"), "etcd");
        adapter.insert("url".into(), secure.into());
        settings::sub(adapter, "tls").insert("ca".into(), certificate.into());
        settings::sub(adapter, "auth").insert("user".into(), Value::from("root"));
        settings::sub(adapter, "auth").insert("password_file".into(), password.into());
    });
    let (mut stage, url) = start(deployment).await;
    fs::create_dir(stage.deployment.seat("n1").data.join("lost+found")).expect("a directory");
    let learner = stage.deployment.seat("n4").peer_url();
    until_ok(&url, &["member", "add", "n4", "--learner", "--peer-urls", &learner]).await;
    // Enough writes for a snapshot that contains the learner.
    for _ in 0..15 {
        wait::until("a write", WITHIN, async || etcd::put(&url, "k", "x").await.then_some(()))
            .await;
    }
    until_ok(&url, &["compact", "20"]).await;
    until_ok(&url, &["user", "add", "root:secret"]).await;
    until_ok(&url, &["auth", "enable"]).await;
    let login = ["--user", "root:secret"];
    until_ok(&url, &[&login[..], &["put", "logged", "in"]].concat()).await;

    lose_power(&mut stage).await;
    stage.deployment.start_member("n1");
    stage.deployment.member_answers("n1", WITHIN).await;
    recover(&stage, &[]).await;
    let found = until_ok(&url, &[&login[..], &["get", "logged", "-w", "json"]].concat()).await;
    let found: serde_json::Value = serde_json::from_str(&found).expect("JSON");
    assert!(found["header"]["revision"].as_i64() > Some(1_000_000), "{found}");
    assert_eq!(keys(&url, &login).await, KEYS);
    until_ok(&url, &[&login[..], &["put", "after", "x"]].concat()).await;
    assert_eq!(
        fs::read_to_string(file).expect("the file"),
        text,
        "the operator's file is unchanged"
    );
    assert!(!stage.deployment.agents["n1"].process.log_text().contains("secret"));
    assert_eq!(stage.started_alone(), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd-server and etcd-client"]
async fn a_stopped_survivor_at_its_quota_is_recovered() {
    if !etcd::is_installed("etcd_dead_cluster") {
        return;
    }
    let mut deployment = deployment();
    let mut settings = flags(&deployment);
    settings.push(("quota-backend-bytes".to_owned(), "4000000".to_owned()));
    settings.push(("force-new-cluster".to_owned(), "false".to_owned()));
    let variable = |(name, value): (String, String)| {
        format!("ETCD_{}={value}", name.to_uppercase().replace('-', "_"))
    };
    let variables = settings.into_iter().map(variable);
    let command: Vec<_> =
        ["env".into()].into_iter().chain(variables).chain(["etcd".into()]).collect();
    run_as(&mut deployment, &command);
    let (mut stage, url) = start(deployment).await;
    let filler = "x".repeat(200_000);
    wait::until("the NOSPACE alarm", WITHIN, async || {
        let is_refused = !etcd::put(&url, "filler", &filler).await;
        let alarms =
            || String::from_utf8_lossy(&etcdctl(&url, &["alarm", "list"]).stdout).into_owned();
        (is_refused && alarms().contains("NOSPACE")).then_some(())
    })
    .await;

    lose_power(&mut stage).await;
    recover(&stage, &[]).await;
    assert_eq!(keys(&url, &[]).await, KEYS);
    assert!(etcd::put(&url, "filler", &filler).await, "it takes writes");
    assert_eq!(stage.started_alone(), (1, 1));
}
