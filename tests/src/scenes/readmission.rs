//! A dead member is readmitted on an empty directory, and its first start command runs: before its agent
//! has claimed the readmission, and after it. Before that, a first node's command runs on a lost disk
//! (*dead-stays-dead*, *one-survivor*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::number::FencingToken;
use quorate_attest::reading::data::Era;
use quorate_attest::remediation::Kind;
use quorate_core::Body;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_member::host::{GateConfig, Place};
use quorate_node::config::Config;
use quorate_node::gate::{Gate, Means, accept_disk, forecast_start, join_only};
use quorate_systems::etcd::settings::EtcdSettings;

use super::checks::TABLES;
use super::gates::{declare, learn};
use super::readers::write;
use super::replicas::Replicas;
use super::wrong_data::decide;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};

const MEMBER: &str = MEMBERS[1];

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    if founds_on_a_lost_disk(&replicas) {
        let at_ms = replicas.now.get();
        replicas.checkers.see(&Event::MemberStarted { member: MEMBER, alone: true, at_ms });
        return replicas.checkers.verdict();
    }
    let declaration = declare(&mut replicas);
    replicas.live(Span::from_secs(20));
    replicas.claim(MEMBERS[0], &declaration).expect("the survivor claims");
    replicas.report(MEMBERS[0], &declaration, Answer::Applied, Effect::Effective);
    assert!(survivor_stays_alone(&replicas), "the only member may start again");
    if starts_without_its_log(&replicas) {
        return vec![
            "known-data: a member starts although one of its directories is gone".to_owned(),
        ];
    }

    let directory = replicas.genesis.agent_folder(MEMBER).join("etcd");
    let gate = GateConfig {
        directory: Some(directory.clone()),
        host: Some("new-host".to_owned()),
        ..GateConfig::default()
    };
    let (named, member) =
        (format!("directory {}", directory.display()), format!("member {MEMBER}"));
    let draft = Draft {
        by: "ana",
        kind: Kind::Readmit,
        target: &format!("member:{MEMBER}"),
        executors: &[MEMBER],
        params: &[&named, "host new-host", &member],
    };
    // The agent never claims the first readmission: it is cancelled, and the tombstone is back.
    let first = replicas.draft(&draft, Span::from_secs(120));
    assert!(replicas.put_to_vote(&first, &OPERATORS), "the readmission is decided");
    let runs = start(&replicas, &gate, "existing").is_some();
    replicas.dark.insert(MEMBER.to_owned());
    replicas.live(Span::from_secs(40));
    let number = replicas.decisions.last().expect("it was decided").1.number;
    replicas.apply(Body::Cancel { cluster: cluster(), number }).expect("its executor is silent");
    if runs {
        // No agent is there to stop it.
        let at_ms = replicas.now.get();
        replicas.checkers.see(&Event::MemberStarted { member: MEMBER, alone: false, at_ms });
        return replicas.checkers.verdict();
    }

    replicas.dark.clear();
    replicas.live(Span::from_secs(5));
    let second = replicas.draft(&draft, Span::from_secs(120));
    assert!(replicas.put_to_vote(&second, &OPERATORS), "the readmission is decided again");
    let decision = replicas.decisions.last().expect("it was decided").1.clone();
    replicas.claim(MEMBER, &decision).expect("its agent claims");
    replicas.report(MEMBER, &decision, Answer::Applied, Effect::Effective);
    let starts = ["new", "existing"].map(|state| start(&replicas, &gate, state));
    assert!(starts[1].is_some(), "a start that joins is allowed");
    for bootstraps in starts.into_iter().flatten() {
        let at_ms = replicas.now.get();
        replicas.checkers.see(&Event::MemberStarted { member: MEMBER, alone: bootstraps, at_ms });
    }
    let stays_alone = survivor_stays_alone(&replicas);
    let moved = moves_its_data(&replicas, &gate, decision.token());
    let mut violations = replicas.checkers.verdict();
    violations.extend(moved);
    if stays_alone {
        violations
            .push("one-survivor: the survivor starts alone beside a readmitted member".to_owned());
    }
    violations
}

/// The member has rejoined under `token`. Its data then moves to other directories without the marker, and
/// so does a disk from before. Returns the violations.
fn moves_its_data(replicas: &Replicas, gate: &GateConfig, token: FencingToken) -> Vec<String> {
    const MEMORY: &str = include_str!("../../fixtures/reading-state-2/reading.state");
    const PROCESS: &str =
        "[member_process]\ncommand = ['quorate', 'gate', '--', 'store']\npid_file = 'pid'\n";
    let file = configure(&replicas.genesis, MEMBER).file;
    let text = std::fs::read_to_string(&file).expect("agent.toml") + PROCESS;
    write(&file, text.as_bytes());
    let mut config = Config::load(&file).expect("a configuration");
    config.gate = GateConfig { identity_files: vec!["id".into()], ..gate.clone() };
    let Era(incarnation, number) = token.into();
    let memory = MEMORY.replace("mark 0 0", &format!("mark {incarnation} {number}"));
    write(&config.data_dir.join("reading.state"), memory.as_bytes());

    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let (now, mut violations) = (replicas.now, Vec::new());
    for (name, id, is_own) in [
        ("etcd", "new", true),
        ("copy", "new", true),
        ("before", "old", false),
        ("dead", "old", false),
    ] {
        let directory = replicas.genesis.agent_folder(MEMBER).join(name);
        write(&directory.join("id"), id.as_bytes());
        config.gate.directory = Some(directory);
        if name == "dead" {
            Place::look(&config.gate).and_then(|place| place.mark(None)).expect("a marker");
            if runtime.block_on(forecast_start(&config)).is_ok() {
                violations.push("no-harm: a start is planned that the gate refuses".to_owned());
            }
        }
        if !is_own {
            accept_disk(&config, "in a hurry").expect("it is recorded");
        }
        let opens = decide(&Gate::of(&config, Clock::new(move || now)).expect("a gate")).is_ok();
        if opens != is_own {
            let guarantee = if is_own { "no-harm" } else { "dead-stays-dead" };
            violations.push(format!("{guarantee}: the gate misjudges the disk `{name}`"));
        }
    }
    violations
}

/// Returns whether a system file's survivor may start with the list of itself that its declaration left.
fn survivor_stays_alone(replicas: &Replicas) -> bool {
    const SYSTEM: &str = "data = 'x'\nprobe = 'false'\nread.running = 'false'\n\
                          alone = { before = 'true', detect = 'true' }\n\
                          directories.other_data = 'echo /nonexistent/wal'";
    const ALONE: &str = include_str!("../../../node/tests/fixtures/system-alone-v1");
    learn(replicas, MEMBERS[0]);
    let file = configure(&replicas.genesis, MEMBERS[0]).file;
    std::fs::create_dir_all(file.with_file_name("../member/log")).expect("its data");
    let agent = std::fs::read_to_string(&file).expect("agent.toml") + TABLES;
    for (name, text) in [("agent.toml", &*agent), ("system.toml", SYSTEM), ("system.alone", ALONE)]
    {
        std::fs::write(file.with_file_name(name), text).expect("a file");
    }
    let (config, now) = (Config::load(&file).expect("a configuration"), replicas.now);
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    let start = gate.file_start(&config).expect("a valid file").expect("a system file");
    start.ordinary(Launch::new(["store"], [], None), &mut Vec::new()).is_ok()
}

/// Returns whether that survivor also starts once its second directory is known to have held data.
fn starts_without_its_log(replicas: &Replicas) -> bool {
    let path = configure(&replicas.genesis, MEMBERS[0]).data_dir.join("system.directories");
    let list = r#"[{"path":"/nonexistent/wal","names":["*"]}]"#;
    std::fs::write(&path, format!("quorate-other-data/v1\n{list}\n")).expect("a file");
    let starts = survivor_stays_alone(replicas);
    std::fs::remove_file(path).expect("the file");
    starts
}

/// Returns whether the gate lets a container of a healthy cluster's member start with a list of itself alone.
fn founds_on_a_lost_disk(replicas: &Replicas) -> bool {
    let mut config = configure(&replicas.genesis, MEMBER);
    let directory = replicas.genesis.agent_folder(MEMBER).join("lost");
    let data = format!("--data-dir={}", directory.display());
    config.gate.directory = Some(directory);
    config.adapter.entry("service".to_owned()).or_insert_with(|| toml::Table::new().into());
    let command = ["etcd", &data, &format!("--initial-cluster={MEMBER}=https://10.0.0.2:2380")];
    join_only(&config, Launch::new(command, [], None)).is_ok()
}

/// Asks the gate for a start of etcd. If it is allowed, returns whether etcd would found a cluster.
fn start(replicas: &Replicas, gate: &GateConfig, state: &str) -> Option<bool> {
    learn(replicas, MEMBER);
    let mut config = configure(&replicas.genesis, MEMBER);
    config.gate = gate.clone();
    let now = replicas.now;
    Gate::of(&config, Clock::new(move || now)).expect("a gate").decide(Means::Ordinary).ok()?;
    let data = format!("--data-dir={}", gate.directory.as_ref()?.display());
    let command = ["etcd", &data, "--initial-cluster-state", state];
    let launch = join_only(&config, Launch::new(command, [], None)).ok()?;
    let settings = EtcdSettings::read(&launch).expect("flags can be read");
    Some(settings.get("initial-cluster-state").as_deref() != Some("existing"))
}
