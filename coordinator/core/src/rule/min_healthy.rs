//! `min-healthy`: no action takes a healthy member out below the charter's floor (*floor*).

use crate::ledger::parse_min_healthy;
use crate::rule::floor::{self, CapacityCost};
use crate::rule::{Context, Denial};
use quorate_attest::mutant;

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let Some(word) = context.word("min-healthy") else { return Ok(()) };
    let Some(floor) = floor::of(context) else { return Ok(()) };
    if floor.takes == CapacityCost::Nothing {
        return Ok(());
    }
    let roster = context.roster().len();
    let Some(least) = parse_min_healthy(word, roster) else {
        return Err(Denial::because("unreadable", word));
    };
    if floor.left() >= least || mutant::is("min-healthy-not-asked") {
        return Ok(());
    }
    let refused = Denial::because("target", &floor.target)
        .and("healthy_after", floor.left())
        .and("min_healthy", least)
        .and("roster", roster);
    Err(floor.naming_idle(refused))
}
