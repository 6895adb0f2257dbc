//! The Byzantine parties try to prevent a ban for which there is valid evidence.
//!
//! Progress is stated as two invariants: the honest parties can always take their next step, and they
//! never need more steps than one proposal takes. So no order of events starves them either.

use stateright::{Model, Property};

use super::{BYZANTINE_MAX, Guard, Parties, faults};

/// The property that the honest parties have a next step until the offender is banned.
pub const UNBLOCKED: &str = "the ban is never blocked";
/// The property that the Byzantine parties undo none of those steps.
pub const BOUNDED: &str = "the ban takes a bounded number of steps";

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Obstruction(pub Parties);

/// One Byzantine party.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Byzantine {
    vetoes: bool,
    pauses: bool,
    is_expelled: bool,
}

/// A Byzantine party's proposal of the same ban, on the same evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Rival {
    /// The ban would last one millisecond.
    is_short: bool,
    honest_votes: u8,
}

/// The whole system at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct System {
    byzantine: [Byzantine; BYZANTINE_MAX],
    honest: u8,
    /// The votes on the honest parties' proposal, while it is open.
    votes: Option<u8>,
    rival: Option<Rival>,
    is_barred: bool,
    is_flooded: bool,
    is_evidence_spent: bool,
    /// The honest parties' steps since the last amendment.
    steps: u8,
    is_banned: bool,
}

/// One step of a party.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The honest parties open the ban, cast one more vote, or get the decision.
    Advance,
    /// A Byzantine party opens the same ban, for one millisecond if the value is true.
    OpenRival(bool),
    /// One more honest agent approves that proposal.
    ApproveRival,
    /// The Byzantine parties approve it too, and the coordinators count the votes.
    DecideRival,
    /// Its proposer withdraws it.
    WithdrawRival,
    /// This Byzantine party vetoes the honest proposal.
    Veto(usize),
    /// This Byzantine party pauses automation.
    Pause(usize),
    /// The Byzantine parties override a rule for the honest proposal.
    Override,
    /// They open as many proposals as their keys may.
    Flood,
    /// The honest parties expel this Byzantine party.
    Expel(usize),
    /// An honest party leaves.
    Leave,
}

impl System {
    fn count(&self, holds: impl Fn(&Byzantine) -> bool) -> u8 {
        self.byzantine.iter().map(|party| u8::from(holds(party))).sum()
    }

    fn remaining(&self) -> u8 {
        self.count(|party| !party.is_expelled)
    }

    fn parties(&self) -> u8 {
        self.honest + self.remaining()
    }

    /// Ends the open proposals, as every amendment does.
    fn amend(&mut self) {
        (self.votes, self.rival, self.is_flooded, self.steps) = (None, None, false, 0);
        self.byzantine.iter_mut().for_each(|party| party.vetoes = false);
    }
}

impl Obstruction {
    /// Returns whether `parties` are enough for what `guard` restricts.
    fn binds(self, state: &System, guard: Guard, parties: u8) -> bool {
        parties > if self.0.has(guard) { faults(state.parties()) } else { 0 }
    }

    fn decides(self, state: &System, votes: u8) -> bool {
        let has_ended = |it: &Byzantine| it.is_expelled && self.0.has(Guard::ExpulsionEndsPause);
        let pauses = state.count(|party| party.pauses && !has_ended(party));
        votes >= self.0.quorum(state.parties()) && !self.binds(state, Guard::SharedPause, pauses)
    }

    /// Returns whether one more agent approves a proposal with `votes`, whose rival has `others`.
    fn has_voter(self, state: &System, votes: u8, others: u8) -> bool {
        let bound = if self.0.has(Guard::VoteOnEach) { 0 } else { others };
        !state.is_evidence_spent && votes + bound < state.honest
    }

    fn approve_rival(self, mut state: System) -> Option<System> {
        let rival = state.rival?;
        state.rival = Some(Rival { honest_votes: rival.honest_votes + 1, ..rival });
        self.has_voter(&state, rival.honest_votes, state.votes.unwrap_or(0)).then_some(state)
    }

    fn decide_rival(self, mut state: System, byzantine_votes: u8) -> Option<System> {
        let rival = state.rival.take()?;
        state.is_banned = !rival.is_short;
        state.is_evidence_spent |= !self.0.has(Guard::ShortBanSpendsNothing);
        self.decides(&state, rival.honest_votes + byzantine_votes).then_some(state)
    }

    /// Returns the state after the honest parties' next step, or `None` if they are blocked.
    fn advance(self, mut state: System) -> Option<System> {
        state.steps += 1;
        match (state.votes, state.rival) {
            (None, Some(_)) if !self.0.has(Guard::OwnProposal) => {
                self.decide_rival(state, 0).or_else(|| self.approve_rival(state))
            }
            (None, _) => {
                let is_full = state.is_flooded && !self.0.has(Guard::ShareOfProposals);
                (!state.is_barred && !is_full).then_some(System { votes: Some(0), ..state })
            }
            (Some(votes), _) if self.decides(&state, votes) => {
                Some(System { is_banned: true, ..state })
            }
            (Some(votes), rival) => self
                .has_voter(&state, votes, rival.map_or(0, |rival| rival.honest_votes))
                .then_some(System { votes: Some(votes + 1), ..state }),
        }
    }

    /// Returns the steps of one proposal: its opening, each honest vote and its decision.
    fn steps_max(self) -> u8 {
        self.0.honest() + 2
    }
}

impl Model for Obstruction {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        let mut state = System { honest: self.0.honest(), ..System::default() };
        for absent in state.byzantine.iter_mut().skip(self.0.byzantine().into()) {
            absent.is_expelled = true;
        }
        vec![state]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        if state.is_banned || state.steps > self.steps_max() {
            return;
        }
        actions.extend([Action::Advance, Action::ApproveRival]);
        for party in (0..BYZANTINE_MAX).filter(|at| !state.byzantine[*at].is_expelled) {
            actions.extend([Action::Pause(party), Action::Expel(party)]);
            actions.extend(state.votes.map(|_| Action::Veto(party)));
        }
        if state.remaining() > 0 {
            actions.extend([Action::DecideRival, Action::WithdrawRival]);
            actions.extend([Action::Override, Action::Flood]);
            if state.rival.is_none() {
                actions.extend([false, true].map(Action::OpenRival));
            }
        }
        if !self.0.has(Guard::HonestPartiesStay) && state.honest == self.0.honest() {
            actions.push(Action::Leave);
        }
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = *last;
        match action {
            Action::Advance => state = self.advance(state)?,
            Action::OpenRival(is_short) => state.rival = Some(Rival { is_short, honest_votes: 0 }),
            Action::ApproveRival => state = self.approve_rival(state)?,
            Action::DecideRival => state = self.decide_rival(state, last.remaining())?,
            Action::WithdrawRival => {
                state.rival.take()?;
                state.is_barred |= !self.0.has(Guard::WithdrawalBarsNothing);
            }
            Action::Veto(party) => {
                state.byzantine[party].vetoes = true;
                if self.binds(last, Guard::SharedVeto, state.count(|party| party.vetoes)) {
                    (state.votes, state.is_barred) = (None, true);
                }
            }
            Action::Pause(party) => state.byzantine[party].pauses = true,
            Action::Override => {
                if self.binds(last, Guard::SharedOverride, last.remaining()) {
                    state.votes = last.votes.map(|_| 0);
                }
            }
            Action::Flood => state.is_flooded = true,
            Action::Expel(party) => {
                state.byzantine[party].is_expelled = true;
                state.amend();
            }
            Action::Leave => {
                state.honest -= 1;
                state.amend();
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(UNBLOCKED, |model: &Self, s: &System| {
                s.is_banned || model.advance(*s).is_some()
            }),
            Property::always(BOUNDED, |model: &Self, s: &System| s.steps <= model.steps_max()),
            Property::sometimes("a ban passes a veto and a pause", |_, s: &System| {
                s.is_banned && s.byzantine[0].vetoes && s.byzantine[0].pauses
            }),
            Property::sometimes("a ban follows an expulsion", |_, s: &System| {
                s.is_banned && s.byzantine[0].is_expelled && s.byzantine[0].pauses
            }),
        ]
    }
}
