//! The primary gets stuck, and the agents force a view change without an operator.

use quorate_ops::failure::Failure;
use serde_json::json;

use super::{PRIMARY, SURVIVOR, Scenario};

const KIND: &str = "force-view-change";

impl Scenario<'_> {
    /// Returns the height at which the chain was stalled.
    pub(super) async fn view_change(&self) -> Result<usize, Failure> {
        self.narrator.say("chapter", "2. Force a view change")?;
        self.inject(PRIMARY, "stuck").await?;
        let height = self.member_until(PRIMARY, "the primary", |_| true).await?.height;
        let text = format!("The primary {PRIMARY} gets stuck. It answers, but appends no blocks.");
        self.narrator.say("fault", &text)?;
        self.member_until(SURVIVOR, "the stall", |now| now.stalled || now.view > 0).await?;
        let text =
            format!("The chain is stalled at height {height}. The agents look for the cause.");
        let facts = json!({ "agent": SURVIVOR, "member": PRIMARY, "state": "stalled" });
        self.narrator.report("suspected", &text, facts)?;
        let id = self.decision(KIND, |_| true).await?.proposal_id;
        let text = "An agent proposes a view change. Each of the others checks the stall itself.";
        self.report_proposal("proposed", &id, text).await?;
        self.certified(KIND).await?;
        let text = format!("{PRIMARY}'s agent moves it to the next view and sees new blocks.");
        self.executed(KIND, &text).await?;
        self.show_progress(SURVIVOR, &format!("{SURVIVOR} is the new primary.")).await?;
        Ok(height)
    }
}
