//! Makes decisions one at a time. The other votes precede the deciding one, and the executor then claims and reports to free
//! the slot.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_attest::log_time::Span;
use quorate_attest::number::DecisionNumber;
use quorate_attest::proposal::Proposal;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_proto::client::{Client, request_id};
use quorate_proto::pb::v1::votes_client::VotesClient;
use quorate_proto::pb::v1::{
    ClaimRequest, ObserveRequest, OpenProposalRequest, ReportRequest, SubmitVoteRequest,
};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::deployment::Deployment;
use crate::halt::{Parties, halt};
use crate::history::{claim, report};
use crate::leader::{connect, leader};
use crate::world::{World, now};

/// How long a proposal may be open.
const OPEN_FOR: Span = Span::from_secs(600);
/// The interval of the executor's observations, well within the charter's freshness.
const OBSERVE_EVERY: Duration = Duration::from_secs(7);

pub(super) struct DecisionMaker {
    world: World,
    /// As the first operator, who opens and hands in all votes.
    client: Client,
    /// The last votes go straight to the leader.
    votes: VotesClient<Channel>,
    /// As the agent that carries it out.
    executor: Client,
    decided: u64,
    /// When the executor last reported.
    observed: Option<Instant>,
}

/// A decision was made.
pub(super) struct TimedDecision {
    /// When its last vote was sent.
    pub(super) sent: Instant,
    /// When that vote was acknowledged.
    pub(super) acknowledged: Instant,
    /// The head that contains it has this size at least.
    pub(super) size: u64,
    proposal: Proposal,
    number: DecisionNumber,
}

impl DecisionMaker {
    pub(super) async fn new(deployment: &Deployment, world: World) -> Result<Self> {
        let client = deployment.client(deployment.ids())?;
        let votes = last_votes(deployment, &client).await?;
        let folder = deployment.root().join(format!("agent-{}", world.agents[0].member));
        let executor = deployment.client_of(&folder, deployment.ids())?;
        Ok(Self { world, client, votes, executor, decided: 0, observed: None })
    }

    /// Connects to the current leader, and returns the size of the log.
    pub(super) async fn follow(&mut self, deployment: &Deployment) -> Result<u64> {
        self.votes = last_votes(deployment, &self.client).await?;
        // Under load a follower is behind, and refuses a watch beyond its log.
        let mut size = u64::MAX;
        for id in deployment.ids() {
            size = size.min(self.client.status_of(id, false).await?.log_size);
        }
        Ok(size)
    }

    /// The bytes of a note with one vote.
    pub(super) fn one_vote(&self) -> Result<Vec<u8>> {
        let vote = Vote::on(&self.proposal()?, VoteChoice::Approve);
        Ok(self.world.operators[0].signed(vote).to_bytes())
    }

    /// Has the next decision made.
    pub(super) async fn decide(&mut self) -> Result<TimedDecision> {
        self.decided += 1;
        self.observe().await?;
        let proposal = self.proposal()?;
        let text = proposal.text().into_bytes();
        self.client.open_proposal(OpenProposalRequest { text, ..Default::default() }).await?;
        let vote = Vote::on(&proposal, VoteChoice::Approve);
        // Under version 2 a majority of the operators decides a halt.
        let need = self.world.operators.len() / 2 + 1;
        let mut notes: Vec<Vec<u8>> = (self.world.operators.iter().take(need))
            .map(|operator| operator.signed(vote.clone()).to_bytes())
            .collect();
        let last = notes.pop().context("an operator")?;
        for note in notes {
            self.client.submit_vote(SubmitVoteRequest { note, ..Default::default() }).await?;
        }
        let request_id = request_id();
        let request = SubmitVoteRequest { note: last, request_id, ..Default::default() };
        let sent = Instant::now();
        let answer = self.votes.submit_vote(request).await?.into_inner();
        let acknowledged = Instant::now();
        let waiting = answer.waiting_for.iter().map(|refusal| &*refusal.reason);
        let waiting = waiting.collect::<Vec<_>>().join(", ");
        let decision =
            answer.decision.with_context(|| format!("nothing was decided: {waiting}"))?;
        let (number, size) = (DecisionNumber::new(decision.number)?, decision.leaf_index + 1);
        Ok(TimedDecision { sent, acknowledged, size, proposal, number })
    }

    /// Keeps the executor's observation fresh: nothing is decided for a silent agent.
    async fn observe(&mut self) -> Result<()> {
        if self.observed.is_some_and(|at| at.elapsed() < OBSERVE_EVERY) {
            return Ok(());
        }
        let (charter, agent, now) = (&self.world.charter.statement, &self.world.agents[0], now()?);
        // Only a fact that has changed is replicated at once.
        let facts = vec![format!("decided {}", self.decided).parse()?];
        let observe = agent.observation(charter, &self.world.cluster, now.get(), now, facts)?;
        let (request, sent) = (ObserveRequest { note: observe.to_bytes() }, Instant::now());
        loop {
            let answers = self.executor.observe_everywhere(request.clone()).await;
            if answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(|it| it.replicated)) {
                self.observed = Some(sent);
                return Ok(());
            }
            ensure!(sent.elapsed() < OBSERVE_EVERY, "the executor's observation is not replicated");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Claims it and reports that it was done.
    pub(super) async fn finish(&mut self, decided: &TimedDecision) -> Result<()> {
        let TimedDecision { proposal, number, .. } = decided;
        let agent = &self.world.agents[0];
        let note = agent.signer.signed(claim(agent, proposal, *number, 1)?).to_bytes();
        let claimed = self.executor.claim(ClaimRequest { note, ..Default::default() }).await?;
        ensure!(claimed.fresh, "another process has claimed decision {number}");
        let now = now()?;
        let note = agent.signer.signed(report(agent, proposal, *number, (now, now))).to_bytes();
        let reported = self.executor.report(ReportRequest { note, ..Default::default() }).await?;
        ensure!(reported.slot_freed, "decision {number} keeps its slot");
        Ok(())
    }

    fn proposal(&self) -> Result<Proposal> {
        let world = &self.world;
        let parties = Parties {
            cluster: &world.cluster,
            proposer: world.operators[0].vkey().name(),
            executor: &world.agents[0].name,
        };
        let (charter, nth) = (&world.charter.statement, self.decided);
        halt(charter, &parties, &nth.to_string(), nth, OPEN_FOR)
    }
}

async fn last_votes(deployment: &Deployment, client: &Client) -> Result<VotesClient<Channel>> {
    let folder = deployment.operator(deployment.chair());
    Ok(VotesClient::new(connect(deployment, leader(client).await?, &folder)?))
}
