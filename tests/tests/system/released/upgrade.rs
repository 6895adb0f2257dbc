//! Nothing that a deployment has lost keeps it from the newest rules.

use std::fs;

use quorate_attest::charter::{Charter, Version};
use quorate_attest::text::Statement as _;
use quorate_tests::deployment::{Adapter, Options};
use quorate_tests::scenario::{WITHIN, carry_out};
use quorate_tests::{manual, wait};
use serde_json::json;

use super::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn the_first_releases_deployment_decides_only_after_its_upgrade() {
    let mut site = Site::of("released");
    site.start(&[1, 2, 3], &[]);
    // n2 and n3 are tombstoned, and not asked.
    site.until_says("upgrade CONFIRM", false, "there is no answer from agent/n1 reason").await;
    site.until_says("upgrade CONFIRM --lost n1", false, "the charter has no daemon n1").await;
    site.start(&[], &["n1"]);
    site.until_gate_opens("n1").await;
    site.assert_decides_nothing().await;

    let changes = [
        "irreversible.veto-window 5m -> 1m",
        "irreversible.share=2/3 is stricter than the default",
        "version 2: ",
    ];
    let shown = site.until_says("upgrade --dry-run", true, "nothing is signed").await;
    manual::assert_has(&shown, &changes);
    site.until_says("upgrade", false, "NOT_CONFIRMED").await;
    site.upgrade("").await;
    site.assert_decides().await;

    site.running.clear();
    let state = site.copy.path("agent-n1/data/gate.state");
    fs::remove_file(&state).expect("the gate state");
    site.start(&[1, 2, 3], &["n1"]);
    let header = format!("quorate-gate-state/v{}\n", Version::LATEST);
    let is_new = || fs::read(&state).is_ok_and(|bytes| bytes.starts_with(header.as_bytes()));
    site.until("the agent resumes from its upgraded journal", is_new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_host_with_a_coordinator_and_the_slot_is_left_out() {
    let mut site = Site::of("released-2");
    site.start(&[4, 5], &["n2", "n3"]);
    let lost = "--lost coordinator/1,agent/n1";
    site.until_says("upgrade CONFIRM", false, &format!("add {lost}")).await;
    site.until_says("upgrade CONFIRM --lost agent/n1", false, "no answer from coordinator/1 ")
        .await;
    // The coordinators wait for it too, unless the signed text gives it up.
    let draft = site.copy.stdout("ana", &["charter", "show", "--next"]);
    let mut draft = Charter::parse(&draft).expect("a charter");
    draft.set_version(Version::LATEST);
    let draft = draft.text();
    let draft = Vec::from_iter(draft.lines().filter(|line| !line.starts_with("agent kv n1 ")));
    fs::write(site.copy.path("note"), draft.join("\n") + "\n").expect("a file");
    for operator in ["ana", "ben"] {
        let key = site.copy.file(&format!("operators/{operator}/key.pem"));
        let sign = ["sign", "--out", "-", "--key", &key, &site.copy.file("note")];
        fs::write(site.copy.path("note"), site.copy.stdout(operator, &sign)).expect("a file");
    }
    site.until_says("submit @note CONFIRM", false, "reported by coordinator 1;").await;

    site.upgrade(lost).await;
    let charter = site.copy.stdout("ana", &["charter", "show", "--text"]);
    assert!(
        charter.contains("\nmember kv n1 ") && !charter.contains("\nagent kv n1 "),
        "{charter}"
    );
    let next = site.copy.stdout("ana", &["charter", "show", "--next"]);
    assert!(charter.contains("upgrade-without 1\n") && !next.contains("upgrade-without"), "{next}");

    let confirm = "--confirm=kv --expect-answering 0";
    site.decide("action abandon kv/4 --stopped powered-off", confirm).await;
    site.assert_decides().await;
}

/// Signs and applies the plan for the file `collection` on coordinator `id`, and decides again.
async fn recover(mut site: Site, id: u64, agents: &[&str]) {
    let planned = site.json("ana", "recover plan @collection --reason lost --out @plan");
    let raise = format!("to {}; every coordinator", Version::LATEST);
    assert!(planned["upgrade"][0].to_string().contains(&raise), "{planned}");
    for operator in ["ana", "ben"] {
        site.json(operator, "sign @plan CONFIRM");
    }
    site.json("ana", &format!("recover apply @plan --config @coordinator-{id}/coordinator.toml"));
    site.start(&[id], agents);
    site.json("ana", "recover verify @plan --wait=2m");
    site.assert_is_newest().await;
    site.until("the slot is free", || site.status()["clusters"][0]["action"].is_null()).await;
    site.assert_decides().await;
}

async fn recover_lost_quorum(name: &str, agents: &[&str]) {
    let site = Site::of(name);
    site.json("ana", "recover collect --config @coordinator-1/coordinator.toml --out @collection");
    recover(site, 1, agents).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recovery_of_a_lost_quorum_raises_the_first_releases_rules() {
    recover_lost_quorum("released", &["n1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recovery_of_a_lost_quorum_raises_the_fourth_releases_rules() {
    recover_lost_quorum("released-4", &["n1", "n2", "n3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_restore_of_an_old_backup_raises_the_rules() {
    let mut site = Site::of("released-3");
    site.start(&[1, 4, 5], &[]);
    let config = "--config @coordinator-1/coordinator.toml";
    site.until_says(&format!("backup create @old.backup {config}"), true, "").await;
    site.running.clear();
    for id in site.coordinators {
        fs::remove_dir_all(site.copy.path(&format!("coordinator-{id}/data"))).expect("a store");
    }
    site.json(
        "ana",
        &format!("recover collect --backup @old.backup {config} --charter @charter.leaf --out @collection"),
    );
    recover(site, 1, &["n1", "n2", "n3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn version_4_decides_meanwhile_and_parties_upgrade_by_their_quorum() {
    let options = Options { adapter: Adapter::Counted, rules: Version::V4, ..Options::of(3) };
    let deployment = options.started().await;
    carry_out(&deployment, "service:before", "n1").await;
    let confirm = format!("--confirm={}", deployment.network);
    let json = |operator: &str, arguments: &[&str]| -> serde_json::Value {
        let output = deployment.quorate(operator, &[arguments, &["-o", "json"]].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    };
    assert_eq!(json("o1", &["status"])["upgrade"]["pending"], false);

    let mut set = vec!["charter".to_owned(), "set".to_owned(), "parties=on".to_owned()];
    for (n, party) in [(1, "a"), (2, "b"), (3, "c")] {
        set.extend([
            format!("operator.o{n}.domain={party}"),
            format!("{}/member.n{n}.domain={party}", deployment.cluster),
            format!("coordinator.{n}.party={party}"),
            format!("--key={}/operators/o{n}/key.pem", deployment.root.display()),
        ]);
    }
    set.push(confirm.clone());
    drop(deployment.stdout("o1", &Vec::from_iter(set.iter().map(String::as_str))));

    let upgrade = |operator| json(operator, &["upgrade", &confirm]);
    wait::until_true("the first signature", WITHIN, || upgrade("o3")["state"] == "shared").await;
    let last = upgrade("o1");
    assert_eq!((&last["state"], &last["signedBy"]), (&json!("upgraded"), &json!(["o1", "o3"])));
    let text = String::from_utf8(deployment.stdout("o2", &["charter", "show", "--text"]));
    let version = format!("rule * version {}\n", Version::LATEST);
    manual::assert_has(&text.expect("a text"), &["rule * parties on\n", &version]);
}
