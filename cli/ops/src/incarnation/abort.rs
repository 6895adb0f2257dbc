//! `recover abort`: ends a suspension without an incarnation, and proves that to the operators.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::incarnation::{Abort, Release};
use quorate_attest::signed::Signed;
use quorate_coordinator::storage::suspension::abort_path;
use quorate_platform::file::{self, Replace};
use quorate_proto::boot_wait::HostState;

use super::host::{Host, refused};
use crate::failure::{Failure, chain};
use crate::{clock, files};

/// Returns the host to its old incarnation, and signs that. A repeat signs the same abort again.
///
/// # Errors
/// The host was never suspended, or an incarnation was committed for its suspension.
pub fn abort(config: &Path) -> Result<Signed<Abort>, Failure> {
    abort_on(&Host::open(config, false)?)
}

pub(super) fn abort_on(host: &Host) -> Result<Signed<Abort>, Failure> {
    host.check_not_committed()?;
    let never = || refused("this host is not suspended");
    let record = host.record()?.ok_or_else(never)?;
    if matches!(record.state, HostState::Retired) {
        return Err(refused(format!("{} was replaced, which cannot be undone", record.origin))
            .help("check the new incarnation with `quorate recover verify`"));
    }
    record.suspension.ok_or_else(never)?;
    host.resume(&record.origin)?;
    save(host)?.ok_or_else(never)
}

/// Signs the abort of the last suspension, if it was aborted, and keeps it in the data directory.
/// The next suspension replaces the nonce, after which this abort cannot be signed any more.
pub(super) fn save(host: &Host) -> Result<Option<Signed<Abort>>, Failure> {
    let Some(record) = host.record()? else { return Ok(None) };
    let (HostState::Resumed, Some(suspension)) = (record.state, record.suspension) else {
        return Ok(None);
    };
    let abort = Abort { origin: record.origin, suspension };
    let signed = host.signer.abort(abort, clock::now()?.to_cosign_time());
    let path = abort_path(&host.config.data_dir, suspension);
    file::replace(&path, &signed.to_bytes(), Replace::PRIVATE).map_err(|why| host.failed(why))?;
    Ok(Some(signed))
}

/// Verifies the aborts in `aborts` with the coordinators' keys in `charter`.
///
/// # Errors
/// A file is no abort, or no coordinator of the charter signed it.
pub fn release(
    aborts: &[PathBuf],
    survivor_destroyed: bool,
    charter: &Charter,
) -> Result<Release, Failure> {
    let mut release = Release { survivor_destroyed, ..Release::default() };
    for path in aborts {
        let invalid = |why: &str| {
            Failure::unverified(format!("{}: {why}", path.display()))
                .help("`quorate recover abort --out FILE` on the survivor writes its abort")
        };
        let signed = Signed::<Abort>::parse(&files::read_note(path)?)
            .map_err(|why| invalid(&format!("is no signed abort: {}", chain(&why))))?;
        let key = charter.coordinator.iter().find(|key| signed.is_signed_by(key));
        let id = key.and_then(|key| charter.node_id(key.name()));
        let id = id.ok_or_else(|| {
            invalid("no coordinator of the charter signed it").help(
                "for a host that was restored with a new key, delete its coordinator's key and \
                 data directory, and use --survivor-destroyed",
            )
        })?;
        release.aborted.insert((id, signed.statement.suspension));
    }
    Ok(release)
}
