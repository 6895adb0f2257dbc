//! The tally of one team: a decision is approved by measurement or by people (*authority*).
//!
//! An agent's approval says that it has measured the fault, and an operator's says that a person wants
//! the action. These are different statements, so they do not add up: otherwise a few operators and a few
//! agents could decide what neither group would.
//!
//! * **By measurement:** the class's fraction of the agents' voices.
//! * **By people:** more than half of the operators' keys, and at least two.
//!
//! Both ways also need the policy's operators with full rights, which [`Charter::policy_of`] raises to a
//! majority for a loss or an irreversible decision. Half of the operators' keys end a proposal by rejecting it.
//!
//! The ways mix only in the class `local`, where a person may stand in for a lost agent.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counting, Electorate, Tally, TallyResult, Turnout, Voice, count};
use crate::charter::{Charter, ClassPolicy};
use crate::id::KeyName;
use crate::mutant;
use crate::remediation::Class;

impl Electorate {
    pub(super) fn of_two_ways(
        charter: &Charter,
        rules: (Class, ClassPolicy),
        observers: BTreeMap<Voice, BTreeSet<KeyName>>,
    ) -> Self {
        let (voices, keys) = (observers.len(), count(charter.operator.len()));
        Self::new(charter, rules, observers, voices, Counting::TwoWays { keys })
    }

    /// Counts both ways. The figures are those of the people, unless the agents have won or are the only
    /// ones who approve.
    pub(super) fn tally_of_two_ways(&self, keys: u32, turnout: Turnout) -> Tally {
        let Turnout { operators, voters, agents } = turnout;
        let mut people = operators + voters;
        if mutant::is("vote-counted-twice") {
            people.approving += operators.approving;
        }
        let majority = if mutant::is("one-operator-decides-alone") {
            1
        } else if mutant::is("two-operators-are-a-majority") {
            2
        } else if mutant::is("operators-undercut-minimum") {
            keys / 2 + 1
        } else {
            self.majority_of(keys)
        };
        // In a local action a person may stand in for a lost agent. A minority of the people must not
        // stand in for all of them.
        let has_ground = agents.approving > 0 || majority <= self.need;
        let may_mix =
            self.class == Class::Local && has_ground || mutant::is("agents-and-people-add-up");
        let measuring = if may_mix && self.voices > 0 { agents + people } else { agents };
        let operators_need =
            if mutant::is("operators-not-needed") { 0 } else { self.policy.operators };

        let is_measured = measuring.approving >= self.need;
        let needs_agents = self.voices > 0 && mutant::is("operators-need-observers");
        let is_wanted = people.approving >= majority && !needs_agents;
        // This also ends a proposal that the agents could still win, or automation would outvote the people.
        let is_rejected = keys.saturating_sub(people.possible()) * 2 >= keys
            && !mutant::is("rejections-end-nothing");
        let is_out_of_reach = operators.possible() < operators_need
            || measuring.possible() < self.need && people.possible() < majority;
        let result = if is_rejected || is_out_of_reach {
            TallyResult::Lost
        } else if (is_measured || is_wanted) && operators.approving >= operators_need {
            TallyResult::Won
        } else {
            TallyResult::Pending
        };

        // The result is settled. The rest only chooses the way whose figures the tally reports.
        let shows_agents = !is_wanted
            && measuring.possible() >= self.need
            && (is_measured
                || people.approving == 0 && agents.approving > 0
                || may_mix && self.need.saturating_sub(agents.approving) <= majority);
        let (have, need, voices) = if shows_agents {
            (measuring.approving, self.need, self.voices)
        } else {
            (people.approving, majority, keys)
        };
        Tally { result, have, need, voices, operators_have: operators.approving, operators_need }
    }
}
