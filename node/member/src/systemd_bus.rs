//! Calls to systemd's manager over D-Bus. Errors distinguish a refusal from a missing reply.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::Serialize;
use zbus::zvariant::DynamicType;
use zbus::{Connection, OwnedObjectPath, OwnedVariant};

const MANAGER: &str = "org.freedesktop.systemd1";
const MANAGER_PATH: &str = "/org/freedesktop/systemd1";
pub(crate) const UNIT: &str = "org.freedesktop.systemd1.Unit";
pub(crate) const SERVICE: &str = "org.freedesktop.systemd1.Service";
/// The time limit of one exchange with the manager, which is D-Bus's default. On a saturated host, a start of
/// polkit alone takes seconds.
pub(crate) const CALL: Duration = Duration::from_secs(25);

/// A unit's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// Its `ActiveState`.
    pub active: String,
    /// The job that is queued or runs for it; 0 is none.
    pub job: u32,
    /// Its main process; 0 is none.
    pub pid: u32,
    /// The time at which that process started, by systemd's clock.
    pub started: u64,
    /// The number of its automatic restarts.
    pub restarts: u32,
}

impl State {
    /// Reads the state of a loaded unit from the manager.
    pub fn of<'a>(address: &'a str, unit: &'a str) -> BoxFuture<'a, Result<Self, BusFailed>> {
        Box::pin(async move {
            let bus = connect(address).await?;
            let path: OwnedObjectPath = call(&bus, "LoadUnit", &unit).await?;
            let loaded: String = property(&bus, &path, UNIT, "LoadState").await?;
            if loaded != "loaded" {
                return Err(BusFailed::Refused(format!("{unit} is {loaded}")));
            }
            // First the job: one that ends between the two has left its state behind.
            let (job, _): (u32, OwnedObjectPath) = property(&bus, &path, UNIT, "Job").await?;
            let active: String = property(&bus, &path, UNIT, "ActiveState").await?;
            let mut started: u64 = property(&bus, &path, SERVICE, "ExecMainStartTimestamp").await?;
            if started == 0 && active == "active" {
                // A forking service whose main process systemd could not determine.
                started = property(&bus, &path, UNIT, "ActiveEnterTimestamp").await?;
            }
            Ok(Self {
                job,
                active,
                pid: property(&bus, &path, SERVICE, "MainPID").await?,
                started,
                restarts: property(&bus, &path, SERVICE, "NRestarts").await?,
            })
        })
    }

    /// Whether systemd is not done with it: a stop may take 90 s before the start of a restart.
    /// `activating` alone is none of it, for so is a unit between two crashes.
    pub fn is_changing(&self) -> bool {
        self.job != 0 || self.active == "deactivating"
    }

    /// Returns whether the unit has no process and systemd will not start one by itself.
    pub fn is_at_rest(&self) -> bool {
        self.pid == 0 && self.job == 0 && matches!(self.active.as_str(), "inactive" | "failed")
    }
}

impl fmt::Display for State {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let process =
            if self.pid == 0 { "no process".into() } else { format!("process {}", self.pid) };
        let job = if self.job == 0 { "" } else { " and a pending job" };
        write!(out, "{}, with {process}{job} after {} restarts", self.active, self.restarts)
    }
}

/// The reason why a call to the manager failed.
#[derive(Debug)]
pub enum BusFailed {
    /// It answered with an error.
    Refused(String),
    /// It did not answer.
    Silent(String),
}

impl From<zbus::Error> for BusFailed {
    fn from(error: zbus::Error) -> Self {
        let said = matches!(error, zbus::Error::MethodError(..) | zbus::Error::FDO(_));
        if said { Self::Refused(error.to_string()) } else { Self::Silent(error.to_string()) }
    }
}

impl BusFailed {
    pub(crate) fn text(self) -> String {
        match self {
            Self::Refused(why) | Self::Silent(why) => why,
        }
    }
}

/// Within the deadline, or silent.
pub(crate) async fn within<T>(
    deadline: Duration,
    asked: impl Future<Output = Result<T, BusFailed>>,
) -> Result<T, BusFailed> {
    let late = |_| Err(BusFailed::Silent(format!("no answer in {} ms", deadline.as_millis())));
    tokio::time::timeout(deadline, asked).await.unwrap_or_else(late)
}

/// One property, as it is now: nothing is cached.
pub(crate) async fn property<T>(
    bus: &Connection,
    path: &OwnedObjectPath,
    interface: &str,
    name: &str,
) -> Result<T, BusFailed>
where
    T: TryFrom<OwnedVariant, Error: std::fmt::Display>,
{
    let properties = Some("org.freedesktop.DBus.Properties");
    let answer =
        bus.call_method(Some(MANAGER), path, properties, "Get", &(interface, name)).await?;
    let value: OwnedVariant = answer.body().deserialize()?;
    T::try_from(value).map_err(|why| BusFailed::Silent(format!("{name}: {why}")))
}

/// Opens a new connection for each poll, so that no cached state is used.
pub(crate) fn connect(address: &str) -> BoxFuture<'_, Result<Connection, BusFailed>> {
    Box::pin(async move { Ok(zbus::connection::Builder::address(address).build().await?) })
}

/// A method of the manager that answers with a path.
pub async fn call<B: Serialize + DynamicType + Sync>(
    bus: &Connection,
    method: &str,
    body: &B,
) -> Result<OwnedObjectPath, BusFailed> {
    Ok(send(bus, method, body).await?.body().deserialize()?)
}

/// Returns whether systemd passes a restart of `unit` on to `other`, perhaps through further units.
pub(crate) fn restart_reaches<'a>(
    address: &'a str,
    unit: &'a str,
    other: &'a str,
) -> BoxFuture<'a, Result<bool, BusFailed>> {
    Box::pin(async move {
        let bus = connect(address).await?;
        let path: OwnedObjectPath = call(&bus, "LoadUnit", &other).await?;
        // Either may be given by an alias.
        let names: Vec<String> = property(&bus, &path, UNIT, "Names").await?;
        let (mut open, mut seen) = (vec![unit.to_owned()], BTreeSet::new());
        while let Some(name) = open.pop() {
            if names.contains(&name) {
                return Ok(true);
            }
            let path: OwnedObjectPath = call(&bus, "LoadUnit", &name.as_str()).await?;
            for relation in ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf"] {
                let units: Vec<String> = property(&bus, &path, UNIT, relation).await?;
                open.extend(units.into_iter().filter(|it| seen.insert(it.clone())));
            }
        }
        Ok(false)
    })
}

/// Clears a unit's failures, which count towards its start limit even for a requested start.
pub(crate) async fn reset_failed(bus: &Connection, unit: &str) {
    if let Err(failed) = send(bus, "ResetFailedUnit", &unit).await {
        tracing::debug!(unit, why = failed.text(), "start limit not reset");
    }
}

pub(crate) async fn send<B: Serialize + DynamicType + Sync>(
    bus: &Connection,
    method: &str,
    body: &B,
) -> Result<zbus::Message, BusFailed> {
    let manager = Some("org.freedesktop.systemd1.Manager");
    Ok(bus.call_method(Some(MANAGER), MANAGER_PATH, manager, method, body).await?)
}
