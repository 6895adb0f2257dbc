//! One cluster's backups in a store. Their objects are written in this order: the archive, the manifest
//! `<digest>.v2.json`, `<digest>.verified` once it was read back, and `<digest>.checked` once a test
//! restore has also checked its contents.
//!
//! Versions of Quorate that read only `<digest>.json` neither list nor delete these objects.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use prost::bytes::{Buf as _, Bytes};
use quorate_attest::id::Digest;
use quorate_attest::shell;
use quorate_member::host::join::join_all;
use quorate_member::primitive::{Action, Precondition, Preflight};
use quorate_member::primitive::{DiskRead, PREFLIGHT_MAX};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::archive::{self, CHUNK_BYTES, Entry, Files};
use super::deployment::Deployment;
use super::error::{disk, on_a_thread};
use super::fall::Fall;
use super::manifest::{ARCHIVE, Backup, Manifest, known_since, now_ms, spoken};
use super::store::{Download, PARTIAL, Store};
use super::{BackupError, Catalog, Progress, links, volume};
use crate::observe::guarded::GuardedSystems;

const MANIFEST: &str = ".v2.json";
const MANIFEST_1: &str = ".json";
/// Earlier releases wrote it with or without a check of the contents.
const READ_BACK: &str = ".verified";
const CHECKED: &str = ".checked";
const HELD: &str = ".held";
const ADOPTED: &str = ".adopted";
/// The largest archive that a preflight reads in full.
const PREFLIGHT_BYTES_MAX: u64 = 256 << 20;
/// The number of chunks between the network and the disk.
const QUEUE: usize = 8;
/// The number of manifests that are fetched at once.
const FETCHES: usize = 8;

/// One cluster's backups.
#[derive(Debug, Clone)]
pub(crate) struct Repository {
    pub(super) store: Store,
    pub(super) cluster: String,
    pub(super) deployment: Deployment,
    /// The longest time since a backup's last test restore for which it may be restored.
    pub(super) verified_within: Duration,
    /// Its reader tells whether the member would load a backup's files.
    pub(super) guarded: GuardedSystems,
}

fn name(digest: &Digest, ending: &str) -> String {
    format!("{}{ending}", data_encoding::HEXLOWER.encode(digest.as_bytes()))
}

/// Returns the start of the names of the archives that `deployment` takes of `member`.
fn archive_prefix(deployment: Option<&str>, member: &str) -> String {
    let digest = Digest::of(deployment.unwrap_or_default().as_bytes());
    format!("{}.{member}@", data_encoding::HEXLOWER.encode(&digest.as_bytes()[..8]))
}

impl Repository {
    /// Returns the top of a store that is a folder.
    pub(super) fn folder(&self) -> Option<&Path> {
        match &self.store {
            Store::Folder(folder) => folder.parent(),
            Store::S3(_) => None,
        }
    }

    /// Lists the store's objects. A folder that is not mounted is an error, not an empty store.
    pub(super) async fn names(&self) -> Result<BTreeSet<String>, BackupError> {
        self.check_mounted().await?;
        Ok(self.store.names().await?.into_iter().collect())
    }

    async fn check_mounted(&self) -> Result<(), BackupError> {
        let Some(folder) = self.folder().map(Path::to_owned) else { return Ok(()) };
        let data_dir = self.deployment.data_dir.clone();
        on_a_thread(move || volume::check_store(&folder, &data_dir)).await
    }

    /// Reads the backup with `digest`, which may be of another deployment.
    pub(crate) async fn find(&self, digest: &Digest) -> Result<Backup, BackupError> {
        self.check_mounted().await?;
        Box::pin(self.load(digest, None)).await
    }

    /// Reads a backup's objects, or those of them that are in `names`.
    async fn load(
        &self,
        digest: &Digest,
        names: Option<&BTreeSet<String>>,
    ) -> Result<Backup, BackupError> {
        let read = |ending| async move {
            let name = name(digest, ending);
            if names.is_some_and(|names| !names.contains(&name)) {
                return Ok(None);
            }
            self.store.read(&name).await
        };
        let missing = || BackupError::NotFound { store: self.store.to_string(), digest: *digest };
        let bytes = match read(MANIFEST).await? {
            Some(bytes) => bytes,
            None => read(MANIFEST_1).await?.ok_or_else(missing)?,
        };
        let manifest = Manifest::parse(&bytes, digest)?;
        if manifest.cluster != self.cluster {
            let why = format!("it is a backup of the cluster {:?}", manifest.cluster);
            return Err(BackupError::Corrupt(why));
        }
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).trim().to_owned();
        // Others may delete the archive alone, as a bucket's lifecycle rule can.
        let has_archive = names.is_none_or(|names| names.contains(&manifest.archive));
        let time = |bytes: Option<Vec<u8>>| text(bytes?).parse::<u64>().ok();
        let read_back = time(read(READ_BACK).await?).filter(|_| has_archive);
        // Every release has compared a system's own facts with the restored data.
        let checked =
            if manifest.facts.is_empty() { time(read(CHECKED).await?) } else { read_back };
        Ok(Backup {
            is_intact: read_back.is_some(),
            verified_ms: read_back.and(checked),
            // A damaged record still holds it.
            held: read(HELD).await?.map(|it| serde_json::from_slice(&it).unwrap_or_default()),
            adopted_by: read(ADOPTED).await?.map(text),
            ..Backup::new(*digest, manifest)
        })
    }

    /// Lists the backups of this deployment and those that name none, newest first.
    pub(crate) async fn list(&self) -> Result<Vec<Backup>, BackupError> {
        Ok(Box::pin(self.catalog()).await?.backups)
    }

    /// Lists all backups. One that is damaged or cannot be read is left out and reported, so that it
    /// neither hides the others nor prevents new ones.
    pub(super) fn catalog(&self) -> BoxFuture<'_, Result<Catalog, BackupError>> {
        Box::pin(async move {
            let (names, own) = (self.names().await?, self.deployment.name()?.unwrap_or_default());
            let digest = |name: &String| {
                let hex = name.strip_suffix(MANIFEST).or_else(|| name.strip_suffix(MANIFEST_1))?;
                format!("sha256:{hex}").parse().ok()
            };
            let digests =
                Vec::from_iter(names.iter().filter_map(digest).collect::<BTreeSet<Digest>>());
            let (mut all, mut skipped) = (Vec::new(), Vec::new());
            for batch in digests.chunks(FETCHES) {
                let loads = batch.iter().map(|it| self.load(it, Some(&names)));
                for (digest, found) in batch.iter().zip(join_all(loads).await) {
                    match found {
                        Ok(backup) => all.push(backup),
                        Err(BackupError::NotFound { .. }) => {}
                        Err(why @ (BackupError::Corrupt(_) | BackupError::Failed(_))) => {
                            skipped.push((name(digest, ".*"), why));
                        }
                    }
                }
            }
            // Dates order only the backups of version 1, and those that members began at once.
            all.sort_by_cached_key(|it| {
                Reverse((it.manifest.sequence, it.known_age().is_some(), it.manifest.created_ms))
            });
            let (backups, others): (Vec<_>, Vec<_>) =
                all.into_iter().partition(|it| it.deployment().is_none_or(|name| name == own));
            let catalog = Catalog { backups, others, skipped };
            // A store that gives no backup at all must not look empty.
            match catalog.failure().filter(|_| catalog.backups.is_empty()) {
                Some(failed) => Err(failed),
                None => Ok(catalog),
            }
        })
    }

    /// Fails if a backup that cannot be read may be the one with which the next of `member` must be
    /// compared, since a fall would then go unnoticed. An archive's name tells its member and sequence.
    pub(super) async fn check_comparable(
        &self,
        member: &str,
        catalog: &Catalog,
    ) -> Result<(), BackupError> {
        let Some(omission) = catalog.failure().and(catalog.omission()) else { return Ok(()) };
        let own = catalog.of(member);
        let last = own.iter().find(|it| it.manifest.known_position().is_some()).or(own.first());
        let last = last.map_or(0, |it| it.manifest.sequence);
        let prefix = archive_prefix(self.deployment.name()?.as_deref(), member);
        let sequence = |name: &str| -> Option<u64> {
            name.strip_prefix(&prefix)?.strip_suffix(ARCHIVE)?.split_once('-')?.0.parse().ok()
        };
        let is_newer_unread = self.names().await?.iter().any(|name| {
            sequence(name) > Some(last) && own.iter().all(|it| it.manifest.archive != *name)
        });
        if is_newer_unread {
            return Err(BackupError::Failed(format!(
                "the newest backup of {member} is needed for comparison, but {omission}"
            )));
        }
        Ok(())
    }

    /// Uploads `entries` of `root` as the archive of `manifest`, and completes the manifest.
    pub(super) async fn upload(
        &self,
        root: PathBuf,
        entries: Vec<Entry>,
        manifest: &mut Manifest,
        progress: &Progress,
    ) -> Result<(), BackupError> {
        let total = archive::total_bytes(&entries);
        let prefix = archive_prefix(manifest.deployment.as_deref(), &manifest.member);
        manifest.archive =
            format!("{prefix}{}-{}{ARCHIVE}", manifest.sequence, manifest.created_ms);
        (manifest.data_bytes, manifest.entries) = (total, entries.len() as u64);
        let (send, content) = mpsc::channel(QUEUE);
        // A task of its own, so that it discards the upload even if this future is dropped.
        let upload =
            tokio::spawn(self.store.clone().upload(manifest.archive.clone(), total, content));
        let dropped = CancellationToken::new();
        let _cancel_on_drop = dropped.clone().drop_guard();
        let progress = progress.clone();
        let packed = on_a_thread(move || {
            let report = |done| {
                progress.bytes("stored", done, total);
                if dropped.is_cancelled() { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
            };
            let out = UploadWriter { send: Some(send.clone()), hasher: Sha256::new(), bytes: 0 };
            let out = io::BufWriter::with_capacity(CHUNK_BYTES, out);
            let packed = archive::pack(&root, &entries, out, &report)
                .and_then(|out| out.into_inner().map_err(io::IntoInnerError::into_error));
            match packed {
                Ok(out) => Ok(send.blocking_send(None).ok().map(|()| (out.hasher, out.bytes))),
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(None),
                Err(error) => Err(disk("read", &root)(error)),
            }
        })
        .await;
        let uploaded = upload.await.unwrap_or_else(|why| Err(BackupError::Failed(why.to_string())));
        let packed = packed?;
        uploaded?;
        let (hasher, bytes) = packed.ok_or(BackupError::Failed("the upload ended".to_owned()))?;
        manifest.archive_digest = Digest::from_bytes(hasher.finalize().into()).to_string();
        manifest.archive_bytes = bytes;
        Ok(())
    }

    /// Stores the manifest, with which the backup comes into existence.
    pub(super) async fn publish(&self, manifest: Manifest) -> Result<Backup, BackupError> {
        let encoded = serde_json::to_vec_pretty(&manifest);
        let mut bytes = encoded.map_err(|error| BackupError::Failed(error.to_string()))?;
        bytes.push(b'\n');
        let digest = Digest::of(&bytes);
        self.store.write(&name(&digest, MANIFEST), bytes).await?;
        Ok(Backup::new(digest, manifest))
    }

    /// Keeps a backup from expiring, because of `fall`.
    pub(super) async fn hold(&self, digest: &Digest, fall: &Fall) -> Result<(), BackupError> {
        let bytes = serde_json::to_vec(fall).map_err(|why| BackupError::Failed(why.to_string()))?;
        self.store.write(&name(digest, HELD), bytes).await
    }

    /// Lets a backup that is held, or that names no deployment, expire like this deployment's others.
    pub(super) async fn release(&self, backup: &Backup) -> Result<(), BackupError> {
        if backup.deployment().is_some() {
            return self.store.delete(&name(&backup.digest, HELD)).await;
        }
        let own = self.deployment.name()?.unwrap_or_default();
        self.store.write(&name(&backup.digest, ADOPTED), format!("{own}\n").into_bytes()).await
    }

    /// Records a test restore that passed. Returns its time if it `has_checked` the contents.
    pub(super) async fn mark_tested(
        &self,
        digest: &Digest,
        has_checked: bool,
    ) -> Result<Option<u64>, BackupError> {
        let now = now_ms();
        for ending in [READ_BACK].into_iter().chain(has_checked.then_some(CHECKED)) {
            self.store.write(&name(digest, ending), format!("{now}\n").into_bytes()).await?;
        }
        Ok(has_checked.then_some(now))
    }

    /// Withdraws the record of a test restore, so that retention keeps an older backup instead.
    pub(super) async fn mark_damaged(&self, digest: &Digest) {
        if let Err(why) = self.store.delete(&name(digest, READ_BACK)).await {
            tracing::warn!(%digest, %why, "a damaged backup is still recorded as verified");
        }
    }

    pub(super) async fn delete(&self, backup: &Backup) -> Result<(), BackupError> {
        let held = backup.held.as_ref().map(|_| HELD);
        let adopted = backup.adopted_by.as_ref().map(|_| ADOPTED);
        let manifest = if adopted.is_some() { MANIFEST_1 } else { MANIFEST };
        let endings = [Some(CHECKED), Some(READ_BACK), Some(manifest), held, adopted];
        for ending in endings.into_iter().flatten() {
            self.store.delete(&name(&backup.digest, ending)).await?;
        }
        self.store.delete(&backup.manifest.archive).await
    }

    /// Deletes the archives that this deployment's interrupted backups of `member` have left. None may
    /// be under way.
    pub(super) async fn sweep(&self, member: &str, listed: &Catalog) -> Result<(), BackupError> {
        let names = self.names().await?;
        let listed: Vec<&Backup> = listed.backups.iter().chain(&listed.others).collect();
        let named: BTreeSet<&str> = listed.iter().map(|it| it.manifest.archive.as_str()).collect();
        // An archive may belong to a manifest that cannot be read just now.
        let is_listing_whole =
            names.iter().filter(|name| name.ends_with(MANIFEST_1)).count() == listed.len();
        let own = archive_prefix(self.deployment.name()?.as_deref(), member);
        for name in names.iter().filter(|name| name.starts_with(&own)) {
            let is_orphan = is_listing_whole && !named.contains(name.as_str());
            if name.ends_with(PARTIAL) || (name.ends_with(ARCHIVE) && is_orphan) {
                self.store.delete(name).await?;
            }
        }
        Ok(())
    }

    async fn open(&self, manifest: &Manifest) -> Result<Download, BackupError> {
        let Manifest { archive, archive_bytes, .. } = manifest;
        match self.store.open(archive).await? {
            Some((length, chunks)) if length == *archive_bytes => Ok((length, chunks)),
            Some((length, _)) => Err(BackupError::Corrupt(format!(
                "its archive has {length} bytes instead of {archive_bytes}"
            ))),
            None => Err(BackupError::Corrupt(format!("its archive {archive:?} is missing"))),
        }
    }

    /// Streams the backup into the empty folder `into`, or without one only checks it. The folder's
    /// content must not be used unless this succeeds. It also fails if the member would ignore the data.
    pub(crate) async fn unpack(
        &self,
        backup: &Backup,
        into: Option<&Path>,
        progress: &Progress,
    ) -> Result<(), BackupError> {
        let unpacked = Box::pin(self.stream(&backup.manifest, into, progress)).await;
        if let Err(BackupError::Corrupt(_)) = unpacked {
            self.mark_damaged(&backup.digest).await;
        }
        let files = unpacked?;
        let Some(reader) = self.guarded.reader() else { return Ok(()) };
        match reader.read_disk(DiskRead::Listing(&files), PREFLIGHT_MAX).await {
            Err(why) if !why.is_expected() => Err(BackupError::Failed(why.into())),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn stream(
        &self,
        manifest: &Manifest,
        into: Option<&Path>,
        progress: &Progress,
    ) -> Result<Files, BackupError> {
        let (length, mut chunks) = self.open(manifest).await?;
        let (send, receive) = mpsc::channel(QUEUE);
        let (expected, into) = (manifest.clone(), into.map(Path::to_owned));
        let unpack = on_a_thread(move || {
            archive::unpack(
                DownloadReader { receive, chunk: Bytes::new() },
                &expected,
                into.as_deref(),
            )
        });
        // `None` if the unpacking has failed first.
        let download = async move {
            let (mut hasher, mut done) = (Sha256::new(), 0_u64);
            while let Some(chunk) = chunks.try_next().await? {
                hasher.update(&chunk);
                done += chunk.len() as u64;
                progress.bytes("fetched", done, length);
                if done > length || send.send(chunk).await.is_err() {
                    return Ok(None);
                }
            }
            Ok::<_, BackupError>(Some(Digest::from_bytes(hasher.finalize().into()).to_string()))
        };
        let (downloaded, unpacked) = tokio::join!(download, unpack);
        let digest = downloaded?;
        let files = unpacked?;
        if digest.as_ref() == Some(&manifest.archive_digest) {
            return Ok(files);
        }
        Err(BackupError::Corrupt("its archive does not have the manifest's digest".to_owned()))
    }

    /// Returns the conditions on a backup that `action` is to restore. Only a `preflight` reads the
    /// archive, and only a small one.
    pub(crate) async fn conditions(
        &self,
        backup: &Backup,
        action: &Action,
        preflight: Option<&mut Preflight>,
    ) -> Vec<Precondition> {
        let mut intact = self.open(&backup.manifest).await.map(drop);
        if let Some(preflight) = preflight {
            let age = backup.spoken_age();
            preflight.warnings.push(format!("the backup is {age}; later writes are lost"));
            if backup.deployment().is_none() {
                let unnamed = "the backup names no deployment; check that it is of this one";
                preflight.warnings.push(unnamed.to_owned());
            }
            if backup.manifest.archive_bytes <= PREFLIGHT_BYTES_MAX {
                intact = self.unpack(backup, None, &Progress::default()).await;
            } else {
                let later = "the archive's digest is checked during the download, before the member \
                             is stopped";
                preflight.warnings.push(later.to_owned());
            }
        }
        let verify = shell::quorate("data verify").argument(backup.digest);
        let next = format!("run `{verify}` on a member's host, or add --param unverified=yes");
        let verified = match backup.verified_ms.map(known_since) {
            Some(Some(age)) if age <= self.verified_within => {
                Ok(format!("it passed a test restore {} ago", spoken(age)))
            }
            _ if action.param("unverified") == Some("yes") => {
                Ok("the proposal accepts a backup without a recent test restore".to_owned())
            }
            Some(Some(age)) => {
                Err(format!("its last test restore was {} ago; {next}", spoken(age)))
            }
            Some(None) => Err(format!("its last test restore is dated in the future; {next}")),
            None if backup.is_intact => Err(format!(
                "nothing has checked its contents; with `check` in [adapter.data], {next}"
            )),
            None => Err(format!("it has passed no test restore; {next}")),
        };
        let intact = intact.map(|()| backup.summary()).map_err(String::from);
        let all = [
            ("backup", Some(intact)),
            ("backup-verified", Some(verified)),
            ("backup-deployment", self.foreign(backup, action)),
            ("backup-links", links::accepted(&backup.manifest.links, action)),
        ];
        all.into_iter().filter_map(|(name, result)| Some(Precondition::of(name, result?))).collect()
    }

    /// Requires that `action` accepts `backup`, unless that is this deployment's or names none.
    fn foreign(&self, backup: &Backup, action: &Action) -> Option<Result<String, String>> {
        let named = backup.deployment()?;
        let fact = match self.deployment.name() {
            Ok(own) if own.as_deref().unwrap_or_default() == named => return None,
            Ok(_) => format!("it is a backup of another deployment, {named}"),
            Err(why) => why.to_string(),
        };
        Some(if action.param("other-deployment") == Some("yes") {
            Ok(fact)
        } else {
            Err(format!("{fact}; to restore it anyway, add --param other-deployment=yes"))
        })
    }
}

/// Returns whether `entries` of `root` still give the archive of `manifest`. A write through a memory map
/// need not change a file's time, so only a second reading shows it.
pub(super) async fn packs_alike(root: PathBuf, entries: Vec<Entry>, manifest: &Manifest) -> bool {
    let dropped = CancellationToken::new();
    let _cancel_on_drop = dropped.clone().drop_guard();
    let packed = on_a_thread(move || {
        let report = |_: u64| {
            if dropped.is_cancelled() { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
        };
        let out = UploadWriter { send: None, hasher: Sha256::new(), bytes: 0 };
        let out = archive::pack(&root, &entries, out, &report).map_err(disk("read", &root))?;
        Ok(Digest::from_bytes(out.hasher.finalize().into()))
    });
    packed.await.is_ok_and(|digest| digest.to_string() == manifest.archive_digest)
}

struct UploadWriter {
    /// `None` if only the digest is wanted.
    send: Option<mpsc::Sender<Option<Bytes>>>,
    hasher: Sha256,
    bytes: u64,
}

impl Write for UploadWriter {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.hasher.update(buffer);
        self.bytes += buffer.len() as u64;
        let Some(send) = &self.send else { return Ok(buffer.len()) };
        let sent = send.blocking_send(Some(Bytes::copy_from_slice(buffer)));
        sent.map(|()| buffer.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct DownloadReader {
    receive: mpsc::Receiver<Bytes>,
    chunk: Bytes,
}

impl io::BufRead for DownloadReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.receive.blocking_recv() else { break };
            self.chunk = chunk;
        }
        Ok(&self.chunk)
    }

    fn consume(&mut self, count: usize) {
        self.chunk.advance(count);
    }
}

impl io::Read for DownloadReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = io::Read::read(&mut io::BufRead::fill_buf(self)?, buffer)?;
        self.chunk.advance(count);
        Ok(count)
    }
}
