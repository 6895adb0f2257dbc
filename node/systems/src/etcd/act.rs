//! Parses the parameters of an etcd declaration.

use std::collections::BTreeMap;

use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_member::primitive::alone::{RESTORE, restores};
use quorate_member::primitive::{Action, PrepareRefused};

/// The method that starts the survivor on its own data.
const METHOD: &str = "force-new-cluster";
/// The parameter for the least distance by which the revision is raised.
pub(super) const BUMP: &str = "bump-revision";
pub(super) const BUMP_MAX: i64 = 1_000_000_000_000_000;

pub(super) fn check_declaration(action: &Action) -> Result<(), PrepareRefused> {
    let method = action.required("method")?;
    if ![METHOD, RESTORE].contains(&method) {
        let why = format!("{method} is not an etcd method; use {METHOD} or {RESTORE}");
        return Err(action.refuse_param("method", why));
    } else if method == METHOD && action.param("backup").is_some() {
        return Err(action.refuse_param("backup", "it needs the method restore"));
    }
    heights(action).and(least_raise(action)).map(drop)
}

/// Reads `param height <member> <revision>`: the newest revision that each member's agent has witnessed.
pub(super) fn heights(action: &Action) -> Result<BTreeMap<String, i64>, PrepareRefused> {
    let mut heights = BTreeMap::new();
    for param in action.lines("height") {
        let height = param.extra.as_ref().and_then(|word| word.as_str().parse().ok());
        let height = height.ok_or_else(|| action.refuse_param("height", "it is not a revision"))?;
        heights.insert(param.value.to_string(), height);
    }
    Ok(heights)
}

/// Returns the least distance by which a declaration raises the revision; `None` if it gives nothing up.
pub(super) fn least_raise(action: &Action) -> Result<Option<i64>, PrepareRefused> {
    let advice = format!("give a number from 1 to {BUMP_MAX}");
    let bump = action.param(BUMP).map(|_| action.number(BUMP, 1..=BUMP_MAX, &advice));
    // With no loss accepted, the survivor starts only if it holds every revision that a client has seen.
    let may_lose =
        restores(action) || AcceptedLoss::among(&action.params) != AcceptedLoss::UpTo(Loss::NONE);
    Ok(bump.transpose()?.or(may_lose.then_some(1)))
}
