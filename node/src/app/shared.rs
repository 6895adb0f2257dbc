//! State that the agent's tasks share: key, journal, coordinator link, log view and clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, MemberId, Nonce};
use quorate_attest::key::NoteSigner;
use quorate_attest::signed::Signed;
use quorate_member::host::clock::{Clock, span};
use quorate_member::probe::detect::Settings;
use quorate_platform::tls::TlsMaterial;
use tokio::sync::watch;

use super::AgentError;
use super::parts::guard;
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::execute::record::Records;
use crate::execute::{Deadlines, Executor};
use crate::gate::{GateState, NotKnown};
use crate::journal::{Journal, JournalHandle};
use crate::log::link::Link;
use crate::log::quorum::Quorum;
use crate::log::trust::{Anchor, Trust, View};
use crate::playbook::Registry;
use crate::state::hold::{Standstill, StopDelivery};
use crate::telemetry::{Readings, Telemetry};
use crate::voter::monitor::Monitor;

/// Handles to the agent's shared state. Clones are cheap and see the same state.
pub(super) struct AgentHandles {
    pub(super) signer: Arc<NoteSigner>,
    pub(super) journal: JournalHandle,
    pub(super) adapters: Adapters,
    pub(super) quorum: Arc<dyn Quorum>,
    pub(super) view: watch::Receiver<View>,
    pub(super) clock: Clock,
    pub(super) permits: Permits,
    pub(super) records: Records,
}

impl AgentHandles {
    /// The one that acts.
    pub(super) fn executor(&self, config: &Config, nonce: Nonce) -> Executor {
        Executor {
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            signer: Arc::clone(&self.signer),
            nonce,
            journal: self.journal.clone(),
            adapters: self.adapters.clone(),
            quorum: Arc::clone(&self.quorum),
            view: self.view.clone(),
            clock: self.clock.clone(),
            deadlines: Deadlines {
                measure: config.probe.timeout,
                execute: config.execute,
                verify: config.verify,
            },
            permits: self.permits.clone(),
            records: self.records.clone(),
        }
    }

    /// Returns the source of the metrics and health endpoints.
    pub(super) fn telemetry(
        &self,
        config: &Config,
        tls: &TlsMaterial,
        link: &Link,
        readings: Readings,
    ) -> Telemetry {
        Telemetry {
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            member: config.member.clone(),
            tls: tls.clone(),
            link: link.clone(),
            journal: self.journal.clone(),
            view: self.view.clone(),
            clock: self.clock.clone(),
            readings,
        }
    }

    /// The one that looks, tells and votes.
    pub(super) fn monitor(
        self,
        config: Config,
        shelf: Registry,
        standstill: watch::Receiver<Standstill>,
        told: watch::Sender<Option<StopDelivery>>,
        fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
    ) -> Monitor {
        let Self { signer, journal, adapters, quorum, view, clock, permits: _, records: _ } = self;
        let guard = guard(&config, &signer);
        Monitor {
            name: config.name,
            cluster: config.cluster,
            member: config.member,
            signer,
            guard,
            journal,
            adapters,
            quorum,
            view,
            standstill,
            told,
            fenced,
            clock,
            settings: Settings {
                failures: config.probe.failures,
                freshness: span(config.probe.freshness),
            },
            interval: config.probe.interval,
            shelf,
            automation: config.automation,
        }
    }
}

/// Restores the verified state from the journal, with any alarm or doubted head. A new journal
/// remembers what the former one left in `gate.state`.
pub(super) fn kept_trust(
    journal: &Journal,
    charter: &Signed<Charter>,
    config: &Config,
    clock: &Clock,
) -> Result<Trust, AgentError> {
    let anchor = Anchor::of(charter);
    let mut trust = match journal.pinned() {
        Some(pinned) => Trust::restart(anchor, pinned).map_err(Box::new)?,
        None => match GateState::read_any(&GateState::path(&config.data_dir)) {
            Ok(former) => Trust::new(anchor).remembering(&former.pinned),
            Err(NotKnown::Unreadable(why)) => return Err(AgentError::State(why)),
            Err(NotKnown::Missing { .. }) => Trust::new(anchor),
            Err(why) => {
                tracing::error!(%why, "cannot read what the former journal had verified");
                Trust::new(anchor)
            }
        },
    };
    trust = trust.pinning(&charter.statement);
    if let Some(heads) = journal.alarm() {
        trust = trust.alarmed(heads.clone());
    }
    if let Some(heads) = journal.doubted() {
        trust = trust.doubting(heads.clone(), clock.now());
    }
    Ok(trust)
}
