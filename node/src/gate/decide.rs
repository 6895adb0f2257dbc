//! The gate's decision: gather the facts, apply the [rule](super::rule), and act on its answer.
//!
//! * The lock of starts is held from before anything is looked at until exec, so a hold that the rule does
//!   not see waits for this start.
//! * Nothing is taken, marked or used up until the rule has allowed the start.
//! * A start alone is verified a second time, after its permission is durably gone.

use std::ffi::OsStr;
use std::io;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::head::VerifiedHead;
use quorate_attest::id::Digest;
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::mutant;
use quorate_attest::number::FencingToken;
use quorate_attest::offline_start::StartRequest;
use quorate_attest::signed::Signed;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_member::host::start_lock::Starting;
use quorate_member::host::{Place, start_lock};

use super::ask::Agent;
use super::disk::DiskGuard;
use super::judge::{Who, judge_alone};
use super::marks::Marks;
use super::offline::{Offline, draw_nonce};
use super::refusal::{AloneRefused, Refusal};
use super::rule::{self, Closed, Facts, Opening};
use super::used;
use super::wire::Answer;
use crate::config::Config;
use crate::gate::grounds::{PeerAgents, TlsPeers, Uptime};
use crate::state::own_disk::OwnDisk;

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
    pub(super) who: Who,
    pub(super) charter: Signed<Charter>,
    pub(super) clock: Clock,
    pub(super) offline: Offline,
    pub(super) other_hosts: Option<TlsPeers>,
    pub(super) config: Box<Config>,
    pub(super) disk: Box<DiskGuard>,
}

impl Gate {
    pub(crate) fn with_charter(config: &Config, charter: Signed<Charter>, clock: Clock) -> Self {
        Self {
            who: Who {
                cluster: config.cluster.clone(),
                member: config.member.clone(),
                agent: config.name.clone(),
            },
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

    /// Decides once. After [`Start::Alone`] the caller must start the member at once; the decision
    /// permits no second attempt.
    ///
    /// # Errors
    /// [`Refusal`]: nothing is to be started.
    pub fn decide(&self, means: Means<'_>) -> Result<Allowed, Refusal> {
        loop {
            // A pass without an answer has given the lock up to a reading. Anything may have changed meanwhile, so
            // the next pass gathers every fact anew.
            self.disk.check_idle()?;
            if let Some(allowed) = self.decide_locked(means)? {
                return Ok(allowed);
            }
        }
    }

    /// Notes that the member starts now, which uses up root's acceptance of its disk.
    ///
    /// # Errors
    /// The acceptance cannot be removed, and would cover another start.
    pub fn note_start(&self) -> Result<(), Refusal> {
        self.disk.spend_acceptance().map_err(|source| Refusal::Place { source })
    }

    /// Decides under the lock of starts. Returns `None` once it has released the lock to a reading.
    fn decide_locked(&self, means: Means<'_>) -> Result<Option<Allowed>, Refusal> {
        let starting = match start_lock::starting(&self.config.data_dir) {
            Ok(starting) => Some(starting),
            // No agent was ever enrolled here, so none holds.
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(Refusal::Place { source }),
        };
        // A silent agent is a fact for the rule and no error, because a normal start can rest on `gate.state`.
        let (agent, answer) = match Agent::ask(&self.config.data_dir, &self.who) {
            Ok((agent, answer)) => (Some(agent), Ok(answer)),
            Err(silent) => (None, Err(silent)),
        };
        let mut facts = self.gather(answer, means)?;
        loop {
            match rule::judge(&facts) {
                Ok(opening) => {
                    if let Start::Alone(token) = opening.start {
                        self.take_permission(agent, token, &facts)?;
                    }
                    return self.open(opening, &facts, starting).map(Some);
                }
                Err(Closed::Ask(need)) => self.gather_more(need, &mut facts),
                Err(Closed::Wait) => {
                    // That reading excludes starts, so it could not begin while this gate holds the lock.
                    drop((agent, starting));
                    self.disk.open(facts.answer.is_ok());
                    return Ok(None);
                }
                Err(Closed::Refuse(refusal)) => {
                    facts.asked.disk.iter().for_each(|disk| self.disk.note_refusal(disk));
                    return Err(refusal);
                }
            }
        }
    }

    /// Takes the permission to start alone, writes its use down, and verifies again by the state of now.
    fn take_permission(
        &self,
        agent: Option<Agent>,
        token: FencingToken,
        facts: &Facts<'_>,
    ) -> Result<(), AloneRefused> {
        let gone = |why: String| AloneRefused::Gone { token, why };
        let unexpected = || gone("the agent sent an unexpected answer".into());
        let (Some(agent), Ok(Answer::Alone { certificate, .. }), Ok(used)) =
            (agent, &facts.answer, &facts.used)
        else {
            return Err(unexpected());
        };
        match agent.take(token) {
            Ok(Answer::Taken) => {}
            Ok(Answer::Gone { why } | Answer::Failed { why }) => return Err(gone(why)),
            Ok(_) => return Err(unexpected()),
            Err(silent) => return Err(gone(silent.to_string())),
        }
        // A crash from here on starts nothing: the permission is gone.
        Failpoint::PermissionTaken.reach();
        if !mutant::is("gate-forgets-its-use") {
            let written = used::FILE.inside(&self.config.data_dir).write(&token);
            written.map_err(|source| AloneRefused::Record { token, source })?;
        }
        Failpoint::PermissionUsed.reach();
        // The agent and the disk have taken time, in which the decision may have expired or ended. `used` is from
        // before the write above, so this use does not count against itself.
        let now = self.clock.now();
        let known = self.known(now).map_err(|unknown| gone(unknown.to_string()))?;
        judge_alone(&self.who, &known.view, certificate.as_bytes(), *used, now).map(drop)
    }

    /// Marks and records the disk, uses the start's grounds up, and removes the mark of a shut-out member.
    fn open(
        &self,
        Opening { start, grounds, mut warnings }: Opening,
        facts: &Facts<'_>,
        starting: Option<Starting>,
    ) -> Result<Allowed, Refusal> {
        let readmission = self.readmission(facts.history());
        match facts.place.mark(readmission) {
            Ok(()) => {}
            // Unmarked, the re-admitted directory would be taken for the old one at the next start.
            Err(source) if readmission.is_some() => return Err(Refusal::Place { source }),
            Err(source) => warnings.push(format!("cannot mark the data directory: {source}")),
        }
        let marked = Place::look(&self.config.gate).ok();
        if let Some(Ok(disk)) = marked.as_ref().map(|place| OwnDisk::of(place, readmission))
            && let Err(why) = OwnDisk::store(&self.config.data_dir, disk)
        {
            warnings.push(format!("cannot record the member's disk: {why}"));
        }
        if let Some((grounds, lifted)) = grounds {
            warnings.push(self.offline.spend(&grounds).map_err(|why| lifted.refusal(vec![why]))?);
        }
        // The agent may be stopped, or not have come to it yet. A gate that fails open without a log does
        // not know that the restriction has ended.
        let is_known_free = self.disk.launch.is_some() && facts.history().is_some();
        if is_known_free && !mutant::is("gate-leaves-the-mark") {
            Marks::of(&self.config).remove().map_err(|source| Refusal::Place { source })?;
        }
        Ok(Allowed {
            start,
            as_of: facts.view().head().map(VerifiedHead::as_of),
            identity: marked.as_ref().and_then(Place::identity),
            ids: marked.as_ref().and_then(Place::ids),
            warnings,
            starting,
        })
    }
}
