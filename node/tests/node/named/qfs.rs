//! `qfs` against a fake engine: a program with one state before its effect and one after it, which
//! are those that were measured on the real engine.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_member::primitive::PrepareRefused;
use quorate_node::action::Adapter;
use quorate_node::action::plan::plan_of;
use serde_json::{Value, json};

use crate::common::adapter::{SOON, action_with, configured, order, try_prepare};

/// Five nodes, three shards of three copies, epoch 4.
fn state() -> Value {
    let node = json!({ "status": "active", "eligible": true });
    let nodes: Value = (1..=5).map(|at| (format!("n{at}"), node.clone())).collect();
    json!({
        "engine": "live", "epoch": 4, "min_active": 3, "nodes": nodes,
        "shards": { "s1": ["n1", "n2", "n3"], "s2": ["n3", "n4", "n5"], "s3": ["n1", "n4", "n5"] },
        "objects": { "o:1": "aa", "o:2": "bb" },
        "registry": { "age_ms": 10, "nodes": 5 },
        "telemetry": {
            "age_ms": 10, "nodes": 5, "schema_version": "v1.0", "telemetry_hash": "0".repeat(64),
        },
    })
}

fn isolated(mut state: Value) -> Value {
    state["nodes"]["n3"] = json!({ "status": "inactive", "eligible": false });
    state
}

struct Site {
    directory: tempfile::TempDir,
    adapter: Arc<dyn Adapter>,
}

impl Site {
    fn effects(&self) -> usize {
        let log = fs::read_to_string(self.directory.path().join("log"));
        log.map_or(0, |log| log.lines().count())
    }
}

fn write(path: &Path, state: &Value) {
    fs::write(path, state.to_string()).expect("write");
}

fn site(before: &Value, after: &Value) -> Site {
    let directory = tempfile::tempdir().expect("directory");
    let at = |name: &str| directory.path().join(name);
    write(&at("state"), before);
    write(&at("after"), after);
    write(&at("before"), before);
    let body = r#"#!/bin/sh
request=$(cat)
case "$request" in
*'"op":"execute"'*) echo "$request" >> log; cp after state; echo '{"answer":"applied"}' ;;
*'"op":"rollback"'*) echo "$request" >> log; cp before state; echo '{"answer":"applied"}' ;;
*) cat state ;;
esac
"#;
    let program = at("engine");
    write_executable(&program, body);
    let table =
        format!("[adapter.qfs]\ncommand = [{program:?}]\ndirectory = {:?}", directory.path());
    let adapter = configured(Kind::Replay, &table);
    Site { directory, adapter }
}

async fn verdict(kind: Kind, params: &[&str], before: &Value, after: &Value) -> (Site, Effect) {
    let site = site(before, after);
    let action = action_with(kind, "member:n3", params);
    let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    (site, verdict.effect)
}

/// The engine says applied, every proof holds, and nothing has moved. That is the third step's.
#[tokio::test]
async fn a_node_is_isolated_by_status_and_eligibility_and_taken_back() {
    let (site, effect) = verdict(Kind::IsolateMember, &[], &state(), &isolated(state())).await;
    assert_eq!(effect, Effect::Effective);
    let action = action_with(Kind::IsolateMember, "member:n3", &[]);
    let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
    let back = site.adapter.rollback(&prepared, &order(SOON)).await;
    assert_eq!(back.answer, Answer::Applied, "{back:?}");
    assert_eq!(site.effects(), 2);
    let again = site.adapter.rollback(&prepared, &order(SOON)).await;
    assert_eq!((again.answer, site.effects()), (Answer::AlreadyApplied, 2));
    let mut revoked = state();
    revoked["nodes"]["n3"]["status"] = json!("revoked");
    write(&site.directory.path().join("state"), &revoked);
    let never = site.adapter.rollback(&prepared, &order(SOON)).await;
    assert_eq!((never.answer, site.effects()), (Answer::RefusedPrecondition, 2));
    for not_out in [state(), {
        let mut eligible = isolated(state());
        eligible["nodes"]["n3"]["eligible"] = json!(true);
        eligible
    }] {
        let (_, effect) = verdict(Kind::IsolateMember, &[], &state(), &not_out).await;
        assert_eq!(effect, Effect::Ineffective, "{not_out}");
    }
}

/// Whatever the proofs say: an unchanged map is no redistribution.
#[tokio::test]
async fn a_redistribution_that_moves_no_shard_is_ineffective() {
    let before = isolated(state());
    let mut moved = before.clone();
    moved["shards"] =
        json!({ "s1": ["n1", "n2", "n4"], "s2": ["n1", "n4", "n5"], "s3": ["n1", "n4", "n5"] });
    for (after, wanted) in [(&before, Effect::Ineffective), (&moved, Effect::Effective)] {
        let (_, effect) = verdict(Kind::Redistribute, &[], &before, after).await;
        assert_eq!(effect, wanted, "{after}");
    }
}

/// A snapshot that leaves out four of five leaves one node: not empty, and not whole.
#[tokio::test]
async fn an_epoch_that_leaves_active_nodes_out_is_refused_and_harmful() {
    let mut next = state();
    next["epoch"] = json!(5);
    let (_, effect) = verdict(Kind::AdvanceEpoch, &["epoch 5"], &state(), &next).await;
    assert_eq!(effect, Effect::Effective);
    for at in ["n1", "n2", "n4", "n5"] {
        next["nodes"][at]["eligible"] = json!(false);
        let (_, effect) = verdict(Kind::AdvanceEpoch, &["epoch 5"], &state(), &next).await;
        assert_eq!(effect, Effect::Harmful, "{next}");
    }
    // One that was taken out before loses nothing.
    let mut without = isolated(state());
    without["epoch"] = json!(5);
    let (_, effect) = verdict(Kind::AdvanceEpoch, &["epoch 5"], &isolated(state()), &without).await;
    assert_eq!(effect, Effect::Effective);
}

#[tokio::test]
async fn an_isolation_is_judged_by_map_eligible_set_and_content() {
    let mut moved = isolated(state());
    moved["shards"] =
        json!({ "s1": ["n1", "n2", "n4"], "s2": ["n1", "n4", "n5"], "s3": ["n1", "n4", "n5"] });
    let (_, effect) = verdict(Kind::IsolateMember, &[], &state(), &moved).await;
    assert_eq!(effect, Effect::Effective);
    let mut damaged = moved.clone();
    damaged["objects"]["o:2"] = json!("cc");
    let mut another = moved.clone();
    another["nodes"]["n4"]["eligible"] = json!(false);
    let mut nobody = moved.clone();
    for at in ["n1", "n2", "n4", "n5"] {
        nobody["nodes"][at]["eligible"] = json!(false);
    }
    // With too few nodes the engine names one of them three times.
    let mut thrice = moved.clone();
    thrice["shards"]["s1"] = json!(["n1", "n1", "n1"]);
    for harmful in [damaged, another, nobody, thrice] {
        let (_, effect) = verdict(Kind::IsolateMember, &[], &state(), &harmful).await;
        assert_eq!(effect, Effect::Harmful, "{harmful}");
    }
}

/// `advance_epoch(.., {}, {})` would make every node ineligible.
#[tokio::test]
async fn empty_stale_and_malformed_snapshots_and_other_epochs_are_refused() {
    let mut empty = state();
    empty["registry"]["nodes"] = json!(0);
    let mut partial = state();
    partial["registry"]["nodes"] = json!(1);
    let mut stale = state();
    stale["telemetry"]["age_ms"] = json!(300_001);
    let mut unhashed = state();
    unhashed["telemetry"]["telemetry_hash"] = json!("abc");
    for (before, params, wanted) in [
        (empty, "epoch 5", "registry-snapshot"),
        (partial, "epoch 5", "registry-snapshot"),
        (stale, "epoch 5", "telemetry-snapshot"),
        (unhashed, "epoch 5", "telemetry-snapshot"),
        (state(), "epoch 3", "epoch-next"),
        (state(), "epoch 9", "epoch-next"),
    ] {
        let site = site(&before, &before);
        let action = action_with(Kind::AdvanceEpoch, "cluster:demo", &[params]);
        let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
        assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), Some(wanted));
        let executed = site.adapter.execute(&prepared, &order(SOON)).await;
        assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
        assert_eq!(site.effects(), 0);
    }
}

#[tokio::test]
async fn actions_are_refused_without_a_live_engine_enough_nodes_or_known_states() {
    let mut none = state();
    none["engine"] = json!("none");
    let mut few = state();
    few["min_active"] = json!(5);
    for (before, wanted) in [(none, "engine-live"), (few, "min-healthy")] {
        let site = site(&before, &before);
        let action = action_with(Kind::IsolateMember, "member:n3", &[]);
        let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
        assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), Some(wanted));
        let executed = site.adapter.execute(&prepared, &order(SOON)).await;
        assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
        assert_eq!(site.effects(), 0);
    }
    let mut unknown = state();
    unknown["nodes"]["n3"]["status"] = json!("sleeping");
    let site = site(&unknown, &unknown);
    let action = action_with(Kind::IsolateMember, "member:n3", &[]);
    let refused = try_prepare(&*site.adapter, &action).await;
    assert!(matches!(refused, Err(PrepareRefused::NoWitness { .. })), "{refused:?}");
}

/// Evidence with PASSED as a constant; here the hash is compared with the one that was voted on.
#[tokio::test]
async fn a_replay_is_verified_by_its_count_and_hash_and_not_by_its_reported_result() {
    let replay = |replayed: u64, hash: &str| {
        let mut state = state();
        state["replay"] = json!({
            "replayed": replayed, "total": 9, "hash": hash, "differs_at": "event 3",
            "bit_for_bit_match": true, "result": "PASSED",
        });
        state
    };
    for (after, wanted) in [
        (replay(9, "feed"), Effect::Effective),
        (replay(9, "beef"), Effect::Ineffective),
        (replay(8, "feed"), Effect::Ineffective),
        (state(), Effect::Ineffective),
    ] {
        let (_, effect) = verdict(Kind::Replay, &["expected feed"], &state(), &after).await;
        assert_eq!(effect, wanted, "{after}");
    }
    let site = site(&state(), &state());
    let blind = try_prepare(&*site.adapter, &action_with(Kind::Replay, "place:a", &[])).await;
    assert!(matches!(blind, Err(PrepareRefused::ParamRefused { .. })), "{blind:?}");
}

/// The same state in the bounded form, after a scan that found no new damage.
fn counted(mut state: Value) -> Value {
    let fields = state.as_object_mut().expect("an object");
    fields.retain(|name, _| name != "shards" && name != "objects");
    state["counts"] = json!({
        "objects": 100_000, "held": { "n1": 70_000, "n3": 60_000 }, "copies": [0, 0, 5, 99_995],
        "scan": { "damaged": 1, "newly_damaged": 0, "examples": [] },
    });
    state
}

#[tokio::test]
async fn counts_show_lost_content_and_copies_but_not_writes_or_older_damage() {
    let before = counted(isolated(state()));
    for (field, value, wanted) in [
        ("/counts/objects", json!(100_009), Effect::Effective),
        ("/counts/copies", json!([0, 0, 0, 100_000]), Effect::Effective),
        ("/counts/held", json!({ "n3": 1 }), Effect::Ineffective),
        ("/counts/objects", json!(99_999), Effect::Harmful),
        ("/counts/copies", json!([0, 0, 6, 200_000]), Effect::Harmful),
        ("/counts/copies", json!([0, 1, 4, 99_995]), Effect::Harmful),
        ("/counts/scan/newly_damaged", json!(1), Effect::Harmful),
        ("/counts/scan", Value::Null, Effect::Inconclusive),
        ("/engine", json!("not reachable"), Effect::Inconclusive),
    ] {
        let mut after = before.clone();
        after["counts"]["held"] = json!({ "n1": 90_000 });
        *after.pointer_mut(field).expect(field) = value;
        let (_, effect) = verdict(Kind::Redistribute, &[], &before, &after).await;
        assert_eq!(effect, wanted, "{after}");
    }
}

#[tokio::test]
async fn an_epoch_is_forced_only_if_the_snapshots_are_of_no_use() {
    let params = ["epoch 5", "forced yes"];
    let good = site(&state(), &state());
    let action = action_with(Kind::AdvanceEpoch, "member:n3", &params);
    let prepared = try_prepare(&*good.adapter, &action).await.expect("prepared");
    assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), Some("force-needed"));
    let mut stale = state();
    stale["telemetry"]["age_ms"] = json!(300_001);
    let mut next = stale.clone();
    next["epoch"] = json!(5);
    assert_eq!(verdict(Kind::AdvanceEpoch, &params, &stale, &next).await.1, Effect::Effective);
}

#[tokio::test]
async fn a_node_participates_while_the_live_engine_has_it_active() {
    let (mut inactive, mut crashed) = (state(), state());
    inactive["nodes"]["n1"]["status"] = json!("inactive");
    crashed["engine"] = json!("not reachable");
    for (state, wanted) in [(state(), Some(true)), (inactive, Some(false)), (crashed, None)] {
        let site = site(&state, &state);
        let reading = site.adapter.roles().reader.expect("a reader").read_running(SOON).await;
        let found = reading.ok().map(|it| (it.participating, it.position, it.serving));
        assert_eq!(found, wanted.map(|is| (Some(is), Some(2), None)));
    }
}

#[tokio::test]
async fn a_promotion_loses_the_live_objects_that_the_replay_lacks() {
    let action = action_with(Kind::PromoteReplay, "archive:main", &["state-hash aa"]);
    let plan = plan_of(&"qfs".parse().expect("a name"), &action);
    for lacks in 0..=2 {
        let mut state = state();
        state["replay"] = json!({ "replayed": 9, "total": 9, "hash": "aa", "lacks": lacks });
        let command = ["/bin/sh", "-c", "cat > /dev/null; echo \"$0\"", &state.to_string()];
        let table = format!("[adapter.qfs]\npromotes = true\ncommand = {command:?}");
        let adapter = configured(Kind::PromoteReplay, &table);
        let preflight = adapter.preflight(&action, &plan, SOON).await.expect("a preflight");
        let live = preflight.members.values().next().expect("the own node");
        assert_eq!(live.ahead_of(&preflight.kept.expect("kept data")).known, lacks);
    }
}
