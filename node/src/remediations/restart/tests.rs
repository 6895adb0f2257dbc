//! The procedure on real processes, its witnesses, and the rules that the judges share.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::id::ProposalId;
use quorate_attest::number::{DecisionNumber, FencingToken, Incarnation};
use quorate_member::host::{ProcessConfig, Running, Supervisor};
use quorate_member::primitive::operation::{Comparison, Examined, Found, Operations, Watch};
use quorate_member::primitive::restart::Voters;
use quorate_member::primitive::{Measure, PrepareRefused, Witness};
use quorate_member::probe::Reading;
use quorate_member::service_commands::RunState;
use quorate_member::systemd_bus::State;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::adapter::RestartAdapter;
use super::*;
use crate::action::Adapter as _;
use crate::remediations::operation::await_effect;

const SOON: Duration = Duration::from_secs(5);

fn supervisor(base: &Path) -> Supervisor {
    let config = ProcessConfig {
        command: ["/bin/sleep", "300"].map(str::to_owned).to_vec(),
        pid_file: base.join("pid"),
        directory: None,
        log_file: None,
        environment: BTreeMap::new(),
        stop_grace_ms: 300,
        stable_ms: 500,
        start_ms: 2_000,
    };
    Supervisor::new(config, "demo/n1")
}

fn adapter(base: &Path, health: Probe) -> RestartAdapter {
    RestartAdapter::of_process("n1", supervisor(base), Some(health))
}

async fn prepared(adapter: &RestartAdapter) -> Prepared {
    let target = "member:n1".parse().unwrap();
    let action = Action { kind: Kind::Restart, target, params: Vec::new() };
    let plan = crate::action::plan_of(&"process".parse().unwrap(), &action);
    adapter.prepare(&action, &plan, SOON).await.unwrap()
}

fn order() -> Order {
    Order {
        proposal: ProposalId::of_text("a restart"),
        token: FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN },
        deadline: SOON,
        copy: SOON,
        stop: CancellationToken::new(),
    }
}

#[tokio::test]
async fn a_member_that_runs_by_hand_and_answers_gets_no_second_process() {
    let base = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let health = format!("tcp://{}", listener.local_addr().unwrap()).parse().unwrap();
    let adapter = adapter(base.path(), health);
    let prepared = prepared(&adapter).await;
    assert_eq!(prepared.unmet().map(|unmet| unmet.held), Some(ConditionResult::Unknown));
    let done = adapter.execute(&prepared, &order()).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert_eq!(supervisor(base.path()).find(), None, "nothing was started");
}

#[tokio::test]
async fn a_process_that_answers_once_and_then_hangs_is_not_healed() {
    let base = tempfile::tempdir().unwrap();
    let address = quorate_harness::ports::address();
    let health = format!("http://{address}/health").parse().unwrap();
    let adapter = adapter(base.path(), health);
    let prepared = prepared(&adapter).await;
    assert_eq!(prepared.unmet(), None, "nobody answers");
    let done = adapter.execute(&prepared, &order()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    // A fake health page that responds only once.
    let listener = TcpListener::bind(address).await.unwrap();
    let page = tokio::spawn(async move {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let (mut first, _) = listener.accept().await.unwrap();
        assert!(first.read(&mut [0; 1_024]).await.unwrap() > 0, "a request");
        first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        std::future::pending::<()>().await;
    });
    let verdict = adapter.verify(&prepared, SOON).await;
    page.abort();
    let running = supervisor(base.path()).find().unwrap();
    supervisor(base.path()).kill(running).await.unwrap();
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert!(verdict.difference.contains("stopped answering"), "{verdict:?}");
}

#[tokio::test]
async fn a_restart_whose_checks_used_up_its_time_is_refused() {
    let base = tempfile::tempdir().unwrap();
    // The fake member accepts connections and never answers.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let health = format!("http://{}/health", listener.local_addr().unwrap()).parse().unwrap();
    let adapter = adapter(base.path(), health);
    let prepared = prepared(&RestartAdapter::of_process("n1", supervisor(base.path()), None)).await;
    tokio::time::pause();
    let (done, _) = quorate_world::load::starved(adapter.execute(&prepared, &order())).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert!(done.detail.contains("action.execute_ms"), "{done:?}");
    assert_eq!(supervisor(base.path()).find(), None, "nothing was started");
}

/// Journals of earlier releases hold these witnesses, and playbooks compare them.
#[test]
fn each_manager_keeps_the_names_and_words_of_its_witness() {
    let running = Some(Running { pid: 4_194_999, start: 7 });
    let process = Status::Process { running, is_launched: false };
    let unit = |active: &str| {
        Status::Unit(State { active: active.into(), job: 0, pid: 0, started: 9, restarts: 2 })
    };
    let commands = |state| Status::Commands { state, since: Instant::now() };
    let (up, silent) = (Some(Reading::Up), Some(Reading::Unreachable));
    let of_unit = |active, answers| {
        format!(
            "active value {active},answers {answers},pid value 0,restarts value 2,started value 9"
        )
    };
    for (status, reading, expected, works) in [
        (process.clone(), up, "answers value yes,process value 4194999 7".to_owned(), true),
        (process.clone(), None, "answers absent,process value 4194999 7".to_owned(), true),
        (process, silent, "answers unreachable,process value 4194999 7".to_owned(), false),
        (unit("active"), up, of_unit("active", "value up"), true),
        (unit("active"), Some(Reading::Down), of_unit("active", "value down"), false),
        (unit("failed"), None, of_unit("failed", "absent"), false),
        (
            commands(RunState::Running("a".into())),
            silent,
            "answers value no,run value a".into(),
            false,
        ),
        (
            commands(RunState::Running(String::new())),
            up,
            "answers value yes,run value unnamed".into(),
            true,
        ),
        (commands(RunState::Pending), None, "answers absent,run absent".into(), false),
    ] {
        let look = Look::new(status, reading, None);
        let witness = look.witness();
        let shown = |(name, measure): (&str, &Measure)| format!("{name} {measure}");
        assert_eq!(Vec::from_iter(witness.iter().map(shown)).join(","), expected);
        assert_eq!((look.works(), look.worked_in(&witness)), (works, works), "{expected}");
    }
}

/// A system whose comparisons all have one result.
#[derive(Debug)]
struct Finds(Found);

#[async_trait::async_trait]
impl Operations for Finds {
    async fn examine(
        &self,
        _: &Action,
        _: Option<&Witness>,
        _: Duration,
    ) -> Result<Examined, PrepareRefused> {
        Ok(Examined::default())
    }

    async fn compare(&self, _: &Action, _: &Witness, _: &mut Watch) -> Comparison {
        self.0.clone().into()
    }
}

#[tokio::test(start_paused = true)]
async fn a_fallen_position_is_harmful_and_a_late_member_is_not() {
    let voters = |silent| Voters { all: 3, silent };
    // The effect while there is time left, and when there is none.
    let cases = || {
        use Effect::{Effective, Harmful, Ineffective};
        [
            (Found::at(Some(7), Some(7), Found::Behind), Some(Effective), Effective),
            (Found::at(Some(7), None, Found::Behind), Some(Effective), Effective),
            (Found::at(None, Some(7), Found::Behind), None, Ineffective),
            (Found::at(Some(6), Some(7), Found::Behind), None, Harmful),
            (Found::at(Some(6), Some(7), Found::Lost), Some(Harmful), Harmful),
            (voters(1).awaited(String::new()), None, Ineffective),
            (voters(2).awaited(String::new()), Some(Ineffective), Ineffective),
        ]
    };
    let target = "member:n1".parse().unwrap();
    let restart = Action { kind: Kind::Restart, target, params: Vec::new() };
    let judged = async |found: Found, left| {
        let began = Instant::now();
        let verdict = await_effect(&Finds(found), &restart, &Witness::default(), left).await;
        began.elapsed().is_zero().then_some(verdict.effect)
    };
    for (found, early, _) in cases() {
        assert_eq!(judged(found, SOON).await, early);
    }
    for (found, _, last) in cases() {
        assert_eq!(judged(found, Duration::ZERO).await, Some(last));
    }
}
