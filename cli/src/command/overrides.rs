//! `quorate override`: lifts one named rule for one proposal, for at most an hour. A proposal that has
//! votes is superseded by one that contains the override.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::RuleName;
use quorate_attest::operator_statement::{OVERRIDE_MAX, Override};
use quorate_attest::signed::Signed;
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::proposal::successor::{self, Successor};
use quorate_ops::proposal::{fetch, resolve};
use quorate_ops::round::Round;
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, nonce, sentence};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::SubmitOverrideRequest;

use super::round::{self, Order, Outlet};
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::Paper;
use crate::output::time::{ms_of, parse_span};
use crate::view::next_votes;

/// Subcommands of `override`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Sign an override, and submit it once enough operators have signed
    #[command(after_help = "\
Examples:
  quorate override sign --rule min-healthy --proposal 9f3c41 --for 30m --reason 'last healthy site'
  quorate override sign --rule quorum-floor --proposal 9f3c41 --reason 'one disk' --share

Further operators add to it with `quorate sign`. If the proposal has votes, a new proposal that
contains the override supersedes it, and needs new votes.")]
    Sign(SignArgs),
}

/// Arguments of `override sign`.
#[derive(Debug, Args)]
#[command(mut_group("Outlet", |group| group.conflicts_with_all(["dry_run", "request_id"])))]
pub(crate) struct SignArgs {
    /// The rule named in a refusal, or `budget`; one-survivor cannot be overridden
    #[arg(long, value_name = "RULE")]
    rule: RuleName,
    /// The proposal that the override applies to
    #[arg(long, value_name = "ID")]
    proposal: String,
    /// Duration, at most one hour
    #[arg(long = "for", value_name = "SPAN", default_value = "30m", value_parser = parse_span)]
    span: Duration,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    #[command(flatten)]
    outlet: Outlet,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

pub(crate) async fn run(Verb::Sign(args): Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    let signer = Signer::of(args.key.as_deref(), &session.context)?;
    let mut round = begin(&args, &session, env).await?;
    round.sign([&signer])?;
    if let Some(path) = &args.outlet.out {
        return round::save(&mut round, path, env);
    }
    let Some(missing) = round.missing() else {
        return Override::submit(round.signed(), &session, &args.mutation, env).await;
    };
    if args.outlet.share {
        return round::share(&round, env).await;
    }
    let message = format!("the override of {} is not in force: {}", args.rule, missing.progress());
    Err(Failure::known(ErrorCode::RoleNotAllowed, message)
        .help("add --share, which prints the command for the next operator"))
}

impl Order for Override {
    fn facts(&self, paper: &Paper) -> Vec<(&'static str, String)> {
        vec![
            ("override", format!("the rule {} in {}", self.rule, self.cluster)),
            ("proposal", self.scope.to_string()),
            ("log", format!("{}, epoch {}", self.origin, self.epoch)),
            ("expires", paper.time(self.expires.get())),
            ("reason", self.reason.to_text()),
        ]
    }

    async fn submit(
        signed: &Signed<Self>,
        session: &Session,
        mutation: &Mutation,
        env: &Env,
    ) -> CommandResult {
        let (validate_only, request_id) = (mutation.dry_run, mutation.request_id());
        let request = SubmitOverrideRequest { note: signed.to_bytes(), validate_only, request_id };
        env.printer.print(&session.client.submit_override(request).await?)?;
        if !validate_only {
            // The override is on record; `proposal show` names a successor if this look-up fails.
            drop(name_successor(&signed.statement.scope.to_string(), session, env).await);
        }
        Ok(Exit::Ok)
    }
}

/// Prints the proposal that the override has opened, if any, and the votes that it needs.
async fn name_successor(proposal: &str, session: &Session, env: &Env) -> Result<(), Failure> {
    let Some(successor) = Successor::of(session, proposal).await? else { return Ok(()) };
    env.printer.say(successor.describe());
    let (_, shown) = fetch(session, &successor.id).await?;
    let votes = next_votes(&shown, &session.context.contexts);
    if !votes.is_empty() {
        env.printer.say("Earlier votes do not count for it. Observers vote again; operators with:");
    }
    votes.iter().for_each(|line| env.printer.say(format!("  {line}")));
    Ok(())
}

async fn begin(args: &SignArgs, session: &Session, env: &Env) -> Result<Round<Override>, Failure> {
    let SignArgs { rule, proposal, reason, .. } = args;
    if ms_of(args.span) > OVERRIDE_MAX.get() {
        return Err(Failure::usage("--for: an override lasts at most an hour"));
    }
    if Override::operators_needed(rule).is_none() {
        return Err(Failure::usage(format!("the rule {rule} cannot be overridden")));
    }
    let id = resolve(session, proposal).await?;
    let statement = successor::newest(session, id, |it| env.printer.explain(it.describe())).await?;
    let charter = session.charter().await?;
    let text = Override {
        origin: statement.origin.clone(),
        epoch: statement.epoch,
        cluster: statement.cluster.clone(),
        rule: rule.clone(),
        scope: statement.id(),
        reason: sentence("--reason", reason, &charter)?,
        expires: clock::in_span(args.span)?,
        nonce: nonce()?,
    };
    Ok(Round::new(text, Some(&charter)))
}
