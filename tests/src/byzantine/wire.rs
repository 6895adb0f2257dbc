//! Encodes Raft's messages field by field, without openraft's types.
//!
//! The bytes are those of `coordinator/store/design.md`. This second implementation detects changes of the wire format,
//! and can encode what those types cannot express.

use quorate_core::Command;
use quorate_store::codec::{
    APPEND_ENTRIES_MAX, COMMAND_BYTES_MAX, CodecError, Kind, MEMBERSHIP_NODES_MAX,
    NODE_NAME_BYTES_MAX, Reader, VERSION, Writer,
};

const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;
const MATCHED: u8 = 0;

/// Term and index of an entry.
pub type Place = (u64, u64);

/// An entry of a Raft log, its place left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// A command for the machine.
    Command(Box<Command>),
    /// Raft's voters by node id, with their key names.
    Membership(Vec<(u64, String)>),
}

/// One AppendEntries.
#[derive(Debug, Clone)]
pub struct Append<'a> {
    /// The leader's term.
    pub term: u64,
    /// Its node id.
    pub leader: u64,
    /// The entry before the first one.
    pub previous: Option<Place>,
    /// Entries, each with the term it was made in.
    pub entries: &'a [(u64, Payload)],
    /// The last committed one.
    pub commit: Option<Place>,
}

/// The bytes of an AppendEntries of an elected leader.
#[must_use]
pub fn append(message: &Append<'_>) -> Vec<u8> {
    let mut to = begin(Kind::AppendEntries);
    vote(&mut to, message.term, message.leader, ElectionState::Elected);
    to.option(message.previous.as_ref(), place);
    to.count(message.entries.len());
    let first = message.previous.map_or(0, |(_, index)| index + 1);
    for ((term, payload), index) in message.entries.iter().zip(first..) {
        place(&(*term, index), &mut to);
        match payload {
            Payload::Command(command) => {
                to.u8(NORMAL);
                to.bytes(&command.encode());
            }
            Payload::Membership(voters) => {
                to.u8(MEMBERSHIP);
                membership(&mut to, voters);
            }
        }
    }
    to.option(message.commit.as_ref(), place);
    to.into_bytes()
}

/// Returns the same AppendEntries with altered commands. `alter` receives the sender's term, and each command with its
/// position.
pub fn rewritten(
    bytes: &[u8],
    mut alter: impl FnMut(u64, Place, Command) -> Command,
) -> Result<Vec<u8>, CodecError> {
    let (mut from, mut to) = (open(bytes, Kind::AppendEntries)?, begin(Kind::AppendEntries));
    let term = from.number("term")?;
    to.u64(term);
    to.u64(from.number("node")?);
    to.u8(from.u8("elected")?);
    to.option(from.option("previous", read_place)?.as_ref(), place);
    let count = from.count("entries", APPEND_ENTRIES_MAX)?;
    to.count(count);
    for _ in 0..count {
        let at = read_place(&mut from)?;
        place(&at, &mut to);
        let payload = from.u8("payload")?;
        to.u8(payload);
        match payload {
            NORMAL => {
                let command = Command::decode(from.bytes("command", COMMAND_BYTES_MAX)?);
                to.bytes(&alter(term, at, command.expect("a leader's command")).encode());
            }
            MEMBERSHIP => copy_membership(&mut from, &mut to)?,
            _ => {}
        }
    }
    to.option(from.option("commit", read_place)?.as_ref(), place);
    Ok(to.into_bytes())
}

fn read_place(from: &mut Reader<'_>) -> Result<Place, CodecError> {
    Ok((from.number("term")?, from.number("index")?))
}

fn copy_membership(from: &mut Reader<'_>, to: &mut Writer) -> Result<(), CodecError> {
    let sets = from.count("sets", MEMBERSHIP_NODES_MAX)?;
    to.count(sets);
    for _ in 0..sets {
        let voters = from.count("voters", MEMBERSHIP_NODES_MAX)?;
        to.count(voters);
        for _ in 0..voters {
            to.u64(from.number("voter")?);
        }
    }
    let nodes = from.count("nodes", MEMBERSHIP_NODES_MAX)?;
    to.count(nodes);
    for _ in 0..nodes {
        to.u64(from.number("node")?);
        to.bytes(from.bytes("name", NODE_NAME_BYTES_MAX)?);
    }
    Ok(())
}

/// How many entries an AppendEntries carries; a heartbeat has none.
pub fn entries(bytes: &[u8]) -> Result<usize, CodecError> {
    let mut from = open(bytes, Kind::AppendEntries)?;
    skip_vote(&mut from)?;
    from.option("previous", read_place)?;
    from.count("entries", APPEND_ENTRIES_MAX)
}

/// The bytes of a request for a vote in `term`, by a candidate whose log ends at `last`.
#[must_use]
pub fn vote_request(term: u64, candidate: u64, last: Option<Place>) -> Vec<u8> {
    let mut to = begin(Kind::VoteRequest);
    vote(&mut to, term, candidate, ElectionState::Candidate);
    to.option(last.as_ref(), place);
    to.u8(0);
    to.into_bytes()
}

/// Whether the answer to a request for a vote grants it.
pub fn is_granted(bytes: &[u8]) -> Result<bool, CodecError> {
    let mut from = open(bytes, Kind::VoteResponse)?;
    skip_vote(&mut from)?;
    from.flag("granted")
}

/// A follower's response to an AppendEntries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendResponse {
    /// Its log equals the leader's up to this entry.
    Matches(Option<Place>),
    /// Its log differs, or it knows a higher term.
    Refused,
}

/// Reads the answer to an AppendEntries.
pub fn appended(bytes: &[u8]) -> Result<AppendResponse, CodecError> {
    let mut from = open(bytes, Kind::StreamAppendAnswer)?;
    if from.u8("answer")? != MATCHED {
        return Ok(AppendResponse::Refused);
    }
    Ok(AppendResponse::Matches(from.option("matching", read_place)?))
}

enum ElectionState {
    Elected,
    Candidate,
}

fn begin(kind: Kind) -> Writer {
    let mut to = Writer::new();
    to.u8(VERSION);
    to.u8(kind as u8);
    to
}

fn open(bytes: &[u8], expected: Kind) -> Result<Reader<'_>, CodecError> {
    let mut from = Reader::new(bytes);
    from.u8("version")?;
    let (found, expected) = (from.u8("kind")?, expected as u8);
    if found == expected { Ok(from) } else { Err(CodecError::Kind { found, expected }) }
}

fn vote(to: &mut Writer, term: u64, node: u64, elected: ElectionState) {
    to.u64(term);
    to.u64(node);
    to.u8(match elected {
        ElectionState::Elected => 1,
        ElectionState::Candidate => 0,
    });
}

fn skip_vote(from: &mut Reader<'_>) -> Result<(), CodecError> {
    from.number("term")?;
    from.number("node")?;
    from.flag("elected").map(drop)
}

fn place((term, index): &Place, to: &mut Writer) {
    to.u64(*term);
    to.u64(*index);
}

fn membership(to: &mut Writer, voters: &[(u64, String)]) {
    to.count(1);
    to.count(voters.len());
    for (id, _) in voters {
        to.u64(*id);
    }
    to.count(voters.len());
    for (id, name) in voters {
        to.u64(*id);
        to.bytes(name.as_bytes());
    }
}
