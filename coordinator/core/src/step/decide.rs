//! Turns approvals into decisions.
//!
//! The oldest unblocked approval takes the cluster's slot and next number, and becomes one leaf. If
//! its action is no longer needed, it ends as superseded instead.
//!
//! An entry is applied atomically, and applying it again after a crash gives the same leaves.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{Declaration, Readmission};
use quorate_attest::id::{ClusterId, MemberId, ProposalId, Sentence};
use quorate_attest::leaf::{Decision, Leaf, Void, VoidCause};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::proposal::{Proposal, Target};
use quorate_attest::remediation::Kind;
use quorate_attest::run::values_of;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Veto, Vote};

use crate::evaluate;
use crate::ledger::{Ledger, Running, question};
use crate::message::effect::{Alarm, Effect};
use crate::message::outcome::Outcome;
use crate::message::rejection::{Rejection, RuleRefused};
use crate::proposal::{OpenProposal, fit};
use crate::rule;
use crate::state::inputs::DecisionInputs;
use crate::step::Step;

/// What a decision does to an obsolete run, in the leaf that ends that run.
const REPLACES_RUN: &str = "runs this action instead; if it is still needed, propose it again, \
                            with --host for the hosts that need it";

/// The result of an unblocked approval.
enum Resolution {
    Decide,
    Supersede(String),
}

impl Step<'_> {
    /// Decides every unblocked approval, oldest first, and raises the alarms that are due.
    pub(crate) fn settle(&mut self) {
        self.continue_bans();
        // A leaf that the ledger refuses is left alone until something changes.
        let mut left_alone = BTreeSet::new();
        while let Some((id, ripe)) = self.ripe(&left_alone) {
            let done = match ripe {
                Resolution::Decide => self.decide(id).map(drop),
                Resolution::Supersede(why) => {
                    self.end(id, VoidCause::Superseded, &why, None).map(drop)
                }
            };
            if done.is_err() {
                left_alone.insert(id);
            }
        }
        self.raise_stuck();
    }

    /// Orders the continuations of bans and unbans that need no operator.
    fn continue_bans(&mut self) {
        let Some(ledger) = &self.state.ledger else { return };
        let now = self.state.time;
        let due: Vec<ClusterId> = ledger
            .all_running()
            .filter(|(cluster, _)| ledger.continues_ban_at(cluster).is_some_and(|at| at <= now))
            .map(|(cluster, _)| cluster.clone())
            .collect();
        for cluster in due {
            // If the log refuses it, the slot stays held and raises the alarm `stuck`.
            drop(self.continue_running(&cluster));
        }
    }

    /// Returns the oldest unblocked approval. Abandons go first, because they free a slot. A party's
    /// actions on its own members go last, so that it cannot queue them ahead of its ban (*consent*).
    fn ripe(&self, left_alone: &BTreeSet<ProposalId>) -> Option<(ProposalId, Resolution)> {
        let ledger = self.state.ledger.as_ref()?;
        let mut approved: Vec<&OpenProposal> =
            self.state.open.approved().filter(|open| !left_alone.contains(&open.id())).collect();
        approved.sort_by_key(|open| {
            let proposal = open.proposal();
            let is_own = ledger.charter().owner_of_local_action(proposal).is_some();
            (proposal.kind != Kind::Abandon, is_own, open.approved(), open.opened(), open.order)
        });
        if mutant::is("hash-order-in-apply") {
            approved.sort_by_cached_key(|open| RandomState::new().hash_one(open.id()));
        }
        approved.into_iter().find_map(|open| {
            let context =
                evaluate::context(self.state, ledger, &self.state.observations, open, self.now());
            // Checked before the blockers: a sign of life ends a declaration.
            if let Some((member, at)) = rule::heard_since(&context, open.opened()) {
                let why =
                    format!("member:{member}, listed as dead, was seen alive at {}", at.utc());
                return Some((open.id(), Resolution::Supersede(why)));
            }
            if let Err(why) = ledger.history().check_return(open.proposal()) {
                return Some((open.id(), Resolution::Supersede(why.to_string())));
            }
            // A needless automatic restart must not wait out a cooldown (rules version 4).
            if ledger.charter().is_v4()
                && context.is_automatic()
                && open.proposal().kind == Kind::Restart
                && let Some(why) = rule::already_so(&context, open.need)
            {
                return Some((open.id(), Resolution::Supersede(why)));
            }
            if !evaluate::blockers(&context).is_empty() {
                return None;
            }
            let ripe = match rule::already_so(&context, open.need) {
                Some(why) => Resolution::Supersede(why),
                None => Resolution::Decide,
            };
            Some((open.id(), ripe))
        })
    }

    fn decide(&mut self, id: ProposalId) -> Result<LeafIndex, Rejection> {
        let now = self.now();
        let ledger = self.ledger()?;
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        let proposal = open.proposal();
        let (not_before, mut expires) =
            self.state.v2.former_ages.window(ledger.history(), proposal, now);
        if !ledger.charter().keeps_start_window(proposal) {
            expires = expires.min(proposal.expires);
        }
        let votes =
            fit::approvals(ledger, open).ok_or(Rejection::UnknownProposal { proposal: id })?;
        let number = next_number(ledger, &proposal.cluster)?;
        let made = (&proposal.cluster, number, now);
        let grounds = DecisionInputs::take(made, ledger, &self.state.observations, open.need);
        let leaf = Leaf::Decision(Decision {
            origin: ledger.history().origin().clone(),
            epoch: ledger.history().epoch(),
            time: now,
            cluster: proposal.cluster.clone(),
            number,
            continues: None,
            approved: open.approved().unwrap_or(now),
            not_before,
            expires,
            proposal: proposal.clone(),
            votes,
        });
        let cluster = proposal.cluster.clone();
        let returns = readmitted(ledger.charter(), proposal).filter(|_| ledger.charter().is_v3());
        let is_start = ledger.is_start(proposal);
        let replaces_others = ledger.charter().is_v5()
            && Declaration::declares(proposal)
            && !mutant::is("declaration-outlives-its-successor");
        let twins = self.twins_of(ledger.charter(), open);
        let obsolete = self.obsolete_runs(open);
        let index = self.append(&leaf)?;
        if self.ledger()?.running(&cluster).is_some() {
            self.state.decided_on.insert(cluster.clone(), grounds);
        }
        self.state.open.remove(&id);
        let twins = twins.into_iter().filter(|id| !obsolete.contains(id));
        let twins = twins.map(|id| (id, "does the same"));
        for (other, what) in twins.chain(obsolete.iter().map(|id| (*id, REPLACES_RUN))) {
            let why = format!("decision {number} {what}");
            let ended = self.end(other, VoidCause::Superseded, &why, None);
            debug_assert!(ended.is_ok(), "{ended:?}");
        }
        if let Some(member) = returns.filter(|_| !mutant::is("declaration-outlives-readmission")) {
            // Their attestations say nothing of the member that returns now (*one-writer*).
            let why = format!("member:{member} was readmitted after this declaration was proposed");
            self.end_open(&cluster, Declaration::declares, &why);
        }
        if is_start {
            let is_overtaken =
                |it: &Proposal| Declaration::declares(it) || it.kind == Kind::Restart;
            self.end_open(&cluster, is_overtaken, &format!("decision {number} starts the cluster"));
        }
        if replaces_others {
            // One that waits for a lost host would give up this survivor's writes when that host boots.
            let why = format!("decision {number} has chosen the survivor");
            self.end_open(&cluster, Declaration::declares, &why);
        }
        self.after_decision(&cluster);
        Ok(index)
    }

    /// Lists the open proposals that a decision on `open` answers too. Each party may open its own for
    /// the same failure or offence, and only one of them may be carried out.
    fn twins_of(&self, charter: &Charter, open: &OpenProposal) -> Vec<ProposalId> {
        if !charter.has_parties() || mutant::is("each-party-gets-its-decision") {
            return Vec::new();
        }
        let asked = question(open.proposal());
        let is_twin = |it: &Proposal| {
            let has_evidence = it.kind == Kind::BanPeer && !it.evidence.is_empty();
            question(it) == asked && (has_evidence || charter.agent(&it.proposer).is_some())
        };
        let others = self.state.open.iter().filter(|(id, _)| **id != open.id());
        others.filter(|(_, it)| is_twin(it.proposal())).map(|(id, _)| *id).collect()
    }

    /// Lists the undecided runs that a decision on `open` makes obsolete: those of its action that share a
    /// host with it, and are older or have its values. Decided later, such a run would repeat the work
    /// or put older values back (*single-effect*). Only rules version 5 has runs.
    fn obsolete_runs(&self, open: &OpenProposal) -> Vec<ProposalId> {
        let own = open.proposal();
        if own.kind != Kind::Run || mutant::is("obsolete-run-stays-open") {
            return Vec::new();
        }
        let values = values_of(&own.param);
        let mut obsolete = Vec::new();
        for (id, other) in self.state.open.iter().filter(|(id, _)| **id != open.id()) {
            let text = other.proposal();
            let is_older = (other.opened(), other.order) < (open.opened(), open.order);
            if (text.kind, &text.cluster, &text.target) == (own.kind, &own.cluster, &own.target)
                && text.executor.iter().any(|host| own.executor.contains(host))
                && (is_older || values_of(&text.param) == values)
            {
                obsolete.push(*id);
            }
        }
        obsolete
    }

    /// Ends the open proposals of `cluster` that `selects`, as superseded.
    fn end_open(&mut self, cluster: &ClusterId, selects: fn(&Proposal) -> bool, why: &str) {
        let ends = |it: &Proposal| it.cluster == *cluster && selects(it);
        let open = self.state.open.iter().filter(|(_, open)| ends(open.proposal()));
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            let ended = self.end(id, VoidCause::Superseded, why, None);
            debug_assert!(ended.is_ok(), "{ended:?}");
        }
    }

    /// Recounts approvals after a declaration shrank the electorate, and reports an opened breaker.
    fn after_decision(&mut self, cluster: &ClusterId) {
        let here: Vec<ProposalId> = self
            .state
            .open
            .iter()
            .filter(|(_, open)| open.proposal().cluster == *cluster)
            .map(|(id, _)| *id)
            .collect();
        for id in here {
            self.note_approval(id);
        }
    }

    /// Re-issues the decision in a slot to the same executors under the next token, ordering either
    /// the same action or its planned rollback.
    pub(super) fn continue_running(
        &mut self,
        cluster: &ClusterId,
    ) -> Result<(Decision, LeafIndex), Rejection> {
        let now = self.now();
        let ledger = self.ledger()?;
        let running = self.running(cluster)?;
        let head = running.head();
        // A re-issued declaration waits again: every gate has to learn the new token.
        let (not_before, expires) =
            self.state.v2.former_ages.window(ledger.history(), &head.proposal, now);
        let decision = Decision {
            origin: ledger.history().origin().clone(),
            epoch: ledger.history().epoch(),
            time: now,
            cluster: cluster.clone(),
            number: next_number(ledger, cluster)?,
            continues: Some(head.number),
            approved: head.approved,
            not_before,
            expires,
            proposal: head.proposal.clone(),
            votes: head.votes.clone(),
        };
        let index = self.append(&Leaf::Decision(decision.clone()))?;
        Ok((decision, index))
    }

    /// Applies an operator's re-issue, allowed only after the current token's start window.
    pub(crate) fn reissue(
        &mut self,
        cluster: &ClusterId,
        number: DecisionNumber,
    ) -> Result<Outcome, Rejection> {
        let ledger = self.ledger()?;
        let running = self.newest(cluster, number)?;
        let (have, want) = (running.head().epoch, ledger.history().epoch());
        if have != want {
            // R8: an action of an older epoch can only be abandoned.
            return Err(Rejection::EpochMismatch { have, want });
        }
        let over = running.expires().saturating_add(ledger.charter().skew);
        if self.now() <= over {
            let (now, expires) = (self.now(), LogTime::MAX);
            return Err(Rejection::OutsideWindow { now, not_before: over, expires });
        }
        self.check_no_abandon(cluster, number)?;
        let (decision, index) = self.continue_running(cluster)?;
        Ok(Outcome::Continued { token: decision.token(), index })
    }

    /// With parties, refuses a re-issue while an abandon is open. The abandon names the decision's number,
    /// so one party could otherwise outrun every abandon (*consent*).
    fn check_no_abandon(
        &self,
        cluster: &ClusterId,
        number: DecisionNumber,
    ) -> Result<(), Rejection> {
        if !self.charter()?.has_parties() || mutant::is("reissue-outruns-abandon") {
            return Ok(());
        }
        let abandons = |it: &Proposal| {
            it.cluster == *cluster
                && it.kind == Kind::Abandon
                && it.target() == Target::Decision(number)
        };
        let Some((id, _)) = self.state.open.iter().find(|(_, open)| abandons(open.proposal()))
        else {
            return Ok(());
        };
        let facts = [("approve_or_reject", id.to_string())];
        Err(RuleRefused::new(rule::rule_name("abandon-first"), cluster, Some(*id), facts).into())
    }

    fn raise_stuck(&mut self) {
        let Some(ledger) = &self.state.ledger else { return };
        let now = self.state.time;
        let stuck: Vec<(ClusterId, DecisionNumber, Alarm)> = ledger
            .all_running()
            .filter(|(cluster, _)| ledger.stuck_at(cluster).is_some_and(|at| at <= now))
            .filter_map(|(cluster, running)| {
                let awaited = ledger.slot(cluster)?.awaited.iter().cloned().collect();
                let token = running.token();
                let alarm = Alarm::Stuck { cluster: cluster.clone(), token, awaited };
                Some((cluster.clone(), running.newest(), alarm))
            })
            .collect();
        for (cluster, number, alarm) in stuck {
            if self.state.stuck.insert((cluster, number)) {
                self.effects.push(Effect::Raise(alarm));
            }
        }
    }

    /// Updates the proposal's status in an answer after approvals were decided.
    pub(crate) fn update_status(&self, mut outcome: Outcome) -> Outcome {
        if let Outcome::Voted { proposal, standing, .. }
        | Outcome::Opened { proposal, standing, .. } = &mut outcome
        {
            let ledger = self.state.ledger.as_ref();
            standing.decision = ledger.and_then(|ledger| {
                let holds_slot =
                    |cluster| ledger.slot(cluster).is_some_and(|slot| slot.proposal == *proposal);
                let mut running = ledger.all_running();
                running.find(|(cluster, _)| holds_slot(cluster)).map(|(_, it)| it.newest())
            });
            if standing.decision.is_some() {
                standing.waiting_for.clear();
            }
        }
        outcome
    }
}

/// Returns the member that `proposal` readmits, by itself or as part of a declaration.
fn readmitted(charter: &Charter, proposal: &Proposal) -> Option<MemberId> {
    let seat = || Declaration::of(charter, proposal).ok()??.readmits;
    Readmission::of(charter, proposal).ok()?.or_else(seat).map(|it| it.member)
}

/// Returns the rejection for a number that is not the cluster's newest.
pub(super) fn stale(
    ledger: &Ledger,
    running: &Running,
    cluster: &ClusterId,
    number: DecisionNumber,
) -> Rejection {
    if number > running.newest() {
        return Rejection::UnknownDecision { cluster: cluster.clone(), number };
    }
    Rejection::StaleToken { token: ledger.token(number), highest: running.token() }
}

/// R5: the cluster's previous number plus one.
fn next_number(ledger: &Ledger, cluster: &ClusterId) -> Result<DecisionNumber, Rejection> {
    let next = match ledger.history().cluster(cluster) {
        Some(history) => history.next_number(),
        None => Some(DecisionNumber::MIN),
    };
    next.ok_or_else(|| Rejection::LeafRefused {
        rule: "NoNumberLeft".to_owned(),
        why: format!("{cluster} has no decision number left"),
    })
}

/// Builds the void leaf of a proposal. It includes the counted votes, so that it can be verified
/// alone.
pub(super) fn void(
    ledger: &Ledger,
    time: LogTime,
    open: &OpenProposal,
    cause: VoidCause,
    detail: &str,
    veto: Option<Signed<Veto>>,
) -> Void {
    let (approve, reject) = fit::void_notes(ledger, open, cause, veto.as_ref());
    Void {
        origin: ledger.history().origin().clone(),
        epoch: ledger.history().epoch(),
        time,
        cluster: open.proposal().cluster.clone(),
        cause,
        detail: sentence(detail),
        proposal: open.proposal().clone(),
        approve,
        reject,
        veto,
    }
}

/// Returns the leaf of a decision that enough coordinators refused to certify.
pub(super) fn refused_void(
    ledger: &Ledger,
    time: LogTime,
    running: &Running,
    cause: VoidCause,
) -> Void {
    let head = running.head();
    let approve: Signed<Vote> = head.votes.clone();
    Void {
        origin: ledger.history().origin().clone(),
        epoch: ledger.history().epoch(),
        time,
        cluster: head.cluster.clone(),
        cause,
        detail: Void::refused_detail(head.number),
        proposal: head.proposal.clone(),
        approve: Some(approve),
        reject: None,
        veto: None,
    }
}

fn sentence(text: &str) -> Sentence {
    let short: String = text.chars().take(256).collect();
    short.trim().parse().unwrap_or_else(|_| Sentence::none())
}
