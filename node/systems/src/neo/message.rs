//! dBFT messages, and the extensible payloads that carry them.

use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};
use sha2::{Digest as _, Sha256};

/// A hash in the byte order of the wire, which the RPC reverses.
pub(super) type Hash = [u8; 32];
/// A validator's compressed public key.
pub(super) type Key = [u8; 33];

/// The category of consensus payloads.
const CATEGORY: &[u8] = b"dBFT";
const PREPARE_REQUEST: u8 = 0x20;
const PREPARE_RESPONSE: u8 = 0x21;
const COMMIT: u8 = 0x30;
const RECOVERY: u8 = 0x41;
/// The type, block, validator and view with which every message begins.
const HEAD_BYTES: usize = 7;
const SIGNATURE_BYTES: usize = 64;

/// An extensible payload of the category `dBFT` with a single-signature witness.
#[derive(Debug)]
pub(super) struct Payload<'a> {
    /// Everything before the witness.
    unsigned: &'a [u8],
    data: &'a [u8],
    signature: &'a [u8],
    pub(super) key: Key,
}

#[derive(Debug)]
pub(super) struct Message<'a> {
    /// The height of the block that is being made.
    pub(super) block: u64,
    /// The index that the sender claims.
    pub(super) validator: usize,
    pub(super) view: u8,
    pub(super) body: Body<'a>,
}

#[derive(Debug)]
pub(super) enum Body<'a> {
    /// A `PrepareRequest`.
    Proposal(Proposal),
    /// A `PrepareResponse`, with the hash of the proposal's payload.
    Response(Hash),
    /// The signature of a block.
    Commit(&'a [u8]),
    /// A `RecoveryMessage` that holds a proposal, and whether it holds its sender's Commit too.
    Recovery {
        proposal: Proposal,
        has_own_commit: bool,
    },
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Proposal {
    pub(super) id: ProposalId,
    pub(super) transactions: Vec<Hash>,
}

/// The fields that tell two proposals of one view apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProposalId {
    /// The block's time, in milliseconds since 1970.
    pub(super) time_ms: u64,
    pub(super) nonce: u64,
}

impl<'a> Payload<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let category = reader.sized()?;
        // The first and last valid block, and the sender's script hash.
        reader.take(4 + 4 + 20)?;
        let data = reader.sized()?;
        let unsigned = bytes.get(..bytes.len() - reader.0.len())?;
        let [witnesses] = reader.array::<1>()?;
        // Both scripts begin with PUSHDATA1 and a length.
        let signature = reader.sized()?.strip_prefix(&[0x0c, 64])?;
        let key = *reader.sized()?.strip_prefix(&[0x0c, 33])?.first_chunk::<33>()?;
        let is_whole = category == CATEGORY && witnesses == 1 && reader.0.is_empty();
        is_whole.then_some(Self { unsigned, data, signature, key })
    }

    pub(super) fn hash(&self) -> Hash {
        Sha256::digest(self.unsigned).into()
    }

    /// Verifies that the witness's key signed it for the network `magic`.
    pub(super) fn is_signed(&self, magic: u32) -> bool {
        let Ok(key) = VerifyingKey::from_sec1_bytes(&self.key) else { return false };
        let signed = [magic.to_le_bytes().as_slice(), self.hash().as_slice()].concat();
        let signature = Signature::from_slice(self.signature);
        #[expect(clippy::disallowed_methods, reason = "the rule is about Ed25519; this is ECDSA")]
        let verified = signature.and_then(|signature| key.verify(&signed, &signature));
        verified.is_ok()
    }

    pub(super) fn message(&self) -> Option<Message<'a>> {
        let mut reader = Reader(self.data);
        let [kind] = reader.array::<1>()?;
        let block = u64::from(u32::from_le_bytes(reader.array()?));
        let [validator, view] = reader.array::<2>()?;
        let body = match kind {
            PREPARE_REQUEST => Body::Proposal(reader.proposal()?),
            PREPARE_RESPONSE => Body::Response(reader.array()?),
            COMMIT => Body::Commit(Some(reader.0).filter(|it| it.len() == SIGNATURE_BYTES)?),
            // A chain with `StateRootInHeader` has a root after the proposal, and does not say so.
            RECOVERY => [0, size_of::<Hash>()]
                .into_iter()
                .find_map(|root| Reader(reader.0).recovery(root, [view, validator]))
                .unwrap_or(Body::Other),
            _ => Body::Other,
        };
        Some(Message { block, validator: usize::from(validator), view, body })
    }
}

/// Returns the hashes that an `Inv` announces, if they are of this `kind`.
pub(super) fn inventory(body: &[u8], kind: u8) -> Option<Vec<Hash>> {
    Reader(body.strip_prefix(&[kind])?).hashes()
}

/// Encodes a length.
pub(super) fn length(count: usize) -> Vec<u8> {
    let bytes = count.to_le_bytes();
    match count {
        0..0xfd => bytes[..1].to_vec(),
        0xfd..=0xffff => [[0xfd].as_slice(), &bytes[..2]].concat(),
        _ => [[0xfe].as_slice(), &bytes[..4]].concat(),
    }
}

/// The unread rest of Neo's binary encoding.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    /// Reads a length. One of four or eight bytes exceeds the size limit.
    fn length(&mut self) -> Option<usize> {
        match self.array::<1>()? {
            [0xfd] => Some(usize::from(u16::from_le_bytes(self.array()?))),
            [0xfe | 0xff] => None,
            [short] => Some(usize::from(short)),
        }
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    fn hashes(&mut self) -> Option<Vec<Hash>> {
        (0..self.length()?).map(|_| self.array::<32>()).collect()
    }

    fn proposal(&mut self) -> Option<Proposal> {
        // The version and the previous block's hash.
        self.take(4 + 32)?;
        let time_ms = u64::from_le_bytes(self.array()?);
        let nonce = u64::from_le_bytes(self.array()?);
        Some(Proposal { id: ProposalId { time_ms, nonce }, transactions: self.hashes()? })
    }

    /// Reads a list whose entries have `fixed` bytes and a script, and returns those bytes.
    fn signed_entries(&mut self, fixed: usize) -> Option<Vec<&'a [u8]>> {
        let mut entries = Vec::new();
        for _ in 0..self.length()? {
            entries.push(self.take(fixed)?);
            self.sized()?;
        }
        Some(entries)
    }

    /// Reads a `RecoveryMessage` that has a proposal. `own` is its view and its sender.
    fn recovery(mut self, root_bytes: usize, own: [u8; 2]) -> Option<Body<'a>> {
        // The requests for a view change: a validator, a view and a time.
        self.signed_entries(1 + 1 + 8)?;
        let [1] = self.array::<1>()? else { return None };
        self.take(HEAD_BYTES)?;
        let proposal = self.proposal()?;
        self.take(root_bytes)?;
        // The preparations: a validator.
        self.signed_entries(1)?;
        let commits = self.signed_entries(own.len() + SIGNATURE_BYTES)?;
        let has_own_commit = commits.iter().any(|commit| commit.starts_with(&own));
        self.0.is_empty().then_some(Body::Recovery { proposal, has_own_commit })
    }
}

#[cfg(test)]
mod tests {
    use super::super::traffic::tests::recorded;
    use super::*;

    #[test]
    fn a_real_recovery_message_shows_its_proposal_and_its_senders_commit() {
        let bytes = recorded("recovery");
        let payload = Payload::parse(&bytes).unwrap();
        assert!(payload.is_signed(770_001) && !payload.is_signed(770_002));
        let message = payload.message().unwrap();
        assert_eq!((message.block, message.validator, message.view), (14, 5, 0));
        let Body::Recovery { proposal, has_own_commit: true } = &message.body else {
            panic!("{message:?}")
        };
        assert_eq!(proposal.transactions.len(), 1);
    }

    #[test]
    fn damaged_payloads_are_read_without_a_panic_and_cut_ones_are_refused() {
        let bytes = recorded("recovery");
        for at in 0..bytes.len() {
            assert!(Payload::parse(&bytes[..at]).is_none(), "{at}");
            for byte in [0, 0xfd, 0xff] {
                let mut damaged = bytes.clone();
                damaged[at] = byte;
                drop(Payload::parse(&damaged).and_then(|payload| payload.message()));
            }
        }
    }

    #[test]
    fn a_length_reads_back() {
        for count in [0, 0xfc, 0xfd, 0xffff] {
            assert_eq!(Reader(&length(count)).length(), Some(count));
        }
        assert_eq!(length(0x1_0000), [0xfe, 0, 0, 1, 0]);
    }
}
