//! A collection that is stored after the pinned history: its header and its borsh form, or nothing while it
//! is empty.

use std::io;

use borsh::{BorshDeserialize, BorshSerialize};

/// Appends `items` to `bytes`, if there are any.
pub(super) fn write(
    bytes: &mut Vec<u8>,
    header: &[u8],
    items: impl IntoIterator + BorshSerialize + Copy,
) -> io::Result<()> {
    if items.into_iter().next().is_none() {
        return Ok(());
    }
    bytes.extend(header);
    borsh::to_writer(bytes, &items)
}

/// Reads what [`write()`] appended, if anything, and advances `bytes`.
pub(super) fn read<T: BorshDeserialize + Default>(
    bytes: &mut &[u8],
    header: &[u8],
) -> io::Result<T> {
    let Some(rest) = bytes.strip_prefix(header) else { return Ok(T::default()) };
    *bytes = rest;
    T::deserialize(bytes)
}
