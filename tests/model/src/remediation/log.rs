//! The coordinators as one ordered log: a model of `core`'s state machine.

use super::{Agents, Guard, Message, Remediation, Stage, System, THRESHOLD, VETOED};

/// One entry of the log, or an effect of the clock or the operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogStep {
    /// A vote arrives, for the first time or again.
    Vote(usize, u8),
    /// A veto, a withdrawal or the end of its time.
    Close(usize),
    /// An approved proposal gets the slot and a number.
    Decide(usize),
    /// Enough coordinators cosigned.
    Certify(usize),
    /// Without [`Guard::SlotByState`]: a clock frees the slot.
    TimeOut(usize),
    /// Operators stopped the executor and give the decision up.
    Abandon(usize),
    /// A claim arrives, for the first time or again.
    Claimed(usize, u8, u8),
    /// A report does.
    Reported(usize),
}

impl Remediation {
    /// The coordinators' answer to a claim: `core`'s `Claims::take`.
    fn take(&self, state: &mut System, proposal: usize, nonce: u8, sequence: u8) -> Option<()> {
        if state.slot != Some(proposal) || state.proposals[proposal].stage != Stage::Certified {
            return None;
        }
        let is_same = |(holder, at): (u8, u8)| {
            at == sequence && (holder == nonce || !self.has(Guard::ClaimOfOneProcess))
        };
        let agent = if self.agents == Agents::Two { proposal } else { 0 };
        let answer = match state.proposals[proposal].claim {
            Some(held) if is_same(held) => Message::Granted { proposal, nonce },
            Some((_, at)) if sequence < at => return None,
            Some((by, _)) => Message::Held { proposal, nonce, by },
            None if sequence <= state.recorded[agent] => return None,
            None => {
                state.proposals[proposal].claim = Some((nonce, sequence));
                state.recorded[agent] = sequence;
                Message::Granted { proposal, nonce }
            }
        };
        state.network.insert(answer).then_some(())
    }

    pub(super) fn order(&self, state: &mut System, step: LogStep) -> Option<()> {
        match step {
            LogStep::Vote(id, voter) => {
                let proposal = &mut state.proposals[id];
                let is_new = proposal.voters & (1 << voter) == 0;
                if !is_new && self.has(Guard::CountVotersOnce) {
                    return None;
                }
                proposal.voters |= 1 << voter;
                proposal.tally += 1;
                if proposal.tally >= THRESHOLD {
                    proposal.stage = Stage::Approved;
                }
            }
            LogStep::Close(id) => {
                let is_late = state.proposals[id].stage > Stage::Open;
                if is_late && !self.has(Guard::VetoAfterApproval) {
                    // The veto is acknowledged, but the state machine does not act on it.
                    state.proposals[id].voters |= VETOED;
                    return Some(());
                }
                state.proposals[id].stage = Stage::Closed;
                state.slot = state.slot.filter(|holder| *holder != id);
            }
            LogStep::Decide(id) => {
                if state.slot.is_some() {
                    return None;
                }
                state.slot = Some(id);
                let last = state.proposals.iter().map(|proposal| proposal.number).max();
                state.proposals[id].number = last.unwrap_or(0) + 1;
                state.proposals[id].stage = Stage::Decided;
            }
            LogStep::Certify(id) => state.proposals[id].stage = Stage::Certified,
            LogStep::TimeOut(id) => {
                if self.has(Guard::SlotByState) || state.slot != Some(id) {
                    return None;
                }
                state.slot = None;
            }
            LogStep::Abandon(id) => {
                let is_stopped = state.disks.iter().flatten().all(|disk| disk.process == 0);
                if !is_stopped || state.slot != Some(id) {
                    return None;
                }
                state.proposals[id].stage = Stage::Abandoned;
                state.slot = None;
                state.under_way &= !(1 << id);
            }
            LogStep::Claimed(id, nonce, sequence) => self.take(state, id, nonce, sequence)?,
            LogStep::Reported(id) => {
                let is_newest = state.slot == Some(id);
                if !is_newest && (self.has(Guard::ReportOfTheNewest) || state.slot.is_none()) {
                    return None;
                }
                state.proposals[id].stage = Stage::Reported;
                state.slot = None;
            }
        }
        Some(())
    }
}
