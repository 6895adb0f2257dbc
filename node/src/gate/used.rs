//! `gate.used`: the highest token under which this gate has started its member alone.
//!
//! The journal consumes a permission, and the gate also records it durably before exec, so that an
//! agent with a restored disk cannot offer the same certificate again.

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::number::FencingToken;
use quorate_platform::file;

use crate::host::durable;

/// More than a token has.
const BYTES_MAX: u64 = 64;

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("gate.used")
}

/// The highest token used, `None` if there is none.
pub(crate) fn read(path: &Path) -> io::Result<Option<FencingToken>> {
    let damaged = || {
        let message = format!(
            "{} is empty or damaged; write into it, as one line, the token of the newest decision \
             that `quorate decision list --kind declare-dead` shows with this member as the survivor, \
             leaving out one that is still to start it; remove the file only if there is none",
            path.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    let bytes = match file::read_optional(path, BYTES_MAX) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok(None),
        Err(large) if large.kind() == io::ErrorKind::FileTooLarge => return Err(damaged()),
        Err(why) => {
            let remedy = "check its permissions and the disk, and do not delete it";
            return Err(io::Error::new(why.kind(), format!("{}: {why}; {remedy}", path.display())));
        }
    };
    // Without its line end, the token may have lost digits.
    let line = std::str::from_utf8(&bytes).ok().and_then(|text| text.strip_suffix('\n'));
    line.and_then(|line| line.trim_end().parse().ok()).map(Some).ok_or_else(damaged)
}

/// Remembers a token, durably.
pub(super) fn write(path: &Path, token: FencingToken) -> io::Result<()> {
    durable::replace(path, format!("{token}\n").as_bytes())
}
