//! Members start while all coordinators are down: real processes, and the files of `quorate init`
//! with a max-age of seconds.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_tests::deployment::{Deployment, Options, SafetyWaits};
use quorate_tests::process::Process;
use quorate_tests::{binary, settings, wait};

use super::{RunOutput, world_of_today};

const WITHIN: Duration = Duration::from_secs(60);

fn config(site: &Deployment, member: &str) -> String {
    site.agents[member].folder.join("agent.toml").display().to_string()
}

fn run(words: &[&str]) -> RunOutput {
    RunOutput::of(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
}

fn gate(site: &Deployment, member: &str) -> RunOutput {
    run(&["gate", "--config", &config(site, member), "-o", "json"])
}

async fn until_gate_says(site: &Deployment, member: &str, words: &str) -> RunOutput {
    let found = wait::until_or(WITHIN, async || {
        Some(gate(site, member)).filter(|ran| ran.out.contains(words) || ran.err.contains(words))
    });
    found.await.unwrap_or_else(|| panic!("{words}:\n{}\n{}", gate(site, member).err, site.logs()))
}

fn agent<'a>(site: &'a mut Deployment, member: &str) -> &'a mut Process {
    &mut site.agents.get_mut(member).expect("an agent").process
}

/// Starts a deployment, lets every agent verify the log, and kills all coordinators.
async fn without_coordinators() -> Deployment {
    let mut site =
        Options { holds: SafetyWaits::Short { grace_ms: 3_000 }, ..Options::of(3) }.build();
    site.start().await;
    for member in ["n1", "n2", "n3"] {
        until_gate_says(&site, member, "\"warnings\": []").await;
    }
    site.kill_coordinators(&[1, 2, 3]);
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn members_start_on_peer_statements_while_the_coordinators_are_down() {
    let mut site = without_coordinators().await;
    const STARTS: &str = "starting on the statements of 2 other agents";
    for member in ["n1", "n2", "n3"] {
        until_gate_says(&site, member, STARTS).await.good();
    }
    let started = run(&["gate", "--config", &config(&site, "n2"), "--", "echo", "running"]);
    assert_eq!(started.good(), "running\n");

    // One agent is missing: the refusal is that of a stale head, with the cause and the next step.
    agent(&mut site, "n3").kill();
    let error = gate(&site, "n2").refused(7, "GATE_CLOSED");
    assert_eq!(error["metadata"]["why"], "stale");
    let text = |key: &str| error[key].as_str().expect("a text").to_owned();
    assert!(text("message").contains("no statement from n3: cannot ask 127.0.0.1:"), "{error}");
    assert!(text("help").contains("--wait-for-permit=15m"), "{error}");
    // Its own member does not need it.
    until_gate_says(&site, "n3", STARTS).await.good();

    // It restarts without coordinators and finds its port taken, says so, and binds when it can.
    let path = site.agents["n3"].folder.join("agent.toml");
    let table: toml::Table = fs::read_to_string(&path).expect("a file").parse().expect("TOML");
    let listen = table["peer_statements"]["listen"].as_str().expect("an address");
    let taken = TcpListener::bind(listen).expect("its port");
    agent(&mut site, "n3").start();
    let says = || site.agents["n3"].process.log_text().contains("cannot listen for requests");
    wait::until_true("the agent names the port", WITHIN, says).await;
    drop(taken);
    until_gate_says(&site, "n2", STARTS).await.good();

    // Another agent at a peer's address is found out in the handshake.
    let path = site.agents["n2"].folder.join("agent.toml");
    settings::edit(&path, |table| {
        table["peer_statements"]["peers"][0]["address"] = listen.into();
    });
    let error = gate(&site, "n2").refused(7, "GATE_CLOSED");
    assert!(error["message"].to_string().contains("/agent/n3 listens there"), "{error}");

    // A configuration without the table still loads, and its gate refuses.
    settings::edit(&path, |table| drop(table.remove("peer_statements")));
    let error = gate(&site, "n2").refused(7, "GATE_CLOSED");
    assert!(error["message"].to_string().contains("has no [peer_statements]"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_waits_for_a_missing_agent_and_extends_its_units_timeout() {
    let mut site = without_coordinators().await;
    agent(&mut site, "n3").kill();
    until_gate_says(&site, "n2", "no statement from n3").await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str| folder.path().join(name).display().to_string();
    let fake_systemd = tokio::net::UnixDatagram::bind(file("notify")).expect("a socket");
    let (tell, told) = tokio::sync::watch::channel(String::new());
    let listener = tokio::spawn(async move {
        let mut bytes = vec![0; 4096];
        while let Ok(count) = fake_systemd.recv(&mut bytes).await {
            tell.send_modify(|all| all.push_str(&String::from_utf8_lossy(&bytes[..count])));
        }
    });
    let socket = format!("NOTIFY_SOCKET={}", file("notify"));
    let program = binary::quorate().display().to_string();
    let (config, started) = (config(&site, "n2"), file("started"));
    let words = ["env", &socket, &program, "gate", "--config", &config, "--", "touch", &started];
    let mut waiting = Process::of("gate", &words.map(str::to_owned), folder.path().join("log"));
    waiting.start();
    let extends = || told.borrow().matches("EXTEND_TIMEOUT_USEC=").count() >= 2;
    wait::until_true("the gate extends the timeout", WITHIN, extends).await;
    assert!(told.borrow().contains("no statement from n3"));
    assert!(!folder.path().join("started").exists());

    agent(&mut site, "n3").start();
    assert!(waiting.ended(WITHIN).await.success(), "{}", waiting.log_tail());
    assert!(folder.path().join("started").exists());
    listener.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_operators_permit_one_start_and_the_permit_is_logged_afterwards() {
    let mut site = without_coordinators().await;
    agent(&mut site, "n3").kill();
    until_gate_says(&site, "n2", "no statement from n3").await;
    let (config, root) = (config(&site, "n2"), site.root.clone());
    let file = |name: &str| root.join(name).display().to_string();
    let timed_out = run(&["gate", "--config", &config, "--wait-for-permit", "1s", "-o", "json"]);
    timed_out.refused(7, "GATE_CLOSED");

    // The member's start command has its gate in front. The refusal names the command to type.
    let program = binary::quorate().display().to_string();
    let script = format!("touch {}", file("started"));
    let command = [program.as_str(), "gate", "--config", &config, "--", "sh", "-c", &script];
    settings::edit(std::path::Path::new(&config), |table| {
        table["member_process"]["command"] = command.to_vec().into();
    });
    site.members.get_mut("n2").expect("a member").kill();
    let error = gate(&site, "n2").refused(7, "GATE_CLOSED");
    let (_, advised) =
        error["help"].as_str().and_then(|it| it.split_once(": quorate ")).expect("help");
    let waiting = run(&advised.split(' ').collect::<Vec<_>>());
    let mut lines = waiting.err.lines().map(str::trim);
    let printed = lines.find(|line| line.starts_with("quorate sign "));
    let printed = printed.unwrap_or_else(|| panic!("{}", waiting.err)).replacen("quorate ", "", 1);
    let sign: Vec<&str> = printed.split(' ').collect();

    // The third operator has approved a declaration that lists n2, and that gate has not seen its end.
    let params = ["survivor n1", "dead n2 attest:off", "identity n2 -"];
    let mut declaration =
        world_of_today().proposal(Kind::DeclareDead, "cluster:demo", &["n1"], &params);
    declaration.origin = site.charter.statement.origin.clone();
    declaration.cluster = site.cluster.clone();
    fs::write(file("declaration"), declaration.text()).expect("a file");
    run(&["sign", "--key", &file("operators/o3/key.pem"), &file("declaration")]).good();
    let refused = site.quorate("o3", &sign);
    let words = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.stdout.is_empty() && words.contains("WOULD_EQUIVOCATE"), "{words}");

    for operator in ["o1", "o2"] {
        fs::write(file(operator), site.stdout(operator, &sign)).expect("a file");
    }
    let around_the_guard = site.quorate("o3", &["sign", &file("o1"), "--out", "-"]);
    assert_eq!((around_the_guard.status.code(), around_the_guard.stdout.len()), (Some(2), 0));
    let apply =
        |notes: &[&str]| run(&[&["submit", "--config", &config, "-o", "json"][..], notes].concat());
    apply(&[&file("o1"), &file("o1")]).refused(3, "VERIFICATION_FAILED");
    assert!(!root.join("started").exists());
    apply(&[&file("o1"), &file("o2")]).good();
    wait::until_true("the member starts", WITHIN, || root.join("started").exists()).await;
    gate(&site, "n2").refused(7, "GATE_CLOSED");

    site.start_coordinators();
    wait::until("the permit is in the log", WITHIN, async || {
        let listed = site.quorate("o1", &["log", "entries", "-o", "json"]).stdout;
        let summary = "emergency permit: start n2 without a fresh head";
        String::from_utf8_lossy(&listed).contains(summary).then_some(())
    })
    .await;
    site.certified(2).await;
    fs::write(file("log"), site.stdout("o1", &["log", "export"])).expect("a file");
    run(&["log", "verify", &file("log"), "--charter", &file("charter.leaf")]).good();
}
