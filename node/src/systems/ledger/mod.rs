//! `inferadb-ledger`: membership and vault recovery of a ledger, verified by measurement.
//!
//! | kind | target, parameters | call |
//! |--|--|--|
//! | `remove-member` | `member:<id>`, `node-id`, `alive yes` for one that answers | `LeaveCluster` at the leader |
//! | `add-member` | `member:<id>`, `node-id`, `address` | `JoinCluster` at the leader |
//! | `recover-vault` | `member:<own>`, `organization`, `vault` | `RecoverVault` at that node |
//! | `declare-dead` | see [`declare`] | start a seat; `LeaveCluster` of the dead |
//! | `readmit` | `method join` | `LeaveCluster` of the old id, start, `JoinCluster` |
//!
//! `LeaveCluster` says success for ids that were never members, `RecoverVault` for a cluster of
//! which one node was rebuilt, and health says HEALTHY with nothing in it. So the witness holds the
//! members, heights and state roots of *all* nodes, and losing a vault is harmful.

mod client;
mod cluster;
mod config;
mod declare;
pub(super) mod init;
mod judge;
mod preflight;
pub(super) mod profile;
mod reading;
mod recover;
mod replica;
mod restart;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::ProposalId;
use quorate_attest::remediation::Kind;

use self::cluster::{Cluster, Node, Vault, ask};
pub(crate) use self::config::build;
use self::declare::Declare;
use self::judge::{diverged, done, floor, lost, stopped_first};
use self::preflight::check_catch_up;
use self::recover::{Copier, differs};
use self::replica::{COMPARED_MAX, Comparison};
use crate::action::role::{ClusterView, Roles};
use crate::action::{
    Action, Adapter, Description, Execution, Interruption, MeasuredEffect, Observation, Order,
    Parameter, Parameters, Plan, Precondition, Preflight, PrepareRefused, Prepared,
};
use crate::member::footprint::Footprint;
use crate::member::service::Service;
use crate::member::text::list;
use crate::member::wait::Wait;
use crate::observe::own_ids::OwnIds;

const NODE_ID: &str = "the node's id, as reported by GetNodeInfo";
const EACH_ID: &str =
    "each dead or fenced member and its node's number; by default found by address";

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::AddMember, Kind::DeclareDead, Kind::RemoveMember, Kind::RecoverVault],
    known: &[
        Parameter::required(Kind::AddMember, "node-id", NODE_ID),
        Parameter::required(Kind::AddMember, "address", "where the new node listens, host:port"),
        Parameter::required(Kind::DeclareDead, "method", "reseat, or exec with your own procedure"),
        Parameter::optional(Kind::DeclareDead, "node-id", EACH_ID).only_with("method", "reseat"),
        Parameter::optional(
            Kind::DeclareDead,
            "allow-restart",
            "yes: stop a survivor of version A, which loses its state",
        )
        .only_with("method", "exec"),
        Parameter::optional(Kind::DeclareDead, "node-id", EACH_ID).only_with("method", "exec"),
        Parameter::required(Kind::RemoveMember, "node-id", NODE_ID),
        Parameter::optional(Kind::RemoveMember, "alive", "yes: it may still answer"),
        Parameter::required(Kind::RecoverVault, "organization", "the vault's organization"),
        Parameter::required(Kind::RecoverVault, "vault", "the vault's number in it"),
    ],
    hands_on: false,
};

const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
struct LedgerAdapter {
    member: String,
    nodes: Vec<Node>,
    caller: u64,
    forensic: Option<Copier>,
    declare: Option<Arc<Declare>>,
    /// The own member's data directory, if the configuration names it.
    directory: Option<PathBuf>,
    ids: OwnIds,
    footprint: Footprint,
    /// The agent's own data directory.
    state: PathBuf,
    service: Option<Service>,
    verify: Duration,
}

/// The requested action, with its parameters parsed.
#[derive(Debug, Clone)]
enum Change {
    Remove { id: u64, alive: bool },
    Add { id: u64, address: String },
    Recover { vault: Vault },
}

fn wanted(action: &Action) -> Result<Change, PrepareRefused> {
    let number = |key: &str| action.parsed(key, "it is not a number");
    if action.kind == Kind::RemoveMember {
        return Ok(Change::Remove {
            id: number("node-id")?,
            alive: action.param("alive") == Some("yes"),
        });
    }
    if action.kind == Kind::AddMember {
        return Ok(Change::Add {
            id: number("node-id")?,
            address: action.required("address")?.to_owned(),
        });
    }
    if action.kind == Kind::RecoverVault {
        let vault = Vault { organization: number("organization")?, slug: number("vault")? };
        return Ok(Change::Recover { vault });
    }
    Err(PrepareRefused::KindUnknown { kind: action.kind })
}

/// Returns the member of `member:<id>`. As in the rules, no other spelling names a member.
fn member(action: &Action) -> &str {
    action.target.as_str().strip_prefix("member:").unwrap_or("")
}

impl LedgerAdapter {
    async fn ask(&self, deadline: Duration) -> Cluster<'_> {
        ask(&self.nodes, self.caller, deadline.min(Duration::from_secs(4))).await
    }

    fn conditions(&self, action: &Action, wanted: &Change, now: &Cluster<'_>) -> Vec<Precondition> {
        let leader = now.leader();
        let members = leader.map(|(_, says)| says.members.clone()).unwrap_or_default();
        let known = now.leader_known();
        let target = now.of(member(action));
        let listed = format!("the leader lists the ids {}", list(members.keys()));
        let identity = |id: &u64| match target {
            Some((node, says)) => {
                format!("{} has the id {}; the proposal names {id}", node.member, says.id)
            }
            None => format!("{} does not answer", member(action)),
        };
        match wanted {
            Change::Remove { id, alive } => vec![
                known,
                Precondition::check("is-member", members.contains_key(id), listed),
                floor(&members, Some(*id), now),
                Precondition::check(
                    "target-silent",
                    target.is_none() || *alive,
                    if target.is_some() { "the node answers" } else { "the node does not answer" },
                ),
                // The name and the number that were voted on must mean one node.
                Precondition::check(
                    "target-is-id",
                    target.is_none_or(|(_, says)| says.id == *id),
                    identity(id),
                ),
                stopped_first(&members, *id, now),
            ],
            Change::Add { id, .. } => vec![
                known,
                Precondition::check("is-no-member", !members.contains_key(id), listed),
                floor(&members, None, now),
                Precondition::check(
                    "node-waits",
                    target.is_some_and(|(_, says)| says.id == *id),
                    identity(id),
                ),
            ],
            Change::Recover { vault } => {
                let agreed = now.agreed(*vault);
                let own = target.and_then(|(_, says)| says.tips.get(vault));
                let says_so = target.is_some_and(|(_, says)| says.diverged.contains(vault));
                let differs = differs(own, agreed.as_ref(), says_so);
                let majority = match &agreed {
                    Some(tip) => format!("root {} at height {}", tip.root, tip.height),
                    None => "no majority reports one root; if a node has just caught up, write to \
                             the vault and try again"
                        .to_owned(),
                };
                let tip = own.map_or_else(
                    || "no tip".to_owned(),
                    |tip| format!("root {} at height {}", tip.root, tip.height),
                );
                let report = if says_so { "reports a" } else { "reports no" };
                let replica = format!("the replica has {tip}, and {report} divergence");
                vec![
                    Precondition::check("majority-agrees", agreed.is_some(), majority),
                    Precondition::check("replica-differs", differs, replica),
                    Precondition::check(
                        "forensic-copy",
                        self.forensic.is_some(),
                        "the data directory is copied aside first",
                    ),
                ]
            }
        }
    }

    async fn call(
        &self,
        action: &Action,
        wanted: &Change,
        now: &Cluster<'_>,
        order: &Order,
    ) -> Execution {
        let deadline = order.deadline;
        let leader = now.leader().map(|(node, _)| &node.client);
        let said = match (wanted, leader) {
            (Change::Remove { id, .. }, Some(leader)) => {
                leader.leave(*id, deadline).await.map(|said| (said.success, said.message))
            }
            (Change::Add { id, address }, Some(leader)) => {
                leader.join(*id, address, deadline).await.map(|said| (said.success, said.message))
            }
            (Change::Remove { .. } | Change::Add { .. }, None) => {
                return Execution::refused("no leader");
            }
            (Change::Recover { vault }, _) => {
                return self.recover(action, *vault, now, order).await;
            }
        };
        answer(said)
    }

    async fn judge(
        &self,
        prepared: &Prepared,
        wanted: &Change,
        now: &Cluster<'_>,
        comparison: &mut Comparison,
    ) -> (Effect, String) {
        let removed = match wanted {
            Change::Remove { .. } => Some(member(&prepared.action)),
            Change::Add { .. } | Change::Recover { .. } => None,
        };
        if now.live().all(|(node, _)| Some(node.member.as_str()) == removed) {
            return (Effect::Inconclusive, "no node answers".into());
        }
        if let Some(lost) = lost(&prepared.witness, removed, now) {
            return (Effect::Harmful, lost);
        }
        if let Some(diverged) = diverged(&prepared.witness, removed, now, comparison).await {
            return (Effect::Harmful, diverged);
        }
        let silent = now.nodes.iter().filter(|(node, says)| {
            says.is_err()
                && prepared.witness.get(&format!("members:{}", node.member)).value().is_some()
        });
        let silent: Vec<_> = silent
            .map(|(node, _)| node.member.as_str())
            .filter(|member| Some(*member) != removed)
            .collect();
        if !done(wanted, now) {
            let leader = list(now.leader().map(|(node, _)| &node.member));
            return (
                Effect::Ineffective,
                format!("not every node shows the change (leader: {leader})"),
            );
        }
        if let Change::Add { .. } = wanted
            && let Err(why) = self
                .serves(
                    member(&prepared.action),
                    (prepared.plan.digest, &prepared.witness),
                    now,
                    comparison,
                )
                .await
        {
            return (Effect::Ineffective, why);
        }
        if !silent.is_empty() {
            return (Effect::Inconclusive, format!("{} stopped answering", list(silent)));
        }
        (Effect::Effective, "members, heights and data are as they should be on every node".into())
    }
}

/// `success:false` is an answer; no answer is unknown.
fn answer(said: Result<(bool, String), String>) -> Execution {
    match said {
        Ok((true, message)) => Execution::applied(format!("the node reported success: {message}")),
        Ok((false, message)) => Execution::failed(message),
        Err(why) => Execution::unknown(why),
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for LedgerAdapter {
    fn describe(&self) -> Description {
        let mut kinds = vec![Kind::AddMember, Kind::RemoveMember];
        if self.forensic.is_some() {
            kinds.push(Kind::RecoverVault);
        }
        let mut gaps = vec![
            "GetVault.status, GetTip.block_hash, CheckIntegrity's chain_break and the quorum \
                 metric are not used as evidence"
                .to_owned(),
            format!("where state roots differ, the first {COMPARED_MAX} entities and relationships of a vault are compared"),
            "a test write is made only for a new member, and only with a scratch vault".to_owned(),
            "LeaveCluster and JoinCluster cannot be fenced: between the check and the call another \
             administrator may act"
                .to_owned(),
        ];
        match &self.declare {
            Some(declare) => {
                kinds.push(Kind::DeclareDead);
                gaps.extend(declare.gaps());
            }
            None => gaps.push("declare-dead needs [adapter.inferadb-ledger.declare]".to_owned()),
        }
        Description {
            system: "inferadb ledger (A, B by GetNodeInfo)".into(),
            judges: kinds.clone(),
            kinds,
            gaps,
        }
    }

    /// A declaration is this agent's own work; everything else a node does when it is asked, and it
    /// recovers a vault for as long as that takes.
    fn goes_on(&self, kind: Kind) -> bool {
        kind != Kind::DeclareDead
    }

    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        Ok(self.preflight_of(self.prepare(action, plan, deadline).await?))
    }

    fn roles(&self) -> Roles<'_> {
        Roles {
            cluster: Some(self),
            restarts: Some(self),
            joins: self.joiner(),
            reader: Some(self),
            ..Roles::default()
        }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.ask(deadline).await.witness())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        if let (Kind::DeclareDead, Some(declare)) = (action.kind, &self.declare) {
            return self
                .before_declaration(declare, action, plan, deadline)
                .await
                .map(check_catch_up);
        }
        let wanted = wanted(action)?;
        if !self.nodes.iter().any(|node| node.member == member(action)) {
            return Err(action.refuse_target("no such node is configured"));
        }
        let now = self.ask(deadline).await;
        if now.live().next().is_none() {
            return Err(PrepareRefused::NoWitness { why: now.leader_known().fact });
        }
        let preconditions = self.conditions(action, &wanted, &now);
        let witness = now.witness();
        let (action, plan) = (action.clone(), plan.clone());
        Ok(check_catch_up(Prepared { action, plan, witness, preconditions }))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if let (Kind::DeclareDead, Some(declare)) = (prepared.action.kind, &self.declare) {
            return self.carry_out(declare, prepared, order).await;
        }
        let wanted = match wanted(&prepared.action) {
            Ok(wanted) => wanted,
            Err(why) => return Execution::refused(why),
        };
        if matches!(wanted, Change::Recover { .. }) && member(&prepared.action) != self.member {
            return Execution::refused(format!("this agent runs beside member:{}", self.member));
        }
        let now = self.ask(order.deadline).await;
        if prepared.unmet().is_none() && done(&wanted, &now) {
            return Execution::new(Answer::AlreadyApplied, "every answering node shows the change");
        }
        let conditions = self.conditions(&prepared.action, &wanted, &now);
        if let Err(why) = Precondition::require(&conditions) {
            return Execution::refused(why);
        }
        let called =
            order.unless_abandoned(self.call(&prepared.action, &wanted, &now, order)).await;
        called.unwrap_or_else(|| Execution::unknown(Interruption::Abandoned))
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        if let (Kind::DeclareDead, Some(declare)) = (prepared.action.kind, &self.declare) {
            return self.verify_declaration(declare, prepared, deadline).await;
        }
        let wanted = match wanted(&prepared.action) {
            Ok(wanted) => wanted,
            Err(why) => return MeasuredEffect::unmeasured(why),
        };
        let wait = Wait::at_most(self.verify.min(deadline), POLL);
        let mut comparison = Comparison::new(self.caller);
        loop {
            let now = self.ask(deadline).await;
            let (effect, difference) = self.judge(prepared, &wanted, &now, &mut comparison).await;
            // Replicas that are a block apart agree a moment later; what is lost stays lost.
            if effect == Effect::Effective || !wait.again().await {
                return MeasuredEffect { effect, after: now.witness(), difference };
            }
        }
    }

    async fn bytes_to_copy(&self, _action: &Action) -> Option<u64> {
        self.declare.as_ref()?.copies.bytes().await
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::DeclareDead
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        if let (Kind::DeclareDead, Some(declare)) = (prepared.action.kind, &self.declare) {
            return self.back(declare, prepared, order).await;
        }
        let why = "this action has no rollback; propose add-member, or restore the forensic copy";
        Execution::refused(why)
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        if let (Kind::DeclareDead, Some(declare)) = (prepared.action.kind, &self.declare) {
            return self.verify_back(declare, prepared, proposal).await;
        }
        self.verify(prepared, deadline).await
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl ClusterView for LedgerAdapter {
    async fn position(&self, deadline: Duration) -> Option<u64> {
        let says = self.own_status(deadline).await.ok()?;
        (says.is_member() && says.emptied().is_none()).then(|| says.position())
    }
}
