//! **no-double-execution**: a decision takes effect at most once, despite any crash.

use std::collections::BTreeSet;

use super::{Event, Guarantee};

#[derive(Debug, Default)]
pub(super) struct NoDoubleExecution(BTreeSet<(String, String)>);

impl Guarantee for NoDoubleExecution {
    fn name(&self) -> &'static str {
        "no-double-execution"
    }

    fn see(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::Effect(action) = event else { return Ok(()) };
        // The proposal is the key: it is equal for every re-issue of one action.
        if self.0.insert((action.agent.clone(), action.proposal.clone())) {
            return Ok(());
        }
        Err(format!("{} carried out decision {} again", action.agent, action.number))
    }
}
