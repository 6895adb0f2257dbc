//! A validator's record of its last signature, which keeps it from signing twice at one height.
//!
//! CometBFT refuses to start without that file, but accepts one that was reset or restored from a copy.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_attest::mutant;
use quorate_member::agent::AgentLink;
use quorate_member::primitive::Precondition;
use quorate_member::primitive::restart::SIGNING_STATE;
use quorate_platform::{blocking, file};
use serde_json::Value;
use tokio::sync::Mutex;

use super::settings::Settings;

const STATE_FILE: &str = "data/priv_validator_state.json";

/// The signing state of the own node.
#[derive(Debug)]
pub(super) struct SigningState {
    home: Option<PathBuf>,
    agent: AgentLink,
    /// The file, once the settings are read. A node with a remote signer has none.
    path: OnceLock<Option<PathBuf>>,
    /// Held during a reading, so that a disk that hangs blocks only one thread.
    reading: Arc<Mutex<()>>,
    /// The height in the file when this process last found it in order; 0 before that.
    seen: AtomicU64,
}

impl SigningState {
    pub(super) fn new(home: Option<PathBuf>, agent: AgentLink) -> Self {
        let (path, reading, seen) = Default::default();
        Self { home, agent, path, reading, seen }
    }

    /// Notes the signed height of a node that participates. Returns the height of the block before it,
    /// which the node had stored by then.
    pub(super) async fn note(self: &Arc<Self>, deadline: Duration) -> Option<u64> {
        let (_, height) = self.read(deadline).await?;
        self.seen.store(height, Ordering::Relaxed);
        height.checked_sub(1)
    }

    /// Returns a failed condition if the file has forgotten a signature.
    pub(super) async fn check(self: &Arc<Self>, deadline: Duration) -> Option<Precondition> {
        // The file is read last, because a running node goes on signing.
        let signed = self.signed();
        let (path, height) = self.read(deadline).await?;
        if height >= signed || mutant::is("lost-signing-state-restarts") {
            self.seen.fetch_max(height, Ordering::Relaxed);
            return None;
        }
        let fact = format!(
            "it could sign twice: it has signed at height {signed}, but {} is at {height}; put the \
             newest file back, or, once the chain has gone on without it, propose its restart with \
             `--param planned=yes --accept-loss unrelated`",
            path.display()
        );
        Some(Precondition::check(SIGNING_STATE, false, fact))
    }

    /// Returns the height at which the node is known to have signed, or 0.
    fn signed(&self) -> u64 {
        let seen = Some(self.seen.load(Ordering::Relaxed)).filter(|seen| *seen > 0);
        seen.or_else(|| self.agent.remembered()?.known.mark?.data.flushed).unwrap_or(0)
    }

    /// Returns the state's file and the key's, which new data must not replace, or else why the state
    /// cannot be kept.
    pub(super) async fn files(
        self: &Arc<Self>,
        has_key: bool,
        deadline: Duration,
    ) -> Result<Vec<PathBuf>, String> {
        let signed = self.signed();
        let read = self.read(deadline).await.filter(|(_, height)| *height >= signed);
        if let Some(((state, _), home)) = read.zip(self.home.clone()) {
            let key = move || Some(Settings::read(&home).ok()??.key_file(&home));
            let key = blocking::run(key).await.ok().flatten();
            return Ok([state].into_iter().chain(key).collect());
        }
        match self.path.get() {
            Some(None) => Ok(Vec::new()),
            _ if !has_key && signed == 0 => Ok(Vec::new()),
            Some(Some(path)) => Err(format!(
                "it could sign twice: {} is unreadable or outdated; put the newest file back, or write \
                 {{\"height\":\"N\",\"round\":0,\"step\":0}} there, with an N above every height that \
                 it may have signed",
                path.display()
            )),
            None => Err("it could sign twice, because its signing state cannot be found; set \
                         [adapter.cometbft] home, and let the agent read config/config.toml there"
                .to_owned()),
        }
    }

    pub(super) async fn read(self: &Arc<Self>, deadline: Duration) -> Option<(PathBuf, u64)> {
        let (this, home) = (Arc::clone(self), self.home.clone()?);
        let read = async move {
            let alone = Arc::clone(&this.reading).lock_owned().await;
            let work = move || {
                let _alone = alone;
                let path = this.locate(&home)?;
                let bytes = file::read(&path, file::TEXT_BYTES_MAX).ok()?;
                let state: Value = serde_json::from_slice(&bytes).ok()?;
                Some((path, state["height"].as_str()?.parse::<u64>().ok()?))
            };
            blocking::run(work).await.ok().flatten()
        };
        tokio::time::timeout(deadline, read).await.ok().flatten()
    }

    fn locate(&self, home: &Path) -> Option<PathBuf> {
        if let Some(known) = self.path.get() {
            return known.clone();
        }
        let settings = Settings::read(home).ok()??;
        let name = settings.text("priv_validator_state_file").unwrap_or(STATE_FILE);
        let is_local = settings.text("priv_validator_laddr").is_none();
        self.path.get_or_init(|| is_local.then(|| home.join(name))).clone()
    }
}
