//! Part of **authority**: outside the slot, an agent applies only a ban or a halt that is in force.

use std::collections::{BTreeMap, BTreeSet};

use super::Action;
use super::consent::{party_faults, party_of_member};
use super::single_effect::ASKED_WITHIN_MS;
use super::text::{Leaf, Part};

/// The bans and halts of the log and the decisions that lift them, by proposal.
#[derive(Debug, Default)]
pub(super) struct Restrictions {
    /// The kind and the target of each.
    decided: BTreeMap<String, (String, String)>,
    /// The bans that a report has put in force.
    effective: BTreeSet<String>,
    /// The agents that have imposed each halt, by their labels. No other agent may impose it again.
    halted: BTreeMap<String, BTreeSet<String>>,
    charter: Part,
    /// The agents that have reported harm, by their labels, which are also their members' names.
    harmed: BTreeMap<String, BTreeSet<String>>,
    /// The log time at which one was lifted, or found harmful by enough executors.
    ended: BTreeMap<String, u64>,
}

impl Restrictions {
    pub(super) fn note(&mut self, leaf: &Leaf) {
        if let Some(proposal) = leaf.part("proposal").filter(|_| leaf.kind() == "decision") {
            let what = (proposal.word("kind").to_owned(), proposal.word("target").to_owned());
            self.decided.insert(proposal.digest(), what);
        }
        if let Some(charter) = leaf.part("charter") {
            self.charter = charter.clone();
        }
        let Some(report) = leaf.part("report") else { return };
        let id = report.word("proposal");
        let Some((kind, target)) = self.decided.get(id) else { return };
        let time = leaf.number("time");
        let is_applied = matches!(report.word("answer"), "applied" | "already-applied");
        let agent = leaf.word("agent").rsplit('/').next().map(str::to_owned);
        match (kind.as_str(), report.word("effect")) {
            ("halt", "effective") => self.halted.entry(id.to_owned()).or_default().extend(agent),
            ("halt", "harmful") => drop(self.ended.insert(id.to_owned(), time)),
            ("resume", "effective") => {
                for halt in self.halted.keys() {
                    self.ended.entry(halt.clone()).or_insert(time);
                }
            }
            ("ban-peer", "effective") => drop(self.effective.insert(id.to_owned())),
            ("ban-peer", "ineffective") if is_applied => {
                self.effective.insert(id.to_owned());
            }
            ("ban-peer", "harmful") => {
                let (charter, agents) =
                    (&self.charter, self.harmed.entry(id.to_owned()).or_default());
                agents.extend(agent);
                let parties: BTreeSet<_> =
                    agents.iter().filter_map(|agent| party_of_member(charter, agent)).collect();
                if !charter.has_parties() || parties.len() > party_faults(charter) {
                    self.ended.insert(id.to_owned(), time);
                }
            }
            ("unban-peer", "effective") => {
                for ban in self.effective.iter().filter(|ban| self.decided[*ban].1 == *target) {
                    self.ended.entry(ban.clone()).or_insert(time);
                }
            }
            _ => {}
        }
    }

    pub(super) fn check(
        &self,
        Action { agent, number, proposal, at_ms, .. }: &Action,
    ) -> Result<(), String> {
        let has_halted = self.halted.get(proposal).is_some_and(|agents| agents.contains(agent));
        if !self.effective.contains(proposal) && !has_halted {
            return Err(format!("{agent} applies {number}, which is no ban in force or own halt"));
        }
        if self.ended.get(proposal).is_some_and(|ended| ended + ASKED_WITHIN_MS < *at_ms) {
            return Err(format!("{agent} applies {number}, which was lifted or rolled back"));
        }
        if self.harmed.get(proposal).is_some_and(|agents| agents.contains(agent)) {
            return Err(format!("{agent} applies ban {number}, which it has found harmful"));
        }
        Ok(())
    }
}
