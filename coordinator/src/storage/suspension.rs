//! The files of a host's suspension, which the coordinator and the `recover` commands share.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_attest::{
    charter::Charter, host_order::HostOrder, id::Nonce, signed::Signed, text::Statement as _,
};
use quorate_proto::{
    file::{self, Replace},
    hosts::HostFile,
    pace,
};

/// The host's own collection.
pub const COLLECTION: &str = "recovery.collection";
/// The operator's order, if one began the suspension.
const ORDER: &str = "recovery.order";
/// The newest charter at that time. It lists the callers while the store is closed.
const CHARTER: &str = "recovery.charter";
/// An empty file that the coordinator renews while it hears the old quorum.
const HEARD: &str = "recovery.heard";
/// The age at which that file counts as left behind by a coordinator that has stopped.
const HEARD_FOR: Duration = Duration::from_secs(10);
/// The start of the name of a signed abort.
const ABORT: &str = "abort-";
/// The most aborts that operators are sent.
pub(crate) const ABORTS_MAX: usize = 64;

/// Suspends the coordinator by a verified order.
pub(crate) fn begin(
    data_dir: &Path,
    order: &Signed<HostOrder>,
    charter: &Charter,
) -> io::Result<()> {
    file::replace(&data_dir.join(CHARTER), charter.text().as_bytes(), Replace::DURABLE)?;
    file::replace(&data_dir.join(ORDER), &order.to_bytes(), Replace::DURABLE)?;
    HostFile::new(data_dir).suspend(&order.statement.origin, order.statement.nonce)
}

/// Returns the order by which the host is suspended now. `recover collect` suspends without one.
pub fn order(data_dir: &Path) -> Option<Signed<HostOrder>> {
    let nonce = HostFile::new(data_dir).read().ok()??.open_suspension()?;
    let note = file::read(data_dir.join(ORDER), file::TEXT_BYTES_MAX).ok()?;
    Signed::<HostOrder>::parse(&note).ok().filter(|it| it.statement.nonce == nonce)
}

/// Returns the charter under which the order was taken.
pub(crate) fn charter(data_dir: &Path) -> io::Result<Charter> {
    let text = file::read_text(data_dir.join(CHARTER), file::TEXT_BYTES_MAX)?;
    Charter::parse(&text).map_err(io::Error::other)
}

/// Returns the path of the signed abort of a suspension.
pub fn abort_path(data_dir: &Path, suspension: Nonce) -> PathBuf {
    data_dir.join(format!("{ABORT}{suspension}"))
}

/// Returns the signed abort of a suspension, if it was aborted.
pub(crate) fn abort(data_dir: &Path, suspension: Nonce) -> Option<Vec<u8>> {
    file::read(abort_path(data_dir, suspension), file::TEXT_BYTES_MAX).ok()
}

/// Returns the newest signed aborts, newest first.
pub(crate) fn aborts(data_dir: &Path) -> Vec<Vec<u8>> {
    let dated = fs::read_dir(data_dir).into_iter().flatten().flatten().filter_map(|entry| {
        let nonce: Nonce = entry.file_name().to_str()?.strip_prefix(ABORT)?.parse().ok()?;
        Some((entry.metadata().ok()?.modified().ok()?, nonce))
    });
    let mut dated: Vec<_> = dated.collect();
    dated.sort_unstable();
    dated.iter().rev().take(ABORTS_MAX).filter_map(|(_, nonce)| abort(data_dir, *nonce)).collect()
}

/// Records whether the suspended coordinator hears the old quorum.
pub(crate) fn note_old_quorum(data_dir: &Path, is_heard: bool) -> io::Result<()> {
    let path = data_dir.join(HEARD);
    if is_heard {
        return file::replace(&path, &[], Replace::CACHE);
    }
    if path.exists() { fs::remove_file(path) } else { Ok(()) }
}

/// Returns whether the suspended coordinator hears the old quorum.
pub fn hears_old_quorum(data_dir: &Path) -> bool {
    let renewed = fs::metadata(data_dir.join(HEARD)).and_then(|it| it.modified());
    let is_fresh =
        renewed.is_ok_and(|at| at.elapsed().is_ok_and(|it| it < pace::extend(HEARD_FOR)));
    is_fresh && order(data_dir).is_some()
}
