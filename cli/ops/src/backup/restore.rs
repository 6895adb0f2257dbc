//! Prepares a host without a store for a new incarnation, from a backup.
//!
//! This takes the place of `recover collect`. Each file is written atomically and only if it is
//! missing, so a restore that was killed is simply run again.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::Digest;
use quorate_attest::key::{KeyType, VerifierKey};
use quorate_attest::signed::Signed;
use quorate_coordinator::Config;
use quorate_coordinator::storage::recovered;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Identity;
use quorate_platform::key_file;

use super::check::{self, Summary, VerifiedBackup};
use super::create::{load, named_files, read_local, stored_at};
use super::format::{Item, Kind, Reader, StagedFile, refused};
use super::{OnProgress, Progress, Stage};
use crate::failure::{Failure, LocalReason};
use crate::incarnation::{self, Collect, Collection};
use crate::{audit, files};

/// The unpacked log in the data directory, until it is collected.
const EXPORT: &str = "restore.export";
/// The files of a store.
const STORE: [&str; 3] = ["raft.redb", "leaves.redb", "sign_once.redb"];

/// The options of a restore.
#[derive(Debug, Clone, Default)]
pub struct Restore {
    /// The backup.
    pub backup: PathBuf,
    /// The coordinator's configuration. If it is missing, the backup's is written there.
    pub config: PathBuf,
    /// A charter that the log must hold, besides the one that the configuration names.
    pub pinned: Option<Charter>,
    /// The configurations of agents on this host, besides those in the usual places.
    pub agent_configs: Vec<PathBuf>,
    /// The path of the collection for the operators.
    pub out: PathBuf,
}

/// The result of a restore.
#[derive(Debug, Clone)]
pub struct Restored {
    /// The backup.
    pub backup: Summary,
    /// The collection, from which `recover plan` continues.
    pub collection: Collection,
    /// The configuration files and keys that this run wrote.
    pub written: Vec<PathBuf>,
    /// The TLS files that the coordinator still lacks.
    pub missing: Vec<PathBuf>,
}

/// Verifies the whole backup, then unpacks it and writes this host's collection.
///
/// # Errors
/// The backup is truncated, changed or foreign, in which case nothing was written; the host has a
/// store; or the disk failed.
pub fn restore(request: &Restore, progress: OnProgress<'_>) -> Result<Restored, Failure> {
    let path = request.backup.as_path();
    if path.as_os_str() == "-" || path.metadata().is_ok_and(|it| !it.is_file()) {
        let message = format!("{}: a restore reads the backup twice", path.display());
        return Err(Failure::usage(message).help("save the backup to a regular file first"));
    }
    let existing = request.config.exists().then(|| load(&request.config)).transpose()?;
    existing.as_ref().map_or(Ok(()), refuse_store)?;
    let own = existing.as_ref().map(own_charter).transpose()?.flatten();
    let pinned: Vec<&Charter> = request.pinned.iter().chain(&own).collect();
    if pinned.is_empty() {
        return Err(Failure::usage("this host has no charter to verify the backup against")
            .help("add `--charter FILE`, with charter.leaf from an operator or an agent"));
    }
    let verified = check::read(audit::open(path)?, path, &pinned, progress)?;

    let mut written = Vec::new();
    let config = install_files(&request.config, &verified, &mut written)?;
    create_key(&config, &verified.summary, &mut written)?;
    key_file::create_directory(&config.data_dir)?;
    let export = config.data_dir.join(EXPORT);
    let staged = StagedFile::create(export.clone())?;
    unpack(path, verified.summary.checksum, &config.data_dir, &staged, progress)?;
    let collection = incarnation::collect(&Collect {
        config: request.config.clone(),
        agent_configs: request.agent_configs.clone(),
        source: Some(export),
        out: Some(request.out.clone()),
        ..Collect::default()
    })?;
    let missing = named_files(&config).into_iter().map(|(_, path)| path.to_owned());
    let missing = missing.filter(|path| !path.exists()).collect();
    Ok(Restored { backup: verified.summary, collection, written, missing })
}

fn refuse_store(config: &Config) -> Result<(), Failure> {
    let Some(name) = STORE.iter().find(|name| config.data_dir.join(name).exists()) else {
        return Ok(());
    };
    let message = format!("{} holds a store ({name})", config.data_dir.display());
    Err(Failure::local(LocalReason::RecoveryRefused, message).help(
        "`quorate recover collect` continues from that store and loses less; if it is damaged or \
         empty, stop the coordinator, move its *.redb files elsewhere and repeat this command",
    ))
}

/// Returns the charter that this host's coordinator would start with, if it has one.
fn own_charter(config: &Config) -> Result<Option<Charter>, Failure> {
    if !config.charter.exists() {
        return Ok(None);
    }
    let configured = Signed::new(files::read_charter(&config.charter)?, Vec::new());
    let newest = recovered::newest_charter(config, configured);
    Ok(Some(newest.map_err(|why| Failure::file(&config.data_dir, why))?.statement))
}

/// Writes the coordinator's files that the host lacks, and returns its configuration.
fn install_files(
    at: &Path,
    backup: &VerifiedBackup,
    written: &mut Vec<PathBuf>,
) -> Result<Config, Failure> {
    let saved = backup.files.get(&Kind::Config);
    if !at.exists() {
        let saved = saved.ok_or_else(|| {
            let message = format!("{} is missing, and the backup holds no configuration", at.display());
            Failure::config(message)
                .help("copy the coordinator's folder without `data` to this host, and name it with --config")
        })?;
        write(at, saved)?;
        written.push(at.to_owned());
    }
    let config = load(at)?;
    refuse_store(&config)?;
    let is_same_coordinator = saved.and_then(|bytes| id_in(bytes)) == Some(config.id);
    for (kind, path) in named_files(&config) {
        // The log does not sign these sections, so they cannot direct a write to another folder.
        let is_beside = file::parent(path) == file::parent(at);
        if let Some(bytes) = backup.files.get(&kind)
            && is_same_coordinator
            && is_beside
            && !path.exists()
        {
            write(path, bytes)?;
            written.push(path.to_owned());
        }
    }
    if !config.charter.exists() {
        return Err(Failure::file(&config.charter, "the coordinator's charter is missing")
            .help("copy charter.leaf there, and repeat this command"));
    }
    Ok(config)
}

fn id_in(config: &[u8]) -> Option<u64> {
    let text = file::tidy(&file::decode(config).ok()?);
    text.parse::<toml::Table>().ok()?.get("id")?.as_integer()?.try_into().ok()
}

/// Generates the cosigning key, unless it has survived. Either one signs only the new origin.
fn create_key(
    config: &Config,
    backup: &Summary,
    written: &mut Vec<PathBuf>,
) -> Result<(), Failure> {
    let path = &config.cosign_key;
    if path.exists() {
        return Ok(());
    }
    let identity = Identity::coordinator(backup.origin.network.clone(), config.id);
    let name = identity.map_err(|why| Failure::usage(why.to_string()))?.key_name();
    let secret = files::new_secret()?;
    let vkey = VerifierKey::new(name, KeyType::Cosignature, secret.public());
    // The secret is last, so that a repeated run never keeps one without its public key.
    write(&key_file::vkey_path(path), format!("{vkey}\n").as_bytes())?;
    write(path, secret.to_pem().as_bytes())?;
    written.push(path.clone());
    Ok(())
}

/// Copies the log to `export`, and the records into the data directory.
fn unpack(
    path: &Path,
    verified: Digest,
    data_dir: &Path,
    export: &StagedFile,
    progress: OnProgress<'_>,
) -> Result<(), Failure> {
    let mut reader = Reader::open(audit::open(path)?, path)?;
    loop {
        let item = reader.next()?;
        progress(Progress { stage: Stage::Unpack, done: reader.offset, total: reader.size });
        match item {
            Item::Section(Kind::Log, bytes) => {
                (&export.file).write_all(&bytes).map_err(|why| Failure::file(data_dir, why))?;
            }
            Item::Section(kind @ (Kind::Record | Kind::Evidence), bytes) => {
                let digest = Digest::of(&bytes);
                if read_local(data_dir, kind, &digest).is_none() {
                    write(&stored_at(data_dir, kind, &digest), &bytes)?;
                }
            }
            Item::Section(..) => {}
            Item::End(checksum) if checksum == verified => return Ok(()),
            Item::End(_) => return Err(refused(path, "it was replaced during the restore")),
        }
    }
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    key_file::create_directory(file::parent(path))?;
    let options = Replace::PRIVATE.failpoints(Failpoint::FileToRename, Failpoint::FileRenamed);
    file::replace(path, bytes, options).map_err(|why| Failure::file(path, why))
}
