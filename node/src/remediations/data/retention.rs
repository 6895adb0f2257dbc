//! Chooses the backups of one member that may be deleted.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::Digest;

use super::Backup;
use super::fall::HELD;
use super::manifest::now_ms;

/// The backups to keep. One that either limit covers is kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    /// The number of newest intact backups; at least 1.
    pub(super) keep: usize,
    /// The age up to which every intact backup is kept.
    pub(super) keep_for: Duration,
    /// The most by which one backup counts as older than the next, so that a clock which jumps ahead
    /// expires none.
    pub(super) step_max: Duration,
}

impl Retention {
    /// Returns the expired ones of `backups`, which are sorted by sequence, newest first.
    ///
    /// Held backups and those that failed their test restore are counted apart, so neither displaces
    /// nor is displaced by another kind.
    pub(super) fn expired<'a>(
        self,
        backups: &[&'a Backup],
        pinned: &BTreeSet<Digest>,
    ) -> Vec<&'a Backup> {
        let (mut held, rest): (Vec<&Backup>, Vec<&Backup>) =
            backups.iter().partition(|it| it.fall().is_some());
        let (intact, failed): (Vec<&Backup>, Vec<&Backup>) =
            rest.into_iter().partition(|it| it.is_intact);
        let mut kept: Vec<&Backup> = failed.first().copied().into_iter().collect();
        let (mut age, mut next_ms) = (Duration::ZERO, now_ms());
        for (newer, backup) in intact.iter().enumerate() {
            let step = Duration::from_millis(next_ms.saturating_sub(backup.manifest.created_ms));
            (age, next_ms) = (age + step.min(self.step_max), backup.manifest.created_ms);
            if newer < self.keep.max(1) || age < self.keep_for {
                kept.push(backup);
            }
        }
        // Those whose contents nothing has checked must not displace the last verified one.
        kept.extend(intact.iter().find(|it| it.verified_ms.is_some()));
        // Those from before an explained fall must not displace the other held ones, nor the largest of
        // their own kind. Their positions may be of unrelated histories.
        let precautions = intact.iter().filter(|it| it.held.is_some());
        kept.extend(precautions.clone().min_by_key(|it| Reverse(it.manifest.data_bytes)));
        kept.extend(precautions.take(HELD));
        // The next backup is compared with it.
        kept.extend(intact.iter().find(|it| it.manifest.known_position().is_some()));
        // A member that falls again and again must not displace the first fall or the fullest backups.
        kept.extend(held.iter().take(HELD).chain(held.iter().rev().take(HELD)));
        held.sort_by_key(|it| Reverse(it.manifest.known_position()));
        kept.extend(held.iter().take(HELD));
        let kept: BTreeSet<&Digest> = kept.iter().map(|it| &it.digest).chain(pinned).collect();
        backups.iter().copied().filter(|it| !kept.contains(&it.digest)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::fall::Fall;
    use super::super::manifest::Manifest;
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn digest(number: u64) -> Digest {
        Digest::of(&number.to_le_bytes())
    }

    /// Backup `hours` is that old, and has that position.
    fn backup(hours: u64) -> Backup {
        let (created_ms, position) = (now_ms() - hours * HOUR_MS, Some(hours));
        let manifest = Manifest { created_ms, position, ..Manifest::default() };
        Backup { is_intact: true, verified_ms: Some(1), ..Backup::new(digest(hours), manifest) }
    }

    fn expired(all: &[Backup], keep: usize, minutes: u64, pinned: &[u64]) -> Vec<u64> {
        let keep_for = Duration::from_secs(minutes * 60);
        let retention = Retention { keep, keep_for, step_max: Duration::from_millis(4 * HOUR_MS) };
        let pinned = pinned.iter().map(|it| digest(*it)).collect();
        let expired = retention.expired(&Vec::from_iter(all), &pinned);
        expired.iter().filter_map(|it| it.manifest.position).collect()
    }

    #[test]
    fn pinned_recent_and_last_verified_backups_are_kept() {
        let mut all: Vec<Backup> = (1..=7).map(backup).collect();
        all[..3].iter_mut().for_each(|it| (it.is_intact, it.verified_ms) = (false, None));
        assert_eq!(expired(&all, 1, 0, &[]), [2, 3, 5, 6, 7]);
        assert_eq!(expired(&all, 2, 0, &[7, 3]), [2, 6]);
        assert_eq!(expired(&all, 1, 390, &[]), [2, 3, 7]);
    }

    #[test]
    fn unchecked_backups_are_counted_but_do_not_displace_the_last_verified_one() {
        let mut all: Vec<Backup> = (1..=6).map(backup).collect();
        all[..4].iter_mut().for_each(|it| it.verified_ms = None);
        assert_eq!(expired(&all, 2, 0, &[]), [3, 4, 6]);
        assert_eq!(expired(&all[..4], 2, 0, &[]), [3, 4]);
    }

    #[test]
    fn wrong_clock_neither_expires_nor_preserves_backups() {
        let mut ahead: Vec<Backup> = (1..=5).map(backup).collect();
        ahead[2..].iter_mut().for_each(|it| it.manifest.created_ms += 9_000 * HOUR_MS);
        assert_eq!(expired(&ahead, 2, 0, &[]), [3, 4, 5]);
        assert_eq!(expired(&ahead, 1, 210, &[]), [5]);
        let after_a_jump: Vec<Backup> = (9_001..=9_005).map(backup).collect();
        assert_eq!(expired(&after_a_jump, 1, 450, &[]), [9_005]);
    }

    #[test]
    fn held_backups_are_bounded_to_the_newest_fullest_and_oldest() {
        let mut all: Vec<Backup> = [1, 2, 3, 4, 5, 90, 91, 92, 6, 7, 8, 9].map(backup).into();
        all[1..].iter_mut().for_each(|it| it.held = Some(Fall::default()));
        assert_eq!(expired(&all, 1, 0, &[]), [5, 6]);
        let restart = Fall { is_explained: true, ..Fall::default() };
        all[1..6].iter_mut().for_each(|it| it.held = Some(restart.clone()));
        assert_eq!(expired(&all, 1, 0, &[]), [5, 90]);
        all[5].manifest.data_bytes = 1;
        assert_eq!(expired(&all, 1, 0, &[]), [5]);
    }

    #[test]
    fn backups_without_a_position_do_not_displace_the_last_with_one() {
        let mut all: Vec<Backup> = (1..=4).map(backup).collect();
        all[..2].iter_mut().for_each(|it| it.manifest.position = None);
        assert_eq!(expired(&all, 1, 0, &[]), [4]);
    }
}
