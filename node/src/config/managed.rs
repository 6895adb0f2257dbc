//! The member and its manager, for `quorate system arm`.

use quorate_attest::remediation::Kind;
use quorate_member::host::disk_identity::entries;
use quorate_member::service::{Manager, Service};
use quorate_systems::directory::check_directory;

use super::Config;
use crate::action::Permits;
use crate::remediations::data::volume::check_mounted;

/// Returns whether the member's data directory holds only Quorate's files. One that is missing or not
/// mounted may come back with its data.
pub fn is_wiped(config: &Config) -> bool {
    let directory = config.gate.directory.as_deref();
    let directory = directory.filter(|path| check_mounted(path).is_ok() && path.is_dir());
    let names = directory.and_then(|path| entries(path).ok());
    names
        .is_some_and(|all| all.iter().all(|name| name.as_encoded_bytes().starts_with(b".quorate-")))
}

/// A member whose recovery relies on its gate.
#[derive(Debug)]
pub struct GatedMember(Service);

impl GatedMember {
    /// Returns the member of `config`, unless it has no manager, or neither declarations nor fences.
    pub fn of(config: &Config) -> Result<Option<Self>, String> {
        let adapters = config.adapters(&Permits::default()).map_err(|why| why.to_string())?;
        let needs_gate = adapters.of(Kind::DeclareDead).is_ok() || config.is_fenceable();
        Ok(Service::leaving(config.remains()).filter(|_| needs_gate).map(Self))
    }

    /// Returns a member that needs its gate only for its data, such as Redis. Arming does not restart it.
    pub async fn with_data(config: &Config) -> Option<Self> {
        let service = Service::leaving(config.remains())?;
        let has_data = quorate_systems::is_gated_system(&service.command().await.ok()?);
        has_data.then_some(Self(service))
    }

    /// Checks that the next start will pass the gate, and that the agent's own command has a program.
    pub async fn check_start(&self) -> Result<(), String> {
        let service = &self.0;
        match (&service.manager, service.command().await?.behind_gate()) {
            (Manager::Process(_), Some(launch))
                if launch.program().is_some() && !service.finds_program(&launch) =>
            {
                Err(format!("the program of {} is missing", service.command_setting()))
            }
            (_, Some(_)) => check_directory(service).await,
            (Manager::Unit(unit), None) if unit.has_gate_condition().await? => Ok(()),
            (_, None) => Err(format!("it would start without the gate; {}", service.gate_advice())),
        }
    }

    /// Returns false only if the member is known not to run, and no start is queued.
    pub async fn is_active(&self) -> bool {
        self.0.is_starting_or_running().await
    }

    /// Stops the member, and waits until nothing of it remains.
    pub async fn stop(&self) -> Result<(), String> {
        Box::pin(self.0.stop()).await
    }

    /// Starts the member. It may not serve yet when this returns.
    pub async fn start(&self) -> Result<(), String> {
        self.0.start().await
    }
}
