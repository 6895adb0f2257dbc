//! The format of `tests/replay/rules-N`: scenarios, with what a released program made of each command.

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::Digest;
use quorate_core::{Applied, Machine};

/// The scenarios of one rules version, each under the name of its golden script.
pub(crate) type Corpus = Vec<(String, Vec<Entry>)>;

/// An entry of the Raft log, and its results.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct Entry {
    pub(crate) command: Vec<u8>,
    pub(crate) is_accepted: bool,
    pub(crate) leaves: Vec<String>,
    pub(crate) state_hash: Digest,
}

impl Entry {
    /// Records what `command` did to `machine`.
    pub(crate) fn of(command: Vec<u8>, applied: &Applied, machine: &Machine) -> Self {
        let text = |(_, bytes): (_, &[u8])| String::from_utf8(bytes.to_vec()).expect("text");
        Self {
            command,
            is_accepted: applied.outcome.is_ok(),
            leaves: applied.leaves().map(text).collect(),
            state_hash: machine.state_hash(),
        }
    }
}

pub(crate) fn encode(corpus: &Corpus) -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(&borsh::to_vec(corpus).expect("it is encoded"))
}

pub(crate) fn decode(bytes: &[u8]) -> Corpus {
    let bytes = lz4_flex::block::decompress_size_prepended(bytes).expect("LZ4");
    borsh::from_slice(&bytes).expect("a corpus")
}
