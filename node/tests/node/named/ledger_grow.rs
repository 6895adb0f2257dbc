//! Growing a ledger back and restarting its members, against the fake with each version's defects.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::reading::Role;
use quorate_attest::remediation::{Kind, Touch};
use quorate_member::host::GateConfig;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::witness::Measure;
use quorate_member::primitive::{Action, ConditionResult, Cutoff, DiskRead, Symptom};
use quorate_node::action::{Adapter, Permits};
use quorate_node::adapters::{Adapters, ReadmitAdapter};
use quorate_node::config::Config;
use quorate_node::gate::{Gate, HeldBack};

use super::ledger::Version;
use super::ledger_dead_cluster::{
    DeadCluster, RESTS, all_built, built, kept, long, prepared, unmet,
};
use super::tls::Pki;
use crate::common::adapter::{SOON, action_with, order, paused_once};
use crate::common::eventually;
use crate::common::world::World;

/// Returns n1 and n2 of version A, of which n2 has just caught up.
async fn two_nodes() -> DeadCluster {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    dead.world.lock().await.members.insert(1, [(1, true), (2, true)].into());
    dead.start_second().await;
    dead
}

/// Returns n1 of version A2 after its declaration.
async fn declared() -> DeadCluster {
    let dead = DeadCluster::new(Version::A2, RESTS).await;
    assert_eq!(kept(&dead, "", &dead.declaration()).await.3, Effect::Effective);
    dead
}

fn rejoin(dead: &DeadCluster) -> (Arc<dyn Adapter>, Action) {
    let directory = format!("directory {}", dead.third.data.display());
    let params = [&directory, "host host-7", "member n3", "method join"];
    let adapter = dead.beside("n3", &Permits::default(), "");
    let gate = GateConfig {
        directory: Some(dead.third.data.clone()),
        identity_files: vec!["node_id".into()],
        host: Some("host-7".into()),
    };
    // The plans of these tests name this table.
    let table = "process".parse().expect("a name");
    let joiner = adapter.roles().joins.expect("it joins");
    let readmit = ReadmitAdapter::new("n3", gate).joining(table, joiner);
    (Arc::new(readmit), action_with(Kind::Readmit, "member:n3", &params))
}

async fn add_blocks(dead: &DeadCluster, blocks: u64) {
    for tips in dead.world.lock().await.tips.values_mut() {
        tips.entry((1, 11)).or_default().0 += blocks;
    }
}

/// Gives a node one more block in each vault, and with it a root, also after a restart.
async fn write_to_every_vault(dead: &DeadCluster, id: u64) {
    for tip in dead.world.lock().await.tips.entry(id).or_default().values_mut() {
        *tip = (tip.0 + 1, 77);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_grows_to_three_nodes_and_a_lost_one_is_replaced() {
    let dead = two_nodes().await;
    let (joiner, action) = rejoin(&dead);
    let mut ids = Vec::new();
    for _ in 0..2 {
        let before = prepared(&*joiner, &action).await;
        assert_eq!(before.unmet(), None);
        let done = joiner.execute(&before, &long()).await;
        assert_eq!(done.answer, Answer::Applied, "{done:?}");
        let verdict = joiner.verify(&before, SOON).await;
        assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
        let id = std::fs::read_to_string(dead.third.data.join("node_id")).expect("an id");
        assert_eq!(verdict.after.get("members:n1"), &Measure::Value(format!("1 2 {id}")));
        let held = dead.world.lock().await.entities[&id.parse::<u64>().expect("a number")].clone();
        assert_eq!(held[&((1, 10), "order/7".to_owned())], b"paid");
        let again = prepared(&*joiner, &action).await.preconditions;
        let idle = again.iter().find(|it| it.name == "not-running").expect("a check");
        assert_eq!(idle.held, ConditionResult::No);
        ids.push(id);
        // The host is lost while its id is still a member.
        let running = dead.third.supervisor.find().expect("it runs");
        dead.third.supervisor.kill(running).await.expect("killed");
        let address = ("127.0.0.1", dead.ports[2]);
        eventually("it is gone", || std::net::TcpStream::connect(address).is_err()).await;
        std::fs::remove_dir_all(&dead.third.data).expect("removed");
    }
    assert_ne!(ids[0], ids[1]);
    assert_eq!(dead.survivor.starts(), 1);
}

/// Executes a step on n3, whose preconditions must hold, and returns its effect.
async fn step(adapters: &Adapters, kind: Kind, params: &[&str]) -> Effect {
    let adapter = adapters.of(kind).expect("an executor");
    let before = prepared(&*adapter, &action_with(kind, "member:n3", params)).await;
    assert_eq!(before.unmet(), None, "{before:?}");
    let done = adapter.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{kind}: {done:?}");
    adapter.verify(&before, SOON).await.effect
}

/// The steps of the playbook s19, with the tables that `init` writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_recovery_does_not_mend_is_removed_wiped_and_added() {
    let dead = two_nodes().await;
    let (joiner, action) = rejoin(&dead);
    let joined = joiner.execute(&prepared(&*joiner, &action).await, &long()).await;
    assert_eq!(joined.answer, Answer::Applied, "{joined:?}");
    let data = &dead.third.data;
    let read = |file: &str| std::fs::read_to_string(data.join(file)).unwrap_or_default();
    let old: u64 = read("node_id").parse().expect("an id");
    dead.world.lock().await.empty(old);
    eventually("its disk is emptied", || read("state.db").contains("1 10 5 0")).await;
    let more = "recovers_vaults = true\n[adapter.data]\nkinds = [\"wipe-member\"]\n";
    // The majority is of the configured nodes, and `init` lists no spare one.
    let spare = format!(", {{ member = \"n4\", url = \"http://127.0.0.1:{}\" }}", dead.ports[3]);
    let (table, permits) = (dead.table(data, more).replace(&spare, ""), Permits::default());
    let all = all_built(&table, "n3", &dead.third, &permits, &dead.ports[..2]).expect("adapters");

    let recovery = ["organization 1", "vault 10"];
    let recoverer = all.of(Kind::RecoverVault).expect("an executor");
    let early =
        prepared(&*recoverer, &action_with(Kind::RecoverVault, "member:n3", &recovery)).await;
    assert_eq!(unmet(&early), "majority-agrees", "n2 has just caught up");
    // A later write ends its stale root.
    dead.world.lock().await.stale.clear();
    dead.world.lock().await.only_says = true;
    let recovered = step(&all, Kind::RecoverVault, &recovery).await;
    assert_eq!(recovered, Effect::Ineffective);
    dead.world.lock().await.only_says = false;
    let (address, id) = (format!("127.0.0.1:{}", dead.ports[2]), format!("node-id {old}"));
    let running = action_with(Kind::RemoveMember, "member:n3", &["alive yes", &id]);
    let remover = all.of(Kind::RemoveMember).expect("an executor");
    assert_eq!(unmet(&prepared(&*remover, &running).await), "target-stopped");
    let process = dead.third.supervisor.find().expect("it runs");
    dead.third.supervisor.stop(process).await.expect("stopped");
    eventually("it is gone", || std::net::TcpStream::connect(&address).is_err()).await;
    assert_eq!(step(&all, Kind::RemoveMember, &[&id]).await, Effect::Effective);
    assert_eq!(step(&all, Kind::WipeMember, &["host host-7"]).await, Effect::Effective);
    assert!(read("node_id").is_empty());

    dead.third.supervisor.start().await.expect("started");
    dead.answers(3).await;
    let new: u64 = read("node_id").parse().expect("an id");
    let params = [format!("address {address}"), format!("node-id {new}")];
    assert_eq!(step(&all, Kind::AddMember, &[&params[0], &params[1]]).await, Effect::Effective);
    let world = dead.world.lock().await;
    assert_eq!(world.members[&1].keys().copied().collect::<Vec<_>>(), [1, 2, new]);
    assert_ne!(new, old);
    assert_eq!(world.entities[&new][&((1, 10), "order/7".to_owned())], b"paid");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_crashes_while_it_catches_up_is_taken_out_again() {
    let dead = two_nodes().await;
    let (joiner, action) = rejoin(&dead);
    let before = prepared(&*joiner, &action).await;
    // The node's start waits, so that the log can grow after the last check.
    let program = dead.third.data.with_file_name("ledger");
    let script = std::fs::read_to_string(&program).expect("its program");
    let script = script.replacen('\n', "\nuntil [ -e \"$0.go\" ]; do sleep 0.05; done\n", 1);
    quorate_harness::process::write_executable(&program, &script);
    let grow = async {
        eventually("it is started", || dead.third.supervisor.find().is_some()).await;
        add_blocks(&dead, 30).await;
        std::fs::write(program.with_extension("go"), "").expect("a file");
    };
    let short = order(Duration::from_secs(12));
    let (done, ()) = tokio::join!(joiner.execute(&before, &short), grow);
    assert_eq!(done.answer, Answer::Failed, "{done:?}");
    assert!(done.detail.contains("crashes") && done.detail.contains("undone"), "{done:?}");
    // The executor grants this time beyond the deadline, so that it does not cut off a slow undo.
    assert!(joiner.device_time(&action) >= Duration::from_secs(120));
    let verdict = joiner.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert_eq!(verdict.after.get("members:n1"), &Measure::Value("1 2".into()));
    assert!(!dead.third.data.join("raft.db").exists());

    let address = ("127.0.0.1", dead.ports[2]);
    eventually("it is gone", || std::net::TcpStream::connect(address).is_err()).await;
    assert_eq!(unmet(&prepared(&*joiner, &action).await), "catch-up");
    assert_eq!(joiner.execute(&before, &short).await.answer, Answer::RefusedPrecondition);
    let ledger = dead.beside("n3", &Permits::default(), "");
    let obstacle = ledger.roles().reader.expect("a reader").diagnose(Symptom::Stopped, SOON).await;
    assert_eq!(obstacle.expect("an obstacle").cause.as_str(), "cannot-rejoin");
}

/// The agent crashed between its claim and the first step of the join.
#[tokio::test(flavor = "multi_thread")]
async fn the_clean_up_of_a_join_that_never_began_deletes_nothing() {
    let dead = two_nodes().await;
    let (joiner, action) = rejoin(&dead);
    let ready = prepared(&*joiner, &action).await;
    let old = dead.third.data.join("raft.db");
    std::fs::create_dir_all(&dead.third.data).expect("a directory");
    std::fs::write(&old, "the old disk, mounted again").expect("a file");
    let refused = prepared(&*joiner, &action).await;
    assert_eq!(unmet(&refused), "contents");
    for before in [ready, refused] {
        joiner.clean_up(&before).await;
        assert!(old.exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_survivor_grows_only_while_its_log_is_whole() {
    let dead = declared().await;
    add_blocks(&dead, 600).await;
    dead.world.lock().await.logs.insert(1, 901);
    let (joiner, action) = rejoin(&dead);
    let refused = prepared(&*joiner, &action).await;
    assert_eq!(unmet(&refused), "catch-up");
    assert!(refused.unmet().is_some_and(|it| it.fact.contains("snapshots hold no keys")));
    let obstacle = async |member: &str| {
        let ledger = dead.beside(member, &Permits::default(), "");
        ledger.roles().reader.expect("a reader").diagnose(Symptom::Stopped, SOON).await
    };
    assert_eq!(obstacle("n3").await.expect("an obstacle").cause.as_str(), "cannot-rejoin");
    assert!(obstacle("n1").await.is_none(), "a node with data can start");

    dead.world.lock().await.logs.insert(1, 900);
    let before = prepared(&*joiner, &action).await;
    let done = joiner.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    assert_eq!(joiner.verify(&before, SOON).await.effect, Effect::Effective);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_version_a2_may_restart_and_needs_no_root() {
    let (dead, pki) = (declared().await, Pki::new());
    let table = dead.table(&dead.survivor.data, "");
    let config = pki.load(&format!("{PROCESS}{table}")).expect("a configuration");
    assert_eq!(held_back(&config, Touch::Restart).await, None);
    for tip in dead.world.lock().await.tips.entry(1).or_default().values_mut() {
        tip.1 = super::ledger::NO_ROOT;
    }
    let adapter = dead.beside("n1", &Permits::default(), "");
    let reader = adapter.roles().reader.expect("a reader");
    let reading = reader.read_running(SOON).await.expect("a reading");
    assert_eq!((reading.serving, reading.position), (Some(true), Some(16)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_was_restarted_has_no_position_and_is_refused() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    dead.world.lock().await.empty(1);
    let survivor = dead.beside("n1", &Permits::default(), "");
    assert_eq!(unmet(&prepared(&*survivor, &dead.declaration()).await), "recoverable");
    assert_eq!(survivor.roles().position(SOON).await, None);
    write_to_every_vault(&dead, 1).await;
    assert_eq!(unmet(&prepared(&*survivor, &dead.declaration()).await), "recoverable");
    assert_eq!(survivor.roles().position(SOON).await, None);
}

const PROCESS: &str = "[probe]\naddress = \"command:///bin/false\"\n\
    [member_process]\ncommand = [\"/bin/true\"]\npid_file = \"pid\"\nstop_grace_ms = 30000\n";

/// Asks what `system arm` and the gate ask, while no agent runs.
async fn held_back(config: &Config, touch: Touch) -> Option<HeldBack> {
    std::fs::create_dir_all(&config.data_dir).expect("the agent's directory");
    std::fs::write(&config.charter, World::new().charter.to_bytes()).expect("a charter");
    let gate = Gate::of(config, Clock::system()).expect("a gate");
    tokio::task::spawn_blocking(move || gate.check_loss(touch).err()).await.expect("an answer")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_version_a_does_not_start_on_its_data_when_no_node_answers() {
    let (dead, pki) = (DeadCluster::new(Version::A, RESTS).await, Pki::new());
    let (supervisor, port) = (&dead.survivor.supervisor, dead.ports[0]);
    supervisor.kill(supervisor.find().expect("it runs")).await.expect("it ends");
    eventually("it is silent", || std::net::TcpStream::connect(("127.0.0.1", port)).is_err()).await;
    let table = dead.table(&dead.survivor.data, "");
    let config = pki.load(&format!("{PROCESS}{table}")).expect("a configuration");
    let refusal = held_back(&config, Touch::Start).await.expect("its loss is unknown");
    assert!(refusal.fact.contains("unknown"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_version_b_starts_on_its_own_files_and_not_on_older_ones() {
    let (dead, pki) = (two_nodes().await, Pki::new());
    dead.world.lock().await.version = Version::B;
    let data = &dead.survivor.data;
    std::fs::write(data.join("cluster_id"), "7").expect("the file of version B");
    let config = pki.load(&format!("{PROCESS}{}", dead.table(data, ""))).expect("a configuration");
    assert_eq!(held_back(&config, Touch::Restart).await, None);
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let ledger = adapters.of(Kind::AddMember).expect("a ledger");
    let reader = ledger.roles().reader.expect("a reader");
    reader.read_running(SOON).await.expect("a reading");
    let noted = config.data_dir.join("member.files");
    eventually("its files are noted", || noted.exists()).await;

    let supervisor = &dead.survivor.supervisor;
    supervisor.kill(supervisor.find().expect("it runs")).await.expect("it ends");
    let port = dead.ports[0];
    eventually("it is silent", || std::net::TcpStream::connect(("127.0.0.1", port)).is_err()).await;
    assert_eq!(reader.read_unsaved(Cutoff::Start, SOON).await, None);
    for entry in std::fs::read_dir(data).expect("its files").flatten() {
        let earlier = SystemTime::now() - Duration::from_secs(3_600);
        std::fs::File::open(entry.path()).and_then(|it| it.set_modified(earlier)).expect("a time");
    }
    let refusal = held_back(&config, Touch::Start).await.expect("older files");
    assert!(refusal.fact.contains("older than those of its last run"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_that_would_empty_a_member_is_refused_and_one_that_did_is_harmful() {
    let (dead, pki) = (two_nodes().await, Pki::new());
    // The Ledger has no TLS of its own; a proxy in front of each node provides it.
    let mut table = dead.table(&dead.survivor.data, "").replace("caller = 7\n", &pki.tls());
    for port in &dead.ports[..2] {
        let address = format!("127.0.0.1:{port}");
        let front = pki.front(&address).await;
        table = table.replace(&format!("http://{address}"), &format!("https://{front}"));
    }
    let config = pki.load(&format!("{PROCESS}{table}")).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let restarter = adapters.of(Kind::Restart).expect("it restarts");
    let before = prepared(&*restarter, &action_with(Kind::Restart, "member:n1", &[])).await;
    let refusal = held_back(&config, Touch::Restart).await.expect("version A keeps nothing");
    assert_eq!(refusal.check, "restart-keeps-data");
    assert!(refusal.cure.contains("rejoin member:n1"), "{refusal:?}");

    let ledger = adapters.of(Kind::AddMember).expect("a ledger");
    let judge = quorate_node::adapters::RestartJudge::among([&ledger]).expect("a judge");
    assert_eq!(judge.after(&before.action, &before.witness, SOON).await.effect, Effect::Effective);
    dead.world.lock().await.empty(1);
    assert_eq!(judge.after(&before.action, &before.witness, SOON).await.effect, Effect::Harmful);
}

#[tokio::test]
async fn a_restart_is_refused_if_its_checks_leave_too_little_time() {
    let (dead, pki) = (two_nodes().await, Pki::new());
    let table = dead.table(&dead.survivor.data, "");
    let config = pki.load(&format!("{PROCESS}{table}")).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let restarter = adapters.of(Kind::Restart).expect("it restarts");
    let before = prepared(&*restarter, &action_with(Kind::Restart, "member:n1", &[])).await;
    let done = paused_once(restarter.execute(&before, &order(Duration::from_secs(100)))).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition);
    assert!(done.detail.contains("half of `action.execute_ms`"), "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_the_writer_only_with_a_majority() {
    let read = async |dead: &DeadCluster, member: &str| {
        let adapter = dead.beside(member, &Permits::default(), "");
        adapter.roles().reader.expect("a reader").read_running(SOON).await.expect("a reading")
    };
    let dead = DeadCluster::new(Version::A, RESTS).await;
    dead.world.lock().await.leader = 1;
    let alone = read(&dead, "n1").await;
    assert_eq!((alone.participating, alone.serving), (Some(false), Some(false)));
    assert_eq!((alone.role, alone.position), (Some(Role::Follower), Some(15)));
    assert!(alone.problem.is_some_and(|problem| problem.contains("restart no node")));

    let pair = two_nodes().await;
    let both = [read(&pair, "n1").await, read(&pair, "n2").await];
    assert!(both.iter().all(|it| it.participating == Some(true)), "{both:?}");
    assert_eq!(both.iter().filter(|it| it.role == Some(Role::Writer)).count(), 1, "{both:?}");
    assert!(both.iter().all(|it| it.serving == (it.role == Some(Role::Writer)).then_some(true)));
    pair.world.lock().await.empty(1);
    let emptied = read(&pair, "n1").await;
    assert_eq!((emptied.participating, emptied.position), (Some(false), None));
    write_to_every_vault(&pair, 1).await;
    let written = read(&pair, "n1").await;
    assert_eq!((written.participating, written.position), (Some(false), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_serves_while_another_node_waits_to_be_added() {
    let pair = two_nodes().await;
    {
        let mut world = pair.world.lock().await;
        world.leader = 1;
        world.members.insert(1, [(1, true)].into());
        world.members.insert(2, [(1, true)].into());
    }
    let read = async |member: &str| {
        let adapter = pair.beside(member, &Permits::default(), "");
        adapter.roles().reader.expect("a reader").read_running(SOON).await.expect("a reading")
    };
    assert_eq!(read("n1").await.serving, Some(true));
    let problem = read("n2").await.problem.expect("it waits");
    assert!(problem.contains("add-member member:n2 --param node-id=2 "), "{problem}");
}

#[tokio::test]
async fn only_a_disk_without_data_has_a_position() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let adapter = dead.beside("n1", &Permits::default(), "");
    let reader = adapter.roles().reader.expect("a reader");
    let refused = reader.read_disk(DiskRead::Whole, SOON).await.expect_err("it holds data");
    assert!(refused.to_string().contains("only a start"), "{refused}");
    let data = dead.base.path().join("fresh");
    std::fs::create_dir(&data).expect("a directory");
    std::fs::write(data.join("node_id"), "7").expect("a file");
    let (table, permits) = (dead.table(&data, ""), Permits::default());
    let fresh = built(&table, "n2", &dead.second, &permits).expect("the table is good");
    let reading = fresh.roles().reader.expect("a reader").read_disk(DiskRead::Whole, SOON).await;
    assert_eq!(reading.expect("a reading").position, Some(0));
}

#[tokio::test]
async fn no_start_is_advised_for_a_stopped_node_of_version_a() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let data = dead.base.path().join("stopped");
    std::fs::create_dir(&data).expect("a directory");
    let (table, permits) = (dead.table(&data, ""), Permits::default());
    let stopped = built(&table, "n2", &dead.second, &permits).expect("the table is good");
    let reader = stopped.roles().reader.expect("a reader");
    for (file, advice) in [
        (".empty", "rejoin it instead"),
        ("raft.db", "a start would empty"),
        ("cluster_id", "start the node, or"),
    ] {
        std::fs::write(data.join(file), "").expect("a file");
        let why = reader.read_running(SOON).await.expect_err("it is stopped");
        assert!(why.contains(advice), "{why}");
    }
}
