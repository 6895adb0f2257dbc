//! The file `pages`: the notifications that this coordinator sends itself, without a quorum.
//!
//! It outlasts a restart and a recovery, so that whatever was paged is resolved in the end.

use std::{io, path::Path};

use quorate_core::notify::Outbox;
use quorate_platform::state_file::{Body, Forget, Format, Header};

/// Damage counts as an empty outbox, so that paging goes on. Without the checksum it could leave a page
/// open for good, which would hide later outages.
const FILE: Format<Outbox, Forget> = Format::new(
    "pages",
    Header::BinaryChecksum("quorate-pages", 1),
    Body::BORSH,
    "resolve the open pages by hand",
)
.up_to(64 << 20);

/// Reads the saved outbox.
pub(crate) fn load(data_dir: &Path) -> Outbox {
    FILE.inside(data_dir).read().unwrap_or_default()
}

/// Replaces the saved outbox.
pub(crate) fn save(data_dir: &Path, outbox: &Outbox) -> io::Result<()> {
    FILE.inside(data_dir).write(outbox)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_world::state_file::assert_frozen;

    use super::*;

    const FROZEN: &[u8] = include_bytes!("../../../tests/fixtures/pages-1/pages");

    #[test]
    fn the_frozen_file_is_read_and_written_alike() {
        let outbox = assert_frozen(&FILE, FROZEN);
        let page = &outbox.open()["recovery/kv/cluster:kv"];
        assert_eq!(page.command, "quorate declare-dead kv");
        assert_eq!(page.since.get(), 1_767_225_600_000);
        let pending = outbox.entries().flat_map(|(_, entry)| entry.pending());
        assert_eq!(Vec::from_iter(pending.map(|(sink, it)| (sink, it.attempts))), [("pager", 2)]);
        assert_eq!(outbox.dropped()["slack"].count, 1);
    }

    #[test]
    fn a_damaged_or_foreign_file_counts_as_empty_and_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, outbox) = (folder.path(), FILE.decode(FROZEN).unwrap());
        assert_eq!(load(folder), Outbox::default());
        for bytes in [&FROZEN[..22], &b"quorate-pages/v9\n"[..], &FROZEN[..0]] {
            fs::write(FILE.inside(folder).path(), bytes).unwrap();
            assert_eq!(load(folder), Outbox::default());
            save(folder, &outbox).unwrap();
            assert_eq!(load(folder), outbox);
        }
    }
}
