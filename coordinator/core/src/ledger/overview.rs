//! The remaining budget of every key, for display.

use std::collections::BTreeSet;

use quorate_attest::charter::Limited;
use quorate_attest::id::{ClusterId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::Scope;

use crate::ledger::Ledger;
use crate::ledger::budget::Limit;
use crate::ledger::limits::limit_of;
use crate::message::budget_key::BudgetKey;
use crate::message::outcome::BudgetLeft;

impl Ledger {
    /// Returns each key's remainder and, if it is spent, the time of its next unit. Covers the
    /// global key, the classes of `cluster` (all clusters for `None`), and targets that used
    /// budget.
    #[must_use]
    pub fn budgets(
        &self,
        cluster: Option<&ClusterId>,
        now: LogTime,
    ) -> Vec<(BudgetLeft, Option<LogTime>)> {
        let limits: Vec<Limit> = self
            .keys(cluster)
            .into_iter()
            .filter_map(|key| Some(limit_of(self.charter(), key)?.limit))
            .collect();
        let left = self.budgets.left(&limits, now);
        left.into_iter()
            .zip(&limits)
            .map(|(left, limit)| {
                let next = self.budgets.next_allowed(limit, now);
                (left, next)
            })
            .collect()
    }

    fn keys(&self, cluster: Option<&ClusterId>) -> BTreeSet<BudgetKey> {
        let charter = self.charter();
        let clusters: Vec<&ClusterId> = charter
            .cluster
            .iter()
            .map(|line| &line.name)
            .filter(|name| cluster.is_none_or(|wanted| wanted == *name))
            .collect();
        let mut keys = BTreeSet::from([BudgetKey::Global]);
        for line in &charter.budget {
            match line.limited {
                Limited::Class(class) => {
                    keys.extend(
                        clusters
                            .iter()
                            .map(|name| BudgetKey::Class { cluster: Some((*name).clone()), class }),
                    );
                    if line.scope == Scope::All {
                        keys.insert(BudgetKey::Class { cluster: None, class });
                    }
                }
                Limited::Global | Limited::Target => {}
            }
        }
        let used = self.budgets.targets().filter(|(of, _)| clusters.contains(of));
        keys.extend(used.map(|(of, target): (&ClusterId, &Word)| BudgetKey::Target {
            cluster: of.clone(),
            target: target.clone(),
        }));
        keys
    }
}
