//! The health monitor: one task that tracks members and signs observations, votes and proposals.
//!
//! It never blocks on the network or an adapter: each call runs concurrently and returns as `News`.
//! A dead coordinator or a hung system therefore does not delay the next probe.

mod abstain;
mod automatic;
mod ballots;
mod candidates;
mod chain;
mod conflicts;
mod crashed;
mod found;
mod guard_health;
mod inquiry;
mod lag;
mod loss;
mod own;
mod returns;
mod signalled;
mod signer;
mod start;
mod unstarted;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Observe;
use quorate_attest::id::{
    ClusterId, Digest, KeyName, MemberId, Origin, PlaybookId, ProposalId, Word,
};
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::Sequence;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::{Clock, Step, Steps};
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{Agreement, Change, Liveness, Settings};
use quorate_platform::timer;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::found::AllFound;
use self::guard_health::GuardHealth;
use super::observe::{Attention, Observer};
use super::vote::Guard;
use crate::adapters::Adapters;
use crate::config::Automation;
use crate::journal::{Journal, JournalHalt, JournalHandle};
use crate::log::quorum::{Asked, OpenProposal, Quorum, Sightings, Taken};
use crate::log::trust::View;
use crate::playbook::Registry;
use crate::state::hold::{Standstill, StopDelivery};

/// The health monitor and voter.
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Monitor {
    /// Key name of this agent.
    pub name: KeyName,
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Signs observations and, through the guard, votes.
    pub signer: Arc<NoteSigner>,
    /// Sign-once for votes.
    pub guard: Guard,
    /// The journal: observation numbers and evidence.
    pub journal: JournalHandle,
    pub adapters: Adapters,
    pub quorum: Arc<dyn Quorum>,
    /// The view of the verified log.
    pub view: watch::Receiver<View>,
    /// Whether the own member is kept stopped.
    pub standstill: watch::Receiver<Standstill>,
    /// The members that a fencing device reports as fenced.
    pub fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
    /// The delivery of the stop state to the coordinators.
    pub told: watch::Sender<Option<StopDelivery>>,
    pub clock: Clock,
    /// When failures become a suspicion.
    pub settings: Settings,
    pub interval: Duration,
    /// The playbooks it has.
    pub shelf: Registry,
    pub automation: Automation,
}

/// A probe's result. Its age counts from `at`, not from its delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Seen {
    pub member: MemberId,
    pub reading: Reading,
    pub at: LogTime,
}

/// The result of a background call.
enum CallResult {
    Proposals(Result<Vec<OpenProposal>, Asked>),
    Facts(Result<Sightings, Asked>),
    Published {
        said: Standstill,
        taken: Taken,
    },
    /// An adapter's evaluation of a proposal.
    Judged {
        proposal: ProposalId,
        /// Why its plan or a precondition does not hold, or cannot be checked.
        verdict: Result<(), String>,
    },
    Voted {
        proposal: ProposalId,
        done: VoteProgress,
    },
    /// The result of a periodic check of the vote guard.
    GuardChecked(Result<(), String>),
    Recorded(ProposalId, Result<(), String>),
    Opened {
        question: Question,
    },
    /// The adapters' findings, each with its remedy.
    Found(Vec<found::AdapterFindings>),
    /// The voters outside the charter, and whether each works.
    Voters(BTreeMap<MemberId, bool>),
    /// Whether the own member is still starting.
    Starting(bool),
    /// The suspects whose data rules out a restart.
    WrongData(BTreeSet<MemberId>),
}

/// The subject of a proposal: a target and, in a playbook, the step and attempt.
type Question = (Word, Option<(u32, u32)>);

/// Whether a vote is settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VoteProgress {
    Yes,
    AskAgain,
}

/// The monitor's state and its pending work.
struct MonitorState {
    /// Takes the results of the calls that run beside the loop.
    tell: mpsc::Sender<CallResult>,
    liveness: Liveness,
    agreement: Agreement,
    observer: Observer,
    /// The origin under which `observer` has sent its facts.
    origin: Option<Origin>,
    open: Vec<OpenProposal>,
    /// Votes that are acknowledged, or refused for good.
    voted: BTreeSet<ProposalId>,
    /// Votes and openings under way.
    voting: BTreeSet<ProposalId>,
    opening: BTreeMap<Question, LogTime>,
    /// The proposals that adapters have evaluated in this round, so that one that hangs does not starve the others.
    judged: BTreeSet<ProposalId>,
    judging: CallState,
    abstentions: abstain::Abstentions,
    guard: GuardHealth,
    /// The pinned playbook that was last said not to lie here.
    missing: Option<PlaybookId>,
    /// When a first or cold start was last seen under way.
    cluster_started: Option<LogTime>,
    /// When this agent last tried to propose the start of its crashed member.
    start_asked: Option<tokio::time::Instant>,
    /// The same for its return after a declaration.
    return_asked: Option<tokio::time::Instant>,
    asking: CallState,
    publishing: CallState,
    /// The adapters' current findings.
    found: AllFound,
    looking: CallState,
    /// The time of the next look for each kind.
    look_at: BTreeMap<Kind, LogTime>,
    steps: Steps,
    voters: voters::OutsideVoters,
    chain_facts: chain::ChainFacts,
    accusations: conflicts::Accusations,
    /// Whether the own member was still starting at its last failed probe.
    is_starting: bool,
    unstarted: unstarted::Unstarted,
    /// The suspects whose facts this round has asked for.
    asked_about: BTreeSet<MemberId>,
    /// The suspects that their own agents find neither crashed nor hung.
    spared: BTreeSet<MemberId>,
    /// The suspects whose data rules out a restart.
    wrong_data: BTreeSet<MemberId>,
}

/// Whether a call is under way; one of each kind at a time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum CallState {
    #[default]
    No,
    Yes,
}

impl Monitor {
    /// Monitors until `stop`. `readings` come from the probes.
    pub async fn run(
        mut self,
        mut readings: mpsc::Receiver<Seen>,
        stop: CancellationToken,
    ) -> Result<(), JournalHalt> {
        let (tell, mut news) = mpsc::channel(64);
        let mut state = MonitorState {
            tell,
            origin: None,
            liveness: Liveness::new(self.settings),
            agreement: Agreement::default(),
            observer: Observer::new(self.settings.freshness),
            open: Vec::new(),
            voted: BTreeSet::new(),
            voting: BTreeSet::new(),
            opening: BTreeMap::new(),
            judged: BTreeSet::new(),
            judging: CallState::No,
            abstentions: abstain::Abstentions::default(),
            guard: GuardHealth::default(),
            missing: None,
            cluster_started: None,
            start_asked: None,
            return_asked: None,
            asking: CallState::No,
            publishing: CallState::No,
            found: AllFound::new(),
            looking: CallState::No,
            look_at: BTreeMap::new(),
            steps: Steps::default(),
            voters: voters::OutsideVoters::new(),
            chain_facts: chain::ChainFacts::default(),
            accusations: conflicts::Accusations::default(),
            is_starting: false,
            unstarted: unstarted::Unstarted::default(),
            asked_about: BTreeSet::new(),
            spared: BTreeSet::new(),
            wrong_data: BTreeSet::new(),
        };
        let _following = self.follow_chain();
        let mut round = timer::every(self.interval);
        // The agent has checked its guard at start.
        let first = tokio::time::Instant::now() + guard_health::INTERVAL;
        let mut guard_check = tokio::time::interval_at(first, guard_health::INTERVAL);
        guard_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                _ = guard_check.tick() => state.guard.check(&self.guard, &state.tell),
                _ = round.tick() => {
                    self.shelf.refresh();
                    self.follow_clock(&mut state);
                    self.ask(&mut state);
                    self.read_voters(&mut state.voters, &state.tell);
                    self.refresh_chain_facts(&mut state.chain_facts);
                    self.look_around(&mut state);
                    self.publish(&mut state).await?;
                }
                Some(Seen { member, reading, at }) = readings.recv() => {
                    self.follow_clock(&mut state);
                    // The reading may be from before a step backward.
                    let at = at.min(self.clock.now());
                    let change = state.liveness.observe(&member, reading, at);
                    if reading == Reading::Up {
                        state.unstarted.note_answer(&member);
                    }
                    if reading == Reading::Up && change == Change::New
                        && let Some(target) = automatic::target_of(&member)
                    {
                        // Its next failure is a new question.
                        state.opening.remove(&(target, None));
                    }
                    if member == self.member {
                        self.follow_startup(&mut state, reading);
                    }
                    if change == Change::New {
                        tracing::info!(%member, reading = reading.word(), "seen");
                        self.publish(&mut state).await?;
                    }
                }
                Some(news) = news.recv() => {
                    self.follow_clock(&mut state);
                    self.take(&mut state, news).await?;
                }
            }
        }
    }

    /// Asks for the open proposals, and for the others' facts if there is something to agree on.
    fn ask(&self, state: &mut MonitorState) {
        if state.asking == CallState::Yes {
            return;
        }
        state.asking = CallState::Yes;
        let (quorum, cluster) = (Arc::clone(&self.quorum), self.cluster.clone());
        let suspicions = state.liveness.suspicions(self.clock.now());
        let suspects: Vec<MemberId> = suspicions.into_iter().map(|it| it.member).collect();
        state.asked_about = suspects.iter().cloned().collect();
        let (tell, readings) = (state.tell.clone(), self.readings_for_restarts());
        beside(async move {
            let proposals =
                if quorum.is_quiet() { Ok(Vec::new()) } else { quorum.proposals(&cluster).await };
            if !suspects.is_empty() {
                let wrong = Box::pin(automatic::on_wrong_data(readings, &suspects));
                let (facts, wrong) = tokio::join!(quorum.sightings(&cluster, &suspects), wrong);
                let _stopped = tell.send(CallResult::WrongData(wrong)).await;
                let _stopped = tell.send(CallResult::Facts(facts)).await;
            }
            let _stopped = tell.send(CallResult::Proposals(proposals)).await;
        });
    }

    async fn take(&self, state: &mut MonitorState, news: CallResult) -> Result<(), JournalHalt> {
        match news {
            CallResult::Facts(Ok(Sightings { facts, unstarted, spared, reporters })) => {
                state.spared = self.said_by_own_agent(spared);
                let members = self.said_by_own_agent(unstarted);
                state.unstarted.take(members, reporters, self.clock.now());
                let latest = self.clock.now().saturating_add(self.settings.freshness);
                state.agreement.forget_after(latest);
                let current = facts.into_iter().filter(|fact| fact.observed <= latest);
                current.for_each(|fact| state.agreement.take(fact));
            }
            CallResult::Facts(Err(asked)) => tracing::debug!(%asked, "no facts"),
            CallResult::Proposals(answered) => {
                state.asking = CallState::No;
                match answered {
                    Ok(open) => {
                        let known: BTreeSet<_> =
                            open.iter().map(|open| open.proposal.id()).collect();
                        state.voted.retain(|id| known.contains(id));
                        let voted = &state.voted;
                        state.abstentions.retain(|id| known.contains(id) && !voted.contains(id));
                        state.open = open;
                        self.vote_on_all(state).await?;
                        self.open_what_is_agreed(state);
                        self.open_for_own_member(state);
                        self.open_return(state);
                        self.open_what_is_found(state);
                        self.open_what_is_signalled(state);
                        self.submit_conflicts(state);
                    }
                    Err(asked) => tracing::debug!(%asked, "no proposals"),
                }
            }
            CallResult::Published { said, taken } => {
                state.publishing = CallState::No;
                self.published(state, said, taken);
            }
            CallResult::Judged { proposal, verdict } => {
                self.take_verdict(state, proposal, verdict);
                self.vote_on_all(state).await?;
            }
            CallResult::Voted { proposal, done } => {
                state.voting.remove(&proposal);
                if done == VoteProgress::Yes {
                    state.voted.insert(proposal);
                }
            }
            CallResult::Voters(works) => state.voters.take(works),
            CallResult::GuardChecked(result) => state.guard.checked(result),
            CallResult::Recorded(proposal, result) => {
                if let Err(why) = &result {
                    state.abstentions.note(proposal, why.clone(), self.clock.now());
                }
                state.guard.note(result);
            }
            CallResult::Starting(is_starting) => state.is_starting = is_starting,
            CallResult::WrongData(members) => state.wrong_data = members,
            CallResult::Found(found) => {
                self.take_found(state, found);
                self.open_view_change(state);
            }
            CallResult::Opened { question } => {
                // Not again at once, whatever came of it: the machine has its reasons.
                let pause = Span::from_secs(automatic::REOPEN_SECONDS);
                state.opening.insert(question, self.clock.now().saturating_add(pause));
            }
        }
        Ok(())
    }

    /// Returns the members that are named by their own agent.
    fn said_by_own_agent(&self, said: Vec<(KeyName, MemberId)>) -> BTreeSet<MemberId> {
        let view = self.view.borrow().clone();
        let beside = |agent: &KeyName| Some(view.history()?.charter().agent(agent)?.member.clone());
        let own = said.into_iter().filter(|(agent, member)| beside(agent).as_ref() == Some(member));
        own.map(|(_, member)| member).collect()
    }

    /// Whether an incident of this cluster follows a playbook and is not over.
    fn has_incident(&self, now: LogTime) -> bool {
        let view = self.view.borrow().clone();
        view.history().is_some_and(|history| {
            let mut incidents = history.incidents();
            incidents.any(|(of, _, incident)| *of == self.cluster && !incident.is_over(now))
        })
    }

    /// Returns whether a decision awaits this agent and is cancelled if the agent seems silent.
    fn may_be_cancelled(&self) -> bool {
        let view = self.view.borrow().clone();
        view.order_for(&self.cluster, &self.name).is_some_and(|slot| {
            slot.kind == Kind::Run || view.history().is_some_and(|it| it.may_cancel(&self.cluster))
        })
    }

    /// Signs the facts that are due and hands them to every coordinator.
    async fn publish(&self, state: &mut MonitorState) -> Result<(), JournalHalt> {
        let now = self.clock.now();
        let own = *self.standstill.borrow();
        // Fresh facts are also needed for the other agents' agreement on a suspicion, and for an open incident's
        // closing checks. Coordinators hold an unchanged observation without replicating it.
        let calm = state.open.is_empty()
            && state.liveness.suspicions(now).is_empty()
            && !matches!(own, Standstill::Releasing(_))
            && !self.has_incident(now)
            && state.found.keys().all(|(kind, _)| *kind != Kind::ForceViewChange)
            && self.shelf.signals().measured(now).is_empty()
            && self.view.borrow().differences().is_empty()
            && !self.may_be_cancelled();
        let attention = if calm { Attention::Idle } else { Attention::Open };
        let (said, facts) = self.own_facts(state, own, now);
        // A recovered log has no observations, so unchanged facts are sent again.
        let origin = self.view.borrow().history().map(|history| history.origin().clone());
        if state.origin != origin {
            (state.origin, state.observer) = (origin, Observer::new(self.settings.freshness));
        }
        let due = state.observer.is_due(&facts, attention, now);
        if !due || state.publishing == CallState::Yes {
            return Ok(());
        }
        let view = self.view.borrow().clone();
        let Some(history) = view.history() else { return Ok(()) };
        // Start no lower than the newest certified time in milliseconds. Coordinators accept no sequence above the
        // log's time, so the next head's time exceeds any that a Byzantine leader has forged for this agent.
        let from = view.head().map_or(0, |head| head.as_of().to_log_time().get());
        let next = move |journal: &mut Journal| {
            journal.forget_numbers_ahead(from.max(now.get()))?;
            journal.next_observation(from)
        };
        let number = self.journal.with(next).await??;
        let Ok(sequence) = Sequence::new(number) else { return Ok(()) };
        let observe = self.signer.signed(Observe {
            origin: history.origin().clone(),
            epoch: history.epoch(),
            cluster: self.cluster.clone(),
            agent: self.name.clone(),
            sequence,
            observed: now,
            fact: facts.clone(),
        });
        state.observer.sent(facts, now);
        state.publishing = CallState::Yes;
        let (quorum, tell) = (Arc::clone(&self.quorum), state.tell.clone());
        beside(async move {
            let taken = quorum.observe(&observe).await;
            let _stopped = tell.send(CallResult::Published { said, taken }).await;
        });
        Ok(())
    }
}

/// Runs a call beside the monitor; its result comes back as news.
fn beside(call: impl Future<Output = ()> + Send + 'static) {
    drop(quorate_platform::task::spawn(call));
}

impl Monitor {
    /// Moves the start of every running interval by the wall clock's step, if it made one.
    fn follow_clock(&self, state: &mut MonitorState) {
        let Some(step) = state.steps.next(&self.clock) else { return };
        tracing::warn!(?step, "the wall clock stepped; the step is in milliseconds");
        // A forward step may be a suspension, after which the old readings must be stale.
        if matches!(step, Step::Back(_)) {
            let times = state.liveness.times_mut().chain(state.unstarted.times_mut());
            times.for_each(|time| step.apply(time));
        }
        let found = state.found.values_mut().map(|found| &mut found.since);
        let times = state.opening.values_mut().chain(found).chain(state.abstentions.times_mut());
        times.chain(state.look_at.values_mut()).for_each(|time| step.apply(time));
        self.told.send_modify(|told| told.iter_mut().for_each(|told| step.apply(&mut told.heard)));
        // The coordinators may have refused the last observation for its date.
        state.observer = Observer::new(self.settings.freshness);
    }
}
