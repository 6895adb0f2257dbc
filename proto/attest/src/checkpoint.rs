//! The checkpoint: the signed origin, size and root of the log (C2SP `tlog-checkpoint`).
//!
//! ```text
//! origin "\n" decimal size "\n" base64(root) "\n"
//! ```
//!
//! The standard allows extension lines. **They are rejected here**, because implementations
//! disagree on whether a cosignature covers them.

use std::str::FromStr;

use thiserror::Error;

use crate::id::{IdError, Origin};
use crate::merkle::{Hash, HashLength, Head, empty_root};
use crate::note::{NoteError, check_characters};
use crate::number::{NumberError, TreeSize};

/// A failure to parse a checkpoint body.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CheckpointError {
    #[error("the checkpoint contains invalid characters")]
    Characters(#[source] NoteError),
    #[error("the checkpoint does not end in a line feed")]
    NoFinalNewline,
    /// Fewer than origin, size and root.
    #[error("a checkpoint has three lines, this one has {lines}")]
    TooFewLines { lines: usize },
    /// An empty line after the root.
    #[error("the checkpoint has an empty line")]
    EmptyLine,
    /// A line after the root.
    #[error(
        "the checkpoint has an extension line, which is not accepted: {:?}",
        crate::redact::value(line)
    )]
    ExtensionLine {
        /// The line, cut at 64 characters.
        line: String,
    },
    #[error("the first line of the checkpoint is not a valid origin")]
    Origin(#[source] IdError),
    #[error("the second line of the checkpoint is not a valid size")]
    Size(#[source] NumberError),
    #[error("the third line of the checkpoint is not a valid root hash")]
    Root(#[source] HashLength),
    /// Size 0 with a root other than that of the empty log.
    #[error("{root} is not the root of an empty log")]
    EmptyRoot { root: Hash },
}

/// A head with its log's origin, without signatures.
///
/// It is displayed as origin, size and root on one line.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{origin} {size} {root}")]
pub struct Checkpoint {
    /// The log and its incarnation.
    pub origin: Origin,
    /// Number of leaves.
    pub size: TreeSize,
    /// Root over all of them.
    pub root: Hash,
}

impl Checkpoint {
    /// Builds the checkpoint of a head.
    #[must_use]
    pub fn new(origin: Origin, head: Head) -> Self {
        Self { origin, size: head.size, root: head.root }
    }

    /// Returns the size and root.
    #[must_use]
    pub const fn head(&self) -> Head {
        Head { size: self.size, root: self.root }
    }

    /// Returns the text that is signed: three lines.
    #[must_use]
    pub fn body(&self) -> String {
        format!("{}\n{}\n{}\n", self.origin, self.size, self.root)
    }

    /// Parses a body.
    ///
    /// # Errors
    /// The body is not exactly three canonical lines.
    pub fn parse(body: &str) -> Result<Self, CheckpointError> {
        check_characters(body.as_bytes()).map_err(CheckpointError::Characters)?;
        let lines = body.strip_suffix('\n').ok_or(CheckpointError::NoFinalNewline)?;
        let lines: Vec<&str> = lines.split('\n').collect();
        let (origin, size, root) = match lines.as_slice() {
            [origin, size, root] => (origin, size, root),
            [_, _, _, "", ..] => return Err(CheckpointError::EmptyLine),
            [_, _, _, line, ..] => {
                let line = line.chars().take(64).collect();
                return Err(CheckpointError::ExtensionLine { line });
            }
            short => return Err(CheckpointError::TooFewLines { lines: short.len() }),
        };
        let checkpoint = Self {
            origin: origin.parse().map_err(CheckpointError::Origin)?,
            size: size.parse().map_err(CheckpointError::Size)?,
            root: root.parse().map_err(CheckpointError::Root)?,
        };
        if checkpoint.size == TreeSize::MIN && checkpoint.root != empty_root() {
            return Err(CheckpointError::EmptyRoot { root: checkpoint.root });
        }
        Ok(checkpoint)
    }
}

impl FromStr for Checkpoint {
    type Err = CheckpointError;

    fn from_str(body: &str) -> Result<Self, CheckpointError> {
        Self::parse(body)
    }
}
