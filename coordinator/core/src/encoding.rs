//! Borsh encoding and digests, also of structs that have more fields under later rules versions.

use std::collections::BTreeMap;
use std::io;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::Digest;
use quorate_attest::shared::Shared;

/// SHA-256 of a value's bytes.
pub(crate) fn digest(value: &impl BorshSerialize) -> Digest {
    let mut bytes = Vec::new();
    encode(value, &mut bytes);
    Digest::of(&bytes)
}

pub(crate) fn encode(value: &impl BorshSerialize, bytes: &mut Vec<u8>) {
    #[expect(clippy::expect_used, reason = "a vector takes every byte, and our maps are bounded")]
    borsh::to_writer(bytes, value).expect("writing into memory cannot fail");
}

/// Reads a map as borsh does. borsh's own code calls `collect`, which compiles a sort for each type of map.
pub(crate) fn read_map<K: BorshDeserialize + Ord, V: BorshDeserialize>(
    reader: &mut impl io::Read,
) -> io::Result<BTreeMap<K, V>> {
    let mut map = BTreeMap::new();
    for _ in 0..u32::deserialize_reader(reader)? {
        map.insert(K::deserialize_reader(reader)?, V::deserialize_reader(reader)?);
    }
    Ok(map)
}

pub(crate) fn read_shared_map<K: BorshDeserialize + Ord, V: BorshDeserialize>(
    reader: &mut impl io::Read,
) -> io::Result<Shared<BTreeMap<K, V>>> {
    read_map(reader).map(Shared::new)
}

/// Implements borsh for a struct whose last fields are each stored only if their condition holds.
///
/// The conditions must depend on the fields in braces alone. The bytes under an older version then
/// never change, and nor do the snapshots and hashes of older logs.
macro_rules! versioned_borsh {
    ($name:ident { $($field:ident),+ } $($newer:ident if $applies:ident),+) => {
        impl borsh::BorshSerialize for $name {
            fn serialize<W: std::io::Write>(&self, writer: &mut W) -> std::io::Result<()> {
                let Self { $($field,)+ $($newer,)+ } = self;
                $(borsh::BorshSerialize::serialize($field, writer)?;)+
                $(if self.$applies() {
                    borsh::BorshSerialize::serialize($newer, writer)?;
                } else {
                    debug_assert_eq!(*$newer, Default::default(), "this version cannot store it");
                })+
                Ok(())
            }
        }

        impl borsh::BorshDeserialize for $name {
            fn deserialize_reader<R: std::io::Read>(reader: &mut R) -> std::io::Result<Self> {
                let mut value = Self {
                    $($field: borsh::BorshDeserialize::deserialize_reader(reader)?,)+
                    $($newer: Default::default(),)+
                };
                $(if value.$applies() {
                    value.$newer = borsh::BorshDeserialize::deserialize_reader(reader)?;
                })+
                Ok(value)
            }
        }
    };
}

pub(crate) use versioned_borsh;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_is_read_as_borsh_reads_it_even_if_unsorted_repeated_or_truncated() {
        let bytes = borsh::to_vec(&vec![(2_u8, 20_u64), (1, 10), (2, 21)]).unwrap();
        for length in 0..=bytes.len() {
            let expected = BTreeMap::<u8, u64>::deserialize_reader(&mut &bytes[..length]).ok();
            assert_eq!(expected.is_some(), length == bytes.len());
            assert_eq!(read_map(&mut &bytes[..length]).ok(), expected);
        }
    }
}
