//! Probes the members, at the addresses of the charter where it records newer ones. Beside a chain,
//! only the own member is probed.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_member::host::confirmations::{Check, Standing};
use quorate_member::probe::{Examination, Probe, Reading};
use quorate_platform::timer;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::first_start::FirstStart;
use super::health::HealthWatch;
use super::stops::Stops;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::log::trust::View;
use crate::observe::agent_state::AgentState;
use crate::observe::own_health::Probed;
use crate::reading::MemberWatch;
use crate::telemetry::Readings;
use crate::voter::monitor::Seen;

/// For this long after its start, an unconfirmed probe of another member is repeated between its rounds.
/// Members often start just after their agents, and one that crashes soon after must have been seen up.
const EAGER_FOR: Duration = Duration::from_secs(60);
/// The pause between those repetitions. A probe that takes over a fifth of it is not repeated.
const EAGER_PAUSE: Duration = Duration::from_millis(100);
/// The time within which a reading must end to stand for a probe.
const READ_WITHIN: Duration = Duration::from_millis(50);

/// The agent's probes. Each member has its own task, so that one that hangs delays no other.
pub(super) struct Probes {
    cluster: ClusterId,
    own: MemberId,
    configured: Vec<(MemberId, Probe)>,
    adapters: Adapters,
    prober: Prober,
    health: Option<HealthWatch>,
}

#[derive(Clone)]
struct Prober {
    agent: AgentState,
    interval: Duration,
    timeout: Duration,
    clock: Clock,
    seen: mpsc::Sender<Seen>,
    readings: Readings,
    /// The own member, and the wait for its first start.
    own: (MemberId, FirstStart),
    stops: Stops,
    /// Whether the own member's readings can stand for its probe.
    is_covered: bool,
}

/// Returns the start of the next reading that stands for a probe, or `None` once the probe is `due`. If
/// readings stand for it already, one that does not makes it due at once.
async fn next_pass(
    readings: &mut watch::Receiver<Option<Instant>>,
    due: Instant,
    is_replaced: bool,
) -> Option<Instant> {
    loop {
        timeout_at(due, readings.changed()).await.ok()?.ok()?;
        let prompt = readings.borrow_and_update().filter(|began| began.elapsed() < READ_WITHIN);
        if prompt.is_some() || is_replaced {
            return prompt;
        }
    }
}

/// Returns the probes of `config`, the own member's first.
pub(super) fn configured(config: &Config) -> Vec<(MemberId, Probe)> {
    let process = config.member_process.as_ref().map(|p| Probe::Process(p.pid_file.clone()));
    let own = config.probe.own.clone().or(process).map(|probe| (config.member.clone(), probe));
    own.into_iter().chain(config.probe.peers.iter().cloned()).collect()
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
        let (interval, timeout) = (config.probe.interval, config.probe.timeout);
        let stops = Stops::begin(config, &adapters);
        let own_probe = config.probe.own.as_ref().zip(adapters.reader());
        let is_covered = own_probe.is_some_and(|(probe, reader)| reader.covers(probe));
        let probes = Self {
            health: HealthWatch::new(config, &adapters, stops.clone(), clock.clone()),
            cluster: config.cluster.clone(),
            own: config.member.clone(),
            configured: configured(config),
            adapters: adapters.clone(),
            prober: Prober {
                agent: adapters.agent().clone(),
                interval,
                timeout,
                clock,
                seen,
                readings: Readings::default(),
                own: (config.member.clone(), first),
                stops,
                is_covered,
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
        if let Some(health) = self.health {
            tasks.spawn(health.run());
        }
        let mut running: Vec<(MemberId, AbortHandle)> = Vec::new();
        // Validators keep their RPC ports from each other. A failover needs probes, to prove a fence.
        let is_private =
            self.adapters.chain().is_some() && self.adapters.of(Kind::Failover).is_err();
        if is_private {
            tasks.spawn(self.prober.clone().follow_chain(self.cluster.clone()));
        }
        for (member, probe) in self.configured.iter().filter(|it| !is_private || it.0 == self.own) {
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
                let probe = Probe::recorded(&member, &address, &self.configured);
                if let Some(probe) = probe.filter(|_| !is_private) {
                    running
                        .extract_if(.., |(of, _)| *of == member)
                        .for_each(|(_, old)| old.abort());
                    let checks = self.adapters.agent().confirmations();
                    checks.register(Check::Probe, &member, &probe.setting());
                    let probing = self.prober.clone().run(member.clone(), probe);
                    running.push((member.clone(), tasks.spawn(probing)));
                }
                known.insert(member, address);
            }
            tokio::select! {
                () = stop.cancelled() => break,
                changed = view.changed() => if changed.is_err() { break },
                Some(Err(error)) = tasks.join_next() => if error.is_panic() { return Err(error.to_string()) },
            }
        }
        tasks.shutdown().await;
        self.prober.stops.end_run(true).await;
        Ok(())
    }
}

/// Counts how often a member has participated between two failures of its probe.
#[derive(Default)]
struct Dispute {
    /// The end of the failure after which the next reading must have begun.
    failed: Option<LogTime>,
    count: u32,
}

impl Dispute {
    /// Takes a probe that ended at `now`, and the time at which the member was read as participating
    /// before that probe. Returns what they show of the probe.
    fn judge(
        &mut self,
        reading: Reading,
        participated: Option<LogTime>,
        now: LogTime,
    ) -> Option<Standing> {
        // Silence contradicts nothing: a server that hangs for new clients may still serve its reader.
        if reading != Reading::Down {
            *self = Self::default();
            return (reading == Reading::Up).then_some(Standing::Confirmed);
        }
        if participated.is_none() || self.failed.is_none() {
            *self = Self { failed: Some(now), count: 0 };
        } else if participated > self.failed && participated <= Some(now) {
            *self = Self { failed: Some(now), count: self.count.saturating_add(1) };
        }
        // Once is not enough, because the member may have started and crashed between two probes.
        (self.count >= 2).then_some(Standing::Contradicted)
    }
}

impl Prober {
    /// Returns the time of the newest reading of `member`, if it is the own one and participated then.
    /// The probe of another member may rightly fail because of the network between the hosts.
    fn participated(&self, member: &MemberId) -> Option<LogTime> {
        let note = self.agent.readings().filter(|_| *member == self.own.0)?.own()?;
        let takes_part = note.source == Source::Running && note.reading.participating == Some(true);
        takes_part.then_some(note.observed)
    }

    /// Repeats `probe` until it passes. These failures do not count towards a suspicion.
    async fn until_up(&self, probe: &Probe) {
        loop {
            tokio::time::sleep(EAGER_PAUSE).await;
            if probe.read(self.timeout).await == Reading::Up {
                return;
            }
        }
    }

    /// Reports the other members of a chain by their readings and their votes.
    async fn follow_chain(self, cluster: ClusterId) {
        let mut tick = timer::every(self.interval);
        let mut watches: BTreeMap<MemberId, MemberWatch> = BTreeMap::new();
        loop {
            tick.tick().await;
            let (view, sight) = (self.agent.view(), self.agent.chain().borrow().clone());
            let Some(history) = view.history() else { continue };
            let members = history.charter().members(&cluster).map(|line| line.member.clone());
            for member in Vec::from_iter(members.filter(|member| *member != self.own.0)) {
                let watch = watches.entry(member.clone()).or_default();
                let Some(reading) = watch.look(&sight, &member) else { continue };
                self.readings.record(&member, reading, false, Duration::ZERO);
                self.agent.set_probe(&member, reading);
                if reading == Reading::Up || sight.has_had_blocks(&member) {
                    self.agent.confirmations().record(Check::Probe, &member, Standing::Confirmed);
                }
                if self.seen.send(Seen { member, reading, at: self.clock.now() }).await.is_err() {
                    return;
                }
            }
        }
    }

    async fn run(self, member: MemberId, probe: Probe) {
        let mut due = Instant::now();
        let mut warned = None;
        let mut dispute = Dispute::default();
        let (started, mut is_eager) = (Instant::now(), false);
        let mut readings = self.agent.own_health().participation();
        let mut passed = None;
        loop {
            // Only a probe ends a run of failures.
            if self.is_covered && member == self.own.0 && self.agent.answers(&member) {
                passed = next_pass(&mut readings, due, passed.is_some()).await;
            } else {
                tokio::select! {
                    () = sleep_until(due) => {}
                    () = self.until_up(&probe), if is_eager => {}
                }
            }
            let began = passed.unwrap_or_else(Instant::now);
            let participated = self.participated(&member);
            let (Examination { reading, warning }, has_answered) = match passed {
                Some(_) => (Examination { reading: Reading::Up, warning: None }, true),
                None => probe.listen(self.timeout).await,
            };
            self.readings.record(&member, reading, warning.is_some(), began.elapsed());
            self.agent.set_probe(&member, reading);
            // Failures lie a whole interval apart, because a suspicion only counts them.
            due = began + self.interval;
            if reading == Reading::Up {
                due = due.min(timer::next(self.interval))
                    + passed.map_or(Duration::ZERO, |_| READ_WITHIN);
                self.agent.note_pass(&member, began);
            }
            if let Some(standing) = dispute.judge(reading, participated, self.clock.now()) {
                self.agent.confirmations().record(Check::Probe, &member, standing);
            }
            is_eager = member != self.own.0
                && started.elapsed() < EAGER_FOR
                && began.elapsed() < EAGER_PAUSE / 5
                && self.agent.confirmations().counts(Check::Probe, &member).is_err();
            if let Some(why) = warning.as_ref().filter(|_| warning != warned) {
                tracing::warn!(%member, %why, "the member is alive, but its health cannot be checked");
            }
            warned = warning;
            if member == self.own.0 {
                self.own.1.observe(reading).await;
                if reading == Reading::Up {
                    self.stops.note_answer().await;
                }
                let has_warning = warned.is_some();
                self.agent.own_health().set_probed(Probed { reading, has_warning, has_answered });
            }
            let found = Seen { member: member.clone(), reading, at: self.clock.now() };
            if self.seen.send(found).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_prompt_reading_of_a_participant_stands_for_a_probe() {
        let second = Duration::from_secs(1);
        for (age, is_replaced, passes, waited) in [
            (Some(Duration::ZERO), false, true, Duration::ZERO),
            (Some(READ_WITHIN), false, false, second),
            (Some(READ_WITHIN), true, false, Duration::ZERO),
            (None, false, false, second),
            (None, true, false, Duration::ZERO),
        ] {
            let (now, (read, mut readings)) = (Instant::now(), watch::channel(None));
            read.send_replace(age.map(|age| now - age));
            let passed = next_pass(&mut readings, now + second, is_replaced).await;
            assert_eq!((passed.is_some(), now.elapsed()), (passes, waited), "{age:?}");
            assert_eq!(next_pass(&mut readings, now + second, true).await, None, "it counts once");
        }
    }

    #[test]
    fn a_probe_is_contradicted_only_by_a_member_that_keeps_participating() {
        let at = |seconds: u64| LogTime::new(1_790_000_000_000 + seconds * 1_000).unwrap();
        for (reading, participated, expected) in [
            (Reading::Down, [5, 15, 25], Some(Standing::Contradicted)),
            // The member has crashed, and its last reading is not renewed.
            (Reading::Down, [5, 5, 5], None),
            (Reading::Down, [5, 15, 15], None),
            (Reading::Unreachable, [5, 15, 25], None),
            (Reading::Up, [5, 15, 25], Some(Standing::Confirmed)),
        ] {
            let (mut dispute, mut found) = (Dispute::default(), None);
            for (read, probed) in participated.into_iter().zip([10, 20, 30]) {
                found = dispute.judge(reading, Some(at(read)), at(probed));
            }
            assert_eq!(found, expected, "{reading:?} {participated:?}");
        }
    }
}
