//! The file `pages`: the notifications that this coordinator sends itself, without a quorum.
//!
//! It holds the line `quorate-pages/v1`, a SHA-256 digest, and the outbox in Borsh that has this
//! digest. It outlasts a restart and a recovery, so that whatever was paged is resolved in the end.

use std::{io, path::Path};

use quorate_attest::id::Digest;
use quorate_core::notify::Outbox;
use quorate_platform::file::{self, Replace};

const FILE: &str = "pages";
const HEADER: &str = "quorate-pages/v1\n";
/// The largest file that is read: room for a full outbox.
const BYTES_MAX: u64 = 64 << 20;

/// Reads the saved outbox. A file that cannot be used counts as empty, so that paging goes on.
pub(crate) fn load(data_dir: &Path) -> Outbox {
    read(data_dir).unwrap_or_else(|error| {
        let path = data_dir.join(FILE);
        tracing::warn!(%error, ?path, "cannot read the saved pages; resolve open ones by hand");
        Outbox::default()
    })
}

fn read(data_dir: &Path) -> io::Result<Outbox> {
    let Some(bytes) = file::read_optional(data_dir.join(FILE), BYTES_MAX)? else {
        return Ok(Outbox::default());
    };
    let foreign = || io::Error::other(format!("its first line is not `{}`", HEADER.trim_end()));
    let rest = bytes.strip_prefix(HEADER.as_bytes()).ok_or_else(foreign)?;
    // Damage that still parses could leave a page open for good, which would hide later outages.
    let parts = rest.split_first_chunk::<32>();
    let whole = parts.filter(|(digest, body)| Digest::of(body).as_bytes() == *digest);
    borsh::from_slice(whole.ok_or_else(|| io::Error::other("it is damaged"))?.1)
}

/// Replaces the saved outbox.
pub(crate) fn save(data_dir: &Path, outbox: &Outbox) -> io::Result<()> {
    let body = borsh::to_vec(outbox)?;
    let mut bytes = HEADER.as_bytes().to_vec();
    bytes.extend_from_slice(Digest::of(&body).as_bytes());
    bytes.extend(body);
    file::replace(&data_dir.join(FILE), &bytes, Replace::DURABLE)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FROZEN: &[u8] = include_bytes!("../../../tests/fixtures/pages-1/pages");

    #[test]
    fn the_frozen_file_is_read_and_written_alike() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read(folder.path()).unwrap(), Outbox::default());
        fs::write(folder.path().join(FILE), FROZEN).unwrap();
        let outbox = read(folder.path()).unwrap();
        let page = &outbox.open()["recovery/kv/cluster:kv"];
        assert_eq!(page.command, "quorate declare-dead kv");
        assert_eq!(page.since.get(), 1_767_225_600_000);
        let pending = outbox.entries().flat_map(|(_, entry)| entry.pending());
        assert_eq!(Vec::from_iter(pending.map(|(sink, it)| (sink, it.attempts))), [("pager", 2)]);
        assert_eq!(outbox.dropped()["slack"].count, 1);
        save(folder.path(), &outbox).unwrap();
        assert_eq!(fs::read(folder.path().join(FILE)).unwrap(), FROZEN);
    }

    #[test]
    fn a_damaged_or_foreign_file_counts_as_empty_and_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let mut flipped = FROZEN.to_vec();
        flipped[FROZEN.len() - 8] ^= 1;
        let damaged = [
            (&flipped[..], "damaged"),
            (&FROZEN[..HEADER.len() + 5], "damaged"),
            (&b"quorate-pages/v9\n"[..], "quorate-pages/v1"),
            (&FROZEN[..0], "quorate-pages/v1"),
        ];
        for (bytes, cause) in damaged {
            fs::write(folder.path().join(FILE), bytes).unwrap();
            assert!(read(folder.path()).unwrap_err().to_string().contains(cause));
            assert_eq!(load(folder.path()), Outbox::default());
            save(folder.path(), &Outbox::default()).unwrap();
            read(folder.path()).unwrap();
        }
    }
}
