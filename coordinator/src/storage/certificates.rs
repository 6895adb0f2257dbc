//! The file `certificates`: the dates of the newest TLS certificate that each name has shown.
//!
//! An operator may not connect for months, and her certificate must still be paged after a restart.

use std::{collections::BTreeMap, io, path::Path};

use quorate_platform::state_file::{Body, Forget, Format, Header};
use serde::{Deserialize, Serialize};

/// The start and the end of a certificate's validity, in Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Validity {
    pub(crate) from: u64,
    pub(crate) until: u64,
}

/// The dates of one chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dates {
    pub(crate) own: Validity,
    /// The first of its authorities to expire, if the chain has any.
    pub(crate) authority: Option<Validity>,
}

/// The dates by the key name of the certificate's owner.
pub(crate) type Seen = BTreeMap<String, Dates>;

const FILE: Format<Seen, Forget> = Format::new(
    "certificates",
    Header::Checked("quorate-certificates", 1..=1),
    Body::JSON,
    "each certificate is noted again when its owner connects",
)
.up_to(16 << 20);

/// Reads the saved dates.
pub(crate) fn load(data_dir: &Path) -> Seen {
    FILE.inside(data_dir).read().unwrap_or_default()
}

/// Replaces the saved dates.
pub(crate) fn save(data_dir: &Path, seen: &Seen) -> io::Result<()> {
    FILE.inside(data_dir).write(seen)
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn the_frozen_file_is_read_and_written_alike() {
        let frozen = include_bytes!("../../../tests/fixtures/certificates-1/certificates");
        let seen = assert_frozen(&FILE, frozen);
        assert_eq!(seen["example.org/prod/operator/ana"].own.until, 1_798_761_600);
    }
}
