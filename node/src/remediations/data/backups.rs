//! Takes, verifies and expires the backups of this agent's member.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::mutant;
use quorate_attest::reading::{Reading, Role};
use quorate_member::forensic;
use quorate_member::forensic::SPARE_BYTES;
use quorate_member::host::disk_identity::REPLACING;
use quorate_platform::file;
use tokio::time::Instant;

use super::archive::{self, Entry, Exclusions};
use super::deployment::Deployment;
use super::error::{disk, on_a_thread};
use super::fall::{self, Fall};
use super::manifest::{FORMAT, Manifest, now_ms};
use super::repository::{Repository, packs_alike};
use super::retention::Retention;
use super::swap::{Directory, OWN, give_tree, remove_tree};
use super::system::{System, run};
use super::{Backup, BackupError, Catalog, Progress, links, volume};

/// The time limit of a command that only measures.
const ASK: Duration = Duration::from_secs(10);
/// More than the resolution of a file's time of modification.
const TICK: Duration = Duration::from_millis(25);
const LOCK_POLL: Duration = Duration::from_millis(250);

/// The backups of a cluster, and the means to back up this agent's member.
#[derive(Debug, Clone)]
pub struct Backups {
    pub(super) repository: Repository,
    pub(super) member: String,
    pub(super) directory: Directory,
    pub(super) exclude: Exclusions,
    pub(super) scratch: PathBuf,
    /// Whether `scratch` is the default, which the owner of the data may be unable to enter.
    pub(super) is_scratch_default: bool,
    pub(super) system: System,
    pub(super) retention: Retention,
    pub(super) every: Option<Duration>,
    /// The time limit of the commands `snapshot` and `check`.
    pub(super) timeout: Duration,
}

/// A test restore that passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tested {
    /// The checks that were made.
    pub summary: String,
    /// The time to fetch, unpack and check the backup.
    pub took: Duration,
    /// The time at which it passed, in milliseconds since 1970, if it has checked the contents.
    pub verified_ms: Option<u64>,
}

/// The state of one member's backups.
#[derive(Debug, Default)]
pub(crate) struct BackupState {
    /// The newest intact one.
    pub(crate) last: Option<Backup>,
    /// The newest one whose contents were checked.
    pub(crate) verified: Option<Backup>,
    /// The verified backup of any member from which the whole cluster would be restored.
    pub(crate) restorable: Option<Backup>,
    /// The description of an unexplained fall.
    pub(crate) fall: Option<String>,
    /// The description of the backups that are damaged or cannot be read, whoever took them.
    pub(crate) omission: Option<String>,
}

/// The scratch folder, locked against other processes. Dropping it deletes its contents.
struct Scratch {
    folder: PathBuf,
    _lock: File,
}

impl Scratch {
    /// Empties the folder, and gives it to the owner of `like`.
    async fn reset(&self, like: &Path) -> Result<(), BackupError> {
        let (folder, like) = (self.folder.clone(), like.to_owned());
        on_a_thread(move || {
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            let made = remove_tree(&folder).and_then(|()| fs::create_dir(&folder));
            made.and_then(|()| fs::set_permissions(&folder, private))
                .and_then(|()| give_tree(&folder, &like))
                .map_err(disk("empty", &folder))
        })
        .await
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next user empties it again.
        drop(remove_tree(&self.folder));
    }
}

impl Backups {
    /// Returns the cluster's place in the store, for messages.
    #[must_use]
    pub fn location(&self) -> String {
        self.repository.store.to_string()
    }

    /// Returns the interval of scheduled backups; `None` if they are turned off.
    #[must_use]
    pub const fn every(&self) -> Option<Duration> {
        self.every
    }

    pub(crate) const fn deployment(&self) -> &Deployment {
        &self.repository.deployment
    }

    /// Lists this deployment's backups of all members, and those that name no deployment, newest first.
    pub async fn list(&self) -> Result<Vec<Backup>, BackupError> {
        Box::pin(self.repository.list()).await
    }

    /// Lists the backups of all deployments that use the cluster's name in the store.
    pub async fn catalog(&self) -> Result<Catalog, BackupError> {
        Box::pin(self.repository.catalog()).await
    }

    /// Returns the names of the store's objects, which change with each new or expired backup.
    pub(crate) async fn names(&self) -> Result<BTreeSet<String>, BackupError> {
        Box::pin(self.repository.names()).await
    }

    /// Returns the newest backup of this agent's member, or else of any member. After an unexplained
    /// fall in position, it is the last one from before.
    pub async fn latest(&self) -> Result<Option<Backup>, BackupError> {
        let catalog = self.catalog().await?;
        let sound = catalog.sound();
        Ok(sound.iter().find(|backup| self.is_own(backup)).or(sound.first()).copied().cloned())
    }

    /// Checks that a test restore on this host examines the contents, and so verifies a backup.
    ///
    /// # Errors
    /// It only compares the archive with its digest. The text has the next step.
    pub fn can_verify(&self) -> Result<(), &'static str> {
        let has_check = self.system.has("check") || self.system.snapshots().is_some();
        let why = "nothing checks the contents of a backup; set `check` in [adapter.data] to a \
                   command that fails unless QUORATE_DIR holds usable data";
        (has_check || mutant::is("unchecked-backup-is-verified")).ok_or(why)
    }

    /// Returns the newest intact backup of this agent's member.
    pub async fn last_intact(&self) -> Result<Option<Backup>, BackupError> {
        Ok(self.state().await?.last)
    }

    pub(crate) async fn state(&self) -> Result<BackupState, BackupError> {
        let catalog = self.catalog().await?;
        let intact = || catalog.backups.iter().filter(|it| self.is_own(it) && it.is_intact);
        let verified = intact().find(|it| it.verified_ms.is_some()).cloned();
        let (fall, omission) = (catalog.problem_of(&self.member), catalog.omission());
        let is_usable = |it: &&Backup| it.verified_ms.is_some() && it.deployment().is_some();
        let restorable = catalog.sound().into_iter().find(is_usable).cloned();
        Ok(BackupState { last: intact().next().cloned(), verified, restorable, fall, omission })
    }

    /// Chooses the backup of `catalog` to restore on this agent's member, and says what speaks against
    /// it: the newest intact one that fits the member's role and precedes any unexplained fall.
    pub async fn suggest<'a>(&self, catalog: &'a Catalog) -> Option<(&'a Backup, Option<String>)> {
        let role = if self.system.snapshots().is_some() {
            Some(Role::NotApplicable)
        } else {
            let last = catalog.of(&self.member).iter().find_map(|it| it.reading().role);
            self.read().await.role.or(last)
        };
        catalog.suggest(&self.member, role)
    }

    /// Lets the held backups of `member` expire, and with `unnamed` also those that name no deployment.
    /// Returns them. The member's agent deletes them by its usual rules.
    pub async fn release(&self, member: &str, unnamed: bool) -> Result<Vec<Backup>, BackupError> {
        let mut all = self.list().await?;
        all.retain(|it| {
            it.manifest.member == member && (it.is_held() || unnamed && it.deployment().is_none())
        });
        // The newest goes last, so that an interruption leaves the best one held.
        for backup in all.iter().rev() {
            self.repository.release(backup).await?;
        }
        Ok(all)
    }

    /// Reads the backup with `digest`.
    ///
    /// # Errors
    /// The store cannot be read, has no such backup, or its manifest is damaged.
    pub async fn find(&self, digest: &Digest) -> Result<Backup, BackupError> {
        self.repository.find(digest).await
    }

    fn is_own(&self, backup: &Backup) -> bool {
        backup.manifest.member == self.member
    }

    /// Takes a backup of the member and tests it. Dropping the future cancels it.
    ///
    /// # Errors
    /// No consistent copy could be made or stored, or it failed its test restore.
    pub async fn take(&self, progress: &Progress) -> Result<Backup, BackupError> {
        let scratch = self.lock(progress).await?;
        let backup = Box::pin(self.store(&scratch, progress)).await?;
        let tested = Box::pin(self.test(&backup, &scratch, progress)).await.map_err(|why| {
            BackupError::Failed(format!(
                "backup {} is stored but not verified: {why}",
                backup.digest
            ))
        })?;
        Ok(Backup { is_intact: true, verified_ms: tested.verified_ms, ..backup })
    }

    /// Restores `backup` into the scratch folder, checks it there and records the result. The member
    /// is not touched. Dropping the future cancels it.
    ///
    /// # Errors
    /// The backup is damaged or fails the check, or there is no room for it.
    pub async fn verify(
        &self,
        backup: &Backup,
        progress: &Progress,
    ) -> Result<Tested, BackupError> {
        let scratch = self.lock(progress).await?;
        Box::pin(self.test(backup, &scratch, progress)).await
    }

    /// Deletes this member's expired backups, except the `pinned` ones, and returns their digests.
    /// `pinned` is awaited last, so that its answer is fresh.
    pub async fn prune(
        &self,
        pinned: impl Future<Output = Result<BTreeSet<Digest>, BackupError>>,
    ) -> Result<Vec<Digest>, BackupError> {
        let _scratch = self.lock(&Progress::default()).await?;
        let catalog = self.catalog().await?;
        if !catalog.backups.is_empty() {
            self.note_store();
        }
        self.repository.sweep(&self.member, &catalog).await?;
        let expired = self.retention.expired(&catalog.of(&self.member), &pinned.await?);
        for backup in &expired {
            self.repository.delete(backup).await?;
        }
        Ok(expired.iter().map(|backup| backup.digest).collect())
    }

    fn note_store(&self) {
        if let Some(folder) = self.repository.folder() {
            volume::note_used(folder, &self.deployment().data_dir);
        }
    }

    /// Returns the folder for one snapshot or test restore. A command may run as the owner of the data,
    /// who cannot enter the private directory of a root agent; the folder is then beside the data.
    fn scratch_folder(&self) -> PathBuf {
        let owner = fs::metadata(&self.directory.path).ok().filter(|it| it.uid() != 0);
        let is_shut_out = owner.is_some_and(|owner| {
            let is_closed = |it: fs::Metadata| it.uid() != owner.uid() && it.mode() & 0o001 == 0;
            self.scratch.ancestors().flat_map(fs::metadata).any(is_closed)
        });
        let has_command = self.system.has("snapshot") || self.system.has("check");
        let is_root = rustix::process::geteuid().is_root();
        if !(self.is_scratch_default && is_root && has_command && is_shut_out) {
            // It is deleted after each use, and a configured folder may hold a `data` of its own.
            return self.scratch.join(if self.is_scratch_default {
                "data"
            } else {
                "quorate-scratch"
            });
        }
        file::with_suffix(&self.directory.path, &format!("{OWN}scratch"))
    }

    async fn lock(&self, progress: &Progress) -> Result<Scratch, BackupError> {
        volume::check_mounted(&self.scratch)?;
        let (path, failed) = (self.scratch.join("lock"), disk("use", &self.scratch));
        if !self.scratch.exists() {
            fs::create_dir_all(&self.scratch).map_err(&failed)?;
            // Root may run the command line before the agent's own user needs the folder.
            give_tree(&self.scratch, file::parent(&self.scratch)).map_err(&failed)?;
        }
        let lock = File::options().create(true).append(true).open(path).map_err(&failed)?;
        file::give_to_owner(&lock, &self.scratch);
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Scratch { folder: self.scratch_folder(), _lock: lock }),
                Err(TryLockError::WouldBlock) => progress.step("waiting for another backup"),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
            tokio::time::sleep(LOCK_POLL).await;
        }
    }

    async fn entries(&self, root: &Path) -> Result<Vec<Entry>, BackupError> {
        let (root, fixed) = (root.to_owned(), self.directory.fixed.clone());
        let exclude = self.exclude.clone();
        on_a_thread(move || archive::list(&root, &fixed, &exclude)).await
    }

    async fn read(&self) -> Reading {
        Box::pin(self.system.read(ASK)).await.unwrap_or_default()
    }

    /// Describes the member before the copy, as the backup that follows those of `catalog`.
    async fn begin(&self, catalog: &Catalog) -> Result<Manifest, BackupError> {
        let newest = catalog.backups.iter().chain(&catalog.others).map(|it| it.manifest.sequence);
        let sequence = newest.max().unwrap_or(0).saturating_add(1);
        // A new host may not have read the log yet, and an old decision must not look new later.
        let decided = catalog.of(&self.member).first().map_or(0, |it| it.manifest.decision);
        let (created_ms, reading) = (now_ms(), self.read().await);
        Ok(Manifest {
            format: FORMAT.to_owned(),
            cluster: self.repository.cluster.clone(),
            member: self.member.clone(),
            created_ms,
            version: self.system.version(ASK).await,
            position: reading.position,
            deployment: self.deployment().name()?,
            sequence,
            role: reading.role.map(|role| role.to_string()),
            history: reading.history.map(|history| history.to_string()),
            forks: reading.forks.iter().map(ToString::to_string).collect(),
            decision: self.deployment().facts().decision.max(decided),
            ..Manifest::default()
        })
    }

    /// Completes `manifest` with the member's state after the copy in `root`, which has `entries`.
    async fn measure(
        &self,
        manifest: &mut Manifest,
        root: &Path,
        entries: &[Entry],
    ) -> Result<(), BackupError> {
        let (before, after) = (manifest.reading(), self.read().await);
        manifest.position_max = after.position;
        if let Some(snapshots) = self.system.snapshots() {
            let (position, facts) = snapshots.inspect(root).await.map_err(BackupError::Failed)?;
            (manifest.position, manifest.position_max) = (Some(position), Some(position));
            manifest.facts = facts;
            return Ok(());
        }
        if before.role.zip(after.role).is_some_and(|(then, now)| then != now)
            || before.history.zip(after.history).is_some_and(|(then, now)| then != now)
        {
            let why = "the member's role or history changed during the copy; repeat the backup";
            return Err(BackupError::Failed(why.to_owned()));
        }
        let copy = (root, root == self.directory.path);
        if let Some(older) = self.system.older_copy(copy, &manifest.reading(), ASK).await {
            manifest.position = older.position;
            if let Some(history) = older.history {
                manifest.history = Some(history.to_string());
                manifest.forks = older.forks.iter().map(ToString::to_string).collect();
            }
        }
        let directory = self.directory.clone();
        manifest.links = on_a_thread(move || Ok(links::of(&directory))).await?;
        manifest.links.retain(|link, _| entries.iter().any(|it| it.path == Path::new(link)));
        Ok(())
    }

    /// Holds the member's last backups if the data of `next` has fallen behind them.
    async fn hold_before(&self, next: &Manifest, catalog: &Catalog) -> Result<(), BackupError> {
        let own = catalog.of(&self.member);
        let last = own.iter().find(|it| it.manifest.known_position().is_some());
        // The agent may have seen a fall after the newest decision.
        let is_explained = !self.deployment().facts().has_fallen
            && last.is_some_and(|it| fall::is_explained(next, &it.manifest));
        let record = Fall { position: next.position_max, decision: next.decision, is_explained };
        // The oldest goes first, so that the next attempt completes an interrupted one.
        for backup in fall::to_hold(&own, next, is_explained).iter().rev() {
            self.repository.hold(&backup.digest, &record).await?;
            if !is_explained {
                tracing::warn!(digest = %backup.digest, "backup held: the data fell without a decision");
            }
        }
        Ok(())
    }

    /// Makes a consistent copy and stores it.
    async fn store(&self, scratch: &Scratch, progress: &Progress) -> Result<Backup, BackupError> {
        if self.directory.path.join(REPLACING).exists() {
            let why = "the member's data is being replaced; wait until that decision has ended";
            return Err(BackupError::Failed(why.to_owned()));
        }
        volume::check_mounted(&self.directory.path)?;
        let catalog = self.catalog().await?;
        Box::pin(self.repository.check_comparable(&self.member, &catalog)).await?;
        self.repository.folder().map_or(Ok(()), volume::check_creatable)?;
        let mut manifest = Box::pin(self.begin(&catalog)).await?;
        let is_copy = self.snapshot(scratch, progress).await?;
        let root = if is_copy { &scratch.folder } else { &self.directory.path };
        let entries = self.entries(root).await?;
        if archive::total_bytes(&entries) == 0 {
            return Err(BackupError::Failed(format!(
                "{} holds no data; check [adapter.data] directory and snapshot",
                root.display()
            )));
        }
        tokio::time::sleep(TICK).await;
        Box::pin(self.measure(&mut manifest, root, &entries)).await?;
        if let Some(folder) = self.repository.folder() {
            check_room(folder, archive::total_bytes(&entries), "store")?;
        }
        let uploaded =
            self.repository.upload(root.clone(), entries.clone(), &mut manifest, progress);
        let uploaded = uploaded.await;
        progress.step("comparing the files");
        let has_changed = self.entries(root).await.ok().as_ref() != Some(&entries)
            || !is_copy && uploaded.is_ok() && !packs_alike(root.clone(), entries, &manifest).await;
        if has_changed {
            self.repository.store.delete(&manifest.archive).await?;
            return Err(BackupError::Failed(format!(
                "{} changed during the copy, which is therefore not consistent; configure \
                 [adapter.data] snapshot, or quiesce the member first",
                root.display()
            )));
        }
        uploaded?;
        self.hold_before(&manifest, &catalog).await?;
        let backup = self.repository.publish(manifest).await?;
        self.note_store();
        Ok(backup)
    }

    /// Has the system write a consistent copy into the scratch folder. Returns false if it cannot,
    /// so that the data directory itself must be read.
    async fn snapshot(&self, scratch: &Scratch, progress: &Progress) -> Result<bool, BackupError> {
        let (command, own) = (self.system.on("snapshot", &scratch.folder), self.system.snapshots());
        if command.is_none() && own.is_none() {
            return Ok(false);
        }
        scratch.reset(&self.directory.path).await?;
        let directory = self.directory.clone();
        let size = on_a_thread(move || Ok(directory.size())).await?;
        check_room(&scratch.folder, size, "scratch_dir")?;
        progress.step("taking a snapshot");
        let taken = match (command, own) {
            (Some(command), _) => run("snapshot", &command, None, self.timeout).await.map(drop),
            (None, Some(own)) => own.snapshot(&scratch.folder, self.timeout).await,
            (None, None) => Ok(()),
        };
        taken.map(|()| true).map_err(BackupError::Failed)
    }

    async fn test(
        &self,
        backup: &Backup,
        scratch: &Scratch,
        progress: &Progress,
    ) -> Result<Tested, BackupError> {
        let (began, folder) = (Instant::now(), &scratch.folder);
        scratch.reset(&self.directory.path).await?;
        check_room(folder, backup.manifest.data_bytes, "scratch_dir")?;
        self.repository.unpack(backup, Some(folder), progress).await?;
        let mut summary = format!("{} entries match the digest", backup.manifest.entries);
        progress.step("checking the restored data");
        if let Some(snapshots) = self.system.snapshots() {
            let (position, facts) = snapshots.inspect(folder).await.map_err(BackupError::Failed)?;
            if (Some(position), &facts) != (backup.manifest.position, &backup.manifest.facts) {
                self.repository.mark_damaged(&backup.digest).await;
                return Err(BackupError::Corrupt("its data differs from its manifest".to_owned()));
            }
            summary += &format!("; the data at position {position} has the recorded hash");
        }
        if let Some(check) = self.system.on("check", folder) {
            let (root, like) = (folder.clone(), self.directory.path.clone());
            on_a_thread(move || give_tree(&root, &like).map_err(disk("hand over", &root))).await?;
            run("check", &check, None, self.timeout).await.map_err(BackupError::Failed)?;
            summary += "; the check command passed";
        }
        let took = began.elapsed();
        let has_checked = self.can_verify().is_ok();
        let verified_ms = self.repository.mark_tested(&backup.digest, has_checked).await?;
        Ok(Tested { summary, took, verified_ms })
    }
}

/// Checks that the volume of `folder`, which the setting `key` names, has room for `bytes`.
fn check_room(folder: &Path, bytes: u64, key: &str) -> Result<(), BackupError> {
    let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(folder);
    let free = forensic::free_bytes(existing).map_err(io::Error::other);
    let (free, needed) =
        (free.map_err(disk("measure", folder))?, bytes.saturating_add(SPARE_BYTES));
    if free >= needed {
        return Ok(());
    }
    Err(BackupError::Failed(format!(
        "{} needs {needed} free bytes and has {free}; free space there, or change [adapter.data] {key}",
        folder.display()
    )))
}
