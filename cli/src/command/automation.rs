//! `quorate automation`: pauses and resumes new actions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_attest::signed::Signed;
use quorate_ops::clock;
use quorate_ops::failure::Failure;
use quorate_ops::round::Round;
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, nonce, sentence};
use quorate_proto::pauses;
use quorate_proto::pb::v1::SubmitPauseRequest;

use super::round::{Order, Outlet, STANDARD};
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::Paper;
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
  quorate automation resume --reason 'chen is away' --share

With --share or --out, nothing ends until a second operator has run `quorate sign`. That resume ends
every pause in its scope.")]
    Resume(ResumeArgs),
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
#[command(mut_group("Outlet", |group| group.conflicts_with_all(["dry_run", "request_id"])))]
pub(crate) struct ResumeArgs {
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    #[command(flatten)]
    outlet: Outlet,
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
            Pause::submit(&signer.sign(pause.await?)?, &session, &args.common.mutation, env).await
        }
        Verb::Resume(ResumeArgs { reason, outlet, common }) => {
            let signer = Signer::of(common.key.as_deref(), &session.context)?;
            let resume = begin(&session, Automation::Running, &common, &reason, None).await?;
            if outlet.out.is_none() && !outlet.share {
                return Pause::submit(&signer.sign(resume)?, &session, &common.mutation, env).await;
            }
            let mut round = Round::new(resume, Some(&session.charter().await?));
            round.sign([&signer])?;
            outlet.take(&mut round, Path::new(STANDARD), env).await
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

impl Order for Pause {
    fn facts(&self, paper: &Paper) -> Vec<(&'static str, String)> {
        let effect = match (self.automation, self.until) {
            (Automation::Running, _) => "resumes; enough signers end everybody's pause".to_owned(),
            (Automation::Paused, None) => "pauses until a resume".to_owned(),
            (Automation::Paused, Some(until)) => format!("pauses until {}", until.utc()),
        };
        let scope = match &self.cluster {
            Scope::All => "all".to_owned(),
            Scope::Cluster(cluster) => cluster.to_string(),
        };
        vec![
            ("automation", effect),
            ("clusters", scope),
            ("log", format!("{}, epoch {}", self.origin, self.epoch)),
            ("expires", paper.time(self.expires.get())),
            ("reason", self.reason.to_text()),
        ]
    }

    async fn submit(
        note: &Signed<Self>,
        session: &Session,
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
}
