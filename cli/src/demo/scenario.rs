//! The demo's script. It injects faults and types the operators' commands; Quorate does the rest.
//!
//! Every step waits for a condition on the coordinators or on the members.

mod ban;
mod recovery;
mod view_change;

use std::time::{Duration, Instant};

use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::shell;
use quorate_ops::clock;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_proto::client::{Client, Route};
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::pb::v1::{
    Decision, DecisionState, GetCertificateRequest, GetProposalRequest, GetStatusRequest,
    GetStatusResponse, Head, ListDecisionsRequest, ListProposalsRequest, ListReadingsRequest,
    Proposal,
};
use serde_json::json;

use super::cluster::{Cluster, failed};
use super::deployment::CLUSTER;
use super::narrator::{Narrator, list};
use super::toy;
use crate::view::{last, progress, word};

/// The primary of the first view.
pub(super) const PRIMARY: &str = "n1";
/// The primary of the second view, and later the only survivor.
pub(super) const SURVIVOR: &str = "n2";
/// The longest time that one step may take.
const STEP_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// The scenario's actions and observations, for the audit.
#[derive(Debug)]
pub(super) struct Record {
    /// The member that was banned.
    pub(super) banned: &'static str,
    /// The member whose ban waits for the budget.
    pub(super) spared: &'static str,
    /// The time at which the budget allows that ban, in milliseconds since 1970.
    pub(super) next_allowed: u64,
    /// The height at which the primary was stuck.
    pub(super) stalled_at: usize,
    /// The survivor's height when the other hosts were lost.
    pub(super) lost_at: usize,
    /// The certified heads seen before the leader was killed.
    pub(super) heads: Vec<Head>,
}

pub(super) struct Scenario<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) narrator: &'a Narrator,
    pub(super) client: Client,
}

/// Turns a condition into the result that [`Scenario::until`] expects.
fn require(holds: bool, otherwise: impl std::fmt::Debug) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("{otherwise:?}")) }
}

impl Scenario<'_> {
    /// Runs all chapters. The seed chooses the two Byzantine members.
    pub(super) async fn run(&self, seed: u64) -> Result<Record, Failure> {
        let (banned, spared) = match seed % 3 {
            0 => ("n4", "n5"),
            1 => ("n5", "n3"),
            _ => ("n3", "n4"),
        };
        self.start().await?;
        self.ban(banned).await?;
        let mut heads = Vec::from_iter(self.status().await?.head);
        let stalled_at = self.view_change().await?;
        let next_allowed = self.second_ban(spared).await?;
        heads.extend(self.status().await?.head);
        let lost_at = Box::pin(self.recover()).await?;
        self.old_member_returns().await?;
        self.until("the whole log to be certified", async || {
            let status = self.status().await.map_err(|why| why.message.clone())?;
            require(status.head.is_some_and(|head| head.size == status.log_size), status.log_size)
        })
        .await?;
        Ok(Record { banned, spared, next_allowed, stalled_at, lost_at, heads })
    }

    /// Polls `check` until it succeeds. After [`STEP_MAX`], or longer on a slow host, fails with
    /// its last error.
    async fn until<T>(
        &self,
        what: &str,
        mut check: impl AsyncFnMut() -> Result<T, String>,
    ) -> Result<T, Failure> {
        let begun = Instant::now();
        loop {
            self.cluster.check_alive()?;
            match check().await {
                Ok(found) => return Ok(found),
                Err(seen) if begun.elapsed() > quorate_platform::pace::stretch(STEP_MAX) => {
                    return Err(failed(format!("timed out waiting for {what}; last seen: {seen}")));
                }
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    async fn member(&self, name: &str) -> Result<toy::Status, String> {
        toy::status(self.cluster.address(name)?).await
    }

    /// Waits until the status of a member satisfies `holds`.
    async fn member_until(
        &self,
        name: &str,
        what: &str,
        holds: impl Fn(&toy::Status) -> bool,
    ) -> Result<toy::Status, Failure> {
        self.until(what, async || {
            let status = self.member(name).await?;
            require(holds(&status), &status).map(|()| status)
        })
        .await
    }

    async fn inject(&self, member: &str, fault: &str) -> Result<(), Failure> {
        let path = format!("/faults/{fault}");
        self.until(&path, async || toy::put(self.cluster.address(member)?, &path).await).await
    }

    /// Waits until `leading` has appended a few more blocks, and shows every member's height.
    async fn show_progress(&self, leading: &str, text: &str) -> Result<(), Failure> {
        let before = self.member_until(leading, "a member", |_| true).await?.height;
        self.member_until(leading, "new blocks", |now| now.height >= before + 5).await?;
        let mut heights = Vec::new();
        for name in self.cluster.members() {
            let height = self.member(&name).await.map_or(String::new(), |it| it.height.to_string());
            heights.extend((!height.is_empty()).then(|| format!("{name} {height}")));
        }
        self.narrator.say("heights", &format!("{text} Heights: {}.", heights.join(", ")))
    }

    async fn status(&self) -> Result<GetStatusResponse, Failure> {
        self.status_after(0).await
    }

    /// Waits for a certified head and a leader other than `former`. Id 0 means that there is none.
    async fn status_after(&self, former: u64) -> Result<GetStatusResponse, Failure> {
        self.until("a leader and a certified head", async || {
            let status = self.client.get_status(GetStatusRequest::default()).await;
            let status = status.map_err(|why| chain(&why))?;
            let has_leader = ![0, former].contains(&status.leader_id);
            require(status.head.is_some() && has_leader, &status).map(|()| status)
        })
        .await
    }

    async fn start(&self) -> Result<(), Failure> {
        self.narrator.say("chapter", "Start")?;
        let members = self.cluster.members();
        self.cluster.start_members()?;
        for (id, _) in (1..).zip(&self.cluster.deployment.coordinators) {
            self.cluster.start_coordinator(id)?;
        }
        for name in &members {
            let is_connected = |it: &toy::Status| it.peers.values().all(|peer| peer == "up");
            self.member_until(name, "the members to connect", is_connected).await?;
        }
        self.status().await?;
        members.iter().try_for_each(|name| self.cluster.start_agent(name))?;
        // Idle agents repeat their member's height to every coordinator, so this survives a leader change.
        self.until("the agents to report their members' heights", async || {
            let request = ListReadingsRequest { cluster: CLUSTER.to_owned() };
            let notes = self
                .client
                .list_readings(Route::Leader, request)
                .await
                .map_err(|why| chain(&why))?
                .positions;
            require(notes.len() == members.len(), notes.len())
        })
        .await?;
        let leader = self.status().await?.leader_id;
        let text = format!("Coordinator {leader} is the leader. All agents report to it.");
        self.narrator.say("up", &text)?;
        self.show_progress(PRIMARY, &format!("{PRIMARY} is the primary and appends blocks.")).await
    }

    /// Shows a command as an operator would type it.
    fn show_command(&self, arguments: &[&str]) -> Result<(), Failure> {
        self.narrator.say("command", &shell::command([&["quorate"], arguments].concat()))
    }

    /// Shows a command that opens a proposal, repeats it until it is accepted, and returns the id.
    async fn propose(&self, arguments: &[&str]) -> Result<String, Failure> {
        self.show_command(arguments)?;
        let opened = self.until("the proposal", async || self.cluster.run(arguments).await).await?;
        let id = opened["proposal"]["id"].as_str();
        id.map(str::to_owned).ok_or_else(|| failed(format!("no proposal id in {opened}")))
    }

    async fn proposal(&self, id: &str) -> Result<Proposal, String> {
        let request = GetProposalRequest { id: id.to_owned(), ..Default::default() };
        let response = self.client.get_proposal(request).await.map_err(|why| chain(&why))?;
        response.proposal.ok_or_else(|| format!("no proposal {id}"))
    }

    /// Prints an event about a proposal.
    async fn report_proposal(&self, event: &str, id: &str, text: &str) -> Result<(), Failure> {
        let proposal = self.until("the proposal", async || self.proposal(id).await).await?;
        let votes = proposal.tally.as_ref().map(progress).unwrap_or_default();
        let facts = json!({ "proposal": id, "kind": proposal.kind, "target": proposal.target, "votes": votes });
        self.narrator.report(event, text, facts)
    }

    /// Waits until the newest decision of `kind` satisfies `holds`.
    async fn decision(
        &self,
        kind: &str,
        holds: impl Fn(DecisionState) -> bool,
    ) -> Result<Decision, Failure> {
        let (cluster, kind) = (CLUSTER.to_owned(), kind.to_owned());
        let proposals = ListProposalsRequest { kind: kind.clone(), ..Default::default() };
        let decisions = ListDecisionsRequest { cluster, kind: kind.clone(), ..Default::default() };
        self.until(&format!("the decision on {kind}"), async || {
            let listed = self.client.list_decisions(decisions.clone()).await;
            let listed = listed.map_err(|why| chain(&why))?.decisions;
            match listed.into_iter().max_by_key(|decision| decision.number) {
                Some(decision) => require(holds(decision.state()), &decision).map(|()| decision),
                None => Err(format!("{:?}", self.client.list_proposals(proposals.clone()).await)),
            }
        })
        .await
    }

    /// Waits for the certificate of the decision on `kind`, verifies it and names its signers.
    async fn certified(&self, kind: &str) -> Result<Decision, Failure> {
        let decision = self.decision(kind, |state| state != DecisionState::Decided).await?;
        let of = Some(Of::LeafIndex(decision.leaf_index));
        let request = GetCertificateRequest { of, ..Default::default() };
        let fetch =
            async || self.client.get_certificate(request.clone()).await.map_err(|e| chain(&e));
        let bytes = self.until("the certificate", fetch).await?.certificate;
        let trusted = Trusted::pin(self.cluster.charter.clone());
        let certificate = verify_certificate(&bytes, &trusted, clock::now()?)
            .map_err(|why| Failure::local(LocalReason::GuaranteeBroken, chain(&why)))?;
        let signers: Vec<_> =
            certificate.verified.cosigned().keys().map(|it| last(it.as_str())).collect();
        let voters: Vec<_> = decision.approved_by.iter().map(|name| last(name)).collect();
        let by_role = |role: &str| {
            let names = decision.approved_by.iter().filter(|name| name.contains(role));
            list(&names.map(|name| last(name)).collect::<Vec<_>>())
        };
        let text = match by_role("/operator/").as_str() {
            "" => format!("The agents of {} approve. No operator votes.", by_role("/agent/")),
            operators => format!("The veto window ends. The votes of {operators} stand."),
        };
        self.report_proposal("vote", &decision.proposal_id, &text).await?;
        let text = format!(
            "Coordinators {} certify decision {}: {kind} {}.",
            list(&signers),
            decision.number,
            decision.target
        );
        self.narrator.report(
            "certificate",
            &text,
            json!({ "cosignedBy": signers, "votes": voters }),
        )?;
        Ok(decision)
    }

    /// Waits until the decision on `kind` has ended, and says `text` if it was effective.
    async fn executed(&self, kind: &str, text: &str) -> Result<(), Failure> {
        use DecisionState::{Certified, Decided, Effective, Executing, Inconclusive};
        let has_ended = |state| !matches!(state, Decided | Certified | Executing | Inconclusive);
        let decision = self.decision(kind, has_ended).await?;
        let state = word!(DecisionState, decision.state, "DECISION_STATE_");
        if decision.state() != Effective {
            return Err(failed(format!("{kind} ended as {state}: {}", decision.cause)));
        }
        let facts = json!({
            "number": decision.number,
            "token": decision.token,
            "state": state,
            "leafIndex": decision.leaf_index,
        });
        self.narrator.report("decision", text, facts)
    }
}
