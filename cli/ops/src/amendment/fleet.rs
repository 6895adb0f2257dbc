//! The default global budget, which grows with the number of clusters.

use quorate_attest::charter::{BudgetLimit, Charter, Limited};
use quorate_attest::log_time::Span;

/// The default for up to [`CLUSTERS`] clusters: four decisions, and one more every ten minutes.
pub(crate) const BURST: u32 = 4;
pub(crate) const PERIOD_MS: u64 = 600_000;
/// Each started group of this many clusters adds the default once.
const CLUSTERS: usize = 10;

/// The budget of hosts that only run actions, for which people vote each time.
pub(crate) const FOR_RUNS: BudgetLimit =
    BudgetLimit { burst: 60, period: Span::from_millis(10_000), cooldown: Span::ZERO };

fn default_for(clusters: usize) -> BudgetLimit {
    let times = u16::try_from(clusters.div_ceil(CLUSTERS)).unwrap_or(u16::MAX).max(1);
    let period = Span::from_millis(PERIOD_MS / u64::from(times));
    BudgetLimit { burst: BURST * u32::from(times), period, cooldown: Span::ZERO }
}

/// Adapts the global budget of a draft that had `before` clusters to those that it has now.
///
/// A budget that operators have changed stays. The budget for runs ends with the first guarded cluster, whose
/// automation it would not restrain.
pub fn scale_global_budget(draft: &mut Charter, before: usize) {
    let (old, new) = (default_for(before), default_for(draft.cluster.len()));
    let guards = draft.cluster.iter().any(|line| !line.guards_nothing());
    for line in &mut draft.budget {
        if line.limited == Limited::Global
            && (line.limit == old || guards && line.limit == FOR_RUNS)
        {
            line.limit = new;
        }
    }
}
