//! The stored form of a [`History`], inside snapshots, journals and gate files.
//!
//! Version 1 is the fields in order. Version 2 puts [`History::V2_MARKER`] before them and
//! [`V2`] after them. The charter in force selects the version, so the bytes and the hash of a log
//! under version 1 never change.

use std::io::{Read, Result, Write};

use borsh::{BorshDeserialize, BorshSerialize};

use super::History;
use super::v2::V2;
use crate::number::invalid_data;

impl History {
    /// The first bytes of a stored history of version 2.
    ///
    /// Version 1 begins with the tree size, and no tree size has the highest bit set.
    pub const V2_MARKER: [u8; 8] = *b"hist/v2\xff";
}

macro_rules! stored_fields {
    ($($field:ident),+) => {
        impl BorshSerialize for History {
            fn serialize<W: Write>(&self, writer: &mut W) -> Result<()> {
                let Self { $($field,)+ v2 } = self;
                let is_v2 = self.charter.is_v2();
                debug_assert!(is_v2 || *v2 == V2::default(), "version 1 cannot store {v2:?}");
                if is_v2 {
                    writer.write_all(&Self::V2_MARKER)?;
                }
                $($field.serialize(writer)?;)+
                if is_v2 { v2.serialize(writer) } else { Ok(()) }
            }
        }

        impl BorshDeserialize for History {
            fn deserialize_reader<R: Read>(reader: &mut R) -> Result<Self> {
                let first = <[u8; 8]>::deserialize_reader(reader)?;
                let is_v2 = first == Self::V2_MARKER;
                let unread: &[u8] = if is_v2 { &[] } else { &first };
                let reader = &mut unread.chain(reader);
                let history = Self {
                    $($field: BorshDeserialize::deserialize_reader(reader)?,)+
                    v2: if is_v2 { V2::deserialize_reader(reader)? } else { V2::default() },
                };
                if history.charter.is_v2() != is_v2 {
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
