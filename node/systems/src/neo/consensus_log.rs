//! The state of a neo-go validator's consensus, read from its log. No RPC shows it.
//!
//! neo-go logs `sending Commit` before it broadcasts the commit. The absence of that line counts only
//! in a log that reaches from before the round into it; a rotated or stale log proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use serde_json::Value;

/// The tail of the log that usually holds a round, and the longest that is searched.
const TAIL_BYTES: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 16 << 20;

const INITIALIZING: &str = "initializing dbft";
const CHANGING_VIEW: &str = "changing dbft view";
const COMMITTING: &str = "sending Commit";
const PERSISTED: &str = "persisted to disk";
const NOT_PERSISTED: &str = "failed to persist blockchain";
const PROPOSAL: &str = "received PrepareRequest";
const STARTING: &str = "starting consensus service";
const STOPPING: &str = "stopping consensus service";
const NODE_STARTED: &str = "node started";

/// The state of the consensus service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Service {
    /// It has shown no sign of life in this round.
    #[default]
    Silent,
    /// The process has started, and waits for peers or blocks.
    Unsynchronized,
    /// It has started in this round, and no timeout has passed since.
    Started,
    /// It reacts to timeouts.
    Working,
    Stopped,
}

/// A validator's part in the round for one block. Validators are named by their index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Round {
    pub(super) service: Service,
    /// Whether it has sent a Commit for this or a later block, which a restart would forget.
    pub(super) has_committed: bool,
    pub(super) own: Option<usize>,
    /// The block and the view that it works on.
    pub(super) block: Option<u64>,
    pub(super) view: u8,
    pub(super) has_proposal: bool,
    /// The view of each Commit that it has sent or received.
    pub(super) commits: BTreeMap<usize, u8>,
    /// The others from which it has logged any message.
    pub(super) senders: BTreeSet<usize>,
}

/// A line's message and fields.
type Entry = (String, Value);

/// Reads the round for the block after `height`. This call blocks.
pub(super) fn read(path: &Path, height: u64) -> Result<Round, String> {
    let failed = |why: String| format!("neo-go's log {} {why}", path.display());
    for limit in [TAIL_BYTES, TAIL_BYTES_MAX] {
        let tail = tail(path, 0, limit).map_err(|why| failed(format!("cannot be read: {why}")))?;
        if let Some(round) = round(&tail, height) {
            return Ok(round);
        }
    }
    Err(failed(format!(
        "does not show the whole round after block {height} in its last {} MiB; check that neo-go \
         writes to it, or restart this validator by hand",
        TAIL_BYTES_MAX >> 20
    )))
}

/// Reads the round from the byte `start` on, where a new process began to write. This call blocks.
pub(super) fn read_from(path: &Path, start: u64, height: u64) -> Round {
    let tail = tail(path, start, TAIL_BYTES_MAX).unwrap_or_default();
    Round::of(tail.lines().filter_map(entry), height)
}

/// Returns the block of the running consensus's newest round, if it has no validator's key in it. Only
/// in a round that `is_long` can other lines have pushed its start out of the usual tail. This call blocks.
pub(super) fn watches_only(path: &Path, is_long: bool) -> Option<u64> {
    const MARKS: [&str; 5] = [INITIALIZING, CHANGING_VIEW, STARTING, STOPPING, NODE_STARTED];
    let newest = |limit: u64| {
        let log = tail(path, 0, limit).ok()?;
        log.lines().rev().filter(|line| MARKS.iter().any(|it| line.contains(it))).find_map(entry)
    };
    let (_, fields) =
        newest(TAIL_BYTES).or_else(|| is_long.then_some(TAIL_BYTES_MAX).and_then(newest))?;
    fields["height"].as_u64().filter(|_| fields["role"] == "WatchOnly")
}

/// Returns whether the node has saved the block at `height`, if the end of its log tells. This call blocks.
pub(super) fn has_saved(path: &Path, height: u64) -> Option<bool> {
    let log = tail(path, 0, TAIL_BYTES).ok()?;
    let marks = [PERSISTED, NOT_PERSISTED, NODE_STARTED];
    let newest = log.lines().rev().find(|line| marks.iter().any(|it| line.contains(it)))?;
    if newest.contains(NOT_PERSISTED) {
        return Some(false);
    }
    // A lower height may be from a log that this process does not write.
    (entry(newest)?.1["blockHeight"].as_u64()? >= height).then_some(true)
}

/// Returns the block and the own index for each recent proposal that another node made with this
/// validator's key. This call blocks.
pub(super) fn second_signer(path: &Path) -> Vec<(u64, usize)> {
    own_proposals_received(&tail(path, 0, TAIL_BYTES).unwrap_or_default())
}

fn own_proposals_received(log: &str) -> Vec<(u64, usize)> {
    let (mut found, mut current, mut is_first) = (Vec::new(), None, false);
    let matters =
        |line: &&str| [INITIALIZING, PROPOSAL, STARTING].iter().any(|it| line.contains(it));
    for (message, fields) in log.lines().filter(matters).filter_map(entry) {
        match message.as_str() {
            STARTING => (current, is_first) = (None, true),
            // In its first round, a process may get the proposal of its own predecessor.
            INITIALIZING if is_first => is_first = false,
            INITIALIZING => current = fields["height"].as_u64().zip(index(&fields, "index")),
            _ => found.extend(current.filter(|(_, own)| index(&fields, "validator") == Some(*own))),
        }
    }
    found
}

/// Reads at most the last `limit` bytes, and none before `start`.
fn tail(path: &Path, start: u64, limit: u64) -> io::Result<String> {
    // Opening a named pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    // A file that is shorter than `start` was begun anew.
    let start = if start <= size { start } else { 0 };
    file.seek(SeekFrom::Start(start.max(size.saturating_sub(limit))))?;
    let mut tail = Vec::new();
    // The file may grow meanwhile, and its newest lines matter most.
    file.take(limit + TAIL_BYTES_MAX).read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

/// Searches the log backwards, to the newest line that was written before the round could begin.
fn round(log: &str, height: u64) -> Option<Round> {
    let (mut count, mut is_current, mut is_older, mut is_whole) = (0, false, false, false);
    for (message, fields) in log.lines().rev().filter_map(entry) {
        let logged = match message.as_str() {
            PERSISTED => fields["blockHeight"].as_u64(),
            INITIALIZING | COMMITTING => fields["height"].as_u64().map(|it| it.saturating_sub(1)),
            _ => None,
        };
        let is_before = logged.is_some_and(|logged| logged < height);
        // A slow write of an earlier block may be logged after the commit; the write before it cannot.
        if is_before && (is_older || message != PERSISTED) {
            is_whole = is_current;
            break;
        }
        is_current |= logged.is_some() && !is_before;
        is_older |= is_before;
        count += 1;
    }
    let entries: Vec<Entry> = log.lines().rev().filter_map(entry).take(count).collect();
    Some(Round::of(entries.into_iter().rev(), height)).filter(|it| is_whole || it.has_committed)
}

impl Round {
    fn of(entries: impl Iterator<Item = Entry>, height: u64) -> Self {
        let mut round = Self::default();
        for (message, fields) in entries {
            round.follow(&message, &fields, height);
            // Most lines name no block.
            if round.block == Some(height.saturating_add(1)) {
                round.note_message(&message, &fields);
            }
        }
        round
    }

    fn follow(&mut self, message: &str, fields: &Value, height: u64) {
        match message {
            NODE_STARTED => self.service = Service::Unsynchronized,
            STARTING => self.service = Service::Started,
            STOPPING => self.service = Service::Stopped,
            "skip change view" | "request change view" => self.service = Service::Working,
            COMMITTING => self.has_committed |= fields["height"].as_u64() > Some(height),
            INITIALIZING | CHANGING_VIEW => {
                (self.block, self.own) = (fields["height"].as_u64(), index(fields, "index"));
                self.view = view(fields).unwrap_or(0);
                if message == CHANGING_VIEW {
                    self.service = Service::Working;
                } else if self.service != Service::Started {
                    self.service = Service::Silent;
                }
            }
            _ => {}
        }
    }

    fn note_message(&mut self, message: &str, fields: &Value) {
        let sender = index(fields, "validator");
        self.senders.extend(sender);
        self.has_proposal |= matches!(message, PROPOSAL | "sending PrepareRequest");
        let committer = match message {
            COMMITTING => self.own,
            "received Commit" | "received commit for different view" => sender,
            _ => None,
        };
        let view = view(fields).unwrap_or(self.view);
        self.commits.extend(committer.map(|committer| (committer, view)));
    }
}

fn index(fields: &Value, name: &str) -> Option<usize> {
    Some(usize::from(u8::try_from(fields[name].as_u64()?).ok()?))
}

fn view(fields: &Value) -> Option<u8> {
    u8::try_from(fields["view"].as_u64()?).ok()
}

/// Splits a line into its message and fields, in zap's JSON or console encoding.
fn entry(line: &str) -> Option<Entry> {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats lines as neo-go does, with a `|` for the tab.
    fn log(lines: &[&str]) -> String {
        lines.iter().map(|line| ["INFO\t", &line.replace('|', "\t"), "\n"].concat()).collect()
    }

    #[test]
    fn a_split_shows_the_commits_of_this_block_only() {
        let text = log(&[
            r#"sending Commit|{"height": 4, "view": 0}"#,
            r#"received Commit|{"validator": 0}"#,
            r#"initializing dbft|{"height": 5, "view": 0, "index": 3, "role": "Backup"}"#,
            r#"received PrepareRequest|{"validator": 1, "tx": 0}"#,
            r#"received Commit|{"validator": 1}"#,
            r#"changing dbft view|{"height": 5, "view": 1, "index": 3, "role": "Backup"}"#,
            r#"received commit for different view|{"validator": 2, "view": 0}"#,
            r#"skip change view|{"nc": 2, "nf": 0}"#,
        ]);
        let round = round(&text, 4).unwrap();
        assert_eq!(round.commits, BTreeMap::from([(1, 0), (2, 0)]));
        assert_eq!((round.service, round.view, round.own), (Service::Working, 1, Some(3)));
        assert!(round.has_proposal && !round.has_committed);
    }

    #[test]
    fn a_proposal_with_the_own_key_counts_except_in_the_first_round_of_a_process() {
        let text = log(&[
            "starting consensus service",
            r#"initializing dbft|{"height": 3, "view": 0, "index": 3, "role": "Primary"}"#,
            r#"received PrepareRequest|{"validator": 3, "tx": 0}"#,
            r#"initializing dbft|{"height": 4, "view": 0, "index": 3, "role": "Backup"}"#,
            r#"received PrepareRequest|{"validator": 0, "tx": 0}"#,
            r#"initializing dbft|{"height": 7, "view": 0, "index": 3, "role": "Primary"}"#,
            r#"received PrepareRequest|{"validator": 3, "tx": 0}"#,
        ]);
        assert_eq!(own_proposals_received(&text), [(7, 3)]);
    }
}
