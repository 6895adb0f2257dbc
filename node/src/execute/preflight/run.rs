//! The check of a `run`, which is the owner's program and gets values that one operator has chosen.
//!
//! * It never runs on a host whose owner refuses runs (*consent*).
//! * Where the owner's operator must vote, it gets no value before that vote, unless the owner's patterns allow it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::ProposalId;
use quorate_attest::preflight::{Check, CheckResult, Purpose, REQUEST_CHECK};
use quorate_attest::proposal::Proposal;
use quorate_member::primitive::{Action, ConditionResult, Precondition, Preflight};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::measure::Measurer;
use crate::consent::Refusal;

/// The time for which a check that has passed is not run again.
const KEPT: Duration = Duration::from_secs(30);

/// The checks that have just passed. A preflight that waits for the owner's vote is repeated often.
pub(super) type PassedChecks = Arc<Mutex<BTreeMap<ProposalId, (Instant, Preflight)>>>;

impl Measurer {
    /// Runs the check of `proposal`, if the host's owner allows that now.
    pub(super) async fn check_run(
        &self,
        charter: &Charter,
        proposal: &Proposal,
        purpose: Purpose,
    ) -> Result<Preflight, Check> {
        let host = (charter, &self.readings.name);
        let adapter = self.adapters.of(proposal.kind);
        match self.adapters.consent().refusal_of_run(host, proposal, None) {
            Some(why @ Refusal::Refused { .. }) => {
                return Err(Check::new(CheckResult::Failed, REQUEST_CHECK, &why.to_string()));
            }
            Some(Refusal::NeedsOperator { .. })
                if adapter.is_ok_and(|it| it.checks_any_value(&Action::of(proposal))) =>
            {
                // A dry run is unsigned, so its proposer proves no consent.
                if purpose == Purpose::DryRun {
                    let later = "it runs after the vote of this host's operator".to_owned();
                    return Ok(Preflight::new(vec![Precondition::of("check", Ok(later))]));
                }
                self.ask_owner(charter, proposal, purpose).await?;
            }
            Some(Refusal::NeedsOperator { .. }) | None => {}
        }
        let id = proposal.id();
        {
            let mut passed = self.passed.lock().await;
            passed.retain(|_, (since, _)| since.elapsed() < KEPT);
            if let Some((_, check)) = passed.get(&id) {
                return Ok(check.clone());
            }
        }
        let check = self.ask_adapter(charter, proposal, purpose).await?;
        let has_passed = check.preconditions.iter().all(|it| it.held == ConditionResult::Yes);
        if has_passed && purpose == Purpose::Opened {
            self.passed.lock().await.insert(id, (Instant::now(), check.clone()));
        }
        Ok(check)
    }
}
