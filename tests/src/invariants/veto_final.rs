//! **veto-final**: a vetoed, withdrawn, rejected or expired proposal never becomes a decision.

use std::collections::{BTreeMap, BTreeSet};

use super::{Event, Guarantee};
use crate::history::Act;

#[derive(Debug, Default)]
pub(super) struct VetoFinal {
    /// The end of each proposal.
    ended: BTreeMap<String, String>,
    /// Decisions that only went on with an earlier one.
    continuations: BTreeSet<String>,
}

impl Guarantee for VetoFinal {
    fn name(&self) -> &'static str {
        "veto-final"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        match event {
            Event::Leaf(leaf) if leaf.kind() == "void" => {
                // After a refused continuation the earlier decision runs on, so its proposal has not ended.
                let refused = leaf.word("detail").strip_prefix("refused ");
                if refused.is_some_and(|number| self.continuations.contains(number)) {
                    return Ok(());
                }
                let id = leaf.proposal().unwrap_or_default();
                self.ended.insert(id, leaf.word("cause").to_owned());
                Ok(())
            }
            Event::Leaf(leaf) if leaf.kind() == "decision" => {
                let proposal = leaf.part("proposal").ok_or("a decision without a proposal")?;
                let number = leaf.number("number");
                if let Some(cause) = self.ended.get(&proposal.digest()) {
                    return Err(format!("decision {number} is of a proposal that was {cause}"));
                }
                let continues = leaf.number("continues") != 0;
                if continues {
                    self.continuations.insert(number.to_string());
                }
                if !continues && leaf.number("time") >= proposal.number("expires") {
                    return Err(format!("decision {number} is of an expired proposal"));
                }
                Ok(())
            }
            Event::Acknowledged(Act::Veto(id)) => {
                self.ended.entry(id.to_string()).or_insert_with(|| "vetoed".to_owned());
                Ok(())
            }
            Event::Started(action) => match self.ended.get(&action.proposal) {
                Some(cause) => Err(format!("{} starts what was {cause}", action.agent)),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }
}
