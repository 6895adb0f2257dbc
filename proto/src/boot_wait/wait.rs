//! The confirmations that one process has collected since its last break.
//!
//! They live only in memory, and count only in answer to the nonce drawn at that break. Operators
//! sign an incarnation while every other host is off or suspended. So a process that holds the
//! confirmations of all hosts got the survivor's afterwards, which is impossible.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{KeyName, Nonce, Origin};
use quorate_attest::key::VerifierKey;
use quorate_attest::mutant;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::{LinesRefused, Signatures, Signed, SignedError};
use thiserror::Error;
use tokio::sync::watch;

use super::{HostFile, HostRecord, WaitStatus};
use crate::pb::v1::{HostReport, HostStatus};
use quorate_platform::uptime::Uptime;

/// A process that has not run for this long was paused or suspended, which is a break.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// The most host ids taken from one list of a report.
const HOSTS_MAX: usize = 64;

/// The reason why a permit does not count.
#[derive(Debug, Error)]
pub enum PermitRefused {
    /// It is not a permit.
    #[error("it is not a host permit: {0}")]
    Malformed(#[from] SignedError),
    /// A signature is invalid, or not an operator's.
    #[error(transparent)]
    Lines(#[from] LinesRefused),
    /// It names another origin or nonce.
    #[error("it was signed for another process, or before a restart; sign a new one")]
    OtherWait,
    /// The process is suspended or retired, which no permit changes.
    #[error("{0}")]
    Closed(WaitStatus),
}

/// The wait of one coordinator, agent or gate. Clones share it.
///
/// A long-lived owner calls [`Self::status`] at least every few seconds; a longer gap is a break.
#[derive(Debug, Clone)]
pub struct Wait {
    name: KeyName,
    file: HostFile,
    uptime: Uptime,
    state: Arc<watch::Sender<State>>,
}

#[derive(Debug)]
struct State {
    charter: Arc<Charter>,
    /// This process's host under `charter`.
    own: Option<u64>,
    /// The newest epoch heard of, and its hosts. A peer may know a newer one than `charter`.
    epoch: u64,
    hosts: BTreeSet<u64>,
    /// The newer epoch and hosts that each peer has named last.
    claims: BTreeMap<KeyName, (u64, BTreeSet<u64>)>,
    confirmed: BTreeSet<u64>,
    nonce: Nonce,
    permitted_by: BTreeSet<KeyName>,
    /// The host's record at the last use.
    record: Result<Option<HostRecord>, String>,
    /// The uptime at the last use.
    last_used: Option<Duration>,
    /// Whether `charter` has been the charter in force.
    is_current: bool,
    /// Whether the charter means this process by its name, and no other host.
    is_listed: bool,
}

impl Wait {
    /// Begins the wait of the coordinator or agent `name`, whose newest charter is `charter`.
    #[must_use]
    pub fn new(name: KeyName, charter: &Charter, data_dir: &Path) -> Self {
        let state = Arc::new(watch::Sender::new(State::new(&name, charter)));
        Self { name, file: HostFile::new(data_dir), uptime: Uptime::system(), state }
    }

    /// Replaces the clock that detects a resume, for simulations.
    #[must_use]
    pub fn with_uptime(self, uptime: Uptime) -> Self {
        Self { uptime, ..self }
    }

    /// Returns the newest charter that this process has verified.
    #[must_use]
    pub fn charter(&self) -> Arc<Charter> {
        Arc::clone(&self.state.borrow().charter)
    }

    /// Adopts a verified charter, unless it is older. One of another incarnation is a break.
    pub fn follow(&self, charter: &Charter) {
        let age = |charter: &Charter| (charter.origin.incarnation, charter.epoch);
        if age(charter) <= age(&self.charter()) {
            return;
        }
        self.with_state(|state| {
            if age(charter) <= age(&state.charter) {
                return;
            }
            if charter.origin != state.charter.origin {
                *state = State { is_listed: state.is_listed, ..State::new(&self.name, charter) };
                return;
            }
            // No recovery has happened while this process was confirmed, so none can involve a host
            // that joins now.
            let covers_new = state.is_current && state.status() == WaitStatus::Confirmed;
            state.charter = Arc::new(charter.clone());
            state.own = charter.host_of(&self.name);
            state.learn_hosts(charter.epoch.get(), hosts_of(charter));
            if covers_new {
                state.confirmed.extend(hosts_of(charter));
            }
        });
    }

    /// Says whether the charter lists this agent's key. If not, it confirms nothing. Call it before
    /// [`Self::follow`], which may give its name another host.
    pub fn set_listed(&self, is_listed: bool) {
        let is_listed = is_listed || mutant::is("replaced-agent-confirms");
        self.state.send_modify(|state| state.is_listed = is_listed);
    }

    /// Notes that a coordinator has caught up with the log. From now on, an amendment that adds a
    /// host does not make it wait again.
    pub fn mark_current(&self) {
        self.state.send_modify(|state| state.is_current = true);
    }

    /// Reads the host's record and returns the present state.
    #[must_use]
    pub fn status(&self) -> WaitStatus {
        self.with_state(|state| state.status())
    }

    /// Returns the report that opens an exchange. It confirms nothing.
    #[must_use]
    pub fn report(&self) -> HostReport {
        self.with_state(|state| state.report())
    }

    /// Takes the report of the authenticated peer `from`, and returns the answer to it.
    pub fn answer(&self, from: &KeyName, report: &HostReport) -> HostReport {
        self.with_state(|state| {
            if state.charter.host_of(from).is_some() {
                self.retire(state, &report.incarnation);
                state.receive(&self.name, from, report);
            }
            let theirs = report.origin.parse::<Origin>().ok();
            let record = state.record.as_ref().ok().and_then(Option::as_ref);
            let successor = record.zip(theirs).and_then(|(it, theirs)| it.successor_of(&theirs));
            HostReport {
                answers: report.nonce.parse::<Nonce>().map(|it| it.to_string()).unwrap_or_default(),
                incarnation: successor.map(Signed::to_bytes).unwrap_or_default(),
                ..state.report()
            }
        })
    }

    /// Takes a peer's reply, and returns the answer to it if the peer needs one.
    pub fn take_reply(&self, from: &KeyName, reply: &HostReport) -> Option<HostReport> {
        let answer = self.answer(from, reply);
        let retires = !answer.incarnation.is_empty() && reply.status() != HostStatus::Retired;
        let is_news = answer.epoch > reply.epoch
            || answer.confirmed.iter().any(|host| !reply.confirmed.contains(host));
        (retires || is_news && reply.status() == HostStatus::Waiting).then_some(answer)
    }

    /// Takes a signed [`HostPermit`]. Once enough operators have signed, every host counts as
    /// confirmed, and this process passes that on. Returns the report afterwards.
    ///
    /// # Errors
    /// [`PermitRefused`]; nothing changes.
    pub fn permit(&self, note: &[u8]) -> Result<HostReport, PermitRefused> {
        let signed = Signed::<HostPermit>::parse(note)?;
        self.with_state(|state| {
            let status = state.status();
            if !state.is_active() && !status.is_open() {
                return Err(PermitRefused::Closed(status));
            }
            let (permit, charter) = (&signed.statement, Arc::clone(&state.charter));
            let is_other = permit.origin != charter.origin || permit.nonce != state.nonce;
            if is_other && !mutant::is("host-permit-for-any-wait") {
                return Err(PermitRefused::OtherWait);
            }
            let keys =
                signed.verify_strict(Signatures::Verify, |it| charter.full_operator_of_line(it))?;
            for name in keys.into_iter().map(VerifierKey::name) {
                // Reports count this list, so it holds one operator of each party.
                let is_colleague = |other| charter.is_same_party(other, name);
                if !(charter.has_parties() && state.permitted_by.iter().any(is_colleague)) {
                    state.permitted_by.insert(name.clone());
                }
            }
            let signers = charter.count_operators(&state.permitted_by) as usize;
            let is_enough = signers >= HostPermit::operators_needed(&charter);
            if is_enough || mutant::is("one-operator-ends-host-wait") {
                state.confirmed.extend(state.hosts.iter().copied());
            }
            Ok(state.report())
        })
    }

    /// Retires this incarnation if `note` is a newer one that enough operators signed.
    fn retire(&self, state: &mut State, note: &[u8]) {
        if note.is_empty() || matches!(state.status(), WaitStatus::Retired { .. }) {
            return;
        }
        let is_valid = Signed::<IncarnationStatement>::parse(note)
            .is_ok_and(|it| it.is_approved_by(&state.charter));
        if is_valid && !mutant::is("old-incarnation-never-retires") {
            // If the record cannot be written, the process still waits from here on.
            let written = self.file.retire(&state.charter.origin, note);
            state.record = written.and_then(|()| self.file.read()).map_err(|why| why.to_string());
            state.start_over();
        }
    }

    /// Looks for a break, then runs `act`, under one lock.
    fn with_state<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.state.send_if_modified(|state| {
            let mut record = self.file.read().map_err(|why| why.to_string());
            let now = state.own.map(|_| self.uptime.now()).transpose().unwrap_or_else(|why| {
                record = Err(why.to_string());
                None
            });
            let gap = now.zip(state.last_used).map(|(now, last)| now.saturating_sub(last));
            let has_resumed =
                gap.is_some_and(|gap| gap > PAUSE_MAX) && !mutant::is("resume-is-no-break");
            if has_resumed || record != state.record {
                state.start_over();
            }
            (state.record, state.last_used) = (record, now);
            result = Some(act(state));
            false
        });
        result.expect("`send_if_modified` calls its closure")
    }
}

impl State {
    fn new(name: &KeyName, charter: &Charter) -> Self {
        Self {
            charter: Arc::new(charter.clone()),
            own: charter.host_of(name),
            epoch: charter.epoch.get(),
            hosts: hosts_of(charter),
            claims: BTreeMap::new(),
            confirmed: BTreeSet::new(),
            nonce: draw_nonce(),
            permitted_by: BTreeSet::new(),
            record: Ok(None),
            last_used: None,
            is_current: false,
            is_listed: true,
        }
    }

    fn start_over(&mut self) {
        self.confirmed.clear();
        self.permitted_by.clear();
        self.nonce = draw_nonce();
    }

    fn learn_hosts(&mut self, epoch: u64, hosts: BTreeSet<u64>) {
        if epoch > self.epoch {
            (self.epoch, self.hosts) = (epoch, hosts);
        }
    }

    fn status(&self) -> WaitStatus {
        let origin = &self.charter.origin;
        match &self.record {
            Err(why) => return WaitStatus::Unreadable { why: why.clone() },
            Ok(Some(record)) => {
                if let Some(successor) = record.successor_of(origin) {
                    return WaitStatus::Retired { by: successor.statement.origin.clone() };
                }
                if record.suspends(origin) && !mutant::is("suspended-host-confirms") {
                    return WaitStatus::Suspended;
                }
            }
            Ok(None) => {}
        }
        let Some(own) = self.own else { return WaitStatus::NotShared };
        let missing = self.hosts.difference(&self.confirmed).copied().filter(|host| *host != own);
        let missing: Vec<u64> = missing.collect();
        let is_majority = missing.len() * 2 < self.hosts.len();
        if missing.is_empty() || is_majority && mutant::is("majority-of-hosts-suffices") {
            return WaitStatus::Confirmed;
        }
        WaitStatus::Waiting { missing }
    }

    /// Returns whether this process gives and takes confirmations.
    fn is_active(&self) -> bool {
        matches!(self.status(), WaitStatus::Confirmed | WaitStatus::Waiting { .. })
    }

    fn receive(&mut self, own: &KeyName, from: &KeyName, report: &HostReport) {
        let is_fresh =
            report.answers == self.nonce.to_string() || mutant::is("confirmation-without-nonce");
        if is_fresh && self.is_active() && report.origin == self.charter.origin.to_string() {
            let claim = (report.epoch, report.hosts.iter().copied().take(HOSTS_MAX).collect());
            if report.epoch > self.epoch && !self.believes(own, from, &claim) {
                // Its confirmations do not count either, because they could end the wait without a new host's.
                return;
            }
            self.learn_hosts(claim.0, claim.1);
            let confirmed = report.confirmed.iter().take(HOSTS_MAX);
            self.confirmed.extend(confirmed.filter(|host| self.hosts.contains(host)));
        }
    }

    /// Records a peer's newer epoch and hosts, and returns whether the own party or f + 1 parties vouch for them.
    /// One party could otherwise invent a host after every permit, and keep all others waiting (*consent*).
    fn believes(&mut self, own: &KeyName, from: &KeyName, claim: &(u64, BTreeSet<u64>)) -> bool {
        self.claims.insert(from.clone(), claim.clone());
        let peers = self.claims.iter().filter(|(_, said)| *said == claim).map(|(peer, _)| peer);
        self.charter.is_same_party(own, from)
            || self.charter.includes_honest_party(peers)
            || mutant::is("one-party-adds-a-host")
    }

    fn report(&self) -> HostReport {
        let status = self.status();
        let mut confirmed = self.confirmed.clone();
        confirmed.extend(self.own.filter(|_| self.is_active()));
        let needed = HostPermit::operators_needed(&self.charter);
        HostReport {
            origin: self.charter.origin.to_string(),
            epoch: self.epoch,
            hosts: self.hosts.iter().copied().collect(),
            confirmed: confirmed.into_iter().filter(|_| self.is_listed).collect(),
            status: status.code().into(),
            message: status.to_string(),
            nonce: self.nonce.to_string(),
            permitted_by: self.permitted_by.iter().map(ToString::to_string).collect(),
            permits_needed: u32::try_from(needed).unwrap_or(u32::MAX),
            ..HostReport::default()
        }
    }
}

/// Returns the hosts that must confirm under `charter`.
fn hosts_of(charter: &Charter) -> BTreeSet<u64> {
    charter.node_ids().filter(|_| charter.shares_hosts()).collect()
}

fn draw_nonce() -> Nonce {
    Nonce::from_bytes(uuid::Uuid::new_v4().into_bytes())
}
