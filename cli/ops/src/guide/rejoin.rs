//! One operator's rejoin of a member whose disk is damaged, emptied or behind.

use quorate_attest::declaration::{CONTENTS, REPLACEABLE};
use quorate_attest::id::ClusterId;
use quorate_attest::preflight::{AcceptedLoss, CheckResult, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::replaceable;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1 as pb;
use quorate_proto::planner::Agenda;

use super::confirm::{Danger, Question};
use super::console::Console;
use super::intent::Intent;
use super::propose::propose_after;
use super::submission::Submission;
use crate::advice::read;
use crate::failure::Failure;
use crate::failure::exit::CommandResult;

/// Proposes, approves and follows the rejoin of `target`. Nothing is opened if its agent's dry run fails.
pub async fn rejoin(
    (cluster, target): (&ClusterId, String),
    (reason, params): (&str, &[String]),
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let mut intent = Intent::new(Kind::Readmit, target.clone(), cluster, reason);
    intent.rejoin.join = true;
    intent.params.extend(params.iter().cloned().chain([format!("{CONTENTS}={REPLACEABLE}")]));
    intent.accept_loss = Some(AcceptedLoss::UpTo(Loss::NONE));
    let review = |proposal: &Proposal, preflights: &[pb::Preflight]| {
        check(proposal, preflights)?;
        let found = preflights.iter().flat_map(|preflight| {
            let checks = preflight.checks.iter().filter(|it| it.name == replaceable::CHECK);
            checks.map(|check| &check.fact).chain(&preflight.warnings).cloned()
        });
        let act = format!("give {} a new copy of the data", proposal.target);
        let question = Question::new(Danger::Cluster, cluster, act, found.collect());
        question.settle(&submit.confirm, None, console).map(|_| None)
    };
    let ended = propose_after(Some(&review), intent, submit, console).await;
    if ended.as_ref().is_err_and(is_irreplaceable)
        && Box::pin(is_declared_dead(cluster, &target, console)).await.unwrap_or(false)
    {
        let message = format!("{target} was declared dead, so its return needs a vote");
        let guided = shell::quorate("declare-dead").argument(cluster);
        return Err(Failure::known(ErrorCode::RuleRefused, message)
            .with("rule", "preflight")
            .help(format!("run `{guided}`")));
    }
    ended.map_err(with_other_way)
}

/// Returns whether a declaration keeps `target` out. Its survivor alone is no quorum of the charter's members,
/// so the agent's reason may be an outage that has ended.
async fn is_declared_dead(
    cluster: &ClusterId,
    target: &str,
    console: &dyn Console,
) -> Result<bool, Failure> {
    let session = console.session()?;
    let charter = session.charter().await?;
    let agenda = Agenda::of(&read::state(&session, &charter, cluster).await?);
    Ok(agenda.serves && agenda.dead.iter().any(|it| format!("member:{it}") == target))
}

/// Refuses a rejoin that could only wait, because its agent is silent or a precondition fails.
fn check(proposal: &Proposal, preflights: &[pb::Preflight]) -> Result<(), Failure> {
    let refused = |why: &str| {
        let message = format!("cannot rejoin {}: {why}", proposal.target);
        Failure::known(ErrorCode::RuleRefused, message).with("rule", "preflight")
    };
    if preflights.is_empty() {
        return Err(refused("its agent does not answer").help("follow `quorate status`"));
    }
    let checks = preflights.iter().flat_map(|preflight| &preflight.checks);
    let failed = checks.filter(|check| check.result == CheckResult::Failed.as_str());
    match failed.min_by_key(|check| check.name != replaceable::CHECK) {
        None => Ok(()),
        Some(check) if check.name == replaceable::CHECK => {
            Err(refused(&check.fact).with("check", &check.name))
        }
        Some(check) => Err(refused(&check.fact)
            .with("check", &check.name)
            .help("remove that cause, and repeat this command")),
    }
}

/// Returns whether the agent has found that one operator may not replace the member's data.
fn is_irreplaceable(failure: &Failure) -> bool {
    failure.metadata.get("check").is_some_and(|check| check == replaceable::CHECK)
}

/// Names the vote of people, if the rejoin would give data up.
fn with_other_way(failure: Failure) -> Failure {
    if !failure.metadata.contains_key("loss") && !is_irreplaceable(&failure) {
        return failure;
    }
    let vote = shell::quorate("proposal create rejoin").argument("member:NAME");
    failure.help(format!(
        "follow `quorate status`. To give its data up all the same, most operators approve `{}`",
        vote.option("--reason", "WHY")
    ))
}
