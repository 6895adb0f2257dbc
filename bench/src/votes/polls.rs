//! The deployment for the votes: many operators, and enough open proposals for one round.
//!
//! The charter requires all operators and one of them never votes, so every vote is counted and none makes a decision.
//! Between rounds the proposers withdraw the open proposals, and the next round waits until the coordinators have
//! finished with them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_attest::charter::{AgentLine, AgentMode, Charter, ClusterLine, MemberLine};
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::key::{NoteSigner, VerifierKey};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Class;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_proto::client::{Client, request_id};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{OpenProposalRequest, SubmitVoteRequest, VetoProposalRequest, View};
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;

use super::CONNECTIONS_MAX;
use super::ballots::{Ballot, Ballots};
use crate::deployment::Deployment;
use crate::halt::{Parties, halt, withdrawal};
use crate::leader::{certified, connect, leader};
use crate::shape::Shape;
use crate::world::{CLUSTER, NETWORK, World, fixed_secret, last};

pub(super) const VOTERS: usize = 63;
/// Open proposals of one operator, as many as there may be.
const PER_PROPOSER: usize = 8;
/// Open proposals of one cluster, as many as there may be.
const PER_CLUSTER: usize = 64;
/// So many clusters have room for all of them.
const CLUSTERS: usize = (VOTERS + 1) * PER_PROPOSER / PER_CLUSTER;
/// The most votes there can be for one round.
pub(super) const VOTES_MAX: usize = CLUSTERS * PER_CLUSTER * VOTERS;
/// Longer than a round. The log remembers for so long that a proposal has ended.
const OPEN_FOR: Span = Span::from_secs(60);
/// All votes come from one caller, which yields to the proposers for this long.
const YIELDS_FOR: Duration = Duration::from_secs(1);

/// An operator with a client of its own.
struct Proposer {
    signer: NoteSigner,
    client: Client,
    open: Vec<Proposal>,
}

/// The running deployment.
pub(super) struct Polls {
    deployment: Deployment,
    client: Client,
    charter: Arc<Charter>,
    clusters: Vec<(ClusterId, KeyName)>,
    chairs: Vec<Proposer>,
    /// To the leader: votes are cast on them.
    connections: Vec<Channel>,
    leader: u64,
    term: u64,
    false_elections: u64,
    opened: u64,
}

impl Polls {
    pub(super) async fn start(binary: &Path, root: &Path) -> Result<Self> {
        let operators = (0..=VOTERS).map(|at| format!("v{at:02}")).collect();
        // etcd admits 5,000 concurrent writes. Admit about as many, so that admission control does not affect the
        // comparison.
        let shape = Shape { operators, connections: 4_096, writes: 4_096, ..Shape::default() };
        let mut deployment = Deployment::of(shape, binary, root)?;
        let world = World::changed(root, unanimous)?;
        deployment.start_all().await?;
        let client = deployment.client(deployment.ids())?;
        let charter = Arc::new(world.charter.statement);
        let agents = charter.cluster.iter().map(|line| {
            let agent = charter.agents(&line.name).next().context("every cluster has an agent")?;
            Ok((line.name.clone(), agent.key.name().clone()))
        });
        let clusters = agents.collect::<Result<Vec<_>>>()?;
        let chairs = world.operators.into_iter().map(|signer| {
            let folder = deployment.operator(last(signer.vkey().name()));
            let client = deployment.client_of(&folder, deployment.ids())?;
            Ok(Proposer { signer, client, open: Vec::new() })
        });
        let chairs = chairs.collect::<Result<Vec<Proposer>>>()?;
        let mut polls = Self {
            deployment,
            client,
            charter,
            clusters,
            chairs,
            connections: Vec::new(),
            leader: 0,
            term: 0,
            false_elections: 0,
            opened: 0,
        };
        polls.follow().await?;
        polls.false_elections = 0;
        Ok(polls)
    }

    /// Connects to the current leader. No coordinator was stopped, so a new term is a false election.
    pub(super) async fn follow(&mut self) -> Result<()> {
        let leads = leader(&self.client).await?;
        let term = self.client.status_of(leads, false).await?.term;
        self.false_elections += term.saturating_sub(self.term);
        self.term = term;
        if leads != self.leader {
            let folder = self.deployment.operator(self.deployment.chair());
            let connections =
                (0..CONNECTIONS_MAX).map(|_| connect(&self.deployment, leads, &folder));
            (self.leader, self.connections) = (leads, connections.collect::<Result<_>>()?);
        }
        Ok(())
    }

    /// Returns the number of terms that began although no coordinator was stopped.
    pub(super) fn false_elections(&self) -> u64 {
        self.false_elections
    }

    /// The bytes of a note with one vote: what etcd is given to store.
    pub(super) fn one_vote(&self) -> Result<Vec<u8>> {
        let proposal = self.proposal(0, 0)?;
        Ok(self.chairs[0].signer.signed(Vote::on(&proposal, VoteChoice::Approve)).to_bytes())
    }

    /// Opens proposals for `votes` votes or a few more, and has them signed, `together` in each
    /// note.
    pub(super) async fn ballots(
        &mut self,
        votes: usize,
        together: usize,
        connections: usize,
    ) -> Result<Ballots> {
        let wanted = votes.clamp(1, VOTES_MAX).div_ceil(VOTERS);
        for at in 0..wanted {
            let proposal = self.proposal(at, self.opened)?;
            self.opened += 1;
            let count = self.chairs.len();
            self.chairs[at % count].open.push(proposal);
        }
        try_join_all(self.chairs.iter_mut().map(Proposer::open)).await?;
        let opened = Instant::now();
        let open = self.chairs.iter().flat_map(|chair| &chair.open);
        let signers: Vec<&NoteSigner> =
            self.chairs[1..].iter().map(|chair| &chair.signer).collect();
        let mut ballots = Vec::with_capacity(votes / together + 1);
        for proposal in open {
            let vote = Vote::on(proposal, VoteChoice::Approve);
            for some in signers.chunks(together) {
                let lines = some.iter().map(|signer| signer.sign(&vote)).collect();
                let note = Signed::new(vote.clone(), lines).to_bytes();
                // As agents ask.
                let (request_id, view) = (request_id(), View::Basic.into());
                let request = SubmitVoteRequest { note, request_id, view, ..Default::default() };
                ballots.push(Ballot { request, votes: u32::try_from(some.len())? });
            }
        }
        sleep_until(opened + YIELDS_FOR).await;
        // Neighbours are votes on one proposal. Real ones come as they come.
        Ok(Ballots::new(scattered(ballots), self.connections[..connections].to_vec()))
    }

    /// Withdraws the open proposals, and waits until every coordinator has cosigned the voids.
    pub(super) async fn close(&mut self) -> Result<()> {
        try_join_all(self.chairs.iter_mut().map(Proposer::withdraw)).await?;
        let size = self.client.status_of(self.leader, false).await?.log_size;
        for id in self.deployment.ids() {
            certified(&self.client, id, size).await?;
        }
        Ok(())
    }

    /// The proposal at place `at` of a round; `nth` makes it a new one.
    fn proposal(&self, at: usize, nth: u64) -> Result<Proposal> {
        let (cluster, executor) = &self.clusters[at / PER_CLUSTER];
        let proposer = self.chairs[at % self.chairs.len()].signer.vkey().name();
        halt(&self.charter, &Parties { cluster, proposer, executor }, "poll", nth, OPEN_FOR)
    }
}

impl Proposer {
    async fn open(&mut self) -> Result<()> {
        for proposal in &self.open {
            let text = proposal.text().into_bytes();
            self.client.open_proposal(OpenProposalRequest { text, ..Default::default() }).await?;
        }
        Ok(())
    }

    async fn withdraw(&mut self) -> Result<()> {
        for proposal in self.open.drain(..) {
            let note = self.signer.signed(withdrawal(&proposal)?).to_bytes();
            let request = VetoProposalRequest { note, ..Default::default() };
            if let Err(error) = self.client.veto_proposal(request).await {
                // On a slow machine its time may be over: that ends it as well.
                let ended =
                    error.problem().is_some_and(|it| it.code() == ErrorCode::ProposalClosed);
                ensure!(ended, "not withdrawn: {error}");
            }
        }
        Ok(())
    }
}

/// The same in an order that looks random and is the same in every run.
fn scattered(mut ballots: Vec<Ballot>) -> Vec<Ballot> {
    for at in (1..ballots.len()).rev() {
        let digest = Digest::of(&at.to_be_bytes());
        let bytes = digest.as_bytes().iter().take(6);
        let word = bytes.fold(0, |word, byte| (word << 8) | usize::from(*byte));
        ballots.swap(at, word % (at + 1));
    }
    ballots
}

/// All operators must approve, and there are clusters enough for every proposal.
fn unanimous(charter: &mut Charter) -> Result<()> {
    for line in charter.class.iter_mut().filter(|line| line.class == Class::Cluster) {
        (line.policy.numerator, line.policy.denominator) = (99, 100);
        // Version 2 ignores the share where only operators vote.
        line.policy.min = u32::try_from(VOTERS + 1)?;
    }
    let first = charter.cluster.first().context("a cluster")?.clone();
    for at in 2..=CLUSTERS {
        let name: ClusterId = format!("{CLUSTER}-{at}").parse()?;
        let member = format!("p{at}");
        let key: KeyName = format!("{NETWORK}/agent/{member}").parse()?;
        let signer = NoteSigner::new(key.clone(), fixed_secret(&key));
        let key: VerifierKey = signer.vkey().clone();
        let member = member.parse::<MemberId>()?;
        let (cluster, domain) = (name.clone(), None);
        charter.member.push(MemberLine { cluster, member: member.clone(), domain });
        let cluster = name.clone();
        charter.agent.push(AgentLine { cluster, member, mode: AgentMode::Observer, key });
        charter.cluster.push(ClusterLine { name, ..first.clone() });
    }
    Ok(())
}
