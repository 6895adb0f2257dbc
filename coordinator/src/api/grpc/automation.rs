//! The `Automation` service: operators' acts, pauses, overrides, budgets, running actions and
//! incidents.

use quorate_attest::shell;
use quorate_attest::{
    id::{ClusterId, Digest, ProposalId},
    leaf::{Leaf, LeafKind as Kind},
    log_time::LogTime,
    number::DecisionNumber,
    operator_statement::{Act, Override, Pause},
    signed::Signed,
    text::Statement as _,
};
use quorate_core::{Body, BudgetKey, Machine, Outcome};
use quorate_platform::identity::Identity;
use quorate_proto::{
    page::Page,
    pb::v1::{
        self as pb, ListActionsRequest, ListActionsResponse, ListBudgetsRequest,
        ListBudgetsResponse, ListIncidentsRequest, ListIncidentsResponse, ListOverridesRequest,
        ListOverridesResponse, ListPausesRequest, ListPausesResponse, ReissueActionRequest,
        ReissueActionResponse, SubmitActRequest, SubmitActResponse, SubmitOverrideRequest,
        SubmitOverrideResponse, SubmitPauseRequest, SubmitPauseResponse,
        automation_server::Automation,
    },
};
use tonic::{Request, Response, Status};

use super::size_limit::{self, Room};
use super::{Context, caller, incidents, leaves, off_runtime, parse, parse_optional, show};
use crate::replica::{authority, error::malformed, verify};

const ONE_CLUSTER: &str = "ask for one cluster";

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Automation for Context {
    async fn submit_act(
        &self,
        request: Request<SubmitActRequest>,
    ) -> Result<Response<SubmitActResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let act: Signed<Act> = self.verified(&request.note).await?;
        let body = Body::Act(act);
        let (leaf_index, applied_index) =
            self.record_note(body, &caller, &request.request_id, request.validate_only).await?;
        Ok(Response::new(SubmitActResponse { leaf_index, applied_index }))
    }

    async fn submit_override(
        &self,
        request: Request<SubmitOverrideRequest>,
    ) -> Result<Response<SubmitOverrideResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        verify::may_submit_override(&caller, &request.note)?;
        let signed: Signed<Override> = self.verified(&request.note).await?;
        let operators = signed.lines.iter().map(|line| line.name.clone()).collect();
        let shown = overridden(&signed.statement, 0, operators);
        let body = Body::Override(signed);
        let (leaf_index, applied_index) =
            self.record_note(body, &caller, &request.request_id, request.validate_only).await?;
        let r#override = Some(pb::Override { leaf_index: leaf_index.unwrap_or(0), ..shown });
        Ok(Response::new(SubmitOverrideResponse { leaf_index, r#override, applied_index }))
    }

    async fn submit_pause(
        &self,
        request: Request<SubmitPauseRequest>,
    ) -> Result<Response<SubmitPauseResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let signed: Signed<Pause> = self.verified(&request.note).await?;
        let body = Body::Pause(signed);
        let (leaf_index, applied_index) =
            self.record_note(body, &caller, &request.request_id, request.validate_only).await?;
        let running = self.actions(None).await?;
        Ok(Response::new(SubmitPauseResponse {
            leaf_index,
            pauses: self.pauses().await?,
            running: running.into_iter().filter(|action| action.decision.is_some()).collect(),
            applied_index,
        }))
    }

    async fn list_pauses(
        &self,
        request: Request<ListPausesRequest>,
    ) -> Result<Response<ListPausesResponse>, Status> {
        let read = self.read(request.into_inner().consistency).await?;
        Ok(Response::new(ListPausesResponse { pauses: self.pauses().await?, read: Some(read) }))
    }

    async fn list_overrides(
        &self,
        request: Request<ListOverridesRequest>,
    ) -> Result<Response<ListOverridesResponse>, Status> {
        let request = request.into_inner();
        let wanted: Option<ProposalId> = parse_optional("proposal_id", &request.proposal_id)?;
        let read = self.read(request.consistency).await?;
        let now = self.now();
        let in_force = self.machine(move |machine| in_force(machine, wanted, now))?;
        let view = self.view()?;
        let overrides = off_runtime(move || {
            let find = |statement: Override| {
                let digest = statement.digest();
                let found = find_note(&view, Kind::Override, |leaf| {
                    let Leaf::Override(signed) = leaf else { return None };
                    (signed.statement.digest() == digest).then(|| names(&signed.lines))
                });
                let (index, operators) = found.unwrap_or_default();
                overridden(&statement, index, operators)
            };
            in_force.into_iter().map(find).collect()
        })
        .await?;
        let answer = ListOverridesResponse { overrides, read: Some(read) };
        size_limit::whole(answer, "proposal_id", "ask for one proposal")
    }

    async fn list_budgets(
        &self,
        request: Request<ListBudgetsRequest>,
    ) -> Result<Response<ListBudgetsResponse>, Status> {
        let request = request.into_inner();
        let read = self.read(request.consistency).await?;
        let cluster = self.cluster_filter(&request.cluster).await?;
        let now = self.now();
        let budgets = self.machine(move |machine| budgets(machine, cluster.as_ref(), now))?;
        size_limit::whole(ListBudgetsResponse { budgets, read: Some(read) }, "cluster", ONE_CLUSTER)
    }

    async fn list_actions(
        &self,
        request: Request<ListActionsRequest>,
    ) -> Result<Response<ListActionsResponse>, Status> {
        let request = request.into_inner();
        let read = self.read(request.consistency).await?;
        let cluster = self.cluster_filter(&request.cluster).await?;
        let actions = self.actions(cluster).await?;
        size_limit::whole(ListActionsResponse { actions, read: Some(read) }, "cluster", ONE_CLUSTER)
    }

    async fn reissue_action(
        &self,
        request: Request<ReissueActionRequest>,
    ) -> Result<Response<ReissueActionResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let name = request.decision.ok_or_else(|| malformed("decision", "it is missing"))?;
        let cluster: ClusterId = parse("decision.cluster", &name.cluster)?;
        let number = DecisionNumber::new(name.number)
            .map_err(|error| malformed("decision.number", error))?;
        authority::check_operator(&self.handle, Some(&caller.key_name())).map_err(|no| *no)?;
        self.expect(request.expect, Some(cluster.clone())).await?;
        let body = Body::Continue { cluster, number };
        if request.validate_only {
            let outcome = self.consider(body).await?;
            return Ok(Response::new(ReissueActionResponse {
                leaf_index: None,
                ..continued(&outcome)?
            }));
        }
        let (outcome, written) = self.write(body, &caller, &request.request_id).await?;
        let response =
            ReissueActionResponse { applied_index: written.index, ..continued(&outcome)? };
        tracing::info!(%caller, token = response.token, "re-issued");
        Ok(Response::new(response))
    }

    async fn list_incidents(
        &self,
        request: Request<ListIncidentsRequest>,
    ) -> Result<Response<ListIncidentsResponse>, Status> {
        let is_active_only = request.metadata().contains_key(super::ACTIVE_ONLY);
        let scanned = if is_active_only { 0 } else { leaves::SCAN_MAX };
        let request = request.into_inner();
        let cluster = request.cluster.clone();
        let filter = format!("incidents {cluster}");
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let read = self.read(request.consistency).await?;
        self.cluster_filter(&cluster).await?;
        let open = self.open_incidents(&cluster).await?;
        let unclosed = self.unclosed_incidents(&cluster)?;
        let view = self.view()?;
        let searched_from = view.size().get().saturating_sub(scanned);
        let search = self.incident_search.clone();
        let all = off_runtime(move || {
            let mentioned = if is_active_only { Default::default() } else { search.of(&view) };
            incidents::all(&mentioned, open, unclosed, &cluster)
        });
        let all = all.await?;
        let skip = page.after_index()?.map_or(0, |after| after + 1);
        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        let incidents = all.iter().skip(skip).take(page.size()).cloned().collect();
        let mut room = Room::of_page(page.size());
        let incidents = self.with_playbooks(incidents).await?.into_iter();
        let incidents: Vec<_> = incidents.take_while(|shown| room.take(shown)).collect();
        let end = skip.saturating_add(incidents.len());
        let next_page_token = if end < all.len() && end > 0 {
            page.token_of_index(end as u64 - 1)
        } else {
            String::new()
        };
        if next_page_token.is_empty() && !is_active_only {
            self.incident_search.forget();
        }
        let read = Some(read);
        Ok(Response::new(ListIncidentsResponse { incidents, next_page_token, read, searched_from }))
    }
}

fn continued(outcome: &Outcome) -> Result<ReissueActionResponse, Status> {
    let Outcome::Continued { token, index } = outcome else {
        return Err(Status::internal("unexpected outcome for a re-issue"));
    };
    Ok(ReissueActionResponse {
        number: token.number.get(),
        token: token.to_string(),
        leaf_index: Some(index.get()),
        applied_index: 0,
    })
}

fn names(lines: &[quorate_attest::note::SignatureLine]) -> Vec<String> {
    lines.iter().map(|line| line.name.clone()).collect()
}

fn overridden(statement: &Override, leaf_index: u64, operators: Vec<String>) -> pb::Override {
    pb::Override {
        id: statement.digest().to_string(),
        cluster: statement.cluster.to_string(),
        rule: statement.rule.to_string(),
        proposal_id: statement.scope.to_string(),
        operators,
        reason: statement.reason.to_text(),
        expires: Some(statement.expires.into()),
        leaf_index,
    }
}

/// Overrides in force: of one proposal, or of every open one.
fn in_force(machine: &Machine, wanted: Option<ProposalId>, now: LogTime) -> Vec<Override> {
    let Some(ledger) = machine.state().ledger() else { return Vec::new() };
    let proposals: Vec<ProposalId> = match wanted {
        Some(id) => vec![id],
        None => machine.state().open().keys().copied().collect(),
    };
    proposals.iter().flat_map(|id| ledger.history().overrides_for(id, now).cloned()).collect()
}

/// Searches the log backwards for an operator statement. Returns its index and the result of
/// `look`.
fn find_note<T>(
    view: &quorate_store::LeavesView,
    kind: Kind,
    look: impl Fn(Leaf) -> Option<T>,
) -> Option<(u64, T)> {
    leaves::backwards(view, view.size().get(), leaves::SCAN_MAX, |index, bytes| {
        if Kind::of_entry(bytes) != Some(kind) {
            return None;
        }
        Some((index, look(Leaf::parse(bytes).ok()?)?))
    })
}

/// Every budget key that is limited: of the cluster's classes, of targets in use, and global.
fn budgets(machine: &Machine, cluster: Option<&ClusterId>, now: LogTime) -> Vec<pb::Budget> {
    let Some(ledger) = machine.state().ledger() else { return Vec::new() };
    let shown = |(left, next): (quorate_core::BudgetLeft, Option<LogTime>)| {
        let mut budget = show::budget(ledger, &left, &[], now);
        budget.next_allowed = next.map(Into::into);
        if let Some((until, by)) = ledger.cooldowns().last(&left.key, now) {
            budget.cooldown_until = Some(until.into());
            budget.last_used_by = by.to_string();
        }
        budget
    };
    let mut all: Vec<pb::Budget> = ledger.budgets(cluster, now).into_iter().map(shown).collect();
    let names = ledger.history().charter().cluster.iter().map(|line| &line.name);
    for name in names.filter(|name| cluster.is_none_or(|wanted| wanted == *name)) {
        for (target, _) in ledger.breakers(name, now).into_iter().filter(|(_, is_open)| *is_open) {
            let key = format!("{name}/target/{target}");
            match all.iter_mut().find(|budget| budget.key == key) {
                Some(budget) => budget.breaker_open = true,
                None => {
                    let Ok(target) = target.parse() else { continue };
                    let of = BudgetKey::Target { cluster: name.clone(), target };
                    let (attempts, cap) = ledger.attempts(&of, now).unwrap_or_default();
                    all.push(pb::Budget {
                        key,
                        attempts: show::narrow(attempts),
                        attempts_max: show::narrow(cap),
                        breaker_open: true,
                        ..pb::Budget::default()
                    });
                }
            }
        }
    }
    all
}

impl Context {
    /// Writes an operators' statement, or only evaluates it. Returns its leaf and its Raft entry.
    async fn record_note(
        &self,
        body: Body,
        caller: &Identity,
        request_id: &str,
        validate_only: bool,
    ) -> Result<(Option<u64>, u64), Status> {
        if validate_only {
            return self.consider(body).await.map(|_| (None, 0));
        }
        let (Outcome::Recorded { index, .. }, written) =
            self.write(body, caller, request_id).await?
        else {
            return Err(Status::internal("unexpected outcome for an operator statement"));
        };
        Ok((Some(index.get()), written.index))
    }

    pub(crate) async fn pauses(&self) -> Result<Vec<pb::Pause>, Status> {
        let now = self.now();
        let in_force = self
            .machine(move |machine| {
                let history = machine.state().ledger()?.history();
                // The current holders, not the leaf's signers, some of whom may have resumed since.
                let held = |pause: &Pause| {
                    let holders = history.holders_of(pause).map(ToString::to_string);
                    let since = machine.state().paused_at(&pause.digest());
                    (pause.digest(), show::pause(pause, since, holders.collect()))
                };
                Some(history.pauses(now).map(held).collect::<Vec<_>>())
            })?
            .unwrap_or_default();
        if in_force.is_empty() {
            return Ok(Vec::new());
        }
        let view = self.view()?;
        off_runtime(move || {
            let find = |(digest, shown): (Digest, pb::Pause)| {
                let at = find_note(&view, Kind::Pause, |leaf| {
                    let Leaf::Pause(signed) = leaf else { return None };
                    (signed.statement.digest() == digest).then_some(())
                });
                pb::Pause { leaf_index: at.map_or(0, |(index, ())| index), ..shown }
            };
            in_force.into_iter().map(find).collect()
        })
        .await
    }

    /// Lists the action in each cluster's slot.
    pub(crate) async fn actions(
        &self,
        wanted: Option<ClusterId>,
    ) -> Result<Vec<pb::Action>, Status> {
        let now = self.now();
        let held = self.machine(move |machine| held(machine, wanted.as_ref(), now))?;
        let mut actions = Vec::new();
        for (action, number) in held {
            let decision = match number {
                Some(number) => self.decision(&action.cluster, number, false).await?,
                None => None,
            };
            actions.push(pb::Action { decision, ..action });
        }
        Ok(actions)
    }
}

fn held(
    machine: &Machine,
    wanted: Option<&ClusterId>,
    now: LogTime,
) -> Vec<(pb::Action, Option<u64>)> {
    let Some(ledger) = machine.state().ledger() else { return Vec::new() };
    let clusters = ledger.charter().cluster.iter().map(|line| &line.name);
    let action = |cluster: &ClusterId| {
        let free = pb::Action { cluster: cluster.to_string(), ..pb::Action::default() };
        let (Some(slot), Some(running)) = (ledger.slot(cluster), ledger.running(cluster)) else {
            return (free, None);
        };
        let deadline = ledger.stuck_at(cluster);
        let stuck = deadline.is_some_and(|deadline| deadline <= now);
        // R8: an action of an older epoch can only be abandoned.
        let can_go_on = running.head().epoch == ledger.charter().epoch;
        let decision = format!("{cluster}/{}", slot.token.number);
        let reissue = shell::quorate("action reissue").argument(&decision);
        let abandon = shell::quorate("action abandon").argument(&decision);
        let abandon = abandon.option("--stopped", "HOW").option("--reason", "WHY");
        let shown = pb::Action {
            since: Some(running.since().into()),
            deadline: deadline.map(Into::into),
            stuck,
            awaited: slot.awaited.iter().map(ToString::to_string).collect(),
            command: if stuck && can_go_on { reissue.into() } else { String::new() },
            last_resort: if stuck { abandon.into() } else { String::new() },
            ..free
        };
        (shown, Some(slot.token.number.get()))
    };
    clusters.filter(|cluster| wanted.is_none_or(|wanted| wanted == *cluster)).map(action).collect()
}
