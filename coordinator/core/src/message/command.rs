//! Commands, the payload of Raft entries, and their encoding.
//!
//! `apply` verifies no signature. Signatures are verified before a command enters the Raft log, and
//! again by every coordinator before it cosigns the resulting leaves.

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Claim, Observe, Report};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, KeyName};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_attest::operator_statement::{Act, Override, Pause};
use quorate_attest::position::Position;
use quorate_attest::preflight::Preflight;
use quorate_attest::proposal::Proposal;
use quorate_attest::refusal::Refusal;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Veto, Vote};

use crate::notify::Notify;

/// The position of an entry in the Raft log.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Default,
    BorshSerialize,
    BorshDeserialize,
    derive_more::Display,
)]
#[display("{index}@{term}")]
pub struct LogId {
    /// Raft's term.
    pub term: u64,
    /// Raft's log index.
    pub index: u64,
}

/// The rules version. It follows the charter's `version` line; older versions stay in this crate.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
    derive_more::Display,
)]
#[display("v{_0}")]
pub struct MachineVersion(pub u32);

impl MachineVersion {
    /// The first version; every log starts with it.
    pub const FIRST: Self = Self(1);
    /// The highest version this crate can apply.
    pub const SUPPORTED: Self = Self(quorate_attest::charter::Version::LATEST.number());
}

/// The identity of a client request. A repeated request gets the first answer.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Request {
    /// Chosen by the caller, at random.
    pub id: [u8; 16],
    /// The authenticated caller.
    pub caller: KeyName,
    /// The digest of the request, to detect a reused id.
    pub digest: Digest,
}

/// One entry of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Command {
    /// The rules version.
    pub version: MachineVersion,
    /// The leader's clock when it proposed the entry. Log time never decreases.
    pub time: LogTime,
    /// The client's request, if there is one.
    pub request: Option<Request>,
    /// The operation.
    pub body: Body,
}

/// The operation of a command.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Body {
    /// Start the log with its first charter.
    Found(Signed<Charter>),
    /// Open a proposal. The coordinator vouches for its `proposer` (mutual TLS).
    Open(Proposal),
    /// Count a validator's vote.
    Vote(Signed<Vote>),
    /// End an open proposal: by an operator a veto, by the proposer a withdrawal.
    Veto(Signed<Veto>),
    /// Record an agent's observation.
    Observe(Signed<Observe>),
    /// Reserve the right to start a decision.
    Claim(Signed<Claim>),
    /// Record an executor's report.
    Report(Signed<Report>),
    /// Record an operators' override.
    Override(Signed<Override>),
    /// Record an operator's act.
    Act(Signed<Act>),
    /// Record an operators' pause, or its end.
    Pause(Signed<Pause>),
    /// Put the next charter into force.
    Amend(Signed<Charter>),
    /// Coordinators' refusals to certify a decision.
    Refuse(Vec<Signed<Refusal>>),
    /// Re-issue a silent decision to the same executors under the next token.
    Continue {
        /// The guarded cluster.
        cluster: ClusterId,
        /// The decision that holds its slot.
        number: DecisionNumber,
    },
    /// Record the highest version that a coordinator supports.
    Support {
        /// The coordinator's id.
        coordinator: u64,
        /// The highest version it can apply.
        version: MachineVersion,
    },
    /// Advance log time.
    Tick,
    /// Cancel a certified decision that no executor has claimed (rules version 2). Only the leader
    /// proposes it.
    Cancel {
        /// The guarded cluster.
        cluster: ClusterId,
        /// The decision that holds its slot.
        number: DecisionNumber,
    },
    /// Record an executor's preflight of an open proposal. Version 2 only.
    Preflight(Signed<Preflight>),
    /// Record the last known position of a member whose agent no longer renews it. Version 2 only.
    Position(Signed<Position>),
    /// Change the outbox or the drafts. Version 2 only.
    Notify(Notify),
}

/// An error from decoding a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum CommandError {
    /// The leading format byte is unknown.
    #[error("the command has format {have}, this replica reads {want}")]
    Format {
        /// The byte found.
        have: u8,
        /// The byte this crate writes.
        want: u8,
    },
    #[error("the command is empty")]
    Empty,
    /// The bytes do not parse, or are not the canonical encoding.
    #[error("the command is not canonical: {why}")]
    NotCanonical { why: String },
    /// The command needs a newer rules version. The replica must stop.
    #[error(
        "the command needs rules version {have}, but this coordinator supports up to {supported}; \
         upgrade it"
    )]
    TooNew {
        /// The command's version.
        have: MachineVersion,
        supported: MachineVersion,
    },
}

/// The first byte of every encoded command.
const FORMAT: u8 = 1;

impl Command {
    /// Creates a command of the first version without a request, for the leader's own use.
    #[must_use]
    pub fn internal(time: LogTime, body: Body) -> Self {
        Self { version: MachineVersion::FIRST, time, request: None, body }
    }

    /// Encodes the command for a Raft entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        #[expect(clippy::expect_used, reason = "writing into memory cannot fail")]
        borsh::to_writer(&mut bytes, self).expect("a vector takes every byte");
        bytes
    }

    /// Decodes a Raft entry.
    ///
    /// # Errors
    /// The format is unknown, the bytes are not canonical, or the version is above
    /// [`MachineVersion::SUPPORTED`]. In the last case this replica must stop.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        let (&format, rest) = bytes.split_first().ok_or(CommandError::Empty)?;
        if format != FORMAT {
            return Err(CommandError::Format { have: format, want: FORMAT });
        }
        // The version comes first, so that a newer layout can be told from garbage.
        if let Some(&version) = rest.first_chunk::<4>() {
            let have = MachineVersion(u32::from_le_bytes(version));
            if have > MachineVersion::SUPPORTED {
                return Err(CommandError::TooNew { have, supported: MachineVersion::SUPPORTED });
            }
        }
        let command: Self = borsh::from_slice(rest)
            .map_err(|error| CommandError::NotCanonical { why: error.to_string() })?;
        // Most entries are votes, whose parsers accept only the canonical form anyway.
        if !matches!(command.body, Body::Vote(_)) && command.encode() != bytes {
            return Err(CommandError::NotCanonical {
                why: "it re-encodes to different bytes".into(),
            });
        }
        Ok(command)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tick() -> Command {
        Command::internal(LogTime::new(1_790_000_000_000).unwrap(), Body::Tick)
    }

    /// Frozen: an entry of every released version must decode for ever.
    #[test]
    fn the_bytes_of_an_entry_are_frozen() {
        let mut bytes = vec![1, 1, 0, 0, 0];
        bytes.extend_from_slice(&1_790_000_000_000_u64.to_le_bytes());
        bytes.extend_from_slice(&[0, 14]);
        assert_eq!(tick().encode(), bytes);
        assert_eq!(Command::decode(&bytes), Ok(tick()));
    }

    #[test]
    fn a_newer_entry_stops_the_replica_before_anything_else_is_read() {
        let mut bytes = tick().encode();
        bytes[1..5].copy_from_slice(&(MachineVersion::SUPPORTED.0 + 1).to_le_bytes());
        bytes.truncate(6);
        let refused = Command::decode(&bytes);
        assert!(matches!(refused, Err(CommandError::TooNew { .. })), "{refused:?}");
        assert_eq!(Command::decode(&[]), Err(CommandError::Empty));
        assert_eq!(Command::decode(&[9]), Err(CommandError::Format { have: 9, want: 1 }));
        let mut long = tick().encode();
        long.push(0);
        assert!(matches!(Command::decode(&long), Err(CommandError::NotCanonical { .. })));
    }

    proptest! {
        #[test]
        fn the_command_decoder_never_panics_on_arbitrary_bytes(
            mut bytes in prop::collection::vec(any::<u8>(), 0..300),
        ) {
            if let Some(format) = bytes.first_mut() {
                *format = 1;
            }
            if let Ok(command) = Command::decode(&bytes) {
                prop_assert_eq!(command.encode(), bytes);
            }
        }
    }
}
