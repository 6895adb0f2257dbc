//! The gate's decision: query the agent, verify its state, apply the rules, take the permission.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::history::{FormerHost, History, Readmitted};
use quorate_attest::id::Digest;
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, FencingToken};
use quorate_attest::offline_start::StartRequest;
use quorate_attest::remediation::Touch;
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_attest::watch::HostMode;
use quorate_proto::boot_wait::WaitStatus;

use super::ask::Agent;
use super::disk::{DiskGuard, DiskReport};
use super::forecast::Planned;
use super::judge::{Who, judge_alone, judge_start, not_dead};
use super::loss::{self, HeldBack};
use super::marks::Marks;
use super::offline::{Authorization, LiftableRefusal, Offline, draw_nonce};
use super::refusal::{AloneRefused, Refusal};
use super::state::{GateState, Known, NotKnown};
use super::wire::Answer;
use super::{unsettled, used};
use crate::config::Config;
use crate::gate::grounds::{PeerAgents, TlsPeers, Uptime};
use crate::host::clock::Clock;
use crate::host::held::{self, HeldFile, Starting};
use crate::host::hold::Hold;
use crate::host::identity::{HostIdentity, KeyStanding};
use crate::host::launch::Launch;
use crate::host::own_disk::OwnDisk;
use crate::host::{GateConfig, Place, arming, returning};
use crate::log::trust::{Anchor, View};
use crate::reading::MemberMemory;
use crate::systems::system_file::{self, FileStart};

/// The ways in which the gate can start the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Means<'a> {
    /// By exit code, or with a command that cannot start alone.
    Ordinary,
    /// Start this program, with the arguments of a start alone if one is permitted.
    Alone { program: &'a OsStr },
}

/// The kind of start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// A normal start.
    Ordinary,
    /// As a single-node cluster, once, under this decision. The permission is already consumed.
    Alone(FencingToken),
}

/// An allowed start.
#[derive(Debug)]
pub struct Allowed {
    /// The kind of start.
    pub start: Start,
    /// The time of the newest verified head, if there is one.
    pub as_of: Option<CosignTime>,
    /// The data directory's identity by its marker, as a declaration would name it.
    pub identity: Option<Digest>,
    /// Its identity by the system's own ids, which a declaration may name instead.
    pub ids: Option<Digest>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
    /// A lock to keep until exec, so that no hold is confirmed between this answer and the start.
    pub starting: Option<Starting>,
}

/// The gate of one member.
#[derive(Debug)]
pub struct Gate {
    who: Who,
    data_dir: PathBuf,
    place: GateConfig,
    charter: Signed<Charter>,
    clock: Clock,
    offline: Offline,
    other_hosts: Option<TlsPeers>,
    config: Box<Config>,
    disk: Box<DiskGuard>,
}

impl Gate {
    pub(crate) fn with_charter(config: &Config, charter: Signed<Charter>, clock: Clock) -> Self {
        Self {
            who: Who {
                cluster: config.cluster.clone(),
                member: config.member.clone(),
                agent: config.name.clone(),
            },
            data_dir: config.data_dir.clone(),
            place: config.gate.clone(),
            charter,
            clock,
            offline: Offline::of(config),
            other_hosts: TlsPeers::of(config),
            config: Box::new(config.clone()),
            disk: Box::new(DiskGuard::new(config)),
        }
    }

    /// Says that `launch` follows an open gate.
    #[must_use]
    pub fn before(mut self, launch: Launch) -> Self {
        self.disk.launch = Some(launch.behind_gate().unwrap_or(launch));
        self
    }

    /// Replaces the way to the other agents and the clock of their statements, for simulations.
    #[must_use]
    pub fn with_peers(mut self, peers: Arc<dyn PeerAgents>, uptime: Uptime) -> Self {
        (self.offline.peers, self.offline.uptime) = (Some(peers), uptime);
        self
    }

    /// Draws a nonce and returns the request for the operators. From now on this gate, and no
    /// other, accepts the permit for it.
    ///
    /// # Errors
    /// The agent has left no usable state, or the system has no randomness.
    pub fn request_permit(&mut self) -> Result<StartRequest, Refusal> {
        let Who { cluster, member, .. } = &self.who;
        let known = self.known(LogTime::MAX);
        let known =
            known.map_err(|source| Refusal::NothingKnown { cluster: cluster.clone(), source })?;
        let not_member = || Refusal::NotMember { cluster: cluster.clone(), member: member.clone() };
        let history = known.view.history().ok_or_else(not_member)?;
        let nonce = draw_nonce().map_err(|why| Refusal::AgentFailed { why: why.to_string() })?;
        let request = StartRequest::new(history, cluster, member, nonce);
        self.offline.requested = self.offline.uptime.now().unwrap_or_default();
        Ok(self.offline.request.insert(request).clone())
    }

    /// Forgets a request that is an hour old, and returns whether it did. A wait without a limit calls
    /// this before each decision.
    pub fn drop_old_request(&mut self) -> bool {
        self.offline.drop_old_request()
    }

    /// Checks once that this host is neither suspended, nor retired, nor waiting for other hosts.
    /// The member may start only if the status is open and [`Self::decide`] allows it.
    #[must_use]
    pub fn check_hosts(&self) -> WaitStatus {
        let view = self.view();
        let history = view.history();
        // No confirmation would help, and `decide` says why.
        if self.standing(history).is_ok_and(|it| it == KeyStanding::Replaced) {
            return WaitStatus::NotShared;
        }
        let charter = self.charter_in(&view);
        super::hosts::check(&self.who.agent, charter, &self.data_dir, self.other_hosts.as_ref())
    }

    /// Returns whether the agent's state predates this host's boot.
    #[must_use]
    pub fn is_unheard(&self) -> bool {
        self.known(LogTime::MAX).is_ok_and(|known| !known.is_heard)
    }

    /// Returns whether this host knows of a hold, an isolation or a tombstone of its member.
    #[must_use]
    pub fn is_barred(&self) -> bool {
        let Who { cluster, member, .. } = &self.who;
        let view = self.view();
        held::read(&self.data_dir).is_ok_and(|file| file != HeldFile::None)
            || self.isolation(&view).is_some()
            || view.history().is_some_and(|log| log.tombstoned(cluster).contains(member))
    }

    /// Returns whether every start passes unchecked, because the host is only watched. A gate that knows
    /// of a hold, an isolation or a tombstone still refuses.
    #[must_use]
    pub fn stands_aside(&self, config: &Config) -> bool {
        arming::read(&config.file) == HostMode::Watching && !self.is_barred()
    }

    /// Asks what stopping, starting or restarting the member would lose. This call blocks.
    ///
    /// # Errors
    /// It would lose acknowledged data that no vote has given up, or the member could not start again.
    pub fn check_loss(&self, touch: Touch) -> Result<(), HeldBack> {
        loss::check(&self.config, (touch, true), || self.newest_charter(), self.clock.now())
    }

    /// Asks that about a start, which a watched host's gate does not do by itself.
    ///
    /// # Errors
    /// [`Refusal::Loss`].
    pub fn check_start_loss(&self) -> Result<(), Refusal> {
        self.start_loses_nothing(true, || self.newest_charter())
    }

    /// An agent that has not answered is not awaited a second time.
    fn start_loses_nothing(
        &self,
        has_agent: bool,
        charter: impl FnOnce() -> Charter,
    ) -> Result<(), Refusal> {
        let refused = |why| Refusal::Loss { member: self.who.member.clone(), why: Box::new(why) };
        let (asked, now) = ((Touch::Start, has_agent), self.clock.now());
        loss::check(&self.config, asked, charter, now).map_err(refused)
    }

    /// Returns the newest charter that this host has verified.
    #[must_use]
    pub fn newest_charter(&self) -> Charter {
        self.charter_in(&self.view()).clone()
    }

    fn charter_in<'a>(&'a self, view: &'a View) -> &'a Charter {
        view.history().map_or(&self.charter.statement, History::charter)
    }

    /// Returns whether a decision holds the cluster's slot, by the state that the agent last wrote.
    #[must_use]
    pub fn is_slot_taken(&self) -> bool {
        self.view().history().and_then(|log| log.cluster(&self.who.cluster)?.slot()).is_some()
    }

    /// Returns the kind of the first or cold start that holds the cluster's slot, by the state that the
    /// agent last wrote.
    #[must_use]
    pub fn start_kind(&self) -> Option<StartKind> {
        Some(self.view().history()?.start_under_way(&self.who.cluster)?.kind)
    }

    /// Returns the part of the agent's system file in this start, if it has one.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn file_start(&self, config: &Config) -> Result<Option<FileStart>, String> {
        if !config.adapter.contains_key(system_file::NAME) {
            return Ok(None);
        }
        let view = self.view();
        FileStart::new(
            &config.adapter[system_file::NAME],
            (&config.cluster, &config.member),
            (&config.file, &config.data_dir),
            (&config.gate, self.charter_in(&view)),
        )
        .map(|start| Some(start.knowing(view.history())))
    }

    /// Decides once. After [`Start::Alone`] the caller must start the member at once; the decision
    /// permits no second attempt.
    ///
    /// # Errors
    /// [`Refusal`]: nothing is to be started.
    pub fn decide(&self, means: Means<'_>) -> Result<Allowed, Refusal> {
        loop {
            self.disk.check_idle()?;
            if let Some(allowed) = self.decide_locked(means)? {
                return Ok(allowed);
            }
            self.disk.open();
        }
    }

    /// Notes that the member starts now, which uses up root's acceptance of its disk.
    ///
    /// # Errors
    /// The acceptance cannot be removed, and would cover another start.
    pub fn note_start(&self) -> Result<(), Refusal> {
        self.disk.spend_acceptance().map_err(|source| Refusal::Place { source })
    }

    /// Applies the rules that will still hold at a `planned` start, and changes nothing.
    pub(super) fn foresee(
        &self,
        planned: Planned,
        report: Option<&DiskReport>,
    ) -> Result<(), Refusal> {
        let place = Place::look(&self.place).map_err(|source| Refusal::Place { source })?;
        place.check_whole().map_err(|source| Refusal::Place { source })?;
        let Ok(known) = self.known(LogTime::MAX) else { return Ok(()) };
        let log = known.view.history();
        if self.standing(log)? == KeyStanding::Replaced {
            return Err(Refusal::Replaced { member: self.who.member.clone() });
        }
        if planned == Planned::Restart {
            self.not_held(None)?;
        }
        // A readmission gives the member a new disk, and a second choice lifts its tombstone.
        let cluster = log.and_then(|log| log.cluster(&self.who.cluster)).filter(|cluster| {
            let is_dead = cluster.standing.dead_members.contains_key(&self.who.member);
            planned == Planned::Restart || planned != Planned::Rejoin && !is_dead
        });
        cluster.map_or(Ok(()), |cluster| not_dead(&self.who, &known, cluster, &place))?;
        let disk = (&place, log.and_then(|log| log.cluster(&self.who.cluster)));
        report.map_or(Ok(()), |report| self.disk.foresee(report, disk))
    }

    /// Decides under the lock of starts. Returns `None` if the start is due, and only the reader that may
    /// write can identify the disk. That reader needs the lock.
    fn decide_locked(&self, means: Means<'_>) -> Result<Option<Allowed>, Refusal> {
        // Before anything is looked at, so that a hold that is not seen here waits for this start.
        let starting = match held::starting(&self.data_dir) {
            Ok(starting) => Some(starting),
            // No agent was ever enrolled here, so none holds.
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(Refusal::Place { source }),
        };
        let asked = Agent::ask(&self.data_dir, &self.who);
        let place = Place::look(&self.place).map_err(|source| Refusal::Place { source })?;
        place.check_whole().map_err(|source| Refusal::Place { source })?;
        let now = self.clock.now();
        let has_agent = asked.is_ok();
        // Every rule judges this one state, which the agent has renewed before its answer.
        let known = self.known(LogTime::MAX);
        let stored = known.as_ref().map(|known| known.view.clone()).unwrap_or_default();
        let judged = self.judged(known, &place, now, has_agent);
        let (view, warning, outdated) = judged.map_err(|why| self.explained(why, &stored))?;
        let standing = self.standing(view.history())?;
        if standing == KeyStanding::Replaced {
            return Err(Refusal::Replaced { member: self.who.member.clone() });
        }
        self.not_held(asked.as_ref().ok().map(|(_, answer)| answer))?;
        let mut warnings: Vec<String> = warning.iter().map(ToString::to_string).collect();
        warnings.extend(place.marker_damage());
        let start = match asked {
            Ok((_, Answer::Ordinary)) => Start::Ordinary,
            Ok((_, Answer::Reserved { token })) => return Err(self.reserved(&token)),
            Ok((agent, Answer::Alone { certificate, .. })) => {
                // Nothing replaces the fresh head of a start alone.
                if let Some(outdated) = outdated {
                    return Err(outdated.cause);
                }
                let token = self.alone(agent, certificate.as_bytes(), &view, means);
                Start::Alone(token.map_err(Refusal::Alone)?)
            }
            Ok((_, Answer::Failed { why })) => return Err(Refusal::AgentFailed { why }),
            Ok((
                _,
                Answer::Held { .. }
                | Answer::Hold { .. }
                | Answer::Loss { .. }
                | Answer::Hosts { .. }
                | Answer::Disk { .. }
                | Answer::Taken
                | Answer::Gone { .. },
            )) => {
                warnings.push("the agent sent an unexpected answer; judged by gate.state".into());
                Start::Ordinary
            }
            Err(silent) => {
                warnings.push(format!("no agent answered ({silent}); judged by gate.state"));
                Start::Ordinary
            }
        };
        if start == Start::Ordinary {
            self.not_left_behind(&view)?;
        }
        let authorization =
            outdated.map(|outdated| self.authorization(outdated, &view)).transpose()?;
        let authorization = self.unless_unlisted(authorization, &view, standing)?;
        let authorization = match start {
            Start::Ordinary => self.unless_unsettled(authorization, &view, &place)?,
            Start::Alone(_) => authorization,
        };
        let readmission = self.readmission(&view);
        if start == Start::Ordinary {
            let report = self.disk.read(has_agent);
            let disk = (&place, view.history().and_then(|log| log.cluster(&self.who.cluster)));
            if report.needs_opening {
                return Ok(None);
            }
            // The report may be newer than the state, so the slot is looked up again.
            warnings.extend(self.disk.judge(report, disk, || self.is_slot_taken())?);
            self.start_loses_nothing(has_agent, || self.charter_in(&stored).clone())?;
        }
        match place.mark(readmission) {
            Ok(()) => {}
            // Unmarked, the re-admitted directory would be taken for the old one at the next start.
            Err(source) if readmission.is_some() => return Err(Refusal::Place { source }),
            Err(source) => warnings.push(format!("cannot mark the data directory: {source}")),
        }
        let marked = Place::look(&self.place).ok();
        if let Some(Ok(disk)) = marked.as_ref().map(|place| OwnDisk::of(place, readmission))
            && let Err(why) = OwnDisk::store(&self.data_dir, disk)
        {
            warnings.push(format!("cannot record the member's disk: {why}"));
        }
        if let Some((authorization, outdated)) = authorization {
            warnings.push(
                self.offline.spend(&authorization).map_err(|why| outdated.refusal(vec![why]))?,
            );
        }
        // The agent may be stopped, or not have come to it yet. A gate that fails open without a log does
        // not know that the restriction has ended.
        let is_known_free = self.disk.launch.is_some() && view.history().is_some();
        if is_known_free && !mutant::is("gate-leaves-the-mark") {
            Marks::of(&self.config).remove().map_err(|source| Refusal::Place { source })?;
        }
        Ok(Some(Allowed {
            start,
            as_of: view.head().map(quorate_attest::head::VerifiedHead::as_of),
            identity: marked.as_ref().and_then(Place::identity),
            ids: marked.as_ref().and_then(Place::ids),
            warnings,
            starting,
        }))
    }

    /// Decides by `gate.state`. Returns the log, a warning, and any refusal that only the head's age causes, which
    /// statements or a permit can lift.
    fn judged(
        &self,
        known: Result<Known, NotKnown>,
        place: &Place,
        now: LogTime,
        has_agent: bool,
    ) -> Result<(View, Option<Refusal>, Option<LiftableRefusal>), Refusal> {
        let mut known = match known {
            Ok(known) => known,
            Err(why) => return Ok((View::default(), self.judge(Err(why), place, now)?, None)),
        };
        // A failover does not wait for cached heads to expire, so a member that can be fenced starts
        // only on what its running agent has heard.
        let is_current =
            has_agent || !self.config.is_fenceable() || mutant::is("fenced-gate-trusts-cache");
        let judged = if let Err(source) = known.check_dates(now) {
            // A head that is dated ahead counts as outdated. Its log still says who is dead or isolated,
            // and whether the gate fails open.
            let ahead = Refusal::NothingKnown { cluster: self.who.cluster.clone(), source };
            match self.judge(Ok(&known), place, LogTime::MAX) {
                Ok(Some(_)) => Ok(Some(ahead)),
                Ok(None) | Err(Refusal::Stale { .. }) => Err(ahead),
                Err(other) => Err(other),
            }
        } else {
            known.is_heard &= is_current;
            self.judge(Ok(&known), place, now)
        };
        let cause = match judged {
            Ok(warning) => return Ok((known.view, warning, None)),
            Err(cause) => cause,
        };
        if !known.view.history().is_some_and(|log| log.charter().is_v2()) {
            return Err(cause);
        }
        // Statements and permits do not depend on the wall clock, which may be behind after a boot.
        match self.judge(Ok(&known), place, LogTime::MAX) {
            Err(Refusal::Stale { .. }) => {
                let outdated = LiftableRefusal { cause, is_heard: known.is_heard };
                Ok((known.view, None, Some(outdated)))
            }
            Err(other) => Err(other),
            Ok(_) => Err(cause),
        }
    }

    /// Finds the statements or the permit that lift `outdated`.
    fn authorization(
        &self,
        outdated: LiftableRefusal,
        view: &View,
    ) -> Result<(Authorization, LiftableRefusal), Refusal> {
        let Some(history) = view.history() else { return Err(outdated.cause) };
        match self.offline.authorization(&self.who, history)? {
            Ok(authorization) => Ok((authorization, outdated)),
            Err(missing) => Err(outdated.refusal(missing)),
        }
    }

    /// Returns the `grounds` of a start, which must be a permit while a settlement is open.
    fn unless_unsettled(
        &self,
        grounds: Option<(Authorization, LiftableRefusal)>,
        view: &View,
        place: &Place,
    ) -> Result<Option<(Authorization, LiftableRefusal)>, Refusal> {
        let cause = unsettled::judge(&self.who, view, place, self.offline.peers.as_deref())?;
        let (Some(cause), Some(history)) = (cause, view.history()) else { return Ok(grounds) };
        self.by_permit(cause, history)
    }

    /// Returns the `grounds` of a start, which must be a permit if the host's key is not listed.
    fn unless_unlisted(
        &self,
        grounds: Option<(Authorization, LiftableRefusal)>,
        view: &View,
        standing: KeyStanding,
    ) -> Result<Option<(Authorization, LiftableRefusal)>, Refusal> {
        let has_permits =
            |log: &&History| log.charter().is_v2() && log.charter().fails_closed(&self.who.cluster);
        match view.history().filter(has_permits) {
            Some(history) if !standing.is_current() => {
                self.by_permit(Refusal::Unlisted { member: self.who.member.clone() }, history)
            }
            Some(_) | None => Ok(grounds),
        }
    }

    fn standing(&self, history: Option<&History>) -> Result<KeyStanding, Refusal> {
        let identity = HostIdentity::read(&self.data_dir, &self.who.agent, &self.charter.statement);
        let identity = identity.map_err(|source| Refusal::Place { source })?;
        Ok(identity.map_or(KeyStanding::Listed, |identity| identity.standing(history)))
    }

    fn by_permit(
        &self,
        cause: Refusal,
        history: &History,
    ) -> Result<Option<(Authorization, LiftableRefusal)>, Refusal> {
        let open = LiftableRefusal { cause, is_heard: true };
        match self.offline.permit(history) {
            Ok(Some(permit)) => Ok(Some((permit, open))),
            Ok(None) => Err(open.refusal(vec!["until then, a start needs a permit".to_owned()])),
            Err(why) => Err(open.refusal(vec![format!("the permit is refused: {why}")])),
        }
    }

    fn explained(&self, refused: Refusal, view: &View) -> Refusal {
        // The way back of a dead or isolated member does not lead through its former host.
        if self.standing(view.history()).is_ok_and(|it| it == KeyStanding::Replaced) {
            return Refusal::Replaced { member: self.who.member.clone() };
        }
        unsettled::explain(&self.who, view, refused)
    }

    /// Refuses a survivor that was left behind until a declaration has started it. Its disk may hold a
    /// cluster of its own, which would take writes before the other gates have closed (*one-writer*).
    fn not_left_behind(&self, view: &View) -> Result<(), Refusal> {
        let Who { cluster, member, .. } = &self.who;
        let awaited = view.history().and_then(|log| log.awaited_start(cluster, member));
        let Some(token) = awaited.filter(|_| !mutant::is("second-choice-starts-normally")) else {
            return Ok(());
        };
        let used = used::FILE.inside(&self.data_dir).read();
        if used.map_err(|source| AloneRefused::Unreadable { source })? >= Some(token) {
            return Ok(());
        }
        Err(Refusal::Reserved { member: member.clone(), token })
    }

    /// Neither the agent nor what it left says that a person keeps the member stopped.
    fn not_held(&self, answer: Option<&Answer>) -> Result<(), Refusal> {
        let refused = |hold: Option<Hold>| Refusal::Held {
            member: self.who.member.clone(),
            hold: hold.map(Box::new),
        };
        if let Some(Answer::Held { hold }) = answer {
            return Err(refused(Hold::parse(hold)));
        }
        match held::read(&self.data_dir) {
            Ok(HeldFile::None) => Ok(()),
            Ok(HeldFile::Held(hold)) => Err(refused(Some(hold))),
            Ok(HeldFile::Unreadable) => Err(refused(None)),
            Err(source) => Err(Refusal::Place { source }),
        }
    }

    fn judge(
        &self,
        known: Result<&Known, NotKnown>,
        place: &Place,
        now: LogTime,
    ) -> Result<Option<Refusal>, Refusal> {
        if let Ok(known) = &known
            && let Some(decision) = self.isolation(&known.view)
        {
            let Who { cluster, member, .. } = self.who.clone();
            return Err(Refusal::DeclaredDead { cluster, member, decision, dead_since: None });
        }
        judge_start(&self.who, known, &self.charter.statement, place, now)
    }

    /// Lists the member's former hosts on which it may still run, by the state that its agent last wrote.
    #[must_use]
    pub fn former_hosts(&self) -> Vec<FormerHost> {
        let view = self.view();
        let all = view.history().into_iter().flat_map(|log| log.former_hosts(&self.who.cluster));
        all.filter(|host| host.member == self.who.member).cloned().collect()
    }

    /// Returns the decision that keeps the member isolated, by the state that its agent last wrote.
    #[must_use]
    pub fn isolated_by(&self) -> Option<DecisionNumber> {
        self.isolation(&self.view())
    }

    fn isolation(&self, view: &View) -> Option<DecisionNumber> {
        let (Who { cluster, member, .. }, all) = (&self.who, view.isolations());
        let is_returning = all.returning(cluster, member).is_some_and(|proposal| {
            returning::is_allowed(&self.data_dir, &proposal)
                || mutant::is("returns-before-demotion")
        });
        all.closed_by(cluster, member).filter(|_| !is_returning)
    }

    /// Returns the log in the state that the agent last wrote, of any age. It is empty without one.
    pub(crate) fn view(&self) -> View {
        self.known(LogTime::MAX).map(|known| known.view).unwrap_or_default()
    }

    /// Reads and verifies the state that the agent wrote.
    pub(crate) fn known(&self, now: LogTime) -> Result<Known, NotKnown> {
        let path = GateState::path(&self.data_dir);
        let state = GateState::read(&path, &self.who.cluster, &self.who.member)?;
        let era = MemberMemory::load(&self.data_dir).known().era();
        Ok(Known { era, ..state.verify(&path, Anchor::of(&self.charter), now)? })
    }

    fn readmission<'a>(&self, view: &'a View) -> Option<&'a Readmitted> {
        let cluster = view.history()?.cluster(&self.who.cluster)?;
        cluster.standing.readmitted.get(&self.who.member)
    }

    fn reserved(&self, token: &str) -> Refusal {
        match token.parse() {
            Ok(token) => Refusal::Reserved { member: self.who.member.clone(), token },
            Err(_) => Refusal::AgentFailed { why: "it named no token".into() },
        }
    }

    /// Verifies everything, takes the permission, writes its use down, and verifies again.
    fn alone(
        &self,
        agent: Agent,
        certificate: &[u8],
        view: &View,
        means: Means<'_>,
    ) -> Result<FencingToken, AloneRefused> {
        let Means::Alone { program } = means else { return Err(AloneRefused::NoArgument) };
        if !exists(program) {
            return Err(AloneRefused::NoProgram { program: program.display().to_string() });
        }
        let file = used::FILE.inside(&self.data_dir);
        // A record that cannot be read may hold any token.
        let used = file.read().map_err(|source| AloneRefused::Unreadable { source })?;
        let token = judge_alone(&self.who, view, certificate, used, self.clock.now())?;
        let gone = |why: String| AloneRefused::Gone { token, why };
        match agent.take(token) {
            Ok(Answer::Taken) => {}
            Ok(Answer::Gone { why } | Answer::Failed { why }) => return Err(gone(why)),
            Ok(
                Answer::Ordinary
                | Answer::Reserved { .. }
                | Answer::Held { .. }
                | Answer::Hold { .. }
                | Answer::Loss { .. }
                | Answer::Hosts { .. }
                | Answer::Disk { .. }
                | Answer::Alone { .. },
            ) => {
                return Err(gone("the agent sent an unexpected answer".into()));
            }
            Err(silent) => return Err(gone(silent.to_string())),
        }
        // A crash from here on starts nothing: the permission is gone.
        Failpoint::PermissionTaken.reach();
        if !mutant::is("gate-forgets-its-use") {
            file.write(&token).map_err(|source| AloneRefused::Record { token, source })?;
        }
        Failpoint::PermissionUsed.reach();
        let now = self.clock.now();
        let known = self.known(now).map_err(|unknown| gone(unknown.to_string()))?;
        judge_alone(&self.who, &known.view, certificate, used, now)
    }
}

/// Whether `program` can be found as `exec` will look for it.
fn exists(program: &OsStr) -> bool {
    crate::host::program::locate(Path::new(program), Path::new(""), None).is_some()
}
