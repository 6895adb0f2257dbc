//! The place that holds one cluster's backups, as a flat list of named objects: a folder, or a
//! prefix in an S3 bucket. An object appears complete or not at all.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::bytes::Bytes;
use quorate_member::host::durable::ignore_missing;
use quorate_platform::file;
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use super::BackupError;
use super::archive::CHUNK_BYTES;
use super::error::{disk, on_a_thread};
use super::s3::Bucket;
use super::volume::MARKER;

/// The ending of an object that is still being written to a folder.
pub(super) const PARTIAL: &str = ".partial";

/// An object's length and content.
pub(super) type Download = (u64, BoxStream<'static, Result<Bytes, BackupError>>);
/// The content of an upload. `None` completes it; an upload that ends otherwise is discarded.
pub(super) type Upload = mpsc::Receiver<Option<Bytes>>;

/// One cluster's part of a store.
#[derive(Debug, Clone, derive_more::Display)]
pub(super) enum Store {
    #[display("{}", _0.display())]
    Folder(PathBuf),
    #[display("{_0}")]
    S3(Box<Bucket>),
}

impl Store {
    pub(super) async fn names(&self) -> Result<Vec<String>, BackupError> {
        match self {
            Self::S3(bucket) => bucket.names().await,
            Self::Folder(folder) => {
                let folder = folder.clone();
                let names = on_a_thread(move || {
                    quorate_member::host::disk_identity::entries(&folder)
                        .map_err(disk("list", &folder))
                });
                Ok(names.await?.into_iter().filter_map(|name| name.into_string().ok()).collect())
            }
        }
    }

    /// Opens an object; `None` if there is none.
    pub(super) async fn open(&self, name: &str) -> Result<Option<Download>, BackupError> {
        let path = match self {
            Self::S3(bucket) => return bucket.open(name).await,
            Self::Folder(folder) => folder.join(name),
        };
        let failed = disk("read", &path);
        let file = match tokio::fs::File::open(&path).await {
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(&failed)?,
        };
        let length = file.metadata().await.map_err(&failed)?.len();
        Ok(Some((length, ReaderStream::with_capacity(file, CHUNK_BYTES).map_err(failed).boxed())))
    }

    /// Reads an object of at most 1 MiB; `None` if there is none.
    pub(super) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        let Some((_, mut chunks)) = self.open(name).await? else { return Ok(None) };
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.try_next().await? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() as u64 > file::TEXT_BYTES_MAX {
                return Err(BackupError::Corrupt(format!("{name} is larger than 1 MiB")));
            }
        }
        Ok(Some(bytes))
    }

    /// Writes a small object.
    pub(super) async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        if let Self::S3(bucket) = self {
            return bucket.write(name, bytes).await;
        }
        let (send, content) = mpsc::channel(2);
        for piece in [Some(bytes.into()), None] {
            // The channel has room for both.
            drop(send.try_send(piece));
        }
        self.clone().upload(name.to_owned(), 0, content).await
    }

    /// Writes an object of up to about `bytes` bytes from a stream.
    pub(super) async fn upload(
        self,
        name: String,
        bytes: u64,
        content: Upload,
    ) -> Result<(), BackupError> {
        match self {
            Self::S3(bucket) => bucket.upload(&name, bytes, content).await,
            Self::Folder(folder) => {
                on_a_thread(move || {
                    let partial = folder.join(format!("{name}{PARTIAL}"));
                    let written = save(&partial, &folder.join(&name), content);
                    if written.is_err() {
                        drop(fs::remove_file(&partial));
                    }
                    written.map_err(disk("write to", &folder))
                })
                .await
            }
        }
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let path = match self {
            Self::S3(bucket) => return bucket.delete(name).await,
            Self::Folder(folder) => folder.join(name),
        };
        ignore_missing(tokio::fs::remove_file(&path).await).map_err(disk("delete", &path))
    }
}

fn save(partial: &Path, path: &Path, mut content: Upload) -> io::Result<()> {
    let folder = file::parent(path);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let marker = file::parent(folder).join(MARKER);
    if !marker.exists() {
        fs::write(marker, b"")?;
    }
    // A crash may have left one.
    drop(fs::remove_file(partial));
    let mut out = file::create_private(partial)?;
    file::give_to_owner(&out, folder);
    let cut_off = || io::Error::other("the backup was cut off");
    while let Some(chunk) = content.blocking_recv().ok_or_else(cut_off)? {
        out.write_all(&chunk)?;
    }
    out.sync_all()?;
    fs::rename(partial, path)?;
    file::sync_directory(folder)
}
