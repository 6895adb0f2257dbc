//! The model of one view of dBFT: a validator that forgets its Commit when it restarts, its agent, which
//! may restart it, and a listener, which may accuse it.
//!
//! The primary may restart and propose a second time, and every proposal may get a prepare quorum.

use stateright::{Model, Property};

/// The property that no agent kills a process which has sent a Commit.
pub const KEPT: &str = "no sent Commit is lost";
/// The property that no evidence is submitted against a validator which has only restarted.
pub const FAIR: &str = "no honest validator is accused";

/// A rule that can be taken away, to see that the model needs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The agent pauses the process before its last check.
    Freeze,
    /// It waits for the lines that are on their way to the log.
    AwaitLog,
    /// It reads the log a second time.
    ReadAgain,
    /// It spares a process that another program has resumed. That check and the kill are one step here.
    StillFrozen,
    /// Two Commits are evidence only if the listener was connected for the whole round.
    WholeRound,
    /// They are none if it heard of two proposals.
    OneProposal,
    /// A connected listener hears each proposal, or a message that names it. The product assumes this.
    ProposalIsHeard,
}

/// The model's parameters.
#[derive(Debug, Clone, Copy)]
pub struct Commits {
    /// The rule that is missing, if any.
    pub without: Option<Guard>,
}

const PROPOSALS: usize = 2;
const BOTH: [bool; PROPOSALS] = [true; PROPOSALS];

/// The last step that the agent has taken towards a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Idle,
    Checked,
    Paused,
    Waited,
    CheckedAgain,
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    proposals: usize,
    /// The proposals that the validator's key has committed to.
    sent: [bool; PROPOSALS],
    /// The running process has committed.
    remembers: bool,
    /// The log has a Commit. A line takes its time to get there.
    is_logged: bool,
    is_frozen: bool,
    is_faulty: bool,
    stage: Stage,
    was_restarted: bool,
    has_lost_commit: bool,
    /// The listener has lost its connection in this round.
    has_gap: bool,
    heard: [bool; PROPOSALS],
    is_accused: bool,
}

/// One step of a party or of the environment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The primary proposes, and the listener hears of it.
    Propose,
    /// The listener does not.
    ProposeUnheard,
    /// The validator commits to this proposal.
    Commit(usize),
    /// It signs two Commits on purpose.
    Equivocate,
    /// Its last line reaches the log.
    Log,
    /// It crashes and starts again.
    Crash,
    /// Another program resumes it.
    Resume,
    /// Its agent takes the next step.
    Advance,
    /// The listener loses its connection for a while.
    Disconnect,
    /// The round ends, and the listener judges two Commits.
    Judge,
}

impl System {
    fn restart(&mut self) {
        (self.remembers, self.is_frozen, self.stage) = (false, false, Stage::Idle);
    }
}

impl Commits {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    fn advance(self, state: &mut System) {
        let was_resumed = self.has(Guard::Freeze) && !state.is_frozen;
        let spares = match state.stage {
            Stage::Idle => state.is_logged,
            Stage::Checked | Stage::Paused => false,
            Stage::Waited => state.is_logged && self.has(Guard::ReadAgain),
            Stage::CheckedAgain => was_resumed && self.has(Guard::StillFrozen),
        };
        if spares {
            (state.stage, state.is_frozen) = (Stage::Idle, false);
            return;
        }
        match state.stage {
            Stage::Idle => state.stage = Stage::Checked,
            Stage::Checked => {
                (state.stage, state.is_frozen) = (Stage::Paused, self.has(Guard::Freeze));
            }
            Stage::Paused => {
                state.is_logged |= state.remembers && self.has(Guard::AwaitLog);
                state.stage = Stage::Waited;
            }
            Stage::Waited => state.stage = Stage::CheckedAgain,
            Stage::CheckedAgain => {
                state.has_lost_commit |= state.remembers;
                state.was_restarted = true;
                state.restart();
            }
        }
    }
}

impl Model for Commits {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        vec![System::default()]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        actions.extend([Action::Equivocate, Action::Log, Action::Crash, Action::Resume]);
        actions.extend([Action::Advance, Action::Disconnect, Action::Judge]);
        if state.proposals < PROPOSALS {
            actions.push(Action::Propose);
            let may_miss = state.has_gap || !self.has(Guard::ProposalIsHeard);
            actions.extend(may_miss.then_some(Action::ProposeUnheard));
        }
        if !state.remembers && !state.is_frozen {
            actions.extend((0..state.proposals).map(Action::Commit));
        }
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        match action {
            Action::Propose | Action::ProposeUnheard => {
                state.heard[state.proposals] = action == Action::Propose;
                state.proposals += 1;
            }
            Action::Commit(proposal) => (state.sent[proposal], state.remembers) = (true, true),
            Action::Equivocate => (state.sent, state.is_faulty) = (BOTH, true),
            Action::Log => state.is_logged |= state.remembers,
            Action::Crash => state.restart(),
            Action::Resume => state.is_frozen = false,
            Action::Advance => self.advance(&mut state),
            Action::Disconnect => state.has_gap = true,
            Action::Judge => {
                let withholds = (state.has_gap && self.has(Guard::WholeRound))
                    || (state.heard == BOTH && self.has(Guard::OneProposal));
                state.is_accused |= state.sent == BOTH && !withholds;
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEPT, |_, s: &System| !s.has_lost_commit),
            Property::always(FAIR, |_, s: &System| s.is_faulty || !s.is_accused),
            Property::sometimes("an agent restarts its validator", |_, s: &System| s.was_restarted),
            Property::sometimes("a double signer is accused", |_, s: &System| s.is_accused),
            Property::sometimes("an honest validator commits twice", |_, s: &System| {
                s.sent == BOTH && !s.is_faulty
            }),
        ]
    }
}
