//! The files read at start, and the errors that prevent a start.

use std::{io, path::PathBuf, sync::Arc};

use quorate_attest::{
    charter::Charter,
    key::{CosignSigner, KeyError},
    leaf::{Leaf, LeafError},
    signed::Signed,
};
use quorate_platform::{
    file,
    identity::Identity,
    key_file::{self, KeyFileError},
    tls::{TlsError, TlsMaterial},
};
use quorate_store::{Fault, OpenError};

use crate::{
    replica::raft::rollback::RolledBack, runtime::config::Config, signer, storage::recovered,
};

/// The reason why a coordinator did not start or become ready.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum StartError {
    #[error("{path}: {source}", path = path.display())]
    CharterFile { path: PathBuf, source: io::Error },
    /// The charter file holds no charter leaf.
    #[error("{path} is not a charter leaf: {source}", path = path.display())]
    CharterLeaf { path: PathBuf, source: Box<LeafError> },
    /// The charter file holds another leaf.
    #[error("{path} holds a leaf that is not a charter", path = path.display())]
    NoCharter { path: PathBuf },
    /// The cosigning key's file is missing, readable by others, or invalid.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    #[error("the cosigning key is refused: {0}")]
    Key(#[from] KeyError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the TLS certificate names {have}, this coordinator is {want}")]
    Identity {
        have: String,
        /// The identity required by the configuration and the charter.
        want: String,
    },
    #[error("the charter lists no coordinator {name} with the key of {path}", path = path.display())]
    NotInCharter {
        /// Our key name.
        name: String,
        /// The key's file.
        path: PathBuf,
    },
    #[error("reader_listen serves plain text, which only a network with a path part `demo` may do")]
    PlainTextOutsideDemo,
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The disk is too slow for the configured timeouts: no leader would ever be elected.
    #[error(
        "half of the fsyncs of {path} take over {fsync_ms} ms: raft.election_min_ms = {have_ms} must \
         be at least {want_ms}",
        path = path.display()
    )]
    SlowDisk {
        /// The data directory.
        path: PathBuf,
        /// The measured median.
        fsync_ms: u128,
        /// The configured timeout.
        have_ms: u64,
        /// Three times the measured time.
        want_ms: u128,
    },
    /// A file or socket operation failed.
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
    /// Raft cannot be set up.
    #[error("Raft cannot start: {0}")]
    Raft(String),
    #[error(transparent)]
    Signer(#[from] signer::StartError),
    /// This coordinator's disk was rolled back.
    #[error(transparent)]
    RolledBack(#[from] RolledBack),
    /// gRPC reflection cannot be built from the descriptors.
    #[error("the reflection service cannot be built: {0}")]
    Reflection(String),
    /// The store failed while starting.
    #[error("this replica has stopped: {0}")]
    Fault(Arc<Fault>),
}

impl StartError {
    /// Returns whether another process has this coordinator's store open.
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Store(OpenError::Locked { .. }))
    }

    /// Returns whether a store file is missing, empty, truncated or corrupt.
    #[must_use]
    pub fn is_data_lost(&self) -> bool {
        matches!(self, Self::Store(error) if error.is_data_lost())
    }
}

/// The charter, keys and certificates, read before the store is opened.
pub(super) struct Files {
    pub(super) charter: Signed<Charter>,
    pub(super) tls: TlsMaterial,
    pub(super) identity: Identity,
    pub(super) state_key: signer::verify::StateKey,
}

/// Returns the charter of the store's incarnation, which `recover apply` keeps in the data directory.
fn after_recovery(config: &Config, file: Signed<Charter>) -> Result<Signed<Charter>, StartError> {
    if recovered::is_interrupted(config) {
        let source = io::Error::other("run the same command again to finish it");
        let what = "`quorate recover apply` was interrupted".to_owned();
        return Err(StartError::Io { what, source });
    }
    let what = "cannot read the recovered charter".to_owned();
    recovered::newest_charter(config, file).map_err(|source| StartError::Io { what, source })
}

impl Files {
    pub(super) fn load(config: &Config) -> Result<Self, StartError> {
        let path = config.charter.clone();
        let bytes = file::read(&path, file::TEXT_BYTES_MAX)
            .map_err(|source| StartError::CharterFile { path: path.clone(), source })?;
        let leaf = Leaf::parse(&file::tidy_note(bytes)).map_err(|source| {
            StartError::CharterLeaf { path: path.clone(), source: Box::new(source) }
        })?;
        let Leaf::Charter(charter) = leaf else { return Err(StartError::NoCharter { path }) };
        let charter = after_recovery(config, charter)?;
        let network = charter.statement.origin.network.clone();
        let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca)?;
        tls.follow_charter(&charter.statement);
        let identity = Identity::coordinator(network, config.id).map_err(TlsError::Identity)?;
        if *tls.identity() != identity {
            let (have, want) = (tls.identity().to_string(), identity.to_string());
            return Err(StartError::Identity { have, want });
        }
        let name = identity.key_name();
        let secret = key_file::load(&config.cosign_key)?;
        let state_key = signer::verify::StateKey::of(&secret);
        let signer = CosignSigner::new(name.clone(), secret);
        if !charter.statement.coordinator.contains(signer.vkey()) {
            let (name, path) = (name.to_string(), config.cosign_key.clone());
            return Err(StartError::NotInCharter { name, path });
        }
        let is_demo = identity.network().as_str().split('/').any(|part| part == "demo");
        if config.reader_listen.is_some() && !is_demo {
            return Err(StartError::PlainTextOutsideDemo);
        }
        Ok(Self { charter, tls, identity, state_key })
    }
}
