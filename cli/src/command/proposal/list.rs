//! Listing of proposals, and lookup by id prefix.

use clap::{Args, ValueEnum};
use quorate_attest::id::ClusterId;
use quorate_client::Filter;
use quorate_ops::proposal::list;
use quorate_proto::pb::v1::{ListProposalsRequest, ProposalState};

use crate::command::log::filter;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Arguments of `proposal list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Only this state; repeatable
    #[arg(long = "state", value_enum, value_name = "STATE")]
    states: Vec<State>,
    /// Only this kind
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// Only this target
    #[arg(long, value_name = "TARGET")]
    target: Option<String>,
    /// Maximum number of results
    #[arg(long, default_value_t = 50, value_name = "N")]
    limit: u32,
}

/// A state to filter by.
#[derive(Debug, Clone, Copy, ValueEnum)]
#[repr(i32)]
enum State {
    Open = ProposalState::Open as i32,
    Approved = ProposalState::Approved as i32,
    Decided = ProposalState::Decided as i32,
    Rejected = ProposalState::Rejected as i32,
    Vetoed = ProposalState::Vetoed as i32,
    Withdrawn = ProposalState::Withdrawn as i32,
    Expired = ProposalState::Expired as i32,
    Superseded = ProposalState::Superseded as i32,
    EpochEnded = ProposalState::EpochEnded as i32,
}

pub(super) async fn run(args: &ListArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let request = ListProposalsRequest {
        cluster: args.cluster.as_ref().map(ToString::to_string).unwrap_or_default(),
        states: args.states.iter().map(|state| *state as i32).collect(),
        kind: args.kind.clone().unwrap_or_default(),
        target: args.target.clone().unwrap_or_default(),
        consistency: session.consistency,
        ..ListProposalsRequest::default()
    };
    let wanted =
        Filter::new().cluster(&request.cluster).kind(&request.kind).target(&request.target);
    let response = list(&session, request, usize::try_from(args.limit).unwrap_or(usize::MAX)).await;
    // A coordinator refuses some mistakes, but does not name what was meant.
    let is_suspect = match &response {
        Ok(response) => response.proposals.is_empty(),
        Err(failure) => failure.kind == Exit::Usage,
    };
    if is_suspect {
        filter::check(&session, &wanted).await?;
    }
    let response = response?;
    env.printer.print(&response)?;
    env.printer.note_more(&response.next_page_token);
    Ok(Exit::Ok)
}
