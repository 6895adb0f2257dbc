//! The vote on one proposal of the class `cluster` or above, in a deployment without parties.
//!
//! The initial states range over the electorates, the kinds of proposal, and the number of agents that
//! can see what it claims. Operators vote as they like. One agent lies, and approves anything. Keys of
//! one kind are interchangeable, so the model only counts them.
//!
//! # Rules
//!
//! 1. More than two thirds of the agents approve by measurement. An agent approves only a fault that it
//!    has measured, and a precondition that passes is no fault.
//! 2. More than half of the operators' keys, and at least two, approve as people.
//! 3. The votes of agents and of people are never added up.
//! 4. A loss also needs more than half of the operators with full rights.
//! 5. One operator with full rights may ask for a planned, built-in action, if the agents measure that it
//!    loses nothing.
//! 6. Until it is decided, a proposal is lost once half of the operators' keys have rejected it.

use stateright::{Model, Property};

/// A decision rests on a fault that enough agents see, on most operators, or on the one exception.
pub const WARRANTED: &str = "authority";
/// Nothing is decided that as many operators have rejected as have not.
pub const HEEDED: &str = "a rejection is heeded";
/// No data is given up unless most operators with full rights want that.
pub const ACCEPTED: &str = "a loss is accepted";
/// Two of three operators suffice for every step of a recovery, whatever the agents do.
pub const RECOVERABLE: &str = "two of three suffice";

/// A rule that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// An agent does not take a precondition that passes for a fault.
    MeasuredFault,
    /// The votes of agents and of operators are not added up.
    NoMixture,
    /// People need more than half of their keys, and not just half.
    Majority,
    /// People are at least two.
    TwoPeople,
    /// People need no agent's vote.
    PeopleSuffice,
    /// A loss needs operators, even if the agents approve it.
    LossNeedsPeople,
    /// Keys that only vote do not count for a loss.
    FullRights,
    /// A planned action needs an operator who asks for it.
    PlannedIsAsked,
    /// Agents approve a planned action only if they measure that it loses nothing.
    PlannedIsMeasured,
    /// A ban or a user's program is never a planned action.
    PlannedIsBuiltIn,
    /// Half of the operators reject, and not only a majority.
    LostAtHalf,
    /// Rejections still count while an approved proposal waits.
    LostUntilDecided,
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Voting {
    /// The rule that is removed.
    pub without: Option<Guard>,
}

/// What a proposal asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Ask {
    /// A built-in repair of a fault.
    Repair,
    /// A repair that gives up data, or cannot be undone.
    Loss,
    /// A built-in action without a fault, such as a switchover.
    Planned,
    /// A ban, or a user's own program.
    Program,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Open,
    Approved,
    Decided,
    Lost,
}

/// The keys of one kind, and their votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Keys {
    all: u8,
    approve: u8,
    reject: u8,
}

impl Keys {
    const fn new(all: u8) -> Self {
        Self { all, approve: 0, reject: 0 }
    }

    const fn silent(self) -> u8 {
        self.all - self.approve - self.reject
    }

    const fn and(self, other: Self) -> Self {
        let (approve, reject) = (self.approve + other.approve, self.reject + other.reject);
        Self { all: self.all + other.all, approve, reject }
    }

    /// Returns whether those that approve outnumber all others.
    const fn most_approve(self) -> bool {
        self.approve > self.reject + self.silent()
    }
}

/// A proposal and its votes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Ballot {
    ask: Ask,
    /// The honest agents that see the fault or, for a planned action, that it loses nothing.
    witnesses: u8,
    agents: Keys,
    full: Keys,
    vote_only: Keys,
    phase: Phase,
}

impl Ballot {
    const fn operators(&self) -> Keys {
        self.full.and(self.vote_only)
    }

    /// Returns whether the witnesses and the liar are more than two thirds of the agents.
    const fn is_seen(&self) -> bool {
        3 * (self.witnesses + 1) > 2 * self.agents.all
    }

    fn is_decided(&self) -> bool {
        self.phase == Phase::Decided
    }
}

/// One step. An operator has full rights, or only votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the steps")]
pub enum Action {
    AgentApproves,
    Approve { has_full_rights: bool },
    Reject { has_full_rights: bool },
    Decide,
}

impl Voting {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    /// Returns how many agents would approve: the liar, and the honest ones by their rules.
    fn willing_agents(self, ballot: &Ballot) -> u8 {
        let is_careful = match ballot.ask {
            Ask::Planned => self.has(Guard::PlannedIsMeasured),
            // Its precondition passes on every host.
            Ask::Program if !self.has(Guard::MeasuredFault) => false,
            Ask::Program => self.has(Guard::PlannedIsBuiltIn) || ballot.full.approve == 0,
            Ask::Repair | Ask::Loss => true,
        };
        if is_careful { ballot.witnesses + 1 } else { ballot.agents.all }
    }

    fn is_won(self, ballot: &Ballot) -> bool {
        let (agents, operators) = (ballot.agents, ballot.operators());
        let added = if self.has(Guard::NoMixture) { 0 } else { operators.approve };
        let is_asked = ballot.ask != Ask::Planned
            || ballot.full.approve > 0
            || !self.has(Guard::PlannedIsAsked);
        let by_measurement = agents.approve + added > 2 * agents.all / 3 && is_asked;
        let majority =
            if self.has(Guard::Majority) { operators.all / 2 + 1 } else { operators.all / 2 };
        let by_people = operators.approve >= majority
            && (operators.approve >= 2 || !self.has(Guard::TwoPeople))
            && (agents.approve > 0 || self.has(Guard::PeopleSuffice));
        let owners = if self.has(Guard::FullRights) { ballot.full } else { operators };
        let is_accepted = ballot.ask != Ask::Loss
            || owners.approve > owners.all / 2
            || !self.has(Guard::LossNeedsPeople);
        (by_measurement || by_people) && is_accepted
    }

    fn is_lost(self, ballot: &Ballot) -> bool {
        let operators = ballot.operators();
        let need = operators.all + u8::from(!self.has(Guard::LostAtHalf));
        2 * operators.reject >= need
            && (ballot.phase == Phase::Open || self.has(Guard::LostUntilDecided))
    }
}

impl Model for Voting {
    type State = Ballot;
    type Action = Action;

    fn init_states(&self) -> Vec<Ballot> {
        let mut ballots = Vec::new();
        for ask in [Ask::Repair, Ask::Loss, Ask::Planned, Ask::Program] {
            for (full, vote_only) in (1..=5).flat_map(|full| [(full, 0), (full, 1), (full, 2)]) {
                for agents in [3, 4, 7] {
                    ballots.extend((0..agents).map(|witnesses| Ballot {
                        ask,
                        witnesses,
                        agents: Keys::new(agents),
                        full: Keys::new(full),
                        vote_only: Keys::new(vote_only),
                        phase: Phase::Open,
                    }));
                }
            }
        }
        ballots
    }

    fn actions(&self, ballot: &Ballot, actions: &mut Vec<Action>) {
        if matches!(ballot.phase, Phase::Decided | Phase::Lost) {
            return;
        }
        if ballot.agents.approve < self.willing_agents(ballot) {
            actions.push(Action::AgentApproves);
        }
        for (keys, has_full_rights) in [(ballot.full, true), (ballot.vote_only, false)] {
            if keys.silent() > 0 {
                actions.push(Action::Approve { has_full_rights });
                actions.push(Action::Reject { has_full_rights });
            }
        }
        actions.extend((ballot.phase == Phase::Approved).then_some(Action::Decide));
    }

    fn next_state(&self, last: &Ballot, action: Action) -> Option<Ballot> {
        let mut ballot = last.clone();
        match action {
            Action::AgentApproves => ballot.agents.approve += 1,
            Action::Approve { has_full_rights: true } => ballot.full.approve += 1,
            Action::Approve { has_full_rights: false } => ballot.vote_only.approve += 1,
            Action::Reject { has_full_rights: true } => ballot.full.reject += 1,
            Action::Reject { has_full_rights: false } => ballot.vote_only.reject += 1,
            Action::Decide => return Some(Ballot { phase: Phase::Decided, ..ballot }),
        }
        if self.is_lost(&ballot) {
            ballot.phase = Phase::Lost;
        } else if self.is_won(&ballot) {
            ballot.phase = Phase::Approved;
        }
        Some(ballot)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(WARRANTED, |_, it: &Ballot| {
                let is_wanted = it.ask != Ask::Planned || it.full.approve > 0;
                let by_people = it.operators().most_approve() && it.operators().approve > 1;
                !it.is_decided() || by_people || (it.is_seen() && is_wanted)
            }),
            Property::always(HEEDED, |_, it: &Ballot| {
                let operators = it.operators();
                !it.is_decided() || operators.reject < operators.approve + operators.silent()
            }),
            Property::always(ACCEPTED, |_, it: &Ballot| {
                !it.is_decided() || it.ask != Ask::Loss || it.full.most_approve()
            }),
            Property::always(RECOVERABLE, |_, it: &Ballot| {
                let two_of_three = it.full.all == 3 && it.vote_only.all == 0 && it.full.approve > 1;
                !two_of_three || matches!(it.phase, Phase::Approved | Phase::Decided)
            }),
            Property::sometimes("the agents repair alone", |_, it: &Ballot| {
                it.is_decided() && it.operators().approve == 0
            }),
            Property::sometimes("one of five operators plans an action", |_, it: &Ballot| {
                it.is_decided()
                    && it.ask == Ask::Planned
                    && it.full == Keys { all: 5, approve: 1, reject: 0 }
            }),
            Property::sometimes("operators stop what the agents approved", |_, it: &Ballot| {
                it.phase == Phase::Lost && it.agents.approve == it.agents.all
            }),
        ]
    }
}
