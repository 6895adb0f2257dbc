//! The plan of an [`Action`]. [`quorate_attest::plan`] defines the text and its digests.

use quorate_attest::id::AdapterName;
pub use quorate_attest::plan::{Plan, PlanDiffers, plan};
pub(crate) use quorate_attest::plan::{ROLLBACK_PARAM, check, undo_of};
use quorate_member::primitive::Action;

/// Computes the plan of `action`.
#[must_use]
pub fn plan_of(adapter: &AdapterName, action: &Action) -> Plan {
    plan(adapter, action.kind, &action.target, &action.params)
}
