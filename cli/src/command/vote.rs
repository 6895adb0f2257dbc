//! `quorate vote`: an operator's vote. It can be signed on one host and submitted from another.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::note::{Note, SignatureLine};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_ops::failure::{Failure, chain};
use quorate_ops::files;
use quorate_ops::guide::confirm::{confirm_ungated, not_staying_off};
use quorate_ops::guide::vote;
use quorate_ops::proposal::former;
use quorate_ops::signing::Signer;

use crate::args::Submission;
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
        Verb::Approve(args) => cast(args, VoteChoice::Approve, env).await,
        Verb::Reject(args) => cast(args, VoteChoice::Reject, env).await,
        Verb::Sign(args) => sign_offline(&args, env),
    }
}

fn sign_offline(args: &SignArgs, env: &Env) -> CommandResult {
    let text = String::from_utf8_lossy(&files::read_note(&args.text)?).into_owned();
    let proposal = Proposal::parse(&text).map_err(|error| {
        Failure::unverified(format!("{}: {error}", args.text.display()))
            .help("quorate proposal show ID --text")
    })?;
    let verdict = if args.reject { VoteChoice::Reject } else { VoteChoice::Approve };
    let staying = former::staying_off(&proposal);
    if !(args.reject || args.stays_off || staying.is_empty()) {
        return Err(not_staying_off("this approval", &staying, "--stays-off"));
    }
    if !args.reject {
        confirm_ungated(&proposal, env)?;
    }
    let signer = Signer::open(&args.key)?;
    let note = vote::signed(&signer, &proposal, verdict, env)?;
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

async fn cast(args: CastArgs, verdict: VoteChoice, env: &Env) -> CommandResult {
    let submit = args.submit.signed_by(args.key);
    match &args.id {
        Some(id) => Box::pin(vote::cast(id, verdict, args.stays_off, &submit, env)).await,
        None => vote::send(&env.session()?, &join(&args.notes, verdict)?, &submit, env).await,
    }
}

/// Combines the signatures of several notes with the same text.
fn join(paths: &[PathBuf], verdict: VoteChoice) -> Result<Signed<Vote>, Failure> {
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
