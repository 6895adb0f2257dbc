//! The agent's metrics and health endpoints. They only read the agent's state.

mod http;
mod metrics;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_member::host::clock::Clock;
use quorate_member::probe::Reading;
use quorate_platform::tls::TlsMaterial;
use tokio::sync::watch;

use crate::journal::JournalHandle;
use crate::log::link::Link;
use crate::log::trust::View;

/// The state that the endpoints report.
pub(crate) struct Telemetry {
    pub(crate) name: KeyName,
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) tls: TlsMaterial,
    pub(crate) link: Link,
    pub(crate) journal: JournalHandle,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) clock: Clock,
    pub(crate) readings: Readings,
}

/// The newest probe of each member, and the counts of all probes. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Readings(Arc<watch::Sender<ProbeStats>>);

#[derive(Default)]
struct ProbeStats {
    newest: BTreeMap<MemberId, LastReading>,
    /// By the reading's word.
    counts: BTreeMap<&'static str, u64>,
}

struct LastReading {
    reading: Reading,
    has_warning: bool,
    took: Duration,
}

impl Readings {
    /// Returns whether the newest probe of `member` has failed.
    pub(crate) fn is_failing(&self, member: &MemberId) -> bool {
        self.0.borrow().newest.get(member).is_some_and(|last| last.reading != Reading::Up)
    }

    /// Records one probe. `has_warning` says that the member is alive but could not be checked.
    pub(crate) fn record(
        &self,
        member: &MemberId,
        reading: Reading,
        has_warning: bool,
        took: Duration,
    ) {
        self.0.send_modify(|probed| {
            probed.newest.insert(member.clone(), LastReading { reading, has_warning, took });
            *probed.counts.entry(reading.word()).or_default() += 1;
        });
    }
}
