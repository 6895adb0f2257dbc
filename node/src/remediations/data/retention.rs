//! Chooses the backups of one member that may be deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::Digest;

use super::Backup;

/// The backups to keep. One that either limit covers is kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    /// The number of newest verified backups; at least 1.
    pub(super) keep: usize,
    /// The age up to which every verified backup is kept.
    pub(super) keep_for: Duration,
}

impl Retention {
    /// Returns the expired ones of `backups`, which are sorted newest first.
    ///
    /// Backups that failed their test restore are counted apart and only the newest is kept, so they
    /// never displace a verified one.
    pub(super) fn expired<'a>(
        self,
        backups: impl Iterator<Item = &'a Backup>,
        pinned: &BTreeSet<Digest>,
    ) -> Vec<&'a Backup> {
        let (verified, others): (Vec<_>, Vec<_>) = backups.partition(|it| it.verified_ms.is_some());
        let old = verified.into_iter().skip(self.keep.max(1)).filter(|it| it.age() > self.keep_for);
        old.chain(others.into_iter().skip(1)).filter(|it| !pinned.contains(&it.digest)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::manifest::{Manifest, now_ms};
    use super::*;

    #[test]
    fn pinned_recent_and_last_verified_backups_are_kept() {
        // Backup n is n hours old. The three newest failed their test restore.
        let digest = |hours: u64| Digest::of(&hours.to_le_bytes());
        let backup = |hours: u64| Backup {
            digest: digest(hours),
            manifest: Manifest {
                created_ms: now_ms() - hours * 3_600_000,
                position: Some(hours),
                ..Manifest::default()
            },
            verified_ms: (hours > 3).then_some(1),
        };
        let all: Vec<Backup> = (1..=7).map(backup).collect();
        let expired = |keep, minutes: u64, pinned: &[u64]| {
            let retention = Retention { keep, keep_for: Duration::from_secs(minutes * 60) };
            let expired =
                retention.expired(all.iter(), &pinned.iter().map(|it| digest(*it)).collect());
            expired.iter().filter_map(|it| it.manifest.position).collect::<Vec<_>>()
        };
        assert_eq!(expired(1, 0, &[]), [5, 6, 7, 2, 3]);
        assert_eq!(expired(2, 0, &[7, 3]), [6, 2]);
        assert_eq!(expired(1, 390, &[]), [7, 2, 3]);
    }
}
