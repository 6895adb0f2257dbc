//! Applies observations, claims and coordinators' version reports.

use quorate_attest::agent_statement::{Claim, Observe};
use quorate_attest::history::Turn;
use quorate_attest::id::{ClusterId, Nonce};
use quorate_attest::run::Run;
use quorate_attest::signed::Signed;

use crate::evaluate;
use crate::message::command::MachineVersion;
use crate::message::effect::{Alarm, Effect};
use crate::message::outcome::{Novelty, Outcome};
use crate::message::rejection::{Rejection, RuleRefused};
use crate::rule;
use crate::step::Step;
use crate::step::decide::stale;

impl Step<'_> {
    pub(crate) fn observe(&mut self, signed: &Signed<Observe>) -> Result<Outcome, Rejection> {
        let observe = &signed.statement;
        self.check_in_force(&observe.origin, observe.epoch)?;
        self.agent_signed(signed, &observe.agent, &observe.cluster)?;
        let now = self.now();
        let charter = self.charter()?;
        let (window, skew) = (charter.freshness(&observe.cluster), charter.skew);
        let novelty = self.state.observations.take(signed.clone(), window, skew, now)?;
        self.note_storm(&observe.cluster);
        if novelty == Novelty::New {
            self.state.note_recoveries(&observe.cluster);
        }
        Ok(Outcome::Observed { novelty })
    }

    fn note_storm(&mut self, cluster: &ClusterId) {
        let Some(ledger) = &self.state.ledger else { return };
        let now = self.state.time;
        if rule::is_stormy(ledger, cluster, &self.state.observations, now) {
            self.state.observations.note_storm(cluster, now);
        }
    }

    /// Records an agent's claim to start a decision.
    ///
    /// An existing claim is answered first, regardless of the charter, the time and pauses: the
    /// agent takes a rejection as proof that none of its processes started the action
    /// (*no-double-execution*).
    pub(crate) fn claim(&mut self, signed: &Signed<Claim>) -> Result<Outcome, Rejection> {
        let claim = &signed.statement;
        self.check_origin(&claim.origin)?;
        self.agent_signed(signed, &claim.agent, &claim.cluster)?;
        self.check_claimed(claim)?;
        self.enrolled(claim);
        let before = self.claimed_before(claim)?;
        let is_first = !self.state.claims.has(claim) || self.state.claims.is_of(claim);
        // The holder repeats its request, so nothing has started yet.
        if before.is_none() && is_first {
            self.check_start(claim)?;
        }
        let taken = self.state.claims.take(claim);
        if let Err(Rejection::JournalRolledBack { agent, .. }) = &taken {
            self.effects.push(Effect::Raise(Alarm::JournalRolledBack { agent: agent.clone() }));
        }
        let taken = taken?;
        if taken.novelty == Novelty::New {
            self.state.note_claim(claim);
        }
        let token = self.ledger()?.token(claim.number);
        Ok(Outcome::Claimed {
            token,
            sequence: taken.sequence,
            fresh: taken.by_asking && before.is_none(),
            by: before.unwrap_or(taken.by),
            novelty: taken.novelty,
        })
    }

    /// Returns the process that first claimed this action or rollback for this agent under an
    /// earlier number, and so may have started it.
    ///
    /// A rollback is ordered only after all executors have reported, so the journal that reported
    /// may execute it. Another journal of that agent may not, nor a copy that is unaware of the
    /// rollback's earlier numbers.
    fn claimed_before(&self, claim: &Claim) -> Result<Option<Nonce>, Rejection> {
        let Some(running) = self.ledger()?.running(&claim.cluster) else { return Ok(None) };
        let orders = running.orders(running.newest());
        let first = running
            .earlier()
            .filter_map(|number| Some((number, self.state.claims.holder(claim, number)?)))
            .find(|(number, by)| {
                running.orders(*number) == orders || by.instance != claim.instance
            });
        Ok(first.map(|(_, by)| by.nonce))
    }

    /// Adopts the journal that an operator enrolled for the agent.
    fn enrolled(&mut self, claim: &Claim) {
        let enrolled = self.state.ledger.as_ref().and_then(|ledger| ledger.enrolled(&claim.agent));
        if let Some(instance) = enrolled {
            self.state.claims.enrol(&claim.agent, instance);
        }
    }

    /// Checks that the claim is by an executor of the decision in the slot.
    fn check_claimed(&self, claim: &Claim) -> Result<(), Rejection> {
        let ledger = self.ledger()?;
        let (cluster, number) = (&claim.cluster, claim.number);
        let newest = ledger.history().cluster(cluster).and_then(|history| history.number);
        let Some(newest) = newest.filter(|newest| number <= *newest) else {
            return Err(Rejection::UnknownDecision { cluster: cluster.clone(), number });
        };
        let (Some(running), Some(slot)) = (ledger.running(cluster), ledger.slot(cluster)) else {
            if number == newest {
                return Err(Rejection::SlotFree { cluster: cluster.clone() });
            }
            let (token, highest) = (ledger.token(number), ledger.token(newest));
            return Err(Rejection::StaleToken { token, highest });
        };
        if running.newest() != number {
            return Err(stale(ledger, running, cluster, number));
        }
        if !slot.executors.contains(&claim.agent) {
            let owner = slot.executors.first().map_or_else(String::new, ToString::to_string);
            return Err(Rejection::NotYours { name: claim.agent.to_string(), owner });
        }
        // The claim names the decision's epoch, which need not be the current one.
        if claim.epoch != slot.epoch {
            return Err(Rejection::EpochMismatch { have: claim.epoch, want: slot.epoch });
        }
        Ok(())
    }

    /// Checks that a first claim is within the start window, by a live agent, in its turn, and not paused.
    fn check_start(&self, claim: &Claim) -> Result<(), Rejection> {
        let ledger = self.ledger()?;
        let running = self.running(&claim.cluster)?;
        let (head, now) = (running.head(), self.now());
        let charter = ledger.charter();
        // A decision of an older charter must not start.
        if head.epoch != charter.epoch {
            return Err(Rejection::EpochMismatch { have: head.epoch, want: charter.epoch });
        }
        if now.saturating_add(charter.skew) < head.not_before || now > head.expires {
            let (not_before, expires) = (head.not_before, head.expires);
            return Err(Rejection::OutsideWindow { now, not_before, expires });
        }
        if let Some(rejection) =
            evaluate::dead_parties(ledger, &head.proposal).into_iter().find(|rejection| {
                let own = charter.agent(&claim.agent).map(|line| &line.member);
                matches!(rejection, Rejection::DeclaredDead { member, .. } if Some(member) == own)
            })
        {
            return Err(rejection);
        }
        if let Some((run, slot)) = Run::of(&head.proposal).zip(ledger.slot(&claim.cluster))
            && let Turn::After(host) | Turn::Ended(host) = slot.turn_of(&run, &claim.agent)
        {
            let (rule, facts) = (rule::rule_name("turn"), [("needs_success_of", host.to_owned())]);
            return Err(RuleRefused::new(rule, &claim.cluster, Some(slot.proposal), facts).into());
        }
        // A pause never stops a continuation.
        let pauses = ledger.history().pauses_of(&head.proposal, now);
        let id = head.proposal.id();
        match pauses.first() {
            Some(pause) if head.continues.is_none() && !ledger.is_overridden(&id, "pause", now) => {
                Err(Rejection::from(RuleRefused {
                    rule: rule::rule_name("pause"),
                    cluster: claim.cluster.clone(),
                    proposal: Some(id),
                    facts: vec![("reason".to_owned(), pause.reason.to_string())],
                    next_allowed: pause.until,
                    lifted_by: rule::lift_under(charter, "pause"),
                }))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records the rules version that a coordinator supports.
    pub(crate) fn support(
        &mut self,
        coordinator: u64,
        version: MachineVersion,
    ) -> Result<Outcome, Rejection> {
        let ledger = self.state.ledger.as_ref().ok_or(Rejection::NotFounded)?;
        let charter = ledger.charter();
        let known =
            charter.coordinator.iter().any(|key| charter.node_id(key.name()) == Some(coordinator));
        if !known {
            let name = format!("coordinator {coordinator}");
            return Err(Rejection::UnknownValidator { name, epoch: charter.epoch });
        }
        let novelty = self.state.versions.support(coordinator, version);
        Ok(Outcome::Supported { version: self.state.versions.in_force(), novelty })
    }
}
