//! `--wait`: follows a proposal, its decision and the outcome, with progress on standard error.

use std::pin::pin;
use std::time::Duration;

use quorate_attest::shell;
use quorate_attest::terminal::escape;
use quorate_ops::evidence::loss::OutcomeLoss;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::proposal::successor::Successor;
use quorate_ops::session::Session;
use quorate_proto::client::CallError;
use quorate_proto::pb::v1::watch_proposals_response::Event;
use quorate_proto::pb::v1::{
    ActionClass, Decision, DecisionRef, DecisionState, GetDecisionRequest, Proposal, ProposalState,
    View, WatchProposalsRequest,
};
use tokio::time::Instant;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output;
use crate::output::time::{now_ms, span};
use crate::view::{WithLosses, decision_outcome, ms, progress, short, word};

/// The interval at which a decision is polled.
const LOOK: Duration = Duration::from_millis(300);
/// A line that differs only in its numbers, such as the time left, is printed this often.
const REPEAT_AFTER: Duration = Duration::from_secs(10);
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
                let of =
                    DecisionRef { cluster: proposal.cluster, number: proposal.decision_number };
                until_outcome(session, of, View::Basic, env).await
            }
            // The target is already as wanted. A declaration ends so too if a dead member shows life.
            ProposalState::Superseded if proposal.class() != ActionClass::Irreversible => {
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

/// The progress that was printed last.
#[derive(Default)]
struct Ticker(Option<(String, Instant)>);

impl Ticker {
    /// Prints `stage` and `wait` if either has changed, or to update the time left in `wait`.
    fn show(&mut self, env: &Env, stage: &str, wait: &str) {
        let is_time = |word: &&str| word.contains(|letter: char| letter.is_ascii_digit());
        let key: String = wait.split(' ').filter(|word| !is_time(word)).chain([stage]).collect();
        let is_recent =
            |(last, at): &(String, Instant)| *last == key && at.elapsed() < REPEAT_AFTER;
        if !self.0.as_ref().is_some_and(is_recent) {
            env.printer.say_lines(format!("{stage}  {wait}").trim_end());
            self.0 = Some((key, Instant::now()));
        }
    }
}

/// Prints the progress until the proposal has ended, and returns it.
async fn until_ended(session: &Session, id: &str, env: &Env) -> Result<Proposal, Failure> {
    let mut watch = session.client.watch(WatchProposalsRequest {
        id: id.to_owned(),
        view: View::Basic.into(),
        ..WatchProposalsRequest::default()
    });
    let mut ticker = Ticker::default();
    let mut show = |proposal: &Proposal| {
        ticker.show(env, &proposal_stage(proposal), &proposal_wait(proposal, now_ms()));
    };
    let mut newest: Option<Proposal> = None;
    loop {
        let mut next = pin!(watch.next());
        let event = loop {
            match tokio::time::timeout(Duration::from_secs(1), &mut next).await {
                // The proposal goes on while the coordinators are out of reach.
                Ok(Err(CallError::Unreachable { .. })) if newest.is_some() => {
                    env.printer.say("waiting: the coordinators do not answer");
                    break None;
                }
                Ok(event) => break event?.event,
                Err(_) => newest.iter().for_each(&mut show),
            }
        };
        let Some(Event::Proposal(proposal)) = event else { continue };
        show(&proposal);
        if !is_undecided(&proposal) {
            return Ok(proposal);
        }
        newest = Some(proposal);
    }
}

fn is_undecided(proposal: &Proposal) -> bool {
    use ProposalState::{Approved, Open, Unspecified};
    matches!(proposal.state(), Open | Approved | Unspecified)
}

/// Returns for example `votes 2/3 (of 4)  proposal 9f3c41…  approved`.
fn proposal_stage(proposal: &Proposal) -> String {
    let votes = proposal.tally.as_ref().map(|tally| format!("votes {}  ", progress(tally)));
    let state = word!(ProposalState, proposal.state, "PROPOSAL_STATE_");
    format!("{}proposal {}  {state}", votes.unwrap_or_default(), short(&proposal.id))
}

/// Returns the current waits with their causes and the time left, or the proposal's end.
fn proposal_wait(proposal: &Proposal, now: u64) -> String {
    if !proposal.token.is_empty() {
        return format!("→ decision {}, token {}", proposal.decision_number, proposal.token);
    }
    if !is_undecided(proposal) {
        return escape(&proposal.end_detail).into_owned();
    }
    let left = |time| ms(time).map(|time| span(time.saturating_sub(now)));
    let mut line = left(proposal.expires.as_ref())
        .map_or_else(String::new, |left| format!("expires in {left}"));
    if proposal.state() == ProposalState::Open {
        line += "\n  waiting: more votes";
    }
    for refusal in &proposal.waiting_for {
        line += &format!("\n  waiting: {}", escape(&crate::view::proposal::obstacle(refusal)));
        match left(refusal.next_allowed.as_ref()) {
            Some(left) => line += &format!(", {left} left"),
            None if refusal.command.is_empty() => {}
            None => line += &format!("\n    {}", escape(&refusal.command)),
        }
    }
    line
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
        let name = format!("decision {}/{}", of.cluster, of.number);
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
                ticker.show(env, &name, "waiting: the coordinators do not answer");
                tokio::time::sleep(LOOK).await;
                continue;
            }
            answer => answer?,
        };
        was_answered = true;
        let decision = response.decision.clone().unwrap_or_default();
        let stage = format!("{name}  {}", decision_outcome(&decision));
        ticker.show(env, &stage, &decision_wait(&decision, now_ms()));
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
                env.printer.print(&WithLosses { result: response, losses })?;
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

/// Returns the current wait of a decision with the time left, or the cause of its outcome.
fn decision_wait(decision: &Decision, now: u64) -> String {
    let cause = escape(&decision.cause).into_owned();
    let left = |time| ms(time).and_then(|time| time.checked_sub(now)).map(span);
    let state = decision.state();
    if state == DecisionState::Decided {
        return "waiting: the coordinators' cosignatures".to_owned();
    }
    if state != DecisionState::Certified {
        return cause;
    }
    if let Some(left) = left(decision.not_before.as_ref()) {
        return format!("waiting: until no gate can act on older state, {left} left");
    }
    let why = if cause.is_empty() { "the executor's claim".to_owned() } else { cause };
    match left(decision.expires.as_ref()) {
        Some(left) => format!("waiting: {why}, {left} left to start"),
        None => format!("waiting: {why}"),
    }
}
