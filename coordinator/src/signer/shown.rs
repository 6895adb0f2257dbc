//! Publishes the signer's state to peers and watchers, and caches heads across restarts.

use std::{collections::BTreeMap, time::Duration};

use metrics::gauge;
use quorate_attest::{checkpoint::Checkpoint, head::CosignedHead, signed::Signed};
use quorate_store::sign_once::SignedHead;
use tokio::time::Instant;

use super::{
    SignerState,
    exchange::{Outbox, bounded},
    task::Task,
};
use crate::telemetry::float;

/// Kept heads are written at most this often.
const KEEP_EVERY: Duration = Duration::from_millis(500);

impl Task {
    /// Updates the outbox with our newest head, all refusals and the held vetoes.
    pub(super) fn send_out(&self) {
        let head = self.tracker.newest_of(&self.own).map(|head| head.to_bytes());
        let refusals = bounded(self.known_refusals().iter().map(Signed::to_bytes));
        let vetoes = bounded(self.held.vetoes().map(Signed::to_bytes));
        self.outbox.send_replace(Outbox { head, refusals, vetoes });
    }

    /// Saves evidence of misbehaviour for operators.
    pub(super) fn evidence(&self, name: &str, bytes: &[u8]) {
        if let Err(error) = self.head_cache.evidence(name, bytes) {
            tracing::error!(%error, name, "cannot save evidence");
        }
    }

    /// Loads the heads saved before a restart.
    pub(super) fn recall(&mut self, signed: Option<SignedHead>) {
        match self.head_cache.load() {
            // Roots are compared when our tree is that large: nothing is certified before.
            Ok(heads) => heads.iter().for_each(|head| self.take(head, None)),
            Err(error) => tracing::warn!(%error, "cannot read the cached heads"),
        }
        let Some(signed) = signed else { return };
        if let Ok(checkpoint) = Checkpoint::parse(&signed.text) {
            let lines = vec![signed.cosignature.to_line()];
            self.take(&CosignedHead { checkpoint, lines }, None);
        }
        self.send_out();
    }

    /// Publishes the signer's progress.
    pub(super) fn publish(&self) {
        let ids = self.charter.coordinator.iter().filter_map(|key| {
            Some((self.charter.node_id(key.name())?, self.tracker.newest_size_of(key.name())))
        });
        let state = SignerState {
            judged: self.judged(),
            signed: self.signed,
            stopped: self.stopped.clone(),
            cosigned: ids.collect(),
            calm: self.liveness.marked(),
            refusals: self.known_refusals().into(),
        };
        gauge!("quorate_log_certified_size").set(float(self.tracker.certified_size()));
        if let Some(calm) = state.calm {
            gauge!("quorate_clock_calm_timestamp_seconds").set(float(calm.get() / 1_000));
        }
        if let Some(certified) = self.tracker.certified() {
            let time = certified.verified.as_of().get();
            gauge!("quorate_log_certified_timestamp_seconds").set(float(time));
        }
        self.state.send_if_modified(|before| {
            let changed = *before != state;
            *before = state;
            changed
        });
    }

    /// Writes changed heads to the cache, at a limited rate.
    pub(super) async fn keep(&mut self, now: KeepNow) {
        if matches!(now, KeepNow::IfDue) && self.kept.elapsed() < KEEP_EVERY {
            return;
        }
        self.kept = Instant::now();
        let mut heads = BTreeMap::new();
        if let Some(certified) = self.tracker.certified() {
            heads.insert("certified".to_owned(), certified.head.to_bytes());
        }
        for key in &self.charter.coordinator {
            let id = self.charter.node_id(key.name());
            if let (Some(id), Some(head)) = (id, self.tracker.newest_of(key.name())) {
                heads.insert(format!("coordinator-{id}"), head.to_bytes());
            }
        }
        if let Err(error) = self.head_cache.keep(heads).await {
            tracing::warn!(%error, "cannot write the cached heads");
        }
    }
}

/// Whether to write the cache regardless of the rate limit.
pub(super) enum KeepNow {
    Always,
    IfDue,
}
