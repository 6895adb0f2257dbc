//! Keeps the health of the agent's own member: its condition, the cause, and its system's member list.
//!
//! While the member works, this only combines the results of its probe and its reader. Its manager,
//! processes and files are examined once it is unwell.

mod causes;
mod classify;
mod peers;
mod restarts;
mod track;
mod work;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use quorate_attest::id::MemberId;
use quorate_attest::log_time::Span;
use quorate_attest::reading::data::Replication;
use quorate_attest::reading::health::{Health, MemberCondition, Peer, Trouble, cause};
use quorate_attest::reading::{self, Role};
use quorate_attest::start::StartKind;
use quorate_member::host::clock::Clock;
use quorate_member::host::last_run::LastRun;
use quorate_member::host::patience;
use quorate_member::probe::{Probe, Reading};
use quorate_member::service::Manager;
use quorate_platform::timer;
use tokio::sync::watch;
use tokio::time::Instant;

use self::causes::{Causes, Phase};
pub use self::classify::{ProcessState, Signs};
use self::track::Track;
use self::work::{Subject, Work};
use super::drift::{OTHER_DIRECTORY, OTHER_PORT, START_REFUSED};
use super::stops::Stops;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::observe::own_health::{Inputs, OwnRead, Probed};
use crate::state::held;

/// The longest pause between two looks. A probe that has another result ends it.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The same while a member that is stopped, or passes its probe, has not changed for `SETTLED_AFTER`.
const SETTLED_EVERY: Duration = Duration::from_secs(5);
const SETTLED_AFTER: Span = Span::from_secs(30);
/// The time limit of the questions to the member's manager.
const MANAGER_MAX: Duration = Duration::from_secs(3);
/// Every start passes its gate, so only a longer stay means that it is closed.
const GATE_PASSES: Duration = Duration::from_secs(3);
/// A member that boots with its agent may be this much older than the agent.
const BOOT_LEAD: Duration = Duration::from_secs(30);

/// The watch over the own member.
pub(super) struct HealthWatch {
    config: Box<Config>,
    adapters: Adapters,
    stops: Stops,
    clock: Clock,
    agent_dir: PathBuf,
    probe: Probe,
    timeout: Duration,
    /// The probes of all members.
    configured: Vec<(MemberId, Probe)>,
    began: Instant,
    phase: watch::Sender<Phase>,
    causes: watch::Sender<Causes>,
    drift: watch::Sender<Option<Trouble>>,
    has_failed_start: AtomicBool,
}

impl HealthWatch {
    /// Returns the watch, unless the own member has no probe.
    pub(super) fn new(
        config: &Config,
        adapters: &Adapters,
        stops: Stops,
        clock: Clock,
    ) -> Option<Self> {
        let configured = super::probes::configured(config);
        Some(Self {
            probe: configured.iter().find(|(member, _)| *member == config.member)?.1.clone(),
            config: Box::new(config.clone()),
            adapters: adapters.clone(),
            stops,
            clock,
            agent_dir: config.data_dir.clone(),
            timeout: config.probe.timeout,
            configured,
            began: Instant::now(),
            phase: watch::Sender::default(),
            causes: watch::Sender::default(),
            drift: watch::Sender::default(),
            has_failed_start: AtomicBool::new(false),
        })
    }

    /// Runs for ever.
    pub(super) async fn run(self) {
        let search = causes::search(
            &self.adapters,
            &self.probe,
            self.phase.subscribe(),
            &self.has_failed_start,
            &self.causes,
        );
        let unit = causes::watch_unit(&self.config, self.phase.subscribe(), &self.drift);
        tokio::join!(Box::pin(search), Box::pin(unit), Box::pin(self.follow()));
    }

    async fn follow(&self) {
        let own = self.adapters.agent().own_health();
        let mut changes = own.inputs();
        let (mut causes, mut drift) = (self.causes.subscribe(), self.drift.subscribe());
        let mut track = Track::new();
        loop {
            let (began, inputs) = (Instant::now(), changes.borrow_and_update().clone());
            if let Some(probed) = inputs.probed {
                let health = Box::pin(self.look(&mut track, probed, &inputs)).await;
                own.publish(health, began);
            }
            // The digests of a chain change with each block.
            let works = own.condition() == Some(MemberCondition::Participating)
                && self.adapters.chain().is_none();
            let is_settled = own.get().is_some_and(|it| {
                let passes_probe = inputs.probed.is_some_and(|it| it.reading == Reading::Up);
                (it.condition == MemberCondition::Stopped
                    || (works || it.condition == MemberCondition::Alive) && passes_probe)
                    && self.clock.now().since(it.since) >= SETTLED_AFTER
            });
            if !is_settled {
                drop(tokio::time::timeout(LOOK_EVERY, changes.changed()).await);
                continue;
            }
            tokio::select! {
                () = timer::pause(SETTLED_EVERY) => {}
                Ok(()) = changes.changed() => {}
                Ok(()) = causes.changed(), if works => {}
                Ok(()) = drift.changed(), if works => {}
            }
            // The member showed life until now, so the rest must not count towards a hang.
            track.renew_life();
        }
    }

    /// Returns the member's health; `None` while it has never been started.
    async fn look(&self, track: &mut Track, probed: Probed, inputs: &Inputs) -> Option<Health> {
        let (agent, passes_probe) = (self.adapters.agent(), probed.reading == Reading::Up);
        let reading =
            if let OwnRead::Running(reading) = &inputs.read { Some(&**reading) } else { None };
        let is_silent = !passes_probe && !probed.has_answered || inputs.read == OwnRead::Late;
        let is_sound = passes_probe && !probed.has_warning;
        let is_well = is_sound && reading.map_or(inputs.read == OwnRead::Unknown, is_well);
        // A member that only refuses its reader or a login has nothing to show on its disk.
        let process = if !passes_probe || is_silent || reading.is_some() && !is_well {
            Box::pin(self.examine(track, probed, reading.is_some())).await
        } else {
            (track.work, track.at_gate_since) = (Work::default(), None);
            ProcessState::Runs
        };
        let has_ended = process == ProcessState::Ended;
        if has_ended && agent.is_unstarted() {
            // The time before the first start does not count towards a hang.
            track.follow_life(&Signs { process, ..Signs::default() });
            return None;
        }
        let phase = phase_of(process, is_well);
        let Causes { disk, certificate, system, start_failure, .. } = self.causes_in(phase).await;
        let read_trouble = reading.and_then(|it| it.trouble.as_deref()).filter(|_| !has_ended);
        let mut system = read_trouble.cloned().or(system);
        if let Some(limit) = track.work.exhausted_limit
            && process == ProcessState::Runs
            && (is_silent || !passes_probe)
            && system.as_ref().is_none_or(is_symptom)
        {
            system = causes::too_many_connections(limit);
        }
        let mut known = system.iter().chain(&start_failure);
        let damage = known.find(|it| it.is_damage() && !passes_probe).cloned();
        let is_held = !passes_probe && held::keeps_stopped(&self.agent_dir);
        let is_stopped = is_held || agent.is_stopped_by_hand();
        let is_shut_out = has_ended && !is_held && self.stops.is_shut_out();
        // A system that has never given a reading is judged by its probe.
        let is_unread = matches!(inputs.read, OwnRead::Failed | OwnRead::Late)
            && (system.is_some() || agent.readings().is_some_and(|it| it.own().is_some()));
        // A server that hangs for new clients may still serve its reader's session.
        let counted = reading.filter(|it| passes_probe || it.serving == Some(true));
        // Some servers work on an expired certificate, which is then no obstacle to their next start.
        let has_fault = disk.is_some() || certificate.is_some() && !passes_probe;
        track.follow_starts(process, agent.is_executing(), has_fault);
        let signs = Signs {
            process,
            passes_probe,
            participates: counted.and_then(|it| it.participating).unwrap_or(is_sound && !is_unread),
            answers: probed.has_answered || system.is_some(),
            has_fatal_trouble: system.as_ref().is_some_and(|it| it.is_fatal),
            is_busy: track.work.was_busy(self.timeout, is_silent),
            listens_elsewhere: track.work.listens_elsewhere && !is_held,
            is_stopped,
            has_disk_fault: disk.is_some() && !track.is_trial_due(),
            has_obstacle: is_shut_out
                || system.is_some()
                || certificate.is_some() && track.has_tried && !is_stopped,
            is_overdue: track
                .is_overdue(patience::for_process(self.timeout * 2, None).min(self.timeout * 3)),
        };
        track.follow_life(&signs);
        let mut health = Health::new(signs.condition(), self.clock.now());
        let failed_start = self.failed_start(track.follow_answers(&signs), health.condition);
        let is_loop = track.follow_restarts(&signs, agent.is_executing());
        // A restart may begin and fail between two looks.
        track.was_restarted = !passes_probe && (track.was_restarted || agent.is_executing());
        let stays_down = track.was_restarted && health.condition == MemberCondition::Crashed;
        let has_failed = failed_start.is_some() || is_loop || stays_down || damage.is_some();
        self.has_failed_start.store(has_failed, Ordering::Relaxed);
        let closed_rpc = self.closed_rpc(probed, &signs);
        health.trouble = if is_held && held::is_halted(&self.agent_dir) {
            causes::halted()
        } else if damage.is_some() && !is_shut_out {
            if is_loop || health.condition == MemberCondition::Crashed {
                health.condition = MemberCondition::CannotStart;
            }
            disk.or(damage)
        } else if process == ProcessState::AtGate || is_shut_out {
            let loss =
                system.filter(|it| !is_shut_out && it.cause.as_str() == cause::WOULD_LOSE_DATA);
            let unreadable = || self.unreadable().filter(|_| !is_shut_out);
            disk.or(loss).or_else(unreadable).or_else(causes::gate_closed)
        } else if is_loop && health.condition == MemberCondition::Alive && !self.awaits_cold_start()
        {
            // Each new process reads its files, which looks like work.
            health.condition = MemberCondition::CannotStart;
            disk.or(certificate).or_else(|| self.cause_of_loop(system))
        } else if matches!(
            health.condition,
            MemberCondition::Alive | MemberCondition::Participating
        ) {
            let is_busy = track.work.was_busy(self.timeout * 3, is_silent);
            let named = system.clone().filter(|it| !is_symptom(it)).or(certificate).or(system);
            disk.or(named).or(closed_rpc).or_else(|| self.symptom(&signs, is_busy))
        } else {
            let failed_start = failed_start.map(|general| start_failure.unwrap_or(general));
            let named = system.or(disk).or(certificate).or_else(|| self.unreadable());
            named.or(failed_start).or(closed_rpc)
        };
        self.add_drift(&mut health, is_shut_out || is_held);
        health.trouble = self.stops.run_while_shut_out().or(health.trouble);
        health.peers = self.identified(track.peers(reading));
        health.states.clone_from(&agent.chain().borrow().digests);
        Some(health.bounded())
    }

    /// Names a change of the member's set-up, unless `health` has a better cause.
    fn add_drift(&self, health: &mut Health, is_kept_down: bool) {
        let (drift, trouble) = (self.drift.borrow().clone(), health.trouble.take());
        health.trouble = if health.condition == MemberCondition::Participating {
            trouble.or(drift).or_else(|| self.causes.borrow().ungated.clone())
        } else if is_kept_down || trouble.as_ref().is_some_and(Trouble::is_damage) {
            trouble
        } else {
            // Every other sign follows from a start that is refused, or from a wrong port or directory.
            let explains = |it: &Trouble| {
                [START_REFUSED, OTHER_PORT, OTHER_DIRECTORY].contains(&it.cause.as_str())
            };
            drift.filter(explains).or(trouble)
        };
    }

    /// Returns the causes of `phase`. A new phase waits a moment for the state of the disk, so that a
    /// member which has run out of space does not first count as crashed.
    async fn causes_in(&self, phase: Phase) -> Causes {
        if self.phase.send_if_modified(|it| std::mem::replace(it, phase) != phase) {
            let mut causes = self.causes.subscribe();
            drop(tokio::time::timeout(LOOK_EVERY, causes.wait_for(|it| it.phase == phase)).await);
        }
        let found = self.causes.borrow().clone();
        if found.phase == phase { found } else { Causes { system: None, ..found } }
    }

    /// Returns the trouble of a crashed member that has not answered since its last start.
    fn failed_start(&self, was_seen: bool, condition: MemberCondition) -> Option<Trouble> {
        if condition != MemberCondition::Crashed || self.awaits_cold_start() {
            return None;
        }
        let was_started = match self.adapters.remains.service()?.manager {
            Manager::Process(supervisor) => {
                // A start may begin and end between two looks.
                let answered = self.adapters.agent().last_run().last_answer();
                let was_started =
                    was_seen || answered.is_some_and(|at| supervisor.was_started_after(at));
                // A start that began during this look has not failed.
                was_started && supervisor.find().is_none()
            }
            Manager::Unit(_) | Manager::Commands(_) => was_seen,
        };
        causes::start_failed(&self.log()).filter(|_| was_started)
    }

    /// Returns the trouble of a member that its manager starts again and again.
    fn cause_of_loop(&self, system: Option<Trouble>) -> Option<Trouble> {
        // A process that exits drops its connections, as a full server does.
        system
            .filter(|it| !is_symptom(it) && it.cause.as_str() != "too-many-connections")
            .or_else(|| causes::restart_loop(&self.log()))
    }

    /// Returns the trouble of a stopped member on whose disk the reader fails.
    fn unreadable(&self) -> Option<Trouble> {
        causes::unreadable(&self.adapters.agent().readings()?.own()?.reading)
    }

    /// Where a full stop needs a cold start, ordinary starts fail until then, and nothing needs a cure.
    fn awaits_cold_start(&self) -> bool {
        self.adapters.needs(StartKind::Cold)
            && !self.configured.iter().any(|(member, _)| self.adapters.agent().answers(member))
    }

    /// Names the member's log, for messages.
    fn log(&self) -> String {
        let named = self.adapters.remains.service().and_then(|service| match service.manager {
            Manager::Process(it) => Some(it.config().log_file.as_ref()?.display().to_string()),
            Manager::Unit(unit) => Some(format!("`journalctl -u {}`", unit.name)),
            Manager::Commands(_) => None,
        });
        named.unwrap_or_else(|| "its log".to_owned())
    }

    /// Explains a chain's node that keeps refusing its probe. It writes blocks without its RPC, so work
    /// on its disk is no reason for that.
    fn closed_rpc(&self, probed: Probed, signs: &Signs) -> Option<Trouble> {
        let is_closed = self.adapters.chain().is_some()
            && signs.process == ProcessState::Runs
            && !signs.is_stopped
            && probed.reading == Reading::Down
            && !probed.has_answered
            && self.silence() > self.timeout;
        causes::rpc_closed(self.probe.authorities().next().filter(|_| is_closed)?)
    }

    /// Returns what can be said of a living member for which no cause was found.
    fn symptom(&self, signs: &Signs, is_busy: bool) -> Option<Trouble> {
        let readings = self.adapters.agent().readings();
        let idle = readings.filter(|it| it.is_idle() && signs.passes_probe && !signs.participates);
        // Lost data, or a place outside the cluster, explains the same signs.
        let idle = idle.filter(|it| {
            it.known_data().finding.is_none()
                && it.own().is_none_or(|own| own.reading.known_problem().is_none())
        });
        if is_busy {
            causes::busy()
        } else if signs.listens_elsewhere && signs.process != ProcessState::Starting {
            causes::not_ready()
        } else if idle.is_some_and(|it| it.known_data().replication == Replication::Quorum) {
            causes::no_peers()
        } else {
            None
        }
    }

    /// Examines the processes and files of a member that is unwell.
    async fn examine(&self, track: &mut Track, probed: Probed, is_read: bool) -> ProcessState {
        let reading = probed.reading;
        let asked = patience::timeout(MANAGER_MAX, Box::pin(self.ask_manager(probed))).await;
        let (process, main) = asked.unwrap_or_default();
        track.restarts.follow(main);
        let passes_probe = reading == Reading::Up;
        if !passes_probe {
            // This comes second, so that no end is seen without its reason.
            Box::pin(self.stops.examine()).await;
        }
        let ports = self.probe.authorities().filter_map(|it| it.rsplit(':').next()?.parse().ok());
        let ports = ports.collect();
        let directory = self.adapters.data_directory().map(Path::to_owned);
        let silence = if passes_probe { Duration::ZERO } else { self.silence() };
        let agent_dir = self.agent_dir.clone();
        track.work.sample(Subject { main, directory, agent_dir, silence, ports }).await;
        track.at_gate_since = (process == ProcessState::AtGate)
            .then(|| track.at_gate_since.unwrap_or_else(Instant::now));
        if track.work.is_paused && process != ProcessState::Ended && !(passes_probe && is_read) {
            ProcessState::Paused
        } else if passes_probe {
            ProcessState::Runs
        } else if track.at_gate_since.is_some_and(|since| since.elapsed() < GATE_PASSES) {
            ProcessState::Starting
        } else {
            process
        }
    }

    /// Returns the state of the member's process, and its id if the manager names one.
    async fn ask_manager(&self, probed: Probed) -> (ProcessState, Option<i32>) {
        let Probed { reading, has_answered, .. } = probed;
        let has_waiting_gate = self.adapters.agent().own_health().has_waiting_gate(GATE_PASSES);
        let (process, main) = match self.adapters.remains.service() {
            Some(service) => match service.running().await {
                Ok(Some(run)) => {
                    // The first process of a container need not be its gate.
                    let waits = reading == Reading::Down && !has_answered && has_waiting_gate;
                    let is_at_gate = run.is_at_gate() || waits;
                    let state = if is_at_gate { ProcessState::AtGate } else { ProcessState::Runs };
                    (state, run.pid().and_then(|pid| i32::try_from(pid).ok()))
                }
                Ok(None) if has_waiting_gate || service.waits_at_gate_condition().await => {
                    (ProcessState::AtGate, None)
                }
                Ok(None) if service.is_starting_or_running().await => (ProcessState::Pending, None),
                Ok(None) => return (ProcessState::Ended, None),
                Err(_) => (ProcessState::Runs, None),
            },
            None if reading == Reading::Down && !has_answered => (ProcessState::Ended, None),
            None => (ProcessState::Runs, None),
        };
        let may_start = reading != Reading::Up && process != ProcessState::AtGate;
        let is_starting = may_start && self.adapters.is_member_starting().await;
        (if is_starting { ProcessState::Starting } else { process }, main)
    }

    /// Returns the time since the member last passed its probe.
    fn silence(&self) -> Duration {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        match self.adapters.agent().last_run() {
            LastRun::Answers(time) | LastRun::Answered(time) => {
                now.saturating_sub(Duration::from_micros(time))
            }
            LastRun::Interrupted => self.began.elapsed() + BOOT_LEAD,
            LastRun::Unwatched | LastRun::Rebooted => Duration::MAX,
        }
    }

    fn identified(&self, mut list: Vec<Peer>) -> Vec<Peer> {
        let agent = self.adapters.agent();
        let view = agent.view();
        let has_unknown = list.iter().any(|peer| peer.member.is_none());
        let Some((log, own)) = view.history().zip(agent.readings()).filter(|_| has_unknown) else {
            return list;
        };
        let mut recorded = log.charter().member_addresses(&own.cluster);
        let known = log.charter().members(&own.cluster).map(|line| {
            let probes = self.configured.iter().filter(|(member, _)| *member == line.member);
            let probed = probes.flat_map(|(_, probe)| probe.authorities()).map(str::to_owned);
            let moved = recorded.remove(&line.member).map(|address| vec![address.client]);
            (line.member.clone(), moved.unwrap_or_else(|| probed.collect()))
        });
        peers::identify(&mut list, &Vec::from_iter(known));
        list
    }
}

const fn phase_of(process: ProcessState, is_well: bool) -> Phase {
    match process {
        ProcessState::Ended | ProcessState::AtGate => Phase::Ended,
        _ if is_well => Phase::Well,
        ProcessState::Runs
        | ProcessState::Starting
        | ProcessState::Paused
        | ProcessState::Pending => Phase::Unwell,
    }
}

/// Returns whether `trouble` only says what the member does, which another cause may explain.
fn is_symptom(trouble: &Trouble) -> bool {
    [cause::NO_PEERS, cause::BUSY, cause::LOGIN_REFUSED].contains(&trouble.cause.as_str())
}

/// Returns whether a reading leaves nothing to explain. A follower need not take writes.
fn is_well(reading: &reading::Reading) -> bool {
    reading.participating != Some(false)
        && (reading.serving != Some(false) || reading.role == Some(Role::Follower))
}
