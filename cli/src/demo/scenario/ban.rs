//! A member double-signs and is banned; the ban of a second one has to wait for the budget.

use quorate_attest::charter::Limited;
use quorate_attest::remediation::Class;
use quorate_ops::failure::Failure;
use quorate_proto::pb::v1::{Proposal, ProposalState};
use serde_json::json;

use super::{SURVIVOR, Scenario};
use crate::output::time::{now_ms, rfc3339, span};
use crate::view::ms;

const KIND: &str = "ban-peer";

/// Returns when the budget allows an approved proposal, if that is what it waits for.
fn next_allowed(proposal: &Proposal) -> Option<u64> {
    let refusal = proposal.waiting_for.iter().find(|it| it.reason == "BUDGET_EXHAUSTED")?;
    ms(refusal.next_allowed.as_ref()).filter(|_| proposal.state() == ProposalState::Approved)
}

impl Scenario<'_> {
    /// Makes a member double-sign and submits the evidence that a peer has recorded.
    async fn accuse(&self, member: &str) -> Result<String, Failure> {
        self.inject(member, "double-sign").await?;
        let recorded =
            self.member_until(SURVIVOR, "evidence", |it| it.evidence.contains_key(member));
        let votes = &recorded.await?.evidence[member];
        let text = format!(
            "{member} signs two different blocks at height {}. {SURVIVOR}'s host submits both signatures:",
            votes[0].height
        );
        self.narrator.say("lie", &text)?;
        let file = format!("{member}-votes.json");
        quorate_ops::files::create(
            &self.cluster.root.join(&file),
            json!(votes).to_string().as_bytes(),
        )?;
        let identity = format!("agent-{SURVIVOR}");
        self.propose(&["ban", member, "--evidence", &file, "--no-wait", "--identity", &identity])
            .await
    }

    pub(super) async fn ban(&self, member: &str) -> Result<(), Failure> {
        self.narrator.say("chapter", "1. Ban a Byzantine member")?;
        let id = self.accuse(member).await?;
        let text = "This opens a proposal to ban it. Each agent verifies the signatures itself.";
        self.report_proposal("proposed", &id, text).await?;
        let leaf = self.certified(KIND).await?.leaf_index;
        let text = format!("Log entry {leaf} records the decision and the digest of the evidence.");
        self.narrator.report("evidence", &text, json!({ "leafIndex": leaf, "key": member }))?;
        let text = format!("The other agents add {member} to their members' ban lists.");
        self.executed(KIND, &text).await?;
        // An agent that was too slow to be named as an executor applies the ban afterwards.
        for peer in self.cluster.members().iter().filter(|peer| *peer != member) {
            self.member_until(peer, "the ban on every member", |it| !it.banned.is_empty()).await?;
        }
        self.show_progress(SURVIVOR, &format!("{member} receives no more blocks.")).await
    }

    /// Returns the time at which the budget allows the ban.
    pub(super) async fn second_ban(&self, member: &str) -> Result<u64, Failure> {
        self.narrator.say("chapter", "3. Rate-limit a competing action")?;
        let id = self.accuse(member).await?;
        let next = self
            .until("the second ban to wait for the budget", async || {
                let proposal = self.proposal(&id).await?;
                next_allowed(&proposal).ok_or_else(|| format!("{proposal:?}"))
            })
            .await?;
        let (charter, cluster) = (&self.cluster.charter, &self.cluster.deployment.cluster);
        let budget = charter.budget(cluster, Limited::Class(Class::Cluster));
        let budget = budget.ok_or_else(|| Failure::config("the demo's charter has no budget"))?;
        let text = format!(
            "The agents approve, but the budget allows {} such actions in a row, then one every {}.",
            budget.burst,
            span(budget.period.get())
        );
        self.report_proposal("proposal", &id, &text).await?;
        let text = format!("The ban must wait {}.", span(next.saturating_sub(now_ms())));
        let facts = json!({ "proposal": id, "nextAllowed": rfc3339(next) });
        self.narrator.report("waiting", &text, facts)?;
        self.show_progress(SURVIVOR, &format!("{member} stays connected.")).await?;
        Ok(next)
    }
}
