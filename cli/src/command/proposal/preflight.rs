//! Printing of the executors' preflights.

use std::time::Duration;

use quorate_attest::preflight::{self, ACCEPT_LOSS_PARAM, AcceptedLoss, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_ops::failure::Failure;
use quorate_ops::proposal::fetch;
use quorate_ops::proposal::preflight::{LOOK, verified};
use quorate_ops::session::Session;
use quorate_proto::pb::v1 as pb;
use quorate_proto::pb::v1::ProposalState;
use tokio::time::Instant;

use crate::env::Env;
use crate::view;

/// The time that a vote waits for the preflight of an open proposal.
const BEFORE_VOTE_MAX: Duration = Duration::from_secs(15);

/// Shows the preflights of an open proposal before a vote on it, and waits briefly for missing ones.
pub(in crate::command) async fn show_before_vote(
    session: &Session,
    proposal: &Proposal,
    mut shown: pb::Proposal,
    env: &Env,
) -> Result<(), Failure> {
    let charter = session.charter().await?;
    if !preflight::is_required(&charter, proposal) {
        if proposal.params(ACCEPT_LOSS_PARAM).next().is_some() {
            env.printer
                .explain(format!("this vote accepts a loss of: {}", AcceptedLoss::of(proposal)));
        }
        return Ok(());
    }
    let is_open = |shown: &pb::Proposal| {
        matches!(shown.state(), ProposalState::Open | ProposalState::Approved)
    };
    let is_pending =
        |shown: &pb::Proposal| is_open(shown) && shown.preflights.len() < proposal.executor.len();
    let opened = view::ms(shown.opened.as_ref()).unwrap_or(0);
    let age = Duration::from_millis(crate::output::time::now_ms().saturating_sub(opened));
    let end = Instant::now() + BEFORE_VOTE_MAX.saturating_sub(age);
    if is_pending(&shown) && Instant::now() < end {
        env.printer.explain("waiting for the executor's preflight (at most 15s)");
    }
    while is_pending(&shown) && Instant::now() < end {
        tokio::time::sleep(LOOK).await;
        (_, shown) = fetch(session, &shown.id).await?;
    }
    if !is_open(&shown) {
        return Ok(());
    }
    let accepted = AcceptedLoss::of(proposal);
    let mut results = Vec::new();
    for one in &shown.preflights {
        let signed = verified(one, &charter, proposal, Purpose::Opened)?;
        results.push(pb::Preflight::evaluated(&signed, accepted));
    }
    show(&results, env);
    if is_pending(&shown) {
        env.printer
            .explain("an executor has not reported its preflight; nothing is decided until it has");
    }
    if results.is_empty() || results.iter().any(|result| !result.loss.is_empty()) {
        env.printer.explain(format!("this vote accepts a loss of: {accepted}"));
    }
    Ok(())
}

/// Prints preflights on standard error.
pub(super) fn show(preflights: &[pb::Preflight], env: &Env) {
    for preflight in preflights {
        let mut paper = env.printer.aside();
        view::draw_preflight(&mut paper, preflight);
        env.printer.explain_page(paper);
    }
}
