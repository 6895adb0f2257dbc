//! Keeps the TLS authorities to those that the newest charter pins.
//!
//! A replica applies an amendment without verifying its signatures. So this task verifies them:
//! otherwise a Byzantine leader could make its own authority the issuer of every name.

use quorate_attest::{charter::Charter, history::verify_amendment, signed::Signed};
use quorate_platform::{blocking, tls::TlsMaterial};

use crate::{
    replica::{handle::Handle, raft::roster::Charters},
    storage::catalog,
};

/// The charter whose pins are in force.
pub(super) struct Authorities {
    handle: Handle,
    tls: TlsMaterial,
    /// The configured charter, or the newest of its verified amendments.
    verified: Charter,
    /// The number of leaves that were searched for amendments.
    searched: u64,
}

impl Authorities {
    /// Applies the pins of the newest charter on the disk. Call it before any listener starts.
    pub(super) async fn start(handle: Handle, tls: TlsMaterial, configured: Charter) -> Self {
        let mut authorities = Self { handle, tls, verified: configured, searched: 0 };
        let charters = authorities.handle.roster().charters();
        authorities.catch_up(&charters).await;
        authorities
    }

    /// Follows every later amendment.
    pub(super) async fn run(mut self) {
        let (mut changes, mut sizes) = (self.handle.roster().watch(), self.handle.leaves().watch());
        loop {
            let charters = changes.borrow_and_update().clone();
            let is_behind = !self.catch_up(&charters).await;
            let changed = tokio::select! {
                changed = changes.changed() => changed,
                // The state may show an amendment before its leaf is stored.
                changed = sizes.changed(), if is_behind => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Returns whether the pins are those of the roster's charter.
    async fn catch_up(&mut self, charters: &Charters) -> bool {
        let Some(known) = charters.known.as_ref().map(|it| &it.charter) else { return true };
        if !known.has_parties() && !self.verified.has_parties() {
            return true;
        }
        if known.epoch > self.verified.epoch
            && let Err(why) = self.verify_stored().await
        {
            tracing::error!(
                why,
                "cannot read the amendments, so the TLS authorities stay as they are"
            );
        }
        // A presented charter was verified against the known one.
        let is_current = *known == self.verified;
        let presented = charters.presented.as_ref().filter(|_| is_current);
        self.tls.follow_charters(&self.verified, presented.map(|it| &it.charter));
        is_current
    }

    async fn verify_stored(&mut self) -> Result<(), String> {
        let leaves = self.handle.leaves().stored().map_err(|why| why.to_string())?;
        let (mut verified, from, size) =
            (self.verified.clone(), self.searched, leaves.size().get());
        let read = blocking::run(move || {
            catalog::each_charter(&leaves, from, |signed| advance(&mut verified, signed))
                .map(|()| verified)
        });
        self.verified =
            read.await.map_err(|why| why.to_string())?.map_err(|why| why.to_string())?;
        self.searched = size;
        Ok(())
    }
}

/// Replaces `verified` by `signed` if that is its amendment, with the operators' signatures.
fn advance(verified: &mut Charter, signed: Signed<Charter>) {
    if verified.epoch.next() != Some(signed.statement.epoch) {
        return;
    }
    match verify_amendment(verified, &signed) {
        Ok(()) => *verified = signed.statement,
        Err(why) => tracing::error!(%why, "an amendment in the log changes no TLS authority"),
    }
}
