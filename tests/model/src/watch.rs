//! Declarations in a cluster whose hosts are armed and disarmed one by one.
//!
//! Member 0 is the survivor. Hosts change their mode, report it late, and stop and start their members
//! at any step. Operators amend the charter at any step too, without looking at the hosts.
//!
//! # Rules
//!
//! 1. A host's gate is sure to be in place only while that host is armed. Only then does its agent
//!    hold the member, or start it alone.
//! 2. A declaration needs an attestation for each member without a signed stop, if the charter is
//!    watched or the member's last report is not `armed`.
//! 3. A host gives up its gate in two steps. It first reports `arming`. Once the coordinators have
//!    that report, it goes on unless its member is held or tombstoned.
//! 4. A host stops its member for arming only if it alone is reported as `arming`.
//!
//! # Assumptions
//!
//! * An attested host stays off until it is armed ([`Guard::TrueAttestation`]).
//! * A gate knows the tombstones when the survivor starts, as [`declaration`](crate::declaration) shows.
//! * The coordinators lose the reports, as in a recovery, only while the charter is watched, and
//!   operators arm the charter only when every host has reported again.

use stateright::{Model, Property};

/// No tombstoned member runs.
pub const DEAD: &str = "dead-stays-dead";
/// The start alone passes a gate, which permits it only once.
pub const GATED: &str = "one-survivor";
/// Arming keeps at most one member stopped.
pub const ONE_AT_A_TIME: &str = "no-harm";

/// A safety check, or an assumption, that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Only an armed host starts its member alone.
    GatedSurvivor,
    /// Only an armed host signs a stop.
    GatedHold,
    /// A watched charter needs attestations.
    AttestByCharter,
    /// So does a host that reports that it is not armed.
    AttestByReport,
    /// A host reports its change before it gives up its gate.
    ReportFirst,
    /// A tombstoned member's host keeps its gate.
    TombstoneKeepsGate,
    /// A held member's host keeps its gate.
    HoldKeepsGate,
    /// A host sees its own report before it stops its member.
    OwnTurnSeen,
    /// The assumption that an attested host stays off until it is armed.
    TrueAttestation,
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Watching {
    /// The check that is removed.
    pub without: Option<Guard>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Mode {
    #[default]
    Watching,
    Arming,
    Armed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Member {
    #[default]
    Runs,
    Down,
    Held,
    StoppedForArming,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Host {
    mode: Mode,
    reported: Option<Mode>,
    has_gate: bool,
    member: Member,
    is_dead: bool,
    is_attested: bool,
}

/// The state of the log and of two hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct System {
    is_armed: bool,
    hosts: [Host; 2],
    /// Whether the start alone passed a gate, once it has happened.
    started_alone: Option<bool>,
}

/// A step of the operators, or of the host that comes with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the steps")]
pub enum Action {
    Amend,
    LoseReport,
    Report,
    Announce,
    StopForArming,
    Arm,
    Disarm,
    Crash,
    Start,
    Hold,
    Declare,
    StartAlone,
}

impl Watching {
    fn has(&self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    /// Returns whether a check passes, or is removed.
    fn passes(&self, guard: Guard, holds: bool) -> bool {
        holds || !self.has(guard)
    }

    fn allows(&self, state: &System, action: Action, id: usize) -> bool {
        let (host, other) = (state.hosts[id], state.hosts[1 - id]);
        let is_announced = host.reported == Some(Mode::Arming);
        let is_out = host.member == Member::StoppedForArming;
        match action {
            Action::Amend => state.hosts.iter().all(|it| it.reported.is_some()),
            Action::LoseReport => !state.is_armed && !is_out,
            Action::Report | Action::Announce => true,
            Action::StopForArming => {
                (host.mode, host.member) == (Mode::Arming, Member::Runs)
                    && self.passes(Guard::OwnTurnSeen, is_announced)
                    && other.reported != Some(Mode::Arming)
            }
            Action::Arm => host.mode == Mode::Arming && !is_out,
            Action::Disarm => {
                host.mode == Mode::Arming
                    && !is_out
                    && self.passes(Guard::ReportFirst, is_announced)
                    && self.passes(Guard::TombstoneKeepsGate, !host.is_dead)
                    && self.passes(Guard::HoldKeepsGate, host.member != Member::Held)
            }
            Action::Crash => host.member == Member::Runs,
            Action::Start if host.has_gate => !host.is_dead && host.member != Member::Held,
            Action::Start => self.passes(Guard::TrueAttestation, !host.is_attested),
            Action::Hold => self.passes(Guard::GatedHold, host.mode == Mode::Armed),
            Action::Declare => id == 1 && !host.is_dead && host.member != Member::Runs,
            Action::StartAlone => {
                other.is_dead && self.passes(Guard::GatedSurvivor, host.mode == Mode::Armed)
            }
        }
    }
}

impl Model for Watching {
    type State = System;
    type Action = (Action, usize);

    fn init_states(&self) -> Vec<System> {
        vec![System::default()]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Self::Action>) {
        use Action::{
            Amend, Announce, Arm, Crash, Declare, Disarm, Hold, LoseReport, Report, Start,
            StartAlone, StopForArming,
        };
        let arming = [Amend, LoseReport, Report, Announce, StopForArming, Arm, Disarm];
        for action in arming.into_iter().chain([Crash, Start, Hold, Declare, StartAlone]) {
            let hosts = (0..2).filter(|id| self.allows(state, action, *id));
            actions.extend(hosts.map(|id| (action, id)));
        }
    }

    fn next_state(&self, last: &System, (action, id): Self::Action) -> Option<System> {
        let mut state = last.clone();
        let host = &mut state.hosts[id];
        match action {
            Action::Amend => state.is_armed = !last.is_armed,
            Action::LoseReport => host.reported = None,
            Action::Report => host.reported = Some(host.mode),
            Action::Announce => host.mode = Mode::Arming,
            Action::StopForArming => host.member = Member::StoppedForArming,
            Action::Arm => (host.mode, host.has_gate) = (Mode::Armed, true),
            Action::Disarm => (host.mode, host.has_gate) = (Mode::Watching, false),
            Action::Crash => host.member = Member::Down,
            Action::Start => host.member = Member::Runs,
            Action::Hold => host.member = Member::Held,
            Action::Declare => {
                let is_unarmed = host.reported.is_some_and(|mode| mode != Mode::Armed);
                host.is_dead = true;
                host.is_attested = host.member != Member::Held
                    && (!last.is_armed && self.has(Guard::AttestByCharter)
                        || is_unarmed && self.has(Guard::AttestByReport));
            }
            Action::StartAlone => state.started_alone = Some(host.has_gate),
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(DEAD, |_, s: &System| {
                s.hosts.iter().all(|host| !host.is_dead || host.member != Member::Runs)
            }),
            Property::always(GATED, |_, s: &System| s.started_alone != Some(false)),
            Property::always(ONE_AT_A_TIME, |_, s: &System| {
                s.hosts.iter().any(|host| host.member != Member::StoppedForArming)
            }),
            Property::sometimes("a watched cluster is recovered", |_, s: &System| {
                s.started_alone.is_some() && !s.is_armed && !s.hosts[1].has_gate
            }),
            Property::sometimes("an armed host needs no attestation", |_, s: &System| {
                let host = s.hosts[1];
                host.is_dead && !host.is_attested && host.member == Member::Down
            }),
        ]
    }
}
