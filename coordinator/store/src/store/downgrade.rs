//! Refuses the files of a newer program without changing a byte of them.
//!
//! Opening a redb file for writing rewrites its header, and may repair or compact it. This check
//! therefore runs first, and only reads. It leaves every other fault to the opening that follows.

use std::fs::File;
use std::io::Read as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use quorate_core::{Machine, SnapshotError};
use redb::backends::InMemoryBackend;
use redb::{
    BackendError, Database, DatabaseError, ReadTransaction, ReadableDatabase, ReadableTable as _,
    StorageBackend as _,
};

use super::OpenError;
use crate::codec::{self, CodecError};
use crate::disk::{Disk, StoreFile};
use crate::fault::Fault;
use crate::table::log::LOG;
use crate::table::meta::{self, FORMAT, META};
use crate::table::snapshot::SNAPSHOT;
use crate::types::Entry;

/// The entries that are decoded, from the end of the log. Versions only rise, but the last entries
/// may be ones that carry no version.
const TAIL_ENTRIES: usize = 256;
/// The size of redb's cache, and of one read while a file is copied.
const BUFFER_BYTES: usize = 1 << 20;

/// Fails if a file has another format, or holds a snapshot or an entry of newer rules.
pub(super) fn refuse(disk: &Disk) -> Result<(), OpenError> {
    let Some(directory) = disk.directory() else { return Ok(()) };
    for file in StoreFile::ALL {
        // redb panics on some kinds of damage.
        let found = catch_unwind(AssertUnwindSafe(|| inspect(directory, file)));
        if let Ok(Some(refusal)) = found {
            return Err(refusal);
        }
    }
    Ok(())
}

fn inspect(directory: &Path, file: StoreFile) -> Option<OpenError> {
    let path = directory.join(file.file_name());
    let mut builder = Database::builder();
    builder.set_cache_size(BUFFER_BYTES);
    match builder.open_read_only(&path) {
        Ok(database) => newer(&database.begin_read().ok()?, file),
        // After a crash redb must repair the file first, so it gets a copy. The leaves are too large
        // for that; they have the same format as the other files.
        Err(DatabaseError::RepairAborted) if file != StoreFile::Leaves => {
            let database = builder.create_with_backend(copy(&path).ok()?).ok()?;
            newer(&database.begin_read().ok()?, file)
        }
        Err(_) => None,
    }
}

fn copy(path: &Path) -> Result<InMemoryBackend, BackendError> {
    let (mut file, copy) = (File::open(path)?, InMemoryBackend::new());
    copy.set_len(file.metadata()?.len())?;
    let (mut buffer, mut offset) = (vec![0; BUFFER_BYTES], 0);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(copy);
        }
        copy.write(offset, &buffer[..read])?;
        offset += read as u64;
    }
}

fn newer(transaction: &ReadTransaction, file: StoreFile) -> Option<OpenError> {
    let row = meta::get(&transaction.open_table(META).ok()?, file, meta::KEY_FORMAT).ok()??;
    let found = u32::from_be_bytes(row.try_into().ok()?);
    if found != FORMAT {
        return Some(OpenError::Format { file, found });
    }
    if file != StoreFile::Raft {
        return None;
    }
    newer_snapshot(transaction).or_else(|| newer_entry(transaction)).map(OpenError::Fault)
}

fn newer_snapshot(transaction: &ReadTransaction) -> Option<Fault> {
    let table = transaction.open_table(SNAPSHOT).ok()?;
    let row = table.get(0).ok()??;
    // The first byte is the format, which rises with the rules version.
    let refused = Machine::restore(row.value().get(..1)?).err()?;
    matches!(refused, SnapshotError::Format { have, want } if have > want).then(|| {
        let reason = format!("{refused}; start the version that wrote it");
        let source = CodecError::Part { part: "state", reason };
        Fault::Undecodable { file: StoreFile::Raft, row: "snapshot".to_owned(), source }
    })
}

fn newer_entry(transaction: &ReadTransaction) -> Option<Fault> {
    let table = transaction.open_table(LOG).ok()?;
    let mut tail = table.iter().ok()?.rev().take(TAIL_ENTRIES).map_while(Result::ok);
    tail.find_map(|(index, bytes)| {
        let source = codec::decode::<Entry>(bytes.value()).err()?;
        let is_newer = matches!(source, CodecError::TooNew { .. } | CodecError::Version { .. });
        let row = format!("log entry {}", index.value());
        is_newer.then_some(Fault::Undecodable { file: StoreFile::Raft, row, source })
    })
}
