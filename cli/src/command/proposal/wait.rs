//! Follows a proposal, its decision and the outcome, with each stage on standard error.

use std::pin::pin;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_ops::evidence::loss::OutcomeLoss;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::guide::tally::is_undecided;
use quorate_ops::proposal::successor::Successor;
use quorate_ops::proposal::{abstentions, fetch, start_wait};
use quorate_ops::session::Session;
use quorate_proto::client::CallError;
use quorate_proto::pb::v1::watch_proposals_response::Event;
use quorate_proto::pb::v1::{
    ActionClass, Decision, DecisionRef, DecisionState, GetDecisionRequest, Proposal, ProposalState,
    View, WatchProposalsRequest,
};
use tokio::time::Instant;

use super::stage::{self, Stage, Ticker};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output;
use crate::output::time::now_ms;
use crate::view::{WithLosses, draw_losses, short};

/// The interval at which a decision is polled.
const LOOK: Duration = Duration::from_millis(300);
/// The time allowed for reading a proposal's obstacles, or why observers abstain.
const ASK_MAX: Duration = Duration::from_secs(2);
/// The time to wait for the cause of a failure, which the agent sends apart from its report.
const CAUSE_MAX: Duration = Duration::from_secs(3);

/// Waits until the proposal has ended and its decision, if it became one, has an outcome.
pub(in crate::command) async fn wait_for(
    session: &Session,
    id: &str,
    limit: Duration,
    env: &Env,
) -> CommandResult {
    let waited = async {
        let mut proposal = until_ended(session, id, env).await?;
        while proposal.state() == ProposalState::Superseded
            && let Some(successor) = Successor::of(session, &proposal.id).await?
        {
            env.printer.say(successor.describe());
            proposal = until_ended(session, &successor.id, env).await?;
        }
        match proposal.state() {
            ProposalState::Decided => {
                Box::pin(explain_start(session, &proposal, env)).await;
                let of =
                    DecisionRef { cluster: proposal.cluster, number: proposal.decision_number };
                until_outcome(session, of, View::Basic, env).await
            }
            // The target is already as wanted. A declaration ends so too if a dead member shows life.
            // A run ends so in favour of another, which may have other values or hosts.
            ProposalState::Superseded
                if proposal.class() != ActionClass::Irreversible
                    && proposal.kind != Kind::Run.as_str() =>
            {
                Ok(Exit::Ok)
            }
            ProposalState::Superseded
            | ProposalState::Rejected
            | ProposalState::Vetoed
            | ProposalState::Withdrawn
            | ProposalState::Expired
            | ProposalState::EpochEnded
            | ProposalState::Open
            | ProposalState::Approved
            | ProposalState::Unspecified => Ok(Exit::Negative),
        }
    };
    within(limit, waited, || shell::quorate("proposal show").argument(short(id)).into()).await
}

/// Waits until the decision has an outcome.
pub(in crate::command) async fn wait_for_outcome(
    session: &Session,
    of: DecisionRef,
    limit: Duration,
    env: &Env,
) -> CommandResult {
    let help = shell::quorate("decision show").argument(format!("{}/{}", of.cluster, of.number));
    within(limit, until_outcome(session, of, View::Full, env), || help.into()).await
}

async fn within(
    limit: Duration,
    waited: impl Future<Output = CommandResult>,
    help: impl FnOnce() -> String,
) -> CommandResult {
    let failure = tokio::select! {
        biased;
        done = waited => return done,
        () = output::closed() => output::wait_abandoned(),
        () = tokio::time::sleep(limit) => {
            let after = humantime::format_duration(limit);
            Failure::local(LocalReason::WaitTimedOut, format!("not finished after {after}"))
        }
    };
    Err(failure.help(help()))
}

/// Says whether the survivor of a decided declaration waits. The wait goes on without an answer.
async fn explain_start(session: &Session, decided: &Proposal, env: &Env) {
    if ![Kind::DeclareDead, Kind::RestoreBackup].iter().any(|it| it.as_str() == decided.kind) {
        return;
    }
    if let Ok((charter, (text, _))) =
        tokio::try_join!(session.charter(), fetch(session, &decided.id))
        && let Some(why) = start_wait::describe(&charter, &text)
    {
        env.printer.say(format!("  the survivor's start: {why}"));
    }
}

fn say(lines: Vec<String>, env: &Env) {
    lines.into_iter().for_each(|line| env.printer.say(line));
}

/// Prints the progress until the proposal has ended, and returns it.
async fn until_ended(session: &Session, id: &str, env: &Env) -> Result<Proposal, Failure> {
    let mut watch = session.client.watch(WatchProposalsRequest {
        id: id.to_owned(),
        view: View::Basic.into(),
        ..WatchProposalsRequest::default()
    });
    let mut ticker = Ticker::default();
    let stages = |proposal: &Proposal, abstaining: &[String]| {
        let mut stages = stage::of_proposal(proposal, &session.context.contexts, now_ms());
        stages.extend(abstaining.iter().cloned().map(Stage::line));
        stages
    };
    let mut newest: Option<Proposal> = None;
    let mut abstaining = Vec::new();
    loop {
        let mut next = pin!(watch.next());
        let event = loop {
            match tokio::time::timeout(Duration::from_secs(1), &mut next).await {
                // The proposal goes on while the coordinators are out of reach.
                Ok(Err(CallError::Unreachable { .. })) if newest.is_some() => {
                    say(ticker.add(Stage::unreachable(), Instant::now()), env);
                    break None;
                }
                Ok(event) => break event?.event,
                Err(_) => {
                    let Some(proposal) = &mut newest else { continue };
                    // Obstacles come and go without an event. The watch reports the proposal's end,
                    // and coordinators that do not answer.
                    if proposal.state() == ProposalState::Approved
                        && let Ok(Ok((_, current))) =
                            Box::pin(tokio::time::timeout(ASK_MAX, fetch(session, id))).await
                    {
                        if !is_undecided(&current) {
                            continue;
                        }
                        proposal.waiting_for = current.waiting_for;
                    }
                    let asked = tokio::time::timeout(ASK_MAX, abstentions(proposal, session));
                    if let Ok(Ok(lines)) = Box::pin(asked).await {
                        abstaining = lines;
                    }
                    for stage in stages(proposal, &abstaining) {
                        say(ticker.add(stage, Instant::now()), env);
                    }
                }
            }
        };
        let Some(Event::Proposal(proposal)) = event else { continue };
        say(ticker.advance(stages(&proposal, &abstaining), Instant::now()), env);
        if !is_undecided(&proposal) {
            return Ok(proposal);
        }
        newest = Some(proposal);
    }
}

/// Prints the progress until the action has an outcome: exit code 0 if it was effective, else 3.
async fn until_outcome(
    session: &Session,
    mut of: DecisionRef,
    view: View,
    env: &Env,
) -> CommandResult {
    let mut ticker = Ticker::default();
    let mut ended: Option<Instant> = None;
    let mut was_answered = false;
    loop {
        let request = GetDecisionRequest {
            decision: Some(of.clone()),
            consistency: session.consistency,
            view: view.into(),
        };
        let response = match session.client.get_decision(request).await {
            // The action goes on while the coordinators elect a leader.
            Err(CallError::Unreachable { .. } | CallError::OutcomeUnknown { .. })
                if was_answered =>
            {
                say(ticker.add(Stage::unreachable(), Instant::now()), env);
                tokio::time::sleep(LOOK).await;
                continue;
            }
            answer => answer?,
        };
        was_answered = true;
        let decision = response.decision.clone().unwrap_or_default();
        say(ticker.advance(stage::of_decision(&decision, now_ms()), Instant::now()), env);
        // A re-issue or the rollback goes on under the next number.
        if decision.continued_by > 0 {
            of.number = decision.continued_by;
            continue;
        }
        if let Some(exit) = exit_of(&decision) {
            let has_failed =
                |one: &quorate_proto::pb::v1::Execution| one.terminal && exit != Exit::Ok;
            let lacks_cause =
                decision.cause.is_empty() && decision.executions.iter().any(has_failed);
            if !lacks_cause || ended.get_or_insert_with(Instant::now).elapsed() >= CAUSE_MAX {
                let losses = OutcomeLoss::fetch(session, &decision, true).await;
                // An outer command reports a success in its own words.
                if env.printer.is_nested() && exit == Exit::Ok {
                    let mut paper = env.printer.aside();
                    draw_losses(&mut paper, &losses);
                    env.printer.explain_page(paper);
                } else {
                    env.printer.print(&WithLosses { result: response, losses })?;
                }
                return Ok(exit);
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns the exit code of a decision that has ended.
fn exit_of(decision: &Decision) -> Option<Exit> {
    match decision.state() {
        DecisionState::Effective => Some(Exit::Ok),
        DecisionState::Ineffective
        | DecisionState::Harmful
        | DecisionState::Abandoned
        | DecisionState::Voided
        | DecisionState::None => Some(Exit::Negative),
        DecisionState::Decided
        | DecisionState::Certified
        | DecisionState::Executing
        | DecisionState::Inconclusive
        | DecisionState::Continued
        | DecisionState::Unspecified => None,
    }
}
