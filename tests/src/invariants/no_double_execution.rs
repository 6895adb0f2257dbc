//! **no-double-execution**: a decision takes effect at most once, despite any crash. The script of a `run`
//! is not even started again.

use std::collections::BTreeSet;

use super::text::Part;
use super::{Event, Guarantee};

/// The proposal is the key: it is equal for every re-issue of one action.
#[derive(Debug, Default)]
pub(super) struct NoDoubleExecution {
    /// The agents and proposals that had an effect, or whose script was started.
    done: BTreeSet<(String, String)>,
    runs: BTreeSet<String>,
}

impl Guarantee for NoDoubleExecution {
    fn name(&self) -> &'static str {
        "no-double-execution"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        let action = match event {
            Event::Leaf(leaf) => {
                let run = leaf.part("proposal").filter(|it| it.word("kind") == "run");
                self.runs.extend(run.map(Part::digest));
                return Ok(());
            }
            Event::Started(action) if self.runs.contains(&action.proposal) => action,
            Event::Effect(action) if !self.runs.contains(&action.proposal) => action,
            _ => return Ok(()),
        };
        if self.done.insert((action.agent.clone(), action.proposal.clone())) {
            return Ok(());
        }
        Err(format!("{} carried out decision {} again", action.agent, action.number))
    }
}
