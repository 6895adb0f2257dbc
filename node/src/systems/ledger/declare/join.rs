//! Rejoining: an empty node takes the place of a lost one, under a new node id.
//!
//! ```text
//! LeaveCluster of the old id ─► mark the directory ─► start ─► JoinCluster of the new id
//!     ─► the leader's data, and a new write readable here
//! ```
//! A new id, because an empty voter under the old one would have forgotten its votes. A join that
//! fails takes the new id out again, stops the node and empties its directory.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::shell;
use tokio::time::Instant;

use super::super::LedgerAdapter;
use super::super::cluster::{Cluster, Node, NodeStatus, Vault, Version};
use super::super::judge::{floor, lost};
use super::super::replica::Comparison;
use super::survivor::until;
use super::{ASK, CHANGE, Declare, POLL};
use crate::action::{
    Action, Execution, Interruption, Measure, MeasuredEffect, Order, Plan, Precondition,
    PrepareRefused, Prepared, Witness,
};
use crate::host::patience;
use crate::member::wait::Wait;
use crate::remediations::declare::readmit::{has_opened_gate, open_gate, with_marker};

/// The witness's name for the id that the member had before.
const OLD_ID: &str = "old-id";
/// The part of the deadline that is kept for cleaning up.
const CLEAN_UP: Duration = Duration::from_secs(15);

impl LedgerAdapter {
    fn own_node(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.member == self.member)
    }

    /// Finds the id under which the leader lists this member's address.
    fn listed_id(&self, now: &Cluster<'_>) -> Option<u64> {
        now.leader()?.1.id_at(&self.own_node()?.address())
    }

    async fn join_conditions(
        &self,
        declare: &Declare,
        action: &Action,
        now: &Cluster<'_>,
    ) -> Vec<Precondition> {
        let mut conditions = declare.place_is(action);
        conditions.push(self.silent(&self.member, ASK).await);
        conditions.push(now.leader_known());
        let Some((leader, says)) = now.leader() else { return conditions };
        let old = self.listed_id(now);
        let known = match old {
            Some(id) => now.live().all(|(_, says)| says.id != id),
            None => says.members.len() < self.nodes.len(),
        };
        let fact = match (known, old) {
            (true, Some(id)) => format!("{id} leaves first"),
            (true, None) => "it is not listed".to_owned(),
            (false, _) => format!(
                "no silent member ({}) has this node's address; propose `remove-member` for its id \
                 first, or set `address` in its entry of `nodes`",
                says.roster()
            ),
        };
        conditions.push(Precondition::check("old-id-known", known, fact));
        conditions.push(declare.scratch_exists(says));
        conditions.extend(vaults_led(says, now));
        conditions.push(floor(&says.members, old, now));
        conditions.push(super::conditions::has_data(&leader.member, says));
        conditions
    }

    pub(in super::super) async fn before_join(
        &self,
        declare: &Declare,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let now = self.ask(deadline).await;
        let preconditions = self.join_conditions(declare, action, &now).await;
        let old = self.listed_id(&now).map(|id| Measure::Value(id.to_string()));
        let witness = now.witness().with(OLD_ID, old.unwrap_or(Measure::Absent));
        let witness = with_marker(witness, &declare.place);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    pub(in super::super) async fn join(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let end = Instant::now() + order.deadline - CLEAN_UP.min(order.deadline / 2);
        let now = self.ask(ASK).await;
        if let Err(why) =
            Precondition::require(&self.join_conditions(declare, &prepared.action, &now).await)
        {
            return Execution::refused(why);
        }
        let joining = async {
            if let Some(old) = self.listed_id(&now) {
                self.take_out(old, end).await.map_err(|stuck| stuck.detail)?;
            }
            open_gate(&declare.place, &prepared.action, order.token)
                .map_err(|error| error.to_string())?;
            self.start_and_join(declare, prepared, end).await
        };
        let why = match order.unless_abandoned(joining).await {
            Some(Ok(())) => return Execution::applied("it joined under a new id"),
            Some(Err(why)) => why,
            None => Interruption::Abandoned.to_string(),
        };
        match self.undo_join(declare, prepared).await {
            Ok(()) => Execution::failed(format!("{why}; the join was undone")),
            Err(rest) => Execution::failed(format!("{why}; {rest}")),
        }
    }

    async fn start_and_join(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        end: Instant,
    ) -> Result<(), String> {
        let running = declare.supervisor.start().await.map_err(|error| error.to_string())?;
        let (mut comparison, mut said) = (Comparison::new(self.caller), String::new());
        loop {
            let now = self.ask(ASK).await;
            // Version B asks to join by itself.
            if let (Some((own, says)), Some((leader, led))) = (now.of(&self.member), now.leader())
                && says.version == Version::A
                && Instant::now() < end
                && led.members.get(&says.id) != Some(&true)
            {
                said = match leader.client.join(says.id, &own.address(), until(end, CHANGE)).await {
                    Ok(answer) if answer.success => String::new(),
                    Ok(answer) => format!("; JoinCluster: {}", answer.message),
                    Err(why) => format!("; JoinCluster: {why}"),
                };
            }
            let served = self.serves(&self.member, prepared, &now, &mut comparison);
            let why = match tokio::time::timeout_at(end + ASK, served).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(why)) => why,
                Err(_) => "its data was not compared in time; raise action.execute_ms".to_owned(),
            };
            if !declare.still(running) {
                return Err("the process ended during its start; see its log".to_owned());
            }
            Wait::until(end, POLL).again_or(format!("{why}{said}")).await?;
        }
    }

    /// Undoes a join that an agent's crash interrupted, unless the node has become a working member.
    pub(in super::super) async fn clean_up_join(&self, declare: &Declare, prepared: &Prepared) {
        if !has_opened_gate(&declare.place, prepared) {
            return;
        }
        let joined =
            self.verify_join(declare, prepared, CLEAN_UP).await.effect == Effect::Effective;
        if !joined && let Err(why) = self.undo_join(declare, prepared).await {
            tracing::warn!(%why, "an interrupted join was not undone");
        }
    }

    /// Takes the new id out while the node can still vote for that, then stops the node.
    async fn undo_join(&self, declare: &Declare, prepared: &Prepared) -> Result<(), String> {
        let now = self.ask(ASK).await;
        let old = prepared.witness.get(OLD_ID).value().and_then(|id| id.parse().ok());
        let new = declare.id_on_disk().or(self.listed_id(&now)).filter(|id| Some(*id) != old);
        let is_learner =
            |id| now.leader().is_some_and(|(_, says)| says.members.get(&id) == Some(&false));
        if new.is_some_and(is_learner) {
            // Its vote is not needed, and it must not ask to join again.
            declare.kill().await?;
        }
        if let Some(id) = new {
            // A node that is still a voter keeps running: the others may need it for their quorum.
            let end = Instant::now() + patience::for_process(CLEAN_UP / 2, None);
            self.take_out(id, end).await.map_err(|stuck| {
                let remove = shell::quorate("proposal create remove-member")
                    .argument(format_args!("member:{}", self.member))
                    .option("--param", format_args!("node-id={id}"))
                    .option("--param", "alive=yes")
                    .option("--reason", "REASON");
                format!("{}; run `{remove}`", stuck.detail)
            })?;
        }
        declare.kill().await?;
        declare.clear().map_err(|error| format!("its data directory was not emptied: {error}"))
    }

    pub(in super::super) async fn verify_join(
        &self,
        declare: &Declare,
        prepared: &Prepared,
        deadline: Duration,
    ) -> MeasuredEffect {
        let wait = Wait::at_most(self.verify.min(deadline), POLL);
        let mut comparison = Comparison::new(self.caller);
        loop {
            let now = self.ask(ASK).await;
            let served = match declare.runs() {
                true => self.serves(&self.member, prepared, &now, &mut comparison).await,
                false => Err("the member does not run".to_owned()),
            };
            let is_final = served.is_ok() || !declare.runs();
            // A join has no rollback, so a loss is reported as ineffective too, with its cause.
            let (effect, difference) = match served.and_then(|()| kept(&prepared.witness, &now)) {
                Ok(()) => {
                    (Effect::Effective, "it votes, holds the leader's data and takes writes".into())
                }
                Err(why) if declare.runs() && now.leader().is_none() => (Effect::Inconclusive, why),
                Err(why) => (Effect::Ineffective, why),
            };
            if is_final || !wait.again().await {
                return MeasuredEffect { effect, after: now.witness(), difference };
            }
        }
    }
}

impl Declare {
    async fn kill(&self) -> Result<(), String> {
        self.remains.stop_within(std::time::Duration::ZERO).await
    }
}

/// Checks at version B that every vault has a leader, which alone reports a root. Removing a member
/// before its successor is elected can leave the vault without one.
fn vaults_led(leader: &NodeStatus, now: &Cluster<'_>) -> Option<Precondition> {
    let is_led = |vault: &Vault| {
        now.members().any(|(_, says)| says.tips.get(vault).is_some_and(|tip| !tip.lacks_root()))
    };
    let without = leader.tips.keys().find(|vault| !is_led(vault));
    let fact = without.map_or("each has a leader".to_owned(), |vault| {
        format!("vault {vault} has no leader; wait for its election")
    });
    (leader.version == Version::B)
        .then(|| Precondition::check("vaults-led", without.is_none(), fact))
}

fn kept(before: &Witness, now: &Cluster<'_>) -> Result<(), String> {
    lost(before, None, now).map_or(Ok(()), Err)
}
