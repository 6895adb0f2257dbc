//! **acknowledged-never-lost**: an acknowledged write is never lost.
//!
//! A write to a proposal that is still open has no leaf, so its caller looks it up in the final state.

use std::collections::{BTreeMap, BTreeSet};

use super::text::Leaf;
use super::{Event, Guarantee};
use crate::history::Act;

#[derive(Debug, Default)]
pub(super) struct AcknowledgedNeverLost {
    decisions: BTreeMap<String, Leaf>,
    outcomes: BTreeSet<u64>,
    told: Vec<(u64, u64, String)>,
    reported: BTreeSet<u64>,
}

impl Guarantee for AcknowledgedNeverLost {
    fn name(&self) -> &'static str {
        "acknowledged-never-lost"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Leaf(leaf) if leaf.kind() == "decision" => {
                let id = leaf.proposal().unwrap_or_default();
                self.decisions.entry(id).or_insert_with(|| (*leaf).clone());
            }
            Event::Leaf(leaf) if leaf.kind() == "outcome" => {
                self.outcomes.insert(leaf.number("number"));
            }
            Event::Acknowledged(Act::Decide { proposal, number, leaf }) => {
                self.told.push((*number, *leaf, proposal.to_string()));
            }
            Event::Acknowledged(Act::Outcome { number }) => {
                self.reported.insert(*number);
            }
            Event::States(_) => return self.end(),
            _ => {}
        }
        Ok(())
    }
}

impl AcknowledgedNeverLost {
    fn end(&self) -> Result<(), String> {
        for (number, index, proposal) in &self.told {
            let found = self.decisions.get(proposal);
            if found.is_none_or(|leaf| (leaf.index, leaf.number("number")) != (*index, *number)) {
                return Err(format!("decision {number} at leaf {index} is not there"));
            }
        }
        match self.reported.difference(&self.outcomes).next() {
            Some(number) => Err(format!("the outcome of decision {number} is not there")),
            None => Ok(()),
        }
    }
}
