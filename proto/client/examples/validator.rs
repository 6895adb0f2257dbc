//! Approves every proposal of one kind and target, and verifies the decisions, until it is stopped.
//!
//! ```console
//! $ cargo run -p quorate-client --example validator -- auditor/operator restart member:n1
//! ```
#![allow(clippy::print_stdout, reason = "the example prints what it does")]

use std::collections::BTreeSet;
use std::process::ExitCode;

use quorate_client::{Client, DecisionState, Error, ErrorKind, Filter, Verdict};

async fn run(folder: &str, filter: &Filter) -> Result<(), Error> {
    let client = Client::open(folder)?;
    tokio::try_join!(vote(&client, filter), verify(&client, filter)).map(drop)
}

async fn vote(client: &Client, filter: &Filter) -> Result<(), Error> {
    let mut proposals = client.watch_proposals(filter).await?;
    loop {
        let proposal = proposals.next().await?;
        // Your own checks of `proposal.statement` go here.
        if !proposal.needs_my_vote {
            continue;
        }
        match client.vote(&proposal, Verdict::Approve).await {
            Ok(tally) => println!("approved {}: {} of {}", proposal.id, tally.have, tally.need),
            Err(error) if error.kind() == ErrorKind::ProposalClosed => {}
            Err(error) => return Err(error),
        }
    }
}

async fn verify(client: &Client, filter: &Filter) -> Result<(), Error> {
    let mut decisions = client.watch_decisions(filter, 0).await?;
    let mut seen = BTreeSet::new();
    loop {
        // A decision comes again with each change of its state. In the first it has no certificate.
        let decision = decisions.next().await?;
        if decision.state == DecisionState::Decided || !seen.insert(decision.leaf_index) {
            continue;
        }
        match client.verify(&decision).await {
            Ok(proof) => println!("verified decision {} on {}", proof.token, proof.proposal_id),
            Err(error) if error.kind() == ErrorKind::Voided => println!("{error}"),
            Err(error) => return Err(error),
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [folder, kind, target] = arguments.as_slice() else {
        eprintln!("usage: validator FOLDER KIND TARGET");
        return ExitCode::from(2);
    };
    if let Err(error) = run(folder, &Filter::new().kind(kind).target(target)).await {
        eprintln!("error: {error}");
    }
    ExitCode::FAILURE
}
