//! `quorate vote`: an operator's vote. It can be signed on one host and submitted from another.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::note::{Note, SignatureLine};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Verdict, Vote};
use quorate_node::vote::GuardError;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files;
use quorate_ops::proposal::{check_time_to_live, fetch, former, resolve, successor};
use quorate_ops::signing::Signer;
use quorate_proto::pb::v1::SubmitVoteRequest;

use super::proposal;
use crate::args::Submission;
use crate::confirm::{Danger, Question, not_staying_off};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Subcommands of `vote`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Approve a proposal; success means that the vote is verified and durable on a majority
    #[command(after_help = "\
Examples:
  quorate vote approve 9f3c41 --key ana.pem
  quorate vote approve 9f3c41 --context ben --wait
  quorate vote approve --note ana.note")]
    Approve(CastArgs),
    /// Reject a proposal
    #[command(after_help = "\
Examples:
  quorate vote reject 9f3c41 --key ana.pem
  quorate vote reject --note ana.note")]
    Reject(CastArgs),
    /// Sign a vote offline and print the signed note
    #[command(after_help = "\
Examples:
  quorate vote sign --key ana.pem p.txt > ana.note
  quorate vote sign --reject --key ana.pem p.txt > ana.note

p.txt comes from `quorate proposal show ID --text`. The guard file beside the key prevents it from
signing two verdicts on one proposal, so always move it with the key. If the key's directory is
read-only, set QUORATE_GUARD_DIR to a directory for the guard.")]
    Sign(SignArgs),
}

/// Arguments of `vote approve` and `vote reject`.
#[derive(Debug, Args)]
pub(crate) struct CastArgs {
    /// The proposal id, or a prefix of it
    #[arg(required_unless_present = "notes", conflicts_with = "notes")]
    id: Option<String>,
    /// Votes signed elsewhere, by one or more operators
    #[arg(long = "note", value_name = "FILE")]
    notes: Vec<PathBuf>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE", conflicts_with = "notes")]
    key: Option<PathBuf>,
    /// Attest yourself that the hosts which the declaration lists as stays-off are powered off, and stay
    /// off until the survivor has started; to approve one, --confirm needs this
    #[arg(long)]
    stays_off: bool,
    #[command(flatten)]
    submit: Submission,
}

impl CastArgs {
    /// Returns the arguments of a vote on the proposal `id`. The caller asks for its attestations.
    pub(super) fn on(id: String, key: Option<PathBuf>, submit: Submission) -> Self {
        Self { id: Some(id), notes: Vec::new(), key, stays_off: true, submit }
    }
}

/// Arguments of `vote sign`.
#[derive(Debug, Args)]
pub(crate) struct SignArgs {
    /// The proposal's exact text, `-` for standard input
    text: PathBuf,
    /// The key to sign with
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Reject instead of approving
    #[arg(long)]
    reject: bool,
    /// Attest yourself that the hosts which the declaration lists as stays-off are powered off, and stay
    /// off until the survivor has started; needed to approve one
    #[arg(long)]
    stays_off: bool,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Approve(args) => cast(args, Verdict::Approve, env).await,
        Verb::Reject(args) => cast(args, Verdict::Reject, env).await,
        Verb::Sign(args) => sign_offline(&args, env),
    }
}

/// Returns the earlier verdict, if the guard refused because of one.
fn signed_before(error: &GuardError) -> Option<Verdict> {
    let GuardError::SignedOtherwise { before, .. } = error else { return None };
    Vote::parse(before).ok().map(|vote| vote.verdict)
}

/// Signs through the key's guard, which records the vote durably first and never allows the
/// opposite verdict. A proposal that coordinators would refuse is not signed.
pub(super) fn signed(
    signer: &Signer,
    proposal: &Proposal,
    verdict: Verdict,
    env: &Env,
) -> Result<Signed<Vote>, Failure> {
    check_time_to_live(proposal).map_err(|mut failure| {
        failure.message = format!("coordinators would refuse this proposal: {}", failure.message);
        failure.help("ask its proposer to create a new one with `quorate proposal create`")
    })?;
    let guard = env.guard(signer)?;
    let answer = guard.try_sign_vote_on(signer.inner(), proposal, verdict).map_err(|error| {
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
    })?;
    Ok(answer?)
}

fn sign_offline(args: &SignArgs, env: &Env) -> CommandResult {
    let text = String::from_utf8_lossy(&files::read_note(&args.text)?).into_owned();
    let proposal = Proposal::parse(&text).map_err(|error| {
        Failure::unverified(format!("{}: {error}", args.text.display()))
            .help("quorate proposal show ID --text")
    })?;
    let verdict = if args.reject { Verdict::Reject } else { Verdict::Approve };
    let staying = former::staying_off(&proposal);
    if !(args.reject || args.stays_off || staying.is_empty()) {
        return Err(not_staying_off("this approval", &staying, "--stays-off"));
    }
    let signer = Signer::open(&args.key)?;
    let note = signed(&signer, &proposal, verdict, env)?;
    env.printer.say(format!(
        "{} has signed {verdict}: {} {} in {} ({})",
        signer.name(),
        proposal.kind,
        proposal.target,
        proposal.cluster,
        proposal.id()
    ));
    env.printer.raw(&note.to_bytes())?;
    Ok(Exit::Ok)
}

async fn cast(args: CastArgs, verdict: Verdict, env: &Env) -> CommandResult {
    let session = env.session()?;
    let note = if let Some(id) = &args.id {
        let signer = Signer::of(args.key.as_deref(), &session.context)?;
        let id = resolve(&session, id).await?;
        let id = successor::to_vote_on(&session, id, signer.inner().vkey(), |it| {
            env.printer.explain(it.describe())
        })
        .await?;
        let (statement, shown) = fetch(&session, &id).await?;
        if verdict == Verdict::Approve {
            let has_ended = shown.leaf_index.is_some();
            let preflights = proposal::show_before_vote(&session, &statement, shown, env).await?;
            let cost =
                if has_ended { None } else { proposal::show_cost(&statement, &preflights, env) };
            confirm(&args, &statement, env)
                .map_err(|refusal| proposal::with_cost(refusal, cost.as_ref()))?;
        }
        signed(&signer, &statement, verdict, env)?
    } else {
        join(&args.notes, verdict)?
    };
    let request = SubmitVoteRequest {
        note: note.to_bytes(),
        validate_only: args.submit.mutation.dry_run,
        request_id: args.submit.mutation.request_id(),
        expect: Some(args.submit.expectations()),
        ..SubmitVoteRequest::default()
    };
    let response = session.client.submit_vote(request).await?;
    env.printer.print(&response)?;
    match args.submit.wait.span() {
        Some(limit) => proposal::wait_for(&session, &response.proposal_id, limit, env).await,
        None => Ok(Exit::Ok),
    }
}

/// Asks for confirmation before approving an irreversible action. Other votes need none.
fn confirm(args: &CastArgs, statement: &Proposal, env: &Env) -> Result<(), Failure> {
    let danger = proposal::danger_of(statement.kind.class());
    if danger < Danger::Irreversible || args.submit.mutation.dry_run {
        return Ok(());
    }
    proposal::warn_of_attestations(statement, env);
    let question = Question {
        danger,
        cluster: statement.cluster.to_string(),
        act: format!("approve {} {}", statement.kind, statement.target),
        impact: vec![format!("reason      {}", statement.reason.to_text())],
        answering: None,
    };
    let staying = former::staying_off(statement);
    question.check_staying_off(&staying, args.stays_off, &args.submit.confirmation)?;
    question
        .settle(&args.submit.confirmation, args.submit.expect.expect_answering, &env.printer)
        .map(drop)
}

/// Combines the signatures of several notes with the same text.
fn join(paths: &[PathBuf], verdict: Verdict) -> Result<Signed<Vote>, Failure> {
    let mut joined: Option<(String, Vec<SignatureLine>)> = None;
    for path in paths {
        let note = Note::parse(&files::read_note(path)?).map_err(|error| wrong(path, &error))?;
        match &mut joined {
            None => joined = Some((note.text, note.lines)),
            Some((text, lines)) if *text == note.text => lines.extend(note.lines),
            Some(_) => {
                return Err(Failure::unverified(format!(
                    "{}: is a vote on a different text than the first note",
                    path.display()
                )));
            }
        }
    }
    let (text, lines) = joined.ok_or_else(|| Failure::usage("no note"))?;
    let vote = Vote::parse(&text)
        .map_err(|error| Failure::unverified(format!("the note is not a vote: {error}")))?;
    if vote.verdict != verdict {
        return Err(Failure::usage(format!(
            "the note's verdict is {}, but the command is {verdict}",
            vote.verdict
        )));
    }
    Ok(Signed::new(vote, lines))
}

fn wrong(path: &Path, error: &dyn std::error::Error) -> Failure {
    Failure::unverified(format!("{}: {}", path.display(), chain(error)))
}
