//! `quorate vote`: an operator's vote. It can be signed on one host and submitted from another.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::proposal::Proposal;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{confirm_ungated, not_staying_off};
use quorate_ops::guide::vote;
use quorate_ops::proposal::former;
use quorate_ops::round::{Round, Source};

use super::round::{self, STANDARD, Screen};
use super::sign::SignArgs;
use crate::args::Submission;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::view::last;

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
}

/// Arguments of `vote approve` and `vote reject`.
#[derive(Debug, Args)]
pub(crate) struct CastArgs {
    /// The proposal id, or a prefix of it
    #[arg(required_unless_present = "notes", conflicts_with = "notes")]
    id: Option<String>,
    /// Votes from `quorate sign`, by one or more operators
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

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Approve(args) => cast(args, VoteChoice::Approve, env).await,
        Verb::Reject(args) => cast(args, VoteChoice::Reject, env).await,
    }
}

/// Answers the text of a proposal with one operator's vote.
pub(super) fn sign(source: &Source, args: &SignArgs, env: &Env) -> CommandResult {
    let help = "sign the output of `quorate proposal show ID --text`";
    let proposal = source.parse::<Proposal>().map_err(|failure| failure.help(help))?.statement;
    let verdict = if args.reject { VoteChoice::Reject } else { VoteChoice::Approve };
    let Proposal { kind, target, cluster, .. } = &proposal;
    let executors = proposal.executor.iter().map(|name| last(name.as_str()));
    let screen = Screen {
        facts: vec![
            ("vote", format!("{verdict} {kind} {target} in {cluster}")),
            ("proposal", proposal.id().to_string()),
            ("log", format!("{}, epoch {}", proposal.origin, proposal.epoch)),
            ("proposer", proposal.proposer.to_string()),
            ("executors", Vec::from_iter(executors).join(", ")),
            ("expires", env.printer.aside().time(proposal.expires.get())),
            (
                "parameters",
                Vec::from_iter(proposal.param.iter().map(ToString::to_string)).join("; "),
            ),
            ("reason", proposal.reason.to_text()),
        ],
    };
    if args.dry_run {
        return env.succeed(&screen);
    }
    let staying = former::staying_off(&proposal);
    if !(args.reject || args.stays_off || staying.is_empty()) {
        return Err(not_staying_off("this approval", &staying, "--stays-off"));
    }
    let signer = args.signer(env)?;
    args.review("vote", &screen, env)?;
    if !args.reject {
        confirm_ungated(&proposal, env)?;
    }
    let note = vote::signed(&signer, &proposal, verdict, env)?;
    let (name, id) = (signer.name(), proposal.id());
    env.printer.say(format!("{name} has signed {verdict}: {kind} {target} in {cluster} ({id})"));
    let out = args.outlet.out.as_deref().unwrap_or(Path::new(STANDARD));
    round::save(&mut Round::of(&note, None)?, out, env)
}

async fn cast(args: CastArgs, verdict: VoteChoice, env: &Env) -> CommandResult {
    let submit = args.submit.signed_by(args.key);
    if let Some(id) = &args.id {
        return Box::pin(vote::cast(id, verdict, args.stays_off, &submit, env)).await;
    }
    let votes = Round::<Vote>::read(&args.notes, None)?;
    let found = votes.text().verdict;
    if found != verdict {
        let message = format!("the note's verdict is {found}, but the command is {verdict}");
        return Err(Failure::usage(message));
    }
    vote::send(&env.session()?, votes.signed(), &submit, env).await
}
