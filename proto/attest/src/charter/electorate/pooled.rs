//! The tally in which all approvals add up: that of an amendment, and of a decision under rules versions
//! 1 to 4. Old logs verify by it, so its results must never change.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counting, Electorate, Tally, TallyResult, Turnout, Voice, count};
use crate::charter::{Charter, ClassPolicy};
use crate::id::KeyName;
use crate::remediation::{Class, Kind};

impl Electorate {
    pub(super) fn of_old_rules(
        charter: &Charter,
        (kind, policy): (Kind, ClassPolicy),
        observers: BTreeMap<Voice, BTreeSet<KeyName>>,
    ) -> Self {
        let class = kind.class();
        let is_reversible = matches!(class, Class::Local | Class::Cluster);
        // Operators' approvals always count. Operators are in n only if required, or the only voters.
        let has_operators_in_n = !is_reversible || observers.is_empty();
        let voices = observers.len() + if has_operators_in_n { charter.operator.len() } else { 0 };
        let counting = Counting::Pooled { alone: None };
        let mut electorate = Self::new(charter, (class, policy), observers, voices, counting);
        if charter.is_v2() && electorate.observers.is_empty() && class != Class::Abandon {
            electorate.need = electorate.majority_of(electorate.voices);
        }
        if charter.is_v3() && is_reversible {
            // The operators' majority lifts a restriction, and all of them reach any other kind.
            let all = count(electorate.operators.len());
            let least = if kind.lifts_a_restriction() { 0 } else { all };
            let alone = Some(electorate.majority_of(all).max(least));
            electorate.counting = Counting::Pooled { alone };
        }
        electorate
    }

    /// Counts all approvals against the class's threshold. `alone` operators win by themselves.
    pub(super) fn tally_of_pool(&self, alone: Option<u32>, turnout: Turnout) -> Tally {
        let (operators, others) = (turnout.operators, turnout.voters + turnout.agents);
        let (all, operators_need) = (operators + others, self.policy.operators);
        let result = if all.approving >= self.need && operators.approving >= operators_need {
            TallyResult::Won
        } else if all.possible() < self.need || operators.possible() < operators_need {
            TallyResult::Lost
        } else {
            TallyResult::Pending
        };
        let tally = Tally {
            result,
            have: all.approving,
            need: self.need,
            voices: self.voices,
            operators_have: operators.approving,
            operators_need,
        };
        let Some(need) = alone.filter(|_| !tally.is_won()) else { return tally };
        let required = need.max(operators_need);
        // While only operators approve, their own count says how many votes are really missing.
        let is_nearer = operators.approving > 0 && others.approving == 0 && need < self.need;
        let result = if operators.approving >= required {
            TallyResult::Won
        } else if operators.possible() >= required && (is_nearer || tally.is_lost()) {
            TallyResult::Pending
        } else {
            return tally;
        };
        let voices = count(self.operators.len());
        Tally { result, have: operators.approving, need, voices, ..tally }
    }
}
