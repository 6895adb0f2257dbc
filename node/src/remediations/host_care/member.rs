//! Checks that a change to the host has not harmed the member.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_member::primitive::{Action, Measure, Witness};
use quorate_member::probe::Probe;

use crate::action::Prepared;
use crate::remediations::restart::judge::RestartJudge;

const WORKS: &str = "member-works";

/// The member's probe, and the verifier of the cluster's adapter.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) probe: Option<Probe>,
    pub(super) judge: Option<RestartJudge>,
}

impl Member {
    /// Measures whether the member works, and its data.
    pub(super) async fn before(&self, action: &Action, deadline: Duration) -> Witness {
        let Some(probe) = &self.probe else { return Witness::default() };
        if !Box::pin(probe.confirms_health(deadline)).await {
            return Witness::default().with(WORKS, Measure::Value("no".into()));
        }
        let data = match &self.judge {
            Some(judge) => judge.before(action, None, deadline).await.unwrap_or_default().0,
            None => Witness::default(),
        };
        data.with(WORKS, Measure::Value("yes".into()))
    }

    /// Checks that a member that worked `before` still does, with at least the data it had.
    pub(super) async fn still_works(
        &self,
        before: &Prepared,
        deadline: Duration,
    ) -> Result<(), String> {
        let worked = before.witness.get(WORKS).value() == Some("yes");
        let Some(probe) = self.probe.as_ref().filter(|_| worked) else { return Ok(()) };
        if !Box::pin(probe.confirms_health(deadline)).await {
            return Err("the member worked before, and no longer does".to_owned());
        }
        let Some(judge) = &self.judge else { return Ok(()) };
        let verdict = judge.after(&before.action, &before.witness, deadline).await;
        if verdict.effect == Effect::Effective {
            return Ok(());
        }
        Err(format!("the member worked before; now {}", verdict.difference))
    }
}
