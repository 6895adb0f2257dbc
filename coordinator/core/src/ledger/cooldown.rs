//! Cooldowns: the wait after an action's *completion*, in which it can show its effect.
//!
//! The same incident's next step on the same target does not wait. An operator's acknowledgement
//! ends the cooldown.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::number::FencingToken;
use quorate_attest::shared::Shared;

use crate::ledger::budget::Payer;
use crate::ledger::limits::limit_of;
use crate::message::budget_key::BudgetKey;
use crate::message::rejection::Rejection;

#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Cooldown {
    pub(crate) until: LogTime,
    pub(crate) by: FencingToken,
}

/// The cooldowns by key and by the payer whose action started them. Each cluster has its own
/// cooldown on a shared key, so that one cluster's cannot end or hide another's (*budget*).
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Cooldowns {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    of: Shared<BTreeMap<(BudgetKey, Payer), Cooldown>>,
}

impl Cooldowns {
    /// Starts a cooldown, unless the same payer has a longer one running.
    pub(crate) fn begin(&mut self, key: BudgetKey, after: Payer, cooldown: Cooldown) {
        let key = (key, after);
        match self.of.get(&key) {
            Some(running) if running.until >= cooldown.until => {}
            Some(_) | None => {
                self.of.insert(key, cooldown);
            }
        }
    }

    /// Returns the longest running cooldown of each of `keys`, ignoring those started by `next`.
    pub(crate) fn holding<'a>(
        &'a self,
        keys: impl Iterator<Item = &'a BudgetKey> + 'a,
        next: Option<&'a Payer>,
        now: LogTime,
    ) -> impl Iterator<Item = Rejection> + 'a {
        keys.filter(|_| !mutant::is("cooldown-not-kept")).filter_map(move |key| {
            let of_key = self.running(now).filter(|(of, ..)| *of == key);
            let others = of_key.filter(|(_, after, _)| Some(*after) != next);
            let (_, _, held) = others.max_by_key(|(_, _, cooldown)| cooldown.until)?;
            Some(Rejection::Cooldown { key: key.clone(), by: held.by, next_allowed: held.until })
        })
    }

    /// Ends the cooldowns that an acknowledged decision started.
    pub(crate) fn acknowledge(&mut self, cluster: &ClusterId, token: FencingToken) {
        self.of.keep(|(_, after), cooldown| cooldown.by != token || after.cluster != *cluster);
    }

    /// Shortens the cooldowns that are shorter under `new` than under `old`. None is lengthened.
    pub(super) fn rescale(&mut self, old: &Charter, new: &Charter) {
        let span = |charter, key| limit_of(charter, key).map_or(0, |line| line.cooldown.get());
        let before = std::mem::take(self);
        for ((key, after), cooldown) in before.of.iter() {
            let to = key.clone().in_cluster(&after.cluster);
            let shorter_by = span(old, key.clone()).saturating_sub(span(new, to.clone()));
            let until = cooldown.until.saturating_sub(Span::from_millis(shorter_by));
            self.begin(to, after.clone(), Cooldown { until, by: cooldown.by });
        }
    }

    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        self.of.values_mut().for_each(|it| it.until = it.until.saturating_sub(by));
    }

    /// Drops expired cooldowns. Called only while recording a leaf.
    pub(crate) fn forget(&mut self, now: LogTime) {
        self.of.keep(|_, cooldown| cooldown.until > now);
    }

    /// Returns the latest end of the cooldowns of `key` running at `now`, and the decision that
    /// started it.
    #[must_use]
    pub fn last(&self, key: &BudgetKey, now: LogTime) -> Option<(LogTime, FencingToken)> {
        let of_key = self.running(now).filter(|(of, ..)| *of == key);
        of_key.map(|(_, _, cooldown)| (cooldown.until, cooldown.by)).max()
    }

    fn running(&self, now: LogTime) -> impl Iterator<Item = (&BudgetKey, &Payer, &Cooldown)> {
        let all = self.of.iter().map(|((key, after), cooldown)| (key, after, cooldown));
        all.filter(move |(_, _, cooldown)| cooldown.until > now)
    }
}
