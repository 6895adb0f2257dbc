//! Probes the members, at the addresses of the charter where it records newer ones.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use super::first_start::FirstStart;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::host::clock::Clock;
use crate::log::trust::View;
use crate::probe::{Examination, Probe};
use crate::telemetry::Readings;
use crate::voter::monitor::Seen;

/// The agent's probes. Each member has its own task, so that one that hangs delays no other.
pub(super) struct Probes {
    cluster: ClusterId,
    own: MemberId,
    configured: Vec<(MemberId, Probe)>,
    adapters: Adapters,
    prober: Prober,
}

#[derive(Clone)]
struct Prober {
    interval: Duration,
    timeout: Duration,
    clock: Clock,
    seen: mpsc::Sender<Seen>,
    readings: Readings,
    /// The own member, and the wait for its first start.
    own: (MemberId, FirstStart),
}

impl Probes {
    /// Prepares the probes of `config`, and returns the channel of their readings.
    pub(super) fn new(
        config: &Config,
        adapters: Adapters,
        clock: Clock,
        first: FirstStart,
    ) -> (Self, mpsc::Receiver<Seen>) {
        let (seen, readings) = mpsc::channel(64);
        let process = config.member_process.as_ref().map(|p| Probe::Process(p.pid_file.clone()));
        let own = config.probe.own.clone().or(process).map(|probe| (config.member.clone(), probe));
        let (interval, timeout) = (config.probe.interval, config.probe.timeout);
        let probes = Self {
            cluster: config.cluster.clone(),
            own: config.member.clone(),
            configured: own.into_iter().chain(config.probe.peers.iter().cloned()).collect(),
            adapters,
            prober: Prober {
                interval,
                timeout,
                clock,
                seen,
                readings: Readings::default(),
                own: (config.member.clone(), first),
            },
        };
        (probes, readings)
    }

    /// Returns the newest readings, for the metrics.
    pub(super) fn readings(&self) -> Readings {
        self.prober.readings.clone()
    }

    /// Probes until `stop`, and follows the members that amendments add or move.
    pub(super) async fn run(
        self,
        mut view: watch::Receiver<View>,
        stop: CancellationToken,
    ) -> Result<(), String> {
        let mut tasks = JoinSet::new();
        let mut running: Vec<(MemberId, AbortHandle)> = Vec::new();
        for (member, probe) in &self.configured {
            let probing = self.prober.clone().run(member.clone(), probe.clone());
            running.push((member.clone(), tasks.spawn(probing)));
        }
        let (mut epoch, mut known) = (None, BTreeMap::new());
        loop {
            let recorded = view.borrow_and_update().history().and_then(|history| {
                let is_new = epoch.replace(history.epoch()) != Some(history.epoch());
                is_new.then(|| history.charter().member_addresses(&self.cluster))
            });
            for (member, address) in recorded.into_iter().flatten() {
                if member == self.own || known.get(&member) == Some(&address) {
                    continue;
                }
                tracing::info!(%member, address = address.client, "learned a member's address from the charter");
                self.adapters.note_address(&member, &address.client);
                if let Some(probe) = Probe::recorded(&member, &address, &self.configured) {
                    running
                        .extract_if(.., |(of, _)| *of == member)
                        .for_each(|(_, old)| old.abort());
                    let probing = self.prober.clone().run(member.clone(), probe);
                    running.push((member.clone(), tasks.spawn(probing)));
                }
                known.insert(member, address);
            }
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                changed = view.changed() => if changed.is_err() { return Ok(()) },
                Some(Err(error)) = tasks.join_next() => if error.is_panic() { return Err(error.to_string()) },
            }
        }
    }
}

impl Prober {
    async fn run(self, member: MemberId, probe: Probe) {
        let mut tick = tokio::time::interval(self.interval);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut warned = None;
        loop {
            tick.tick().await;
            let began = tokio::time::Instant::now();
            let Examination { reading, warning } = probe.examine(self.timeout).await;
            self.readings.record(&member, reading, warning.is_some(), began.elapsed());
            if let Some(why) = warning.as_ref().filter(|_| warning != warned) {
                tracing::warn!(%member, %why, "the member is alive, but its health cannot be checked");
            }
            warned = warning;
            if member == self.own.0 {
                self.own.1.observe(reading).await;
            }
            let found = Seen { member: member.clone(), reading, at: self.clock.now() };
            if self.seen.send(found).await.is_err() {
                return;
            }
        }
    }
}
