//! A dead member's data is marked, and a member that runs all the same is reported (*one-writer*). The
//! data is a FAKE that only has the name by which it is recognised.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::reading::{Cause, ClusterReport, MemberReport, Seat};
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_node::config::Config;
use quorate_node::gate::Gate;
use quorate_node::gate::stopper::Marker;
use quorate_node::state::identity::HostIdentity;
use quorate_world::{World, note_signer};

use super::gates::learn;
use super::readers::write;
use super::replicas::Replicas;
use super::stops::real_time;
use super::wrong_data::decide;
use crate::seed::Seed;
use crate::sim::gates::configure;

const MARK: &[u8] = include_bytes!("../../../node/tests/fixtures/mark-v1");

/// Gives the agent of `file` a member whose data was last written at `time`. Returns the mark's path too.
fn with_data(file: &Path, time: LogTime) -> (Config, PathBuf) {
    let text = fs::read_to_string(file).expect("agent.toml") + "[gate]\ndirectory = \"member\"\n";
    write(file, text.as_bytes());
    let data = file.with_file_name("member");
    write(&data.join("PG_VERSION"), b"15");
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time.get());
    fs::File::open(data.join("PG_VERSION")).and_then(|it| it.set_modified(time)).expect("a time");
    (Config::load(file).expect("a configuration"), data.join("recovery.conf"))
}

/// The agents of a survivor and of two dead members learn of the declaration.
fn declared(violations: &mut Vec<String>) {
    let mut world = World::new();
    let (before, after) = (world.now, world.now.saturating_add(Span::from_secs(3_600)));
    world.declare_dead("n1");
    for (member, written, expected) in
        [("n1", after, (false, false)), ("n2", before, (true, false)), ("n3", after, (true, true))]
    {
        let folder = tempfile::tempdir().expect("a folder");
        let file = world.configure_agent(folder.path(), member);
        let (mut config, mark) = with_data(&file, written);
        if member == "n2" {
            // As `init` writes it for this system, only the adapter names the directory.
            let table: toml::Table = "data_dir = \"member\"".parse().expect("TOML");
            config.adapter.insert("postgres".to_owned(), toml::Value::Table(table));
            config.gate.directory = None;
        }
        if member == "n1" {
            write(&mark, MARK);
        }
        let key = note_signer("agent", member).vkey().clone();
        let identity = HostIdentity::new(&config.data_dir, key, &world.charter.statement);
        real_time().block_on(Marker::new(&config, identity).check(&world.trust().view(), None));
        let record = fs::read_to_string(config.data_dir.join("member.shut-out"));
        let found = (mark.exists(), record.is_ok_and(|it| it.contains("has-run true")));
        if found != expected {
            violations
                .push(format!("one-writer: {member} is (marked, known to have run) {found:?}"));
        }
    }
}

/// The log lets a member start whose stopped agent has left its mark.
fn returned(chance: Seed, violations: &mut Vec<String>) {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    learn(&replicas, "n1");
    let now = replicas.now;
    let (config, mark) = with_data(&configure(&replicas.genesis, "n1").file, now);
    write(&mark, MARK);
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    decide(&gate.before(Launch::new(["member"], [], None))).expect("the gate opens");
    if mark.exists() {
        violations.push("progress: the gate starts a member that its mark refuses".to_owned());
    }
}

/// A dead member whose agent is silent passes the survivor's probe.
fn answering(violations: &mut Vec<String>) {
    let members = [("n1", Seat::Voter), ("n2", Seat::Dead)].map(|(name, seat)| {
        let mut one = MemberReport::new(name.parse().expect("a member"));
        (one.seat, one.has_agent, one.answers) = (seat, Some(seat == Seat::Voter), Some(true));
        one
    });
    let report = ClusterReport::new("kv".parse().expect("a name"), members.into(), LogTime::MIN);
    if report.verdict().cause != Some(Cause::TwoWriters) {
        violations.push("one-writer: a dead member answers, and no split is reported".to_owned());
    }
}

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    declared(&mut violations);
    returned(chance, &mut violations);
    answering(&mut violations);
    violations
}
