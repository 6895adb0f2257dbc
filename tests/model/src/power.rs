//! A declaration that does not wait for a host that is off (rules version 3).
//!
//! One dead host, which may be a member's present or former one, loses power and boots at any time
//! that the evidence allows. Three coordinators each serve the newest certified head that they know;
//! they lag, and they restart from their disks. An amendment comes before the declaration. It may have
//! replaced a coordinator, which then serves a head from before the declaration for ever. An agent of an
//! earlier release reads nothing after the amendment.
//!
//! Peer statements and permits answer a nonce in the gate's memory, so they are part of `permission`.
//! After a boot the survivor's agent withholds its statement, which [`recovery`](crate::recovery) covers.

use stateright::{Model, Property};

/// No gate of a dead host opens once the survivor has started.
pub const CLOSED: &str = "dead-stays-dead";
/// A survivor that relies on the host being off never runs beside the dead member.
pub const ALONE: &str = "one-writer";

/// The coordinators of the present charter. The one after them was replaced.
const PRESENT: usize = 3;
/// The cosignatures of a certificate, and also the coordinators that a booted agent must hear.
const QUORUM: usize = 2;

/// The evidence that the declaration cites for the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Evidence {
    /// The member is stopped. Its host may be on.
    Stopped,
    /// The host is off, and stays off until the survivor has started.
    StaysOff,
    /// A device reported the host as off. Anybody may power it on again.
    Proof,
}

/// A safety check, or an assumption, that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Earlier attestations keep their wait.
    OnlyNewAttestation,
    /// A former host needs the new attestation too.
    FormerHostsCount,
    /// The attested host is off until the survivor has started, not only when the operators sign.
    StaysOff,
    /// The proof is taken again after certification.
    ProofAfterCertification,
    /// The proof also follows the checks of the coordinators and of the amendment.
    ProofComesLast,
    /// A gate accepts no head until its agent has heard coordinators in this boot.
    HearAfterBoot,
    /// Coordinators that showed only a stale head do not count under a later charter.
    HearUnderThisCharter,
    /// A replaced coordinator does not count under the charter that replaced it.
    HearPresentOnly,
    /// A certificate's worth of coordinators serve the declaration.
    Served,
    /// A coordinator never serves a smaller head after a restart.
    ServedDurably,
    /// The heads from before the newest amendment are stale.
    OutlastAmendment,
    /// The wait does not excuse a host that its device reports as on.
    OnRefuses,
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct PowerOff {
    /// The check that is removed.
    pub without: Option<Guard>,
}

/// A certified head.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Head {
    OldCharter,
    Amended,
    Declared,
}

/// The memory of a host that has power.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Memory {
    /// The coordinators that have shown the stored head as their newest.
    sources: [bool; PRESENT + 1],
    is_heard: bool,
    has_heard_fresh: bool,
    /// The gate has allowed a start that has not happened yet.
    permission: bool,
    runs: bool,
}

/// The state of the whole system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct System {
    evidence: Evidence,
    is_former_host: bool,
    is_released_agent: bool,
    /// `None` while the host is off.
    memory: Option<Memory>,
    stored: Head,
    served: [Head; PRESENT + 1],
    on_disk: [Head; PRESENT],
    /// The coordinators that have shown the declaration to the survivor.
    shown: [bool; PRESENT],
    /// The oldest head that is still within max-age.
    fresh_from: Head,
    is_signed: bool,
    is_certified: bool,
    is_proven: bool,
    /// Whether the survivor has started, and if so whether it relies on the host being off.
    started: Option<bool>,
    has_opened_late: bool,
}

/// One event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The host loses power.
    PowerOff,
    /// The host boots.
    Boot,
    /// Its agent restarts, and keeps only that it has heard enough coordinators.
    RestartAgent,
    /// Its agent reads the newest head of a coordinator.
    Hear(usize),
    /// Its gate decides.
    Gate,
    /// Its member starts on the gate's permission.
    Exec,
    /// The operators sign the evidence.
    Sign,
    /// The declaration gets its certificate.
    Certify,
    /// A coordinator learns the next certified head.
    Learn(usize),
    /// A coordinator restarts.
    Restart(usize),
    /// A coordinator shows the declaration to the survivor.
    Show(usize),
    /// The oldest fresh head becomes stale.
    Age,
    /// The survivor's device reports the host as off.
    Prove,
    /// The survivor starts without the wait.
    Skip,
    /// The survivor starts after the wait, on an attestation or without an answer of its device.
    StartAfterWait,
    /// The survivor's device answers after the wait.
    AnswerAfterWait,
}

fn count(flags: &[bool]) -> usize {
    flags.iter().filter(|flag| **flag).count()
}

impl Head {
    const fn next(self) -> Self {
        match self {
            Self::OldCharter => Self::Amended,
            Self::Amended | Self::Declared => Self::Declared,
        }
    }
}

impl PowerOff {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    /// Returns whether a host that boots from now on finds no fresh head without its tombstone.
    fn is_boot_safe(self, state: &System) -> bool {
        (count(&state.shown) >= QUORUM || !self.has(Guard::Served))
            && (state.fresh_from > Head::OldCharter || !self.has(Guard::OutlastAmendment))
    }

    fn may_skip(self, state: &System) -> bool {
        let is_off = match state.evidence {
            Evidence::Stopped => !self.has(Guard::OnlyNewAttestation),
            Evidence::StaysOff => true,
            Evidence::Proof => state.is_proven || !self.has(Guard::ProofAfterCertification),
        };
        let is_ignored = state.is_former_host && !self.has(Guard::FormerHostsCount);
        state.is_certified && (is_off || is_ignored) && self.is_boot_safe(state)
    }

    fn hear(self, state: &mut System, source: usize) -> Option<()> {
        let (head, mut memory) = (state.served[source], state.memory?);
        if head < state.stored || state.is_released_agent && head > Head::OldCharter {
            return None;
        }
        let is_amended = state.stored == Head::OldCharter && head > state.stored;
        if is_amended && self.has(Guard::HearUnderThisCharter) {
            memory.sources = Default::default();
            memory.is_heard = memory.has_heard_fresh;
        }
        memory.sources[source] |=
            source < PRESENT || head == Head::OldCharter || !self.has(Guard::HearPresentOnly);
        memory.is_heard |= count(&memory.sources) >= QUORUM;
        memory.has_heard_fresh |= memory.is_heard && head >= state.fresh_from;
        (state.stored, state.memory) = (head, Some(memory));
        Some(())
    }

    fn gate(self, state: &mut System) -> Option<()> {
        let memory = state.memory.as_mut()?;
        let is_heard = memory.is_heard || !self.has(Guard::HearAfterBoot);
        // The attestation that a member is stopped holds until the survivor starts.
        let is_kept = state.is_signed && state.evidence == Evidence::Stopped;
        let is_fresh = (state.fresh_from..Head::Declared).contains(&state.stored);
        (is_heard && is_fresh && !(is_kept && state.started.is_none())).then(|| {
            memory.permission = true;
            state.has_opened_late |= state.started.is_some();
        })
    }
}

impl Model for PowerOff {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        let first = |evidence, is_former_host, is_released_agent| System {
            evidence,
            is_former_host,
            is_released_agent,
            memory: Some(Memory { is_heard: true, has_heard_fresh: true, ..Memory::default() }),
            stored: Head::OldCharter,
            served: [Head::OldCharter; PRESENT + 1],
            on_disk: [Head::OldCharter; PRESENT],
            shown: [false; PRESENT],
            fresh_from: Head::OldCharter,
            is_signed: false,
            is_certified: false,
            is_proven: false,
            started: None,
            has_opened_late: false,
        };
        // No device proves anything about a former host.
        let cases = [
            (Evidence::Stopped, false),
            (Evidence::Stopped, true),
            (Evidence::StaysOff, false),
            (Evidence::StaysOff, true),
            (Evidence::Proof, false),
        ];
        let both = |(evidence, is_former)| [false, true].map(|old| first(evidence, is_former, old));
        cases.into_iter().flat_map(both).collect()
    }

    fn actions(&self, _: &System, actions: &mut Vec<Action>) {
        use Action as A;
        actions.extend([A::PowerOff, A::Boot, A::Gate, A::Exec, A::Sign, A::Certify, A::Age]);
        actions.extend([A::Prove, A::Skip, A::StartAfterWait, A::AnswerAfterWait, A::RestartAgent]);
        actions.extend((0..=PRESENT).flat_map(|id| [A::Hear(id), A::Learn(id)]));
        actions.extend((0..PRESENT).flat_map(|id| [A::Restart(id), A::Show(id)]));
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        let is_off = state.memory.is_none();
        let newest = if state.is_certified { Head::Declared } else { Head::Amended };
        match action {
            Action::PowerOff => state.memory = None,
            Action::Boot => {
                let is_promised = state.is_signed && state.evidence == Evidence::StaysOff;
                if is_promised && state.started.is_none() && self.has(Guard::StaysOff) {
                    return None;
                }
                state.memory.get_or_insert_default();
            }
            Action::RestartAgent => {
                let memory = state.memory.as_mut()?;
                (memory.sources, memory.has_heard_fresh) = Default::default();
            }
            Action::Hear(source) => self.hear(&mut state, source)?,
            Action::Gate => self.gate(&mut state)?,
            Action::Exec => {
                let memory = state.memory.as_mut().filter(|memory| memory.permission)?;
                (memory.permission, memory.runs) = (false, true);
            }
            Action::Sign => {
                let is_idle = state.memory.is_none_or(|it| !it.runs && !it.permission);
                state.is_signed |= is_off || is_idle && state.evidence == Evidence::Stopped;
            }
            Action::Certify => state.is_certified = state.is_signed,
            Action::Learn(PRESENT) => state.served[PRESENT] = Head::Amended,
            Action::Learn(id) => {
                state.served[id] = state.served[id].next().min(newest);
                if state.served[id] < Head::Declared || self.has(Guard::ServedDurably) {
                    state.on_disk[id] = state.served[id];
                }
            }
            Action::Restart(id) => state.served[id] = state.on_disk[id],
            Action::Show(id) => state.shown[id] |= state.served[id] == Head::Declared,
            Action::Age => state.fresh_from = state.fresh_from.next().min(newest),
            Action::Prove => {
                let is_due = self.is_boot_safe(&state) || !self.has(Guard::ProofComesLast);
                state.is_proven |=
                    is_off && state.evidence == Evidence::Proof && state.is_certified && is_due;
            }
            Action::Skip if self.may_skip(&state) => _ = state.started.get_or_insert(true),
            Action::StartAfterWait if state.fresh_from == Head::Declared => {
                state.started.get_or_insert(false);
            }
            Action::AnswerAfterWait => {
                let is_due =
                    state.evidence == Evidence::Proof && state.fresh_from == Head::Declared;
                if is_due && (is_off || !self.has(Guard::OnRefuses)) {
                    state.started.get_or_insert(true);
                }
            }
            Action::Skip | Action::StartAfterWait => {}
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn skips(s: &System) -> bool {
            s.started == Some(true) && s.fresh_from < Head::Declared
        }
        vec![
            Property::always(CLOSED, |_, s: &System| !s.has_opened_late),
            Property::always(ALONE, |_, s: &System| {
                s.started != Some(true) || s.memory.is_none_or(|memory| !memory.runs)
            }),
            Property::sometimes("an attested host boots within max-age", |_, s: &System| {
                skips(s) && s.evidence == Evidence::StaysOff && s.memory.is_some()
            }),
            Property::sometimes("a host boots right after its proof", |_, s: &System| {
                s.is_proven && s.started.is_none() && s.memory.is_some()
            }),
            Property::sometimes("a proof skips the wait", |_, s: &System| {
                skips(s) && s.evidence == Evidence::Proof
            }),
            Property::sometimes("a released agent's host is not waited for", |_, s: &System| {
                skips(s) && s.is_released_agent
            }),
            Property::sometimes("a failed proof falls back to the wait", |_, s: &System| {
                s.started == Some(false) && s.evidence == Evidence::Proof && !s.is_proven
            }),
        ]
    }
}
