//! Evaluates each open proposal against this agent's own evidence, and signs the vote.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::declaration::Readmission;
use quorate_attest::id::{AdapterName, MemberId, ProposalId};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_member::primitive::Action;
use tokio::sync::mpsc;

use super::inquiry::Inquiry;
use super::lag::LagCheck;
use super::loss::LossCheck;
use super::{CallResult, CallState, Monitor, MonitorState, VoteProgress, beside};
use crate::adapters::OFFENCES_FILE;
use crate::journal::JournalHalt;
use crate::log::quorum::{Asked, Stage};
use crate::voter::vote::{Abstains, Ballot, BanCase, Ground, GuardError, OffenceFile, VoteContext};

/// The pause after a vote could not be recorded.
const RETRY: Duration = Duration::from_secs(1);

/// The immediate result of checking the observer's own evidence.
enum Evidence {
    /// It is for it.
    For,
    /// It is not, now, for this reason.
    Missing(String),
    /// This observer is not asked.
    NoVoice,
    /// Only an adapter can tell: that of this charter's name.
    Ask(Box<Action>, Ground, AdapterName),
    /// Only the readings can tell whether this validator, which the chain needs, has stopped signing.
    Signer(MemberId),
    /// The log proves the offence, and only the readings can tell whether the chain bears the ban.
    Lag(Box<LagCheck>),
    /// Only the readings can tell whether the start would lose data.
    Loss(Box<LossCheck>),
}

impl Monitor {
    pub(super) async fn vote_on_all(&self, state: &mut MonitorState) -> Result<(), JournalHalt> {
        // A first start needs every agent's approval, also once it has enough others.
        let is_first_start = |proposal: &Proposal| {
            let view = self.view.borrow().clone();
            let kind = view.history().and_then(|it| StartKind::of(it.charter(), proposal));
            kind == Some(StartKind::First)
        };
        let voting: Vec<Proposal> = state
            .open
            .iter()
            // Oldest first: of two bans for one offence, every observer approves the same.
            .rev()
            .filter(|open| open.stage == Stage::Voting || is_first_start(&open.proposal))
            .map(|open| open.proposal.clone())
            .collect();
        let mut waiting = false;
        for proposal in voting {
            let id = proposal.id();
            if state.voted.contains(&id) || state.voting.contains(&id) {
                continue;
            }
            match self.evidence(state, &proposal).await? {
                Evidence::For => self.cast(state, &proposal),
                Evidence::Missing(why) => state.abstentions.note(id, why, self.clock.now()),
                Evidence::NoVoice => {}
                Evidence::Ask(..) | Evidence::Signer(_) | Evidence::Lag(_) | Evidence::Loss(_)
                    if state.judged.contains(&id) => {}
                Evidence::Ask(..) | Evidence::Signer(_) | Evidence::Lag(_) | Evidence::Loss(_)
                    if state.judging == CallState::Yes =>
                {
                    waiting = true;
                }
                Evidence::Signer(target) => {
                    state.judging = CallState::Yes;
                    state.judged.insert(id);
                    self.ask_about_signer(id, target, &state.tell);
                }
                Evidence::Lag(check) => {
                    state.judging = CallState::Yes;
                    state.judged.insert(id);
                    judge_beside(id, async move { check.run().await }, &state.tell);
                }
                Evidence::Loss(check) => {
                    state.judging = CallState::Yes;
                    state.judged.insert(id);
                    judge_beside(id, async move { check.run().await }, &state.tell);
                }
                Evidence::Ask(action, ground, charter) => {
                    state.judging = CallState::Yes;
                    state.judged.insert(id);
                    self.ask_adapter(&proposal, *action, ground, charter, &state.tell);
                }
            }
        }
        if !waiting && state.judging == CallState::No {
            // Each was asked once: the next round begins.
            state.judged.clear();
        }
        Ok(())
    }

    /// Checks a proposal against this observer's own evidence.
    async fn evidence(
        &self,
        state: &MonitorState,
        proposal: &Proposal,
    ) -> Result<Evidence, JournalHalt> {
        let view = self.view.borrow().clone();
        let Some(history) = view.history().filter(|_| view.alarm().is_none()) else {
            return Ok(Evidence::Missing("this agent has no verified log to judge by".into()));
        };
        if view.is_upgrade_pending() {
            return Ok(Evidence::Missing("this agent votes again after `quorate upgrade`".into()));
        }
        if !view.differences().is_empty() && history.charter().agent(&proposal.proposer).is_some() {
            return Ok(Evidence::Missing("automation waits for `quorate recover settle`".into()));
        }
        if Readmission::is_return(history.charter(), proposal) {
            let is_own = self.is_due_return(history, proposal);
            return Ok(if is_own { Evidence::For } else { Evidence::NoVoice });
        }
        // The agent of a fenced host proposes this after its boot, until it has caught up with the log.
        let restarted = proposal.target_member().filter(|_| proposal.kind == Kind::Restart);
        let closed = restarted.and_then(|it| view.isolations().closed_by(&self.cluster, &it));
        if let Some(decision) = closed {
            let why = format!("decision {decision} closed its gate; propose an unisolate-member");
            return Ok(Evidence::Missing(why));
        }
        if let Some(why) = self.adapters.agent().unreliable_probe(history.charter(), proposal) {
            return Ok(Evidence::Missing(why.to_string()));
        }
        if let Some(why) =
            self.adapters.consent().bars_vote(history.charter(), &self.name, proposal)
        {
            return Ok(Evidence::Missing(why.to_string()));
        }
        if let Some(why) = self.active_signer(proposal) {
            return Ok(Evidence::Missing(why));
        }
        let ballot = {
            let (name, cluster) = (&self.name, &self.cluster);
            let (liveness, agreement) = (&state.liveness, &state.agreement);
            let (freshness, shelf) = (self.settings.freshness, &self.shelf);
            let now = self.clock.now();
            VoteContext { history, name, cluster, liveness, agreement, freshness, shelf, now }
                .judge(proposal)
        };
        let ask = |action, ground| {
            let line = history.charter().cluster(&self.cluster);
            line.map_or(Evidence::NoVoice, |line| {
                Evidence::Ask(action, ground, line.adapter.clone())
            })
        };
        match ballot {
            Ok(Ballot::Approve) => Ok(match self.needed_signer(state, history, proposal) {
                Some(signer) => Evidence::Signer(signer),
                None => {
                    self.loss_check(state, history, proposal).map_or(Evidence::For, Evidence::Loss)
                }
            }),
            Ok(Ballot::ByEvidence(agents)) => {
                let evidence = proposal.evidence.clone();
                let known = self.journal.with(move |journal| {
                    let mut accused = evidence.iter().filter_map(|leaf| journal.evidence(leaf));
                    accused.any(|accused| agents.contains(accused))
                });
                let target = proposal.target.to_string();
                Ok(if known.await? {
                    self.lag_check(proposal).map_or(Evidence::For, Evidence::Lag)
                } else if proposal.evidence.is_empty() {
                    Evidence::Missing(Abstains::NoEvidence { target }.to_string())
                } else if self.adapters.evidence().is_none() {
                    Evidence::Missing(format!(
                        "it cannot verify evidence against {target}: its configuration has no \
                         [evidence] table"
                    ))
                } else {
                    ask(Box::new(Action::of(proposal)), Ground::Fault)
                })
            }
            Ok(Ballot::ByAdapter(action, ground)) => {
                Ok(match StartKind::of(history.charter(), proposal) {
                    Some(kind) => self
                        .judge_start(history, kind)
                        .map_or_else(Evidence::Missing, |()| Evidence::For),
                    None => ask(action, ground),
                })
            }
            Err(Abstains::NoProbe { .. } | Abstains::NoVoice) => Ok(Evidence::NoVoice),
            Err(abstains) => Ok(Evidence::Missing(abstains.to_string())),
        }
    }

    /// Evaluates kinds that need an adapter, by its `prepare` and its preconditions. Evaluations run one at a time and
    /// apart from the monitor, so that a hung system stops no probe or observation.
    fn ask_adapter(
        &self,
        proposal: &Proposal,
        action: Action,
        ground: Ground,
        charter: AdapterName,
        tell: &mpsc::Sender<CallResult>,
    ) {
        let (adapters, lag) = (self.adapters.clone(), self.lag_check(proposal));
        let (id, proposal) = (proposal.id(), proposal.clone());
        let offences = if proposal.kind == Kind::BanPeer { self.offences() } else { None };
        let case =
            self.adapters.evidence().zip(offences.clone()).map(|(check, offences)| BanCase {
                proposal: proposal.clone(),
                signer: self
                    .adapters
                    .agent()
                    .chain()
                    .borrow()
                    .signer((offences.history.charter(), &self.cluster), &proposal.target),
                check: Arc::clone(check),
                quorum: Arc::clone(&self.quorum),
                offences,
            });
        let is_target = proposal.target_member().as_ref() == Some(&self.member);
        let judged = async move {
            let inquiry = Inquiry { adapters, proposal, action, ground, charter, offences, lag };
            match case {
                Some(case) => inquiry.by_evidence(case, is_target).await,
                None => inquiry.by_adapter().await,
            }
        };
        judge_beside(id, judged, tell);
    }

    /// Returns the offences that this agent has voted on, unless it has no data directory.
    pub(super) fn offences(&self) -> Option<OffenceFile> {
        let path = match self.adapters.evidence() {
            Some(check) => check.offences.clone(),
            None => self.adapters.agent().data_dir().ok()?.join(OFFENCES_FILE),
        };
        let history = self.view.borrow().history()?.clone();
        Some(OffenceFile { path, history, now: self.clock.now() })
    }

    /// Votes on a proposal that an adapter has evaluated, if it is still open.
    pub(super) fn take_verdict(
        &self,
        state: &mut MonitorState,
        id: ProposalId,
        verdict: Result<(), String>,
    ) {
        state.judging = CallState::No;
        let mut open = state.open.iter().filter(|open| open.stage == Stage::Voting);
        let Some(open) = open.find(|open| open.proposal.id() == id) else { return };
        let proposal = open.proposal.clone();
        let new = !state.voted.contains(&id) && !state.voting.contains(&id);
        if !new || self.clock.now() >= proposal.expires {
            return;
        }
        match verdict {
            Ok(()) => self.cast(state, &proposal),
            Err(why) => state.abstentions.note(id, why, self.clock.now()),
        }
    }

    /// Signs through the guard, durably, then submits. The same bytes again after a crash.
    fn cast(&self, state: &mut MonitorState, proposal: &Proposal) {
        state.voting.insert(proposal.id());
        let vote = Vote::on(proposal, VoteChoice::Approve);
        let (guard, signer) = (self.guard.clone(), Arc::clone(&self.signer));
        let (quorum, tell, id) = (Arc::clone(&self.quorum), state.tell.clone(), proposal.id());
        beside(async move {
            let signed =
                quorate_platform::blocking::run(move || guard.sign_vote(&*signer, vote)).await;
            let done = match signed {
                Ok(Ok(signed)) => {
                    let _stopped = tell.send(CallResult::Recorded(id, Ok(()))).await;
                    match quorum.vote(&signed).await {
                        Ok(()) => VoteProgress::Yes,
                        Err(Asked::Declined(declined)) => {
                            tracing::info!(proposal = %id, %declined, "the vote was declined");
                            VoteProgress::Yes
                        }
                        Err(Asked::Unanswered(_)) => VoteProgress::AskAgain,
                    }
                }
                Ok(Err(refused @ GuardError::SignedOtherwise { .. })) => {
                    tracing::error!(proposal = %id, %refused, "not signed");
                    VoteProgress::Yes
                }
                Ok(Err(failure)) => {
                    let _stopped =
                        tell.send(CallResult::Recorded(id, Err(failure.to_string()))).await;
                    // Without this pause, a vote that an adapter evaluates would be retried in a tight loop.
                    tokio::time::sleep(RETRY).await;
                    VoteProgress::AskAgain
                }
                Err(_) => VoteProgress::AskAgain,
            };
            let _stopped = tell.send(CallResult::Voted { proposal: id, done }).await;
        });
    }
}

/// Runs a check beside the monitor. Its error is the reason for an abstention.
fn judge_beside(
    proposal: ProposalId,
    check: impl Future<Output = Result<(), String>> + Send + 'static,
    tell: &mpsc::Sender<CallResult>,
) {
    let (check, tell) = (Box::pin(check), tell.clone());
    beside(async move {
        let verdict = check.await;
        let _stopped = tell.send(CallResult::Judged { proposal, verdict }).await;
    });
}
