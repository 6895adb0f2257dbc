//! The state of a neo-go validator's consensus, read from its log. No RPC shows it.
//!
//! neo-go logs `sending Commit` before it broadcasts the commit. The absence of that line counts only
//! in a log that reaches from before the round into it; a rotated or stale log proves nothing.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use serde_json::Value;

/// The longest tail of the log that is searched.
const TAIL_BYTES_MAX: u64 = 16 << 20;
/// Messages that a running consensus service logs when a round times out.
const TIMEOUTS: [&str; 3] = ["skip change view", "request change view", "changing dbft view"];

/// A validator's part in the round for one block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Round {
    /// It has sent a commit, which a restart would forget.
    Committed,
    /// It has not committed, and reacts to timeouts.
    Waiting,
    /// It has not committed, and its consensus has stopped or shows no sign of life.
    Stuck,
}

/// Reads the round for the block after `height`.
pub(super) fn read(path: &Path, height: u64) -> Result<Round, String> {
    let failed = |why: String| format!("neo-go's log {} {why}", path.display());
    let tail = tail(path).map_err(|why| failed(format!("cannot be read: {why}")))?;
    round(&String::from_utf8_lossy(&tail), height).ok_or_else(|| {
        failed(format!(
            "does not show the whole round after block {height} in its last {} MiB; check that \
             neo-go writes to it, or restart this validator by hand",
            TAIL_BYTES_MAX >> 20
        ))
    })
}

fn tail(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a named pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES_MAX);
    file.seek(SeekFrom::Start(start))?;
    let mut tail = Vec::new();
    // The file may grow meanwhile, and its newest lines matter most.
    file.take(2 * TAIL_BYTES_MAX).read_to_end(&mut tail)?;
    Ok(tail)
}

/// Searches the log backwards, to the newest line that was written before the round could begin.
fn round(log: &str, height: u64) -> Option<Round> {
    let (mut newest, mut is_current, mut is_older) = (None, false, false);
    for (message, fields) in log.lines().rev().filter_map(entry) {
        let logged = match message.as_str() {
            "persisted to disk" => fields["blockHeight"].as_u64(),
            "initializing dbft" | "sending Commit" => {
                fields["height"].as_u64().map(|next| next.saturating_sub(1))
            }
            "stopping consensus service" => {
                newest.get_or_insert(Round::Stuck);
                None
            }
            other => {
                newest = newest.or(TIMEOUTS.contains(&other).then_some(Round::Waiting));
                None
            }
        };
        let Some(logged) = logged else { continue };
        if logged >= height && message == "sending Commit" {
            return Some(Round::Committed);
        }
        is_current |= logged >= height;
        // A slow write of an earlier block may be logged after the commit; the write before it cannot.
        if logged < height && (is_older || message != "persisted to disk") {
            return is_current.then(|| newest.unwrap_or(Round::Stuck));
        }
        is_older |= logged < height;
    }
    None
}

/// Splits a line into its message and fields, in zap's JSON or console encoding.
fn entry(line: &str) -> Option<(String, Value)> {
    if line.starts_with('{') {
        let fields: Value = serde_json::from_str(line).ok()?;
        return Some((fields["msg"].as_str()?.to_owned(), fields));
    }
    // The time, which is optional, the level, the message, and the fields as JSON if there are any.
    let mut parts = line.split('\t').skip_while(|part| *part != "INFO").skip(1);
    let message = parts.next()?.to_owned();
    let fields = parts.next().and_then(|fields| serde_json::from_str(fields).ok());
    Some((message, fields.unwrap_or_default()))
}
