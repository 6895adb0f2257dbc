//! Approves a proposal with a signed vote, lists the decisions, then follows the log until stopped.
//!
//! ```console
//! $ cargo run -p quorate-proto --example validator -- prod/operators/ana sha256:9f3c41… 1=127.0.0.1:7700
//! ```
//!
//! List every coordinator as `ID=HOST:PORT`, and the client fails over between them.

use std::error::Error;
use std::io::{Write as _, stdout};
use std::path::Path;

use quorate_attest::key::NoteSigner;
use quorate_attest::proposal::Proposal;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Verdict, Vote};
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use quorate_proto::key_file;
use quorate_proto::pb::v1::{self as pb, watch_log_response::Event};
use quorate_proto::tls::TlsMaterial;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [identity, id, coordinators @ ..] = arguments.as_slice() else {
        return Err("usage: validator IDENTITY_DIR PROPOSAL_ID ID=HOST:PORT...".into());
    };
    let file = |name: &str| Path::new(identity).join(name);
    let tls = TlsMaterial::load(&file("tls.pem"), &file("tls.key"), &file("ca.pem"))?;
    let mut endpoints = Vec::new();
    for coordinator in coordinators {
        let (id, address) = coordinator.split_once('=').ok_or("expected ID=HOST:PORT")?;
        endpoints.push(Endpoint { id: id.parse()?, address: address.to_owned() });
    }
    let client = Client::new(endpoints, &Transport::tls(&tls)?, ClientOptions::default())?;

    // A coordinator could send any text, so check its digest before signing.
    let request = pb::GetProposalRequest { id: id.clone(), ..Default::default() };
    let text = client.get_proposal(request).await?.proposal.unwrap_or_default().text;
    let proposal = Proposal::parse(std::str::from_utf8(&text)?)?;
    if proposal.id().to_string() != *id {
        return Err(format!("the coordinator sent another proposal: {}", proposal.id()).into());
    }

    // Your own checks of the proposal go here. Never sign both verdicts for one proposal.
    let signer = NoteSigner::new(tls.identity().key_name(), key_file::load(&file("key.pem"))?);
    let note = signer.signed(Vote::on(&proposal, Verdict::Approve)).to_bytes();
    let answer = client.submit_vote(pb::SubmitVoteRequest { note, ..Default::default() }).await?;
    let tally = answer.tally.unwrap_or_default();
    writeln!(stdout(), "votes: {} of {}", tally.have, tally.need)?;

    for decision in client.list_decisions(pb::ListDecisionsRequest::default()).await?.decisions {
        writeln!(stdout(), "decision {}: {} {}", decision.token, decision.kind, decision.target)?;
    }

    let mut watch = client.watch(pb::WatchLogRequest::default());
    loop {
        match watch.next().await?.event {
            Some(Event::Leaf(leaf)) => writeln!(stdout(), "leaf {}: {}", leaf.index, leaf.summary)?,
            Some(Event::Head(head)) => writeln!(stdout(), "certified: {} leaves", head.size)?,
            Some(Event::Heartbeat(_)) | None => {}
        }
    }
}
