//! `neo` beside a FAKE validator n1 of four: JSON-RPC as neo-go answers it, `/readyz` that is green with
//! no peers, and a consensus that goes on when the stuck validator got SIGUSR2. The others exist only as
//! readings, and nothing listens at their RPC addresses.
//!
//! The fake RPC answers while the fake process is frozen, as a node behind a wrapper does, unless a test
//! sets `freezes`. There is no P2P port; `tests/tests/system/neo` covers the listener.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::ports;
use quorate_harness::process::{read_pid, stat_field, write_executable};
use quorate_member::host::{ProcessConfig, Supervisor};
use quorate_member::primitive::chain::{Other, OtherState, Others};
use quorate_member::primitive::witness::Measure;
use quorate_member::primitive::{ConditionResult, Observation, PrepareRefused};
use quorate_member::probe::{Probe, Reading};
use quorate_node::action::{Adapter, Execution};
use quorate_node::adapters::{RestartAdapter, RestartJudge};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::web::{WebReply, WebRequest, json as said, serve};
use crate::common::adapter::{SOON, action_with, beside, order, paused_once, try_prepare};
use crate::common::{action, eventually};

const N: usize = 4;
const HEIGHT: u64 = 100;

/// The fake node.
struct Net {
    /// Heights above [`HEIGHT`] after the signal came, or a file of another name is there.
    signalled: PathBuf,
    goes_on: bool,
    is_silent: bool,
    is_alone: bool,
    /// Whether it has another block at the same height, once the signal came.
    forks: bool,
    behind: u64,
    /// The date of its blocks, in milliseconds from now.
    dated_ms: i64,
    /// Its pid file, if its RPC stops with its process.
    freezes: Option<PathBuf>,
}

struct Site {
    net: Arc<Mutex<Net>>,
    supervisor: Supervisor,
    adapter: Arc<dyn Adapter>,
    /// The restart of its process, which `adapter` judges.
    restarter: Arc<dyn Adapter>,
    readyz: Probe,
    directory: tempfile::TempDir,
}

impl Site {
    async fn look(&self) -> Observation {
        let cluster = self.adapter.roles().cluster.expect("its cluster");
        cluster.signals(&force(), SOON).await.expect("signals")
    }

    /// Gives the adapter the readings of n2 to n4, each by its height, or `None` if it is stopped.
    fn hear(&self, heights: [Option<u64>; 3], confirmed: Option<u64>) {
        let other = |(at, height): (usize, Option<u64>)| {
            let state = if height.is_some() { OtherState::Runs } else { OtherState::Stopped };
            (format!("n{}", at + 2).parse().expect("a member"), Other { state, height })
        };
        let members = heights.into_iter().enumerate().map(other).collect();
        let others = self.adapter.roles().others.expect("a chain");
        others.send_replace(Arc::new(Others { members, height: confirmed }));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(running) = self.supervisor.find() {
            let pid = rustix::process::Pid::from_raw(running.pid).expect("a pid");
            let _sent = rustix::process::kill_process_group(pid, rustix::process::Signal::KILL);
        }
    }
}

fn is_paused(pid_file: &Path) -> bool {
    let pid = read_pid(pid_file).and_then(|pid| u32::try_from(pid).ok());
    pid.is_some_and(|pid| stat_field(pid, 3).is_ok_and(|state| state == "T"))
}

fn rpc(asked: &WebRequest, net: &Net) -> WebReply {
    if asked.path == "/readyz" {
        return WebReply::Answer(200, "ready".into());
    }
    if net.is_silent || net.freezes.as_deref().is_some_and(is_paused) {
        return WebReply::Hangs;
    }
    let moved = net.goes_on && net.signalled.exists();
    let behind = if moved { 0 } else { net.behind };
    let height = HEIGHT + u64::from(moved) - behind;
    let forked = net.forks && net.signalled.exists();
    let hash = |height: u64| format!("0x{height:x}{}", if forked { "f" } else { "" });
    let peer = |other: usize| json!({ "address": "127.0.0.1", "port": 20_000 + other, "useragent": "/fake/" });
    let mut peers: Vec<Value> = (1..N).filter(|_| !net.is_alone).map(peer).collect();
    peers.push(json!({ "address": "127.0.0.1", "port": 40_000, "useragent": "/Quorate/" }));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_millis();
    let call = asked.json();
    let result = match call["method"].as_str() {
        Some("getblockcount") => json!(height + 1),
        Some("getblockhash") => json!(hash(call["params"][0].as_u64().expect("a height"))),
        Some("getblockheader") => json!({
            "hash": hash(height), "time": i64::try_from(now).expect("small") + net.dated_ms,
            // n1 takes the turns of n4.
            "primary": call["params"][0].as_u64().expect("a height") % 4 % 3,
        }),
        Some("getnextblockvalidators") => {
            (0..N).map(|at| json!({ "publickey": format!("02{at:064x}") })).collect()
        }
        Some("getstateroot") => json!({ "roothash": format!("0xAB{}", call["params"][0]) }),
        Some("getpeers") => json!({ "connected": peers, "unconnected": [], "bad": [] }),
        Some("getversion") => {
            json!({ "tcpport": 20_000, "protocol": { "network": 7, "validatorscount": N, "msperblock": 1_000 } })
        }
        _ => return said(&json!({ "error": { "code": -32_601 } })),
    };
    said(&json!({ "jsonrpc": "2.0", "id": 1, "result": result }))
}

fn script(path: &Path, body: &str) {
    write_executable(path, &format!("#!/bin/sh\n{body}\n"));
}

async fn site(extra: &str) -> Site {
    site_of("neo-go", extra).await
}

async fn site_of(program: &str, extra: &str) -> Site {
    site_at(program, extra, Some("127.0.0.1")).await
}

/// `host` is the host in every node's `p2p`; without one the key is left out.
async fn site_at(program: &str, extra: &str, host: Option<&str>) -> Site {
    let directory = tempfile::tempdir().expect("directory");
    let signalled = directory.path().join("signalled");
    let net = Arc::new(Mutex::new(Net {
        signalled: signalled.clone(),
        goes_on: true,
        is_silent: false,
        is_alone: false,
        forks: false,
        dated_ms: -60_000,
        behind: 0,
        freezes: None,
    }));
    let served = Arc::clone(&net);
    let own = serve(move |asked| {
        let net = Arc::clone(&served);
        async move { rpc(&asked, &*net.lock().await) }
    })
    .await;
    let closed = format!("127.0.0.1:{}", ports::block(1));
    let nodes = [own.to_string(), closed.clone(), closed.clone(), closed];
    let lines: Vec<String> = nodes
        .iter()
        .enumerate()
        .map(|(at, address)| {
            let (member, port) = (at + 1, 20_000 + at);
            let p2p = host.map_or_else(String::new, |host| format!(", p2p = \"{host}:{port}\""));
            format!("{{ member = \"n{member}\", rpc = \"http://{address}\"{p2p} }}")
        })
        .collect();
    let node = directory.path().join("node");
    let ready = directory.path().join("ready");
    let body = format!(
        "trap 'echo usr2 >> {}' USR2\necho ready > {}\nwhile :; do sleep 0.05; done",
        signalled.display(),
        ready.display()
    );
    script(&node, &body);
    let process = ProcessConfig {
        command: vec![node.display().to_string()],
        pid_file: directory.path().join("pid"),
        directory: None,
        log_file: None,
        environment: std::collections::BTreeMap::new(),
        stop_grace_ms: 500,
        stable_ms: 300,
        start_ms: 2_000,
    };
    let supervisor = Supervisor::new(process.clone(), "demo/n1");
    supervisor.start().await.expect("started");
    eventually("its trap is set", || ready.exists()).await;
    let table = format!(
        "[adapter.neo]\nprogram = {program:?}\nverify_ms = 1500\nnodes = [{}]\n{extra}",
        lines.join(", ")
    );
    let adapter = beside(Kind::ForceViewChange, &table, None, Some(&process));
    let readyz = format!("http://{}/readyz", nodes[0]).parse().expect("a probe");
    let restarter = Arc::new(RestartAdapter::of_process("n1", supervisor.clone(), None));
    let restarter = RestartJudge::among([&adapter]).expect("a judge").around(restarter);
    let site = Site { net, supervisor, adapter, restarter, readyz, directory };
    site.hear([Some(HEIGHT); 3], Some(HEIGHT));
    watch_for_a_minute(&site).await;
    site
}

/// Has the adapter look at its node, and moves the monotonic clock on.
async fn watch_for_a_minute(site: &Site) {
    site.look().await;
    paused_once(async {}).await;
}

/// A neo-go whose operator can tell what it has committed.
async fn told(committed: &str) -> Site {
    let answer = format!("committed = [\"/bin/echo\", '{committed}']");
    site(&answer).await
}

fn force() -> quorate_member::primitive::Action {
    action_with(Kind::ForceViewChange, "member:n1", &["height 100"])
}

fn signals(site: &Site) -> usize {
    fs::read_to_string(site.directory.path().join("signalled")).map_or(0, |s| s.lines().count())
}

#[tokio::test]
async fn a_stalled_validator_behind_a_wrapper_gets_one_signal() {
    let site = told(r#"{"committed":false}"#).await;
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    assert_eq!(prepared.witness.get("height"), &Measure::Value("100".into()));
    let running = site.supervisor.find();
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_eq!(site.supervisor.find(), running, "the process is the same");
    let again = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(again.answer, Answer::RefusedPrecondition, "the height moved: {again:?}");
    assert_eq!(signals(&site), 1);
}

/// It needs nobody to see a stall, and says at which height; where this validator may not act, or
/// nothing stalls, there is nothing to find.
#[tokio::test]
async fn a_stall_finding_names_its_height_if_this_validator_may_end_it() {
    let found = async |site: &Site, kind| {
        site.adapter.roles().detector.expect("a detector").find(kind, SOON).await
    };
    let site = told(r#"{"committed":false}"#).await;
    let stalls = found(&site, Kind::ForceViewChange).await;
    let targets: Vec<&str> = stalls.iter().map(|stall| stall.target.as_str()).collect();
    // The primary of block 101 is validator 101 mod 4, and each further view takes the one before.
    assert_eq!(targets, ["member:n2", "member:n1", "member:n4", "member:n3"]);
    assert_eq!(stalls[0].signal, "consensus-stalled");
    assert_eq!(stalls[0].params, force().params);
    assert!(found(&site, Kind::Restart).await.is_empty());
    site.hear([None, None, Some(HEIGHT)], Some(HEIGHT));
    assert!(found(&site, Kind::ForceViewChange).await.is_empty(), "too few live: no stall");
    let committed = told(r#"{"committed":true}"#).await;
    assert!(found(&committed, Kind::ForceViewChange).await.is_empty(), "it has committed");
}

/// The block that ends a stall has the time of its proposal, here a minute ago.
#[tokio::test]
async fn an_old_block_that_has_just_arrived_is_no_stall() {
    let site = site("committed = [\"/bin/echo\", '{\"committed\":false}']\nstall_ms = 59000").await;
    assert_eq!(
        site.adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ForceViewChange, SOON)
            .await
            .len(),
        N
    );
    fs::write(site.directory.path().join("signalled"), "").expect("the chain goes on");
    assert!(
        site.adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ForceViewChange, SOON)
            .await
            .is_empty()
    );
}

#[tokio::test]
async fn a_stall_is_timed_by_the_agents_clock_whatever_the_date_of_the_block() {
    for dated_ms in [3_600_000, -3_600_000] {
        let site = told(r#"{"committed":false}"#).await;
        site.look().await;
        site.net.lock().await.dated_ms = dated_ms;
        fs::write(site.directory.path().join("signalled"), "").expect("a block comes");
        site.hear([Some(HEIGHT + 1); 3], Some(HEIGHT + 1));
        let chain = site.adapter.roles().chain.expect("a chain");
        for is_stall in [false, true] {
            assert_eq!(
                site.adapter
                    .roles()
                    .detector
                    .expect("a detector")
                    .find(Kind::ForceViewChange, SOON)
                    .await
                    .is_empty(),
                !is_stall
            );
            let state = chain.state(SOON).await.expect("a state");
            assert_eq!(Some(state.age) >= state.overdue_at, is_stall, "{state:?}");
            watch_for_a_minute(&site).await;
        }
    }
}

#[tokio::test]
async fn one_false_reading_prevents_no_view_change_but_a_confirmed_block_does() {
    let site = told(r#"{"committed":false}"#).await;
    let level = Some(HEIGHT);
    for (n4, confirmed, wanted) in [
        (Some(9_999), level, None),
        (Some(1), level, None),
        (None, level, None),
        (level, Some(HEIGHT + 1), Some("height-unchanged")),
    ] {
        site.hear([level, level, n4], confirmed);
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), wanted, "{n4:?}");
    }
}

/// The fake node is connected to all others, which does not show whether it lacks their blocks.
#[tokio::test]
async fn a_view_change_needs_another_validators_height() {
    let site = told(r#"{"committed":false}"#).await;
    let others = site.adapter.roles().others.expect("a chain");
    others.send_replace(Arc::default());
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    let unmet = prepared.unmet().expect("it may be behind");
    assert_eq!((unmet.name.as_str(), unmet.held), ("height-compared", ConditionResult::Unknown));
    assert!(unmet.fact.contains("start or upgrade their agents"), "{unmet:?}");
    assert!(
        site.adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ForceViewChange, SOON)
            .await
            .is_empty()
    );

    // The agents of n3 and n4 are too old to sign readings.
    for (height, wanted) in [(HEIGHT + 1, Some("height-compared")), (HEIGHT, None)] {
        let n2 = Other { state: OtherState::Runs, height: Some(height) };
        let members = [("n2".parse().expect("a member"), n2)].into();
        others.send_replace(Arc::new(Others { members, height: None }));
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), wanted, "{height}");
    }
}

#[tokio::test]
async fn a_validator_that_is_ahead_is_neither_stalled_nor_a_candidate() {
    let site = told(r#"{"committed":false}"#).await;
    let (level, ahead) = (Some(HEIGHT), Some(HEIGHT + 1));
    site.hear([level, level, ahead], level);
    let found =
        site.adapter.roles().detector.expect("a detector").find(Kind::ForceViewChange, SOON).await;
    let targets: Vec<&str> = found.iter().map(|stall| stall.target.as_str()).collect();
    assert_eq!(targets, ["member:n2", "member:n1", "member:n3"]);

    site.hear([level, None, ahead], level);
    let chain = site.adapter.roles().chain.expect("a chain");
    let explained = chain.explain_stall(&chain.state(SOON).await.expect("a state"), SOON).await;
    assert!(explained.contains("ahead: n4. No view change is possible"), "{explained}");
    assert!(explained.contains("2 of 3 at height 100"), "{explained}");
}

#[tokio::test]
async fn the_digest_is_the_state_root() {
    let site = site("").await;
    let digest = site.adapter.roles().chain.expect("a chain").state_digest(96, SOON).await;
    assert_eq!(digest, "ab96".parse().ok());
}

#[tokio::test]
async fn a_neo_rs_that_is_behind_names_the_action_that_makes_it_redial() {
    let site = site_of("neo-rs", "").await;
    site.net.lock().await.behind = 10;
    let reader = site.adapter.roles().reader.expect("a reader");
    let problem = reader.read_running(SOON).await.expect("a reading").problem;
    assert!(problem.as_ref().is_some_and(|it| it.contains("`reset-peers`")), "{problem:?}");
}

#[tokio::test]
async fn a_committed_validator_points_to_the_other_agents_explanations() {
    let site = told(r#"{"committed":true}"#).await;
    let chain = site.adapter.roles().chain.expect("a chain");
    let state = chain.state(SOON).await.expect("a state");
    let explained = chain.explain_stall(&state, SOON).await;
    assert!(explained.contains("it has committed; `quorate status -o json`"), "{explained}");
}

/// The signal was sent and the call said so; what counts is that nothing moved.
#[tokio::test]
async fn a_signal_without_progress_is_ineffective() {
    let site = told(r#"{"committed":false}"#).await;
    site.net.lock().await.goes_on = false;
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
}

#[tokio::test]
async fn another_block_at_the_same_height_is_harmful() {
    let site = told(r#"{"committed":false}"#).await;
    site.net.lock().await.forks = true;
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    eventually("the signal came", || signals(&site) == 1).await;
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
    assert!(verdict.difference.contains("n1 has"), "{verdict:?}");
}

#[tokio::test]
async fn a_lagging_or_stopped_node_that_returns_with_another_block_is_harmful() {
    for (behind, is_silent) in [(5, false), (0, true)] {
        let site = site("").await;
        {
            let mut net = site.net.lock().await;
            (net.behind, net.is_silent, net.forks) = (behind, is_silent, true);
        }
        site.supervisor.kill(site.supervisor.find().expect("it runs")).await.expect("killed");
        let restart = action(Kind::Restart, "member:n1");
        let prepared = try_prepare(&*site.restarter, &restart).await.expect("prepared");
        assert_eq!(site.restarter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
        site.net.lock().await.is_silent = false;
        fs::write(site.directory.path().join("signalled"), "").expect("the chain goes on");
        let verdict = site.restarter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
        let place = format!("at height {}", HEIGHT - behind);
        assert!(verdict.difference.contains(&place), "{verdict:?}");
    }
}

#[tokio::test]
async fn too_few_live_validators_refuse_the_action_and_name_the_silent_ones() {
    let site = told(r#"{"committed":false}"#).await;
    site.hear([Some(HEIGHT), None, None], Some(HEIGHT));
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    let unmet = prepared.unmet().expect("too few");
    assert_eq!((unmet.name.as_str(), unmet.held), ("validators-live", ConditionResult::No));
    assert!(unmet.fact.contains("n3") && unmet.fact.contains("n4"), "{unmet:?}");
    let executed = site.adapter.execute(&prepared, &order(Duration::from_secs(20))).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    assert_eq!(signals(&site), 0);
}

#[tokio::test]
async fn a_starved_agent_does_not_take_validators_for_lost() {
    let site = told(r#"{"committed":false}"#).await;
    let prepared = paused_once(try_prepare(&*site.adapter, &force())).await.expect("prepared");
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    let seen = paused_once(site.look()).await;
    assert_eq!(seen.signals["height:n1"], Measure::Value("100".into()));

    let short =
        paused_once(site.adapter.execute(&prepared, &order(Duration::from_secs(100)))).await;
    assert_eq!(short.answer, Answer::RefusedPrecondition, "{short:?}");
    assert!(short.detail.contains("half of `action.execute_ms`"), "{short:?}");
    assert_eq!(signals(&site), 0);

    let long = paused_once(site.adapter.execute(&prepared, &order(Duration::from_secs(600)))).await;
    assert_eq!(long.answer, Answer::Applied, "{long:?}");
}

/// A site whose RPC stops with its process. While that is frozen, `committed` first runs `if_frozen`.
async fn freezing(extra: &str, if_frozen: &str) -> (Site, PathBuf, tempfile::TempDir) {
    let files = tempfile::tempdir().expect("a directory");
    let program = files.path().join("committed");
    let site = site(&format!("committed = [\"{}\"]\n{extra}", program.display())).await;
    let pid_file = site.supervisor.config().pid_file.clone();
    let body = format!(
        "read -r pid rest < {}\nif grep -qs ') T ' /proc/$pid/stat; then {if_frozen}; fi\n\
         echo '{{\"committed\": false}}'",
        pid_file.display()
    );
    script(&program, &body);
    site.net.lock().await.freezes = Some(pid_file.clone());
    (site, pid_file, files)
}

async fn execute(site: &Site) -> Execution {
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    site.adapter.execute(&prepared, &order(Duration::from_secs(60))).await
}

#[tokio::test]
async fn restart_by_says_who_starts_the_killed_process_or_that_it_only_gets_a_signal() {
    for (extra, is_foreign, wanted) in [
        ("", false, "replaced"),
        ("", true, "signalled"),
        ("restart_by = \"agent\"", true, "replaced"),
        ("restart_by = \"manager\"", true, "killed"),
        ("restart_by = \"signal\"", false, "signalled"),
    ] {
        let (site, _, _files) = freezing(extra, ":").await;
        if is_foreign {
            site.supervisor.kill(site.supervisor.find().expect("it runs")).await.expect("killed");
            let ready = site.directory.path().join("ready");
            fs::remove_file(&ready).expect("removed");
            let manager = Supervisor::new(site.supervisor.config().clone(), "a manager");
            manager.start().await.expect("started");
            eventually("its trap is set", || ready.exists()).await;
        }
        let before = site.supervisor.find();
        let executed = execute(&site).await;
        assert_eq!(executed.answer, Answer::Applied, "{extra}: {executed:?}");
        let found = match site.supervisor.find() {
            None => "killed",
            after if after != before => "replaced",
            Some(_) => {
                eventually("the signal came", || signals(&site) == 1).await;
                "signalled"
            }
        };
        assert_eq!(found, wanted, "{extra}, {is_foreign}");
    }
}

#[tokio::test]
async fn a_commit_just_before_the_freeze_spares_the_process_and_resumes_it() {
    for if_frozen in ["echo '{\"committed\": true}'; exit", "exit 1"] {
        let (site, pid_file, _files) = freezing("", if_frozen).await;
        let before = site.supervisor.find();
        let executed = execute(&site).await;
        assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
        assert!(executed.detail.starts_with("not-committed"), "{executed:?}");
        assert_eq!((site.supervisor.find(), is_paused(&pid_file)), (before, false));
        assert_eq!(signals(&site), 0);
    }
}

#[tokio::test]
async fn an_abandoned_or_interrupted_view_change_leaves_no_process_frozen() {
    let (site, pid_file, _files) = freezing("", "sleep 60").await;
    let before = site.supervisor.find();
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    let order = order(Duration::from_secs(60));
    let abandon = async {
        eventually("it is frozen", || is_paused(&pid_file)).await;
        order.stop.cancel();
    };
    let (executed, ()) = tokio::join!(site.adapter.execute(&prepared, &order), abandon);
    assert_eq!(executed.answer, Answer::Unknown, "{executed:?}");
    assert_eq!((site.supervisor.find(), is_paused(&pid_file)), (before, false));

    let pid = before.and_then(|it| rustix::process::Pid::from_raw(it.pid)).expect("a pid");
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).expect("paused");
    eventually("it is frozen", || is_paused(&pid_file)).await;
    site.adapter.clean_up(&prepared).await;
    assert!(!is_paused(&pid_file));
}

#[tokio::test]
async fn a_validator_that_may_have_committed_is_never_restarted() {
    for (site, wanted) in [
        (told(r#"{"committed":true}"#).await, ConditionResult::No),
        (told("surely not").await, ConditionResult::Unknown),
        (site("").await, ConditionResult::Unknown),
    ] {
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        let unmet = prepared.unmet().expect("it must not be restarted");
        assert_eq!((unmet.name.as_str(), unmet.held), ("not-committed", wanted));
        let executed = site.adapter.execute(&prepared, &order(SOON)).await;
        assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
        assert_eq!(signals(&site), 0);
    }
}

/// Only a context of a recent block shows that neo-rs saves it, whatever `saves_context` says.
#[tokio::test]
async fn neo_rs_is_restarted_only_if_its_saved_context_is_of_a_recent_block() {
    let files = tempfile::tempdir().expect("a directory");
    let (config, folder) = (files.path().join("node.toml"), files.path().join("ConsensusState"));
    fs::write(&config, format!("[storage]\ndata_dir = \"{}\"\n", files.path().display()))
        .expect("written");
    fs::create_dir(&folder).expect("created");
    let extra = format!("saves_context = true\nconfig_file = \"{}\"", config.display());
    let site = site_of("neo-rs", &extra).await;
    let unmet = async |site: &Site| {
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        prepared.unmet().map(|unmet| (unmet.name.clone(), unmet.held))
    };
    let unknown = Some(("not-committed".to_owned(), ConditionResult::Unknown));
    assert_eq!(unmet(&site).await, unknown, "nothing is saved");
    for (saved, wanted) in [
        (vec![100, 0, 0, 0, 0], None),
        (vec![93, 0, 0, 0, 1], None),
        (vec![101, 0, 0, 0, 0], Some(("not-committed".to_owned(), ConditionResult::No))),
        (vec![92, 0, 0, 0, 0], unknown.clone()),
        (vec![102, 0, 0, 0, 0], unknown.clone()),
        (vec![100], unknown.clone()),
    ] {
        fs::write(folder.join("consensus-state.bin"), &saved).expect("written");
        assert_eq!(unmet(&site).await, wanted, "{saved:?}");
    }
    assert_eq!(unmet(&site_of("neo-rs", "saves_context = true").await).await, unknown);
    let told = site_of("neo-rs", "committed = [\"/bin/echo\", '{\"committed\":false}']").await;
    let before = told.supervisor.find();
    assert_eq!(execute(&told).await.answer, Answer::Applied);
    assert!(told.supervisor.find().is_some_and(|after| Some(after) != before));
}

/// Ineffective would open the next step, on a second validator.
#[tokio::test]
async fn a_validator_that_answered_and_is_gone_afterwards_is_harmful() {
    let site = told(r#"{"committed":false}"#).await;
    site.net.lock().await.goes_on = false;
    let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    site.net.lock().await.is_silent = true;
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
}

#[tokio::test]
async fn another_height_another_node_or_no_height_is_refused() {
    let site = told(r#"{"committed":false}"#).await;
    let old = action_with(Kind::ForceViewChange, "member:n1", &["height 99"]);
    let prepared = try_prepare(&*site.adapter, &old).await.expect("prepared");
    assert_eq!(prepared.unmet().map(|unmet| unmet.name.as_str()), Some("height-unchanged"));
    let nobody = action_with(Kind::ForceViewChange, "member:n9", &["height 100"]);
    let refused = try_prepare(&*site.adapter, &nobody).await;
    assert!(matches!(refused, Err(PrepareRefused::TargetRefused { .. })), "{refused:?}");
    let without = try_prepare(&*site.adapter, &action(Kind::ForceViewChange, "member:n1")).await;
    assert!(matches!(without, Err(PrepareRefused::ParamRefused { .. })), "{without:?}");
    // An observer elsewhere judges it, and never acts on it.
    let other = action_with(Kind::ForceViewChange, "member:n2", &["height 100"]);
    let prepared = try_prepare(&*site.adapter, &other).await.expect("prepared");
    assert_eq!(prepared.unmet(), None);
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
}

/// A naive probe of `/readyz` says ready, with no peers at all.
#[tokio::test]
async fn a_node_without_peers_is_detected_despite_a_healthy_status_page() {
    let site = told(r#"{"committed":false}"#).await;
    {
        let mut net = site.net.lock().await;
        net.is_alone = true;
        net.behind = 5;
        net.goes_on = false;
    }
    assert_eq!(site.readyz.read(SOON).await, Reading::Up, "the naive answer");
    let reset = action(Kind::ResetPeers, "member:n1");
    let found =
        site.adapter.roles().detector.expect("a detector").find(Kind::ResetPeers, SOON).await;
    let found: Vec<_> = found.iter().map(|found| (found.signal.as_str(), &found.target)).collect();
    assert_eq!(found, [("no-peers", &reset.target)]);
    let prepared = try_prepare(&*site.adapter, &reset).await.expect("prepared");
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    assert_eq!(prepared.witness.get("peers"), &Measure::Value("0".into()));
    let before = site.supervisor.find();
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    assert_ne!(site.supervisor.find(), before, "restarted");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "it runs, and is alone: {verdict:?}");
    site.net.lock().await.is_alone = false;
    site.net.lock().await.behind = 0;
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
}

/// An observer sees whether the node is its own peer; one that does not answer may have them all.
#[tokio::test]
async fn a_node_without_peers_is_judged_by_the_others_too() {
    let site = told(r#"{"committed":false}"#).await;
    let judged = async |member: &str| {
        let action = action(Kind::ResetPeers, &format!("member:{member}"));
        let prepared = try_prepare(&*site.adapter, &action).await.expect("prepared");
        prepared.unmet().map(|unmet| (unmet.name.clone(), unmet.held))
    };
    assert_eq!(judged("n2").await, Some(("no-peers".into(), ConditionResult::No)));
    assert!(
        site.adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ResetPeers, SOON)
            .await
            .is_empty(),
        "it has peers"
    );
    site.hear([None, Some(HEIGHT), Some(HEIGHT)], Some(HEIGHT));
    assert_eq!(judged("n2").await, Some(("no-peers".into(), ConditionResult::Unknown)));
    site.net.lock().await.is_alone = true;
    assert_eq!(
        judged("n1").await,
        Some(("others-go-on".into(), ConditionResult::No)),
        "nobody's height grows"
    );
    site.net.lock().await.behind = 5;
    assert_eq!(judged("n1").await, None);
}

/// A naive check of the process passes; a node that stays behind is not healed.
#[tokio::test]
async fn a_restarted_node_that_stays_behind_is_not_healed() {
    let site = told(r#"{"committed":false}"#).await;
    site.net.lock().await.behind = 5;
    let running = site.supervisor.find().expect("it runs");
    site.supervisor.kill(running).await.expect("killed");
    let restart = action(Kind::Restart, "member:n1");
    let prepared = try_prepare(&*site.restarter, &restart).await.expect("prepared");
    assert_eq!(site.restarter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert!(site.supervisor.find().is_some(), "the naive answer: it is active");
    let verdict = site.restarter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    site.net.lock().await.behind = 0;
    let verdict = site.restarter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "level, but no new block: {verdict:?}");
    assert!(verdict.difference.contains("stalled"), "{verdict:?}");
    fs::write(site.directory.path().join("signalled"), "").expect("the chain goes on");
    let verdict = site.restarter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
}

/// A neo-go with these lines in its `ProtocolConfiguration` and this log, and no program of the user's.
async fn logging(protocol: &str, log: &[&str]) -> (Site, tempfile::TempDir) {
    configured((protocol, "", ""), log).await
}

/// The same, with a line for its `ApplicationConfiguration` and one for `[adapter.neo]`.
async fn configured(
    (protocol, application, extra): (&str, &str, &str),
    log: &[&str],
) -> (Site, tempfile::TempDir) {
    let files = tempfile::tempdir().expect("a directory");
    let (config, path) = (files.path().join("node.yml"), files.path().join("node.log"));
    let text = format!(
        "ProtocolConfiguration:\n  Magic: 7\n  {protocol}\nApplicationConfiguration:\n  LogPath: {}\n  {application}\n",
        path.display()
    );
    fs::write(&config, text).expect("written");
    fs::write(&path, log.join("\n")).expect("written");
    (site(&format!("config_file = \"{}\"\n{extra}", config.display())).await, files)
}

const ROUND_100: &str = "INFO\tinitializing dbft\t{\"height\": 100, \"view\": 0}";
const ROUND_101: &str = "2026-01-01T00:00:00.000Z\tINFO\tinitializing dbft\t{\"height\": 101}";
const COMMIT_100: &str = "INFO\tsending Commit\t{\"height\": 100, \"view\": 0}";
const COMMIT_101: &str = r#"{"level":"INFO","msg":"sending Commit","height":101,"view":0}"#;
const STORED_99: &str = "INFO\tpersisted to disk\t{\"blockHeight\": 99}";
const STORED_100: &str = "INFO\tpersisted to disk\t{\"blockHeight\": 100}";
const TIMEOUT: &str = "INFO\tskip change view\t{\"nc\": 0, \"nf\": 2}";
const STOPPED: &str = "INFO\tstopping consensus service";

#[tokio::test]
async fn the_log_shows_a_commit_and_proves_its_absence_only_if_it_covers_the_round() {
    for (log, wanted) in [
        (&[ROUND_100, COMMIT_100, ROUND_101][..], None),
        (&[ROUND_100, STOPPED, STORED_100], None),
        (&[STORED_99, STORED_99, STORED_100], None),
        (&[ROUND_100, ROUND_101, COMMIT_101], Some(ConditionResult::No)),
        // Neither a restart nor a late write hides the commit.
        (&[ROUND_100, ROUND_101, COMMIT_101, STOPPED, ROUND_101], Some(ConditionResult::No)),
        (&[ROUND_100, ROUND_101, COMMIT_101, STORED_99, STORED_100], Some(ConditionResult::No)),
        // Rotated during the round, no longer written to, and empty.
        (&[ROUND_101, TIMEOUT], Some(ConditionResult::Unknown)),
        (&[ROUND_100, COMMIT_100], Some(ConditionResult::Unknown)),
        (&[], Some(ConditionResult::Unknown)),
    ] {
        let (site, _files) = logging("", log).await;
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        let unmet = prepared.unmet().map(|unmet| (unmet.name.as_str(), unmet.held));
        assert_eq!(unmet, wanted.map(|held| ("not-committed", held)), "{log:?}");
    }
}

/// n1's log, after n2 and n3 have committed in view 0 and it has gone on to view 1.
const SPLIT: [&str; 6] = [
    ROUND_100,
    ROUND_101,
    "INFO\tchanging dbft view\t{\"height\": 101, \"view\": 1, \"index\": 0}",
    "INFO\treceived commit for different view\t{\"validator\": 1, \"view\": 0}",
    "INFO\treceived commit for different view\t{\"validator\": 2, \"view\": 0}",
    TIMEOUT,
];

#[tokio::test]
async fn without_a_listener_the_log_tells_the_kind_of_stall_and_what_is_done() {
    let (working, stopped) = ([ROUND_100, ROUND_101, TIMEOUT], [ROUND_100, ROUND_101, STOPPED]);
    let started = [ROUND_100, ROUND_101, "INFO\tnode started\t{\"blockHeight\": 100}"];
    let (off, signal) = ("Consensus: {Enabled: false}", "restart_by = \"signal\"");
    for (log, application, extra, candidates, explanation) in [
        (&stopped[..], "", "", "n2 n1 n4 n3", "no consensus messages from n1. A view change"),
        (&stopped, "", signal, "n2 n1 n4 n3", "no consensus messages from n1. A view change"),
        (&working, "", "", "", "this node has logged no vote of n2, n3, n4"),
        (&stopped, off, "", "", "n1 is not restarted: its configuration says Consensus.Enabled"),
        (&started, "P2P: {MinPeers: 4}", "", "", "needs 4 peers (MinPeers)"),
        (&SPLIT, "", "", "n4 n1", "committed in view 0: n2, n3. View changes restart n4, n1"),
        (&SPLIT, "", signal, "", "only a restart of its process can help"),
        (&SPLIT, "P2P: {MinPeers: 4}", "", "", "a new process would wait for 4 peers"),
    ] {
        let (site, _files) = configured(("", application, extra), log).await;
        let chain = site.adapter.roles().chain.expect("a chain");
        let state = chain.state(SOON).await.expect("a state");
        let explained = chain.explain_stall(&state, SOON).await;
        assert!(explained.contains(explanation), "{explanation:?} is missing in {explained:?}");
        let found = site
            .adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ForceViewChange, SOON)
            .await;
        let targets: Vec<&str> = found.iter().map(|it| it.target.as_str()).collect();
        assert_eq!(targets.join(" ").replace("member:", ""), candidates, "{explained}");
        if let Some(first) = found.first() {
            assert_eq!(first.takes_part, log == SPLIT);
        }
    }
}

#[tokio::test]
async fn a_validator_that_only_watches_is_out_and_gets_no_view_change() {
    const WATCHES: &str =
        "INFO\tinitializing dbft\t{\"height\": 101, \"index\": -1, \"role\": \"WatchOnly\"}";
    let (old, noise) = (WATCHES.replace("101", "50"), "INFO\tnew peer connected\n".repeat(4_000));
    for (log, lacks_key) in [
        (&[ROUND_100, WATCHES][..], true),
        (&[ROUND_100, WATCHES, noise.as_str()], true),
        (&[ROUND_100, WATCHES, "INFO\tnode started\t{\"blockHeight\": 100}"], false),
        (&[ROUND_100, WATCHES, ROUND_101], false),
        (&[old.as_str()], false),
    ] {
        let (site, _files) = logging("", log).await;
        let reader = site.adapter.roles().reader.expect("a reader");
        let reading = reader.read_running(SOON).await.expect("a reading");
        assert_eq!(reading.participating, Some(!lacks_key), "{reading:?}");
        assert_eq!(reading.trouble.is_some(), lacks_key);
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        assert_eq!(prepared.unmet().is_some_and(|it| it.name == "validator-key"), lacks_key);
        if lacks_key {
            assert!(
                site.adapter
                    .roles()
                    .detector
                    .expect("a detector")
                    .find(Kind::ForceViewChange, SOON)
                    .await
                    .is_empty()
            );
        }
    }
}

#[tokio::test]
async fn a_stall_without_a_quorum_names_the_missing_validators() {
    let site = told(r#"{"committed":false}"#).await;
    site.hear([Some(HEIGHT), None, None], Some(HEIGHT));
    let chain = site.adapter.roles().chain.expect("a chain");
    let state = chain.state(SOON).await.expect("a state");
    let explained = chain.explain_stall(&state, SOON).await;
    let wanted = "block 101 is overdue; no answer from n3, n4. No view change is possible";
    assert!(explained.starts_with(wanted), "{explained}");
}

#[tokio::test]
async fn votes_come_from_the_primaries_and_an_agent_is_no_peer() {
    let (site, _files) = configured(("", "P2P: {MinPeers: 3}", ""), &[]).await;
    let chain = site.adapter.roles().chain.expect("a chain");
    let state = chain.state(SOON).await.expect("a state");
    let voted: Vec<_> = state.validators.iter().map(|it| it.voted).collect();
    assert_eq!(voted, [Some(100), Some(97), Some(98), Some(0)]);
    assert_eq!((state.peers.len(), state.votes_show_within), (3, 4));
    assert_eq!(state.peer_minimum.map(|it| (it.count, it.local)), Some((3, 0)));
    assert_eq!(state.overdue_at, Some(Duration::from_secs(14)));
}

/// The fake chain has stood for 60 s.
#[tokio::test]
async fn the_stall_threshold_allows_for_an_idle_chain() {
    for (setting, wanted) in [
        ("MaxTimePerBlock: 20s", None),
        ("MaxTimePerBlock: 1m30s", Some(ConditionResult::No)),
        ("MaxTimePerBlock: soon", Some(ConditionResult::Unknown)),
    ] {
        let (site, _files) = logging(setting, &[ROUND_100, ROUND_101]).await;
        let prepared = try_prepare(&*site.adapter, &force()).await.expect("prepared");
        let unmet = prepared.unmet().map(|unmet| (unmet.name.as_str(), unmet.held));
        assert_eq!(unmet, wanted.map(|held| ("height-unchanged", held)), "{setting}");
        let found = site
            .adapter
            .roles()
            .detector
            .expect("a detector")
            .find(Kind::ForceViewChange, SOON)
            .await;
        assert_eq!(found.is_empty(), wanted.is_some(), "{setting}");
    }
}

/// All fake nodes share one host, so only the P2P port tells them apart.
#[tokio::test]
async fn peers_are_named_by_their_address_and_port() {
    for (host, wanted) in [(Some("localhost"), "n2 n3 n4"), (None, ""), (Some("127.0.0.2"), "")] {
        let site = site_at("neo-rs", "", host).await;
        let chain = site.adapter.roles().chain.expect("a chain");
        let peers = chain.state(SOON).await.expect("a state").peers;
        let named: Vec<&str> =
            peers.iter().filter_map(|it| Some(it.member.as_ref()?.as_str())).collect();
        assert_eq!((peers.len(), named.join(" ").as_str()), (3, wanted), "{host:?}");
    }
}

/// The fake chain's newest block is a minute old, as in a stall.
#[tokio::test]
async fn a_validator_of_a_stalled_chain_participates_unless_it_is_behind() {
    let site = site("").await;
    let reader = site.adapter.roles().reader.expect("a reader");
    for (behind, confirmed, wanted) in
        [(0, Some(HEIGHT), Some(true)), (10, Some(HEIGHT), Some(false)), (0, None, None)]
    {
        site.net.lock().await.behind = behind;
        site.hear([confirmed; 3], confirmed);
        let reading = reader.read_running(SOON).await.expect("a reading");
        assert_eq!((reading.participating, reading.serving), (wanted, None), "{reading:?}");
        assert_eq!(reading.position, Some(HEIGHT - behind));
    }
}

#[tokio::test]
async fn only_a_node_without_a_process_is_said_to_need_a_start() {
    let late = "RPC: {StartWhenSynchronized: true}\n  P2P: {MinPeers: 3}";
    let (site, _files) = configured(("", late, ""), &[]).await;
    site.net.lock().await.is_silent = true;
    let (reader, deadline) =
        (site.adapter.roles().reader.expect("a reader"), Duration::from_secs(1));
    let why = reader.read_running(deadline).await.expect_err("no RPC");
    assert!(why.contains("its process runs") && why.contains("3 peers (MinPeers)"), "{why}");
    assert!(!why.contains("start the node"), "{why}");
    site.supervisor.kill(site.supervisor.find().expect("it runs")).await.expect("killed");
    let why = reader.read_running(deadline).await.expect_err("no RPC");
    assert!(why.contains("start the node"), "{why}");
}
