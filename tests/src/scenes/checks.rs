//! Checks whose "no" does not count.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::DiskRead;
use quorate_member::probe::Fence;
use quorate_node::action::Permits;
use quorate_node::adapters::Adapters;
use quorate_node::app::open_checks;
use quorate_node::config::Config;

use super::replicas::Replicas;
use super::stops::real_time;
use crate::seed::Seed;
use crate::sim::gates::configure;

/// A stopped member of a system file. None of the system's programs runs.
pub(super) const TABLES: &str = r#"
[probe]
address = "tcp://127.0.0.1:1"
[member_process]
command = ["/bin/false"]
pid_file = "n1.pid"
[gate]
directory = "../member"
[adapter.system]
file = "system.toml"
forensic_dir = "../forensic"
members = { n1 = "127.0.0.1:1" }
"#;

/// Gives every check of an agent this `standing`, through its saved file.
pub(super) fn set_all(config: &Config, charter: &Charter, adapters: &Adapters, standing: &str) {
    let file = config.data_dir.join("checks.state");
    drop(std::fs::remove_file(&file));
    open_checks(config, charter, adapters, true);
    let text = std::fs::read_to_string(&file).expect("checks.state");
    let body = text.splitn(3, '\n').last().expect("a body").replace("unconfirmed", standing);
    let digest = quorate_attest::id::Digest::of(body.as_bytes());
    std::fs::write(&file, format!("quorate-checks-state/v2\n{digest}\n{body}"))
        .expect("checks.state");
    open_checks(config, charter, adapters, false);
}

/// The real adapter reads a disk on which `has_data` finds nothing (*last-copy*).
pub(super) fn has_data(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let file = configure(&replicas.genesis, "n1").file;
    let system = include_str!("../../../deploy/systems/consul.toml");
    std::fs::write(file.with_file_name("system.toml"), system).expect("system.toml");
    std::fs::create_dir(file.with_file_name("../member")).expect("a directory");
    let text = std::fs::read_to_string(&file).expect("agent.toml");
    std::fs::write(&file, text + TABLES).expect("agent.toml");
    let config = Config::load(&file).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("its adapters");
    let system = adapters.of(Kind::DeclareDead).expect("the system's adapter");
    let reader = system.roles().reader.expect("a reader");
    let mut violations = Vec::new();
    for (standing, position, guarantee) in
        [("confirmed", Some(0), "progress"), ("contradicted", None, "last-copy")]
    {
        set_all(&config, &replicas.genesis.charter.statement, &adapters, standing);
        let read = real_time().block_on(reader.read_disk(DiskRead::Whole, Duration::from_secs(5)));
        if read.as_ref().ok().and_then(|it| it.position) != position {
            violations.push(format!("{guarantee}: a {standing} has_data gives {read:?}"));
        }
    }
    violations
}

/// Only a denial confirms a `[[fence]]` program, and a failure is none (*one-writer*).
pub(super) fn fence_program(_: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    for (script, denies) in [
        ("echo port 7 is up; exit 1", true),
        ("echo inactive; exit 3", true),
        ("true", false),
        ("echo; exit 1", false),
        ("exit 1", false),
        ("exit 2", false),
        ("echo login failed >&2; exit 1", false),
        ("echo login failed >&2 | cat", false),
        // `curl -sf` and `ssh -q` fail silently.
        ("exit 22", false),
        ("exit 255", false),
        ("/no/such/program", false),
        ("kill -9 $$", false),
    ] {
        let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        let fence = Fence { member: "n2".parse().expect("a name"), command, host_key: None };
        let answer = real_time().block_on(fence.ask(Duration::from_secs(60)));
        if matches!(answer, Ok(None)) != denies {
            let guarantee = if denies { "progress" } else { "one-writer" };
            violations.push(format!("{guarantee}: `{script}` gives {answer:?}"));
        }
    }
    violations
}
