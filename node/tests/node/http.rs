//! The adapters `http` and `jsonrpc` against a real HTTP server, and one that lies, hangs and garbles.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::witness::Measure;
use quorate_node::action::Adapter;
use quorate_node::adapters::Adapters;
use quorate_node::execute::Settled;
use quorate_node::journal::Phase;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use crate::common::adapter::{SOON, configured, order, prepare};
use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::stage::Behaviour;

/// How a server behaves when it is to act.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServerBehaviour {
    Honest,
    /// It says *applied* and *effective*, and does nothing.
    Lies,
    Hangs,
    Garbles,
    /// It acts, and then fails to say so.
    Fails,
}

/// The documents that a server got, and what it guards: whether writes are on.
#[derive(Debug, Default)]
struct ServerState {
    orders: Vec<Value>,
    quiet: bool,
}

async fn body(stream: &mut TcpStream) -> Option<Value> {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((_, body)) = text.split_once("\r\n\r\n")
            && let Ok(document) = serde_json::from_str(body)
        {
            return Some(document);
        }
        let mut more = [0; 4_096];
        match stream.read(&mut more).await {
            Ok(read) if read > 0 => bytes.extend_from_slice(&more[..read]),
            _ => return None,
        }
    }
}

fn answer_to(document: &Value, manner: ServerBehaviour, seen: &mut ServerState) -> Value {
    let witness = |quiet: bool| json!({ "writes": if quiet { "off" } else { "on" } });
    match document["call"].as_str().expect("a call") {
        "probe" => json!({ "signals": witness(seen.quiet) }),
        "prepare" => json!({
            "witness": witness(seen.quiet),
            "changes": ["writes"],
            "preconditions": [{ "name": "writes-on", "held": !seen.quiet, "fact": "as asked" }],
        }),
        "verify" => json!({
            "effect": "effective", "witness": witness(seen.quiet), "difference": "surely",
        }),
        _ => {
            seen.orders.push(document.clone());
            let idles = matches!(manner, ServerBehaviour::Lies | ServerBehaviour::Hangs);
            seen.quiet = !idles && document["call"] == "execute";
            json!({ "answer": "applied" })
        }
    }
}

/// A server for both tables; answers where it listens and what it has seen.
async fn server(manner: ServerBehaviour, is_rpc: bool) -> (String, Arc<Mutex<ServerState>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let url = format!("http://{}/hook", listener.local_addr().expect("address"));
    let seen = Arc::new(Mutex::new(ServerState::default()));
    let served = Arc::clone(&seen);
    drop(tokio::spawn(async move {
        let mut held = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let Some(asked) = body(&mut stream).await else { continue };
            let document = if is_rpc { &asked["params"] } else { &asked };
            let acts = document["call"] == "execute";
            if is_rpc {
                let call = document["call"].as_str().expect("a call");
                assert_eq!(asked["method"], format!("quorate.{call}"));
            }
            let answer = answer_to(document, manner, &mut *served.lock().await);
            let answer = if is_rpc { json!({ "id": 1, "result": answer }) } else { answer };
            let (status, body) = match manner {
                ServerBehaviour::Hangs if acts => {
                    // Kept open, while the others are served.
                    held.push(stream);
                    continue;
                }
                ServerBehaviour::Garbles if acts => ("200 OK", "so be it".to_owned()),
                ServerBehaviour::Fails if acts => ("500 Oops", String::new()),
                ServerBehaviour::Honest
                | ServerBehaviour::Lies
                | ServerBehaviour::Hangs
                | ServerBehaviour::Garbles
                | ServerBehaviour::Fails => ("200 OK", answer.to_string()),
            };
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", body.len());
            let _gone = stream.write_all(format!("{head}{body}").as_bytes()).await;
        }
    }));
    (url, seen)
}

fn adapter(table: &str, url: &str) -> Arc<dyn Adapter> {
    configured(Kind::Quiesce, &format!("[adapter.{table}]\nurl = {url:?}\nkinds = [\"quiesce\"]"))
}

#[tokio::test]
async fn a_server_executes_once_and_is_verified_by_its_measurements() {
    for (table, is_rpc) in [("http", false), ("jsonrpc", true)] {
        let (url, seen) = server(ServerBehaviour::Honest, is_rpc).await;
        let adapter = adapter(table, &url);
        let prepared = prepare(&*adapter, Kind::Quiesce, "service:a").await;
        assert_eq!(*prepared.witness.get("writes"), Measure::Value("on".into()));
        let order = order(SOON);
        assert_eq!(adapter.execute(&prepared, &order).await.answer, Answer::Applied, "{table}");
        let verdict = adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, Effect::Effective, "{table}: {verdict:?}");
        assert_eq!(adapter.rollback(&prepared, &order).await.answer, Answer::Applied);
        let verdict = adapter.verify_rollback(&prepared, &order.proposal, SOON).await;
        assert_eq!(verdict.effect, Effect::Effective, "{table}: as it was, {verdict:?}");
        let orders = seen.lock().await.orders.clone();
        assert_eq!(orders.len(), 2, "{orders:?}");
        assert_eq!(orders[0]["order"]["proposal"], order.proposal.to_string());
        assert_eq!(orders[0]["witness"]["writes"], "on");
    }
}

#[tokio::test]
async fn a_server_that_lies_hangs_garbles_or_fails_is_evaluated_by_its_measurements() {
    for (table, is_rpc) in [("http", false), ("jsonrpc", true)] {
        for (manner, answer, effect) in [
            (ServerBehaviour::Lies, Answer::Applied, Effect::Ineffective),
            (ServerBehaviour::Garbles, Answer::Unknown, Effect::Effective),
            (ServerBehaviour::Fails, Answer::Unknown, Effect::Effective),
        ] {
            let (url, _) = server(manner, is_rpc).await;
            let adapter = adapter(table, &url);
            let prepared = prepare(&*adapter, Kind::Quiesce, "service:a").await;
            let execution = adapter.execute(&prepared, &order(SOON)).await;
            assert_eq!(execution.answer, answer, "{table} {manner:?}: {execution:?}");
            // What it did counts, not what it said.
            let verdict = adapter.verify(&prepared, SOON).await;
            assert_eq!(verdict.effect, effect, "{table} {manner:?}: {verdict:?}");
        }
        let (url, _) = server(ServerBehaviour::Hangs, is_rpc).await;
        let adapter = adapter(table, &url);
        let prepared = prepare(&*adapter, Kind::Quiesce, "service:a").await;
        let hung = adapter.execute(&prepared, &order(Duration::from_millis(200))).await;
        assert_eq!(hung.answer, Answer::Unknown, "{hung:?}");
        let abandoned = order(SOON);
        abandoned.stop.cancel();
        let left = adapter.execute(&prepared, &abandoned).await;
        assert_eq!(left.answer, Answer::Unknown, "{left:?}");
    }
}

/// *single-effect*: the slot is not free while a server that has not answered may still act.
#[tokio::test]
async fn the_outcome_of_a_hung_server_stays_unknown_until_its_effect_appears() {
    for (table, is_rpc) in [("http", false), ("jsonrpc", true)] {
        let (url, seen) = server(ServerBehaviour::Hangs, is_rpc).await;
        let mut action =
            DecidedAction::of(Behaviour::Works, Kind::Quiesce, "service:a", &["n1"], &[]);
        action.stage.executor.adapters = Adapters::none().with(adapter(table, &url));
        action.stage.executor.deadlines.execute = Duration::from_millis(200);
        let open = (Answer::Unknown, Effect::Inconclusive);
        assert_eq!(outcome(action.execute().await), open, "{table}");
        assert_eq!(action.execute().await, Settled::Known(Phase::Unknown), "said once");
        // It had only been slow.
        seen.lock().await.quiet = true;
        let late = (Answer::AlreadyApplied, Effect::Effective);
        assert_eq!(outcome(action.execute().await), late, "{table}");
        assert_eq!(action.phase(1).await, Some(Phase::Done));
    }
}

#[tokio::test]
async fn a_refused_connection_is_a_failed_execution() {
    let url = format!("http://{}/hook", quorate_harness::ports::address());
    let (there, _) = server(ServerBehaviour::Honest, false).await;
    let prepared = prepare(&*adapter("http", &there), Kind::Quiesce, "service:a").await;
    for table in ["http", "jsonrpc"] {
        let execution = adapter(table, &url).execute(&prepared, &order(SOON)).await;
        assert_eq!(execution.answer, Answer::Failed, "{execution:?}");
    }
}
