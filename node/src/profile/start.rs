//! A system's part in the gate's checks of a start command.

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;

use quorate_attest::mutant;

use crate::host::launch::{Launch, LaunchError};

/// The reading and changing of one system's start settings.
pub(crate) trait StartCheck: Debug + Send + Sync {
    /// Returns whether the command names this system's program.
    fn is_started_by(&self, launch: &Launch) -> bool;

    /// Returns the data directory that the command would use, if it shows one.
    fn data_directory(&self, launch: &Launch) -> Option<String>;

    /// Returns the setting that starts a member as a single-node cluster, if the system has one.
    fn alone_setting(&self) -> Option<&dyn AloneSetting> {
        None
    }

    /// Returns the start of a readmitted member on `directory`, which must not found a cluster.
    fn join_only(&self, launch: Launch, _directory: &Path) -> Result<Launch, JoinRefused> {
        Ok(launch)
    }

    /// Returns the cluster that a start on `directory` would found for lack of data, if it would.
    fn founding(&self, _launch: &Launch, _directory: &Path) -> io::Result<Option<Founding>> {
        Ok(None)
    }

    /// Does the work on the directory `data` that must precede a start which the gate has allowed.
    fn prepare(&self, _launch: &Launch, _data: &Path) -> Result<(), String> {
        Ok(())
    }
}

/// The new cluster of a start without data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Founding {
    /// It takes writes at once.
    Alone,
    /// It takes writes once enough other members start without data.
    WithOthers,
}

/// A setting that starts a member as a single-node cluster.
pub(crate) trait AloneSetting {
    fn name(&self) -> &str;

    /// Returns the place where it is turned on, if it is.
    fn find(&self, launch: &Launch) -> Result<Option<String>, LaunchError>;

    fn turn_on(&self, launch: Launch) -> Result<Launch, LaunchError>;
}

/// The reason why a readmitted member may not start.
#[derive(Debug)]
pub(crate) enum JoinRefused {
    /// Its data directory cannot be read.
    Unreadable(io::Error),
    /// It would found a cluster, for this reason.
    WouldBootstrap(String),
}

impl Launch {
    /// Returns a setting that would start the member alone: one of `arguments`, or that of `system`.
    pub(crate) fn find_alone_setting(
        &self,
        arguments: &[OsString],
        system: Option<&dyn AloneSetting>,
    ) -> Result<Option<String>, LaunchError> {
        if mutant::is("gate-trusts-the-command") {
            return Ok(None);
        }
        match self.contains_option(arguments) {
            Some(option) => Ok(Some(format!("{option} in the command"))),
            None => system.map_or(Ok(None), |system| system.find(self)),
        }
    }
}
