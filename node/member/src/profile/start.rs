//! A system's part in the gate's checks of a start command.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use quorate_attest::mutant;

use crate::host::launch::{Launch, LaunchError};

/// The reading and changing of one system's start settings.
#[derive(Debug, Clone, Copy)]
pub struct StartCheck {
    /// Returns whether the command names this system's program.
    pub is_started_by: fn(&Launch) -> bool,
    /// Returns the data directory that the command would use, if it shows one.
    pub data_directory: fn(&Launch) -> Option<String>,
    /// Returns the ports at which the command would serve clients, as far as it shows them.
    pub client_ports: fn(&Launch) -> Vec<String>,
    /// The setting that starts a member as a single-node cluster, if the system has one.
    pub alone: Option<AloneSetting>,
    /// Returns the start of a readmitted member on this directory, which must not found a cluster.
    pub join_only: fn(Launch, &Path) -> Result<Launch, JoinRefused>,
    /// Returns the cluster that a start on this directory would found for lack of data, if it would.
    pub founding: fn(&Launch, &Path) -> io::Result<Option<Founding>>,
    /// Does the work on the data directory that must precede a start which the gate has allowed.
    pub prepare: fn(&Launch, &Path) -> Result<(), String>,
}

impl StartCheck {
    /// Describes a system whose start command never founds a cluster.
    pub fn new(
        is_started_by: fn(&Launch) -> bool,
        data_directory: fn(&Launch) -> Option<String>,
    ) -> Self {
        Self {
            is_started_by,
            data_directory,
            client_ports: |_| Vec::new(),
            alone: None,
            join_only: |launch, _| Ok(launch),
            founding: |_, _| Ok(None),
            prepare: |_, _| Ok(()),
        }
    }
}

/// The new cluster of a start without data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Founding {
    /// It takes writes at once.
    Alone,
    /// It takes writes once enough other members start without data.
    WithOthers,
}

/// A setting that starts a member as a single-node cluster.
#[derive(Debug, Clone, Copy)]
pub struct AloneSetting {
    /// Its name as a flag without the dashes, by which the gate finds it among arguments.
    pub name: &'static str,
    /// Returns the place where it is turned on, if it is.
    pub find: fn(&Launch) -> Result<Option<String>, LaunchError>,
    /// Returns the same start with the setting turned on.
    pub turn_on: fn(Launch) -> Result<Launch, LaunchError>,
}

/// The reason why a readmitted member may not start.
#[derive(Debug)]
pub enum JoinRefused {
    /// Its data directory cannot be read.
    Unreadable(io::Error),
    /// It would found a cluster, for this reason.
    WouldBootstrap(String),
}

impl Launch {
    /// Returns a setting that would start the member alone: one of `arguments`, or that of `system`.
    pub fn find_alone_setting(
        &self,
        arguments: &[OsString],
        system: Option<AloneSetting>,
    ) -> Result<Option<String>, LaunchError> {
        if mutant::is("gate-trusts-the-command") {
            return Ok(None);
        }
        match self.contains_option(arguments) {
            Some(option) => Ok(Some(format!("{option} in the command"))),
            None => system.map_or(Ok(None), |system| (system.find)(self)),
        }
    }
}
