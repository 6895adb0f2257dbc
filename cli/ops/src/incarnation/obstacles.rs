//! Names the rules and budgets that would hold a plan's declaration up, and adds their overrides.

use quorate_attest::id::{RuleName, Sentence};
use quorate_attest::mutant;
use quorate_core::Rejection;

use super::forecast::Forecast;
use super::host::refused;
use super::report::Obstacle;
use crate::clock;
use crate::failure::Failure;
use crate::files::AGENT_CONFIG;
use crate::proposal::bundle::Bundle;
use crate::proposal::overrides::INTERVAL;

/// The rules that a plan overrides, each with the reason that the operators sign. Any other rule is
/// only named.
const REASONS: &[(&str, &str)] = &[
    ("budget", "the recovery cannot wait for the budget or its cooldown"),
    ("gap", "the recovery cannot wait for the gap between decisions"),
    ("retry-cap", "the recovery needs one more attempt"),
    ("pause", "the recovery goes ahead although operators have paused the cluster"),
    (
        "once-open",
        "every dead member's host knows that the gates fail closed, or stays off until the cluster serves and is then erased",
    ),
    (
        "survivor-known",
        "no older agent is known to have seen the survivor join, so the dead members' hosts stay off until the cluster serves and are then erased",
    ),
];

/// Finds what would block `bundle`, and adds the overrides that lift it.
///
/// # Errors
/// The coordinators would not open the declaration.
pub(super) fn lift(bundle: &mut Bundle, forecast: &Forecast) -> Result<Vec<Obstacle>, Failure> {
    let proposal = bundle.proposal().clone();
    let (cluster, charter) = (&proposal.cluster, forecast.ledger().charter());
    let blockers = forecast.blockers(&proposal, charter.decision_wait(cluster)).map_err(|why| {
        refused(format!("the declaration for {cluster} would be refused: {why}")).help(
            "correct the options, or plan with --no-declaration and then follow `quorate status`",
        )
    })?;
    let survivor = bundle.review(charter)?.survivor;
    let mut obstacles: Vec<Obstacle> = Vec::new();
    for blocker in blockers.iter().filter(|it| !ends_by_itself(it)) {
        let rule = rule_of(blocker);
        let reason = REASONS.iter().find(|(name, _)| *name == rule).map(|(_, reason)| *reason);
        let lifted = reason
            .filter(|_| !mutant::is("plan-omits-overrides"))
            .and_then(|reason| rule.parse::<RuleName>().ok().zip(reason.parse::<Sentence>().ok()));
        if let Some((name, reason)) = &lifted
            && obstacles.iter().all(|known| known.rule != rule)
        {
            bundle.add_override(name, reason, clock::now()?);
        }
        let remedy = match lifted {
            Some(_) if charter.recovery_wait(cluster) < INTERVAL => {
                "this plan overrides it".to_owned()
            }
            Some(_) => "this plan overrides it, but the charter's waits may outlast an override; \
                        `quorate proposal show` then prints the next step"
                .to_owned(),
            None if rule == "watched" => format!(
                "before the plan is applied, run `quorate system arm --config {AGENT_CONFIG} \
                 --no-restart` as root on the host of {survivor}, unless that host is armed already"
            ),
            None => "it is not overridden; after `recover verify`, `quorate proposal show` prints \
                     the next step"
                .to_owned(),
        };
        obstacles.push(Obstacle {
            cluster: cluster.to_string(),
            rule,
            cause: blocker.to_string(),
            remedy,
        });
    }
    Ok(obstacles)
}

/// Returns the name under which `blocker` would be overridden.
pub(super) fn rule_of(blocker: &Rejection) -> String {
    if matches!(blocker, Rejection::BudgetExhausted { .. } | Rejection::Cooldown { .. }) {
        "budget".to_owned()
    } else if matches!(blocker, Rejection::BreakerOpen { .. }) {
        "retry-cap".to_owned()
    } else {
        blocker.rule().map_or_else(|| blocker.reason().to_owned(), ToString::to_string)
    }
}

/// Returns whether `blocker` only waits for the plan's votes, or for what the survivor's agent sends in
/// the new incarnation. A former host without an attestation is refused at the opening.
fn ends_by_itself(blocker: &Rejection) -> bool {
    blocker.is_pending_preflight()
        || matches!(rule_of(blocker).as_str(), "partition-not-death" | "former-hosts")
}
