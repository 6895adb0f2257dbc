//! The files of a host's suspension, which the coordinator and the `recover` commands share.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use quorate_attest::{
    charter::Charter, host_order::HostOrder, id::Nonce, signed::Signed, text::Statement as _,
};
use quorate_platform::file::{self, Replace};
use quorate_proto::boot_wait::HostFile;

/// The host's own collection.
pub const COLLECTION: &str = "recovery.collection";
/// The operator's order, if one began the suspension.
const ORDER: &str = "recovery.order";
/// The newest charter at the start of the suspension. It stands in for the closed store.
const CHARTER: &str = "recovery.charter";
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
    save_charter(data_dir, charter)?;
    file::replace(&data_dir.join(ORDER), &order.to_bytes(), Replace::DURABLE)?;
    HostFile::new(data_dir).suspend(&order.statement.origin, order.statement.nonce)
}

/// Returns the order by which the host is suspended now. `recover collect` suspends without one.
pub fn order(data_dir: &Path) -> Option<Signed<HostOrder>> {
    let nonce = HostFile::new(data_dir).read().ok()??.open_suspension()?;
    let note = file::read(data_dir.join(ORDER), file::TEXT_BYTES_MAX).ok()?;
    Signed::<HostOrder>::parse(&note).ok().filter(|it| it.statement.nonce == nonce)
}

/// Saves the charter of a suspension, unless an order has done so.
pub fn save_charter(data_dir: &Path, charter: &Charter) -> io::Result<()> {
    if order(data_dir).is_some() {
        return Ok(());
    }
    file::replace(&data_dir.join(CHARTER), charter.text().as_bytes(), Replace::PRIVATE)
}

/// Returns the charter of the last suspension.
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
