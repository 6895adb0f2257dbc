//! The part of `quorate recover` that declares the members on the lost hosts dead.

use std::time::Duration;

use clap::Args;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::Param;
use quorate_ops::guide::recovery_plan::submit;
use quorate_ops::incarnation::{Declare, IncarnationPlan};
use quorate_ops::session::Session;
use quorate_proto::shell;

use super::proposal::wait_for;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::short;

/// The options of `recover plan` for the declaration.
#[derive(Debug, Default, Args)]
pub(super) struct DeclarationArgs {
    /// The etcd member that restarts alone; all others are attested as powered off [default: the
    /// only member on a surviving shared host]
    #[arg(long, value_name = "MEMBER", help_heading = "Declaration")]
    survivor: Option<MemberId>,
    /// Declare members of this cluster only
    #[arg(long, value_name = "NAME", help_heading = "Declaration")]
    cluster: Option<ClusterId>,
    /// The revisions that may be lost: N, unknown, N+unknown, unrelated or any [default: the loss that the plan shows]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option, help_heading = "Declaration")]
    accept_loss: Option<AcceptedLoss>,
    /// The time until the declaration must be opened, at most 6 days [default: 12h]
    #[arg(long, value_name = "SPAN", value_parser = parse_validity, help_heading = "Declaration")]
    expires: Option<Duration>,
    /// A parameter of the declaration: copy=none, bump-revision=N or work-ms=N
    #[arg(long = "param", value_name = "KEY=VALUE", value_parser = parse_param, help_heading = "Declaration")]
    params: Vec<Param>,
    /// Attest that the lost hosts also stay off until the survivor has started, which then does not wait for them
    #[arg(long, help_heading = "Declaration")]
    stays_off: bool,
    /// Recover only the coordinators
    #[arg(long, help_heading = "Declaration",
        conflicts_with_all = ["survivor", "cluster", "accept_loss", "expires", "params", "stays_off"])]
    no_declaration: bool,
}

/// The coordinators refuse a proposal that is valid for more than 7 days, its waits included.
fn parse_validity(text: &str) -> Result<Duration, String> {
    let span = parse_span(text)?;
    if span > Duration::from_hours(6 * 24) {
        return Err("the limit is 6 days".to_owned());
    }
    Ok(span)
}

pub(super) fn parse_param(text: &str) -> Result<Param, String> {
    let param = text.split_once('=').and_then(|(key, value)| format!("{key} {value}").parse().ok());
    param.ok_or_else(|| "write it as KEY=VALUE".to_owned())
}

impl DeclarationArgs {
    pub(super) fn choices(&self) -> Option<Declare> {
        (!self.no_declaration).then(|| Declare {
            cluster: self.cluster.clone(),
            survivor: self.survivor.clone(),
            accept_loss: self.accept_loss,
            valid_for: self.expires,
            params: self.params.clone(),
            stays_off: self.stays_off,
        })
    }
}

/// Submits the plan's proposals, and waits up to `limit` for each declaration's outcome.
pub(super) async fn open(
    plan: &IncarnationPlan,
    session: &Session,
    limit: Option<Duration>,
    env: &Env,
) -> CommandResult {
    let mut exit = Exit::Ok;
    for bundle in submit(plan, session, limit, env).await? {
        let (cluster, id) = (&bundle.proposal().cluster, bundle.proposal().id().to_string());
        let show = shell::quorate("proposal show").argument(short(&id));
        env.printer.explain(format!("The declaration for {cluster} is submitted: {show}"));
        if let Some(limit) = limit {
            let ended = wait_for(session, &id, limit, env).await?;
            exit = if exit == Exit::Ok { ended } else { exit };
        }
    }
    let status = shell::quorate("status");
    if limit.is_none() || exit != Exit::Ok || plan.declarations().is_empty() {
        env.printer.explain(format!("Next, for the state of the recovery: {status}"));
        return Ok(exit);
    }
    env.printer.explain("Next, on each new or wiped host:");
    env.printer.explain("  sudo quorate up  # the operators then run `quorate apply`");
    env.printer
        .explain(format!("Once they run, `{status}` prints the steps that rejoin the members."));
    Ok(exit)
}
