//! Budgets: rate limits on actions, counted from the log alone.
//!
//! A decision takes one unit from each of its keys (global, class and target), or from none. The
//! steps of one incident on one target pay each key at most once per period of that key. So a
//! failed restart does not use up what its escalation needs, yet no incident is exempt for ever.
//! Other targets and clusters pay separately. Under version 1 the incident's label is enough to
//! share a unit; under version 2 only the attempts of a pinned playbook share, because the log
//! checks their order.
//!
//! Invariant (*budget*): no window of `w` ms holds more units of a key than `burst + w / period`.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, IncidentId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::shared::Shared;

use crate::ledger::gcra::{Rate, is_spent, set_back};
use crate::ledger::limits::limit_of;
use crate::message::budget_key::BudgetKey;
use crate::message::outcome::BudgetLeft;
use crate::message::rejection::Rejection;

/// A key and its rate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) key: BudgetKey,
    pub(crate) rate: Rate,
}

/// The steps of one incident on one target, which share a unit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub(crate) struct Payer {
    pub(crate) cluster: ClusterId,
    pub(crate) incident: IncidentId,
    pub(crate) target: Word,
}

/// The rate limiter state of every key, and the payments of each incident.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Budgets {
    /// One GCRA state per key. A missing entry is a full budget.
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    words: Shared<BTreeMap<BudgetKey, u64>>,
    /// The time until which each payer has paid for a key.
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    paid: Shared<BTreeMap<(Payer, BudgetKey), LogTime>>,
}

/// Limiter states and payments that are computed but not yet recorded.
#[derive(Debug, Default)]
pub(crate) struct Payment {
    words: Vec<(BudgetKey, u64)>,
    /// The keys that a unit is taken from, each with the time one period later.
    pub(super) paid: Vec<(BudgetKey, LogTime)>,
    /// Whether the action is exempt from budgets and cooldowns.
    pub(super) is_exempt: bool,
    /// The payment from the operators' account, for an operator's proposal.
    pub(super) operators: Option<Box<Self>>,
}

impl Payment {
    /// Returns the payment of an action that takes no unit and starts no cooldown.
    pub(super) fn exempt() -> Self {
        Self { is_exempt: true, ..Self::default() }
    }
}

impl Budgets {
    /// Prices one unit of every limit. Returns the payment for the limits that allow it, and the
    /// rejections of the others. With `shares`, a key that the payer has paid for is free.
    pub(crate) fn price(
        &self,
        (payer, shares): (&Payer, bool),
        limits: &[Limit],
        now: LogTime,
    ) -> (Payment, Vec<Rejection>) {
        let mut payment = Payment::default();
        let mut refused = Vec::new();
        for Limit { key, rate } in limits {
            if shares && self.has_paid(payer, key, now) {
                continue;
            }
            match rate.take(self.words.get(key).copied(), now) {
                Ok(word) => {
                    payment.words.extend(word.map(|word| (key.clone(), word)));
                    payment.paid.push((key.clone(), now.saturating_add(rate.period())));
                }
                Err(next_allowed) => refused.push(Rejection::BudgetExhausted {
                    key: key.clone(),
                    burst: rate.burst(),
                    period: rate.period(),
                    next_allowed,
                }),
            }
        }
        (payment, refused)
    }

    /// Writes what [`Budgets::price`] computed.
    pub(crate) fn pay(&mut self, payer: &Payer, payment: Payment) {
        self.words.extend(payment.words);
        self.paid
            .extend(payment.paid.into_iter().map(|(key, until)| ((payer.clone(), key), until)));
    }

    /// Gives back the unit of `limit` that `payer` took.
    pub(super) fn refund(&mut self, payer: &Payer, limit: &Limit) {
        if let Some(word) = self.words.get_mut(&limit.key) {
            *word = limit.rate.give_back(*word);
        }
        self.paid.remove(&(payer.clone(), limit.key.clone()));
    }

    /// Converts the stored state from the limits of `old` to those of `new`, as of `now`.
    ///
    /// A unit of version 1's shared irreversible key goes to the cluster that took it, if that was
    /// less than one period ago.
    pub(super) fn rescale(&mut self, old: &Charter, new: &Charter, now: LogTime) {
        let rate = |charter, key: &BudgetKey| Some(limit_of(charter, key.clone())?.limit.rate);
        let before = std::mem::take(self);
        for (key, word) in before.words.iter() {
            let payers = before.paid.iter().filter(|((_, paid), _)| paid == key);
            let mut keys = BTreeSet::from([key.clone()]);
            for ((payer, _), until) in payers {
                let key = key.clone().in_cluster(&payer.cluster);
                if let Some(rate) = rate(new, &key) {
                    let until = now.saturating_add(rate.period()).min(*until);
                    self.paid.insert((payer.clone(), key.clone()), until);
                }
                keys.insert(key);
            }
            for to in keys {
                let (Some(old), Some(new)) = (rate(old, key), rate(new, &to)) else { continue };
                let stored = self.words.entry(to).or_default();
                *stored = new.rescale(*word, old, now).max(*stored);
            }
        }
    }

    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        self.words.values_mut().for_each(|word| *word = set_back(*word, by));
        self.paid.values_mut().for_each(|until| *until = until.saturating_sub(by));
    }

    /// Returns the remainder of every limit at `now`.
    pub(crate) fn left(&self, limits: &[Limit], now: LogTime) -> Vec<BudgetLeft> {
        limits
            .iter()
            .map(|Limit { key, rate }| BudgetLeft {
                key: key.clone(),
                left: rate.left(self.words.get(key).copied(), now),
                burst: rate.burst(),
                period_ms: rate.period().get(),
            })
            .collect()
    }

    /// Returns when a spent limit has a unit again, or `None` if it has one now.
    pub(crate) fn next_allowed(&self, limit: &Limit, now: LogTime) -> Option<LogTime> {
        limit.rate.take(self.words.get(&limit.key).copied(), now).err()
    }

    /// Returns every target that has used budget.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (&ClusterId, &Word)> {
        self.words.keys().filter_map(|key| match key {
            BudgetKey::Target { cluster, target } => Some((cluster, target)),
            BudgetKey::Global | BudgetKey::Class { .. } => None,
        })
    }

    /// Drops the payments of a closed incident.
    pub(crate) fn close(&mut self, cluster: &ClusterId, incident: &IncidentId) {
        self.paid.keep(|(payer, _), _| payer.cluster != *cluster || payer.incident != *incident);
    }

    /// Drops the states of full budgets. Called only while recording a leaf, so that reads cannot
    /// make replicas' snapshots differ.
    pub(crate) fn forget(&mut self, now: LogTime) {
        self.words.keep(|_, word| !is_spent(*word, now));
        self.paid.keep(|_, until| *until > now);
    }

    fn has_paid(&self, payer: &Payer, key: &BudgetKey, now: LogTime) -> bool {
        if mutant::is("incident-pays-for-all-targets") {
            let of = |paid: &Payer| paid.incident == payer.incident;
            return self.paid.keys().any(|(paid, on)| of(paid) && on == key);
        }
        self.paid.get(&(payer.clone(), key.clone())).is_some_and(|until| *until > now)
    }
}
