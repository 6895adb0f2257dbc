//! The files of a simulated host's agent and gate, and the start of that agent as the binary makes it.

use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::key::{NoteSigner, SecretKey};
use quorate_attest::signed::Signed;
use quorate_member::host::clock::Clock;
use quorate_node::Config;
use quorate_node::app::Environment;
use quorate_node::execute::nonce_under;
use quorate_platform::key_file;
use quorate_proto::client::{Client, ClientOptions};

use super::environment::dial;
use super::genesis::{CLUSTER, Genesis, PORTS, host};
use super::operating_system::{OperatingSystem, manager_table};
use super::party::CALL_WITHIN;
use super::stage::log_time;

/// What an operator installs on a host.
pub struct Installation<'a> {
    /// The host's name.
    pub host: &'a str,
    /// Its member.
    pub member: &'a str,
    /// The agent's data directory.
    pub data_dir: &'a Path,
    /// The agent's key.
    pub key: SecretKey,
    /// The pinned charter.
    pub pin: &'a Signed<Charter>,
    /// The members that the agent probes.
    pub probed: &'a [&'a str],
    /// The time that a restarted member gets to start, and to prove stable, in milliseconds.
    pub restart_ms: (u64, u64),
}

impl Installation<'_> {
    /// Writes the files that are missing or outdated, and loads the configuration.
    #[must_use]
    pub fn write(self, genesis: &Genesis, system: &OperatingSystem) -> Config {
        let Self { host: own, member, data_dir, key, pin, probed, restart_ms } = self;
        let folder = genesis.agent_folder(&format!("{own}-settings"));
        let name = genesis.signers[member].vkey().name();
        let pem = key.to_pem();
        let key_name = format!("vote-{}.pem", NoteSigner::new(name.clone(), key).vkey().id());
        if !folder.join(&key_name).exists() {
            key_file::create_secret(&folder.join(&key_name), pem.as_bytes()).expect("a key");
        }
        if !folder.join("tls.pem").exists() {
            genesis.write_agent_tls(&folder, member);
        }
        std::fs::write(folder.join("charter.leaf"), pin.to_bytes()).expect("a file");
        let endpoint = |id| format!("{{ id = {id}, address = \"{}:{}\" }}", host(id), PORTS[0]);
        let probe = |other: &&str| match system.probe(own, other) {
            probe if *other == member => format!("[probe]\naddress = \"{probe}\"\n"),
            probe => format!("[[peer]]\nmember = \"{other}\"\nprobe = \"{probe}\"\n"),
        };
        let text = format!(
            "name = \"{name}\"\ncluster = \"{CLUSTER}\"\nmember = \"{member}\"\n\
             data_dir = {data_dir:?}\ncharter = \"charter.leaf\"\nvote_key = \"{key_name}\"\n\
             endpoints = [{}]\n\
             [tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n{}{}",
            Vec::from_iter(genesis.ids().map(endpoint)).join(", "),
            manager_table(own, restart_ms),
            String::from_iter(probed.iter().map(probe)),
        );
        std::fs::write(folder.join("agent.toml"), text).expect("a file");
        Config::load(&folder.join("agent.toml")).expect("a configuration")
    }
}

/// Sets the time limits of a measurement, an effect and a verification, in seconds.
pub fn limit(config: &mut Config, seconds: [u64; 3]) {
    [config.probe.timeout, config.execute, config.verify] = seconds.map(Duration::from_secs);
}

/// Returns the surroundings of a process on a simulated host. No other process can have its `disk` open.
#[must_use]
pub fn environment(disk: &[u8], random: [u8; 16]) -> Environment {
    Environment {
        clock: Clock::wall(log_time),
        connect: |endpoints, transport| {
            let options = ClientOptions { deadline: CALL_WITHIN, ..ClientOptions::default() };
            Client::with_dial(endpoints, transport, options, &dial())
        },
        nonce: Some(nonce_under(disk, random)),
        ..Environment::default()
    }
}
