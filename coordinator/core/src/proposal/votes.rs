//! The votes on one proposal. Readers share the state, so most votes copy the earlier ones; flat
//! vectors make that copy cheap.

use std::ops::Range;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::KeyName;
use quorate_attest::key::KeyId;
use quorate_attest::note::SignatureLine;
use quorate_attest::vote::VoteChoice;

/// The payload of a line that was verified.
const SIGNATURE_BYTES: usize = 64;

/// The vote of each key. Encoding and equality do not depend on the order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// Strictly ascending by name.
    said: Vec<(KeyName, VoteChoice)>,
    /// For each of these, its key id and its part of `payloads`.
    signatures: Vec<(KeyId, Range<usize>)>,
    payloads: Vec<u8>,
}

impl Votes {
    /// Returns every key's verdict, ascending by name.
    pub(crate) fn said(&self) -> &[(KeyName, VoteChoice)] {
        &self.said
    }

    /// Returns the keys that voted `verdict`, ascending.
    pub(crate) fn voters(&self, verdict: VoteChoice) -> impl Iterator<Item = &KeyName> {
        self.said.iter().filter(move |(_, said)| *said == verdict).map(|(name, _)| name)
    }

    pub(crate) fn of(&self, name: &KeyName) -> Option<(VoteChoice, SignatureLine)> {
        let entry = self.entries().nth(self.find(name).ok()?)?;
        Some((entry.1, line(entry)))
    }

    pub(crate) fn lines(&self, verdict: VoteChoice) -> Vec<SignatureLine> {
        self.entries().filter(|(_, said, ..)| *said == verdict).map(line).collect()
    }

    /// Counts a key, unless it has voted.
    pub(crate) fn insert(&mut self, name: KeyName, verdict: VoteChoice, id: KeyId, payload: &[u8]) {
        let Err(at) = self.find(&name) else { return };
        let start = self.payloads.len();
        self.payloads.extend_from_slice(payload);
        self.signatures.insert(at, (id, start..self.payloads.len()));
        self.said.insert(at, (name, verdict));
    }

    /// Removes a key's vote. Its payload stays, unused; this happens once per key at most.
    pub(crate) fn remove(&mut self, name: &KeyName) {
        if let Ok(at) = self.find(name) {
            self.said.remove(at);
            self.signatures.remove(at);
        }
    }

    fn find(&self, name: &KeyName) -> Result<usize, usize> {
        self.said.binary_search_by(|(voter, _)| voter.cmp(name))
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.said.iter().zip(&self.signatures).map(|((name, verdict), (id, part))| {
            (name, *verdict, id.to_bytes(), &self.payloads[part.clone()])
        })
    }
}

/// One vote as a snapshot has it: name, verdict, key id, payload.
type Entry<'a> = (&'a KeyName, VoteChoice, [u8; 4], &'a [u8]);

fn line((name, _, id, payload): Entry<'_>) -> SignatureLine {
    let (name, key_id) = (name.as_str().to_owned(), KeyId::from_bytes(id));
    SignatureLine { name, key_id, payload: payload.to_vec() }
}

/// Reserves room for one more vote, which is the usual reason for a clone.
impl Clone for Votes {
    fn clone(&self) -> Self {
        Self {
            said: with_room(&self.said, 1),
            signatures: with_room(&self.signatures, 1),
            payloads: with_room(&self.payloads, SIGNATURE_BYTES),
        }
    }
}

fn with_room<T: Clone>(items: &[T], room: usize) -> Vec<T> {
    let mut copy = Vec::with_capacity(items.len() + room);
    copy.extend_from_slice(items);
    copy
}

impl PartialEq for Votes {
    fn eq(&self, other: &Self) -> bool {
        self.entries().eq(other.entries())
    }
}

impl Eq for Votes {}

impl BorshSerialize for Votes {
    fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        self.entries().collect::<Vec<_>>().serialize(writer)
    }
}

impl BorshDeserialize for Votes {
    fn deserialize_reader<R: borsh::io::Read>(reader: &mut R) -> borsh::io::Result<Self> {
        let mut entries =
            Vec::<(KeyName, VoteChoice, [u8; 4], Vec<u8>)>::deserialize_reader(reader)?;
        // Hostile bytes must not have every entry inserted at the front.
        entries.sort_unstable();
        let mut votes = Self::default();
        for (name, verdict, id, payload) in entries {
            votes.insert(name, verdict, KeyId::from_bytes(id), &payload);
        }
        Ok(votes)
    }
}
