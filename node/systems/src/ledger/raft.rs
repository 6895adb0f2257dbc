//! Makes a node of version A2 its cluster's only voter, through the calls of its Raft peers.
//!
//! The Ledger ignores `--single` once it has stored a vote, and changes its members only with a quorum.
//! But a Raft node adopts a membership as soon as it is in its log. So one is appended, as if by the leader
//! of a later term. The node then elects itself, and commits its whole log, including the entries that it
//! had not yet seen committed.
//!
//! * Nothing is removed from the log: the entry follows the last one that the node itself has just named.
//!   An entry that a former leader adds in between is replaced, but no majority can have acknowledged it.
//! * The node drops an entry that it cannot decode, and still reports success. So only its member list
//!   shows the change.

use std::time::Duration;

use prost::encoding::encode_varint;
use quorate_proto::foreign::ledger::{RaftAppendEntriesRequest, RaftVote};

use super::client::Client;

/// The terms that are left out, because a node without a quorum begins one every few hundred milliseconds.
const TERMS_AHEAD: u64 = 100;
/// The position of `Membership` among the variants of openraft's `EntryPayload`.
const MEMBERSHIP: u64 = 2;

/// Encodes an entry of openraft 0.9 in postcard, as the Ledger stores it.
fn sole_voter_entry(term: u64, index: u64, id: u64, address: &str) -> Vec<u8> {
    let log_id = [term, index];
    // One set with one voter, and one node with its address.
    let membership = [MEMBERSHIP, 1, 1, id, 1, id, address.len() as u64];
    let mut entry = Vec::new();
    for number in log_id.into_iter().chain(membership) {
        encode_varint(number, &mut entry);
    }
    entry.extend(address.as_bytes());
    entry
}

impl Client {
    /// Appends a membership in which this node, with its `id` and `address`, is the only member.
    pub(super) async fn append_sole_voter(
        &self,
        id: u64,
        address: &str,
        deadline: Duration,
    ) -> Result<(), String> {
        let log = self.losing_vote(deadline).await.map_err(|why| format!("Vote: {why}"))?;
        let (vote, last) = log.vote.zip(log.last_log_id).ok_or("the node has no log")?;
        let term = vote.term.saturating_add(TERMS_AHEAD);
        let request = RaftAppendEntriesRequest {
            // No node has the id 0.
            vote: Some(RaftVote { term, node_id: 0, committed: true }),
            prev_log_id: Some(last),
            entries: vec![sole_voter_entry(term, last.index.saturating_add(1), id, address)],
        };
        let answer = self.append(request, deadline).await;
        let answer = answer.map_err(|why| format!("AppendEntries: {why}"))?;
        answer.success.ok_or_else(|| "the node has refused the entry".to_owned())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_entry_is_a_log_id_and_a_membership_in_variable_length_numbers() {
        let entry = super::sole_voter_entry(300, 7, 128, "a:1");
        assert_eq!(entry, [0xac, 2, 7, 2, 1, 1, 0x80, 1, 1, 0x80, 1, 3, b'a', b':', b'1']);
    }
}
