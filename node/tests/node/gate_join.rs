//! A readmitted member: what counts as an empty directory, and that etcd starts on it only by joining.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::number::FencingToken;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::{Action, PrepareRefused};
use quorate_node::action::plan::plan_of;
use quorate_node::action::{Order, Permits};
use quorate_node::config::Config;
use quorate_node::gate::{Refusal, join_only};
use quorate_systems::etcd::settings::EtcdSettings;
use tokio_util::sync::CancellationToken;

use crate::common::test_gate::{GateMode, TestGate, decision_at};
use crate::common::world::World;

/// The gate of n2, which was declared dead and then readmitted on `data`.
struct ReadmittedMember {
    base: tempfile::TempDir,
    data: PathBuf,
    gate: TestGate,
    config: Config,
    proposal: Proposal,
    token: FencingToken,
}

impl ReadmittedMember {
    async fn new() -> Self {
        let base = tempfile::tempdir().expect("a directory");
        let data = base.path().join("n2");
        fs::create_dir(&data).expect("a directory");
        let mut world = World::new();
        let index = world.declare_dead("n1");
        crate::gate_disk::settle(&mut world, index);
        let directory = format!("directory {}", data.display());
        let params = [directory.as_str(), "host host-b", "member n2"];
        let proposal = world.proposal(Kind::Readmit, "member:n2", &["n2"], &params);
        let index = world.decide(&proposal, None);
        let token = decision_at(&world, index).0.token();
        crate::gate_disk::settle(&mut world, index);
        // The gate reaches the directory by another path than the readmission names.
        let table = format!("host = \"host-b\"\ndirectory = {:?}\n", data.join("../n2"));
        let gate = TestGate::open(&world, "n2", &table).await;
        let config = Config::load(&gate.directory.path().join("agent.toml")).expect("a config");
        Self { base, data, gate, config, proposal, token }
    }

    /// Has the agent's adapter execute `action`, and returns its answer with the cause.
    async fn execute(&self, action: &Action) -> Result<(Answer, String), PrepareRefused> {
        let adapters = self.config.adapters(&Permits::default()).expect("adapters");
        let adapter = adapters.of(Kind::Readmit)?;
        let plan = plan_of(&"process".parse().expect("a name"), action);
        let prepared = adapter.prepare(action, &plan, Duration::ZERO).await?;
        let order = Order {
            proposal: self.proposal.id(),
            token: self.token,
            deadline: Duration::ZERO,
            copy: Duration::ZERO,
            stop: CancellationToken::new(),
        };
        let done = adapter.execute(&prepared, &order).await;
        Ok((done.answer, done.detail))
    }

    /// Returns the `initial-cluster-state` and `initial-cluster` that etcd would start with.
    fn start(&self, launch: Launch) -> Result<[String; 2], String> {
        let launch = join_only(&self.config, launch).map_err(|refusal| {
            assert!(matches!(refusal, Refusal::WouldBootstrap { .. }), "{refusal}");
            refusal.to_string()
        })?;
        let settings = EtcdSettings::read(&launch).expect("settings");
        assert_eq!(settings.get("discovery-srv"), None, "etcd refuses it beside a member list");
        Ok(["initial-cluster-state", "initial-cluster"]
            .map(|it| settings.get(it).unwrap_or_default()))
    }

    fn flags(&self, more: &[&str]) -> Launch {
        let data = format!("--data-dir={}", self.data.display());
        Launch::new(["etcd", &data].iter().chain(more), [], None)
    }

    /// Returns one start with `state` for each way of configuring etcd.
    fn launches(&self, state: &str) -> [Launch; 3] {
        let data = self.data.display().to_string();
        let variables = [("ETCD_DATA_DIR", data.as_str()), ("ETCD_INITIAL_CLUSTER_STATE", state)];
        let file = self.base.path().join(format!("{state}.yml"));
        fs::write(&file, format!("data-dir: {data}\ninitial-cluster-state: {state}\n"))
            .expect("a file");
        [
            self.flags(&["--initial-cluster-state", state]),
            Launch::new(["etcd"], variables.map(|(name, value)| (name.into(), value.into())), None),
            // etcd ignores the flag beside a configuration file.
            self.flags(&[
                "--initial-cluster-state=existing",
                &format!("--config-file={}", file.display()),
            ]),
        ]
    }
}

fn write_log(directory: &Path) {
    fs::create_dir_all(directory).expect("a directory");
    fs::write(directory.join("0-0.wal"), "entries").expect("a file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_readmitted_member_without_data_starts_only_by_joining() {
    let member = ReadmittedMember::new().await;
    member.gate.decide(GateMode::Ordinary).await.expect("the gate opens");
    for launch in member.launches("new").into_iter().chain([member.flags(&[])]) {
        let refused = member.start(launch).expect_err("it would bootstrap");
        assert!(refused.contains("initial-cluster-state"), "{refused}");
    }
    for launch in member.launches("existing") {
        assert_eq!(member.start(launch).expect("it joins")[0], "existing");
    }
    // The agent has added it as a learner.
    let cluster = "n1=http://a:2380,n2=http://b:2380";
    let join = member.data.join(".quorate-join");
    fs::write(&join, format!("quorate-join/v1\ninitial-cluster {cluster}\n")).expect("a file");
    let discovers = member.flags(&["--discovery-srv=example.org"]);
    for launch in member.launches("new").into_iter().chain([discovers]) {
        assert_eq!(member.start(launch).expect("it joins"), ["existing", cluster]);
    }
    // It has joined, and restarts with its unchanged command.
    fs::remove_file(join).expect("it is removed");
    write_log(&member.data.join("member/wal"));
    for launch in member.launches("new") {
        assert_eq!(member.start(launch).expect("it restarts")[0], "new");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_readmitted_member_does_not_start_from_an_old_wal_directory() {
    let member = ReadmittedMember::new().await;
    let wal = member.base.path().join("wal");
    write_log(&wal);
    let flag = format!("--wal-dir={}", wal.display());
    let launch = member.flags(&["--initial-cluster-state=existing", &flag]);
    let refused = member.start(launch).expect_err("it would come back as the dead member");
    assert!(refused.contains("old write-ahead log"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_with_only_an_old_marker_and_lost_and_found_counts_as_empty() {
    let member = ReadmittedMember::new().await;
    let action = Action::of(&member.proposal);
    let marker = member.data.join(".quorate-identity");
    fs::remove_file(&marker).expect("the gate has marked it");
    fs::create_dir(member.data.join("lost+found")).expect("a directory");
    member.gate.decide(GateMode::Ordinary).await.expect("a new volume is empty");

    fs::write(&marker, "quorate-identity/v1\nmarker old\nreadmission -\n").expect("a file");
    member.gate.decide(GateMode::Ordinary).await.expect_err("only the agent replaces a marker");
    let recovered = member.data.join("lost+found/#12");
    fs::write(&recovered, "data").expect("a file");
    let (answer, why) = member.execute(&action).await.expect("it is prepared");
    assert_eq!(answer, Answer::RefusedPrecondition);
    assert!(why.contains("is not empty"), "{why}");
    fs::remove_file(recovered).expect("it is removed");
    assert_eq!(member.execute(&action).await.expect("it is prepared").0, Answer::Applied);
    member.gate.decide(GateMode::Ordinary).await.expect("the agent has marked it anew");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejoin_is_not_taken_for_a_plain_readmission_where_no_adapter_can_join() {
    let member = ReadmittedMember::new().await;
    for method in ["method join", "method other"] {
        let mut action = Action::of(&member.proposal);
        action.params.push(method.parse().expect("a parameter"));
        let refused = member.execute(&action).await;
        assert!(matches!(refused, Err(PrepareRefused::ParamRefused { .. })), "{refused:?}");
    }
}
