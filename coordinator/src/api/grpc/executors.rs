//! The `Executors` service: preflights and inspections, and what the agents' check-ins add to other answers.

use std::{sync::Arc, time::Duration};

use quorate_attest::{
    agent_statement::Observe,
    charter::AgentLine,
    id::{ClusterId, KeyName, MemberId},
    log_time::LogTime,
    preflight::{self, Preflight, Purpose},
    proposal::Proposal,
    signed::Signed,
    text::Statement as _,
};
use quorate_core::{Body, Health, Machine, Observers, health};
use quorate_proto::pb::v1::{
    self as pb, CheckInResponse, MemberState, RunPreflightRequest, RunPreflightResponse,
    SubmitPreflightRequest, SubmitPreflightResponse, executors_server::Executors,
};
use tonic::{Request, Response, Status};

use super::{Context, caller, own_text, proposals::read_text};
use crate::replica::authority;

/// A coordinator that has been cut off for longer hands out no preflights of open proposals.
pub(super) const AGE_MAX: Duration = Duration::from_secs(5);

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Executors for Context {
    async fn submit_preflight(
        &self,
        request: Request<SubmitPreflightRequest>,
    ) -> Result<Response<SubmitPreflightResponse>, Status> {
        let caller = caller(&request)?;
        let signed: Signed<Preflight> = self.verified(&request.get_ref().preflight).await?;
        own_text(&caller, &signed.statement.agent)?;
        match signed.statement.purpose {
            Purpose::DryRun => self.presence.finish_dry_run(signed),
            Purpose::Opened => {
                let body = Body::Preflight(signed);
                // One that the machine would refuse costs no Raft entry.
                self.consider(body.clone()).await?;
                self.write(body, &caller, "").await?;
            }
        }
        Ok(Response::new(SubmitPreflightResponse {}))
    }

    async fn run_preflight(
        &self,
        request: Request<RunPreflightRequest>,
    ) -> Result<Response<RunPreflightResponse>, Status> {
        let caller = caller(&request)?;
        let proposal = read_text(&request.get_ref().proposal)?;
        own_text(&caller, &proposal.proposer)?;
        authority::check_operator(&self.handle, Some(&proposal.proposer)).map_err(|no| *no)?;
        let results = self.presence.dry_run(&proposal);
        self.activity.rouse(Some(&proposal.cluster));
        let accepted = self.machine(|machine| machine.state().accepted_loss(&proposal))?;
        let run = |agent: &KeyName| {
            let (state, heard) = self.presence.liveness(agent);
            pb::DryRun {
                agent: agent.to_string(),
                agent_state: state.into(),
                agent_heard: heard.map(Into::into),
                preflight: results.get(agent).map(|it| pb::Preflight::evaluated(it, accepted)),
            }
        };
        let mut runs: Vec<_> = proposal.executor.iter().map(run).collect();
        super::size_limit::fit_preflights(runs.iter_mut().filter_map(|run| run.preflight.as_mut()));
        Ok(Response::new(RunPreflightResponse { runs, coordinator_id: self.handle.own() }))
    }

    async fn inspect(
        &self,
        request: Request<pb::InspectRequest>,
    ) -> Result<Response<pb::InspectResponse>, Status> {
        let request = request.into_inner();
        let max_age = request.max_age.and_then(|age| age.try_into().ok()).unwrap_or_default();
        let agents = self.inspections.of_agents(max_age, &request.known_agents);
        self.activity.rouse(None);
        let own = if request.agents_only { None } else { self.inspections.own().await };
        let coordinator = own.map(|mut own| {
            own.checks.extend(self.machine(super::survivors::check).ok().flatten());
            own.checks.extend(self.machine(super::survivors::check_former_hosts).ok().flatten());
            own.bounded()
        });
        Ok(Response::new(pb::InspectResponse {
            time: Some(self.now().into()),
            coordinator,
            agents,
        }))
    }

    async fn submit_inspection(
        &self,
        request: Request<pb::SubmitInspectionRequest>,
    ) -> Result<Response<pb::SubmitInspectionResponse>, Status> {
        let agent = caller(&request)?.key_name();
        authority::check_caller(&self.handle, &agent, None).map_err(|refused| *refused)?;
        self.inspections.record(agent, request.into_inner(), self.now());
        Ok(Response::new(pb::SubmitInspectionResponse {}))
    }
}

/// Returns the open proposals that lack a passing preflight of `agent`, or need it renewed.
fn awaiting_preflight(machine: &Machine, agent: &KeyName, now: LogTime) -> Vec<Proposal> {
    let state = machine.state();
    let Some(ledger) = state.ledger() else { return Vec::new() };
    let waiting = state.open().values().filter(|open| {
        let proposal = open.proposal();
        let passes = |signed: &Signed<Preflight>| {
            signed.statement.agent == *agent
                && signed.statement.permits(state.accepted_loss(proposal)).is_ok()
                && !signed.statement.is_due(proposal.kind, now)
        };
        proposal.executor.contains(agent)
            && preflight::is_required(ledger.charter(), proposal)
            && !state.preflights(&open.id()).iter().any(passes)
    });
    waiting.map(|open| open.proposal().clone()).collect()
}

impl Context {
    /// Returns what this coordinator asks of `agent`.
    pub(super) fn tasks_of(&self, agent: &KeyName) -> Result<CheckInResponse, Status> {
        let task = |proposal: &Proposal, dry_run| pb::PreflightTask {
            proposal: proposal.text().into_bytes(),
            dry_run,
        };
        let mut tasks = Vec::new();
        if self.handle.age() <= AGE_MAX {
            let open = self.machine(|machine| awaiting_preflight(machine, agent, self.now()))?;
            tasks.extend(open.iter().map(|proposal| task(proposal, false)));
        }
        let dry_runs = self.presence.dry_runs_for(agent);
        tasks.extend(dry_runs.iter().map(|proposal| task(proposal, true)));
        let (inspect, snapshot) = (self.inspections.awaits(agent), self.relay.offer_for(agent));
        Ok(CheckInResponse { tasks, inspect, snapshot })
    }

    /// Adds each member's current health, its agent's liveness and its last known position.
    pub(super) async fn add_presence(
        &self,
        clusters: &mut [pb::ClusterStatus],
    ) -> Result<(), Status> {
        let held = self.signer.observations(|_| true).await;
        self.machine(|machine| {
            for status in clusters {
                if let Ok(cluster) = status.name.parse() {
                    self.add_members(machine, &held, &cluster, &mut status.members);
                }
            }
        })
    }

    /// Counts the members that are up by the newest observations of live agents. The replicated
    /// facts cannot tell: they go stale while no proposal is open.
    pub(super) async fn answering(&self, cluster: &ClusterId) -> Result<u32, Status> {
        let wanted = cluster.clone();
        let held = self.signer.observations(move |newest| newest.cluster == wanted).await;
        self.machine(|machine| {
            let Some(ledger) = machine.state().ledger() else { return 0 };
            let mut members: Vec<pb::MemberStatus> = ledger
                .charter()
                .quorum_members(cluster)
                .map(|line| pb::MemberStatus {
                    member: line.member.to_string(),
                    ..Default::default()
                })
                .collect();
            self.add_members(machine, &held, cluster, &mut members);
            let up = members.iter().filter(|member| member.health() == MemberState::Up);
            u32::try_from(up.count()).unwrap_or(u32::MAX)
        })
    }

    fn add_members(
        &self,
        machine: &Machine,
        held: &[Arc<Signed<Observe>>],
        cluster: &ClusterId,
        members: &mut [pb::MemberStatus],
    ) {
        let Some(ledger) = machine.state().ledger() else { return };
        let (charter, now) = (ledger.charter(), self.now());
        let voices: Vec<&AgentLine> = charter
            .agents(cluster)
            .filter(|line| ledger.tombstone(cluster, &line.member).is_none())
            .collect();
        let current = |line: &&AgentLine| {
            let name = line.key.name();
            let held = held.iter().map(|signed| &signed.statement).filter(|it| it.agent == *name);
            let all = held.chain(machine.state().observations().latest(name));
            let all = all.filter(|seen| seen.cluster == *cluster);
            let newest = all.max_by_key(|seen| seen.sequence);
            newest.filter(|seen| self.presence.is_current(charter, seen, now))
        };
        let observations: Vec<(&MemberId, &Observe)> =
            voices.iter().filter_map(|line| Some((&line.member, current(line)?))).collect();
        let enforcers = charter.enforcers(cluster);
        for status in members {
            let Ok(member) = status.member.parse::<MemberId>() else { continue };
            let own = charter.agents(cluster).find(|line| line.member == member);
            // As for the rules, an enforcer's agent speaks only for its own member.
            let counts = |beside: &MemberId| *beside == member || !enforcers.contains(beside);
            let others =
                voices.iter().filter(|it| it.member != member && counts(&it.member)).count();
            let said = observations.iter().filter(|it| counts(it.0)).map(|it| it.1);
            let observers = Observers { own: own.map(|line| line.key.name()), others };
            status.set_health(match health(said, observers, &member) {
                _ if ledger.tombstone(cluster, &member).is_some() => MemberState::Dead,
                Health::Healthy => MemberState::Up,
                Health::Down => MemberState::Down,
                Health::Unreachable => MemberState::Unreachable,
                Health::Unknown => MemberState::Unspecified,
            });
            let Some(own) = own else { continue };
            let (state, heard) = self.presence.liveness(own.key.name());
            status.set_agent_state(state);
            status.agent_heard = heard.map(Into::into);
            let sent = self.presence.last_position(machine, own.key.name());
            let sent = sent.map(|signed| (signed.statement.observed, signed.statement.position));
            let read = self.presence.readings.of(own).map(|(signed, _)| signed.statement);
            let read = read.and_then(|note| Some((note.measured, note.reading.position?)));
            let last = sent.into_iter().chain(read).max_by_key(|(time, _)| *time);
            status.position = last.map(|(_, position)| position);
            status.position_observed = last.map(|(time, _)| time.into());
        }
    }
}
