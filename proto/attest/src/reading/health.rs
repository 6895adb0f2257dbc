//! A member's condition, the cause of its trouble, and its system's own member list.
//!
//! They explain and advise. No rule takes them as authority.

use super::{ReadingNote, Source};
use crate::id::{MemberId, Word};
use crate::log_time::LogTime;
use crate::shell;
use crate::text::words;

words! {
    /// The state of a member, as its own agent sees it.
    pub enum MemberCondition {
        /// It does its part.
        Participating => "participating",
        /// It answers, even if with an error, or works on its disk.
        Alive => "alive",
        /// A person has stopped it, or holds it.
        Stopped => "stopped",
        /// A start would fail until the cause has passed.
        CannotStart => "cannot-start",
        /// It has ended unasked.
        Crashed => "crashed",
        /// It runs with no answer and no progress, or gives an answer that is listed as fatal.
        Hung => "hung",
    }
}

/// The causes that Quorate finds on any system. A system adds words of its own.
pub mod cause {
    /// The file system of the data has no room.
    pub const DISK_FULL: &str = "disk-full";
    /// The file system of the data is mounted read-only.
    pub const DISK_READ_ONLY: &str = "disk-read-only";
    /// The member goes on working in memory, but its data no longer reaches its disk.
    pub const NOT_SAVING: &str = "not-saving";
    /// The member is stopped, and its start would lose acknowledged data.
    pub const WOULD_LOSE_DATA: &str = "would-lose-data";
    /// The member is stopped, and its agent predicts that a rejoin would fail.
    pub const CANNOT_REJOIN: &str = "cannot-rejoin";
    /// The member is stopped, and the reader of its disk fails.
    pub const DATA_UNREADABLE: &str = "data-unreadable";
    /// The member does not answer, but works on its disk or waits for it.
    pub const BUSY: &str = "busy";
    /// A chain's node runs, but refuses the connections to its RPC.
    pub const RPC_CLOSED: &str = "rpc-closed";
    /// One of the member's certificates has expired.
    pub const CERTIFICATE_EXPIRED: &str = "certificate-expired";
    /// The member runs, but has no contact with enough of the others.
    pub const NO_PEERS: &str = "no-peers";
    /// The member refuses the agent's login.
    pub const LOGIN_REFUSED: &str = "login-refused";
    /// The member's start waits at its gate.
    pub const GATE_CLOSED: &str = "gate-closed";
    /// The member has run after a decision shut it out.
    pub const RAN_WHILE_SHUT_OUT: &str = "ran-while-shut-out";
    /// The member has reached a halt that its operators have planned, as for an upgrade.
    pub const PLANNED_HALT: &str = "planned-halt";
    /// A voted `halt` keeps the member stopped.
    pub const HALTED: &str = "halted";
    /// The member's state digest differs from the other members' at one position. No agent signs this
    /// cause: the reader of all the digests derives it.
    pub const STATE_DIFFERS: &str = "state-differs";

    /// Returns whether `word` says that the member's data is damaged, so that no start can succeed.
    pub fn is_damage(word: &str) -> bool {
        word.ends_with("-damaged")
    }
}

/// The reason why a member is out, takes no writes or cannot be read, with a cure that loses nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// A word of [`cause`], or one of the system's own.
    pub cause: Word,
    /// The facts as a clause that follows the member's name, such as "its disk /var is full".
    pub detail: String,
    /// The cure as an imperative clause, such as "free space on /var".
    pub cure: String,
    /// The command that cures it, for a POSIX shell. It stays on the member's host: a note only says
    /// that there is one.
    pub command: Option<String>,
    /// The line `command` of a note. Agents of earlier releases put any command there, so it is kept
    /// only because the signature covers it, and is never shown.
    pub(super) signed_command: Option<String>,
    /// Whether only a restart cures it.
    pub is_fatal: bool,
}

impl Trouble {
    /// Returns a trouble that has no command and is not fatal; `None` if `cause` is no word.
    pub fn new(cause: &str, detail: impl Into<String>, cure: impl Into<String>) -> Option<Self> {
        let (cause, detail, cure) = (cause.parse().ok()?, detail.into(), cure.into());
        Some(Self { cause, detail, cure, command: None, signed_command: None, is_fatal: false })
    }

    /// Returns whether the member's data is damaged, so that no start can succeed. The word of such a
    /// cause ends in `-damaged`.
    pub fn is_damage(&self) -> bool {
        cause::is_damage(self.cause.as_str())
    }

    /// Returns the fixed command that runs the cure on the member's host, if that host has one.
    pub fn cure_on_host(&self) -> Option<shell::Command> {
        // The cause's name comes from another host, and becomes part of a command that an operator runs.
        let is_plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
        let fixed = shell::quorate("agent cure").argument(&self.cause);
        let has_command = self.command.is_some() || self.signed_command == Some(fixed.to_string());
        (has_command && self.cause.as_str().bytes().all(is_plain)).then_some(fixed)
    }
}

/// One entry of a system's own member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The system's name for it, which is the same in every member's list. It has no white space.
    pub name: String,
    /// Its address, as the system gives it. It has no white space.
    pub address: Option<String>,
    /// Its weight in the system's quorum. A learner has none, and an arbiter has one.
    pub votes: u32,
    /// Whether it votes without holding data.
    pub is_arbiter: bool,
    /// The member of the charter that it is. A reader sets this at least for its own member.
    pub member: Option<MemberId>,
}

impl Peer {
    /// Returns an entry that holds data, and is not matched with the charter.
    pub fn new(name: impl Into<String>, votes: u32) -> Self {
        Self { name: name.into(), address: None, votes, is_arbiter: false, member: None }
    }
}

/// The digest of a member's own state at one position, such as a chain's state root.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the type's description names the fields")]
pub struct StateDigest {
    pub position: u64,
    pub digest: Word,
}

impl StateDigest {
    /// Returns the state that has `digest` at `position`.
    pub const fn new(position: u64, digest: Word) -> Self {
        Self { position, digest }
    }
}

/// A member's health, as its agent signs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Health {
    /// The member's state.
    pub condition: MemberCondition,
    /// The start of that state.
    pub since: LogTime,
    /// The cause, if one is known. A member that participates may have one too.
    pub trouble: Option<Trouble>,
    /// The last member list that the member gave; empty if it gives none.
    pub peers: Vec<Peer>,
    /// Its state at a few positions; empty if its system has no digest.
    pub states: Vec<StateDigest>,
}

impl Health {
    /// Returns a condition without a cause or a member list.
    pub const fn new(condition: MemberCondition, since: LogTime) -> Self {
        Self { condition, since, trouble: None, peers: Vec::new(), states: Vec::new() }
    }

    /// Returns whether a later reading contradicts it. The two travel apart, so either can be late.
    pub fn is_outdated_by(&self, note: &ReadingNote) -> bool {
        let (is_running, reading) = (note.source == Source::Running, &note.reading);
        let contradicts = match self.condition {
            MemberCondition::Participating => reading.participating == Some(false),
            MemberCondition::Alive | MemberCondition::Hung => {
                note.source == Source::Disk
                    || is_running
                        && reading.participating == Some(true)
                        && reading.serving == Some(true)
            }
            MemberCondition::Stopped | MemberCondition::CannotStart | MemberCondition::Crashed => {
                is_running
            }
        };
        contradicts && note.observed > self.since
    }
}
