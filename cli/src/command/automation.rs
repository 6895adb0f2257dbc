//! `quorate automation`: pauses and resumes new actions.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::{Act, Automation, Pause, Scope};
use quorate_attest::signed::Signed;
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, nonce, sentence};
use quorate_proto::pauses;
use quorate_proto::pb::v1::SubmitPauseRequest;

use super::agent::send_signed_act;
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;

/// The validity period of a signed statement.
const VALIDITY: Duration = Duration::from_secs(600);

/// Subcommands of `automation`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Prevent new actions from starting; abandons, rollbacks and continuations are exempt
    #[command(after_help = "\
Examples:
  quorate automation pause --reason 'CHG-1234' --for 2h
  quorate automation pause --reason 'CHG-1234' --for 2h --cluster shop")]
    Pause(PauseArgs),
    /// End your own pause; two operators together can end all pauses
    #[command(after_help = "\
Examples:
  quorate automation resume --reason 'CHG-1234 done'
  quorate automation resume --reason 'CHG-1234 done' --cluster shop
  quorate automation resume --reason 'chen is away' --print > ana.note
  quorate automation resume --note ana.note --context ben")]
    Resume(ResumeArgs),
    /// Add your party's signature to another party's acknowledgement, reset, close or enrolment
    #[command(after_help = "\
Examples:
  quorate automation cosign act-9f3c41d07a2b.note
  quorate automation cosign act-9f3c41d07a2b.note --dry-run

With parties, `decision ack`, `budget reset` and `incident close` write such a file. The command
submits it once enough parties have signed; --dry-run only shows it.")]
    Cosign(CosignArgs),
}

/// Arguments of `automation cosign`.
#[derive(Debug, Args)]
pub(crate) struct CosignArgs {
    /// The file that another party's command wrote
    #[arg(value_name = "FILE")]
    note: PathBuf,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

/// Arguments of `automation pause`.
#[derive(Debug, Args)]
pub(crate) struct PauseArgs {
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// Duration of the pause
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span)]
    span: Duration,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `automation resume`.
#[derive(Debug, Args)]
pub(crate) struct ResumeArgs {
    /// The reason, in any language, up to 1,000 characters
    #[arg(
        long,
        value_name = "SENTENCE",
        required_unless_present = "note",
        conflicts_with = "note"
    )]
    reason: Option<String>,
    /// Co-sign another operator's resume note; two signatures end every pause in its scope
    #[arg(long, value_name = "FILE", conflicts_with = "cluster")]
    note: Option<PathBuf>,
    /// Print the note for the next operator instead of submitting it
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    common: Common,
}

/// Options of `pause` and `resume`.
#[derive(Debug, Args)]
struct Common {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    match verb {
        Verb::Pause(args) => {
            let signer = Signer::of(args.common.key.as_deref(), &session.context)?;
            let until = Some(clock::in_span(args.span)?);
            let pause = begin(&session, Automation::Paused, &args.common, &args.reason, until);
            submit(&session, &signer.sign(pause.await?)?, &args.common.mutation, env).await
        }
        Verb::Resume(args) => {
            let signer = Signer::of(args.common.key.as_deref(), &session.context)?;
            let signed = match (&args.note, &args.reason) {
                (Some(path), _) => signer.add_to::<Pause>(path)?,
                (None, Some(reason)) => {
                    let resume = begin(&session, Automation::Running, &args.common, reason, None);
                    signer.sign(resume.await?)?
                }
                (None, None) => return Err(Failure::usage("give --reason or --note")),
            };
            if args.print {
                env.printer.raw(&signed.to_bytes())?;
                return Ok(Exit::Ok);
            }
            submit(&session, &signed, &args.common.mutation, env).await
        }
        Verb::Cosign(args) => {
            let act =
                Signer::of(args.key.as_deref(), &session.context)?.add_to::<Act>(&args.note)?;
            let Act { act: kind, subject, cluster, reason, .. } = &act.statement;
            env.printer.say(format!("{kind} {subject} in {cluster}: {}", reason.to_text()));
            let charter = session.charter().await?;
            env.succeed(&send_signed_act(&session, &charter, &act, &args.mutation).await?)
        }
    }
}

async fn begin(
    session: &Session,
    automation: Automation,
    common: &Common,
    reason: &str,
    until: Option<LogTime>,
) -> Result<Pause, Failure> {
    let charter = session.charter().await?;
    if let Some(cluster) = common.cluster.as_ref().filter(|name| charter.cluster(name).is_none()) {
        return Err(Failure::usage(format!("the charter has no cluster {cluster}")));
    }
    Ok(Pause {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: common.cluster.clone().map_or(Scope::All, Scope::Cluster),
        automation,
        until,
        reason: sentence("--reason", reason, &charter)?,
        expires: clock::in_span(VALIDITY)?,
        nonce: nonce()?,
    })
}

async fn submit(
    session: &Session,
    note: &Signed<Pause>,
    mutation: &Mutation,
    env: &Env,
) -> CommandResult {
    let request = SubmitPauseRequest {
        note: note.to_bytes(),
        validate_only: mutation.dry_run,
        request_id: mutation.request_id(),
    };
    let response = session.client.submit_pause(request).await?;
    env.printer.print(&response)?;
    // The pause is on record, so a failure of this look-up must not fail the command.
    if !response.pauses.is_empty()
        && let Ok(charter) = session.charter().await
    {
        pauses::shortfalls(&response.pauses, &charter)
            .iter()
            .for_each(|it| env.printer.explain(it));
    }
    Ok(Exit::Ok)
}
