//! The `Votes` service. A vote is acknowledged once it is verified and fsynced on a majority.

use quorate_attest::{signed::Signed, vote::Vote};
use quorate_core::{Body, Novelty, Outcome};
use quorate_proto::pb::v1::{
    ProposalState, SubmitVoteRequest, SubmitVoteResponse, View, votes_server::Votes,
};
use tonic::{Request, Response, Status};

use super::{Context, caller, log::known_view, show};

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Votes for Context {
    async fn submit_vote(
        &self,
        request: Request<SubmitVoteRequest>,
    ) -> Result<Response<SubmitVoteResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let view = known_view(request.view, View::Full)?;
        let vote: Signed<Vote> = self.verified(&request.note).await?;
        let id = vote.statement.proposal;
        let cluster = self.machine(move |machine| {
            machine.state().open().get(&id).map(|open| open.proposal().cluster.clone())
        })?;
        self.expect(request.expect, cluster).await?;
        let voters: Vec<String> = vote.lines.iter().map(|line| line.name.clone()).collect();
        // For one line, the outcome says whether it is new.
        let counted = if voters.len() > 1 { self.counted(&vote)? } else { Vec::new() };
        let body = Body::Vote(vote);
        let (outcome, leaves, applied_index) = if request.validate_only {
            (self.consider(body).await?, 0..0, 0)
        } else {
            let (outcome, written) = self.write(body, &caller, &request.request_id).await?;
            (outcome, written.leaves, written.index)
        };
        let Outcome::Voted { proposal, novelty, standing } = outcome else {
            return Err(Status::internal("unexpected outcome for a vote"));
        };
        let now = self.now();
        let mut waiting_for = show::refusals(&standing.waiting_for, now);
        let (tally, found) = self
            .machine(|machine| {
                show::fit_commands(
                    machine,
                    (&proposal, now),
                    &standing.waiting_for,
                    &mut waiting_for,
                );
                let ledger = machine.state().ledger()?;
                let tally = if view == View::Basic {
                    show::basic_tally(&standing.tally)
                } else {
                    let equivocators = ledger.history().equivocators(&proposal);
                    show::tally(ledger.charter(), &standing, &equivocators)
                };
                let decided = match ledger.history().ended(&proposal) {
                    Some(ended) => Some(ended.cluster.clone()),
                    None => machine
                        .state()
                        .open()
                        .get(&proposal)
                        .map(|open| open.proposal().cluster.clone()),
                };
                Some((tally, decided))
            })?
            .unzip();
        let decision = match (found.flatten(), standing.decision) {
            (Some(cluster), Some(number)) if !request.validate_only => {
                let (cluster, number) = (cluster.as_str(), number.get());
                self.decision_written(leaves, cluster, number).await?
            }
            (Some(_) | None, _) => None,
        };
        let state = match (standing.decision, standing.approved) {
            (Some(_), _) => ProposalState::Decided,
            (None, Some(_)) => ProposalState::Approved,
            (None, None) if standing.tally.is_lost() => ProposalState::Rejected,
            (None, None) => ProposalState::Open,
        };
        Ok(Response::new(SubmitVoteResponse {
            proposal_id: proposal.to_string(),
            state: state.into(),
            tally,
            already_counted: if novelty == Novelty::Repeated { voters } else { counted },
            waiting_for,
            decision,
            applied_index,
        }))
    }
}

impl Context {
    /// Returns the signers of `vote` whose same verdict is counted already.
    fn counted(&self, vote: &Signed<Vote>) -> Result<Vec<String>, Status> {
        let known = self.machine(|machine| {
            machine.state().open().get(&vote.statement.proposal)?.note(vote.statement.verdict)
        })?;
        let known = known.map(|note| note.lines).unwrap_or_default();
        let signers = vote.lines.iter().map(|line| &line.name);
        Ok(signers.filter(|name| known.iter().any(|line| line.name == **name)).cloned().collect())
    }
}
