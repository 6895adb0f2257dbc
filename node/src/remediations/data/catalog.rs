//! The contents of a store as one deployment sees them, and the choice of a backup to restore.

use quorate_attest::reading::Role;

use super::{Backup, BackupError, fall};

/// The backups of one cluster's name in a store, newest first.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The backups of this deployment, and those that name none.
    pub backups: Vec<Backup>,
    /// The backups of other deployments.
    pub others: Vec<Backup>,
    /// The backups that are left out: a pattern for the names of their objects, and the cause.
    pub(super) skipped: Vec<(String, BackupError)>,
}

impl Catalog {
    /// Describes each member's unexplained fall in position and the backups that are left out, with the
    /// next step.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut members: Vec<&String> = self.backups.iter().map(|it| &it.manifest.member).collect();
        members.sort();
        members.dedup();
        let falls = members.into_iter().filter_map(|member| self.problem_of(member));
        falls.chain(self.omission()).collect()
    }

    /// Describes the backups that are left out, if there are any.
    pub(super) fn omission(&self) -> Option<String> {
        let (objects, why) = self.skipped.first()?;
        let why = match why {
            BackupError::Corrupt(why) => why.clone(),
            BackupError::Failed(_) | BackupError::NotFound { .. } => why.to_string(),
        };
        let more = match self.skipped.len() - 1 {
            0 => String::new(),
            more => format!(", and so are {more} more"),
        };
        Some(format!("a backup is left out{more}; repair or delete {objects} in the store: {why}"))
    }

    /// Returns the failure to read a backup that may be intact.
    pub(super) fn failure(&self) -> Option<BackupError> {
        let mut causes = self.skipped.iter().map(|(_, why)| why);
        causes.find(|why| matches!(why, BackupError::Failed(_))).cloned()
    }

    pub(super) fn problem_of(&self, member: &str) -> Option<String> {
        let held = fall::unresolved(&self.backups).into_iter();
        fall::best(held.filter(|it| it.manifest.member == member)).map(fall::describe)
    }

    /// Returns the backups of `member` that are known to be this deployment's.
    pub(super) fn of(&self, member: &str) -> Vec<&Backup> {
        let is_own = |it: &&Backup| it.manifest.member == member && it.deployment().is_some();
        self.backups.iter().filter(is_own).collect()
    }

    /// Returns the backups that no unexplained fall casts doubt on.
    pub(super) fn sound(&self) -> Vec<&Backup> {
        let held = fall::unresolved(&self.backups);
        let Some(good) = fall::best(held.iter().copied()).map(|it| &it.manifest) else {
            return self.backups.iter().collect();
        };
        let is_sound = |backup: &&Backup| {
            let manifest = &backup.manifest;
            let is_after = |held: &&Backup| {
                held.manifest.member == manifest.member
                    && held.manifest.sequence < manifest.sequence
            };
            let has_less = manifest.known_position().is_none() || fall::is_behind(manifest, good);
            (backup.fall().is_some() || !held.iter().any(is_after))
                && (manifest.sequence <= good.sequence || !has_less)
        };
        self.backups.iter().filter(is_sound).collect()
    }

    /// Chooses the intact backup to restore on `member`, and says what speaks against it. `role` is
    /// the member's, or `NotApplicable` where a cluster is restored as a whole.
    pub(super) fn suggest(
        &self,
        member: &str,
        role: Option<Role>,
    ) -> Option<(&Backup, Option<String>)> {
        let fits = |backup: &Backup| match (backup.reading().role, role) {
            (Some(Role::NotApplicable), _) | (_, Some(Role::NotApplicable)) => Some(true),
            (Some(then), now) => Some((then == Role::Writer) == (now == Some(Role::Writer))),
            (None, _) => (backup.manifest.member == member).then_some(true),
        };
        // The first of the lowest rank is the newest.
        let rank = |it: &&Backup| {
            let fit = fits(it);
            // A follower fetches what its backup lacks, and another's may hold that member's settings.
            let is_foreign = role == Some(Role::Follower) && it.manifest.member != member;
            (it.deployment().is_none(), fit == Some(false), fit.is_none(), is_foreign)
        };
        let backup = self.sound().into_iter().filter(|it| it.is_intact).min_by_key(rank)?;
        let of = &backup.manifest.member;
        let caveat = if backup.deployment().is_none() {
            Some("It names no deployment, so check that no other one uses this store.".to_owned())
        } else if fits(backup) != Some(false) {
            None
        } else if backup.reading().role == Some(Role::Writer) {
            Some(format!(
                "It is of the writer {of}, and must not start on {member} while another member takes \
                 writes. In that case, propose `resync member:{member}` instead."
            ))
        } else {
            Some(format!("It is of the follower {of}, so {member} may start on it as a follower."))
        };
        Some((backup, caveat))
    }
}
