//! After an amendment: statements of the previous epoch, and removed keys.

use quorate_attest::charter::Charter;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_proto::pb::v1::charters_client::ChartersClient;
use quorate_proto::pb::v1::votes_client::VotesClient;
use quorate_proto::pb::v1::{AmendCharterRequest, SubmitVoteRequest, SubmitVoteResponse};
use quorate_tests::client::vote_note;
use tonic::{Code, Response, Status};

use crate::bad_input::site::{Delta, Site, refusal};

/// Amends the charter: the last operator leaves.
async fn without_the_last_operator(site: &Site) -> Charter {
    let charter = site.charter();
    let mut next = charter.clone();
    next.epoch = charter.epoch.next().expect("an epoch");
    next.previous = Some(charter.id());
    let gone = &site.operators[3].name;
    next.operator.retain(|operator| operator.key.name() != gone);
    let lines = site.operators[..3].iter().map(|party| party.signer().sign(&next)).collect();
    let note = Signed::new(next.clone(), lines).to_bytes();
    let request = AmendCharterRequest { note, ..Default::default() };
    let amended = ChartersClient::new(site.operator(0)).amend_charter(request).await;
    amended.unwrap_or_else(|status| panic!("{status:?}\n{}", site.deployment.logs()));
    next
}

async fn submit(site: &Site, vote: &Signed<Vote>) -> Result<Response<SubmitVoteResponse>, Status> {
    let request = SubmitVoteRequest { note: vote.to_bytes(), ..Default::default() };
    VotesClient::new(site.operator(0)).submit_vote(request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_key_and_a_text_of_the_previous_epoch_are_refused() {
    let mut site = Site::begin().await;
    let old: Proposal = site.halt("service:a");
    site.open(&old).await;
    let early = vote_note(&site.operators[1], &old, VoteChoice::Approve);
    submit(&site, &early).await.expect("a vote under its own charter");
    let charter = without_the_last_operator(&site).await;
    site.deployment.charter.statement = charter;

    let late = vote_note(&site.operators[2], &old, VoteChoice::Approve);
    let expected = refusal("EPOCH_MISMATCH", Code::FailedPrecondition, 7, &["have", "want"]);
    let what = "a vote of the epoch before";
    site.refuses(what, Delta::Untouched, expected, submit(&site, &late)).await;

    let new = site.halt("service:b");
    site.open(&new).await;
    let gone = vote_note(&site.operators[3], &new, VoteChoice::Approve);
    let expected = refusal("UNKNOWN_VALIDATOR", Code::PermissionDenied, 8, &["epoch", "key_id"]);
    let what = "a vote of this epoch by a key that left with the last one";
    site.refuses(what, Delta::Untouched, expected, submit(&site, &gone)).await;
    // Signatures that were good for the old text prove nothing about the new one.
    let moved = Signed::new(Vote::on(&new, VoteChoice::Approve), early.lines.clone());
    let expected = refusal("SIGNATURE_INVALID", Code::InvalidArgument, 3, &["key_id"]);
    let what = "a signature moved from the old text to the new one";
    site.refuses(what, Delta::Untouched, expected, submit(&site, &moved)).await;
    site.is_well().await;
}
