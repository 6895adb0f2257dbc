//! The agent's settings that describe its member and its host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};

use crate::host::{GateConfig, ProcessConfig, Supervisor};
use crate::probe::ProbeConfig;

/// The settings that an adapter may use besides its own table.
#[derive(Debug, Clone, Copy)]
pub struct Site<'a> {
    /// The guarded cluster.
    pub cluster: &'a ClusterId,
    /// The member this agent runs beside.
    pub member: &'a MemberId,
    /// The configuration file: relative paths start beside it.
    pub file: &'a Path,
    /// The probe settings.
    pub probe: &'a ProbeConfig,
    /// The member's process, where this agent runs it.
    pub process: Option<&'a ProcessConfig>,
    /// How long verifying may take, the stability window included.
    pub verify: Duration,
    /// The settings of the member's gate.
    pub gate: &'a GateConfig,
    /// The agent's own data directory.
    pub data_dir: &'a Path,
    /// The time limit of an action's effect.
    pub execute: Duration,
    /// The file of the pinned charter.
    pub charter: Option<&'a Path>,
    /// The validators' public keys, as `[evidence]` spells them.
    pub validator_keys: Option<&'a BTreeMap<MemberId, String>>,
}

impl Site<'_> {
    /// How long verifying may take, in milliseconds.
    #[must_use]
    pub fn verify_ms(&self) -> u128 {
        self.verify.as_millis()
    }

    /// Returns whether a start and the whole stability window fit into the time to verify.
    #[must_use]
    pub fn covers(&self, start_ms: u64, stable_ms: u64) -> bool {
        u128::from(start_ms) + u128::from(stable_ms) <= self.verify_ms()
    }

    /// Resolves `path` relative to the configuration file.
    #[must_use]
    pub fn path(&self, path: &Path) -> PathBuf {
        self.file.parent().unwrap_or(Path::new(".")).join(path)
    }

    /// Returns the supervisor of `[member_process]`. It knows the member's addresses, by which it
    /// recognises a member behind a wrapper script.
    pub fn supervisor(&self) -> Option<Supervisor> {
        let member = format!("{}/{}", self.cluster, self.member);
        let addresses = self.probe.own.iter().flat_map(|it| it.authorities()).map(str::to_owned);
        Some(Supervisor::new(self.process?.clone(), &member).serving(addresses.collect()))
    }
}
