//! Parses the parameters of the actions on a member's data.

use std::path::PathBuf;

use quorate_attest::id::Digest;
use quorate_attest::preflight::ACCEPT_LOSS_PARAM;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, Parameter, Parameters, PrepareRefused};

const BACKUP: &str = "the backup's digest, from `quorate data list`";
const UNVERIFIED: &str = "`yes` accepts a backup without a recent test restore";
const OTHER_VERSION: &str = "`yes` accepts a backup of another version of the member's program";
const OTHER_DEPLOYMENT: &str = "`yes` accepts a backup of another deployment";
const LINKS: &str = "`yes` accepts that plain files and folders take the place of links";
const HOST: &str = "the member's host; the agent refuses on another one";
const DIRECTORY: &str = "the member's data directory; the agent refuses for another one";

/// The kinds and their parameters. The configured commands receive all parameters.
pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[
        Kind::Replay,
        Kind::RepairData,
        Kind::RestoreBackup,
        Kind::WipeMember,
        Kind::Resync,
        Kind::RollbackToHeight,
        Kind::PromoteReplay,
    ],
    known: &[
        Parameter::required(Kind::Replay, "archive", "the absolute path of the event log"),
        Parameter::required(Kind::Replay, "archive-digest", "the SHA-256 of that file"),
        Parameter::required(Kind::Replay, "expected", "the state hash that the replay must reach"),
        Parameter::optional(Kind::RepairData, ACCEPT_LOSS_PARAM, "the data that it may cut off"),
        Parameter::optional(Kind::RepairData, "replace-links", LINKS),
        Parameter::required(Kind::RestoreBackup, "backup", BACKUP),
        Parameter::optional(Kind::RestoreBackup, "backup-digest", BACKUP),
        Parameter::optional(
            Kind::RestoreBackup,
            "height",
            "the position that the backup must have",
        ),
        Parameter::optional(Kind::RestoreBackup, "unverified", UNVERIFIED),
        Parameter::optional(Kind::RestoreBackup, "other-version", OTHER_VERSION),
        Parameter::optional(Kind::RestoreBackup, "other-deployment", OTHER_DEPLOYMENT),
        Parameter::optional(Kind::RestoreBackup, "replace-links", LINKS),
        Parameter::optional(Kind::WipeMember, "host", HOST),
        Parameter::optional(Kind::WipeMember, "directory", DIRECTORY),
        Parameter::optional(Kind::WipeMember, "replace-links", LINKS),
        Parameter::optional(Kind::WipeMember, "listing-digest", "the digest of the names in it"),
        Parameter::optional(Kind::Resync, "host", HOST),
        Parameter::optional(Kind::Resync, "directory", DIRECTORY),
        Parameter::optional(Kind::Resync, "replace-links", LINKS),
        Parameter::optional(Kind::Resync, "source", "the member to copy from"),
        Parameter::optional(Kind::Resync, "height", "the position that the member must reach"),
        Parameter::required(Kind::RollbackToHeight, "height", "the position to return to"),
        Parameter::required(Kind::RollbackToHeight, "backup", BACKUP),
        Parameter::optional(Kind::RollbackToHeight, "unverified", UNVERIFIED),
        Parameter::optional(Kind::RollbackToHeight, "other-version", OTHER_VERSION),
        Parameter::optional(Kind::RollbackToHeight, "other-deployment", OTHER_DEPLOYMENT),
        Parameter::optional(Kind::RollbackToHeight, "replace-links", LINKS),
        Parameter::required(Kind::PromoteReplay, "state-hash", "the hash of a finished replay"),
        Parameter::optional(Kind::PromoteReplay, "replace-links", LINKS),
    ],
    hands_on: true,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Request {
    Restore {
        backup: Digest,
        height: Option<u64>,
    },
    /// Without a backup it is refused, with the name of the one to choose.
    RollBack {
        backup: Option<Digest>,
        height: u64,
    },
    Repair,
    Wipe,
    Resync {
        source: Option<String>,
        height: Option<u64>,
    },
    Replay {
        archive: PathBuf,
        digest: Digest,
        expected: String,
    },
    Promote {
        hash: String,
    },
}

impl Request {
    pub(super) fn of(action: &Action) -> Result<Self, PrepareRefused> {
        let missing = |key: &str| action.refuse_param(key, "it is missing");
        let text = |key: &str| action.required(key).map(str::to_owned);
        // In a declaration, `height` has two words and belongs to a member.
        let height = action.lines("height").find(|it| it.extra.is_none());
        let height = height.map(|it| it.value.as_str().parse::<u64>()).transpose();
        let height = height.map_err(|_| action.refuse_param("height", "it is not a number"))?;
        let kind = action.kind;
        Ok(if kind == Kind::RestoreBackup {
            Self::Restore { backup: required_backup(action)?, height }
        } else if kind == Kind::RollbackToHeight {
            let height = height.ok_or_else(|| missing("height"))?;
            Self::RollBack { backup: backup(action)?, height }
        } else if kind == Kind::RepairData {
            Self::Repair
        } else if kind == Kind::WipeMember {
            Self::Wipe
        } else if kind == Kind::Resync {
            Self::Resync { source: text("source").ok(), height }
        } else if kind == Kind::Replay {
            let archive = PathBuf::from(text("archive")?);
            if !archive.is_absolute() {
                return Err(action.refuse_param("archive", "give its absolute path"));
            }
            let digest =
                digest(action, "archive-digest")?.ok_or_else(|| missing("archive-digest"))?;
            Self::Replay { archive, digest, expected: text("expected")? }
        } else if kind == Kind::PromoteReplay {
            Self::Promote { hash: text("state-hash")? }
        } else {
            return Err(PrepareRefused::KindUnknown { kind });
        })
    }
}

/// Reads the backup's digest: `backup-digest` if it is given, and otherwise `backup`.
fn backup(action: &Action) -> Result<Option<Digest>, PrepareRefused> {
    match (digest(action, "backup-digest")?, digest(action, "backup")) {
        (Some(one), Ok(Some(other))) if one != other => {
            Err(action.refuse_param("backup-digest", "it differs from `backup`; give one digest"))
        }
        (Some(digest), _) => Ok(Some(digest)),
        (None, named) => named,
    }
}

/// Reads the digest of the backup that an action must name.
pub(crate) fn required_backup(action: &Action) -> Result<Digest, PrepareRefused> {
    backup(action)?.ok_or_else(|| action.refuse_param("backup", format!("give {BACKUP}")))
}

fn digest(action: &Action, key: &str) -> Result<Option<Digest>, PrepareRefused> {
    let why = "expected sha256: and 64 hexadecimal digits";
    action.param(key).map(|_| action.parsed(key, why)).transpose()
}
