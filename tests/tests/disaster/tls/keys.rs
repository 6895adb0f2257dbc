//! Rotation and revocation of signing keys, and keys in a real `ssh-agent` that the test starts.

use std::fs;
use std::path::Path;
use std::process::Output;

use quorate_attest::charter::Charter;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_harness::process::isolated;
use quorate_proto::error_code::ErrorCode;
use quorate_tests::client::{Draft, Party, reason};
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::process::Process;
use quorate_tests::{binary, wait};

use super::{WITHIN, assert_refused, follow, home, restart_member, section, shell};

const PAGE: &str = "change-the-charter";

/// Starts an agent that refuses every signature for which it would have to ask.
async fn ssh_agent(deployment: &Deployment) -> Process {
    let socket = home(deployment).join("agent.sock");
    let command = ["ssh-agent", "-D", "-a", socket.to_str().expect("UTF-8")].map(str::to_owned);
    let mut agent = Process::of("ssh-agent", &command, socket.with_extension("log"));
    agent.runs_with(&[("SSH_ASKPASS", "false".into()), ("SSH_ASKPASS_REQUIRE", "force".into())]);
    agent.start();
    wait::until_true("the agent's socket", WITHIN, || socket.exists()).await;
    agent
}

/// Runs the command line with the home and the `ssh-agent` of [`shell`].
fn quorate(deployment: &Deployment, line: &str) -> Output {
    let home = home(deployment);
    isolated(binary::quorate())
        .args(line.split_whitespace())
        .current_dir(home)
        .env("HOME", home)
        .env("SSH_AUTH_SOCK", home.join("agent.sock"))
        .env("QUORATE_CONFIG", deployment.root.join("config.toml"))
        .env_remove("XDG_STATE_HOME")
        .env_remove("QUORATE_GUARD_DIR")
        .output()
        .expect("quorate runs")
}

#[track_caller]
fn stdout(deployment: &Deployment, line: &str) -> Vec<u8> {
    let output = quorate(deployment, line);
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn in_force(deployment: &Deployment) -> Charter {
    Signed::parse(&stdout(deployment, "charter show --note")).expect("a charter").statement
}

fn draft(deployment: &Deployment, charter: &Charter, proposer: &Party) -> Proposal {
    let executors = [deployment.agents["n2"].name.clone()];
    let draft = Draft { kind: Kind::Restart, target: "member:n2", executors: &executors };
    proposer.draft(charter, &deployment.cluster, &draft)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ssh-agent, ssh-add and ssh-keygen"]
async fn rotated_and_revoked_keys_are_refused_at_once_and_the_new_ones_work() {
    let mut deployment = Options::of(3).started().await;
    let _agent = ssh_agent(&deployment).await;
    // These keep the keys that `init` wrote.
    let old = [deployment.operator("o1"), deployment.operator("o2"), deployment.agent_party("n1")];
    let revoked = deployment.operator("o3");
    let titles =
        ["Rotate an operator's", "Keep an operator's", "Rotate an agent's", "Revoke a key"];
    for (title, holder) in titles.into_iter().zip(old.iter().chain([&revoked])) {
        let mut commands = section(&deployment, PAGE, title);
        if title == "Revoke a key" {
            let edit = r"quorate apply --export && sed -i '/^\[operator.o3\]/,/^$/d' quorate.toml";
            commands.insert(0, edit.to_owned());
        }
        follow(&mut deployment, &commands, async || {}).await;
        let current = deployment.operator("o1");
        let proposal = draft(&deployment, &in_force(&deployment), &current);
        let refused = holder.vote(&proposal, VoteChoice::Reject).await.expect_err(title);
        assert_eq!(reason(&refused), Some(ErrorCode::UnknownValidator), "{title}: {refused}");
    }
    let charter = in_force(&deployment);
    assert_eq!((charter.epoch.get(), charter.operator.len()), (5, 2));

    // The second operator votes through ssh-agent, and agent n1 claims and reports with its new key.
    let as_o2 = |line: &[&str]| quorate(&deployment, &format!("{} --context o2", line.join(" ")));
    restart_member(&deployment, "n1", as_o2).await;
    stdout(&deployment, "automation pause --reason test --for 1m --context o2");
    let log = WholeLog::read(&deployment.operator("o1")).await;
    drop(log.verify(&deployment.charter.statement));
    let (_, decision) = log.decisions().pop().expect("a decision");
    let in_agent = charter.operator(&old[1].name).expect("o2").key.id();
    assert!(decision.votes.note().lines.iter().any(|line| line.key_id == in_agent));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ssh-agent, ssh-add and ssh-keygen"]
async fn a_key_in_ssh_agent_signs_once_and_a_refusal_releases_nothing() {
    let deployment = Options::of(3).build();
    let mut agent = ssh_agent(&deployment).await;
    let run = |line: &str| shell(&deployment, &[line.to_owned()]);
    run(
        "ssh-keygen -q -t ed25519 -N '' -f id && ssh-keygen -q -t ecdsa -N '' -f ec && mkdir again",
    );
    let import = |source: &str, out: &str| {
        let name = format!("{}/operator/o1", deployment.network);
        quorate(&deployment, &format!("key generate --ssh-key {source} --name {name} --out {out}"))
    };
    assert_refused(&import("id", "key.pem"), 1, "is a private key");
    assert_refused(&import("ec.pub", "key.pem"), 1, "not an ssh-ed25519 key");
    assert!(import("id.pub", "key.pem").status.success());
    assert!(import("id.pub", "again/key.pem").status.success());
    assert_refused(&import("id.pub", "key.pem"), 1, "FILE_EXISTS");
    let proposal = draft(&deployment, &deployment.charter.statement, &deployment.operator("o1"));
    fs::write(home(&deployment).join("proposal"), proposal.text()).expect("written");
    let approve = "sign proposal --key key.pem";
    assert_refused(&quorate(&deployment, approve), 1, "does not hold this key");

    run("ssh-add -c id");
    for line in [approve, "sign --out - prod/charter.leaf --key key.pem"] {
        let refused = quorate(&deployment, &format!("{line} -o json"));
        assert_refused(&refused, 1, "the agent refused");
        let said = String::from_utf8_lossy(&refused.stderr);
        let error: serde_json::Value =
            serde_json::from_str(said.lines().last().expect("an error")).expect("JSON");
        assert!(error.to_string().contains("SSH_AGENT_FAILED") && refused.stdout.is_empty());
    }

    run("ssh-add -D && ssh-add id && rm id");
    let note = stdout(&deployment, approve);
    let vote = Signed::<Vote>::parse(&note).expect("a vote");
    let vkey = fs::read_to_string(home(&deployment).join("key.pem.vkey")).expect("a key");
    let vkey: quorate_attest::key::VerifierKey = vkey.trim().parse().expect("a verifier key");
    let signature = vote.lines[0].payload.as_slice().try_into().expect("64 bytes");
    assert!(vkey.public().has_signed(vote.statement.text().as_bytes(), signature));
    // A second key file for the same key shares the guard.
    for key in ["key.pem", "again/key.pem"] {
        let reject = quorate(&deployment, &format!("sign proposal --reject --key {key}"));
        assert_refused(&reject, 7, "WOULD_EQUIVOCATE");
        assert_eq!(stdout(&deployment, &format!("sign proposal --key {key}")), note);
    }

    agent.kill();
    assert_refused(&quorate(&deployment, approve), 1, "no answer from");
}

#[test]
fn a_draft_changes_only_the_named_key_and_impossible_changes_name_a_way_forward() {
    let deployment = Options::of(3).build();
    let (network, first) = (&deployment.network, &deployment.charter.statement);
    let key = |line: &str| quorate(&deployment, &format!("key {line} --file d/charter.leaf"));
    let parsed = |output: Output| {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Charter::parse(std::str::from_utf8(&output.stdout).expect("text")).expect("a charter")
    };
    stdout(&deployment, &format!("key generate --name {network}/operator/dee --out dee.pem"));

    let renamed = parsed(key("rotate operator/o3 --new dee.pem.vkey"));
    let names: Vec<_> = renamed.operator.iter().map(|line| line.key.name().to_string()).collect();
    assert_eq!(names, ["dee", "o1", "o2"].map(|id| format!("{network}/operator/{id}")));
    assert_eq!((&renamed.agent, renamed.previous), (&first.agent, Some(first.id())));

    assert_refused(&key("rotate agent/n1 --new dee.pem.vkey"), 2, "an agent keeps its name");
    assert_refused(
        &key("rotate operator/o1 --new d/operators/o2/key.pem.vkey"),
        2,
        "already lists",
    );
    assert_refused(
        &key("rotate operator/nobody --new dee.pem.vkey"),
        2,
        "has no operator or agent",
    );
    assert_refused(&key("rotate coordinator/1 --new dee.pem.vkey"), 2, "--replace=coordinator");
}

#[test]
fn the_frozen_file_of_a_key_in_ssh_agent_opens() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/ssh-agent-key/key.pem");
    let shown = binary::stdout_of(&["key", "show", path.to_str().expect("UTF-8")], None);
    // The public key of RFC 8032, section 7.1, test 1.
    let public = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
    assert!(String::from_utf8_lossy(&shown).contains(public));
}
