//! A leaf together with its bytes.

use std::ops::Deref;

use super::{Leaf, LeafError, parts};
use crate::merkle::{Hash, leaf_hash};

/// A leaf with the canonical bytes that the log hashes: made once, checked once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CanonicalLeaf {
    leaf: Leaf,
    bytes: Vec<u8>,
    /// The log entries of a charter that is too long for one.
    parts: Option<Vec<Vec<u8>>>,
}

impl CanonicalLeaf {
    /// A leaf built by hand, as it reads back. It must parse, or it would poison the log for everybody else.
    ///
    /// # Errors
    /// It holds what its text cannot say.
    pub fn of(leaf: &Leaf) -> Result<Self, LeafError> {
        Self::parse(&leaf.to_bytes())
    }

    /// Reads bytes; any other spelling is refused.
    ///
    /// # Errors
    /// The first thing that is not of the grammar.
    pub fn parse(bytes: &[u8]) -> Result<Self, LeafError> {
        let leaf = Leaf::parse(bytes)?;
        Ok(Self { parts: parts::split(&leaf, bytes), leaf, bytes: bytes.to_vec() })
    }

    /// Lists its log entries: its bytes, or the [parts](super::CharterPart) of a long charter.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &[u8]> + ExactSizeIterator {
        self.parts.as_deref().unwrap_or(std::slice::from_ref(&self.bytes)).iter().map(Vec::as_slice)
    }

    /// Returns the hash of its last entry.
    pub(crate) fn last_hash(&self) -> Hash {
        leaf_hash(self.entries().next_back().unwrap_or_default())
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Only the leaf.
    pub fn into_leaf(self) -> Leaf {
        self.leaf
    }

    /// Only the bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl Deref for CanonicalLeaf {
    type Target = Leaf;

    fn deref(&self) -> &Leaf {
        &self.leaf
    }
}
