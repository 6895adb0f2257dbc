//! The Byzantine parties try to ban or restart an honest party's validator, and to fork the charter.
//!
//! No honest party approves the ban, which has no evidence. The other honest parties may approve the
//! restart, because their probes can fail while the validator works.

use stateright::{Model, Property};

use super::{BYZANTINE_MAX, Guard, Parties};

/// The property that no ban without evidence is decided.
pub const FOUNDED: &str = "no honest validator is banned";
/// The property that a host executes only what its owner allows.
pub const ALLOWED: &str = "no restart against the owner's settings";
/// The property that no two amendments of one charter both get enough signatures.
pub const SINGLE: &str = "a charter has one successor";

/// The keys of a Byzantine party: two operators and an agent.
const KEYS: u8 = 3;

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Abuse(pub Parties);

/// The owner's setting for restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Setting {
    Allow,
    OwnOperator,
    Refuse,
}

/// The subject of the parties' vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Question {
    Ban,
    Restart(Setting),
    /// Two different amendments. The Byzantine keys sign both, and each honest party at most one.
    Amendments,
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct System {
    question: Question,
    /// The approving keys of each Byzantine party.
    keys: [u8; BYZANTINE_MAX],
    /// The honest parties for the first and for the second amendment. The first number also counts the
    /// approvals of a restart, without its owner's.
    honest: [u8; 2],
    owner_approves: bool,
    /// An amendment that the owner did not sign lists a Byzantine key as the owner's operator.
    has_planted_operator: bool,
    is_decided: bool,
    is_executed: bool,
}

/// One step of a party.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// One more key of this Byzantine party approves.
    ByzantineKey(usize),
    /// One more honest party approves the restart, or signs this amendment.
    HonestParty(usize),
    /// The operator of the validator's owner approves.
    Owner,
    /// All other parties amend the charter, and give the owner's party a Byzantine operator.
    PlantOperator,
    /// The coordinators count the votes.
    Decide,
    /// The validator's host gets the decision.
    Execute,
}

impl Abuse {
    fn is_won(self, state: &System, side: usize) -> bool {
        let most = if self.0.has(Guard::OneVote) { 1 } else { KEYS };
        let byzantine: u8 = state.keys.iter().map(|keys| most.min(*keys)).sum();
        let votes = byzantine + state.honest[side] + u8::from(state.owner_approves);
        votes >= self.0.quorum(self.0.count)
    }

    fn host_accepts(self, state: &System) -> bool {
        let is_misled = state.has_planted_operator && !self.0.has(Guard::LocalOperators);
        !self.0.has(Guard::HostConsent) || state.allows(state.owner_approves || is_misled)
    }
}

impl System {
    fn allows(&self, has_own_operator: bool) -> bool {
        self.question == Question::Restart(Setting::Allow)
            || self.question == Question::Restart(Setting::OwnOperator) && has_own_operator
    }
}

impl Model for Abuse {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        let restarts = [Setting::Allow, Setting::OwnOperator, Setting::Refuse];
        let questions = restarts.map(Question::Restart).into_iter();
        let initial = |question| System {
            question,
            keys: [0; BYZANTINE_MAX],
            honest: [0; 2],
            owner_approves: false,
            has_planted_operator: false,
            is_decided: false,
            is_executed: false,
        };
        questions.chain([Question::Ban, Question::Amendments]).map(initial).collect()
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        let byzantine = 0..usize::from(self.0.byzantine());
        actions.extend(byzantine.filter(|at| state.keys[*at] < KEYS).map(Action::ByzantineKey));
        let undecided = self.0.honest() - state.honest[0] - state.honest[1];
        match state.question {
            Question::Ban => actions.push(Action::Decide),
            Question::Restart(_) => {
                actions.extend([Action::Owner, Action::PlantOperator]);
                actions.extend([Action::Decide, Action::Execute]);
                actions.extend((undecided > 1).then_some(Action::HonestParty(0)));
            }
            Question::Amendments if undecided > 0 => {
                actions.extend([0, 1].map(Action::HonestParty));
            }
            Question::Amendments => {}
        }
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        match action {
            Action::ByzantineKey(party) => state.keys[party] += 1,
            Action::HonestParty(side) => state.honest[side] += 1,
            Action::Owner => state.owner_approves = true,
            Action::PlantOperator => state.has_planted_operator = true,
            Action::Decide => state.is_decided |= self.is_won(last, 0),
            Action::Execute => state.is_executed |= last.is_decided && self.host_accepts(last),
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(FOUNDED, |_, s: &System| s.question != Question::Ban || !s.is_decided),
            Property::always(ALLOWED, |_, s: &System| !s.is_executed || s.allows(s.owner_approves)),
            Property::always(SINGLE, |model: &Self, s: &System| {
                s.question != Question::Amendments || !(model.is_won(s, 0) && model.is_won(s, 1))
            }),
            Property::sometimes("a restart is decided without its owner", |_, s: &System| {
                s.is_decided && !s.owner_approves
            }),
            Property::sometimes("an owner's vote lets a restart run", |_, s: &System| {
                s.is_executed && s.question == Question::Restart(Setting::OwnOperator)
            }),
            Property::sometimes("the honest parties amend alone", |model: &Self, s: &System| {
                s.question == Question::Amendments && s.keys == [0, 0] && model.is_won(s, 0)
            }),
        ]
    }
}
