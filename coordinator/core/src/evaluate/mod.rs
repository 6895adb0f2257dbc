//! Evaluates a proposal: its tally, and everything that blocks its decision.

pub(crate) mod admission;
pub(crate) mod cancel;

use std::collections::BTreeSet;

use quorate_attest::agent_statement::Observe;
use quorate_attest::declaration::Declaration;
use quorate_attest::id::{ClusterId, KeyName, MemberId, ProposalId, Word};
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::DecisionNumber;
use quorate_attest::proposal::Proposal;
use quorate_attest::quorum::{Electorate, Tally};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};

use crate::ledger::Ledger;
use crate::message::outcome::ProposalStatus;
use crate::message::rejection::Rejection;
use crate::observation::Observations;
use crate::proposal::OpenProposal;
use crate::rule::{self, ActionPurpose, Context, ProposalProgress};
use crate::state::inputs::InputsMissing;
use crate::state::{State, preflight};

/// The tally of an open proposal, computed once and shared.
pub(crate) struct Count {
    may_vote: Vec<KeyName>,
    pub(crate) tally: Tally,
}

impl Count {
    /// Counts the electorate's votes on `open`.
    pub(crate) fn of(ledger: &Ledger, open: &OpenProposal, electorate: &Electorate) -> Self {
        let equivocators = ledger.history().equivocators(&open.id());
        let votes = open.votes().said();
        let (tally, may_vote) = electorate.roll_call(votes, &equivocators);
        Self { may_vote, tally }
    }

    /// Returns the proposal's status at `now` with these votes.
    pub(crate) fn standing(
        self,
        state: &State,
        ledger: &Ledger,
        open: &OpenProposal,
        now: LogTime,
    ) -> ProposalStatus {
        let voters = |verdict| {
            let mut names = Vec::with_capacity(open.number_of(verdict));
            names.extend(open.votes().voters(verdict).cloned());
            names.into()
        };
        ProposalStatus {
            may_vote: self.may_vote.into(),
            tally: self.tally,
            approved_by: voters(VoteChoice::Approve),
            rejected_by: voters(VoteChoice::Reject),
            approved: open.approved(),
            waiting_for: blockers(&context(state, ledger, &state.observations, open, now)),
            budget: ledger.budget_left(open.proposal(), now),
            decision: None,
        }
    }
}

/// Returns the rules' context for an open proposal.
pub(crate) fn context<'a>(
    state: &'a State,
    ledger: &'a Ledger,
    observations: &'a Observations,
    open: &'a OpenProposal,
    now: LogTime,
) -> Context<'a> {
    let id = open.id();
    Context {
        ledger,
        observations,
        outages: ledger.outages(),
        setbacks: ledger.setbacks(),
        proposal: open.proposal(),
        id,
        circumstances: ProposalProgress {
            opened: Some(open.opened()),
            approved: open.approved(),
            votes: open.votes().said(),
            pinned: pinned(state, ledger, open),
            operators_next: ledger.charter().agent(&open.proposal().proposer).and_then(|_| {
                operators_waiting(state, ledger, &open.proposal().cluster, now, rule::ends_soon)
                    .or_else(|| declaration_before(state, ledger, open))
            }),
            preflights: state.preflights(&id),
        },
        now,
    }
}

/// Returns an open declaration or cold start of the cluster, if `start` is that of a crashed member. The
/// votes on it rest on members that stay down (rules version 4).
fn declaration_before(state: &State, ledger: &Ledger, start: &OpenProposal) -> Option<ProposalId> {
    if !ledger.charter().starts_crashed(start.proposal()) || mutant::is("start-under-a-declaration")
    {
        return None;
    }
    let cluster = &start.proposal().cluster;
    let all = state.open.iter().filter(|(_, open)| may_hold_others_back(ledger, open));
    let mut all = all.map(|(id, open)| (*id, open.proposal()));
    all.find(|(_, it)| it.cluster == *cluster && Declaration::declares(it)).map(|(id, _)| id)
}

/// Returns whether other proposals may have to wait for `open`. With parties, an honest one must have
/// approved it, because any party can open a proposal (*consent*).
fn may_hold_others_back(ledger: &Ledger, open: &OpenProposal) -> bool {
    let charter = ledger.charter();
    !charter.has_parties()
        || charter.includes_honest_party(open.votes().voters(VoteChoice::Approve))
}

/// Returns an operator's approved proposal for the slot of `cluster` whose blockers all satisfy `only`
/// (rules version 2).
pub(crate) fn operators_waiting(
    state: &State,
    ledger: &Ledger,
    cluster: &ClusterId,
    now: LogTime,
    only: impl Fn(&Rejection) -> bool,
) -> Option<ProposalId> {
    if !ledger.is_v2() {
        return None;
    }
    let waits = |open: &&OpenProposal| {
        let proposal = open.proposal();
        proposal.cluster == *cluster
            && proposal.kind.takes_slot()
            && ledger.charter().agent(&proposal.proposer).is_none()
            // One party's maintenance must not displace what a quorum has approved (*consent*).
            && ledger.charter().owner_of_local_action(proposal).is_none()
            && blockers(&context(state, ledger, &state.observations, open, now)).iter().all(&only)
    };
    state.open.approved().find(waits).map(OpenProposal::id)
}

/// Returns the backups that other proposals or the cluster's running decision name. Only needed for
/// an action that deletes backups.
fn pinned(state: &State, ledger: &Ledger, asking: &OpenProposal) -> BTreeSet<Word> {
    if asking.proposal().params("delete").next().is_none() {
        return BTreeSet::new();
    }
    let cluster = &asking.proposal().cluster;
    let others = state.open.iter();
    let others = others.filter(|(id, it)| **id != asking.id() && may_hold_others_back(ledger, it));
    let running = ledger.running(cluster).map(|running| running.proposal());
    others
        .map(|(_, open)| open.proposal())
        .chain(running)
        .filter(|proposal| proposal.cluster == *cluster)
        .flat_map(|proposal| proposal.params("backup").map(|param| param.value.clone()))
        .collect()
}

/// Returns everything but missing votes that blocks the decision: named rules, then the slot, the
/// breaker, budgets and cooldowns. An abandon is blocked only by its own rule.
pub(crate) fn blockers(context: &Context<'_>) -> Vec<Rejection> {
    let (ledger, proposal, now) = (context.ledger, context.proposal, context.now);
    let mut blockers = rule::refusals(context);
    if proposal.kind == Kind::Abandon {
        return blockers;
    }
    let preflights = context.circumstances.preflights.iter();
    blockers.extend(preflight::refusal(ledger.charter(), (proposal, context.id), now, preflights));
    blockers.extend(dead_parties(ledger, proposal));
    if let (Some(slot), Some(running)) =
        (ledger.slot(&proposal.cluster), ledger.running(&proposal.cluster))
        && !(mutant::is("slot-freed-at-expiry") && slot.expires < now)
    {
        blockers.push(Rejection::SlotBusy {
            cluster: proposal.cluster.clone(),
            by: slot.token,
            since: running.since(),
            awaited: slot.awaited.iter().cloned().collect(),
        });
    }
    if !ledger.is_overridden(&context.id, "retry-cap", now) {
        blockers.extend(ledger.breaker(proposal, now));
    }
    blockers.extend(ledger.held_by_budget(proposal, now));
    let not_before = ledger.history().earliest_start(proposal, now);
    if not_before >= proposal.expires && !ledger.charter().keeps_start_window(proposal) {
        blockers.push(Rejection::OutsideWindow { now, not_before, expires: proposal.expires });
    }
    blockers
}

/// Rejects a proposal whose target, or an executor's member, is declared dead.
pub(crate) fn dead_parties(ledger: &Ledger, proposal: &Proposal) -> Vec<Rejection> {
    let cluster = &proposal.cluster;
    let executors = proposal
        .executor
        .iter()
        .filter_map(|name| ledger.charter().agent(name).map(|line| line.member.clone()));
    let target = proposal.target_member().filter(|_| !brings_back(proposal.kind));
    let survivor = proposal.single("survivor").map(|param| param.value.as_str());
    let revives = |member: &MemberId| {
        survivor == Some(member.as_str()) && ledger.history().may_survive(cluster, member)
    };
    executors
        .filter(|member| proposal.kind != Kind::Readmit && !revives(member))
        .chain(target)
        .filter_map(|member| {
            let decision = ledger.tombstone(cluster, &member)?;
            Some(Rejection::DeclaredDead { cluster: cluster.clone(), member, decision })
        })
        .collect()
}

/// Returns whether this kind may target a member that is declared dead.
const fn brings_back(kind: Kind) -> bool {
    matches!(kind, Kind::Readmit | Kind::DeclareDead | Kind::RemoveMember)
}

/// Returns the status of an open proposal at `now`.
pub(crate) fn standing(state: &State, open: &OpenProposal, now: LogTime) -> Option<ProposalStatus> {
    let ledger = state.ledger.as_ref()?;
    let electorate = open.electorate(ledger)?;
    Some(Count::of(ledger, open, &electorate).standing(state, ledger, open, now))
}

/// Returns whether each signature on an approval would count as its key's first vote.
pub(crate) fn is_new_approval(state: &State, signed: &Signed<Vote>) -> bool {
    let Signed { statement: vote, lines } = signed;
    let (Some(ledger), Some(open)) = (&state.ledger, state.open.get(&vote.proposal)) else {
        return false;
    };
    let Some(electorate) = open.electorate(ledger) else { return false };
    let is_first_vote = |line| {
        let key = ledger.charter().validator_of_line(&open.proposal().cluster, line);
        key.map(VerifierKey::name).is_some_and(|name| {
            electorate.has(name) && open.struck(name).is_none() && open.votes().of(name).is_none()
        })
    };
    let is_lost = || {
        let is_unopposed = open.number_of(VoteChoice::Reject) == 0
            && ledger.history().equivocators(&open.id()).is_empty();
        if is_unopposed {
            electorate.everybody().is_lost()
        } else {
            Count::of(ledger, open, &electorate).tally.is_lost()
        }
    };
    *vote == open.vote(VoteChoice::Approve)
        && !lines.is_empty()
        && open.number_of(VoteChoice::Approve) + lines.len() <= ledger.charter().version().limits().votes
        && lines.iter().all(is_first_vote)
        // A lost tally needs a leaf, which the ledger may refuse. No approval loses one.
        && !is_lost()
}

/// Returns the rejection that would have prevented decision `number`, given only the validly signed
/// observations among its inputs, and the newer ones in `held`.
///
/// It uses the time and the outages of the decision, so that neither a late cosigner nor the
/// decision's own effect on the ledger changes the result.
pub(crate) fn contradiction(
    state: &State,
    now: LogTime,
    (cluster, number): (&ClusterId, DecisionNumber),
    held: &[Observe],
) -> Result<Option<Rejection>, InputsMissing> {
    let ledger = state.ledger.as_ref().ok_or(InputsMissing)?;
    let running =
        ledger.running(cluster).filter(|running| running.has(number)).ok_or(InputsMissing)?;
    let grounds = state.decided_on.get(cluster).ok_or(InputsMissing)?;
    if grounds.number() != number {
        // A continuation is covered by the check of the original decision.
        return Ok(None);
    }
    if let Some(refusal) = preflight::refusal_by_signatures(state, ledger, running, grounds.time())
    {
        return Ok(Some(refusal));
    }
    let held: Vec<Observe> = held.iter().filter(|fact| fact.cluster == *cluster).cloned().collect();
    // A re-issued decision did not start in time, so later observations do not count against it.
    let known = if running.newest() == number { now } else { grounds.time() };
    let latest = known.saturating_add(ledger.charter().skew);
    let verified = grounds.verified(ledger.history(), &held, latest);
    let context = |observations| Context {
        ledger,
        observations,
        outages: grounds.outages(),
        setbacks: grounds.setbacks(),
        proposal: running.proposal(),
        id: running.proposal_id(),
        circumstances: ProposalProgress {
            opened: Some(grounds.time()),
            ..ProposalProgress::default()
        },
        now: grounds.time(),
    };
    let needs = [grounds.need(), rule::need(&context(grounds.observations()))];
    if needs.contains(&ActionPurpose::ToRepair)
        && let Some(why) = rule::already_so(&context(&verified), ActionPurpose::ToRepair)
    {
        return Ok(Some(Rejection::Superseded { proposal: running.proposal_id(), why }));
    }
    // Empty, except for rules whose override or charter value is no longer recorded.
    let had: BTreeSet<String> = rule::refusals_on_facts(&context(grounds.observations()))
        .iter()
        .filter_map(|refusal| refusal.rule().map(ToString::to_string))
        .collect();
    let mut refusals = rule::refusals_on_facts(&context(&verified)).into_iter();
    Ok(refusals.find(|refusal| refusal.rule().is_some_and(|rule| !had.contains(rule.as_str()))))
}

/// Returns the next time at which something is due, for the leader's `Tick`. It is always in the
/// future, so a tick never causes another at the same time.
pub(crate) fn next_deadline(state: &State) -> Option<LogTime> {
    let ledger = state.ledger.as_ref()?;
    let now = state.time;
    let expiry = state.open.next_expiry(now);
    let approvals = state.open.approved().filter_map(|open| {
        let context = context(state, ledger, &state.observations, open, now);
        let blockers = blockers(&context);
        // If one blocker does not end by time, the others' deadlines do not matter.
        let times: Option<Vec<_>> = blockers.iter().map(Rejection::next_allowed).collect();
        times?.into_iter().max()
    });
    let stuck = ledger
        .all_running()
        .filter(|(cluster, running)| !state.stuck.contains(&((*cluster).clone(), running.newest())))
        .filter_map(|(cluster, _)| ledger.stuck_at(cluster));
    let bans = ledger.all_running().filter_map(|(cluster, _)| ledger.continues_ban_at(cluster));
    expiry.into_iter().chain(approvals).chain(stuck).chain(bans).filter(|time| *time > now).min()
}
