//! The `Agents` service: observations, claims and reports.

use quorate_attest::{
    agent_statement::{Claim, Observe, Report},
    id::{ClusterId, KeyName},
    signed::Signed,
};
use quorate_core::{Body, Outcome, SlotChange};
use quorate_proto::{
    error_code::Retry,
    page::Page,
    pb::v1::{
        ClaimRequest, ClaimResponse, GetRecordRequest, GetRecordResponse, ListAgentsRequest,
        ListAgentsResponse, ListFactsRequest, ListFactsResponse, ObserveRequest, ObserveResponse,
        PutRecordRequest, PutRecordResponse, ReportRequest, ReportResponse, agents_server::Agents,
    },
    problem::Problem,
};
use tonic::{Request, Response, Status};

use super::{Context, caller, own_text, parse, show};
use crate::replica::error;
use crate::replica::handle::{ProposeError, Submission};

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Agents for Context {
    async fn observe(
        &self,
        request: Request<ObserveRequest>,
    ) -> Result<Response<ObserveResponse>, Status> {
        let caller = caller(&request)?;
        let observe: Signed<Observe> = self.verified(&request.get_ref().note).await?;
        let statement = observe.statement.clone();
        own_text(&caller, &statement.agent)?;
        let withdraws = statement.withdraws_stop();
        let body = Body::Observe(observe.clone());
        self.admit(&body)?;
        self.signer.hold_observe(observe).await;
        // The leader's loop replicates it if it says something new.
        self.news.notify_one();
        // An unchanged observation is not replicated.
        let replicated = self.machine(move |machine| {
            let known = machine.state().observations().latest(&statement.agent);
            known.is_some_and(|known| {
                known.sequence >= statement.sequence || known.fact == statement.fact
            })
        });
        let mut replicated = replicated?;
        // The agent waits for replication and may be unable to reach the leader, so forward it.
        if withdraws && !replicated {
            replicated = self.write(body, &caller, "").await.is_ok();
        }
        let applied_index = if replicated { self.handle.applied_index() } else { 0 };
        Ok(Response::new(ObserveResponse { held: true, replicated, applied_index }))
    }

    async fn claim(
        &self,
        request: Request<ClaimRequest>,
    ) -> Result<Response<ClaimResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let claim: Signed<Claim> = self.verified(&request.note).await?;
        own_text(&caller, &claim.statement.agent)?;
        let cluster = claim.statement.cluster.clone();
        let body = Body::Claim(claim);
        let asked = Submission {
            body: body.clone(),
            caller: Some(caller.key_name()),
            request_id: super::request_id(&request.request_id)?,
        };
        let written = self.handle.propose(asked).await.map_err(|error| self.unclaimed(error))?;
        self.hold_claim(cluster).await?;
        let Outcome::Claimed { token, fresh, by, .. } = self.claimed_here(written.index, body)?
        else {
            return Err(Status::internal("unexpected outcome for a claim"));
        };
        let time = self.machine(|machine| machine.state().time())?;
        Ok(Response::new(ClaimResponse {
            fresh,
            token: token.to_string(),
            applied_index: written.index,
            time: Some(time.into()),
            by: by.to_string(),
        }))
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let report: Signed<Report> = self.verified(&request.note).await?;
        let statement = report.statement.clone();
        own_text(&caller, &statement.agent)?;
        let (outcome, written) =
            self.write(Body::Report(report), &caller, &request.request_id).await?;
        let Outcome::Reported { index, slot, .. } = outcome else {
            return Err(Status::internal("unexpected outcome for a report"));
        };
        let cluster = statement.cluster.as_str();
        let decision = self.decision(cluster, statement.number.get(), false).await?;
        Ok(Response::new(ReportResponse {
            decision,
            terminal: index.is_some() && slot != SlotChange::RollbackOrdered,
            slot_freed: slot == SlotChange::Freed,
            applied_index: written.index,
        }))
    }

    async fn put_record(
        &self,
        request: Request<PutRecordRequest>,
    ) -> Result<Response<PutRecordResponse>, Status> {
        let caller = caller(&request)?;
        let digest = self.keep_record(&caller, request.into_inner().record).await?.to_string();
        Ok(Response::new(PutRecordResponse { digest }))
    }

    async fn get_record(
        &self,
        request: Request<GetRecordRequest>,
    ) -> Result<Response<GetRecordResponse>, Status> {
        let record = self.record(parse("digest", &request.get_ref().digest)?).await?;
        Ok(Response::new(GetRecordResponse { record }))
    }

    async fn list_agents(
        &self,
        request: Request<ListAgentsRequest>,
    ) -> Result<Response<ListAgentsResponse>, Status> {
        let request = request.into_inner();
        let wanted = self.cluster_filter(&request.cluster).await?;
        let filter = format!("agents {} {}", self.epoch(), request.cluster);
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let read = self.read(request.consistency).await?;
        let (from, size) = (page.after_index()?.map_or(0, |after| after + 1), page.size());
        let now = self.now();
        let (agents, total) = self.machine(move |machine| {
            let Some(ledger) = machine.state().ledger() else { return (Vec::new(), 0) };
            let names: Vec<&KeyName> = ledger
                .charter()
                .agent
                .iter()
                .filter(|line| wanted.as_ref().is_none_or(|wanted| line.cluster == *wanted))
                .map(|line| line.key.name())
                .collect();
            let skip = usize::try_from(from).unwrap_or(usize::MAX);
            let shown = names.iter().skip(skip).take(size);
            let shown = shown.filter_map(|name| show::agent(machine, name, now)).collect();
            (shown, names.len() as u64)
        })?;
        let end = from + agents.len() as u64;
        let next_page_token =
            if end < total && end > 0 { page.token_of_index(end - 1) } else { String::new() };
        Ok(Response::new(ListAgentsResponse { agents, next_page_token, read: Some(read) }))
    }

    async fn list_facts(
        &self,
        request: Request<ListFactsRequest>,
    ) -> Result<Response<ListFactsResponse>, Status> {
        self.facts(request.into_inner()).await.map(Response::new)
    }
}

impl Context {
    /// Records a claim on the decision in the slot with the signer, before the agent gets its
    /// answer.
    async fn hold_claim(&self, cluster: ClusterId) -> Result<(), Status> {
        let claimed = self.machine(move |machine| {
            let ledger = machine.state().ledger()?;
            let slot = ledger.slot(&cluster)?;
            let may_end_unclaimed = ledger.history().may_cancel(&cluster)
                || slot.kind == quorate_attest::remediation::Kind::Run;
            let holders = machine.state().claims().holders(&cluster, slot.token.number);
            let agents = Vec::from_iter(holders.map(|(agent, _)| agent.clone()));
            (may_end_unclaimed && !agents.is_empty()).then_some((cluster, slot.proposal, agents))
        })?;
        if let Some((cluster, proposal, agents)) = claimed {
            self.signer.hold_claim(cluster, proposal, agents).await;
        }
        Ok(())
    }

    /// Answers a claim from this replica's own state, once it has caught up with the leader.
    ///
    /// The leader's answer is never passed on. A Byzantine leader could confirm a claim without
    /// recording it, and have the decision voided while the agent acts (*single-effect*). Or it
    /// could reject a claim that an earlier process of the agent holds, so that the agent reports
    /// that nothing was done (*no-double-execution*).
    fn claimed_here(&self, index: u64, body: Body) -> Result<Outcome, Status> {
        let is_behind = self.handle.applied_index() < index;
        // Evaluate it again at the time it was applied, which gives the same answer from our own
        // state.
        let said =
            self.machine(move |machine| machine.consider(machine.state().time(), &body).outcome)?;
        match said {
            Ok(outcome) if !is_behind && outcome.is_repeat() => Ok(outcome),
            Err(rejection) if !is_behind => Err(error::problem(&rejection, self.now()).into()),
            Ok(_) | Err(_) => Err(self.unknown("this coordinator has not applied the claim")),
        }
    }

    /// Maps the error of a claim that no state machine answered. It is never a final rejection,
    /// because the leader may be Byzantine.
    fn unclaimed(&self, error: ProposeError) -> Status {
        if let ProposeError::Leader(status) = &error
            && let Some(problem) = Problem::from_status(status)
            && problem.code().retry() == Retry::Never
        {
            return self.unknown(problem.message());
        }
        error::propose_status(error, &self.handle)
    }

    fn unknown(&self, why: &str) -> Status {
        let why = why.to_owned();
        error::propose_status(ProposeError::OutcomeUnknown { why }, &self.handle)
    }
}
