//! The agent's side of the gate: keeps `gate.state` current and serves the gates' socket.
//!
//! A gate that sends nothing, garbage or too much occupies one of a few connection permits for five
//! seconds. No request stops the agent; only a journal failure does.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use borsh::BorshDeserialize as _;
use futures::{StreamExt as _, stream};
use quorate_attest::history::History;
use quorate_attest::id::CharterId;
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::number::{FencingToken, TreeSize};
use quorate_member::host::Boot;
use quorate_member::host::clock::Clock;
use quorate_member::host::durable::ignore_missing;
use quorate_member::host::simulated::{self, Callers};
use quorate_proto::boot_wait::Wait;
use quorate_proto::client::Io;
use quorate_proto::pb::v1::HostReport;
use thiserror::Error;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::arming::{check_limits, participation};
use super::disk::{Depth, read_for_gate, read_stopped};
use super::hold_requests::{HoldRequests, Holding};
use super::judge::Who;
use super::loss::ask_in_agent;
use super::state::GateState;
use super::wire::{Answer, CONVERSATION, QUESTION_BYTES_MAX, Question, short_path, socket_path};
use crate::action::Permits;
use crate::action::permit::PermitState;
use crate::adapters::Adapters;
use crate::journal::{JournalError, JournalHalt, JournalHandle};
use crate::log::trust::View;
use crate::state::arming::NOT_ARMED;
use crate::state::identity::HostIdentity;

/// The limit of concurrent gate connections. A member needs one; the rest allow for commands run by hand.
const GATES_MAX: usize = 16;
/// How long to wait after the system refused a connection.
const PAUSE: Duration = Duration::from_millis(100);

/// The state that a gatekeeper shares with the rest of its agent.
#[derive(Debug, Clone)]
pub struct GatekeeperContext {
    /// Whose gate it serves.
    pub who: Who,
    /// The journal, in which a permission is consumed.
    pub journal: JournalHandle,
    /// The permission to start alone.
    pub permits: Permits,
    /// The clock.
    pub clock: Clock,
}

/// Serves the gates of one member.
pub struct Gatekeeper {
    place: Place,
    data_dir: PathBuf,
    callers: Callers,
    dead_since: Option<LogTime>,
    /// The boot in which this agent or its predecessor last heard from enough coordinators.
    heard: Option<Boot>,
    /// The charter that was in force then.
    heard_under: Option<CharterId>,
    written: Option<StateFileSummary>,
    identity: Option<HostIdentity>,
}

/// The current content of `gate.state`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct StateFileSummary {
    size: TreeSize,
    as_of: CosignTime,
    alarm: Option<[Vec<u8>; 2]>,
    heard: Option<Boot>,
}

type Flush = oneshot::Sender<Result<(), String>>;

impl Gatekeeper {
    /// Recreates the socket in `data_dir`. The caller must hold the journal, so that no other
    /// agent's socket is replaced.
    pub fn bind(
        context: GatekeeperContext,
        data_dir: PathBuf,
        view: watch::Receiver<View>,
    ) -> io::Result<Self> {
        let callers = listen(&data_dir)?;
        let before =
            GateState::read(&GateState::path(&data_dir), &context.who.cluster, &context.who.member);
        let before = before.ok();
        let dead_since = before.as_ref().and_then(|state| state.dead_since);
        let heard_under = before.as_ref().and_then(|state| {
            Some(History::deserialize(&mut state.pinned.history.as_slice()).ok()?.charter_id())
        });
        let heard = before.and_then(|state| state.heard);
        let adapters = Adapters::none();
        let place = Place { context, view, holding: None, obstacle: None, hosts: None, adapters };
        let (written, identity) = (None, None);
        Ok(Self { place, data_dir, callers, dead_since, heard, heard_under, written, identity })
    }

    /// Enables holds, for an agent that can stop its member and confirm the stop.
    #[must_use]
    pub fn holding(self, holding: Option<Holding>) -> Self {
        Self { place: Place { holding, ..self.place }, ..self }
    }

    /// Lets operators hear the `obstacle` to a signed stop, and lets gates ask for the confirmations that
    /// `hosts` holds and have the disk read by `adapters`.
    pub(crate) fn answering(
        mut self,
        obstacle: watch::Receiver<Option<String>>,
        hosts: Wait,
        adapters: Adapters,
    ) -> Self {
        (self.place.obstacle, self.place.hosts) = (Some(obstacle), Some(hosts));
        self.place.adapters = adapters;
        self
    }

    /// Forgets that an earlier agent process heard the coordinators, if the member can be fenced:
    /// a container that was powered off comes back with the same boot id.
    pub(crate) fn for_fenceable(mut self, is_fenceable: bool) -> Self {
        self.heard.take_if(|_| is_fenceable);
        self
    }

    /// Keeps the record of `identity` current for the gates.
    #[must_use]
    pub(crate) fn identified(self, identity: HostIdentity) -> Self {
        Self { identity: Some(identity), ..self }
    }

    /// Serves until `stop`.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), JournalHalt> {
        let (flush, mut flushes) = mpsc::channel::<Flush>(GATES_MAX);
        let mut talks: JoinSet<Result<(), JournalHalt>> = JoinSet::new();
        let _kept = self.keep_state().await;
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                changed = self.place.view.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    let _kept = self.keep_state().await;
                }
                Some(reply) = flushes.recv() => {
                    let _gone = reply.send(self.keep_state().await);
                }
                Some(accepted) = self.callers.next() => match accepted {
                    // One more than there is place for is hung up on: its gate goes by the state.
                    Ok(_) if talks.len() >= GATES_MAX => {}
                    Ok(stream) => {
                        talks.spawn(converse(stream, self.place.clone(), flush.clone()));
                    }
                    Err(failure) => {
                        tracing::warn!(%failure, "cannot accept a connection from a gate");
                        tokio::time::sleep(PAUSE).await;
                    }
                },
                Some(talked) = talks.join_next() => {
                    // A conversation that panicked answered nobody, which is a refusal.
                    talked.unwrap_or(Ok(()))?;
                }
            }
        }
        // From now on gates find no agent, and use the state file.
        let _gone = std::fs::remove_file(socket_path(&self.data_dir));
        Ok(())
    }

    /// Writes the verified state, unless the file has it already.
    async fn keep_state(&mut self) -> Result<(), String> {
        let view = self.place.view.borrow_and_update().clone();
        let (Some(history), Some(head)) = (view.history(), view.head()) else {
            // Nothing is verified yet, so there is no state for a gate.
            return Ok(());
        };
        // Those heard under an earlier charter may have left. Under version 3 a survivor that skips its
        // wait relies on the present ones (*one-writer*).
        let charter = Some(history.charter_id());
        let is_amended = history.charter().is_v3() && self.heard_under != charter;
        if view.is_heard() {
            (self.heard, self.heard_under) = (Boot::current(), charter);
        } else if is_amended || view.is_dated_ahead(self.place.context.clock.now()) {
            self.heard = None;
        }
        let now = StateFileSummary {
            heard: self.heard.clone(),
            size: history.size(),
            as_of: head.as_of(),
            alarm: view.alarm().map(|alarm| alarm.heads().clone()),
        };
        if self.written.as_ref() == Some(&now) {
            return Ok(());
        }
        let who = &self.place.context.who;
        let is_dead = history.tombstoned(&who.cluster).contains(&who.member);
        self.dead_since = is_dead.then(|| self.dead_since.unwrap_or(history.time()));
        let state = GateState {
            cluster: who.cluster.clone(),
            member: who.member.clone(),
            pinned: view.pinned().ok_or("the verified history cannot be encoded")?,
            alarm: now.alarm.clone(),
            dead_since: self.dead_since,
            heard: now.heard.clone(),
        };
        let path = GateState::path(&self.data_dir);
        let identity = self.identity.clone();
        let _standing = identity.as_ref().map(|identity| identity.standing(Some(history)));
        // The state is written even if the record is not: it shows a replacement too.
        let write = move || identity.map_or(Ok(()), |it| it.record()).and(state.write(&path));
        let wrote = quorate_platform::blocking::run(write).await;
        match wrote.unwrap_or_else(|failure| Err(io::Error::other(failure))) {
            Ok(()) => {
                self.written = Some(now);
                Ok(())
            }
            Err(failure) => {
                tracing::error!(%failure, "cannot write gate.state; the gate uses an older one");
                Err(failure.to_string())
            }
        }
    }
}

/// Recreates the socket, and returns the connections of root and of the agent's own user.
fn listen(data_dir: &Path) -> io::Result<Callers> {
    if let Some(machine) = simulated::machine() {
        return Ok(machine.listen(data_dir));
    }
    let path = socket_path(data_dir);
    ignore_missing(std::fs::remove_file(&path))?;
    let listener = UnixListener::bind(short_path(&std::fs::File::open(data_dir)?))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    let accepted = stream::poll_fn(move |context| listener.poll_accept(context).map(Some));
    Ok(Box::pin(accepted.filter_map(async |accepted| {
        let admit = |(stream, _): (tokio::net::UnixStream, _)| {
            let peer = stream.peer_cred().ok()?.uid();
            let is_trusted = peer == 0 || peer == rustix::process::geteuid().as_raw();
            is_trusted.then(|| Box::new(stream) as Box<dyn Io>)
        };
        accepted.map(admit).transpose()
    })))
}

/// The context of one connection.
#[derive(Debug, Clone)]
struct Place {
    context: GatekeeperContext,
    view: watch::Receiver<View>,
    holding: Option<Holding>,
    obstacle: Option<watch::Receiver<Option<String>>>,
    hosts: Option<Wait>,
    adapters: Adapters,
}

impl Place {
    /// Takes a permit, if there is one, and answers a gate's report.
    fn confirm(&self, report: &HostReport, permit: Option<&str>) -> Answer {
        let Some(wait) = &self.hosts else {
            return Answer::Failed { why: "this agent holds no confirmations".into() };
        };
        // An operator's question has no report.
        if *report != HostReport::default() {
            self.adapters.agent().own_health().note_waiting_gate();
        }
        if let Some(permit) = permit {
            if let Err(why) = wait.permit(permit.as_bytes()) {
                return Answer::Failed { why: why.to_string() };
            }
            tracing::warn!(?permit, "received a permit to go on without the missing hosts");
        }
        Answer::Hosts { report: Box::new(wait.answer(&self.context.who.agent, report)) }
    }

    fn hold_requests(&self) -> HoldRequests<'_> {
        HoldRequests {
            who: &self.context.who,
            journal: &self.context.journal,
            clock: &self.context.clock,
            view: &self.view,
            holding: self.holding.as_ref(),
            obstacle: self.obstacle.as_ref().and_then(|it| it.borrow().clone()),
        }
    }
}

/// One gate, from its question to its end, within the time of a conversation.
async fn converse(
    stream: Box<dyn Io>,
    place: Place,
    flush: mpsc::Sender<Flush>,
) -> Result<(), JournalHalt> {
    match tokio::time::timeout(CONVERSATION, talk(stream, &place, &flush)).await {
        Ok(Ok(None)) | Err(_) => Ok(()),
        Ok(Ok(Some((question, mut write)))) => {
            let answer = Box::pin(answer_slowly(&question, &place)).await;
            let _gone = send(&mut write, &answer).await;
            Ok(())
        }
        Ok(Err(Disconnect::Gate(why))) => {
            tracing::debug!(%why, "a gate closed its connection");
            Ok(())
        }
        Ok(Err(Disconnect::Halt(halt))) => Err(halt),
    }
}

/// Answers a question that may outlast a conversation.
async fn answer_slowly(question: &Question, place: &Place) -> Answer {
    let (adapters, cluster) = (&place.adapters, &place.context.who.cluster);
    let answered = if *question == Question::Limits {
        check_limits(adapters).await.map(|()| Answer::Ordinary)
    } else if *question == Question::ReadStopped {
        Box::pin(read_stopped(adapters, cluster)).await.map(|()| Answer::Ordinary)
    } else {
        let depth = if *question == Question::OpenDisk { Depth::Open } else { Depth::Look };
        read_for_gate(adapters, cluster, depth).await.map(|report| Answer::Disk { report })
    };
    answered.unwrap_or_else(|why| Answer::Failed { why })
}

/// The reason why a connection ended early.
#[derive(Debug, Error)]
enum Disconnect {
    /// The gate went, or said nothing that can be understood.
    #[error(transparent)]
    Gate(#[from] io::Error),
    /// The agent must stop.
    #[error(transparent)]
    Halt(#[from] JournalHalt),
}

async fn send(write: &mut dyn Io, answer: &Answer) -> io::Result<()> {
    let mut line = serde_json::to_vec(answer).map_err(io::Error::other)?;
    line.push(b'\n');
    write.write_all(&line).await
}

/// Answers the questions. One whose answer may outlast a conversation is returned with its connection.
async fn talk(
    stream: Box<dyn Io>,
    place: &Place,
    flush: &mpsc::Sender<Flush>,
) -> Result<Option<(Question, Box<dyn Io>)>, Disconnect> {
    let context = &place.context;
    let mut stream = BufReader::new(stream);
    // A gate may send one question, and then take the offered permission.
    for _ in 0..2 {
        let mut line = Vec::new();
        (&mut stream).take(QUESTION_BYTES_MAX).read_until(b'\n', &mut line).await?;
        if line.is_empty() {
            return Ok(None);
        }
        let answer = match serde_json::from_slice(&line) {
            Ok(Question::Start { cluster, member }) => {
                start(context, flush, &cluster, &member).await?
            }
            Ok(
                slow @ (Question::Disk
                | Question::OpenDisk
                | Question::ReadStopped
                | Question::Limits),
            ) => {
                return Ok(Some((slow, stream.into_inner())));
            }
            Ok(Question::Participates) => participation(&place.adapters, &context.who.member),
            Ok(Question::Loss { touch }) => {
                let touch = touch.parse().map_err(io::Error::other)?;
                match Box::pin(ask_in_agent(&place.adapters, touch)).await {
                    Ok(refusal) => Answer::Loss { refusal: refusal.map(Box::new) },
                    Err(why) => Answer::Failed { why: why.to_owned() },
                }
            }
            Ok(Question::Hold { .. }) if !place.adapters.agent().is_armed() => {
                Answer::Failed { why: NOT_ARMED.to_owned() }
            }
            Ok(Question::Hold { reason }) => place.hold_requests().hold(&reason).await?,
            Ok(Question::Hosts { report, permit }) => place.confirm(&report, permit.as_deref()),
            Ok(Question::Release) => place.hold_requests().release().await?,
            Ok(Question::Standing) => place.hold_requests().standing().await?,
            Ok(Question::Take { token }) => take(context, &token).await?,
            Err(failure) => Answer::Failed { why: failure.to_string() },
        };
        send(&mut stream, &answer).await?;
    }
    Ok(None)
}

/// Returns how the member may start, after writing all verified state to the file.
async fn start(
    context: &GatekeeperContext,
    flush: &mpsc::Sender<Flush>,
    cluster: &str,
    member: &str,
) -> Result<Answer, JournalHalt> {
    let failed = |why: String| Ok(Answer::Failed { why });
    let who = &context.who;
    if cluster != who.cluster.as_str() || member != who.member.as_str() {
        let why = format!("this agent is beside {}/{}", who.cluster, who.member);
        return failed(why);
    }
    let (reply, flushed) = oneshot::channel();
    if flush.send(reply).await.is_err() {
        return failed("the agent is shutting down".into());
    }
    match flushed.await {
        Ok(Ok(())) => {}
        Ok(Err(why)) => return failed(why),
        Err(_) => return failed("the agent is shutting down".into()),
    }
    if let Some(hold) = context.journal.with(|journal| journal.held().cloned()).await? {
        return Ok(Answer::Held { hold: hold.text() });
    }
    Ok(match context.permits.pending() {
        PermitState::Nothing => Answer::Ordinary,
        PermitState::Reserved(carried) => Answer::Reserved { token: carried.token.to_string() },
        PermitState::Offered(carried) => match String::from_utf8(carried.certificate.clone()) {
            Ok(certificate) => Answer::Alone { token: carried.token.to_string(), certificate },
            Err(_) => Answer::Failed { why: "the certificate is not text".into() },
        },
    })
}

/// Gives the permission away: gone from memory first, then durable, then told.
async fn take(context: &GatekeeperContext, token: &str) -> Result<Answer, JournalHalt> {
    let gone = |why: String| Ok(Answer::Gone { why });
    let Ok(token) = token.parse::<FencingToken>() else {
        return gone("the token cannot be read".into());
    };
    let Some(carried) = context.permits.take(token) else {
        return gone("it is not offered, has expired, or was taken by another gate".into());
    };
    // After a crash here the permission is lost, and is never given again.
    let (cluster, now) = (carried.cluster.clone(), context.clock.now());
    match context.journal.with(move |journal| journal.consume(&cluster, token, now)).await? {
        Ok(()) => {
            tracing::warn!(%token, "a gate took the permission to start alone");
            Ok(Answer::Taken)
        }
        Err(JournalError::Refused(refused)) => gone(refused.to_string()),
        Err(JournalError::Fault(fault)) => Err(fault.into()),
    }
}
