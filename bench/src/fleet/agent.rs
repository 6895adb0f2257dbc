//! A scripted agent. It checks in through the real agent's code, which also tells it when to poll for proposals. Like a real one
//! it watches the log at every coordinator, and reports changed facts. It verifies nothing, because real agents have their own CPUs.
//!
//! The test `an_idle_agent_only_checks_in` shows that a real agent makes no other calls while it is idle.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_attest::agent_statement::Fact;
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::number::DecisionNumber;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading;
use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_proto::client::{CheckIns, Client, ClientOptions, Transport};
use quorate_proto::pb::v1::watch_log_response::Event;
use quorate_proto::pb::v1::{self as pb, Consistency, ProposalState, View};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, sleep_until};

use crate::deployment::{Deployment, WITHIN};
use crate::halt::{Parties, halt};
use crate::history::{claim, report};
use crate::world::{Agent, last, now};

/// The interval of an agent's rounds. It polls in each, unless its cluster is quiet.
const EVERY: Duration = Duration::from_secs(1);
/// The interval at which an agent signs an unchanged reading again.
const RENEW_EVERY: Duration = Duration::from_secs(2);
const OPEN_FOR: Span = Span::from_secs(600);

/// One guarded cluster. Only its first member fails, and only once.
pub(super) struct Cluster {
    charter: Arc<Charter>,
    name: ClusterId,
    is_failing: watch::Sender<bool>,
}

impl Cluster {
    pub(super) fn new(charter: Arc<Charter>, name: ClusterId) -> Self {
        Self { charter, name, is_failing: watch::Sender::new(false) }
    }
}

/// The state of the log as an agent has heard it.
#[derive(Default)]
struct LogProgress {
    certified: u64,
    /// The cluster's decision and its leaf.
    decision: Option<(DecisionNumber, u64)>,
}

pub(super) struct ScriptedAgent {
    cluster: Arc<Cluster>,
    agent: Agent,
    /// Whether it is beside the member that fails.
    is_executor: bool,
    client: Client,
    check_ins: CheckIns,
    /// One for each coordinator.
    watchers: Vec<Client>,
    heard: watch::Sender<LogProgress>,
}

impl ScriptedAgent {
    pub(super) fn new(
        deployment: &Deployment,
        authority: &Authority,
        cluster: &Arc<Cluster>,
        agent: Agent,
    ) -> Result<Self> {
        let network = cluster.charter.origin.network.clone();
        let identity = Identity::new(network, Role::Agent, last(&agent.name))?;
        let transport = Transport::tls(&authority.material(&identity)?)?;
        let client = |ids: Vec<u64>| -> Result<Client> {
            let endpoints = ids.into_iter().map(|id| deployment.endpoint(id));
            let options = ClientOptions { deadline: WITHIN, ..ClientOptions::default() };
            Ok(Client::new(endpoints.collect::<Result<Vec<_>>>()?, &transport, options)?)
        };
        let first = cluster.charter.members(&cluster.name).next().context("a member")?;
        let of_all = client(deployment.ids().collect())?;
        Ok(Self {
            cluster: Arc::clone(cluster),
            is_executor: first.member == agent.member,
            agent,
            check_ins: CheckIns::new(of_all.clone()),
            client: of_all,
            watchers: deployment.ids().map(|id| client(vec![id])).collect::<Result<_>>()?,
            heard: watch::Sender::default(),
        })
    }

    /// Reports that all members are up, until that is replicated.
    pub(super) async fn connect(&self) -> Result<()> {
        let begun = Instant::now();
        while !self.observe(false).await? {
            ensure!(
                begun.elapsed() < WITHIN,
                "no observation of {} is replicated",
                self.agent.name
            );
            sleep(EVERY / 10).await;
        }
        Ok(())
    }

    /// Starts the agent's tasks, with its watches at leaf `size`. Its periodic work is spread as that
    /// of agent number `turn` of `agents`.
    pub(super) fn run(
        self: &Arc<Self>,
        (begun, turn, agents): (Instant, u32, u32),
        size: u64,
        tasks: &mut JoinSet<Result<()>>,
    ) {
        let mut ticks = interval_at(begun + EVERY * turn / agents, EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        tasks.spawn(Arc::clone(self).check_in(begun + CheckIns::QUIET_EVERY * turn / agents));
        tasks.spawn(Arc::clone(self).vote(ticks));
        tasks.spawn(Arc::clone(self).probe());
        for watcher in &self.watchers {
            tasks.spawn(Arc::clone(self).follow(watcher.clone(), size));
        }
    }

    /// Waits for the agent's first certified head.
    pub(super) async fn follows_the_log(&self) {
        // The sender lives as long as `self`.
        let _heard = self.heard.subscribe().wait_for(|heard| heard.certified > 0).await.is_ok();
    }

    /// Fails this agent's member, and takes its restart from the proposal to the report.
    pub(super) async fn recover(&self) -> Result<()> {
        let Self { cluster, agent, client, .. } = self;
        cluster.is_failing.send_replace(true);
        let parties =
            Parties { cluster: &cluster.name, proposer: &agent.name, executor: &agent.name };
        let proposal = Proposal {
            kind: Kind::Restart,
            target: format!("member:{}", agent.member).parse()?,
            ..halt(&cluster.charter, &parties, "fleet", 0, OPEN_FOR)?
        };
        let text = proposal.text().into_bytes();
        client.open_proposal(pb::OpenProposalRequest { text, ..Default::default() }).await?;
        let is_certified =
            |it: &LogProgress| it.decision.is_some_and(|(_, leaf)| leaf < it.certified);
        let decision = self.heard.subscribe().wait_for(is_certified).await?.decision;
        let (number, _) = decision.context("a decision")?;
        let note = agent.signer.signed(claim(agent, &proposal, number, 1)?).to_bytes();
        client.claim(pb::ClaimRequest { note, ..Default::default() }).await?;
        let now = now()?;
        let note = agent.signer.signed(report(agent, &proposal, number, (now, now))).to_bytes();
        let reported = client.report(pb::ReportRequest { note, ..Default::default() }).await?;
        ensure!(reported.slot_freed, "{} keeps its slot", cluster.name);
        cluster.is_failing.send_replace(false);
        Ok(())
    }

    /// Sends the state of every member to every coordinator. Returns whether it is replicated.
    async fn observe(&self, is_failing: bool) -> Result<bool> {
        let (Cluster { charter, name, .. }, now) = (&*self.cluster, now()?);
        let facts = charter.members(name).enumerate().map(|(at, line)| {
            let state = if is_failing && at == 0 { "down" } else { "up" };
            format!("member {} {state}", line.member).parse::<Fact>()
        });
        let facts = facts.collect::<Result<_, _>>()?;
        let note = self.agent.observation(charter, name, now.get(), now, facts)?.to_bytes();
        let answers = self.client.observe_everywhere(pb::ObserveRequest { note }).await;
        Ok(answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(|it| it.replicated)))
    }

    async fn probe(self: Arc<Self>) -> Result<()> {
        let mut changes = self.cluster.is_failing.subscribe();
        loop {
            changes.changed().await?;
            let is_failing = *changes.borrow_and_update();
            self.observe(is_failing).await?;
        }
    }

    /// Renews the reading, and checks in with every coordinator from `first` on.
    async fn check_in(self: Arc<Self>, first: Instant) -> Result<()> {
        sleep_until(first).await;
        let Cluster { charter, name, .. } = &*self.cluster;
        // Without a writer, the coordinators would see an outage in every cluster.
        let is_last = charter.members(name).last().is_some_and(|it| it.member == self.agent.member);
        let role = if is_last { reading::Role::Writer } else { reading::Role::Follower };
        let renew = || -> Result<()> {
            let renewed = self.agent.check_in(charter, name, role, now()?);
            self.check_ins.update(|next| {
                *next = renewed;
                false
            });
            Ok(())
        };
        renew()?;
        // The restarts here need no preflight, so the answers are not read.
        let (answers, _) = mpsc::channel(1);
        let mut streams = JoinSet::new();
        for endpoint in self.client.endpoints() {
            streams.spawn(self.check_ins.clone().run(endpoint.id, answers.clone()));
        }
        loop {
            sleep(RENEW_EVERY).await;
            renew()?;
        }
    }

    async fn vote(self: Arc<Self>, mut ticks: Interval) -> Result<()> {
        let (cluster, consistency) = (self.cluster.name.to_string(), Consistency::Stale.into());
        let open = pb::ListProposalsRequest {
            cluster: cluster.clone(),
            states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
            consistency,
            view: View::Full.into(),
            ..Default::default()
        };
        let facts = pb::ListFactsRequest { cluster, consistency, ..Default::default() };
        let mut voted = BTreeSet::new();
        loop {
            ticks.tick().await;
            let proposals = if self.check_ins.is_quiet() {
                Vec::new()
            } else {
                self.client.list_proposals(open.clone()).await?.proposals
            };
            let is_failing = *self.cluster.is_failing.borrow();
            if is_failing {
                self.client.list_facts(facts.clone()).await?;
            }
            for shown in proposals {
                if shown.state() == ProposalState::Open && voted.insert(shown.id) {
                    let proposal = Proposal::parse(std::str::from_utf8(shown.text.as_ref())?)?;
                    let vote = self.agent.signer.signed(Vote::on(&proposal, VoteChoice::Approve));
                    let (note, view) = (vote.to_bytes(), View::Basic.into());
                    let request = pb::SubmitVoteRequest { note, view, ..Default::default() };
                    // The others may have decided it meanwhile.
                    drop(self.client.submit_vote(request).await);
                }
            }
        }
    }

    async fn follow(self: Arc<Self>, watcher: Client, from_index: u64) -> Result<()> {
        let mut events = watcher.watch(pb::WatchLogRequest { from_index, view: View::Full.into() });
        loop {
            match events.next().await?.event {
                Some(Event::Head(head)) => {
                    self.heard.send_modify(|it| it.certified = it.certified.max(head.size));
                }
                Some(Event::Leaf(leaf))
                    if self.is_executor && *self.cluster.is_failing.borrow() =>
                {
                    if let Leaf::Decision(decision) = Leaf::parse(&leaf.content)?
                        && decision.cluster == self.cluster.name
                    {
                        self.heard
                            .send_modify(|it| it.decision = Some((decision.number, leaf.index)));
                    }
                }
                Some(Event::Leaf(_) | Event::Heartbeat(_)) | None => {}
            }
        }
    }
}
