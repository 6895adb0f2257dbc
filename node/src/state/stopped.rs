//! `member.stopped`, which records that the member was stopped on request and has not answered since.

use std::path::Path;

use quorate_member::host::durable;

use super::held;

const MARKER: &str = "member.stopped";

/// Records the stop. A full disk must not keep a member held, so a failure is only logged.
pub(crate) fn record(data_dir: &Path) {
    if let Err(error) = durable::replace(&data_dir.join(MARKER), b"") {
        tracing::warn!(%error, "cannot record the member's stop; it may be started as crashed");
    }
}

/// Forgets the stop, because the member answers.
pub(crate) fn forget(data_dir: &Path) {
    let path = data_dir.join(MARKER);
    if let Err(error) = durable::remove(&path) {
        tracing::debug!(%error, path = %path.display(), "the member's stop stays recorded");
    }
}

/// Returns whether the member is held, or has a recorded stop.
pub(crate) fn was_requested(data_dir: &Path) -> bool {
    held::keeps_stopped(data_dir) || data_dir.join(MARKER).exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_stop_lasts_until_the_member_answers() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        assert!(!was_requested(data_dir));
        record(data_dir);
        assert!(was_requested(data_dir));
        forget(data_dir);
        assert!(!was_requested(data_dir));
    }
}
