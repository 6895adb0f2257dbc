//! The protocol between gate and agent: bounded JSON lines over the agent's socket.
//!
//! ```text
//! gate   {"ask":"start","cluster":"demo","member":"n1"}
//! agent  {"answer":"ordinary"}                                 what it knows is in gate.state
//!        {"answer":"reserved","token":"1.5"}                   a declaration is being executed
//!        {"answer":"alone","token":"1.5","certificate":"…"}    one permission is offered
//!        {"answer":"failed","why":"…"}
//!        {"answer":"held","hold":"…"}                          a person keeps the member stopped
//! gate   {"ask":"take","token":"1.5"}                          only after it verified all of it
//! agent  {"answer":"taken"}  or  {"answer":"gone","why":"…"}
//! gate   {"ask":"disk"}                                        before a normal start
//! agent  {"answer":"disk","report":{…}}
//! gate   {"ask":"open-disk"}                                   run the reader that may write
//! agent  {"answer":"disk","report":{…}}
//! gate   {"ask":"loss","touch":"start"}                        also `stop` and `restart`
//! agent  {"answer":"loss","refusal":null}
//! person {"ask":"hold","reason":"…"}  {"ask":"release"}  {"ask":"standing"}
//! agent  {"answer":"hold","progress":"signed","hold":"…"}
//! gate   {"ask":"hosts","report":{…},"permit":null}            an operator adds a signed permit
//! agent  {"answer":"hosts","report":{…}}
//! ```
//!
//! The agent cannot open the gate against the log: the gate verifies `gate.state` and the
//! certificate itself.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_proto::pb::v1::HostReport;
use serde::{Deserialize, Serialize};

use super::disk::DiskReport;
use super::hold_requests::Progress;
use super::loss::HeldBack;

pub(super) const QUESTION_BYTES_MAX: u64 = 32 << 10;
/// The longest answer: a certificate with its leaf, escaped, and some words.
pub(super) const ANSWER_BYTES_MAX: u64 = 8 << 20;
/// How long a whole conversation may take, on either side.
pub(super) const CONVERSATION: Duration = Duration::from_secs(5);

/// A gate's request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Question {
    /// May this member start, and how?
    Start {
        /// The gate's cluster, so that a wrong configuration is found.
        cluster: String,
        member: String,
    },
    /// Read and classify the disk. The answer may outlast a conversation.
    Disk,
    /// Do the same with the reader that may write. The gate has released its lock.
    OpenDisk,
    /// Read the stopped member's disk as for a declaration. The answer may outlast a conversation.
    ReadStopped,
    /// Check the system's limits as for `doctor`. The answer may outlast a conversation.
    Limits,
    /// Does the member participate?
    Participates,
    /// Would a start, a stop or a restart lose data?
    Loss { touch: String },
    /// Keep the member stopped.
    Hold { reason: String },
    /// Exchange confirmations of shared hosts.
    Hosts {
        report: Box<HostReport>,
        /// A signed permit for the agent's own wait.
        permit: Option<String>,
    },
    /// End the hold.
    Release,
    /// Asks for the hold's progress.
    Standing,
    /// Gives me the permission that was offered.
    Take {
        /// Under which token.
        token: String,
    },
}

/// An agent's response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Answer {
    /// Nothing but the state decides, and it is as new as what the agent knows.
    Ordinary,
    /// Only the declaration under that token starts the member now.
    Reserved { token: String },
    /// A person keeps the member stopped.
    Held { hold: String },
    /// The progress of a hold.
    Hold {
        /// The stage that it has reached.
        progress: Progress,
        /// Its text.
        hold: Option<String>,
    },
    /// The permission to start alone may be taken.
    Alone {
        token: String,
        /// The certificate, as the agent verified it.
        certificate: String,
    },
    /// The disk as it is now.
    Disk { report: DiskReport },
    /// The reason to hold a start or a stop back, if there is one.
    Loss { refusal: Option<Box<HeldBack>> },
    /// The agent's confirmations.
    Hosts { report: Box<HostReport> },
    /// The gate now has the permission, which is never given again.
    Taken,
    /// The permission is not to be had.
    Gone { why: String },
    /// The agent cannot answer.
    Failed { why: String },
}

/// Returns the socket's path in an agent's data directory.
pub(super) fn socket_path(data_dir: &Path) -> PathBuf {
    data_dir.join("gate.sock")
}

/// The same socket by a short name: a socket's address has 108 bytes, a path may have more. Good
/// while `directory`, the open data directory, lives.
pub(super) fn short_path(directory: &std::fs::File) -> PathBuf {
    use std::os::fd::AsRawFd as _;
    socket_path(Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())))
}
