//! Read access to the ledger.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::history::{History, Slot, Survivor};
use quorate_attest::id::{ClusterId, Digest, JournalInstance, KeyName, MemberId, ProposalId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, FencingToken};
use quorate_attest::operator_statement::{Override, Pause, Scope};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use crate::ledger::limits::{limits, retry_cap};
use crate::ledger::{Bars, Cooldowns, Ledger, Outage, Outages, Running, Setbacks};
use crate::message::budget_key::BudgetKey;
use crate::message::outcome::BudgetLeft;
use crate::message::rejection::Rejection;

impl Ledger {
    /// Returns the budgets and cooldowns that block a new action.
    pub(crate) fn held_by_budget(&self, proposal: &Proposal, now: LogTime) -> Vec<Rejection> {
        self.price(proposal, now).err().unwrap_or_default()
    }

    /// Returns the remainder of the action's budgets.
    pub(crate) fn budget_left(&self, proposal: &Proposal, now: LogTime) -> Vec<BudgetLeft> {
        if self.is_exempt(proposal) {
            return Vec::new();
        }
        let limits: Vec<_> =
            limits(self.history.charter(), proposal).into_iter().map(|line| line.limit).collect();
        let own = self.is_operators(proposal).then_some(&self.v2.operators.budgets);
        own.unwrap_or(&self.budgets).left(&limits, now)
    }

    /// Returns each target of `cluster` that has attempts, and whether its breaker is open.
    #[must_use]
    pub fn breakers(&self, cluster: &ClusterId, now: LogTime) -> Vec<(String, bool)> {
        let cap = retry_cap(self.history.charter(), cluster);
        let all = cap.into_iter().flat_map(|cap| self.retries.breakers(cluster, cap, now));
        all.map(|(target, is_open)| (target.to_string(), is_open)).collect()
    }

    /// Returns the attempts that the breaker of `key` counts, and their limit, if it has a breaker.
    pub fn attempts(&self, key: &BudgetKey, now: LogTime) -> Option<(u64, u64)> {
        let BudgetKey::Target { cluster, target } = key else { return None };
        Some(self.retries.attempts(cluster, target, retry_cap(self.charter(), cluster)?, now))
    }

    /// Returns whether `proposal` starts a crashed member under a retry cap, which ends a crash loop
    /// in place of the budgets (rules version 4).
    pub(crate) fn is_capped_start(&self, proposal: &Proposal) -> bool {
        self.charter().starts_crashed(proposal)
            && retry_cap(self.charter(), &proposal.cluster).is_some()
            && !quorate_attest::mutant::is("second-crash-waits")
    }

    /// Returns whether such a start also begins the count of restarts anew. The last success must have
    /// aged, because members that start side by side are not watched for their whole stability window.
    pub(crate) fn clears_restarts(&self, proposal: &Proposal, now: LogTime) -> bool {
        let aged = now.saturating_sub(Span::from_secs(30));
        self.is_capped_start(proposal)
            && self.retries.ended_well_by(&proposal.cluster, &proposal.target, aged)
    }

    /// Returns the breaker, if it is open for this action.
    pub(crate) fn breaker(&self, proposal: &Proposal, now: LogTime) -> Option<Rejection> {
        let cap = retry_cap(self.history.charter(), &proposal.cluster);
        let mut cap =
            cap.filter(|_| !self.is_start(proposal) && !self.clears_restarts(proposal, now))?;
        if super::limits::is_counted_apart(self.charter(), proposal) {
            cap.per_target = u64::MAX;
        }
        let open = self
            .retries
            .check(&proposal.cluster, &proposal.target, proposal.kind, cap, now)
            .err()?;
        Some(Rejection::BreakerOpen {
            cluster: proposal.cluster.clone(),
            target: proposal.target.clone(),
            attempts: open.attempts,
            cap: open.cap,
            next_allowed: open.next_allowed,
        })
    }

    /// Returns the validated history of leaves.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the charter in force.
    #[must_use]
    pub fn charter(&self) -> &Charter {
        self.history.charter()
    }

    /// Returns the slot of a cluster, if it is taken.
    #[must_use]
    pub fn slot(&self, cluster: &ClusterId) -> Option<&Slot> {
        self.history.cluster(cluster)?.slot()
    }

    /// Returns the decision that declared a member dead, while its tombstone stands.
    #[must_use]
    pub fn tombstone(&self, cluster: &ClusterId, member: &MemberId) -> Option<DecisionNumber> {
        self.history.cluster(cluster)?.standing.dead_members.get(member).copied()
    }

    /// Returns the members of a cluster that are declared dead.
    #[must_use]
    pub fn tombstoned(&self, cluster: &ClusterId) -> BTreeSet<MemberId> {
        self.history.tombstoned(cluster)
    }

    /// Returns the survivor of the newest declaration, until the roster is complete again.
    #[must_use]
    pub fn survivor(&self, cluster: &ClusterId) -> Option<&Survivor> {
        self.history.cluster(cluster)?.standing.survivor.as_ref()
    }

    /// Returns the pauses that hold a cluster at `now`.
    #[must_use]
    pub fn pauses(&self, cluster: &ClusterId, now: LogTime) -> Vec<&Pause> {
        self.history
            .pauses(now)
            .filter(|pause| match &pause.cluster {
                Scope::All => true,
                Scope::Cluster(of) => of == cluster,
            })
            .collect()
    }

    /// Returns whether operators lifted a rule for one proposal.
    pub(crate) fn is_overridden(&self, proposal: &ProposalId, rule: &str, now: LogTime) -> bool {
        let lifts = |found: &Override| {
            found.rule.as_str() == rule || mutant::is("override-lifts-every-rule")
        };
        self.history.overrides_for(proposal, now).any(lifts)
    }

    /// Returns the chain of decisions that holds a cluster's slot.
    #[must_use]
    pub fn running(&self, cluster: &ClusterId) -> Option<&Running> {
        self.running.get(cluster)
    }

    /// Returns the chain in every taken slot.
    pub fn all_running(&self) -> impl Iterator<Item = (&ClusterId, &Running)> {
        self.running.iter()
    }

    /// Returns when a cluster's last new action was decided.
    pub(crate) fn last_decided(&self, cluster: &ClusterId) -> Option<LogTime> {
        self.last_decided.get(cluster).copied()
    }

    /// Returns the cooldowns.
    #[must_use]
    pub fn cooldowns(&self) -> &Cooldowns {
        &self.cooldowns
    }

    /// Returns when a taken slot raises the alarm `stuck`: the charter's `rule stuck` after the
    /// start window opens, or without that rule when the window closes. A ban that the machine continues
    /// by itself is not stuck before then.
    #[must_use]
    pub fn stuck_at(&self, cluster: &ClusterId) -> Option<LogTime> {
        let (running, charter) = (self.running(cluster)?, self.charter());
        let rule = charter.rule(cluster, "stuck").and_then(|word| word.as_str().parse().ok());
        let overdue = match rule {
            Some(span) => running.head().not_before.saturating_add(span),
            None => running.expires().saturating_add(charter.skew),
        };
        Some(self.continues_ban_at(cluster).map_or(overdue, |at| overdue.max(at)))
    }

    /// Returns the proposals that automation may not reopen.
    pub(crate) fn bars(&self) -> &Bars {
        &self.bars
    }

    /// Returns the recent failures of actions.
    pub(crate) fn setbacks(&self) -> &Setbacks {
        &self.setbacks
    }

    /// Returns the targets that decisions took out.
    #[must_use]
    pub fn outages(&self) -> &Outages {
        &self.outages
    }

    /// Returns whether an effective `remove-member` took `member` out, and nothing brought it back.
    #[must_use]
    pub fn is_removed(&self, cluster: &ClusterId, member: &MemberId, now: LogTime) -> bool {
        self.outages.of(cluster, now).any(|(target, kind, outage)| {
            (kind, outage) == (Kind::RemoveMember, Outage::Certain)
                && self.charter().member_named(cluster, target).as_ref() == Some(member)
        })
    }

    /// Returns the journal an operator enrolled an agent with.
    #[must_use]
    pub fn enrolled(&self, agent: &KeyName) -> Option<JournalInstance> {
        self.enrolled.get(agent).copied()
    }

    /// Returns the token of decision `number` of `cluster`. The slot, the newest declaration and
    /// readmissions keep their own, which a settlement may have brought back from a lost log.
    #[must_use]
    pub fn token_in(&self, cluster: &ClusterId, number: DecisionNumber) -> FencingToken {
        let mut known = self.history.cluster(cluster).into_iter().flat_map(|known| {
            let status = &known.standing;
            let slot = status.slot.iter().map(|slot| slot.token);
            let survivor = status.survivor.iter().map(|survivor| survivor.token);
            slot.chain(survivor).chain(status.readmitted.values().map(|it| it.token))
        });
        let kept = known.find(|token| token.number == number);
        kept.unwrap_or_else(|| self.history.token_of(cluster, number))
    }

    /// Returns the token of a decision of the present incarnation.
    #[must_use]
    pub fn token(&self, number: DecisionNumber) -> FencingToken {
        FencingToken { incarnation: self.history.origin().incarnation, number }
    }

    /// Returns the SHA-256 of the ledger, which a replay compares.
    #[must_use]
    pub fn hash(&self) -> Digest {
        crate::encoding::digest(self)
    }
}
