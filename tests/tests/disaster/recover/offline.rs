//! The offline steps and their refusals, on the stores that the first release wrote.

use std::fs;
use std::path::Path;

use quorate_ops::incarnation::IncarnationPlan;
use quorate_tests::working_copy::WorkingCopy;
use serde_json::json;

use super::{Console, REFUSED, UNVERIFIED, config};

fn apply(id: u64, plan: &str) -> String {
    format!("recover apply @{plan} {}", config(id))
}

#[test]
fn two_conflicting_recoveries_cannot_both_be_signed() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    console.collect(2);
    let first = console.signed_plan("@c1", "one");
    assert_eq!(first["report"]["tombstones"], json!(["kv/n2", "kv/n3"]));
    assert_eq!((&first["kept"], &first["coordinators"]), (&json!(103), &json!([1])));
    // Planning again gives the same plan, and keeps its signatures.
    assert_eq!(console.json("recover plan @c1 --out @one")["missingSignatures"], 0);

    console.json("recover plan @c2 --out @two");
    console.text_as(2, &console.sign_line("two"));
    for operator in 0..2 {
        console.fails(operator, &console.sign_line("two"), REFUSED, "WOULD_EQUIVOCATE");
    }
    console.fails(0, &apply(2, "two"), REFUSED, "signatures of 1 more");
    console.fails(0, &apply(2, "one"), REFUSED, "is not in the plan");

    // Only the abort of the first plan's survivor releases its signers.
    console.collect(3);
    console.json(&format!("recover abort {} --out @abort3", config(3)));
    let sign_after = |abort: &str| format!("{} --abort @{abort}", console.sign_line("two"));
    console.fails(0, &sign_after("abort3"), REFUSED, "WOULD_EQUIVOCATE");
    // Without `--out`, the abort is still kept.
    let suspension = console.collect(1)["suspension"].as_str().expect("a nonce").to_owned();
    console.json(&format!("recover abort {}", config(1)));
    console.text_as(0, &sign_after(&format!("coordinator-1/data/abort-{suspension}")));
    console.fails(0, &console.sign_line("one"), REFUSED, "WOULD_EQUIVOCATE");

    console.fails(0, &apply(1, "one"), REFUSED, "has ended");
    console.collect(1);
    console.fails(0, &apply(1, "one"), REFUSED, "has ended");
    assert_eq!(console.json(&apply(2, "two"))["repeated"], false);
    assert_eq!(console.json(&apply(2, "two"))["repeated"], true);
    console.fails(0, &format!("recover abort {}", config(2)), REFUSED, "cannot be undone");

    console.json("recover plan @c1 --out @three");
    console.fails(0, &console.sign_line("three"), REFUSED, "--survivor-destroyed");
    console.text_as(0, &format!("{} --survivor-destroyed", console.sign_line("three")));
}

#[test]
fn a_signer_that_knows_a_later_incarnation_reports_the_number_to_plan_with() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    console.json("recover plan @c1 --out @lost");
    for operator in 1..3 {
        console.text_as(operator, &console.sign_line("lost"));
    }
    // The planner did not sign the lost incarnation, and no agent answers.
    console.collect(2);
    console.json("recover plan @c2 --out @low");
    let sign = |plan| format!("{} --survivor-destroyed", console.sign_line(plan));
    console.fails(1, &sign("low"), REFUSED, "`--incarnation 3`");

    let planned = console.json("recover plan @c2 --out @high --incarnation 3");
    assert!(planned["upgrade"].to_string().contains("from version 1 to 5"), "{planned}");
    assert_eq!(planned["report"]["settlement"]["unknown"].as_array().map(Vec::len), Some(3));
    for operator in 0..2 {
        console.text_as(operator, &sign("high"));
    }
    let applied = console.json(&apply(2, "high"));
    assert!(applied["origin"].to_string().contains("released/3-"), "{applied}");
}

#[test]
fn an_agents_state_file_is_compared_and_a_wrong_option_is_refused() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    let plan = |options| format!("recover plan @c1 --out @plan {options}");
    console.fails(0, &plan("--agent n1"), 2, "ID=HOST:PORT");
    console.fails(0, &plan("--agent-state @charter.leaf"), 2, "copy of gate.state");
    console.fails(0, &plan("--keep gate:kv/n1"), 2, "no such difference");
    let planned = console.json(&plan("--agent-state @agent-n1/data/gate.state"));
    let listing = &planned["report"]["settlement"];
    assert_eq!(listing["unknown"].as_array().map(Vec::len), Some(2), "{planned}");
    assert_eq!((&listing["differences"], &planned["settles"]), (&json!([]), &json!([])));
}

#[test]
fn an_abort_signed_with_a_key_of_the_new_plan_releases_no_coordinator() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    console.signed_plan("@c1", "one");

    // A stranger repeats the survivor's public suspension under a key of its own.
    let key = "coordinator-1/cosign.pem";
    fs::remove_file(console.path(key)).expect("the key");
    drop(fs::remove_file(console.path(format!("{key}.vkey"))));
    let name = "example.org/released/coordinator/1";
    console.json(&format!("key generate --name {name} --purpose cosign --out @{key}"));
    console.json(&format!("recover abort {} --out @forged", config(1)));
    console.collect(1);
    console.json("recover plan @c1 --out @two");

    let sign = format!("{} --abort @forged", console.sign_line("two"));
    console.fails(0, &sign, UNVERIFIED, "no coordinator of the charter signed it");
}

#[test]
fn a_survivor_cannot_abort_once_its_agent_has_learned_of_the_new_incarnation() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    let agent = "--agent-config @agent-n2/agent.toml";
    console.json(&format!("recover collect {} {agent} --out @c2", config(2)));
    console.signed_plan("@c1 @c2", "plan");
    console.json(&apply(1, "plan"));
    // The agent of host 2 reaches host 1, and stores the same record.
    let record = console.path("coordinator-1/data/host.state");
    fs::copy(record, console.path("agent-n2/data/host.state")).expect("a copy");

    let abort = format!("recover abort {}", config(2));
    console.fails(0, &abort, REFUSED, "another survivor has already replaced");
    assert_eq!(console.json(&apply(2, "plan"))["repeated"], false);
}

#[test]
fn altered_truncated_and_foreign_files_are_refused() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    console.signed_plan("@c1", "plan");
    let read = |name: &str| fs::read_to_string(console.path(name)).expect("a file");
    let write = |text: &str| fs::write(console.path("bad"), text).expect("a file");
    let (collection, plan) = (read("c1"), read("plan"));

    for length in [0, 10, 100, collection.len() / 2] {
        write(&collection[..length]);
        console.fails(0, "recover plan @bad --out @other", UNVERIFIED, "recover collect");
    }
    write(&collection.replacen("collection/v", "collection/v9", 1));
    console.fails(0, "recover plan @bad --out @other", UNVERIFIED, "newer release");
    console.fails(0, "recover plan @log.export --out @other", 2, "no file is a collection");
    console.fails(0, "recover plan @c1 --out @charter.leaf", 1, "not overwritten");
    let over_charter = format!("recover collect {} --out @charter.leaf", config(1));
    console.fails(0, &over_charter, 1, "not overwritten");

    for (from, to) in [("size 103", "size 102"), ("skew ", "skew 1"), ("plan/v", "plan/v9")] {
        assert!(plan.contains(from));
        write(&plan.replace(from, to));
        console.fails(0, &apply(1, "bad"), UNVERIFIED, "no valid recovery plan");
    }
    console.fails(2, "sign @plan", 6, "--confirm=example.org/released");
    let as_agent = format!("{} --key @agent-n1/vote.pem", console.sign_line("plan"));
    console.fails(0, &as_agent, 2, "not an operator's key");

    let foreign = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/version-2/log.export");
    fs::copy(foreign, console.path("foreign")).expect("a copy");
    console.fails(0, "recover plan @c1 @foreign --out @other", UNVERIFIED, "VERIFICATION_FAILED");
    console.fails(0, &format!("{} --log @foreign", apply(1, "plan")), REFUSED, "the plan keeps");
    assert!(!console.path("other").exists());
    assert!(!console.path("coordinator-1/data/incarnation-1").exists());

    // Files that passed through an editor on another system still work.
    write(&format!("\u{feff}{}", plan.replace('\n', "\r\n")));
    console.json(&apply(1, "bad"));
}

#[test]
fn a_survivor_needs_only_its_leaves_and_a_certified_head() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    let data = console.path("coordinator-1/data");
    fs::remove_dir_all(data.join("heads")).expect("the cached heads");
    fs::remove_file(data.join("sign_once.redb")).expect("a store");
    fs::write(data.join("raft.redb"), "damaged").expect("a store");
    let collect = format!("recover collect {} --out @c1", config(1));
    console.fails(0, &collect, REFUSED, "--head FILE");

    let by_proof = console.json(&format!("{collect} --head @decision-1.tlog-proof"));
    assert_eq!(by_proof["certified"], 103);
    // This agent stopped before the declaration.
    let early = console.json(&format!("{collect} --head @agent-n2/data/gate.state"));
    let planned = console.json("recover plan @c1 --out @short");
    let lost =
        early["stored"].as_u64().expect("a size") - planned["kept"].as_u64().expect("a size");
    assert!(lost > 50 && planned["report"]["lostEntries"] == lost, "{planned}");
    assert!(planned["report"]["lost"].to_string().contains("automation"), "{planned}");
    assert!(planned["report"]["warnings"].to_string().contains("Raft log"), "{planned}");

    // A newer export supplies the entries that the survivor cannot prove.
    assert_eq!(console.signed_plan("@c1 @log.export", "plan")["kept"], 103);
    console.fails(0, &apply(1, "plan"), REFUSED, "--log log.export");
    assert_eq!(console.json(&format!("{} --log @log.export", apply(1, "plan")))["kept"], 103);
}

#[test]
fn a_collection_is_the_source_for_a_host_with_less_or_no_log() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    let from = |id: u64| format!("recover collect {} --from @c1 --out @c{id}", config(id));
    fs::remove_dir_all(console.path("coordinator-2/data/heads")).expect("the cached heads");
    let headless = console.json(&from(2));
    assert_eq!((&headless["certified"], &headless["restored"]), (&json!(103), &json!(false)));
    fs::remove_dir_all(console.path("coordinator-3/data")).expect("the store");
    let wiped = console.json(&from(3));
    assert_eq!((&wiped["certified"], &wiped["restored"]), (&json!(103), &json!(true)));

    assert_eq!(console.signed_plan("@c2 @c3", "plan")["coordinators"], json!([2, 3]));
    console.json(&apply(3, "plan"));
    let again = console.json(&from(3));
    assert_eq!(again["applied"].as_array().map(Vec::len), Some(2), "{again}");
    assert_eq!(console.json("recover plan @c3 --out @next")["kept"], 105);
    // Only the operators' signatures vouch for the applied leaves.
    let text = fs::read_to_string(console.path("c3")).expect("a collection");
    fs::write(console.path("bad"), text.replacen("quorum lost", "quorum kept", 1)).expect("a file");
    console.fails(0, "recover plan @bad --out @other", UNVERIFIED, "recover collect");
}

#[test]
fn the_frozen_collection_plan_and_abort_are_read() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    let frozen = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/recovery");
    for name in ["collection", "plan", "abort"] {
        fs::copy(frozen.join(name), console.path(name)).expect("a copy");
    }
    // A new plan raises the rules, so it is another plan, and the frozen one keeps its signature.
    console.fails(0, "recover plan @collection --out @plan", 1, "not overwritten");
    let frozen = IncarnationPlan::read(&console.path("plan")).expect("the frozen plan");
    let planned = console.json("recover plan @collection --out @new");
    assert_eq!(planned["origin"], frozen.incarnation().origin.to_string());
    console.text_as(1, &console.sign_line("plan"));
    assert_eq!(
        IncarnationPlan::read(&console.path("plan")).expect("the plan").missing_signatures(),
        0
    );
    console.collect(2);
    console.json("recover plan @c2 --out @next");
    console.fails(1, &console.sign_line("next"), REFUSED, "WOULD_EQUIVOCATE");
    console.text_as(1, &format!("{} --abort @abort", console.sign_line("next")));
}

#[test]
fn a_stored_plan_that_keeps_its_old_rules_is_applied() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    let frozen = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/recovery/plan");
    fs::copy(frozen, console.path("plan")).expect("a copy");
    console.text_as(1, &console.sign_line("plan"));
    let plan = IncarnationPlan::read(&console.path("plan")).expect("the plan");
    assert!(plan.charter().is_upgrade_pending());

    // The survivor is suspended as it was when the plan was made.
    let [(id, nonce)] = plan.incarnation().suspensions()[..] else { panic!("one survivor") };
    let own = console.collect(id)["suspension"].as_str().expect("a nonce").to_owned();
    let path = console.path(format!("coordinator-{id}/data/host.state"));
    let state = fs::read_to_string(&path).expect("the suspension");
    fs::write(path, state.replace(&own, &nonce.to_string())).expect("a file");
    let applied = console.json(&apply(id, "plan"));
    assert_eq!(applied["origin"], plan.incarnation().origin.to_string());
}

#[test]
fn a_log_older_than_the_pinned_charter_must_hold_its_predecessor() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.collect(1);
    let pin = |epoch: u64, previous: String| {
        let path = console.path("charter.leaf");
        let first = fs::read_to_string(quorate_tests::working_copy::fixture("charter.leaf"));
        let later = format!("\nepoch {epoch}\nprevious {previous}\n");
        let later = first.expect("the charter").replace("\nepoch 1\nprevious none\n", &later);
        fs::write(path, later).expect("a file");
    };
    pin(3, format!("sha256:{}", "0".repeat(64)));
    console.fails(0, "recover plan @c1 --out @plan", UNVERIFIED, "the pinned charter");
    pin(2, copy.charter.id().to_string());
    let report = &console.json("recover plan @c1 --out @plan")["report"];
    assert!(report["warnings"].to_string().contains("amendment to epoch 2"), "{report}");
}
