//! Messages between coordinators. Each is validated before openraft sees it.

use openraft::raft::linearizable_read;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;

use super::{APPEND_ENTRIES_MAX, CodecError, Kind, Reader, Record, Writer};
use crate::types::{Entry, LogId, TypeConfig, Vote};

const OK: u8 = 0;
const CONFLICT: u8 = 1;
const HIGHER_VOTE: u8 = 2;
const VOTE_CHANGED: u8 = 1;
const NOT_FLUSHED: u8 = 2;

impl Record for AppendEntriesRequest<TypeConfig> {
    const KIND: Kind = Kind::AppendEntries;

    fn write(&self, to: &mut Writer) {
        self.vote.write(to);
        to.option(self.prev_log_id.as_ref(), LogId::write);
        to.count(self.entries.len());
        for entry in &self.entries {
            entry.write(to);
        }
        to.option(self.leader_commit.as_ref(), LogId::write);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        let vote = Vote::read(from)?;
        let prev_log_id = from.option("previous log id", LogId::read)?;
        let count = from.count("entries", APPEND_ENTRIES_MAX)?;
        let mut entries = Vec::with_capacity(count);
        for _ in 0..count {
            entries.push(Entry::read(from)?);
        }
        let leader_commit = from.option("commit", LogId::read)?;
        let request = Self { vote, prev_log_id, entries, leader_commit };
        check_append(&request)?;
        Ok(request)
    }
}

/// Checks the preconditions of an AppendEntries, on whose violation openraft panics.
fn check_append(request: &AppendEntriesRequest<TypeConfig>) -> Result<(), CodecError> {
    let inconsistent = |field, reason| Err(CodecError::Inconsistent { field, reason });
    if !request.vote.is_committed() {
        return inconsistent("vote", "only an elected leader appends");
    }
    let term = request.vote.leader_id().term();
    let mut last: Option<LogId> = request.prev_log_id;
    for Entry { log_id, .. } in &request.entries {
        // The very first entry of a log has index 0 and nothing before it.
        let next = last.map_or(0, |id| id.index + 1);
        if log_id.index != next {
            return inconsistent("entries", "indexes follow each other without a gap");
        }
        if last.is_some_and(|id| id.leader_id.term > log_id.leader_id.term) {
            return inconsistent("entries", "terms never fall");
        }
        last = Some(*log_id);
    }
    if last.is_some_and(|id| id.leader_id.term > term) {
        return inconsistent("entries", "no entry is newer than the leader's term");
    }
    if request.leader_commit.is_some_and(|id| id.leader_id.term > term) {
        return inconsistent("commit", "no committed entry is newer than the leader's term");
    }
    Ok(())
}

/// The answer to one AppendEntries of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamAppendAnswer(pub StreamAppendResult<TypeConfig>);

impl Record for StreamAppendAnswer {
    const KIND: Kind = Kind::StreamAppendAnswer;

    fn write(&self, to: &mut Writer) {
        match &self.0 {
            Ok(matching) => {
                to.u8(OK);
                to.option(matching.as_ref(), LogId::write);
            }
            Err(StreamAppendError::Conflict(at)) => {
                to.u8(CONFLICT);
                at.write(to);
            }
            Err(StreamAppendError::HigherVote(vote)) => {
                to.u8(HIGHER_VOTE);
                vote.write(to);
            }
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(Self(match from.u8("append answer")? {
            OK => Ok(from.option("matching log id", LogId::read)?),
            CONFLICT => Err(StreamAppendError::Conflict(LogId::read(from)?)),
            HIGHER_VOTE => Err(StreamAppendError::HigherVote(Vote::read(from)?)),
            found => return Err(CodecError::Tag { field: "append answer", found }),
        }))
    }
}

impl Record for VoteRequest<TypeConfig> {
    const KIND: Kind = Kind::VoteRequest;

    fn write(&self, to: &mut Writer) {
        self.vote.write(to);
        to.option(self.last_log_id.as_ref(), LogId::write);
        to.u8(u8::from(self.leadership_transfer_from.is_some()));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        let vote = Vote::read(from)?;
        if vote.is_committed() {
            return Err(CodecError::Inconsistent {
                field: "vote",
                reason: "a candidate is not elected yet",
            });
        }
        let last_log_id = from.option("last log id", LogId::read)?;
        // The wire has only a flag. The candidate's own vote stands for it, and overrides no lease
        // because it is not committed. The receiver replaces it by the announcing leader's vote.
        let leadership_transfer_from = from.flag("leadership transfer")?.then_some(vote);
        Ok(Self { vote, last_log_id, leadership_transfer_from })
    }
}

impl Record for VoteResponse<TypeConfig> {
    const KIND: Kind = Kind::VoteResponse;

    fn write(&self, to: &mut Writer) {
        self.vote.write(to);
        to.u8(u8::from(self.vote_granted));
        to.option(self.last_log_id.as_ref(), LogId::write);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        let vote = Vote::read(from)?;
        let vote_granted = from.flag("vote granted")?;
        let last_log_id = from.option("last log id", LogId::read)?;
        Ok(Self { vote, vote_granted, last_log_id })
    }
}

impl Record for TransferLeaderRequest<TypeConfig> {
    const KIND: Kind = Kind::TransferLeader;

    fn write(&self, to: &mut Writer) {
        self.from_leader().write(to);
        to.u64(*self.to_node_id());
        to.option(self.last_log_id(), LogId::write);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        let leader = Vote::read(from)?;
        let target = from.number("target node")?;
        let last_log_id = from.option("last log id", LogId::read)?;
        Ok(Self::new(leader, target, last_log_id))
    }
}

/// The response to a leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransferLeaderAnswer(pub TransferLeaderResponse<TypeConfig>);

impl Record for TransferLeaderAnswer {
    const KIND: Kind = Kind::TransferLeaderResponse;

    fn write(&self, to: &mut Writer) {
        match &self.0 {
            Ok(()) => to.u8(OK),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                to.u8(VOTE_CHANGED);
                expected.write(to);
                actual.write(to);
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                to.u8(NOT_FLUSHED);
                to.option(expected.as_ref(), LogId::write);
                to.option(actual.as_ref(), LogId::write);
            }
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(Self(match from.u8("transfer answer")? {
            OK => Ok(()),
            VOTE_CHANGED => {
                let expected = Vote::read(from)?;
                let actual = Vote::read(from)?;
                Err(TransferLeaderError::VoteChanged { expected, actual })
            }
            NOT_FLUSHED => {
                let expected = from.option("expected log id", LogId::read)?;
                let actual = from.option("actual log id", LogId::read)?;
                Err(TransferLeaderError::LogNotFlushed { expected, actual })
            }
            found => return Err(CodecError::Tag { field: "transfer answer", found }),
        }))
    }
}

impl Record for SnapshotResponse<TypeConfig> {
    const KIND: Kind = Kind::SnapshotResponse;

    fn write(&self, to: &mut Writer) {
        self.vote.write(to);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        Vote::read(from).map(Self::new)
    }
}

/// The log id a linearizable read has to wait for, as the leader's quorum confirmed it.
pub type ReadLogId = linearizable_read::ReadLogId<TypeConfig>;

impl Record for ReadLogId {
    const KIND: Kind = Kind::ReadLogId;

    fn write(&self, to: &mut Writer) {
        self.log_id().write(to);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError> {
        LogId::read(from).map(ReadLogId::from_log_id)
    }
}
