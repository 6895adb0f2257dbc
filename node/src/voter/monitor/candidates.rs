//! Chooses the validator whose view change this agent proposes.
//!
//! An adapter that finds a stall lists the candidates, best first. A candidate's own agent proposes
//! for it, so a lost host holds up no other candidate. Each agent waits one [`TURN`] for every untried
//! candidate ahead of its own, and a whole round more if its validator still takes part in consensus.
//! All hold back while a view change is open or running.

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::history::History;
use quorate_attest::id::Word;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::remediation::Kind;

use super::automatic::ProposalIntent;
use super::found::{AllFound, TrackedFinding};
use super::{Monitor, MonitorState};

const KIND: Kind = Kind::ForceViewChange;
/// The time that a candidate's agent has to propose before the next one may. It is just under two
/// default rounds, so that jitter does not add a third.
const TURN: Span = Span::from_millis(1_900);

impl Monitor {
    /// Opens a view change if it is this agent's turn.
    pub(super) fn open_view_change(&self, state: &mut MonitorState) {
        let now = self.clock.now();
        let view = self.view.borrow().clone();
        let Some(history) = self.may_open(&view, now) else { return };
        state.opening.retain(|_, until| now < *until);
        if let Some((target, wish)) = self.next_candidate(state, history, now) {
            self.open(state, history, (&target, wish));
        }
    }

    /// Returns the view change that this agent should propose now, with its target.
    fn next_candidate(
        &self,
        state: &MonitorState,
        history: &History,
        now: LogTime,
    ) -> Option<(Word, ProposalIntent)> {
        let found = state.found.iter().filter(|((kind, _), _)| *kind == KIND);
        let candidates: Vec<&TrackedFinding> = found.map(|(_, found)| found).collect();
        if candidates.iter().any(|found| self.is_proposed(state, history, found)) {
            return None;
        }
        let own = format!("member:{}", self.member);
        let is_own = |found: &TrackedFinding| found.finding.target.as_str() == own;
        let lists_own = candidates.iter().any(|found| is_own(found));
        let mut due: Vec<(&TrackedFinding, ProposalIntent)> = candidates
            .into_iter()
            .filter_map(|found| Some((found, self.wish_for(history, (KIND, found), (now, now))?)))
            .collect();
        // Every candidate has a first attempt before any has a second.
        due.sort_by_key(|(found, wish)| (wish.rung.as_ref().map(|it| it.attempt), found.rank));
        let place = if lists_own { due.iter().position(|(found, _)| is_own(found))? } else { 0 };
        let count = due.len();
        let (found, wish) = due.into_iter().nth(place)?;
        let wait = match (lists_own, found.takes_part) {
            (true, false) => turns(place),
            (true, true) => turns(count + place),
            // An adapter may name only other members; their own agents still come first.
            (false, _) => turns(count + 1) + self.stagger(history.charter()).get(),
        };
        let start = self.last_attempt(history).map_or(found.since, |end| end.max(found.since));
        let is_due = now >= start.saturating_add(Span::from_millis(wait));
        is_due.then(|| (found.finding.target.clone(), wish))
    }

    /// Returns whether a view change runs, or one is open for this candidate and this stall.
    fn is_proposed(&self, state: &MonitorState, history: &History, found: &TrackedFinding) -> bool {
        let slot = history.cluster(&self.cluster).and_then(|cluster| cluster.slot());
        let mut open = self.precedents(state, history.charter()).map(|open| &open.proposal);
        slot.is_some_and(|slot| slot.kind == KIND)
            || open.any(|proposal| {
                proposal.kind == KIND
                    && proposal.target == found.finding.target
                    && found.finding.params.iter().all(|param| proposal.param.contains(param))
            })
    }

    /// Returns the time at which the cluster's newest playbook attempt ended.
    fn last_attempt(&self, history: &History) -> Option<LogTime> {
        let own = history.incidents().filter(|(cluster, _, _)| **cluster == self.cluster);
        own.filter_map(|(_, _, incident)| Some(incident.last.ended?.0)).max()
    }
}

/// Returns the facts from which `quorate view-change` proposes where automation does not.
pub(super) fn facts(found: &AllFound) -> Vec<Fact> {
    let candidates = found.iter().filter(|((kind, _), _)| *kind == KIND).map(|(_, it)| it);
    let mut facts = Vec::new();
    for TrackedFinding { finding, rank, .. } in candidates {
        facts.extend(FactKind::Candidate.fact(format!("{} {rank}", finding.target)));
        let params = finding.params.iter().filter(|_| *rank == 0);
        facts.extend(params.filter_map(|param| FactKind::Stall.fact(param)));
    }
    facts
}

/// Returns the length of `count` turns in milliseconds.
fn turns(count: usize) -> u64 {
    TURN.get().saturating_mul(count as u64)
}
