//! The defaults that the real `quorate init` writes.

use quorate_attest::charter::Charter;
use quorate_member::probe::ProbeConfig;
use quorate_node::Config;
use tempfile::TempDir;

use super::genesis::{CLUSTER, MEMBERS};
use crate::{binary, settings};

/// The output of `init` for the simulated cluster. Nothing of it is started.
pub struct ShippedDefaults {
    agent: Config,
    charter: Charter,
    _folder: TempDir,
}

impl ShippedDefaults {
    /// Runs `init`.
    #[must_use]
    pub fn init() -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let root = folder.path().join("deployment");
        let (path, members) = (root.display().to_string(), MEMBERS.join(","));
        let names = ["--network", "quorate.test", "--cluster", CLUSTER, "--members", &members];
        drop(binary::stdout_of(&[&["init", &path][..], &names].concat(), None));
        let agent = root.join(format!("agent-{}/agent.toml", MEMBERS[0]));
        Self {
            agent: Config::load(&agent).expect("a configuration"),
            charter: settings::read_charter(&root.join("charter.leaf")).statement,
            _folder: folder,
        }
    }

    /// Copies every number, rule and pinned playbook into `charter`.
    pub fn apply(&self, charter: &mut Charter) {
        let Charter { skew, max_age, class, budget, rule, playbook, .. } = self.charter.clone();
        *charter = Charter { skew, max_age, class, budget, rule, playbook, ..charter.clone() };
    }

    /// Copies the probe's settings, the time limits and the playbooks into `config`.
    pub fn configure(&self, config: &mut Config) {
        let Config { probe, execute, verify, playbooks, automation, .. } = self.agent.clone();
        let (own, peers) = (config.probe.own.take(), std::mem::take(&mut config.probe.peers));
        config.probe = ProbeConfig { own, peers, ..probe };
        (config.execute, config.verify) = (execute, verify);
        (config.playbooks, config.automation) = (playbooks, automation);
    }
}
