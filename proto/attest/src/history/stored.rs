//! The stored form of a [`History`], inside snapshots, journals and gate files.
//!
//! Version 1 is the fields in order. Version 2 puts [`History::V2_MARKER`] before them and
//! [`V2`] after them. Version 3 has a marker of its own, and adds [`V3`] at the end. Later versions
//! differ from it only in the marker. The charter in force selects the version, so the bytes and
//! the hash of a log under an older one never change.

use std::io::{Read, Result, Write};

use borsh::{BorshDeserialize, BorshSerialize};

use super::v3::V3;
use super::{History, V2};
use crate::charter::Version;
use crate::number::invalid_data;

const V3_MARKER: [u8; 8] = *b"hist/v3\xff";
const V4_MARKER: [u8; 8] = *b"hist/v4\xff";
const V5_MARKER: [u8; 8] = *b"hist/v5\xff";

impl History {
    /// The first bytes of a stored history of version 2.
    ///
    /// Version 1 begins with the tree size, and no tree size has the highest bit set.
    pub const V2_MARKER: [u8; 8] = *b"hist/v2\xff";

    /// Returns the version of the layout of a stored history, without decoding it.
    #[must_use]
    pub fn stored_version(bytes: &[u8]) -> Version {
        match bytes.first_chunk() {
            Some(&V5_MARKER) => Version::V5,
            Some(&V4_MARKER) => Version::V4,
            Some(&V3_MARKER) => Version::V3,
            Some(&Self::V2_MARKER) => Version::V2,
            Some(_) | None => Version::V1,
        }
    }
}

macro_rules! stored_fields {
    ($($field:ident),+) => {
        impl BorshSerialize for History {
            fn serialize<W: Write>(&self, writer: &mut W) -> Result<()> {
                let Self { $($field,)+ v2, v3 } = self;
                let version = self.charter.version();
                let (is_v2, is_v3) = (version >= Version::V2, version >= Version::V3);
                debug_assert!(is_v2 || *v2 == V2::default(), "version 1 cannot store {v2:?}");
                debug_assert!(is_v3 || *v3 == V3::default(), "version {version} cannot store {v3:?}");
                match version {
                    Version::V1 => {}
                    Version::V2 => writer.write_all(&Self::V2_MARKER)?,
                    Version::V3 => writer.write_all(&V3_MARKER)?,
                    Version::V4 => writer.write_all(&V4_MARKER)?,
                    Version::V5 => writer.write_all(&V5_MARKER)?,
                }
                $($field.serialize(writer)?;)+
                if is_v2 {
                    v2.serialize(writer)?;
                }
                if is_v3 { v3.serialize(writer) } else { Ok(()) }
            }
        }

        impl BorshDeserialize for History {
            fn deserialize_reader<R: Read>(reader: &mut R) -> Result<Self> {
                Self::read_stored(reader)
            }
        }

        impl History {
            /// Not generic, or each crate that reads a history would compile the code for all its maps.
            fn read_stored(mut reader: &mut dyn Read) -> Result<Self> {
                let first = <[u8; 8]>::deserialize_reader(&mut reader)?;
                let version = Self::stored_version(&first);
                let (is_v2, is_v3) = (version >= Version::V2, version >= Version::V3);
                let unread: &[u8] = if is_v2 { &[] } else { &first };
                let reader = &mut unread.chain(reader);
                let history = Self {
                    $($field: BorshDeserialize::deserialize_reader(reader)?,)+
                    v2: if is_v2 { V2::deserialize_reader(reader)? } else { V2::default() },
                    v3: if is_v3 { V3::deserialize_reader(reader)? } else { V3::default() },
                };
                if history.charter.version() != version {
                    return Err(invalid_data("the history's version differs from its charter's"));
                }
                Ok(history)
            }
        }
    };
}

stored_fields!(
    frontier,
    charter,
    charter_id,
    previous,
    time,
    clusters,
    ended,
    equivocators,
    overrides,
    questions,
    texts,
    pauses,
    last,
    incidents,
    outdated,
    incarnation
);
