//! The agent's part in a first or cold start, apart from the survivor's action.
//!
//! While a start is open and no member serves, the agent holds its member, so that its disk can be read
//! and its stop signed. It ends that hold when the start is over. After an effective start it starts
//! the member with its data.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::history::History;
use quorate_attest::id::{Digest, MemberId, ProposalId};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::Executor;
use crate::adapters::Adapters;
use crate::gate::stopper::StopperHalt;
use crate::host::held;
use crate::host::hold::{Hold, Stage};
use crate::journal::{Journal, JournalHandle};
use crate::probe::Probe;
use crate::reading::Readings;

const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of one probe.
const PROBE: Duration = Duration::from_secs(2);
/// The time for which a hold outlasts its proposal. A decision reaches this agent only once it is
/// certified, and a stop that is withdrawn before that voids it.
const LINGER: Duration = Duration::from_secs(10);
/// The pause between two attempts to start the member after the survivor.
const FOLLOW_PAUSE: Duration = Duration::from_secs(5);
/// The most such attempts. Automatic restarts and operators take over from there.
const FOLLOW_ATTEMPTS: u32 = 12;

/// The task that holds, releases and starts the member around a first or cold start.
pub(crate) struct Starter {
    member: MemberId,
    probe: Option<Probe>,
    data_dir: PathBuf,
    readings: Readings,
    adapters: Adapters,
    journal: JournalHandle,
    /// Since when no open proposal needs the hold.
    unneeded: Option<Instant>,
    following: Following,
}

/// The attempts to start the member after one start.
#[derive(Default)]
struct Following {
    start: Option<ProposalId>,
    attempts: u32,
    /// The end of the last attempt, and whether it succeeded.
    last: Option<(Instant, bool)>,
    /// Dropping the set ends the attempt.
    running: JoinSet<Result<(), String>>,
}

impl Starter {
    /// Makes the task for the agent of `executor`, whose readings must be attached.
    pub(crate) fn new(
        executor: &Executor,
        (member, probe): (MemberId, Option<Probe>),
        data_dir: PathBuf,
    ) -> Self {
        Self {
            member,
            probe,
            data_dir,
            readings: executor.readings(),
            adapters: executor.adapters.clone(),
            journal: executor.journal.clone(),
            unneeded: None,
            following: Following::default(),
        }
    }

    /// Runs until the journal fails.
    pub(crate) async fn run(mut self) -> Result<(), StopperHalt> {
        let mut tick = tokio::time::interval(INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let view = self.readings.view.borrow().clone();
            if let Some(history) = view.history().filter(|_| view.alarm().is_none()) {
                self.look(history).await?;
            }
        }
    }

    async fn look(&mut self, history: &History) -> Result<(), StopperHalt> {
        let cluster = &self.readings.cluster;
        let takes_part = self.readings.own().is_some_and(|note| {
            note.reading.participating == Some(true) || note.reading.serving == Some(true)
        });
        if takes_part {
            return Ok(());
        }
        let hold = self.journal.with(|journal| journal.held().cloned()).await?;
        let standing = hold.clone().filter(|hold| !matches!(hold.stage, Stage::Releasing(_)));
        let slot = history.cluster(cluster).and_then(|known| known.slot());
        if slot.is_some_and(|slot| slot.kind == Kind::DeclareDead) {
            let own = history.start_under_way(cluster).filter(|it| it.survivor == self.member);
            // Only an operator ends an operator's hold.
            if let Some(hold) = standing.filter(|hold| own.is_some() && hold.is_for_start()) {
                self.release(hold).await?;
            }
            self.unneeded = None;
            return Ok(());
        }
        let Ok(open) = self.readings.quorum.proposals(cluster).await else { return Ok(()) };
        // The newest comes first.
        let cited = open.iter().find_map(|open| self.cited_stop(history, &open.proposal));
        match (standing, cited) {
            (None, Some(digest)) if self.may_stop(history).await => {
                self.following.running.abort_all();
                self.unneeded = None;
                self.hold(history, digest).await?;
            }
            (None, _) if hold.is_none() => self.follow(history).await,
            (Some(hold), _) if hold.is_for_start() => {
                let stop = (self.member.clone(), How::Stop(hold.digest()));
                let is_needed = cited.is_some()
                    || open.iter().any(|it| Declaration::hows(&it.proposal).any(|it| it == stop));
                self.unneeded = (!is_needed).then(|| self.unneeded.unwrap_or_else(Instant::now));
                let is_over = self.unneeded.is_some_and(|since| since.elapsed() >= LINGER);
                if is_over || cited.is_some() && self.cluster_serves(history).await == Some(true) {
                    self.release(hold).await?;
                }
            }
            (None | Some(_), _) => {}
        }
        Ok(())
    }

    /// Returns the digest under which the start `proposal` needs this member's stop.
    fn cited_stop(&self, history: &History, proposal: &Proposal) -> Option<Digest> {
        let charter = history.charter();
        StartKind::of(charter, proposal).filter(|kind| self.adapters.needs(*kind))?;
        let declaration = Declaration::of(charter, proposal).ok()??;
        if declaration.survivor == self.member {
            return Some(proposal.id().0);
        }
        match declaration.fenced.get(&self.member).or(declaration.dead.get(&self.member))?.how {
            How::Stop(digest) => Some(digest),
            How::Proof(_) | How::Attest(_) => None,
        }
    }

    /// Returns whether a member serves; `None` if the readings cannot be fetched.
    async fn cluster_serves(&self, history: &History) -> Option<bool> {
        Some(self.readings.fetch(history).await.ok()?.serves() == Some(true))
    }

    /// Returns whether stopping the member takes nothing from any client (*no-harm*).
    async fn may_stop(&self, history: &History) -> bool {
        let own = self.readings.own().filter(|note| note.is_fresh(self.readings.clock.now()));
        let Some(own) = own else { return false };
        let is_idle = own.reading.serving == Some(false)
            || own.reading.participating == Some(false)
            // A member that waits for its cluster may not answer at all.
            || own.source == Source::Memory && !self.passes_probe().await;
        is_idle && self.cluster_serves(history).await == Some(false)
    }

    async fn passes_probe(&self) -> bool {
        let Some(probe) = &self.probe else { return true };
        probe.confirms_health(PROBE).await
    }

    async fn hold(&self, history: &History, digest: Digest) -> Result<(), StopperHalt> {
        let (names, now) = ((&self.readings.cluster, &self.member), self.readings.clock.now());
        let Some(hold) = Hold::for_start(names, history, digest, now) else { return Ok(()) };
        let write = move |journal: &mut Journal| match journal.held() {
            // An operator has been faster.
            Some(held) if !matches!(held.stage, Stage::Releasing(_)) => Ok(None),
            Some(_) | None => journal.hold(Some(&hold)).map(|()| Some(hold)),
        };
        if let Some(hold) = self.journal.with(write).await?? {
            tracing::warn!(member = %self.member, "the member is held stopped for a start of its cluster");
            // The stopper writes the file too, but may be waiting for an action.
            if let Err(why) = held::write(&self.data_dir, &hold) {
                tracing::error!(%why, "cannot write gate.held");
            }
        }
        Ok(())
    }

    /// Begins the release, which the stopper completes. A tombstoned member stays held.
    async fn release(&self, hold: Hold) -> Result<(), StopperHalt> {
        if hold.stage != Stage::Holding {
            return Ok(());
        }
        let next = Hold { stage: Stage::Releasing(self.readings.clock.now()), ..hold.clone() };
        let write = move |journal: &mut Journal| {
            if journal.held() == Some(&hold) { journal.hold(Some(&next)) } else { Ok(()) }
        };
        Ok(self.journal.with(write).await??)
    }

    /// Starts the member if an effective start has brought it back, and it has not participated since.
    async fn follow(&mut self, history: &History) {
        let Readings { name, cluster, .. } = &self.readings;
        let decided = self.readings.own().map_or(0, |note| note.decided);
        // An agent with a new data directory does not remember that its member has participated.
        let standing = history.cluster(cluster).map(|known| &known.standing);
        let readmitted = standing.and_then(|it| it.readmitted.get(&self.member));
        let readmitted = readmitted.and_then(|it| history.number_of(cluster, it.token));
        let Some(start) = history.newest_start(cluster).filter(|start| {
            start.is_effective
                && start.returning.contains(&self.member)
                && decided < start.number.get()
                && readmitted <= Some(start.number.get())
        }) else {
            return;
        };
        if self.following.start != Some(start.proposal) {
            self.following = Following { start: Some(start.proposal), ..Following::default() };
        }
        if let Some(joined) = self.following.running.try_join_next() {
            let result = joined.unwrap_or_else(|stopped| Err(stopped.to_string()));
            if let Err(why) = &result {
                tracing::warn!(member = %self.member, why, "the member has not joined the survivor");
            }
            self.following.last = Some((Instant::now(), result.is_ok()));
        }
        let Following { attempts, last, running, .. } = &self.following;
        let slot = history.cluster(cluster).and_then(|known| known.slot());
        let waits = !running.is_empty()
            || *attempts >= FOLLOW_ATTEMPTS
            || last.is_some_and(|(ended, _)| ended.elapsed() < FOLLOW_PAUSE)
            || slot.is_some_and(|slot| slot.executors.contains(name));
        if waits
            || last.is_some_and(|(_, is_ok)| is_ok) && !self.adapters.is_member_stopped().await
            || self.cluster_serves(history).await != Some(true)
        {
            return;
        }
        let (adapters, kind, survivor) =
            (self.adapters.clone(), start.kind, start.survivor.clone());
        tracing::info!(member = %self.member, %survivor, "starting the member after its cluster's {kind} start");
        self.following.attempts += 1;
        self.following.running.spawn(async move {
            adapters.starts().ok_or("the system has no such start")?.follow(kind, &survivor).await
        });
    }
}
