//! The checks before a vote that call an adapter or verify evidence. They run beside the monitor.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::AdapterName;
use quorate_attest::proposal::Proposal;
use tokio::time::timeout;

use crate::action::{Action, Adapter, plan_of};
use crate::adapters::Adapters;
use crate::voter::vote::{BanCase, is_evident};

/// The time that an adapter may take to evaluate a proposal.
const MEASURE: Duration = Duration::from_secs(5);
/// How long fetching and verifying the evidence of a ban may take.
const VERIFY: Duration = Duration::from_secs(10);

/// One proposal to check. Each check returns the reason for an abstention as its error.
pub(super) struct Inquiry {
    pub(super) adapters: Adapters,
    pub(super) proposal: Proposal,
    pub(super) action: Action,
    /// The adapter that the charter names.
    pub(super) charter: AdapterName,
}

impl Inquiry {
    /// Approves if the adapter evaluates this kind, and its evidence, plan and preconditions hold.
    pub(super) async fn by_adapter(&self) -> Result<(), String> {
        let Self { proposal, action, .. } = self;
        let adapter = self.adapter()?;
        if !adapter.describe().judges.contains(&action.kind) {
            return Err(format!("its adapter does not judge {}", action.kind));
        }
        within(MEASURE, async {
            if !is_evident(&*adapter, proposal, action, MEASURE).await {
                return Err(format!(
                    "its adapter verifies no evidence against {}",
                    proposal.target
                ));
            }
            let needed = adapter.is_needed(action, MEASURE);
            tokio::try_join!(needed, self.preconditions()).map(drop)
        })
        .await
    }

    /// Approves a ban if its evidence proves a new offence and the adapter can enforce it.
    ///
    /// The target's own agent enforces nothing, so it checks only the evidence.
    pub(super) async fn by_evidence(&self, case: BanCase, is_target: bool) -> Result<(), String> {
        let offence = match within(VERIFY, case.offence()).await {
            Ok(offence) => offence,
            // A relay's adapter has a check of its own for peers that are not members.
            Err(why) if self.proposal.target_member().is_none() => {
                return self.by_adapter().await.map_err(|_| why);
            }
            Err(why) => return Err(why),
        };
        if !is_target {
            within(MEASURE, self.preconditions()).await?;
        }
        case.approve(offence).await
    }

    async fn preconditions(&self) -> Result<(), String> {
        let Self { proposal, action, charter, .. } = self;
        let (adapter, plan) = (self.adapter()?, plan_of(charter, action));
        let prepared = adapter.prepare(action, &plan, MEASURE).await;
        let prepared = prepared.map_err(|refused| refused.to_string())?;
        if prepared.plan.digest != proposal.plan {
            return Err("its adapter computes another plan".into());
        }
        if prepared.preconditions.is_empty() {
            return Err(format!("its adapter measures no precondition of {}", action.kind));
        }
        prepared.why_not().map_or(Ok(()), Err)
    }

    fn adapter(&self) -> Result<Arc<dyn Adapter>, String> {
        self.adapters.named_by(&self.charter, self.action.kind).map_err(|why| why.to_string())
    }
}

async fn within<T>(
    limit: Duration,
    check: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| Err(format!("its check did not finish within {limit:?}"));
    timeout(limit, check).await.unwrap_or_else(late)
}
