//! Building proposals, and reading them from the coordinators.

pub mod ballot;
mod build;
pub mod bundle;
pub mod declare;
pub mod executors;
pub mod former;
pub(crate) mod last_known;
pub(crate) mod overrides;
pub(crate) mod place;
pub mod preflight;
pub mod restart;
pub mod stall;
pub mod start_wait;
pub mod step;
pub mod successor;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::ProposalId;
use quorate_attest::text::Statement;
use quorate_node::voter::vote::Abstention;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    GetProposalRequest, ListProposalsRequest, ListProposalsResponse, Proposal, ProposalState, View,
};

use crate::failure::Failure;
use crate::session::Session;

pub(crate) use build::check_time_to_live;
pub use build::{Draft, open_draft};

/// Reads pages until there are `limit` proposals or no more.
pub async fn list(
    session: &Session,
    mut request: ListProposalsRequest,
    limit: usize,
) -> Result<ListProposalsResponse, Failure> {
    let mut found = ListProposalsResponse::default();
    loop {
        let left = limit.saturating_sub(found.proposals.len());
        request.page_size = i32::try_from(left.min(1_000)).unwrap_or(1_000);
        let page = session.client.list_proposals(request.clone()).await?;
        found.proposals.extend(page.proposals);
        found.read = page.read;
        found.next_page_token = page.next_page_token.clone();
        if page.next_page_token.is_empty() || found.proposals.len() >= limit {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

/// Resolves a proposal id or a prefix of one.
///
/// # Errors
/// No proposal matches, or several do.
pub async fn resolve(session: &Session, typed: &str) -> Result<String, Failure> {
    let hex = typed.trim_end_matches('…');
    let hex = hex.strip_prefix("sha256:").unwrap_or(hex);
    let whole = format!("sha256:{hex}");
    if whole.parse::<ProposalId>().is_ok() {
        return Ok(whole);
    }
    if hex.len() < 4 || !hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(Failure::usage(format!(
            "{typed:?} is not a proposal id or a prefix of at least four digits"
        ))
        .help("quorate proposal list"));
    }
    let request = ListProposalsRequest {
        consistency: session.consistency,
        view: View::Basic.into(),
        ..ListProposalsRequest::default()
    };
    let known = list(session, request, 10_000).await?;
    let among = if known.next_page_token.is_empty() { "" } else { " among the newest 10,000" };
    let mut begin = known.proposals.iter().filter(|one| one.id.starts_with(&whole));
    match (begin.next(), begin.next()) {
        (Some(only), None) => Ok(only.id.clone()),
        (None, _) => Err(Failure::usage(format!("no proposal{among} begins with {hex}"))
            .known_as(ErrorCode::UnknownProposal)
            .with("name", typed)
            .help("quorate proposal list")),
        (Some(_), Some(_)) => Err(Failure::usage(format!("several proposals begin with {hex}"))
            .help("quorate proposal list")),
    }
}

/// Fetches and parses a proposal, and verifies its id against its text.
pub async fn fetch(
    session: &Session,
    id: &str,
) -> Result<(quorate_attest::proposal::Proposal, Proposal), Failure> {
    let response = session
        .client
        .get_proposal(GetProposalRequest {
            id: id.to_owned(),
            consistency: session.consistency,
            view: View::Full.into(),
        })
        .await?;
    let message = response.proposal.unwrap_or_default();
    let text = String::from_utf8(message.text.clone())
        .map_err(|_| Failure::unverified("the proposal's text is not UTF-8"))?;
    let statement = quorate_attest::proposal::Proposal::parse(&text)
        .map_err(|error| Failure::unverified(format!("the proposal's text is invalid: {error}")))?;
    if statement.id().to_string() != id {
        return Err(Failure::unverified("the coordinator returned a different proposal")
            .with("have", statement.id())
            .with("want", id));
    }
    Ok((statement, message))
}

/// Returns one line for each observer that has given a reason for not voting on an open proposal.
pub async fn abstentions(proposal: &Proposal, session: &Session) -> Result<Vec<String>, Failure> {
    let missing = proposal.tally.as_ref().map(|tally| tally.missing.as_slice()).unwrap_or_default();
    if proposal.state() != ProposalState::Open || missing.is_empty() {
        return Ok(Vec::new());
    }
    let mut lines = Vec::new();
    for fact in session.facts(&proposal.cluster, session.consistency).await?.facts {
        let is_reason =
            fact.key == FactKind::Abstains && missing.iter().any(|it| it.name == fact.agent);
        if let Some(why) = Abstention::reason(&fact.values, &proposal.id).filter(|_| is_reason) {
            lines.push(format!("{} abstains: {why}", quorate_proto::names::last(&fact.agent)));
        }
    }
    Ok(lines)
}
