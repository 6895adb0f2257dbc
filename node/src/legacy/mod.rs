//! The readers of what earlier releases have stored. Each returns today's form, so that no other code
//! knows an old format.
//!
//! A state file that has only gained a checksum needs nothing here. Its header lists the versions with one,
//! so that a gate reads the earlier ones before any agent has started.

mod checks;
mod reading_state;

use std::io;
use std::path::Path;

use quorate_platform::file;

pub(crate) use self::checks::standing_without_file;

/// Rewrites the files in an agent's data directory that have an old format. Call it under the journal's
/// lock, before anything reads them. Each file is replaced atomically, so it is safe to repeat.
pub(crate) fn migrate(data_dir: &Path) -> io::Result<()> {
    reading_state::migrate(data_dir)?;
    checks::migrate(data_dir)
}

/// Reads a file to migrate. Its own reader reports one that is unreadable.
fn text_of(path: &Path) -> Option<String> {
    String::from_utf8(file::read(path, file::TEXT_BYTES_MAX).ok()?).ok()
}
