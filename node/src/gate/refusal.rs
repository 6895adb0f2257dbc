//! The reasons for which a gate refuses a start.

use std::io;

use quorate_attest::certificate::OutsideWindow;
use quorate_attest::id::{ClusterId, Digest, MemberId};
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::number::{DecisionNumber, FencingToken};
use thiserror::Error;

use super::disk::WrongData;
use super::loss::HeldBack;
use super::state::NotKnown;
use crate::log::trust::DecisionStatus;
use crate::state::hold::Hold;

/// The reason why the gate is closed. Nothing was started or changed.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Refusal {
    /// The member is tombstoned (*dead-stays-dead*).
    #[error(
        "{member} of {cluster} was declared dead or fenced by decision {decision}{}: it does not start again",
        since(*dead_since)
    )]
    DeclaredDead {
        cluster: ClusterId,
        member: MemberId,
        /// The declaration.
        decision: DecisionNumber,
        /// Since when its agent has known it.
        dead_since: Option<LogTime>,
    },
    /// The data directory is a dead member's, whatever name it is started under.
    #[error(
        "the data directory has identity {identity}, which decision {decision} of {cluster} \
             declared dead: no member may start on it"
    )]
    DeadIdentity {
        cluster: ClusterId,
        identity: Digest,
        /// The declaration.
        decision: DecisionNumber,
    },
    #[error("{member} was re-admitted on {what} {wanted} and nowhere else; here it is {found}")]
    NotReadmittedHere {
        member: MemberId,
        /// `host`, `directory` or `empty directory`.
        what: &'static str,
        /// The value that the readmission names.
        wanted: String,
        /// The value here.
        found: String,
    },
    /// The charter has no such member: it was removed, or the configuration is wrong.
    #[error("the charter in force has no member {member} of {cluster}")]
    NotMember { cluster: ClusterId, member: MemberId },
    #[error("nothing is known of the log, and the gates of {cluster} fail closed: {source}")]
    NothingKnown { cluster: ClusterId, source: NotKnown },
    /// The known head is too old, and the cluster's gates fail closed.
    #[error(
        "the newest head known here was cosigned at {}; {cluster} allows {max_age} and its gates fail closed",
        as_of.utc()
    )]
    Stale {
        cluster: ClusterId,
        /// The head's time.
        as_of: CosignTime,
        /// The charter's max-age, in words.
        max_age: String,
    },
    #[error(
        "the local log state predates this host's boot, so its clock may be wrong, and the \
             gates of {cluster} fail closed"
    )]
    Unheard { cluster: ClusterId },
    #[error("the log contradicts itself: {alarm}")]
    Alarm {
        /// The two heads.
        alarm: String,
    },
    /// The agent could not save its state, so `gate.state` may be outdated.
    #[error("the agent could not save its state: {why}")]
    AgentFailed { why: String },
    /// A voted `halt` keeps it stopped.
    #[error("{member} is halted{}: it does not start until a vote ends the halt", held(hold.as_deref(), "gate.halted"))]
    Halted {
        member: MemberId,
        /// The halt's hold, if it can be read.
        hold: Option<Box<Hold>>,
    },
    /// An operator holds it stopped, and a declaration may rely on that.
    #[error("{member} is held stopped on this host{}: it does not start until it is released", held(hold.as_deref(), "gate.held"))]
    Held {
        member: MemberId,
        /// The hold, if it can be read.
        hold: Option<Box<Hold>>,
    },
    #[error(
        "decision {token} is being executed: until it ends, only that decision may start {member}"
    )]
    Reserved {
        member: MemberId,
        /// The declaration.
        token: FencingToken,
    },
    /// A start alone is offered but fails a check (*one-survivor*).
    #[error("the member may not start alone: {0}")]
    Alone(#[from] AloneRefused),
    /// The data directory cannot be read or marked.
    #[error("cannot check the member's data directory: {source}")]
    Place { source: io::Error },
    /// A permit would lift `cause`, and so would all peer statements if it is an outdated head.
    #[error("{cause}; {}", missing.join("; "))]
    NoFreshHead {
        cause: Box<Refusal>,
        /// Each statement or permit that is missing, with its cause.
        missing: Vec<String>,
        /// Whether the agent has heard the coordinators since this host booted.
        is_heard: bool,
    },
    /// There is no fresh head, and another member's agent knows that this member must not start.
    #[error("{member} must not start, says the agent of {peer}: {why}")]
    DeadByPeer {
        member: MemberId,
        /// The member whose agent says so.
        peer: MemberId,
        /// The agent's words.
        why: String,
    },
    /// Its start would lose acknowledged data. No permit lifts this (*last-copy*).
    #[error("{member} may not start: {}", why.fact)]
    Loss { member: MemberId, why: Box<HeldBack> },
    /// The member's readmission can still be cancelled.
    #[error("decision {token} readmits {member}, but its agent has not claimed that decision yet")]
    Unclaimed {
        member: MemberId,
        /// The readmission.
        token: FencingToken,
    },
    #[error("{member} starts only by joining its cluster: {why}")]
    WouldBootstrap { member: MemberId, why: String },
    /// Nothing lifts this (*one-writer*).
    #[error(
        "{member} must not start: another host has replaced this one, so its gate stays closed for good"
    )]
    Replaced { member: MemberId },
    /// Only a permit lifts this (*one-writer*).
    #[error("{member} must not start: the charter does not list this host's key")]
    Unlisted { member: MemberId },
    /// The log lacks something that the agent of `peer` has verified (*no-forgetting*).
    #[error(
        "{member} must not start, says the agent of {peer}: the log was restored, and operators have \
         not settled what it lost, such as {difference}"
    )]
    Unsettled { member: MemberId, peer: MemberId, difference: String },
    /// The disk is emptied, rolled back, foreign or unidentified. No permit lifts this (*known-data*).
    #[error("{0}")]
    Data(WrongData),
}

/// The reason why a start alone is refused. Always fail-closed.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum AloneRefused {
    /// The certificate failed verification.
    #[error("its certificate is refused at step {step}: {why}")]
    Certificate {
        /// Which step of the verification.
        step: u8,
        why: String,
    },
    #[error("its certificate belongs to another log: {why}")]
    Origin { why: String },
    #[error("decision {token} is not a declaration for {cluster}")]
    NoDeclaration { token: FencingToken, cluster: ClusterId },
    #[error("decision {token} names {survivor} as the survivor, not {member}")]
    Named {
        token: FencingToken,
        survivor: MemberId,
        /// The member that asks.
        member: MemberId,
    },
    /// A start alone under this or a higher token was made before.
    #[error("decision {token} is not above {used}, under which this member started alone before")]
    Used { token: FencingToken, used: FencingToken },
    /// Too early, too late, or of an older epoch.
    #[error(transparent)]
    Window(#[from] OutsideWindow),
    #[error("the newest head known here, from {}, is too old for it", as_of.utc())]
    Head {
        /// The head's time.
        as_of: CosignTime,
    },
    /// The log does not show it as under way by this agent.
    #[error("decision {token} has status {standing:?} in the log")]
    Standing {
        token: FencingToken,
        /// Its status in the log.
        standing: DecisionStatus,
    },
    /// The agent withdrew the permission, or another gate took it.
    #[error("the permission of decision {token} is gone: {why}")]
    Gone { token: FencingToken, why: String },
    /// The command line has no way to start alone.
    #[error("this gate was started without --alone-argument and a command")]
    NoArgument,
    /// The command does not exist; the permission was not taken.
    #[error("there is no program {program} to start")]
    NoProgram { program: String },
    /// The record of earlier starts alone cannot be read: it may hold any token.
    #[error("cannot read the last used fencing token: {source}")]
    Unreadable { source: io::Error },
    /// The use could not be recorded, so nothing is started.
    #[error("cannot record the use of decision {token}: {source}")]
    Record { token: FencingToken, source: io::Error },
}

impl AloneRefused {
    /// Returns the `why` of `START_ALONE_REFUSED`, one word for scripts.
    #[must_use]
    pub const fn why(&self) -> &'static str {
        match self {
            Self::Certificate { .. } => "certificate",
            Self::Origin { .. } => "origin",
            Self::NoDeclaration { .. } => "declaration",
            Self::Named { .. } => "named",
            Self::Used { .. } => "used",
            Self::Window(OutsideWindow::Expired { .. }) => "expired",
            Self::Window(OutsideWindow::NotYet { .. }) => "window",
            Self::Window(OutsideWindow::OtherEpoch { .. }) => "epoch",
            Self::Head { .. } => "head",
            Self::Standing { .. } => "token",
            Self::Gone { .. } => "claim",
            Self::NoArgument => "argument",
            Self::NoProgram { .. } => "program",
            Self::Unreadable { .. } | Self::Record { .. } => "record",
        }
    }
}

fn held(hold: Option<&Hold>, file: &str) -> String {
    let damaged = || format!(" by a file {file} that is empty or damaged");
    hold.map_or_else(damaged, |hold| {
        format!(" since {}, {}", hold.since.utc(), hold.reason.to_text())
    })
}

fn since(known: Option<LogTime>) -> String {
    known.map_or_else(String::new, |at| format!(", known here since {}", at.utc()))
}
