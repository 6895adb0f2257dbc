//! All hosts but one are lost. Operators declare them dead, the leader is killed meanwhile, the
//! survivor starts with `--single`, and an old member that returns is refused.

use std::time::Duration;

use quorate_ops::failure::{Failure, chain};
use serde_json::json;

use super::{PRIMARY, SURVIVOR, Scenario, require};
use crate::demo::cluster::failed;
use crate::demo::deployment::{CLUSTER, OPERATORS};
use crate::demo::narrator::list;
use crate::output::time::{now_ms, span};
use crate::view::{last, ms, short};

const KIND: &str = "declare-dead";

impl Scenario<'_> {
    /// Returns the survivor's height when the quorum was lost.
    pub(super) async fn recover(&self) -> Result<usize, Failure> {
        self.narrator.say("chapter", "4. Declare the cluster dead and start the survivor alone")?;
        let mut lost = self.cluster.members();
        lost.retain(|name| name != SURVIVOR);
        lost.iter().for_each(|name| self.cluster.kill(&format!("agent-{name}")));
        lost.iter().for_each(|name| self.cluster.kill(name));
        let text = format!("The hosts of {} fail: members and agents are killed.", list(&lost));
        self.narrator.say("memberKilled", &text)?;
        let height =
            self.member_until(SURVIVOR, "the lost quorum", |it| !it.has_quorum).await?.height;
        let text = format!("{SURVIVOR} has no quorum. The chain stops at height {height}.");
        self.narrator.say("heights", &text)?;
        self.refused_start(SURVIVOR, &["--single"], "START_ALONE_REFUSED").await?;
        let text =
            format!("Starting {SURVIVOR} with --single by hand fails: no decision permits it.");
        self.narrator.say("refused", &text)?;

        let id = self.declare(&lost).await?;
        self.kill_leader(&id).await?;
        let confirm = format!("--confirm={CLUSTER}");
        let vote = ["vote", "approve", short(&id), "--context", OPERATORS[1], &confirm];
        self.show_command(&vote)?;
        self.until("the second vote", async || {
            // A vote may count although its command timed out.
            let cast = self.cluster.run(&vote).await;
            require(cast.is_ok() || self.proposal(&id).await?.approved.is_some(), cast)
        })
        .await?;
        self.narrator.say("delay", &format!("{} can still veto, but does not.", OPERATORS[2]))?;
        let not_before = ms(self.certified(KIND).await?.not_before.as_ref()).unwrap_or(0);
        self.count_down(not_before).await?;
        let text =
            format!("It stops {SURVIVOR}, copies its data and starts it. The gate adds --single.");
        self.executed(KIND, &text).await?;
        let healed = self.member_until(SURVIVOR, "the survivor", |it| it.height > height).await?;
        let text = format!("{SURVIVOR} still has its {height} blocks and appends new ones alone.");
        self.narrator.report("healed", &text, json!(healed))?;
        Ok(height)
    }

    /// Explains the wait before the start, and shows that the survivor is untouched meanwhile.
    async fn count_down(&self, not_before: u64) -> Result<(), Failure> {
        const STEP_MS: u64 = 4_000;
        let left = || not_before.saturating_sub(now_ms());
        let text = format!(
            "{SURVIVOR}'s agent waits at least {}, until no lost host can still hold a permission to start.",
            span(left())
        );
        self.narrator.say("delay", &text)?;
        while left() > STEP_MS + 1_000 {
            tokio::time::sleep(Duration::from_millis(STEP_MS)).await;
            if let Ok(now) = self.member(SURVIVOR).await {
                let text =
                    format!("{} to go. {SURVIVOR} is at height {}.", span(left()), now.height);
                self.narrator.say("delay", &text)?;
            }
        }
        Ok(())
    }

    /// Opens the declaration with the first operator's vote, and returns its id.
    async fn declare(&self, lost: &[String]) -> Result<String, Failure> {
        let text = format!(
            "{} attests that the hosts are off, and proposes to go on alone:",
            OPERATORS[0]
        );
        self.narrator.say("operator", &text)?;
        let dead = lost.iter().map(|name| format!("--dead={name}=attest:off"));
        let options: Vec<String> = dead.chain([format!("--confirm={CLUSTER}")]).collect();
        let mut command = vec!["proposal", "create", KIND, "--survivor", SURVIVOR];
        command.extend(options.iter().map(String::as_str));
        command.extend(["--expect-answering=1", "--reason", "quorum lost", "--approve"]);
        let id = self.propose(&command).await?;
        self.report_proposal(
            "proposed",
            &id,
            "It opens once no recent report shows those hosts alive. It needs two operators.",
        )
        .await?;
        Ok(id)
    }

    /// Kills the leader, checks that the first vote on `proposal` survives, and restarts it.
    async fn kill_leader(&self, proposal: &str) -> Result<(), Failure> {
        let old = self.status().await?.leader_id;
        self.cluster.kill(&format!("c{old}"));
        let text = format!("Before the second vote, the leader, coordinator {old}, is killed.");
        self.narrator.say("leaderKilled", &text)?;
        let new = self.status_after(old).await?;
        let kept = self.until("the proposal", async || self.proposal(proposal).await).await?;
        let voters = kept.tally.map(|tally| tally.approved).unwrap_or_default();
        if !voters.iter().any(|voter| last(&voter.name) == OPERATORS[0]) {
            return Err(failed(format!("the vote of {} was lost with the leader", OPERATORS[0])));
        }
        let text = format!(
            "Coordinator {} takes over. It has the proposal and {}'s vote.",
            new.leader_id, OPERATORS[0]
        );
        self.narrator.report(
            "newLeader",
            &text,
            json!({ "leader": new.leader_id, "term": new.term }),
        )?;
        self.cluster.start_coordinator(old)?;
        self.until("the old leader to catch up", async || {
            let own = self.client.status_of(old, false).await.map_err(|why| chain(&why))?;
            require(own.log_size >= new.log_size && own.term >= new.term, own.log_size)
        })
        .await?;
        let text = format!("Coordinator {old} restarts and catches up. {} votes:", OPERATORS[1]);
        self.narrator.say("back", &text)
    }

    pub(super) async fn old_member_returns(&self) -> Result<(), Failure> {
        self.narrator.say("chapter", "5. Refuse the old member that returns")?;
        self.cluster.start_agent(PRIMARY)?;
        let text =
            format!("The host of {PRIMARY} boots again and tries to start it on its old data.");
        self.narrator.say("fault", &text)?;
        self.refused_start(PRIMARY, &[], "DECLARED_DEAD").await?;
        let text =
            format!("The gate refuses: {PRIMARY} was declared dead. There is no split brain.");
        self.narrator.say("refused", &text)?;
        self.show_progress(SURVIVOR, &format!("Only {SURVIVOR} runs.")).await
    }

    /// Runs a member's start command behind its gate until the gate refuses with `reason`.
    /// While its agent catches up, the gate refuses for other reasons.
    async fn refused_start(&self, name: &str, extra: &[&str], reason: &str) -> Result<(), Failure> {
        let config = format!("--config=agent-{name}/agent.toml");
        let mut command = vec!["gate", &config, "--alone-argument=--single", "--"];
        let member = self.cluster.deployment.members.iter().filter(|it| it.name.as_str() == name);
        command.extend(member.flat_map(|it| &it.command).map(String::as_str));
        command.extend(extra);
        self.until(&format!("the gate of {name} to refuse with {reason}"), async || {
            let refusal = self.cluster.run(&command).await.err().unwrap_or_default();
            require(refusal.contains(reason), refusal)
        })
        .await
    }
}
