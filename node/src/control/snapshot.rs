//! Everything that [`next`](super::next) knows, as plain values. Times are ages, so it needs no clock.

use std::time::Duration;

use quorate_attest::history::Orders;
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::log_time::{CosignTime, LogTime, Span};
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;

use crate::journal::Phase;
use crate::state::hold::{Hold, StopDelivery};

/// The state of this host at the beginning of a round.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// This host's time.
    pub time: LogTime,
    /// What the verified log says.
    pub log: LogFacts,
    /// Whether the log alone may stop the member. Otherwise only a hold does, and no other stop is reported.
    pub stops_for_log: bool,
    /// Whether the system has first or cold starts, this host is armed, and the member takes no part in a cluster.
    pub awaits_start: bool,
    /// The hold in the journal.
    pub hold: Option<Hold>,
    /// The hold in `gate.held`.
    pub hold_file: Option<Hold>,
    /// Whether `gate.halted` has the hold of a voted `halt`.
    pub is_halted: bool,
    /// For how long no open proposal has needed the hold.
    pub unneeded_for: Duration,
    /// The newest delivery of the member's stop, or of its withdrawal, to the coordinators.
    pub told: Option<StopDelivery>,
    /// The decision in the slot, if it awaits this agent's answer.
    pub order: Option<OrderFacts>,
    /// The effective start that has brought the member back, unless it has participated since.
    pub to_follow: Option<StartFacts>,
    /// The member's own list of members, if its system keeps one.
    pub list: Option<ListFacts>,
    /// The chore that is under way.
    pub chore: Option<Chore>,
    /// The answers to the last [`Question`]s, if they still apply.
    pub answers: Answers,
}

/// What the verified log says about the member and its cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogFacts {
    /// Whether the member has a tombstone; `None` without a log.
    pub is_dead: Option<bool>,
    /// The log was restored from before the member's death or return.
    pub is_life_unsettled: bool,
    /// An isolation has begun, and the member is not on its way back.
    pub is_isolated: bool,
    /// The log was restored from before the member's gate was closed or opened.
    pub is_gate_unsettled: bool,
    /// The member's newest readmission.
    pub readmission: Option<FencingToken>,
    /// The newest declaration is a start that fences the member only to bring it back with its data.
    pub returns_by_start: bool,
    /// The coordinators have contradicted the log.
    pub has_alarm: bool,
    /// The rules are too old for any action.
    pub is_upgrade_pending: bool,
    /// The newest head.
    pub head: Option<HeadFacts>,
    /// The decision in the slot.
    pub slot: Option<SlotFacts>,
}

/// The newest head, and the charter's rules for relying on it.
#[derive(Debug, Clone, Copy)]
pub struct HeadFacts {
    /// The time by which enough coordinators have cosigned it.
    pub as_of: CosignTime,
    /// The most by which a clock may be wrong.
    pub skew: Span,
    /// The number of coordinators that must have a withdrawal.
    pub enough: usize,
}

/// The decision in the slot, whoever executes it.
#[derive(Debug, Clone, Copy)]
pub struct SlotFacts {
    /// Its kind.
    pub kind: Kind,
    /// This agent is among its executors.
    pub is_executor: bool,
    /// It is a first or cold start, and this member is its survivor.
    pub is_own_start: bool,
}

/// A decision that awaits this agent's answer.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "those fields repeat the slot's")]
pub struct OrderFacts {
    pub token: FencingToken,
    pub kind: Kind,
    pub orders: Orders,
    /// It was decided in an earlier epoch.
    pub is_outdated: bool,
    /// Its phase in the journal.
    pub phase: Option<Phase>,
    /// The pause after the last attempt is over.
    pub is_due: bool,
    /// Why a member might still start on a peer statement given here, if this is a declaration.
    pub statements: Option<String>,
}

/// A first or cold start that the member has yet to follow.
#[derive(Debug, Clone)]
pub struct StartFacts {
    /// Its kind.
    pub kind: StartKind,
    /// The member that has started alone.
    pub survivor: MemberId,
    /// Whether this host was in the roster when it was decided; `None` until its certificate shows that.
    pub was_listed: Option<bool>,
    /// The attempts that have begun.
    pub attempts: u32,
    /// The time since the last one ended, and whether it succeeded.
    pub last: Option<(Duration, bool)>,
    /// The time since the cluster was first seen to serve.
    pub serving_for: Duration,
}

/// The state of the member's own list of members.
#[derive(Debug, Clone, Default)]
pub struct ListFacts {
    /// Enough coordinators have cosigned the log recently.
    pub is_log_fresh: bool,
    /// The list was brought up to date under the present decision and members, or that has just failed.
    pub is_settled: bool,
    /// This member has no tombstone.
    pub is_listed: bool,
    /// The member whose readmission is in the slot.
    pub joiner: Option<Joiner>,
    /// It has missed a rejoin.
    pub is_behind: bool,
    /// It is the only member, and does not work: a failed rejoin may have left it waiting for another.
    pub is_stranded: bool,
}

/// A member that is being readmitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Joiner {
    /// This agent's member.
    Own,
    /// Another one.
    Other(MemberId),
}

/// A long act that no decision orders, and that may be given up and repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Chore {
    /// Start the member with its data, after this start of that survivor.
    Follow(StartKind, MemberId),
    /// Give the member the list of the living members, and restart it if its system needs that.
    Relist,
}

/// Something that takes too long to find out within a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Question {
    /// See [`Answers::open`].
    Proposals,
    /// See [`Answers::turn`].
    Turn,
    /// The certificate that [`StartFacts::was_listed`] needs.
    Certificate,
    /// See [`Answers::may_relist`]. It names the joiner.
    Running(Option<MemberId>),
}

/// The answers. One is missing if its question was not asked, is still open, or has failed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Answers {
    /// What the open proposals need from this host.
    pub open: Option<OpenFacts>,
    /// The state of a cluster that serves.
    pub turn: Option<TurnFacts>,
    /// The member runs behind its gate, and something listens at the joiner's address.
    pub may_relist: bool,
}

/// What the cluster's open proposals need from this host.
#[derive(Debug, Clone, Copy, Default)]
pub struct OpenFacts {
    /// One of them is a first or cold start.
    pub has_start: bool,
    /// One of them cites the stop under the present hold.
    pub cites_hold: bool,
    /// The newest start that needs this member's stop.
    pub start: Option<OpenStart>,
}

/// An open start that needs this member's stop.
#[derive(Debug, Clone, Copy)]
pub struct OpenStart {
    /// The digest under which it needs the stop.
    pub digest: Digest,
    /// The host's owner allows it.
    pub is_allowed: bool,
    /// A fresh reading shows that the member serves nobody.
    pub is_member_idle: bool,
    /// Whether any member serves; `None` if the readings cannot be fetched.
    pub cluster_serves: Option<bool>,
}

/// What decides whether it is the member's turn to follow a start.
#[derive(Debug, Clone, Copy)]
pub struct TurnFacts {
    /// The returning members with earlier names that do not participate yet.
    pub joining: usize,
    /// Nothing of the member runs.
    pub is_stopped: bool,
    /// The host's owner allows the member to follow.
    pub is_allowed: bool,
}
