//! The adapter against answers that were recorded from CometBFT 0.37.4 and 0.38.12. The servers that
//! replay them are FAKES.
//!
//! Four validators have 10 each. A second node with n4's key caused the block's duplicate vote, for
//! which the test application of 0.38 took 1 from it. Then n4 was stopped, and after the recorded commit
//! n3, so that the chain stalled.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::remediation::Kind;
use quorate_member::host::GateConfig;
use quorate_member::primitive::chain::{
    Chain as _, ChainState, Other, OtherState, Others, ValidatorName,
};
use quorate_member::primitive::operation::{Found, Operations as _, Watch};
use quorate_member::primitive::{Action, MemberReader as _, Witness};
use quorate_member::probe::ProbeConfig;
use quorate_member::site::Site;
use quorate_member::table::Table;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::CometAdapter;
use super::evidence::{PROTOCOL, extract};
use super::settings::{Settings, Timeouts};

const SOON: Duration = Duration::from_secs(30);
const MEMBERS: [&str; 4] = ["n1", "n2", "n3", "n4"];

fn recordings() -> [Value; 2] {
    let texts = [
        include_str!("../../../tests/fixtures/cometbft/0.37.json"),
        include_str!("../../../tests/fixtures/cometbft/0.38.json"),
    ];
    texts.map(|text| serde_json::from_str(text).unwrap())
}

fn height(recorded: &Value) -> u64 {
    recorded["status"]["sync_info"]["latest_block_height"].as_str().unwrap().parse().unwrap()
}

fn set_height(answers: &mut Value, height: u64) {
    answers["status"]["sync_info"]["latest_block_height"] = height.to_string().into();
}

/// Answers one call with the result that `answers` has under its method, or with an HTTP error.
async fn reply(mut stream: TcpStream, answers: Value) -> Option<()> {
    let mut request = Vec::new();
    let call: Value = loop {
        stream.read_buf(&mut request).await.ok().filter(|count| *count > 0)?;
        let text = String::from_utf8_lossy(&request);
        if let Some(call) = text.split_once("\r\n\r\n").and_then(|it| it.1.parse::<Value>().ok()) {
            break call;
        }
    };
    let Some(mut result) = answers.get(call["method"].as_str()?).cloned() else {
        return stream.write_all(b"HTTP/1.1 503 Down\r\ncontent-length: 0\r\n\r\n").await.ok();
    };
    let number = |name: &str| call["params"][name].as_str()?.parse::<usize>().ok();
    if let Some((page, size)) = number("page").zip(number("per_page")) {
        let part = result["validators"].as_array()?.chunks(size.min(100)).nth(page - 1)?.to_vec();
        result["validators"] = part.into();
    }
    let body = json!({ "jsonrpc": "2.0", "id": 1, "result": result }).to_string();
    let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.ok()
}

fn build(member: &str, keys: &str) -> Result<CometAdapter, String> {
    let text = format!("[cometbft]\n{keys}");
    let tables: BTreeMap<String, toml::Value> = toml::from_str(&text).unwrap();
    let probe = ProbeConfig {
        interval: SOON,
        timeout: SOON,
        failures: 3,
        freshness: SOON,
        own: None,
        peers: Vec::new(),
    };
    let site = Site {
        cluster: &"chain".parse().unwrap(),
        member: &member.parse().unwrap(),
        file: Path::new("/agent.toml"),
        probe: &probe,
        process: None,
        verify: SOON,
        gate: &GateConfig::default(),
        data_dir: Path::new("data"),
        execute: Duration::from_secs(60),
        charter: None,
        validator_keys: None,
    };
    let table =
        Table::new("cometbft", &site, &Arc::new(tables), Default::default(), Default::default());
    CometAdapter::new(&site, table).map_err(|why| why.to_string())
}

/// Compares until the result is settled or `deadline` has passed, and checks the last comparison.
async fn assert_found(
    adapter: &CometAdapter,
    restart: &Action,
    before: &Witness,
    deadline: Duration,
    (is_reached, words): (bool, &str),
) {
    let mut watch = Watch::new(deadline);
    let found = loop {
        let found = adapter.compare(restart, before, &mut watch).await.found;
        if !matches!(found, Found::Awaited(_)) || watch.began.elapsed() >= watch.patience {
            break found;
        }
        tokio::time::sleep(watch.pause).await;
    };
    let is_right = match &found {
        Found::Reached(fact) => is_reached && fact.contains(words),
        Found::Awaited(why) | Found::Stuck(why) => !is_reached && why.contains(words),
        Found::Behind(_) | Found::Lost(_) | Found::Unknown(_) => false,
    };
    assert!(is_right, "{found:?}");
}

/// The adapter of n1, and the answers of its node. By their readings, n2 runs and the others are stopped.
struct Stage {
    adapter: CometAdapter,
    node: watch::Sender<Value>,
}

impl Stage {
    async fn new(recorded: &Value, more: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let rpc = format!("rpc = 'http://{}',", listener.local_addr().unwrap());
        let line = |(at, member): (usize, &str)| {
            let (rpc, key) = (if at == 0 { rpc.as_str() } else { "" }, &recorded["keys"][member]);
            format!(
                "{{ member = '{member}', {rpc} p2p = '192.0.2.{}:26656', key = {key} }}",
                at + 1
            )
        };
        let lines = Vec::from_iter(MEMBERS.into_iter().enumerate().map(line));
        let (node, answers) = watch::channel(recorded.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let answers = answers.borrow().clone();
                tokio::spawn(reply(stream, answers));
            }
        });
        let adapter = build("n1", &format!("{more}\nnodes = [{}]", lines.join(", "))).unwrap();
        let stage = Self { adapter, node };
        stage.hear(height(recorded), height(recorded));
        stage
    }

    /// Sets the height that n2 claims, and the one that is confirmed.
    fn hear(&self, n2: u64, confirmed: u64) {
        let states = [OtherState::Runs, OtherState::Stopped, OtherState::Stopped];
        let other = |(member, state): (&&str, OtherState)| {
            (member.parse().unwrap(), Other { state, height: Some(n2) })
        };
        let members = MEMBERS[1..].iter().zip(states).map(other).collect();
        self.adapter.others.send_replace(Arc::new(Others { members, height: Some(confirmed) }));
    }

    /// Sets the answers of n1.
    fn edit(&self, change: impl FnOnce(&mut Value)) {
        self.node.send_modify(change);
    }

    async fn state(&self) -> ChainState {
        self.adapter.state(SOON).await.unwrap()
    }

    /// With `stall_ms = 1`, returns the state of a block that has been due for longer.
    async fn later(&self) -> ChainState {
        self.state().await;
        tokio::time::sleep(Duration::from_millis(2)).await;
        self.state().await
    }

    async fn reading(&self) -> Reading {
        self.adapter.read_running(SOON).await.unwrap()
    }

    async fn assert_out(&self, problem: &str) {
        let reading = self.reading().await;
        assert_eq!(reading.participating, Some(false), "{reading:?}");
        assert!(reading.problem.as_ref().is_some_and(|it| it.contains(problem)), "{reading:?}");
    }
}

fn voted(state: &ChainState) -> [Option<u64>; 4] {
    MEMBERS.map(|member| state.validator(&member.parse().unwrap()).unwrap().voted)
}

#[tokio::test]
async fn a_stall_names_the_missing_validators_and_their_power() {
    for (recorded, n4) in recordings().into_iter().zip([10, 9]) {
        let (stage, height) = (Stage::new(&recorded, "stall_ms = 1").await, height(&recorded));
        let state = stage.later().await;
        assert!(state.is_overdue());
        assert_eq!(voted(&state), [height + 1, height + 1, height, 0].map(Some));
        let reading = stage.reading().await;
        assert_eq!((reading.participating, reading.position), (Some(true), Some(height)));
        assert_eq!(reading.history, "recorded".parse().ok());

        let said = stage.adapter.explain_stall(&state, SOON).await;
        let missing = format!(
            "n3 (power 10, does not answer), n4 (power {n4}, does not answer) are missing, with {} of {}",
            10 + n4,
            30 + n4
        );
        for expected in [missing.as_str(), "forces no view change", "start those validators"] {
            assert!(said.contains(expected), "{said}");
        }
    }
}

#[tokio::test]
async fn a_stall_for_other_reasons_is_not_blamed_on_missing_votes() {
    let [recorded, _] = recordings();
    let stage = Stage::new(&recorded, "stall_ms = 1").await;
    let state = stage.later().await;
    for (step, expected) in
        [("13/4/3", "rounds pass without"), ("13/0/8", "stands still"), ("13/0/9", "unknown step")]
    {
        stage.edit(|it| it["consensus_state"]["round_state"]["height/round/step"] = step.into());
        let said = stage.adapter.explain_stall(&state, SOON).await;
        assert!(said.contains(expected), "{said}");
    }
}

#[tokio::test]
async fn an_old_block_is_overdue_neither_on_an_idle_chain_nor_just_after_a_transaction() {
    for recorded in recordings() {
        let stage = Stage::new(&recorded, "stall_ms = 600000").await;
        stage.edit(|it| {
            it["consensus_state"] = recorded["consensus_state, idle"].clone();
            set_commit_time(it, "2001-01-01T00:00:00Z");
        });
        assert_eq!(stage.state().await.overdue_at, None);
        assert_eq!(stage.reading().await.participating, Some(true));
        stage.edit(|it| it["consensus_state"] = recorded["consensus_state"].clone());
        let state = stage.state().await;
        assert!(state.age > Duration::from_hours(24) && state.overdue_at > Some(state.age));
    }
}

#[tokio::test]
async fn a_vote_for_nil_counts_only_in_a_stall() {
    let [mut recorded, _] = recordings();
    let votes = &mut recorded["consensus_state"]["round_state"]["height_vote_set"][0]["prevotes"];
    votes[1] =
        "Vote{1:7813956F5CD4 13/00/SIGNED_MSG_TYPE_PREVOTE(Prevote) 000000000000 0 @ 0}".into();
    let vote = &mut recorded["commit"]["signed_header"]["commit"]["signatures"][1];
    vote["block_id_flag"] = 3.into();
    vote["validator_address"] = "7813956F5CD4248D0799DDF28E2A605D220C769B".into();
    for (stall, expected) in [("stall_ms = 600000", 0), ("stall_ms = 1", 13)] {
        let state = Stage::new(&recorded, stall).await.later().await;
        assert_eq!(voted(&state)[3], Some(expected));
    }
}

#[tokio::test]
async fn validators_are_read_in_pages_and_peers_are_named_by_their_addresses() {
    let [mut recorded, _] = recordings();
    let foreign =
        |n: u32| json!({ "address": format!("{n:012X}{:028}", 0), "voting_power": "1000" });
    recorded["validators"]["validators"].as_array_mut().unwrap().extend((1..=246).map(foreign));
    recorded["validators"]["total"] = "250".into();
    let peer = |address: &str| json!({ "remote_ip": address });
    recorded["net_info"]["peers"] = json!([peer("::ffff:192.0.2.2"), peer("192.0.2.9")]);
    let stage = Stage::new(&recorded, "").await;
    let state = stage.state().await;
    assert_eq!(state.validators.iter().map(|it| it.power).sum::<u64>(), 246_040);
    assert!(matches!(state.validators[249].name, ValidatorName::Foreign(_)));
    let members: Vec<_> = state.peers.iter().map(|it| it.member.clone()).collect();
    assert_eq!(members, ["n2".parse().ok(), None]);
    let said = stage.adapter.explain_stall(&state, SOON).await;
    assert!(said.len() <= 600 && said.contains(" more are missing"), "{said}");

    recorded["validators"]["total"] = "3001".into();
    let refused = Stage::new(&recorded, "").await.adapter.state(SOON).await.unwrap_err();
    assert!(refused.contains("at most 3000"), "{refused}");
}

#[tokio::test]
async fn a_node_that_catches_up_lags_or_does_not_vote_does_not_participate() {
    for mut recorded in recordings() {
        set_commit_time(&mut recorded, "2001-01-01T00:00:00Z");
        let (stage, height) = (Stage::new(&recorded, "stall_ms = 600000").await, height(&recorded));
        stage.edit(|it| it["status"] = recorded["status, catching up"].clone());
        stage.assert_out("catching up").await;
        assert!(stage.adapter.state(SOON).await.is_err());

        stage.edit(|it| it["status"] = recorded["status"].clone());
        stage.hear(height + 3, height + 3);
        stage.assert_out("behind").await;
        // One reading cannot make it look so.
        stage.hear(height + 3, height);
        assert_eq!(stage.reading().await.participating, Some(true));

        stage.edit(|it| it["net_info"]["peers"] = json!([]));
        stage.assert_out("no peers").await;
        stage.edit(|it| {
            set_height(it, height + 7);
            it["commit"]["signed_header"]["commit"]["signatures"] = json!([]);
        });
        stage.assert_out("lack its vote").await;
        stage.edit(|it| it["status"]["validator_info"]["address"] = "00".into());
        stage.assert_out("another key").await;
        stage.edit(|it| it["status"]["sync_info"] = json!({}));
        let unread = stage.adapter.read_running(SOON).await.unwrap_err();
        assert!(unread.contains("no /sync_info/latest_block_height"), "{unread}");
    }
}

#[tokio::test]
async fn a_restart_is_judged_by_the_chain() {
    let [recorded, _] = recordings();
    let stage = Stage::new(&recorded, "stall_ms = 1").await;
    let restart =
        Action { kind: Kind::Restart, target: "member:n1".parse().unwrap(), params: Vec::new() };
    let before = stage.adapter.examine(&restart, None, SOON).await.unwrap().witness;
    stage.later().await;
    let idle = &recorded["consensus_state, idle"];
    for (pointer, value, is_reached, expected) in [
        ("/consensus_state", idle.clone(), true, "no block is due"),
        ("/status/node_info/network", "other".into(), false, "not recorded"),
        ("/status/sync_info/catching_up", true.into(), false, "catching up"),
        ("/status/sync_info/latest_block_height", "3".into(), false, "had height 12"),
    ] {
        stage.edit(|it| {
            it.clone_from(&recorded);
            *it.pointer_mut(pointer).unwrap() = value;
        });
        assert_found(&stage.adapter, &restart, &before, Duration::ZERO, (is_reached, expected))
            .await;
    }

    // In a stall it has done its part only if it has voted.
    for (own_vote, is_reached) in [(true, true), (false, false)] {
        stage.edit(|it| {
            it.clone_from(&recorded);
            if !own_vote {
                let state = &mut it["consensus_state"]["round_state"];
                state["height_vote_set"][0]["prevotes"][3] = "nil-Vote".into();
            }
        });
        assert_found(&stage.adapter, &restart, &before, SOON, (is_reached, "stalled")).await;
    }
}

#[tokio::test]
async fn a_pause_that_the_node_dates_far_ahead_hides_no_stall() {
    let [mut recorded, _] = recordings();
    let round = &mut recorded["consensus_state"]["round_state"];
    round["height/round/step"] = "13/0/1".into();
    round["start_time"] = "2999-01-01T00:00:00Z".into();
    let state = Stage::new(&recorded, "stall_ms = 1000").await.state().await;
    assert_eq!(state.overdue_at, Some(state.age + Duration::from_secs(2)));
}

#[tokio::test]
async fn the_digest_is_the_applications_own_hash_or_else_that_in_the_next_header() {
    let [_, mut recorded] = recordings();
    recorded["abci_info"] =
        json!({ "response": { "last_block_height": "12", "last_block_app_hash": "q80=" } });
    let header = &mut recorded["blockchain"]["block_metas"][0]["header"];
    (header["height"], header["app_hash"]) = ("900".into(), "EF01".into());
    let stage = Stage::new(&recorded, "").await;
    for (height, wanted) in [(12, Some("abcd")), (899, Some("ef01")), (900, None)] {
        let digest = stage.adapter.state_digest(height, SOON).await;
        assert_eq!(digest.as_ref().map(|it| it.as_str()), wanted, "{height}");
    }
}

#[tokio::test]
async fn no_block_is_due_at_the_height_of_an_upgrade() {
    let ([_, recorded], home) = (recordings(), tempfile::tempdir().unwrap());
    let stage = Stage::new(&recorded, &format!("stall_ms = 1\nhome = {:?}", home.path())).await;
    std::fs::create_dir(home.path().join("data")).unwrap();
    for (at, is_halt) in [(3, false), (height(&recorded), true)] {
        let info = json!({ "name": "v2", "height": at }).to_string();
        std::fs::write(home.path().join("data/upgrade-info.json"), info).unwrap();
        assert_eq!(stage.later().await.is_overdue(), !is_halt);
        assert_eq!(stage.reading().await.trouble.is_some(), is_halt);
    }
}

fn set_commit_time(answers: &mut Value, time: &str) {
    let votes = answers["commit"]["signed_header"]["commit"]["signatures"].as_array_mut();
    votes.unwrap().iter_mut().for_each(|vote| vote["timestamp"] = time.into());
}

/// Dates the recording's blocks, and leaves only the one with evidence in the list of headers.
fn dated(mut recorded: Value, minutes_ago: i64) -> Value {
    let time = (jiff::Timestamp::now() - jiff::SignedDuration::from_mins(minutes_ago)).to_string();
    set_commit_time(&mut recorded, &time);
    recorded["blockchain"]["block_metas"].as_array_mut().unwrap().truncate(1);
    // On a chain that waits for transactions, a new block's own time may be long past.
    recorded["blockchain"]["block_metas"][0]["header"]["time"] = "2001-01-01T00:00:00Z".into();
    recorded
}

#[tokio::test]
async fn a_duplicate_vote_of_the_last_hour_is_found_if_it_verifies() {
    for recorded in recordings() {
        let stage = Stage::new(&dated(recorded.clone(), 50), "").await;
        // A block that the node does not give at once is asked for again.
        let block = recorded["block"].clone();
        stage.edit(|it| drop(it.as_object_mut().unwrap().remove("block")));
        assert!(stage.adapter.conflicts(SOON).await.is_empty());
        stage.edit(|it| it["block"] = block.clone());
        let found = stage.adapter.conflicts(SOON).await;
        assert_eq!(found[0].signer, ValidatorName::Member("n4".parse().unwrap()));
        let pieces = extract(block.to_string().as_bytes()).unwrap();
        assert!(pieces.contains(found[0].evidence.as_ref().unwrap()));
        assert_eq!(stage.adapter.conflicts(SOON).await, found, "it stays");

        let old = Stage::new(&dated(recorded.clone(), 70), "").await;
        assert!(old.adapter.conflicts(SOON).await.is_empty());
        let mut forged = dated(recorded, 0);
        for piece in forged["block"]["block"]["evidence"]["evidence"].as_array_mut().unwrap() {
            piece["value"]["vote_b"]["block_id"]["parts"]["total"] = 7.into();
        }
        assert!(Stage::new(&forged, "").await.adapter.conflicts(SOON).await.is_empty());
    }
}

#[test]
fn evidence_is_read_from_every_form_of_an_answer() {
    for recorded in recordings() {
        let check = |member: &str, evidence: &Value| {
            let key = (PROTOCOL.key)(recorded["keys"][member].as_str().unwrap()).unwrap();
            (PROTOCOL.conflict)(&evidence.to_string(), &key, "recorded")
        };
        let cut = |evidence: &Value| extract(evidence.to_string().as_bytes());
        let piece = recorded["block"]["block"]["evidence"]["evidence"][0].clone();
        let height: u64 = piece["value"]["vote_a"]["height"].as_str().unwrap().parse().unwrap();
        let canonical = cut(&piece).unwrap().remove(0);

        let mut respelled = piece["value"].clone();
        (respelled["vote_a"], respelled["vote_b"]) =
            (piece["value"]["vote_b"].clone(), piece["value"]["vote_a"].clone());
        let hash = &mut respelled["vote_a"]["block_id"]["hash"];
        *hash = hash.as_str().unwrap().to_lowercase().into();
        assert_eq!(cut(&respelled), Ok(vec![canonical.clone()]));

        let (mut other, mut forged) = (piece.clone(), piece.clone());
        other["value"]["vote_a"]["validator_address"] = "00".into();
        forged["value"]["vote_a"]["height"] = "999".into();
        let attack = json!({ "type": "tendermint/LightClientAttackEvidence", "value": {} });
        let (list, mut result) = (json!([other, attack, forged, piece]), recorded["block"].clone());
        result["block"]["evidence"]["evidence"] = list.clone();
        let whole = json!({ "jsonrpc": "2.0", "id": -1, "result": result });
        for form in [&whole, &result, &result["block"], &result["block"]["evidence"], &list] {
            assert_eq!(check("n4", form), Ok(height));
            assert!(check("n2", form).unwrap_err().contains("other validators"));
            assert_eq!(cut(form).map(|all| (all.len(), all[2] == canonical)), Ok((3, true)));
        }
        assert_eq!(check("n4", &serde_json::from_slice(&canonical).unwrap()), Ok(height));
        assert!(check("n4", &json!([other, forged])).unwrap_err().contains("no valid signature"));

        for none in [json!([]), Value::Null] {
            result["block"]["evidence"]["evidence"] = none;
            assert_eq!(cut(&result), Ok(Vec::new()));
            assert!(check("n4", &result).unwrap_err().contains("holds no duplicate vote"));
        }
        assert!(cut(&json!({ "error": { "code": -32603 } })).unwrap_err().contains("an error"));
        assert!(cut(&recorded["status"]).unwrap_err().contains("no DuplicateVoteEvidence"));
    }
}

#[tokio::test]
async fn a_chain_without_empty_blocks_and_a_validator_without_key_or_signing_state_are_limits() {
    let ([_, recorded], home) = (recordings(), tempfile::tempdir().unwrap());
    let mut stage = Stage::new(&recorded, "").await;
    assert!(stage.adapter.limits(SOON).await[0].fact.contains("signing state"));
    stage.adapter.home = Some(home.path().to_owned());
    let agent = quorate_member::agent::AgentLink::default();
    stage.adapter.signing = Arc::new(super::SigningState::new(stage.adapter.home.clone(), agent));
    for folder in ["config", "data"] {
        std::fs::create_dir(home.path().join(folder)).unwrap();
    }
    std::fs::write(home.path().join("data/priv_validator_state.json"), r#"{"height":"1"}"#)
        .unwrap();
    for (interval, count) in [("0s", 1), ("30s", 0)] {
        let text = format!(
            "[consensus]\ncreate_empty_blocks = false\ncreate_empty_blocks_interval = '{interval}'"
        );
        std::fs::write(Settings::path(home.path()), text).unwrap();
        assert_eq!(stage.adapter.limits(SOON).await.len(), count, "{interval}");
    }
    Arc::make_mut(&mut stage.adapter.own).key = None;
    assert!(stage.adapter.limits(SOON).await[0].fact.contains("has no key"));
}

#[tokio::test]
async fn new_data_needs_the_newest_signing_state() {
    let home = tempfile::tempdir().unwrap();
    let agent = quorate_member::agent::AgentLink::default();
    let signing = Arc::new(super::SigningState::new(Some(home.path().to_owned()), agent));
    assert!(signing.files(true, SOON).await.unwrap_err().contains("cannot be found"));
    for folder in ["config", "data"] {
        std::fs::create_dir(home.path().join(folder)).unwrap();
    }
    std::fs::write(Settings::path(home.path()), "").unwrap();
    assert_eq!(signing.files(false, SOON).await, Ok(Vec::new()), "a full node signs nothing");
    assert!(signing.files(true, SOON).await.unwrap_err().contains("put the newest file back"));
    let state = home.path().join("data/priv_validator_state.json");
    std::fs::write(&state, r#"{"height":"9"}"#).unwrap();
    signing.note(SOON).await;
    let key = home.path().join("config/priv_validator_key.json");
    assert_eq!(signing.files(true, SOON).await, Ok(vec![state.clone(), key]));
    std::fs::write(&state, r#"{"height":"8"}"#).unwrap();
    assert!(signing.files(false, SOON).await.unwrap_err().contains("outdated"));
}

#[test]
fn timeouts_are_read_as_go_writes_them() {
    assert_eq!(Settings::parse("").unwrap().timeouts, Timeouts::default());
    assert_eq!(Timeouts::default().rounds(2), Duration::from_millis(11_500));
    let slow = Settings::parse("[consensus]\ntimeout_commit = '1m0s'\ntimeout_propose = '0.5s'");
    let slow = slow.unwrap().timeouts;
    assert_eq!((slow.commit.as_secs(), slow.rounds(1).as_millis()), (60, 2_500));
    for bad in ["'soon'", "'2h'", "5"] {
        let refused = Settings::parse(&format!("[consensus]\ntimeout_commit = {bad}")).unwrap_err();
        assert!(refused.contains("timeout_commit is no time"), "{refused}");
    }
}

#[test]
fn a_bad_table_is_refused() {
    let key = "key = '49LRDHCKDHHpWNNGGbE7fGeGpPYEe4TTpOCmDHY05sg='";
    let node = |member: &str, key: &str| {
        format!("{{ member = '{member}', rpc = 'http://a:1', p2p = 'a:2', {key} }}")
    };
    let n1 = node("n1", key);
    for (nodes, expected) in [
        (node("n2", key), "own member is not among them"),
        (format!("{n1}, {n1}"), "listed twice"),
        (format!("{n1}, {}", node("n2", key)), "n1 has the same key"),
        (node("n1", "key = 'secret'"), "not an Ed25519 public key"),
        (n1.replace("rpc = 'http://a:1',", ""), "own member has no `rpc`"),
        (n1.replace("a:2", "a"), "expected HOST:PORT"),
    ] {
        let refused = build("n1", &format!("nodes = [{nodes}]")).unwrap_err();
        assert!(refused.contains(expected) && !refused.contains("secret"), "{refused}");
    }
}
