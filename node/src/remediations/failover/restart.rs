//! Restarts of a member of a group with one primary: none starts it without the data that it needs.

use std::time::Duration;

use quorate_member::primitive::operation::{Comparison, Examined, Found, Operations, Watch};
use quorate_member::primitive::{Action, Precondition, PrepareRefused, Witness};

use super::group::can_start;
use super::promote::Promote;

#[quorate_macros::async_impl]
impl Operations for Promote {
    async fn examine(
        &self,
        _action: &Action,
        _before: Option<&Witness>,
        _deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        let lack = can_start(&self.group).await.err();
        let conditions = lack.map(|why| Precondition::of("has-data", Err(why)));
        Ok(Examined::new(Witness::default(), conditions.into_iter().collect()))
    }

    /// Adds nothing to the verdicts on the process and on the cluster's readings.
    async fn compare(&self, _action: &Action, _before: &Witness, _watch: &mut Watch) -> Comparison {
        Found::Reached(String::new()).into()
    }
}
