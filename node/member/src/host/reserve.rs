//! The agent's reserve of disk space, with which it can still vote and act when its disk is full.

use std::path::Path;

use quorate_platform::file::reserve;
pub use quorate_platform::file::reserve::{fill, remove, with_space};

/// Allocates space for the journal. If that fails, the journal's next write reports the cause.
pub fn allocate_ahead(journal: &Path) {
    if let Err(why) = reserve::allocate_ahead(journal) {
        tracing::debug!(%why, "cannot allocate space for the journal");
    }
}
