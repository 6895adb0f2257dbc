//! The Ledger's own actions: `remove-member`, `add-member` and `recover-vault`.
//!
//! `LeaveCluster` says success for ids that were never members, `RecoverVault` for a cluster of
//! which one node was rebuilt, and health says HEALTHY with nothing in it. So the witness holds the
//! members, heights and state roots of *all* nodes, and a vault that is lower afterwards is lost.

use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::primitive::operation::{self, Examined, Found, Operations, Watch};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::{Action, Precondition, PrepareRefused, Witness};
use quorate_member::text::list;

use super::Ledger;
use super::catch_up::cannot_catch_up;
use super::cluster::{Cluster, Vault};
use super::judge::{diverged, done, floor, lost, stopped_first};
use super::replica::Comparison;

/// The primitives of these actions.
#[derive(Debug)]
pub(super) struct Changes(pub(super) Ledger);

/// The requested action, with its parameters parsed.
#[derive(Debug, Clone)]
pub(super) enum Change {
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
    let vault = Vault { organization: number("organization")?, slug: number("vault")? };
    Ok(Change::Recover { vault })
}

/// Returns the member of `member:<id>`. As in the rules, no other spelling names a member.
fn member(action: &Action) -> &str {
    action.target.as_str().strip_prefix("member:").unwrap_or("")
}

/// `success:false` is an answer; no answer is unknown.
pub(super) fn answer(said: Result<(bool, String), String>) -> Result<Done, StepError> {
    match said.map_err(StepError::Unknown)? {
        (true, message) => Ok(Done::Changed(format!("the node reported success: {message}"))),
        (false, message) => Err(StepError::Failed(message)),
    }
}

impl Ledger {
    fn conditions(&self, member: &str, wanted: &Change, now: &Cluster<'_>) -> Vec<Precondition> {
        let members = now.leader().map(|(_, says)| says.members.clone()).unwrap_or_default();
        let target = now.of(member);
        let listed = format!("the leader lists the ids {}", list(members.keys()));
        let identity = |id: &u64| match target {
            Some((_, says)) => format!("{member} has the id {}; the proposal names {id}", says.id),
            None => format!("{member} does not answer"),
        };
        match wanted {
            Change::Remove { id, alive } => vec![
                now.leader_known(),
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
            Change::Add { id, .. } => {
                let waits = target.is_some_and(|(_, says)| says.id == *id);
                let conditions = [
                    now.leader_known(),
                    Precondition::check("is-no-member", !members.contains_key(id), listed),
                    floor(&members, None, now),
                    Precondition::check("node-waits", waits, identity(id)),
                ];
                let log = target.and_then(|(_, says)| says.log);
                conditions.into_iter().chain(cannot_catch_up(now, log)).collect()
            }
            Change::Recover { vault } => self.recovery_conditions(member, *vault, now),
        }
    }

    async fn judge(
        &self,
        (member, wanted): (&str, &Change),
        before: &Witness,
        now: &Cluster<'_>,
        comparison: &mut Comparison,
    ) -> Found {
        let removed = matches!(wanted, Change::Remove { .. }).then_some(member);
        if now.live().all(|(node, _)| Some(node.member.as_str()) == removed) {
            return Found::Unknown("no node answers".into());
        }
        // Replicas that are a block apart agree a moment later; what is lost stays lost.
        if let Some(lost) = lost(before, removed, now) {
            return Found::Behind(lost);
        }
        if let Some(diverged) = diverged(before, removed, now, comparison).await {
            return Found::Behind(diverged);
        }
        if !done(wanted, now) {
            let leader = list(now.leader().map(|(node, _)| &node.member));
            return Found::Awaited(format!("not every node shows the change (leader: {leader})"));
        }
        if let Change::Add { .. } = wanted
            && let Err(why) = self.serves(member, before.digest(), now, comparison).await
        {
            return Found::Awaited(why);
        }
        let silent = now.nodes.iter().filter(|(_, says)| says.is_err());
        let silent = Vec::from_iter(silent.map(|(node, _)| node.member.as_str()).filter(|it| {
            Some(*it) != removed && before.get(&format!("members:{it}")).value().is_some()
        }));
        if !silent.is_empty() {
            return Found::Unknown(format!("{} stopped answering", list(silent)));
        }
        Found::Reached("members, heights and data are as they should be on every node".into())
    }
}

#[quorate_macros::async_impl]
impl Operations for Changes {
    async fn examine(
        &self,
        action: &Action,
        _before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        let (Self(ledger), wanted) = (self, wanted(action)?);
        if ledger.node(member(action)).is_none() {
            return Err(action.refuse_target("no such node is configured"));
        }
        let now = ledger.ask(deadline).await;
        if now.live().next().is_none() {
            return Err(PrepareRefused::NoWitness { why: now.leader_known().fact });
        }
        Ok(Examined {
            witness: now.witness(),
            preflight: super::preflight(ledger.conditions(member(action), &wanted, &now)),
            already: done(&wanted, &now).then(|| "every answering node shows the change".into()),
        })
    }

    async fn perform(&self, action: &Action, _: &Witness, step: &Step) -> Result<Done, StepError> {
        let wanted = wanted(action).map_err(|why| StepError::Refused(why.to_string()))?;
        let now = self.0.ask(step.left() / 3).await;
        let leader = now.leader().map(|(node, _)| &node.client);
        let leader = leader.ok_or_else(|| StepError::Refused("no leader".to_owned()));
        match wanted {
            Change::Remove { id, .. } => {
                answer(leader?.leave(id, step.left()).await.map(|it| (it.success, it.message)))
            }
            Change::Add { id, address } => {
                let said = leader?.join(id, &address, step.left()).await;
                answer(said.map(|it| (it.success, it.message)))
            }
            Change::Recover { vault } => self.0.recover(member(action), vault, step).await,
        }
    }

    async fn compare(
        &self,
        action: &Action,
        before: &Witness,
        watch: &mut Watch,
    ) -> operation::Comparison {
        let (Self(ledger), wanted) = (self, wanted(action));
        watch.patience = ledger.verify;
        let wanted = match wanted {
            Ok(wanted) => wanted,
            Err(why) => return Found::Unknown(why.to_string()).into(),
        };
        let mut comparison = watch.recall().unwrap_or_else(|| Comparison::new(ledger.caller));
        let now = ledger.ask(watch.deadline).await;
        let found = ledger.judge((member(action), &wanted), before, &now, &mut comparison).await;
        watch.keep(comparison);
        found.with(now.witness())
    }
}
