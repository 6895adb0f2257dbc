//! Drafts and reviews of charter amendments.
//!
//! Start from [`next`], edit the fields or [`set`] named settings, and call [`finish`]. Show a
//! [`Review`] before the draft is signed.

mod catalog;
pub(crate) mod fleet;
mod keys;
mod parties;
mod review;
mod risk;
pub(crate) mod rules;
mod settings;
mod watched;

use quorate_attest::charter::Charter;
use quorate_attest::quorum::coordinator_threshold;
use quorate_attest::text::Statement;

pub use fleet::scale_global_budget;
pub use keys::rotate_key;
pub use parties::describe_parties;
pub use review::{Change, Review};
pub use risk::failing_over;
pub(crate) use risk::{RiskKind, guarded, risks};
pub(crate) use risk::{min_healthy, operators_to_declare, pinned_playbooks, storm_percent};
pub use settings::{Setting, set, settings};
pub(crate) use watched::ungated_former_hosts;

use crate::failure::{Failure, chain};

/// Returns the same charter for the next epoch, without the lines that applied only to its own amendment.
///
/// # Errors
/// The epoch is the highest possible one.
pub fn next(charter: &Charter) -> Result<Charter, Failure> {
    let epoch = charter.epoch.next();
    let epoch =
        epoch.ok_or_else(|| Failure::usage("the charter has the highest possible epoch"))?;
    let mut next = Charter { epoch, previous: Some(charter.id()), ..charter.clone() };
    next.drop_settlement();
    next.set_upgrade_without(&[]);
    Ok(next)
}

/// Returns an edited draft in canonical order, with the cosignature threshold that its
/// coordinators need.
pub fn finish(draft: &Charter) -> Result<Charter, Failure> {
    let threshold = coordinator_threshold(draft.coordinators(), draft.faults.min(u32::MAX / 2));
    validated(&Charter { threshold, ..draft.clone() }.text())
}

fn validated(text: &str) -> Result<Charter, Failure> {
    let invalid = |why: String| Failure::usage(format!("invalid charter: {why}"));
    let charter = Charter::parse(text).map_err(|error| invalid(chain(&error)))?;
    quorate_core::check_numbers(&charter).map_err(|error| invalid(error.to_string()))?;
    Ok(charter)
}
