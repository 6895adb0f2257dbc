//! The checks before a vote that call an adapter or verify evidence. They run beside the monitor.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::AdapterName;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::host::patience::timeout;
use quorate_member::primitive::Action;

use super::lag::LagCheck;
use crate::action::{Adapter, plan_of};
use crate::adapters::Adapters;
use crate::voter::vote::{BanCase, Ground, OffenceFile, proven_by_adapter};

/// The time that an adapter may take to evaluate a proposal.
const MEASURE: Duration = Duration::from_secs(5);
/// How long fetching and verifying the evidence of a ban may take.
const VERIFY: Duration = Duration::from_secs(10);

/// One proposal to check. Each check returns the reason for an abstention as its error.
pub(super) struct Inquiry {
    pub(super) adapters: Adapters,
    pub(super) proposal: Proposal,
    pub(super) action: Action,
    pub(super) ground: Ground,
    /// The adapter that the charter names.
    pub(super) charter: AdapterName,
    /// For a ban, the offences that this agent has voted on.
    pub(super) offences: Option<OffenceFile>,
    /// For the ban of a chain's member, the check of the other validators.
    pub(super) lag: Option<Box<LagCheck>>,
}

impl Inquiry {
    /// Approves if the adapter evaluates this kind, the action is needed, and its evidence, plan and preconditions hold.
    pub(super) async fn by_adapter(&self) -> Result<(), String> {
        let Self { proposal, action, .. } = self;
        let adapter = self.adapter()?;
        if !adapter.describe().judges.contains(&action.kind) {
            return Err(format!("its adapter does not judge {}", action.kind));
        }
        let offence = within(MEASURE, async {
            // One accuser is never enough for a ban.
            let offence = if action.kind == Kind::BanPeer {
                let offences = self.offences.as_ref();
                Some(proven_by_adapter(&*adapter, (proposal, action), offences, MEASURE).await?)
            } else {
                None
            };
            let needed = self.is_needed(&*adapter);
            tokio::try_join!(needed, self.preconditions()).map(|_| offence)
        })
        .await?;
        self.no_lag().await?;
        match offence.zip(self.offences.clone()) {
            Some((offence, offences)) => offences.record(proposal.clone(), offence).await,
            None => Ok(()),
        }
    }

    /// Approves a ban if its evidence proves a new offence and the adapter can enforce it.
    ///
    /// The target's own agent enforces nothing, so it checks only the evidence.
    pub(super) async fn by_evidence(&self, case: BanCase, is_target: bool) -> Result<(), String> {
        let offence = match within(VERIFY, case.offence()).await {
            Ok(offence) => offence,
            // A relay's adapter has a check of its own for peers that are not members.
            Err(why) if self.proposal.target_member().is_none() => {
                let verifies =
                    self.adapter().is_ok_and(|it| it.describe().judges.contains(&Kind::BanPeer));
                let explain = |own: String| if verifies { format!("{own}; {why}") } else { why };
                return self.by_adapter().await.map_err(explain);
            }
            Err(why) => return Err(why),
        };
        if !is_target {
            within(MEASURE, self.preconditions()).await?;
            self.no_lag().await?;
        }
        case.approve(offence).await
    }

    /// Requires a ground for the action, or else that the adapter finds the fault now.
    async fn is_needed(&self, adapter: &dyn Adapter) -> Result<(), String> {
        let Proposal { kind, target, .. } = &self.proposal;
        let has_ground = match self.ground {
            Ground::Fault => true,
            Ground::BuiltInOnly => adapter.is_built_in(&self.action),
            Ground::None => false,
        };
        let found = match adapter.roles().detector.filter(|_| !has_ground) {
            Some(detector) => detector.find(*kind, MEASURE).await,
            None => Vec::new(),
        };
        if !has_ground && !found.iter().any(|it| it.target == *target) {
            return Err(format!(
                "it measures no fault of {target} that {kind} remedies; operators decide"
            ));
        }
        adapter.is_needed(&self.action, MEASURE).await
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

    /// Checks the heights. It comes last, so that the vote follows it closely, and has its own deadlines.
    async fn no_lag(&self) -> Result<(), String> {
        match &self.lag {
            Some(lag) => Box::pin(lag.run()).await,
            None => Ok(()),
        }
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

#[cfg(test)]
mod tests {
    use std::future::pending;

    use quorate_member::host::patience;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_starved_voter_waits_for_surveys_with_a_silent_node() {
        let survey = || patience::timeout(Duration::from_secs(2), pending::<()>());
        let check = async { Ok(survey().await.is_err() && survey().await.is_err()) };
        assert_eq!(quorate_world::load::starved(within(MEASURE, check)).await.0, Ok(true));
    }
}
