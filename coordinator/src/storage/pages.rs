//! The file `pages`: the notifications that this coordinator sends itself, without a quorum.
//!
//! It holds the line `quorate-pages/v1`, then an outbox in Borsh. It outlasts a restart and a
//! recovery, so that whatever was paged is resolved in the end.

use std::{io, path::Path};

use quorate_core::notify::Outbox;
use quorate_proto::file::{self, Replace};

const FILE: &str = "pages";
const HEADER: &str = "quorate-pages/v1\n";
/// The largest file that is read: room for a full outbox.
const BYTES_MAX: u64 = 64 << 20;

/// Reads the saved outbox; an empty one if there is no file.
pub(crate) fn read(data_dir: &Path) -> io::Result<Outbox> {
    let Some(bytes) = file::read_optional(data_dir.join(FILE), BYTES_MAX)? else {
        return Ok(Outbox::default());
    };
    let foreign = || io::Error::other(format!("its first line is not `{}`", HEADER.trim_end()));
    borsh::from_slice(bytes.strip_prefix(HEADER.as_bytes()).ok_or_else(foreign)?)
}

/// Replaces the saved outbox.
pub(crate) fn save(data_dir: &Path, outbox: &Outbox) -> io::Result<()> {
    let mut bytes = HEADER.as_bytes().to_vec();
    bytes.extend(borsh::to_vec(outbox)?);
    file::replace(&data_dir.join(FILE), &bytes, Replace::DURABLE)
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::LogTime;
    use quorate_core::notify::OutboxChange;

    use super::*;

    #[test]
    fn an_outbox_is_read_back_and_a_foreign_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let mut outbox = read(folder.path()).unwrap();
        let change = OutboxChange::Enqueue { next: 0, cursor: 7, events: Vec::new() };
        outbox.apply(change, LogTime::MIN).unwrap();
        save(folder.path(), &outbox).unwrap();
        assert_eq!(read(folder.path()).unwrap().cursor(), Some(7));
        std::fs::write(folder.path().join(FILE), "quorate-pages/v9\n").unwrap();
        assert!(read(folder.path()).unwrap_err().to_string().contains("quorate-pages/v1"));
    }
}
