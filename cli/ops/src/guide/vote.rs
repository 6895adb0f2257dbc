//! An operator's vote: the cost, the confirmation, the signature and its submission.

use quorate_attest::id::Sentence;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Veto, Vote, VoteChoice};
use quorate_node::voter::vote::GuardError;
use quorate_proto::client::request_id;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::{last, short};
use quorate_proto::pb::v1::{self as pb, OpenProposalResponse, ProposalState, SubmitVoteRequest};

use super::after_resume::start_if_cold;
use super::confirm::{Danger, Question, confirm_ungated, danger_of, warn_of_attestations};
use super::console::{Console, Output};
use super::preflight::{Review, before_vote, show, show_cost, with_cost};
use super::submission::Submission;
use super::tally::{is_undecided, next_votes};
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::proposal::{check_time_to_live, fetch, former, resolve, successor};
use crate::session::Session;
use crate::signing::Signer;

/// Returns the earlier verdict, if the guard refused because of one.
fn signed_before(error: &GuardError) -> Option<VoteChoice> {
    let GuardError::SignedOtherwise { before, .. } = error else { return None };
    Vote::parse(before).ok().map(|vote| vote.verdict)
}

/// Signs through the key's guard, which records the vote durably first and never allows the
/// opposite verdict. A proposal that coordinators would refuse is not signed.
pub fn signed(
    signer: &Signer,
    proposal: &Proposal,
    verdict: VoteChoice,
    console: &dyn Console,
) -> Result<Signed<Vote>, Failure> {
    check_time_to_live(proposal).map_err(|mut failure| {
        failure.message = format!("coordinators would refuse this proposal: {}", failure.message);
        failure.help("ask its proposer to create a new one with `quorate proposal create`")
    })?;
    let guard = console.guard(signer)?;
    guard.sign_vote_on(signer.inner(), proposal, verdict).map_err(|error| {
        match signed_before(&error) {
            Some(before) => Failure::local(
                LocalReason::WouldEquivocate,
                format!(
                    "this key has already signed {} on {}; it never signs a second verdict",
                    before.to_string().to_uppercase(),
                    proposal.id()
                ),
            ),
            None => error.into(),
        }
    })
}

/// Votes on the proposal `id`. With `stays_off`, the operator has attested what it says of hosts.
pub async fn cast(
    id: &str,
    verdict: VoteChoice,
    stays_off: bool,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    cast_after(None, id, verdict, stays_off, submit, console).await
}

async fn cast_after(
    review: Option<Review<'_>>,
    id: &str,
    verdict: VoteChoice,
    stays_off: bool,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let session = console.session()?;
    let signer = Signer::of(submit.key.as_deref(), &session.context)?;
    let id = resolve(&session, id).await?;
    let id =
        successor::to_vote_on(&session, id, signer.vkey(), |it| console.explain(&it.describe()))
            .await?;
    let (statement, shown) = fetch(&session, &id).await?;
    if verdict == VoteChoice::Approve {
        let has_ended = shown.leaf_index.is_some();
        let preflights = before_vote(&session, &statement, shown, console).await?;
        if !has_ended {
            submit.limits.check_open(&statement, &preflights)?;
        }
        if let Some(review) = review {
            review(&statement, &preflights)?;
        } else {
            show(&preflights, console);
            let cost = if has_ended { None } else { show_cost(&statement, &preflights, console) };
            confirm(&statement, stays_off, submit, console)
                .map_err(|refusal| with_cost(refusal, cost.as_ref()))?;
        }
        confirm_ungated(&statement, console)?;
    }
    let exit =
        send(&session, &signed(&signer, &statement, verdict, console)?, submit, console).await?;
    let resumes = statement.kind == Kind::Resume && verdict == VoteChoice::Approve;
    if resumes && exit == Exit::Ok && !submit.dry_run {
        return Box::pin(start_if_cold(&session, &statement, submit, console)).await;
    }
    Ok(exit)
}

/// Submits a signed vote, and follows the proposal if that is asked for.
pub async fn send(
    session: &Session,
    note: &Signed<Vote>,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let request = SubmitVoteRequest {
        note: note.to_bytes(),
        validate_only: submit.dry_run,
        request_id: submit.request_id(),
        expect: Some(submit.expectations()),
        ..SubmitVoteRequest::default()
    };
    let response = session.client.submit_vote(request).await?;
    console.print(Output::Voted(&response))?;
    match submit.wait {
        Some(limit) => console.follow(session, &response.proposal_id, limit).await,
        None => Ok(Exit::Ok),
    }
}

/// Asks for confirmation before approving an irreversible action. Other votes need none.
fn confirm(
    statement: &Proposal,
    stays_off: bool,
    submit: &Submission,
    console: &dyn Console,
) -> Result<(), Failure> {
    let danger = danger_of(statement.kind.class());
    if danger < Danger::Irreversible || submit.dry_run {
        return Ok(());
    }
    warn_of_attestations(statement, console);
    let act = format!("approve {} {}", statement.kind, statement.target);
    let impact = vec![format!("reason      {}", statement.reason.to_text())];
    let question = Question::new(danger, &statement.cluster, act, impact);
    let staying = former::staying_off(statement);
    question.check_staying_off(&staying, stays_off, &submit.confirm, console.can_ask())?;
    question.settle(&submit.confirm, submit.expect.answering, console).map(drop)
}

/// Casts the proposer's vote, and brings `response` up to date.
pub async fn approve_own(
    proposal: &Proposal,
    signer: &Signer,
    session: &Session,
    response: &mut OpenProposalResponse,
    console: &dyn Console,
) -> Result<(), Failure> {
    let id = proposal.id().to_string();
    let voting = async {
        let note = signed(signer, proposal, VoteChoice::Approve, console)?.to_bytes();
        let request = SubmitVoteRequest { note, ..SubmitVoteRequest::default() };
        Ok::<_, Failure>(session.client.submit_vote(request).await?.tally)
    };
    let voted = voting.await;
    if let Ok((_, shown)) = fetch(session, &id).await {
        response.proposal = Some(shown);
    }
    match voted {
        Ok(tally) => response.assessment.iter_mut().for_each(|it| it.tally.clone_from(&tally)),
        // Only its own next step helps with ssh-agent.
        Err(failure) if failure.reason == LocalReason::SshAgentFailed.word() => {
            return Err(failure);
        }
        // The observers' votes were enough.
        Err(_)
            if response
                .proposal
                .as_ref()
                .is_some_and(|it| it.state() == ProposalState::Decided) => {}
        Err(mut failure) => {
            failure.message =
                format!("the proposal is open, but your vote failed: {}", failure.message);
            return Err(failure.help(shell::quorate("vote approve").argument(short(&id))));
        }
    }
    Ok(())
}

/// Approves an existing proposal unless this key has done so, and follows it.
pub async fn resume(
    session: &Session,
    proposal: &pb::Proposal,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let pb::Proposal { id, kind, target, proposer, .. } = proposal;
    let (name, by) = (short(id), last(proposer));
    console.explain(&format!("{kind} {target} is already proposed as {name}, by {by}."));
    if is_undecided(proposal) && !submit.dry_run {
        Box::pin(approve_once(session, proposal, submit, console)).await?;
    }
    if let Some(limit) = submit.wait {
        return console.follow(session, id, limit).await;
    }
    let (_, shown) = fetch(session, id).await?;
    console.print(Output::Proposal(&shown))?;
    if shown.state() == ProposalState::Open {
        ask_for_votes(&shown, session, console);
    }
    Ok(Exit::Ok)
}

async fn approve_once(
    session: &Session,
    shown: &pb::Proposal,
    submit: &Submission,
    console: &dyn Console,
) -> Result<(), Failure> {
    let signer = Signer::of(submit.key.as_deref(), &session.context)?;
    let mut approvers = shown.tally.iter().flat_map(|tally| &tally.approved);
    if approvers.any(|voter| voter.name == signer.name().as_str()) {
        return Ok(());
    }
    let (text, _) = fetch(session, &shown.id).await?;
    submit.limits.check_open(&text, &[])?;
    // It may have parameters that this operator has not typed. `vote approve` itself asks only
    // before what is irreversible.
    if danger_of(text.kind.class()) < Danger::Irreversible {
        Question::of_approval(&text).settle(&submit.confirm, None, console)?;
    }
    Box::pin(approve(None, &shown.id, submit, console)).await
}

/// Approves the proposal `id` without following it. The caller asks for its attestations, or has its own
/// `review`.
pub(super) async fn approve(
    review: Option<Review<'_>>,
    id: &str,
    submit: &Submission,
    console: &dyn Console,
) -> Result<(), Failure> {
    let submit = Submission { wait: None, ..submit.clone() };
    match Box::pin(cast_after(review, id, VoteChoice::Approve, true, &submit, console)).await {
        // The other votes were enough, or the proposal has ended; what follows says which.
        Err(failure) if failure.reason == ErrorCode::ProposalClosed.reason() => Ok(()),
        voted => voted.map(drop),
    }
}

/// Ends a proposal that is no longer needed. A refusal is only a warning, because the proposal expires.
pub(super) async fn withdraw(
    proposal: &Proposal,
    reason: Sentence,
    signer: &Signer,
    session: &Session,
    console: &dyn Console,
) -> Result<(), Failure> {
    let (origin, epoch, id) = (proposal.origin.clone(), proposal.epoch, proposal.id());
    let note = signer.sign(Veto { origin, epoch, proposal: id, reason })?.to_bytes();
    let request = pb::VetoProposalRequest { note, request_id: request_id(), validate_only: false };
    if let Err(why) = session.client.veto_proposal(request).await {
        console.explain(&format!("warning: cannot withdraw {}: {why}", short(&id.to_string())));
    }
    Ok(())
}

/// Prints the vote commands for the remaining operators.
pub(super) fn ask_for_votes(proposal: &pb::Proposal, session: &Session, console: &dyn Console) {
    let votes = next_votes(proposal, &session.context.contexts);
    if !votes.is_empty() {
        console.say("Next, for each operator whose vote is missing:");
    }
    votes.iter().for_each(|vote| console.say(&format!("  {vote}")));
}
