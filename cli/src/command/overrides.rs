//! `quorate override`: lifts one named rule for one proposal, for at most an hour. A proposal that has
//! votes is superseded by one that contains the override.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::RuleName;
use quorate_attest::key::VerifierKey;
use quorate_attest::operator_statement::{OVERRIDE_MAX, Override};
use quorate_attest::signed::Signed;
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::proposal::successor::{self, Successor};
use quorate_ops::proposal::{fetch, resolve};
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, nonce, sentence};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{ListOverridesRequest, SubmitOverrideRequest};
use quorate_proto::shell;

use crate::args::Mutation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::{ms_of, parse_span};
use crate::view::{next_votes, short};

/// The file that suggested commands pass from one operator to the next.
const NOTE: &str = "override.note";

/// Subcommands of `override`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Sign an override, and submit it once enough operators have signed
    #[command(after_help = "\
Examples:
  quorate override sign --rule min-healthy --proposal 9f3c41 --for 30m --reason 'last healthy site'
  quorate override sign --rule quorum-floor --proposal 9f3c41 --reason 'one disk' --print > ana.note
  quorate override sign --note ana.note --key ben.pem

If the proposal has votes, a new proposal that contains the override supersedes it, and needs new
votes.")]
    Sign(SignArgs),
    /// List the active overrides
    #[command(after_help = "\
Examples:
  quorate override list
  quorate override list --proposal 9f3c41 -o json")]
    List(ListArgs),
}

/// Arguments of `override sign`.
#[derive(Debug, Args)]
pub(crate) struct SignArgs {
    /// The rule named in a refusal, or `budget`; one-survivor cannot be overridden
    #[arg(long, value_name = "RULE", required_unless_present = "note", conflicts_with = "note")]
    rule: Option<RuleName>,
    /// The proposal that the override applies to
    #[arg(long, value_name = "ID", required_unless_present = "note", conflicts_with = "note")]
    proposal: Option<String>,
    /// Duration, at most one hour
    #[arg(long = "for", value_name = "SPAN", default_value = "30m", value_parser = parse_span)]
    span: Duration,
    /// The reason, in any language, up to 1,000 characters
    #[arg(
        long,
        value_name = "SENTENCE",
        required_unless_present = "note",
        conflicts_with = "note"
    )]
    reason: Option<String>,
    /// Co-sign another operator's override note
    #[arg(long, value_name = "FILE")]
    note: Option<PathBuf>,
    /// Print the note for the next operator instead of submitting it
    #[arg(long)]
    print: bool,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

/// Arguments of `override list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only for this proposal
    #[arg(long, value_name = "ID")]
    proposal: Option<String>,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    match verb {
        Verb::Sign(args) => sign(args, env).await,
        Verb::List(args) => {
            let proposal_id = match &args.proposal {
                Some(typed) => resolve(&session, typed).await?,
                None => String::new(),
            };
            let response = session
                .client
                .list_overrides(ListOverridesRequest {
                    proposal_id,
                    consistency: session.consistency,
                })
                .await?;
            env.succeed(&response)
        }
    }
}

fn print_note(signed: &Signed<Override>, env: &Env) -> CommandResult {
    env.printer.raw(&signed.to_bytes())?;
    env.printer.say("Next, another operator signs and submits the printed note:");
    env.printer.say(format!("  {}", shell::quorate("override sign").option("--note", NOTE)));
    Ok(Exit::Ok)
}

async fn sign(args: SignArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let signer = Signer::of(args.key.as_deref(), &session.context)?;
    let signed = match &args.note {
        Some(path) => signer.add_to::<Override>(path)?,
        None => signer.sign(begin(&args, &session, env).await?)?,
    };
    if quorate_attest::offline_start::is_permit(&signed.statement) {
        // Only `permit sign` consults the key's guard.
        return Err(
            Failure::usage("this note is an emergency permit").help("quorate permit sign --help")
        );
    }
    let Override { rule, scope, reason, .. } = &signed.statement;
    let charter = match session.charter().await {
        // Adding a signature to a note needs no coordinator.
        Err(_) if args.print => return print_note(&signed, env),
        charter => charter?,
    };
    let needed = Override::operators_needed(rule).map_or(0, |it| charter.operators_needed(it));
    let signers = signed.lines.iter().filter_map(|line| charter.operator_of_line(line));
    let have = charter.count_operators(signers.map(VerifierKey::name));
    if charter.has_parties() && have < needed {
        let progress = format!("{have} of {needed} parties have signed the override of {rule}");
        if !args.print {
            let help = format!("repeat this command with `--print > {}`", next_note(have));
            return Err(Failure::known(ErrorCode::RoleNotAllowed, progress).help(help));
        }
        env.printer.raw(&signed.to_bytes())?;
        let mut next =
            shell::quorate("override sign").option("--note", next_note(have)).to_string();
        if have + 1 < needed {
            next += &format!(" --print > {}", next_note(have + 1));
        }
        env.printer.say(format!("{progress}. Next, an operator of another party runs:"));
        env.printer.say(format!("  {next}"));
        return Ok(Exit::Ok);
    }
    if args.print {
        return print_note(&signed, env);
    }
    if signed.lines.len() < needed as usize {
        let scope = scope.to_string();
        let first = shell::quorate("override sign")
            .option("--rule", rule)
            .option("--proposal", short(&scope))
            .option("--reason", reason.to_text())
            .flag("--print");
        let why =
            format!("an override of {rule} needs {needed} operators, and only you have signed");
        return Err(
            Failure::known(ErrorCode::RoleNotAllowed, why).help(format!("{first} > {NOTE}"))
        );
    }
    let response = session
        .client
        .submit_override(SubmitOverrideRequest {
            note: signed.to_bytes(),
            validate_only: args.mutation.dry_run,
            request_id: args.mutation.request_id(),
        })
        .await?;
    env.printer.print(&response)?;
    if !args.mutation.dry_run {
        // The override is on record; `proposal show` names a successor if this look-up fails.
        drop(name_successor(&scope.to_string(), &session, env).await);
    }
    Ok(Exit::Ok)
}

/// Names the file with the signatures of `parties`. A command cannot print into the file that it reads.
fn next_note(parties: u32) -> String {
    if parties > 1 { format!("override-{parties}.note") } else { NOTE.to_owned() }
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

async fn begin(args: &SignArgs, session: &Session, env: &Env) -> Result<Override, Failure> {
    let missing = || Failure::usage("give --rule, --proposal and --reason, or else --note");
    let (Some(rule), Some(typed), Some(reason)) = (&args.rule, &args.proposal, &args.reason) else {
        return Err(missing());
    };
    if ms_of(args.span) > OVERRIDE_MAX.get() {
        return Err(Failure::usage("--for: an override lasts at most an hour"));
    }
    if Override::operators_needed(rule).is_none() {
        return Err(Failure::usage(format!("the rule {rule} cannot be overridden")));
    }
    let id = resolve(session, typed).await?;
    let statement = successor::newest(session, id, |it| env.printer.explain(it.describe())).await?;
    let charter = session.charter().await?;
    Ok(Override {
        origin: statement.origin.clone(),
        epoch: statement.epoch,
        cluster: statement.cluster.clone(),
        rule: rule.clone(),
        scope: statement.id(),
        reason: sentence("--reason", reason, &charter)?,
        expires: clock::in_span(args.span)?,
        nonce: nonce()?,
    })
}
