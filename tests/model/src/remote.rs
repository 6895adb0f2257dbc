//! The model of a survivor that operators suspend and resume from their own machines.
//!
//! [`crate::hosts`] suspends a host in one step. Here its coordinator and its agent each keep their own record, and every
//! order, acknowledgement and abort can arrive late, again or never. The two other hosts act together.

use stateright::{Model, Property};

/// The old hosts never certify beside an applied incarnation.
pub const ONE_INCARNATION: &str = "one incarnation certifies";
/// No order suspends a host with a quorum, or counts after the break that followed its signing.
pub const WANTED: &str = "an order takes effect only where it is wanted";
/// No plan gives up old hosts that the survivor hears.
pub const NEEDED: &str = "a recovery is applied only while it is needed";

/// A rule that can be removed, to show that the model needs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// An order counts only for the coordinator's present nonce.
    OrderNonce,
    /// A coordinator with a quorum refuses to suspend.
    QuorumRefuses,
    /// The collection waits until the agent has recorded this very suspension.
    AwaitAgent,
    /// An abort ends only the agent's suspension that it names.
    AbortNonce,
    /// A suspended agent takes no other order.
    AgentKeepsSuspension,
    /// A plan applies only during the suspension that it names.
    PlanNonce,
    /// A survivor that hears the old quorum refuses the plan.
    HearingRefuses,
}

/// The model's parameters.
#[derive(Debug, Clone, Copy)]
pub struct RemoteRecovery {
    /// The rule that is missing, if any.
    pub without: Option<Guard>,
}

/// The number of nonces that the coordinator draws.
const NONCES: usize = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Coordinator {
    #[default]
    Running,
    Suspended,
    Collected,
    Applied,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum OldHosts {
    #[default]
    Confirmed,
    Off,
    Waiting,
}

/// The messages that exist for one nonce.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Sent {
    suspend_order: bool,
    abort_order: bool,
    acknowledgement: bool,
    collection: bool,
    plan: bool,
    abort: bool,
}

/// The state of the model.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    coordinator: Coordinator,
    /// The coordinator's nonce. A suspension keeps it, even over a reboot.
    nonce: usize,
    /// The suspension that the agent has recorded.
    agent: Option<usize>,
    old: OldHosts,
    is_cut_off: bool,
    sent: [Sent; NONCES],
    was_unwanted: bool,
    was_needless: bool,
}

/// An event. The numbers are the nonces that a message names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say the rest")]
pub enum Action {
    PowerOffOld,
    BootOld,
    ToggleLink,
    /// The survivor's coordinator or agent confirms the old incarnation to the old hosts.
    Confirm,
    RebootSurvivor,
    /// An operator signs the order that fits the coordinator's state.
    SignOrder,
    Suspend(usize),
    SuspendAgent(usize),
    Collect,
    SignPlan(usize),
    Apply(usize),
    Abort(usize),
    ResumeAgent(usize),
}

impl Model for RemoteRecovery {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        vec![System::default()]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        use Action::*;
        let lacks = |guard| self.without == Some(guard);
        let System { coordinator, nonce, agent, old, .. } = *state;
        let runs = coordinator == Coordinator::Running;
        let is_suspended = matches!(coordinator, Coordinator::Suspended | Coordinator::Collected);
        let (hears, can_break) = (state.hears(), nonce + 1 < NONCES);
        let has_agent = state.sent[nonce].acknowledgement || lacks(Guard::AwaitAgent);
        let mut all = vec![
            (PowerOffOld, true),
            (BootOld, old == OldHosts::Off),
            (ToggleLink, true),
            (Confirm, hears && (runs || agent.is_none())),
            (RebootSurvivor, runs && can_break),
            (SignOrder, runs || is_suspended),
            (Collect, is_suspended && has_agent),
        ];
        let may_suspend = runs && (!hears || lacks(Guard::QuorumRefuses));
        let may_apply =
            coordinator == Coordinator::Collected && (!hears || lacks(Guard::HearingRefuses));
        let is_agent_free = agent.is_none() || lacks(Guard::AgentKeepsSuspension);
        for (named, sent) in state.sent.iter().enumerate() {
            let counts = named == nonce || lacks(Guard::OrderNonce);
            let is_planned = sent.plan && (named == nonce || lacks(Guard::PlanNonce));
            let is_agents = agent == Some(named) || lacks(Guard::AbortNonce);
            all.extend([
                (Suspend(named), sent.suspend_order && counts && may_suspend),
                (SuspendAgent(named), sent.suspend_order && is_agent_free),
                (SignPlan(named), sent.collection && old == OldHosts::Off),
                (Apply(named), is_planned && may_apply),
                (Abort(named), sent.abort_order && counts && is_suspended && can_break),
                (ResumeAgent(named), sent.abort && is_agents),
            ]);
        }
        actions.extend(all.into_iter().filter_map(|(action, is_on)| is_on.then_some(action)));
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let (mut state, nonce) = (*last, last.nonce);
        match action {
            Action::PowerOffOld => state.old = OldHosts::Off,
            Action::BootOld => state.old = OldHosts::Waiting,
            Action::ToggleLink => state.is_cut_off = !last.is_cut_off,
            Action::Confirm => state.old = OldHosts::Confirmed,
            Action::RebootSurvivor => state.nonce += 1,
            Action::SignOrder if last.coordinator == Coordinator::Running => {
                state.sent[nonce].suspend_order = true;
            }
            Action::SignOrder => state.sent[nonce].abort_order = true,
            Action::Suspend(named) => {
                state.coordinator = Coordinator::Suspended;
                state.was_unwanted |= named != nonce || last.hears();
            }
            Action::SuspendAgent(named) => {
                state.agent = Some(named);
                state.sent[named].acknowledgement = true;
            }
            Action::Collect => {
                state.coordinator = Coordinator::Collected;
                state.sent[nonce].collection = true;
            }
            Action::SignPlan(named) => state.sent[named].plan = true,
            Action::Apply(_) => {
                state.coordinator = Coordinator::Applied;
                state.was_needless |= last.hears();
            }
            Action::Abort(named) => {
                (state.coordinator, state.nonce) = (Coordinator::Running, nonce + 1);
                state.sent[nonce].abort = true;
                state.was_unwanted |= named != nonce;
            }
            Action::ResumeAgent(_) => state.agent = None,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_INCARNATION, |_, state: &System| {
                state.coordinator != Coordinator::Applied || state.old != OldHosts::Confirmed
            }),
            Property::always(WANTED, |_, state: &System| !state.was_unwanted),
            Property::always(NEEDED, |_, state: &System| !state.was_needless),
            Property::sometimes("a recovery follows an aborted one", |_, state: &System| {
                state.coordinator == Coordinator::Applied
                    && state.sent[0].plan
                    && state.sent[0].abort
            }),
        ]
    }
}

impl System {
    fn hears(&self) -> bool {
        self.old != OldHosts::Off && !self.is_cut_off
    }
}
