//! Creates a coordinator's stores, which `coordinator run` never does.

use std::path::{Path, PathBuf};

use quorate_attest::{
    charter::Charter,
    key::VerifierKey,
    signed::{Signed, SignedError},
};
use quorate_platform::file;
use quorate_platform::key_file::{self, KeyFileError};
use quorate_store::{Disk, Store};

use crate::runtime::config::{Config, ConfigError};

/// An error from creating the stores. Existing files are unchanged.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum CreateError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The charter or the data directory.
    #[error("{path}: {source}", path = path.display())]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{path} is not a charter: {source}", path = path.display())]
    Charter { path: PathBuf, source: SignedError },
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// The charter knows no such coordinator, or knows it by another key.
    #[error("the charter lists no coordinator {id} with the key of {path}", path = path.display())]
    NotInCharter { id: u64, path: PathBuf },
    #[error(transparent)]
    Store(#[from] quorate_store::CreateError),
}

/// Creates the empty stores that the configuration at `path` names, bound to the charter's origin
/// and to the cosigning key. Durable when it returns.
pub fn create(path: &Path) -> Result<(), CreateError> {
    let config = Config::load(path)?;
    let bytes = file::read(&config.charter, file::TEXT_BYTES_MAX)
        .map_err(|source| CreateError::Io { path: config.charter.clone(), source })?;
    let charter: Signed<Charter> = Signed::parse(&file::tidy_note(bytes))
        .map_err(|source| CreateError::Charter { path: config.charter.clone(), source })?;
    let signer = own_key(&config, &charter.statement)?;
    key_file::create_directory(&config.data_dir)?;
    key_file::take_unused(&config.cosign_key)?;
    let disk = Disk::Directory(config.data_dir);
    Ok(Store::create(&disk, &charter.statement.origin, config.id, &signer)?)
}

/// Returns the charter's line of this coordinator, if it is of the key on this disk.
fn own_key(config: &Config, charter: &Charter) -> Result<VerifierKey, CreateError> {
    let secret = key_file::load(&config.cosign_key)?;
    let mut keys = charter.coordinator.iter();
    keys.find(|key| {
        charter.node_id(key.name()) == Some(config.id) && *key.public() == secret.public()
    })
    .cloned()
    .ok_or_else(|| CreateError::NotInCharter { id: config.id, path: config.cosign_key.clone() })
}
