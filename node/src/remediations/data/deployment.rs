//! The deployment whose backups these are, and what its agent knows of the log.
//!
//! A deployment is named by the origin of its first charter: `init` draws it at random, and every
//! recovered or restored log still begins with it. The agent keeps its knowledge in a file, so that
//! the command line can take a backup without the agent.

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_attest::id::Origin;
use quorate_attest::number::Incarnation;
use quorate_attest::signed::Signed;
use quorate_platform::file;
use quorate_platform::state_file::{Body, Forget, Format, Header};
use serde::{Deserialize, Serialize};

use super::BackupError;
use super::error::disk;

const FILE: Format<LogFacts, Forget> =
    Format::new("backups.json", Header::None, Body::JSON, "the agent writes it again");

/// The agent's knowledge of the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LogFacts {
    /// The origin of the first charter.
    pub(crate) deployment: Option<String>,
    /// The number of the newest decision that may have discarded data.
    pub(crate) decision: u64,
    /// Whether the member is below an earlier position, and no decision explains it.
    pub(crate) has_fallen: bool,
}

/// The files that identify this agent's deployment.
#[derive(Debug, Clone)]
pub(crate) struct Deployment {
    pub(super) data_dir: PathBuf,
    /// The pinned charter; `None` for adapters that were built without a configuration file.
    pub(super) charter: Option<PathBuf>,
}

impl Deployment {
    /// Returns the facts that the agent has recorded. It replaces a damaged file.
    pub(crate) fn facts(&self) -> LogFacts {
        FILE.inside(&self.data_dir).read().unwrap_or_default()
    }

    pub(crate) fn record(&self, facts: &LogFacts) -> Result<(), BackupError> {
        FILE.inside(&self.data_dir).write(facts).map_err(|why| BackupError::Failed(why.to_string()))
    }

    /// Returns the origin of the first charter; `None` without a pinned charter.
    pub(super) fn name(&self) -> Result<Option<String>, BackupError> {
        let Some(path) = &self.charter else { return Ok(None) };
        let bytes = file::read(path, file::TEXT_BYTES_MAX).map_err(disk("read", path))?;
        let pinned = Signed::<Charter>::parse(&file::tidy_note(bytes)).map_err(|why| {
            BackupError::Failed(format!(
                "{} is not a signed charter: {why}; copy it from another agent",
                path.display()
            ))
        })?;
        let pinned = pinned.statement.origin;
        if pinned.incarnation == Incarnation::MIN {
            return Ok(Some(pinned.to_string()));
        }
        let fits =
            |name: &String| name.parse::<Origin>().is_ok_and(|it| it.network == pinned.network);
        self.facts().deployment.filter(fits).map(Some).ok_or_else(|| {
            let why = "this host does not know yet which backups are its deployment's; start its \
                       agent while the coordinators run";
            BackupError::Failed(why.to_owned())
        })
    }
}
