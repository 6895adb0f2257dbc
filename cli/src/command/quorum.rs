//! `quorate quorum`: lists the coordinators, and moves their leadership.

use clap::{Args, Subcommand};
use quorate_proto::pb::v1::{ListCoordinatorsRequest, TransferLeaderRequest};

use crate::args::Expect;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Subcommands of `quorum`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the coordinators, the leader, replication lag and the remaining fault tolerance
    #[command(after_help = "\
Examples:
  quorate quorum list
  quorate quorum list --stale -o json")]
    List,
    /// Transfer leadership to the given coordinator, or to the most up-to-date one
    #[command(after_help = "\
Examples:
  quorate quorum transfer-leader
  quorate quorum transfer-leader --to 2 --expect-leader 1")]
    TransferLeader(TransferArgs),
}

/// Arguments of `quorum transfer-leader`.
#[derive(Debug, Args)]
pub(crate) struct TransferArgs {
    /// The new leader's id
    #[arg(long, value_name = "ID")]
    to: Option<u64>,
    #[command(flatten)]
    expect: Expect,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let session = env.session()?;
    session.learn_authorities().await;
    match verb {
        Verb::List => {
            let request = ListCoordinatorsRequest { consistency: session.consistency };
            env.printer.print(&session.client.list_coordinators(request).await?)?;
        }
        Verb::TransferLeader(args) => {
            let response = session
                .client
                .transfer_leader(TransferLeaderRequest {
                    to: args.to.unwrap_or(0),
                    expect: Some(args.expect.message(None)),
                })
                .await?;
            env.printer.print(&response)?;
        }
    }
    Ok(Exit::Ok)
}
