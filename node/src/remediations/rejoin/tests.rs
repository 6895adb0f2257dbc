//! The procedure over a fake system, whose member is a process that sleeps.

use std::fs;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::ProposalId;
use quorate_attest::number::{DecisionNumber, FencingToken, Incarnation};
use quorate_member::copies::Copies;
use quorate_member::host::{ProcessConfig, Supervisor};
use quorate_member::lineage::Lineage;
use quorate_member::membership::{
    Compared, Entry, Goal, Joins, Membership, OldData, Promotion, Standing, Survey,
};
use quorate_member::primitive::step::Step;
use quorate_member::primitive::{Precondition, Preflight, Witness};
use quorate_member::service::Service;
use quorate_member::stop_check::Remains;
use tokio::sync::watch;
use tokio::time::Instant;

use super::*;

const OLD: u64 = 1;
const NEW: u64 = 2;
const SHORT: Duration = Duration::from_millis(400);

#[derive(Debug, Clone)]
struct State {
    listed: Vec<Entry>,
    standing: Standing,
    /// The calls that fail.
    failing: Vec<&'static str>,
    /// The place to which old data goes. Without one, old data is refused.
    aside: Option<std::path::PathBuf>,
    /// Each call, with `+` if the gate was open and `*` if the member ran.
    calls: Vec<String>,
}

#[derive(Debug, Clone)]
struct FakeSystem {
    gate: GateConfig,
    service: Service,
    state: watch::Sender<State>,
}

impl FakeSystem {
    fn path(&self, name: &str) -> std::path::PathBuf {
        self.gate.directory.as_ref().unwrap().join(name)
    }

    async fn call(&self, name: &str, change: fn(&mut Vec<Entry>)) -> Result<(), String> {
        let gate = if self.path(".quorate-identity").exists() { "+" } else { "" };
        let runs = if self.service.is_starting_or_running().await { "*" } else { "" };
        self.state.send_modify(|state| state.calls.push(format!("{name}{gate}{runs}")));
        if self.state.borrow().failing.contains(&name) {
            return Err(format!("{name} fails"));
        }
        self.state.send_modify(|state| change(&mut state.listed));
        Ok(())
    }

    fn may_vote(&self) -> bool {
        self.state.borrow().listed.contains(&Entry { id: NEW, votes: true })
    }
}

#[async_trait]
impl Joins for FakeSystem {
    async fn survey(
        &self,
        _: &GateConfig,
        _: Option<&str>,
        _: Duration,
    ) -> (Survey, Box<dyn Membership + '_>) {
        let preflight = Preflight::new(vec![Precondition::check("has-leader", true, "n1")]);
        let aside = self.state.borrow().aside.clone();
        let old_data = aside.map_or(OldData::Refused { is_vacant: None }, |aside| {
            let copies = Copies::new(self.gate.directory.clone().unwrap(), aside);
            OldData::SetAside { copies, has_other_directories: false, reuse: None }
        });
        // Only the lists after the gate has opened are recorded, and can fail.
        let is_open = self.path(".quorate-identity").exists();
        let asked = if is_open { self.call("list", |_| {}).await } else { Ok(()) };
        let survey = Survey {
            donor: Some("n1".to_owned()),
            old_ids: vec![OLD],
            listed: asked.map(|()| self.state.borrow().listed.clone()),
            may_vote: self.may_vote(),
            ..Survey::new(preflight, Witness::default(), old_data, Ok(self.service.clone()))
        };
        (survey, Box::new(self.clone()))
    }
}

#[async_trait]
impl Membership for FakeSystem {
    async fn prepare(&mut self, _: &Step) -> Result<(), String> {
        self.call("prepare", |_| {}).await
    }

    async fn remove(&mut self, id: u64, _: Instant) -> Result<(), String> {
        self.call(if id == OLD { "remove-old" } else { "remove-new" }, Vec::clear).await
    }

    async fn enter(&mut self, _: &Step) -> Result<(), String> {
        self.call("add", |listed| listed.push(Entry { id: NEW, votes: false })).await?;
        self.call("launch", |_| {}).await?;
        fs::write(self.path("log"), "entries").unwrap();
        self.service.start().await?;
        self.call("promote", |listed| listed[0].votes = true).await
    }

    async fn compare(&mut self, _: Goal<'_>) -> Compared {
        let standing = self.state.borrow().standing.clone();
        Compared { standing, may_vote: self.may_vote(), witness: Witness::default() }
    }
}

fn readmission(directory: &std::path::Path, more: &[&str]) -> Action {
    let named = format!("directory {}", directory.display());
    let params = [&[named.as_str(), "host host-b", "member n2"], more].concat();
    Action {
        kind: Kind::Readmit,
        target: "member:n2".parse().unwrap(),
        params: params.iter().map(|param| param.parse().unwrap()).collect(),
    }
}

/// A prepared rejoin of n2, which its cluster still lists as a voter.
struct Case {
    _base: tempfile::TempDir,
    system: FakeSystem,
    adapter: ReadmitAdapter,
    prepared: Prepared,
}

impl Case {
    async fn new(promotion: Promotion, standing: Standing, failing: &[&'static str]) -> Self {
        let base = tempfile::tempdir().unwrap();
        let (directory, pid) = (base.path().join("n2"), base.path().join("pid"));
        let process = format!("command = [\"/bin/sleep\", \"60\"]\npid_file = {pid:?}");
        let process: ProcessConfig = toml::from_str(&process).unwrap();
        let service = Remains::of_process(&Supervisor::new(process, "c/n2")).service().unwrap();
        let action = readmission(&directory, &["method join"]);
        let (directory, host) = (Some(directory), Some("host-b".to_owned()));
        let gate = GateConfig { directory, host, ..GateConfig::default() };
        let listed = vec![Entry { id: OLD, votes: true }];
        let failing = failing.to_vec();
        let state = State { listed, standing, failing, aside: None, calls: Vec::new() };
        let state = watch::Sender::new(state);
        let system = FakeSystem { gate: gate.clone(), service, state };
        let table: AdapterName = "fake".parse().unwrap();
        let plan = plan_of(&table, &action);
        let joiner = Joiner {
            disk: None,
            system: Arc::new(system.clone()),
            lineage: Lineage::default(),
            promotion,
            copies: false,
            undo: Duration::ZERO,
            patience: SHORT,
        };
        let adapter = ReadmitAdapter::new("n2", gate).joining(table, joiner);
        let prepared = adapter.prepare(&action, &plan, SHORT).await.unwrap();
        Self { _base: base, system, adapter, prepared }
    }

    async fn execute(&self) -> Answer {
        let order = Order {
            proposal: ProposalId::of_text("a rejoin"),
            token: FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN },
            deadline: SHORT,
            copy: Duration::ZERO,
            stop: Default::default(),
        };
        self.adapter.execute(&self.prepared, &order).await.answer
    }

    async fn verify(&self, standing: Standing) -> Effect {
        self.system.state.send_modify(|state| state.standing = standing);
        self.adapter.verify(&self.prepared, SHORT).await.effect
    }

    fn calls(&self) -> String {
        self.system.state.borrow().calls.join(" ")
    }

    /// Returns whether the member runs and whether it has its data, and ends it.
    async fn end(self) -> (bool, bool) {
        let runs = self.system.service.is_starting_or_running().await;
        self.system.service.kill().await.unwrap();
        (runs, self.system.path("log").exists())
    }
}

fn serves() -> Standing {
    Standing::Serves(String::new())
}

fn unknown() -> Standing {
    Standing::Unknown(String::new())
}

#[tokio::test]
async fn the_cluster_changes_only_after_the_gate_has_opened() {
    let case = Case::new(Promotion::AfterCatchUp, serves(), &[]).await;
    assert_eq!(case.execute().await, Answer::Applied);
    assert_eq!(case.calls(), "prepare remove-old+ add+ launch+ promote+*");
    assert_eq!(case.execute().await, Answer::RefusedPrecondition, "it has data now");
    assert_eq!(case.end().await, (true, true));
}

#[tokio::test]
async fn a_failed_join_stops_a_voter_and_deletes_data_only_after_its_removal() {
    for (failing, answer, last_calls, left) in [
        (&["remove-old"][..], Answer::Failed, "remove-old+ list+", (false, false)),
        (&["promote"], Answer::Failed, "list+* remove-new+", (false, false)),
        (&["promote", "list"], Answer::Unknown, "list+*", (false, true)),
        (&[], Answer::Failed, "list+* remove-new+*", (false, false)),
        (&["remove-new"], Answer::Unknown, "remove-new+*", (true, true)),
        (&["list"], Answer::Unknown, "list+*", (true, true)),
    ] {
        let case = Case::new(Promotion::AfterCatchUp, unknown(), failing).await;
        assert_eq!(case.execute().await, answer, "{failing:?}");
        assert!(case.calls().ends_with(last_calls), "{failing:?}: {}", case.calls());
        assert_eq!(case.end().await, left, "{failing:?}");
    }
    let case = Case::new(Promotion::Unlisted, unknown(), &["promote"]).await;
    assert_eq!(case.execute().await, Answer::Failed);
    assert_eq!(case.end().await, (false, true), "nothing confirms a removal");
}

#[tokio::test]
async fn old_data_that_cannot_be_set_aside_stays_in_place() {
    for promotion in [Promotion::AfterCatchUp, Promotion::BeforeCatchUp, Promotion::Unlisted] {
        let case = Case::new(promotion, serves(), &[]).await;
        let old = case.system.path("old");
        fs::create_dir(old.parent().unwrap()).unwrap();
        fs::write(&old, "the old data").unwrap();
        // No folder can be made below a file.
        let file = old.parent().unwrap().with_file_name("file");
        fs::write(&file, "").unwrap();
        case.system.state.send_modify(|state| state.aside = Some(file.join("forensic")));
        assert_eq!(case.execute().await, Answer::Failed, "{promotion:?}");
        case.adapter.clean_up(&case.prepared).await;
        assert_eq!(fs::read_to_string(&old).unwrap(), "the old data", "{promotion:?}");
        assert_eq!(case.calls(), "", "{promotion:?}");
    }
}

#[tokio::test]
async fn a_member_that_may_vote_is_not_ineffective() {
    let case = Case::new(Promotion::BeforeCatchUp, serves(), &[]).await;
    assert_eq!(case.verify(unknown()).await, Effect::Ineffective, "it neither runs nor votes");
    case.system.state.send_modify(|state| state.standing = serves());
    assert_eq!(case.execute().await, Answer::Applied);
    for (standing, effect) in [
        (serves(), Effect::Effective),
        (unknown(), Effect::Inconclusive),
        (Standing::Behind(String::new()), Effect::Inconclusive),
        (Standing::Outside(String::new()), Effect::Ineffective),
        (Standing::Apart(String::new()), Effect::Ineffective),
    ] {
        assert_eq!(case.verify(standing.clone()).await, effect, "{standing:?}");
    }
    case.system.service.kill().await.unwrap();
    assert_eq!(case.verify(unknown()).await, Effect::Inconclusive);
    fs::remove_file(case.system.path(".quorate-identity")).unwrap();
    assert_eq!(case.verify(serves()).await, Effect::Inconclusive, "the directory has no marker");
    let unmarked = Case::new(Promotion::Unlisted, serves(), &[]).await;
    assert_eq!(unmarked.verify(serves()).await, Effect::Ineffective);
}

#[tokio::test]
async fn an_interrupted_voter_that_does_not_serve_is_undone_only_if_it_may_lack_the_data() {
    for (promotion, left) in [
        (Promotion::AfterCatchUp, (true, true)),
        (Promotion::BeforeCatchUp, (false, false)),
        (Promotion::Unlisted, (true, true)),
    ] {
        let case = Case::new(promotion, serves(), &[]).await;
        assert_eq!(case.execute().await, Answer::Applied);
        case.system.state.send_modify(|state| state.standing = unknown());
        case.adapter.clean_up(&case.prepared).await;
        assert_eq!(case.end().await, left, "{promotion:?}");
    }
}

#[tokio::test]
async fn an_interrupted_join_leaves_an_old_voter_that_its_witness_does_not_name() {
    let mut case = Case::new(Promotion::AfterCatchUp, unknown(), &[]).await;
    case.prepared.witness = Witness::default();
    let token = FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN };
    place::open_gate(&case.system.gate, &case.prepared.action, token).unwrap();
    case.system.state.send_modify(|state| state.failing = vec!["list"]);
    case.adapter.clean_up(&case.prepared).await;
    assert_eq!(case.calls(), "list+", "a second list would show the voter as new");
    case.system.state.send_modify(|state| (state.failing, state.calls) = (vec![], vec![]));
    case.adapter.clean_up(&case.prepared).await;
    assert_eq!(case.calls(), "list+", "nothing is removed");
    assert!(!case.system.path(".quorate-identity").exists(), "it is undone");
}

#[tokio::test]
async fn a_join_keeps_the_data_that_a_rollback_or_a_wipe_replaced() {
    let case = Case::new(Promotion::AfterCatchUp, unknown(), &["promote"]).await;
    let kept = [".quorate-refuted-1/wal", ".quorate-restoring-1/old"];
    let kept = kept.map(|name| case.system.path(name));
    kept.iter().try_for_each(fs::create_dir_all).unwrap();
    assert_eq!(case.execute().await, Answer::Failed);
    assert!(kept.iter().all(|path| path.exists()));
}

#[tokio::test]
async fn an_unfinished_replacement_refuses_a_join_before_anything_changes() {
    let case = Case::new(Promotion::AfterCatchUp, serves(), &[]).await;
    let flag = case.system.path(".quorate-replacing");
    fs::create_dir(flag.parent().unwrap()).unwrap();
    fs::write(&flag, "work\n").unwrap();
    let Prepared { action, plan, .. } = &case.prepared;
    let prepared = case.adapter.prepare(action, plan, SHORT).await.unwrap();
    assert_eq!(prepared.unmet().unwrap().name, "no-replacement");
    let seat = place::seat_conditions(&case.system.gate, action, false);
    assert!(Precondition::require(&seat).unwrap_err().contains("restart the agent"));
    assert_eq!(case.execute().await, Answer::RefusedPrecondition);
    assert_eq!(case.calls(), "");
    fs::remove_file(&flag).unwrap();
    assert_eq!(case.execute().await, Answer::Applied);
    assert_eq!(case.end().await, (true, true));
}

#[tokio::test]
async fn a_readmission_needs_the_named_host_and_empty_directory() {
    let base = tempfile::tempdir().unwrap();
    let directory = base.path().join("n2");
    let adapter = |host: &str| {
        let config = GateConfig {
            directory: Some(directory.clone()),
            host: Some(host.to_owned()),
            ..GateConfig::default()
        };
        ReadmitAdapter::new("n2", config)
    };
    let action = readmission(&directory, &[]);
    let unmet = async |adapter: &ReadmitAdapter| {
        let plan = plan_of(&"process".parse().unwrap(), &action);
        let prepared = adapter.prepare(&action, &plan, Duration::ZERO).await.unwrap();
        prepared.unmet().map(|unmet| unmet.name.clone())
    };
    assert_eq!(unmet(&adapter("host-b")).await, None);
    assert_eq!(unmet(&adapter("host-a")).await.as_deref(), Some("host"));
    std::fs::create_dir(&directory).unwrap();
    assert_eq!(unmet(&adapter("host-b")).await, None);
    std::fs::write(directory.join("old"), "data").unwrap();
    assert_eq!(unmet(&adapter("host-b")).await.as_deref(), Some(CONTENTS));
    let none = ReadmitAdapter::new("n2", GateConfig::default());
    assert!(unmet(&none).await.is_some());
    let other = ReadmitAdapter::new("n3", GateConfig::default());
    let plan = plan_of(&"process".parse().unwrap(), &action);
    assert!(other.prepare(&action, &plan, Duration::ZERO).await.is_err());
}
