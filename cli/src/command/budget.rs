//! `quorate budget`: shows rate limits and resets circuit breakers.

use clap::{Args, Subcommand};
use quorate_attest::id::ClusterId;
use quorate_attest::operator_statement::ActKind;
use quorate_proto::pb::v1::ListBudgetsRequest;

use super::agent;
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::CommandResult;

/// Subcommands of `budget`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show each budget's usage, limit, next allowed time, cooldown and circuit breaker
    #[command(after_help = "\
Examples:
  quorate budget show
  quorate budget show --cluster shop -o json")]
    Show(ShowArgs),
    /// Reset a target's circuit breaker, after investigating why its attempts failed
    #[command(after_help = "\
Examples:
  quorate budget reset member:n4 --reason 'disk replaced'
  quorate budget reset member:n4 --reason 'disk replaced' --key ana.pem")]
    Reset(ResetArgs),
}

/// Arguments of `budget show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Only this cluster; the global budget is always shown
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
}

/// Arguments of `budget reset`.
#[derive(Debug, Args)]
pub(crate) struct ResetArgs {
    /// The target whose circuit breaker is open
    target: String,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<std::path::PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    match verb {
        Verb::Show(args) => {
            let response = session
                .client
                .list_budgets(ListBudgetsRequest {
                    cluster: args.cluster.map(|name| name.to_string()).unwrap_or_default(),
                    consistency: session.consistency,
                })
                .await?;
            env.succeed(&response)
        }
        Verb::Reset(args) => {
            let act = agent::ActOf {
                cluster: args.cluster.map(|name| name.to_string()),
                act: ActKind::ResetBreaker,
                subject: args.target,
                evidence: Vec::new(),
                reason: args.reason,
                key: args.key,
            };
            agent::submit_act(&session, act, &args.mutation, env).await
        }
    }
}
