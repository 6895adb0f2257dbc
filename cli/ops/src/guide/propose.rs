//! A new proposal: the dry run, the confirmation, the opening and the proposer's own vote.

use quorate_attest::charter::{Charter, WORK_MAX, WORK_PARAM};
use quorate_attest::declaration::Declaration;
use quorate_attest::id::KeyName;
use quorate_attest::preflight::{
    self, ACCEPT_LOSS_PARAM, AcceptedLoss, EXTENT_PARAM, Extent, Loss,
};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::run::Run;
use quorate_attest::shell;
use quorate_attest::text::Statement;
use quorate_node::adapters::carrier_of;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{
    self as pb, Assessment, Expectations, OpenProposalRequest, OpenProposalResponse, Refusal,
};
use quorate_proto::planner::{BACKUP, Member, takes_precedence};

use super::confirm::{Question, confirm_ungated, danger_of, warn_of_attestations};
use super::console::{Console, Output, Pending};
use super::disks::read_disks;
use super::intent::Intent;
use super::preflight::{Review, show, show_cost, with_cost};
use super::submission::Submission;
use super::tally::progress;
use super::vote::{approve_own, ask_for_votes, resume};
use crate::advice::read;
use crate::failure::Failure;
use crate::failure::exit::{CommandResult, Exit};
use crate::proposal::declare::add_default_method;
use crate::proposal::preflight::{DryRun, may_hold, may_lose};
use crate::proposal::{Draft, executors, former, open_draft, step};
use crate::session::Session;
use crate::signing::Signer;

/// Builds the confirmation prompt from the coordinators' assessment.
fn question(class: Class, cluster: &str, act: String, assessment: &Assessment) -> Question {
    let mut impact = vec![format!(
        "cluster     {cluster}: {} of {} members answer",
        assessment.answering, assessment.members
    )];
    if !assessment.fenced.is_empty() {
        impact.push(format!("would fence {}", assessment.fenced.join(" ")));
    }
    if let Some(tally) = &assessment.tally {
        impact.push(format!("votes       {}", progress(tally)));
    }
    if class == Class::Irreversible {
        impact.push("undo        none".to_owned());
    }
    Question {
        danger: danger_of(class),
        cluster: cluster.to_owned(),
        act,
        impact,
        answering: (class == Class::Irreversible)
            .then_some((assessment.answering, assessment.members)),
    }
}

/// Returns the key name under which the session opens proposals.
pub fn proposer(session: &Session) -> Result<KeyName, Failure> {
    let name = session.identity.as_ref().map(quorate_platform::identity::Identity::key_name);
    name.ok_or_else(|| {
        Failure::config("a proposal needs a client identity; add --identity or --context")
    })
}

/// Opens the proposal of `intent`, and approves and follows it if that is asked for.
pub fn propose<'a>(
    intent: Intent,
    submit: &'a Submission,
    console: &'a dyn Console,
) -> Pending<'a, Exit> {
    propose_after(None, intent, submit, console)
}

/// Like [`propose`], with the caller's `review`.
pub(super) fn propose_after<'a>(
    review: Option<Review<'a>>,
    mut intent: Intent,
    submit: &'a Submission,
    console: &'a dyn Console,
) -> Pending<'a, Exit> {
    Box::pin(async move {
        intent.complete_rejoin(console).await?;
        Box::pin(open(review, intent, submit, console)).await
    })
}

/// Completes `intent` with the stops, the playbook's step, the method and the executors.
async fn draft(
    intent: &mut Intent,
    session: &Session,
    charter: &Charter,
    console: &dyn Console,
) -> Result<Draft, Failure> {
    let cluster = session.cluster(intent.cluster.as_ref(), charter)?;
    intent.complete_stops(session, &cluster).await?;
    let draft = intent.draft(cluster, charter)?;
    let asked = intent.rung.step.as_deref();
    let mut draft = match (&intent.rung.playbook, &intent.rung.pinned) {
        (Some(path), _) => step::apply(draft, path, asked, session, charter).await?,
        (None, Some(pinned)) => step::apply_pinned(draft, pinned, asked, session, charter).await?,
        (None, None) => draft,
    };
    add_default_method(&mut draft, charter);
    let warn = |warning: String| console.explain(&format!("warning: {warning}"));
    executors::choose(draft, session, charter, warn).await
}

async fn open(
    review: Option<Review<'_>>,
    mut intent: Intent,
    submit: &Submission,
    console: &dyn Console,
) -> CommandResult {
    let session = console.session()?;
    let charter = session.charter().await?;
    let proposer = proposer(&session)?;
    let signer = intent.approve.then(|| Signer::of(submit.key.as_deref(), &session.context));
    let signer = signer.transpose()?;
    let draft = Box::pin(draft(&mut intent, &session, &charter, console)).await?;
    let (mut proposal, dry_run, mut assessed) =
        assess(draft, proposer, intent.accept_loss, submit, &session, &charter, console).await?;
    let is_binding = preflight::is_required(&charter, &proposal);
    let preflights = dry_run.shown(&proposal);
    let (checked, blocks) = if is_binding {
        (dry_run.check(&proposal), dry_run.blocks(&proposal))
    } else {
        let checked = dry_run.check_loss(&proposal);
        let block = checked.as_ref().err().map(|failure| Refusal {
            reason: ErrorCode::RuleRefused.reason().to_owned(),
            rule: "preflight".to_owned(),
            message: failure.message.clone(),
            ..Refusal::default()
        });
        (checked, Vec::from_iter(block))
    };
    let add_dry_run = |response: &mut OpenProposalResponse| {
        if let Some(shown) = response.proposal.as_mut().filter(|it| it.preflights.is_empty()) {
            shown.preflights.clone_from(&preflights);
        }
        response.assessment.iter_mut().for_each(|it| it.blocks.extend(blocks.iter().cloned()));
    };
    dry_run.missing.iter().for_each(|missing| console.explain(missing));
    if submit.dry_run {
        add_dry_run(&mut assessed);
        console.print(Output::Opened(&assessed))?;
        if checked.is_ok() {
            console.explain("To open it:");
            console.explain(&format!("  {}", for_real(console.typed_words(), intent.approve)));
        }
        return Ok(exit_of(assessed.assessment.as_ref()));
    }
    // With a confirmation by flag the preflight follows on standard output, unless it ends here.
    if (submit.confirm.is_none() && review.is_none()) || checked.is_err() {
        show(&preflights, console);
    }
    checked.map_err(|refusal| with_accepting_command(refusal, &proposal, console))?;
    let assessment = assessed.assessment.unwrap_or_default();
    let act = format!("{} {}", proposal.kind, proposal.target);
    let asked = Question::of_run(&proposal, "propose").unwrap_or_else(|| {
        question(proposal.kind.class(), proposal.cluster.as_str(), act, &assessment)
    });
    let cost = if review.is_none() { show_cost(&proposal, &preflights, console) } else { None };
    submit.limits.check(&proposal, &preflights).map_err(|refusal| {
        refusal.help("to propose it all the same, repeat this command without those options")
    })?;
    let mut answering = submit.expect.answering;
    if let Some(review) = review {
        warn_of_limits(&assessment, console);
        if let Some(stronger) = review(&proposal, &preflights)? {
            // A fencing device may contradict the stronger attestation.
            let again = DryRun::ask(&session, &charter, &stronger, |text| console.explain(text));
            Box::pin(again).await?.check(&stronger)?;
            proposal = stronger;
        }
    } else {
        warn_of_attestations(&proposal, console);
        let settled = asked.settle(&submit.confirm, answering, console);
        answering = settled.map_err(|refusal| with_cost(refusal, cost.as_ref()))?;
    }
    if signer.is_some() {
        confirm_ungated(&proposal, console)?;
    }
    Box::pin(check_no_new_rival(&session, &proposal, submit)).await?;
    let sent = request(&proposal, submit, answering, Some(submit.request_id()));
    let mut response = session.client.open_proposal(sent).await?;
    if submit.joins_earlier
        && let Some(first) = Box::pin(earlier(&session, &proposal)).await?
    {
        // A withdrawal would bar automation from this act, so the spare proposal is left to expire.
        return Box::pin(resume(&session, &first, submit, console)).await;
    }
    let voted = match &signer {
        Some(signer) => approve_own(&proposal, signer, &session, &mut response, console).await,
        None => Ok(()),
    };
    add_dry_run(&mut response);
    // The prompt has shown the preflight, and an outer command reports the rest.
    if !console.is_nested() || submit.confirm.is_some() || voted.is_err() {
        console.print(Output::Opened(&response))?;
    }
    // The wait prints the same commands, once they are needed.
    if (submit.wait.is_none() || voted.is_err()) && !console.is_nested() {
        response.proposal.iter().for_each(|shown| ask_for_votes(shown, &session, console));
    }
    voted?;
    match (submit.wait, &response.proposal) {
        (Some(limit), Some(proposal)) => console.follow(&session, &proposal.id, limit).await,
        _ => Ok(Exit::Ok),
    }
}

/// Names the budgets and cooldowns that no vote will end, because a review shows no assessment.
fn warn_of_limits(assessment: &Assessment, console: &dyn Console) {
    let is_limit =
        |it: &&Refusal| it.is_cooldown() || it.reason == ErrorCode::BudgetExhausted.reason();
    for Refusal { message, command, .. } in assessment.blocks.iter().filter(is_limit) {
        console.explain(&format!("warning: once approved, it still has to wait: {message}"));
        if !command.is_empty() {
            console.explain(&format!("  {command}"));
        }
    }
}

async fn check_no_new_rival(
    session: &Session,
    own: &Proposal,
    submit: &Submission,
) -> Result<(), Failure> {
    let Some(known) = &submit.known else { return Ok(()) };
    let (kind, target) = (own.kind.as_str(), own.target.to_string());
    for other in read::undecided(session, own.cluster.as_str(), pb::View::Basic).await? {
        if other.kind == kind && other.target == target && !known.undecided.contains(&other.id) {
            let message =
                format!("{} has proposed {kind} {target} meanwhile", last(&other.proposer));
            return Err(Failure::known(ErrorCode::ExpectationFailed, message));
        }
    }
    // A second restore would give up the writes since the first. A new decision is on the first page.
    let cluster = pb::ClusterStatus { name: own.cluster.to_string(), ..Default::default() };
    if own.kind == Kind::DeclareDead
        && let Some(newest) = read::declarations(session, &cluster).await?.first()
        && newest.number > known.declared
    {
        let message = format!("decision {} has chosen a survivor meanwhile", newest.number);
        // A guide retries after a failed expectation, and its flags would confirm the second restore.
        if own.params(BACKUP).next().is_some() {
            let help = "see `quorate status`, and repeat this command only if it is still needed";
            return Err(Failure::usage(message).help(help));
        }
        return Err(Failure::known(ErrorCode::ExpectationFailed, message));
    }
    Ok(())
}

/// Returns the undecided proposal that makes the newly `opened` one spare, if there is one.
async fn earlier(session: &Session, opened: &Proposal) -> Result<Option<pb::Proposal>, Failure> {
    let all = read::undecided(session, opened.cluster.as_str(), pb::View::Full).await?;
    let id = opened.id().to_string();
    let Some(own) = all.iter().find(|proposal| proposal.id == id) else { return Ok(None) };
    let first = all
        .iter()
        .fold(own, |first, other| if takes_precedence(other, first) { other } else { first });
    Ok((first.id != id).then(|| first.clone()))
}

/// Returns the command that opens and approves what the dry run with these arguments shows.
fn for_real(typed: Vec<String>, is_approving: bool) -> String {
    let mut words = vec!["quorate".to_owned()];
    for word in typed {
        if word != "--dry-run" {
            words.push(word);
        } else if !is_approving {
            words.push("--approve".to_owned());
        }
    }
    shell::command(words)
}

/// Adds the typed command with the `--accept-loss` that it lacks to a refusal for a loss.
fn with_accepting_command(refusal: Failure, proposal: &Proposal, console: &dyn Console) -> Failure {
    // The option of an outer command is for its declaration, and not for its later steps.
    if console.is_nested() && !Declaration::declares(proposal) {
        return refusal;
    }
    let needed = ["extent", "loss"].into_iter().find_map(|key| refusal.metadata.get(key));
    let (Some(needed), Some(help)) = (needed, &refusal.help) else { return refusal };
    let help = format!("{help}, as in: {}", accepting(console.typed_words(), needed));
    refusal.help(help)
}

/// Returns the `typed` command with `loss` as its only `--accept-loss`.
fn accepting(typed: Vec<String>, loss: &str) -> String {
    const OPTION: &str = "--accept-loss";
    let (mut words, mut typed) = (vec!["quorate".to_owned()], typed.into_iter());
    while let Some(word) = typed.next() {
        if word == OPTION {
            typed.next();
        } else if word.split_once('=').is_none_or(|(option, _)| option != OPTION) {
            words.push(word);
        }
    }
    shell::command(words.into_iter().chain([OPTION, loss].map(str::to_owned)))
}

/// Builds the request that opens `proposal`, or without a `request_id` only validates it.
fn request(
    proposal: &Proposal,
    submit: &Submission,
    answering: Option<u32>,
    request_id: Option<String>,
) -> OpenProposalRequest {
    OpenProposalRequest {
        text: proposal.text().into_bytes(),
        validate_only: request_id.is_none(),
        request_id: request_id.unwrap_or_default(),
        expect: Some(Expectations { answering, ..submit.expectations() }),
    }
}

/// Asks the coordinators and the executors what the draft would do, and returns the final text, which
/// states the accepted loss.
async fn assess(
    mut draft: Draft,
    proposer: KeyName,
    accept_loss: Option<AcceptedLoss>,
    submit: &Submission,
    session: &Session,
    charter: &Charter,
    console: &dyn Console,
) -> Result<(Proposal, DryRun, OpenProposalResponse), Failure> {
    draft.params.extend(accept_loss.map(loss_param).transpose()?);
    let mut proposal = open_draft(draft.clone(), charter, proposer.clone())?;
    if accept_loss.is_some() && !may_lose(proposal.kind) {
        let why = format!("--accept-loss does not apply: {} loses no data", proposal.kind);
        return Err(Failure::usage(why).help("remove the option"));
    }
    for missing in not_said(&proposal, charter) {
        console.say(&missing);
    }
    let validate = |proposal: &_| {
        session.client.open_proposal(request(proposal, submit, submit.expect.answering, None))
    };
    let assessed = match validate(&proposal).await.map_err(Failure::from) {
        Err(refusal) if former::attest_hosts(&mut draft, &refusal) => {
            proposal = open_draft(draft.clone(), charter, proposer.clone())?;
            validate(&proposal).await?
        }
        assessed => assessed?,
    };
    // A stalled chain must not wait for a dry run. The executor weighs the restart all the same.
    let is_urgent = proposal.kind == Kind::ForceViewChange;
    // Only a mode takes any other target, and that loses nothing.
    let is_mode = may_hold(proposal.kind)
        && proposal.target_member().is_none()
        && !proposal.target.as_str().starts_with("cluster:");
    let has_preflight = may_lose(proposal.kind) || proposal.kind == Kind::Run;
    if !submit.dry_run && (is_urgent || is_mode || !has_preflight) {
        return Ok((proposal, DryRun::default(), assessed));
    }
    if Declaration::declares(&proposal) {
        let cluster = &proposal.cluster;
        Box::pin(read_disks(session, charter, cluster, Member::awaits_reading, console)).await?;
    }
    let dry_run = DryRun::ask(session, charter, &proposal, |text| console.explain(text)).await?;
    if may_hold(proposal.kind) && !submit.dry_run && dry_run.is_refused_by_all() {
        dry_run.check(&proposal)?;
    }
    if !submit.dry_run && !preflight::is_required(charter, &proposal) && dry_run.loss().is_none() {
        // No data is at stake, so the dry run has no bearing on the vote.
        return Ok((proposal, DryRun::default(), assessed));
    }
    if proposal.params(ACCEPT_LOSS_PARAM).next().is_none() {
        // The text of a second choice must state its loss even if no dry run has measured it.
        let unmeasured = Declaration::declares(&proposal).then_some(Loss::UNKNOWN);
        let loss = dry_run.default_loss(&proposal).or(unmeasured);
        draft.params.extend(loss.map(AcceptedLoss::UpTo).map(loss_param).transpose()?);
    }
    // Beside members that keep running, the moment moves on until the vote.
    let is_settled = |it: &Extent| *it == Extent::Unrelated || Declaration::declares(&proposal);
    if let Some(extent) = dry_run.extent().filter(is_settled)
        && proposal.params(EXTENT_PARAM).next().is_none()
    {
        let accepted = AcceptedLoss::among(&draft.params);
        draft.params.extend(extent.param(charter, accepted));
    }
    if proposal.kind.class() == Class::Irreversible && proposal.params(WORK_PARAM).next().is_none()
    {
        // The charter's start window has room for ordinary work; longer work gets twice its estimate.
        let work = dry_run.estimate().get().saturating_mul(2).min(WORK_MAX.get());
        if work > charter.start_window(&proposal).get() / 2 {
            draft.params.extend(format!("{WORK_PARAM} {work}").parse::<Param>().ok());
        }
    }
    if let Some(run) = Run::of(&proposal).filter(|run| run.turns.len() > 1)
        && draft.params.iter().all(|param| param.key.as_str() != WORK_PARAM)
    {
        // The last host claims only after all the others have worked. A silent one counts as the slowest.
        let before_last = u64::try_from(run.turns.len() - 1).unwrap_or(u64::MAX);
        let work = dry_run.longest_estimate().get().saturating_mul(before_last).min(WORK_MAX.get());
        draft.params.extend(format!("{WORK_PARAM} {work}").parse::<Param>().ok());
    }
    // The dry run took time, which the expiry must not lose.
    proposal = open_draft(draft, charter, proposer)?;
    let assessed = validate(&proposal).await?;
    Ok((proposal, dry_run, assessed))
}

/// Returns the parameter by which a text accepts that loss.
pub fn loss_param(accepted: AcceptedLoss) -> Result<Param, Failure> {
    let line = format!("{ACCEPT_LOSS_PARAM} {accepted}");
    line.parse().map_err(|error| Failure::usage(format!("{line}: {error}")))
}

/// Returns warnings for parameters that the cluster's adapter needs and that are missing. They are
/// not errors, because another adapter may execute the proposal.
fn not_said(proposal: &Proposal, charter: &Charter) -> Vec<String> {
    let adapter = charter.cluster(&proposal.cluster).map(|line| &line.adapter);
    let carrier = adapter.and_then(|adapter| carrier_of(adapter.as_str(), proposal.kind));
    let Some(carrier) = carrier else { return Vec::new() };
    let read = carrier.parameters.of(proposal.kind, &proposal.param);
    let required = read.filter(|one| one.required);
    let missing = required.filter(|one| proposal.params(one.name).next().is_none());
    let line = |one: &quorate_member::primitive::Parameter| {
        format!(
            "{} cannot prepare it without --param {}=… ({})",
            carrier.name, one.name, one.meaning
        )
    };
    missing.map(line).collect()
}

/// Returns the exit code that the real command would have with `--wait`, from its first obstacle.
fn exit_of(assessment: Option<&Assessment>) -> Exit {
    let blocks = assessment.map(|assessment| assessment.blocks.as_slice()).unwrap_or_default();
    blocks.first().map_or(Exit::Ok, refusal_exit)
}

fn refusal_exit(refusal: &Refusal) -> Exit {
    ErrorCode::from_reason(&refusal.reason).map_or(Exit::Precondition, Exit::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assessment(reasons: &[&str]) -> Assessment {
        let blocks = reasons
            .iter()
            .map(|reason| Refusal { reason: (*reason).to_owned(), ..Refusal::default() })
            .collect();
        Assessment { blocks, ..Assessment::default() }
    }

    #[test]
    fn the_printed_command_has_only_the_loss_that_is_needed() {
        for typed in ["restart n1", "restart --accept-loss 0 n1", "restart n1 --accept-loss=3"] {
            let typed = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(accepting(typed, "40"), "quorate restart n1 --accept-loss 40");
        }
    }

    #[test]
    fn a_dry_run_ends_with_the_code_of_the_first_thing_that_blocks_the_real_call() {
        for (reasons, exit) in [
            (&[][..], Exit::Ok),
            (&["BUDGET_EXHAUSTED", "SLOT_BUSY"], Exit::RateLimited),
            (&["COOLDOWN"], Exit::RateLimited),
            (&["RULE_REFUSED", "BUDGET_EXHAUSTED"], Exit::Precondition),
            (&["ROLE_NOT_ALLOWED"], Exit::NotAuthorised),
            (&["A_REASON_OF_TOMORROW"], Exit::Precondition),
        ] {
            assert_eq!(exit_of(Some(&assessment(reasons))), exit, "{reasons:?}");
        }
    }
}
