//! `proposal create`: the dry run, the confirmation, the opening and the proposer's own vote.

use quorate_attest::charter::{Charter, WORK_MAX, WORK_PARAM};
use quorate_attest::declaration::Declaration;
use quorate_attest::id::KeyName;
use quorate_attest::preflight::{self, ACCEPT_LOSS_PARAM, AcceptedLoss, Loss};
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Class;
use quorate_attest::shell;
use quorate_attest::text::Statement;
use quorate_attest::vote::Verdict;
use quorate_node::adapters::carrier_of;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::proposal::declare::{DeclareOptions, add_default_method, explain_dead_survivor};
use quorate_ops::proposal::preflight::{DryRun, limits_loss};
use quorate_ops::proposal::start_wait::attest_staying_off;
use quorate_ops::proposal::{Draft, executors, fetch, former, open_draft, step};
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, sentence};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    Assessment, Expectations, ListFactsRequest, OpenProposalRequest, OpenProposalResponse,
    ProposalState, Refusal, SubmitVoteRequest,
};

use super::{CreateArgs, wait_for};
use crate::command::parse::typed_words;
use crate::command::vote;
use crate::confirm::{Danger, Question};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::{next_votes, progress, short};

pub(in crate::command) fn danger_of(class: Class) -> Danger {
    match class {
        Class::Local => Danger::Local,
        Class::Cluster => Danger::Cluster,
        Class::Irreversible | Class::Charter | Class::Abandon => Danger::Irreversible,
    }
}

/// Builds the confirmation prompt from the coordinators' assessment.
pub(in crate::command) fn question(
    class: Class,
    cluster: &str,
    act: String,
    assessment: &Assessment,
) -> Question {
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
pub(in crate::command) fn proposer(session: &Session) -> Result<KeyName, Failure> {
    let name = session.identity.as_ref().map(quorate_proto::identity::Identity::key_name);
    name.ok_or_else(|| {
        Failure::local(
            LocalReason::ConfigInvalid,
            "a proposal needs a client identity; add --identity or --context",
        )
    })
}

pub(super) async fn create(args: CreateArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    let proposer = proposer(&session)?;
    let signer = args.approve.then(|| Signer::of(args.key.as_deref(), &session.context));
    let signer = signer.transpose()?;
    let declare = declared(&args, &session, &charter).await?;
    let draft = draft(&args, &declare, &session, &charter)?;
    let asked = args.rung.step.as_deref();
    let mut draft = match (&args.rung.playbook, &args.rung.pinned) {
        (Some(path), _) => step::apply(draft, path, asked, &session, &charter).await?,
        (None, Some(pinned)) => {
            step::apply_pinned(draft, pinned, asked, &session, &charter).await?
        }
        (None, None) => draft,
    };
    add_default_method(&mut draft, &charter);
    let warn = |warning: String| env.printer.explain(format!("warning: {warning}"));
    let draft = executors::choose(draft, &session, &charter, warn).await?;
    let (proposal, dry_run, mut assessed) =
        assess(draft, proposer, &args, &session, &charter, env).await?;
    let is_binding = preflight::is_required(&charter, &proposal);
    let preflights = dry_run.shown(&charter, &proposal);
    let (checked, blocks) = if is_binding {
        (dry_run.check(&proposal), dry_run.blocks(&proposal))
    } else if limits_loss(&charter, &proposal) {
        let checked = dry_run.check_loss(&proposal);
        let block = checked.as_ref().err().map(|failure| Refusal {
            reason: ErrorCode::RuleRefused.reason().to_owned(),
            rule: "preflight".to_owned(),
            message: failure.message.clone(),
            ..Refusal::default()
        });
        (checked, Vec::from_iter(block))
    } else {
        (Ok(()), Vec::new())
    };
    let add_dry_run = |response: &mut OpenProposalResponse| {
        if let Some(shown) = response.proposal.as_mut().filter(|it| it.preflights.is_empty()) {
            shown.preflights.clone_from(&preflights);
        }
        response.assessment.iter_mut().for_each(|it| it.blocks.extend(blocks.iter().cloned()));
    };
    dry_run.missing.iter().for_each(|missing| env.printer.explain(missing));
    if args.submit.mutation.dry_run {
        add_dry_run(&mut assessed);
        env.printer.print(&assessed)?;
        if checked.is_ok() {
            env.printer.explain("To open it:");
            env.printer.explain(format!("  {}", for_real(typed_words(), args.approve)));
        }
        return Ok(exit_of(assessed.assessment.as_ref()));
    }
    // With a confirmation by flag the preflight follows on standard output, unless it ends here.
    if args.submit.confirmation.confirm.is_none() || checked.is_err() {
        super::preflight::show(&preflights, env);
    }
    checked?;
    let assessment = assessed.assessment.unwrap_or_default();
    let act = format!("{} {}", proposal.kind, proposal.target);
    let asked = question(proposal.kind.class(), proposal.cluster.as_str(), act, &assessment);
    let cost = super::show_cost(&proposal, &preflights, env);
    super::warn_of_attestations(&proposal, env);
    let answering = asked
        .settle(&args.submit.confirmation, args.submit.expect.expect_answering, &env.printer)
        .map_err(|refusal| super::with_cost(refusal, cost.as_ref()))?;
    let sent = request(&proposal, &args, answering, Some(args.submit.mutation.request_id()));
    let mut response = session.client.open_proposal(sent).await?;
    let voted = match &signer {
        Some(signer) => approve(&proposal, signer, &session, &mut response, env).await,
        None => Ok(()),
    };
    add_dry_run(&mut response);
    // The prompt has shown the preflight, and an outer command reports the rest.
    if !env.printer.is_nested() || args.submit.confirmation.confirm.is_some() || voted.is_err() {
        env.printer.print(&response)?;
    }
    // The wait prints the same commands, once they are needed.
    if args.submit.wait.span().is_none() || voted.is_err() {
        ask_for_votes(&response, &session.context.contexts, env);
    }
    voted?;
    match (args.submit.wait.span(), &response.proposal) {
        (Some(limit), Some(proposal)) => wait_for(&session, &proposal.id, limit, env).await,
        _ => Ok(Exit::Ok),
    }
}

/// Returns the command that opens and approves what the dry run with these arguments shows.
fn for_real(typed: impl Iterator<Item = String>, is_approving: bool) -> String {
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

/// Builds the request that opens `proposal`, or without a `request_id` only validates it.
fn request(
    proposal: &quorate_attest::proposal::Proposal,
    args: &CreateArgs,
    answering: Option<u32>,
    request_id: Option<String>,
) -> OpenProposalRequest {
    OpenProposalRequest {
        text: proposal.text().into_bytes(),
        validate_only: request_id.is_none(),
        request_id: request_id.unwrap_or_default(),
        expect: Some(Expectations { answering, ..args.submit.expectations() }),
    }
}

/// Asks the coordinators and the executors what the draft would do, and returns the final text, which
/// states the accepted loss.
async fn assess(
    mut draft: Draft,
    proposer: KeyName,
    args: &CreateArgs,
    session: &Session,
    charter: &Charter,
    env: &Env,
) -> Result<(quorate_attest::proposal::Proposal, DryRun, OpenProposalResponse), Failure> {
    draft.params.extend(args.accept_loss.map(loss_param).transpose()?);
    let mut proposal = open_draft(draft.clone(), charter, proposer.clone())?;
    let is_binding = preflight::is_required(charter, &proposal);
    let is_limited = limits_loss(charter, &proposal);
    if args.accept_loss.is_some() && !is_limited {
        let why = "--accept-loss applies only to an irreversible kind, a failover or repair-data, \
                   under a charter of version 2 or later";
        return Err(Failure::usage(why).help("remove the option"));
    }
    for missing in not_said(&proposal, charter) {
        env.printer.say(missing);
    }
    let validate = |proposal: &_| {
        session.client.open_proposal(request(
            proposal,
            args,
            args.submit.expect.expect_answering,
            None,
        ))
    };
    let assessed = match validate(&proposal).await.map_err(Failure::from) {
        Err(refusal) if former::attest_hosts(&mut draft, &refusal) => {
            proposal = open_draft(draft.clone(), charter, proposer.clone())?;
            validate(&proposal).await?
        }
        assessed => assessed.map_err(|why| explain_dead_survivor(why, &proposal, charter))?,
    };
    if !args.submit.mutation.dry_run && !is_limited && proposal.kind.class() != Class::Irreversible
    {
        return Ok((proposal, DryRun::default(), assessed));
    }
    let dry_run =
        DryRun::ask(session, charter, &proposal, |text| env.printer.explain(text)).await?;
    if is_binding && proposal.params(ACCEPT_LOSS_PARAM).next().is_none() {
        // The text of a second choice must state its loss even if no dry run has measured it.
        let unmeasured =
            (charter.is_v3() && Declaration::declares(&proposal)).then_some(Loss::UNKNOWN);
        let loss = dry_run.default_loss(&proposal).or(unmeasured);
        draft.params.extend(loss.map(AcceptedLoss::UpTo).map(loss_param).transpose()?);
    }
    if is_binding && proposal.params(WORK_PARAM).next().is_none() {
        // The charter's start window has room for ordinary work; longer work gets twice its estimate.
        let work = dry_run.estimate().get().saturating_mul(2).min(WORK_MAX.get());
        if work > charter.start_window(&proposal).get() / 2 {
            draft.params.extend(format!("{WORK_PARAM} {work}").parse::<Param>().ok());
        }
    }
    // The dry run took time, which the expiry must not lose.
    proposal = open_draft(draft, charter, proposer)?;
    let assessed = validate(&proposal).await?;
    Ok((proposal, dry_run, assessed))
}

fn loss_param(accepted: AcceptedLoss) -> Result<Param, Failure> {
    let line = format!("{ACCEPT_LOSS_PARAM} {accepted}");
    line.parse().map_err(|error| Failure::usage(format!("{line}: {error}")))
}

/// Casts the proposer's vote, and brings `response` up to date.
pub(in crate::command) async fn approve(
    proposal: &quorate_attest::proposal::Proposal,
    signer: &Signer,
    session: &Session,
    response: &mut OpenProposalResponse,
    env: &Env,
) -> Result<(), Failure> {
    let id = proposal.id().to_string();
    let voting = async {
        let note = vote::signed(signer, proposal, Verdict::Approve, env)?.to_bytes();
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

/// Completes a declaration with the digests that the agents currently sign.
async fn declared(
    args: &CreateArgs,
    session: &Session,
    charter: &quorate_attest::charter::Charter,
) -> Result<DeclareOptions, Failure> {
    let declare = args.declare.options();
    if !declare.needs_facts() {
        return Ok(declare);
    }
    let request = ListFactsRequest {
        cluster: session.cluster(args.cluster.as_ref(), charter)?.to_string(),
        consistency: session.consistency,
        ..ListFactsRequest::default()
    };
    declare.looked_up(&session.client.list_facts(request).await?.facts)
}

/// Returns warnings for parameters that the cluster's adapter needs and that are missing. They are
/// not errors, because another adapter may execute the proposal.
fn not_said(
    proposal: &quorate_attest::proposal::Proposal,
    charter: &quorate_attest::charter::Charter,
) -> Vec<String> {
    let adapter = charter.cluster(&proposal.cluster).map(|line| &line.adapter);
    let carrier = adapter.and_then(|adapter| carrier_of(adapter.as_str(), proposal.kind));
    let Some(carrier) = carrier else { return Vec::new() };
    let read = carrier.parameters.of(proposal.kind, &proposal.param);
    let required = read.filter(|one| one.required);
    let missing = required.filter(|one| proposal.params(one.name).next().is_none());
    let line = |one: &quorate_node::adapters::Parameter| {
        format!(
            "{} cannot prepare it without --param {}=… ({})",
            carrier.name, one.name, one.meaning
        )
    };
    missing.map(line).collect()
}

fn draft(
    args: &CreateArgs,
    declare: &DeclareOptions,
    session: &Session,
    charter: &quorate_attest::charter::Charter,
) -> Result<Draft, Failure> {
    let cluster = session.cluster(args.cluster.as_ref(), charter)?;
    let target = args.target.clone().unwrap_or_else(|| format!("cluster:{cluster}"));
    let mut params: Vec<_> = args
        .params
        .iter()
        .map(|param| {
            let wrong = || Failure::usage(format!("--param {param}: write it as KEY=VALUE"));
            let (key, value) = param.split_once('=').ok_or_else(wrong)?;
            format!("{key} {value}").parse().map_err(|_| wrong())
        })
        .collect::<Result<_, Failure>>()?;
    params.extend(declare.params()?);
    let evidence = args
        .evidence
        .iter()
        .map(|digest| {
            digest.parse().map_err(|error| Failure::usage(format!("--evidence {digest}: {error}")))
        })
        .collect::<Result<_, Failure>>()?;
    let target =
        target.parse().map_err(|error| Failure::usage(format!("target {target}: {error}")))?;
    let reason = sentence("--reason", &args.reason, charter)?;
    let mut draft = Draft::new(args.kind, target, cluster, reason);
    draft.incident = args.incident.clone();
    draft.params = params;
    draft.executors = args.executors.clone();
    draft.evidence = evidence;
    draft.expires = args.expires;
    Ok(draft)
}

/// Prints the vote commands for the remaining operators.
fn ask_for_votes(response: &OpenProposalResponse, contexts: &[String], env: &Env) {
    if let Some(proposal) = response.proposal.as_ref().filter(|_| !env.printer.is_nested()) {
        let lines = next_votes(proposal, contexts);
        if !lines.is_empty() {
            env.printer.say("Next, for each operator whose vote is missing:");
        }
        for line in lines {
            env.printer.say(format!("  {line}"));
        }
    }
}

/// Returns the exit code that the real command would have with `--wait`, from its first obstacle.
fn exit_of(assessment: Option<&Assessment>) -> Exit {
    let blocks = assessment.map(|assessment| assessment.blocks.as_slice()).unwrap_or_default();
    blocks.first().map_or(Exit::Ok, refusal_exit)
}

fn refusal_exit(refusal: &Refusal) -> Exit {
    ErrorCode::from_reason(&refusal.reason).map_or(Exit::Precondition, Exit::from)
}

/// Tells the proposer or approver of a declaration what its attestations promise.
pub(in crate::command) fn warn_of_attestations(
    proposal: &quorate_attest::proposal::Proposal,
    env: &Env,
) {
    use quorate_attest::declaration::{Declaration, How};
    let attested = Declaration::hows(proposal).filter(|(_, how)| matches!(how, How::Attest(_)));
    let members: Vec<String> = attested.map(|(member, _)| member.to_string()).collect();
    for host in proposal.attested_hosts() {
        env.printer.explain(format!("You attest that the replaced host {host} runs no member."));
    }
    if !members.is_empty() {
        env.printer.explain(format!(
            "You attest that these members are stopped: {}. That must stay true until the survivor \
             has started.",
            members.join(", ")
        ));
        env.printer.explain(
            "A paused member or host is not stopped: it resumes without passing its gate.",
        );
    }
    for line in attest_staying_off(&former::staying_off(proposal)) {
        env.printer.explain(line);
    }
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
