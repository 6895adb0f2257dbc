//! A declaration's preconditions, checked again right before the stop.

use std::collections::BTreeSet;

use quorate_member::primitive::Precondition;
use quorate_member::text::list;

use super::super::cluster::{Cluster, NodeStatus};
use super::super::version::Version;
use super::act::{Declaration, Method};
use super::{Declare, Recoverable};

impl Recoverable {
    /// Checks the survivor, whose answers are `own`.
    pub(super) fn conditions(
        &self,
        declared: &Declaration<'_>,
        own: &NodeStatus,
        now: &Cluster<'_>,
    ) -> Vec<Precondition> {
        let mut conditions = vec![no_quorum(own, now), longest(declared, own, now)];
        let survivor = &declared.members.survivor;
        match declared.method {
            Method::SoleVoter => conditions.extend([
                Precondition::of("recoverable", recoverable(own)),
                self.voters_ended(declared, own),
            ]),
            Method::Exec => {
                conditions.extend([stop_keeps_data(declared, own), ids_listed(declared, own)])
            }
        }
        conditions.push(self.declare.scratch_exists(own));
        if *survivor == self.ledger.member && !self.declare.runs() {
            let fact = "it answers, but this agent knows no process of [member_process]; write its \
                        process id to pid_file";
            conditions.push(Precondition::check("can-stop", false, fact));
        }
        conditions
    }

    /// Checks that the declaration ends every other voter. One that it does not know may be alive.
    fn voters_ended(&self, declared: &Declaration<'_>, own: &NodeStatus) -> Precondition {
        let (ended, mut others) = (declared.ended_ids(&self.ledger.nodes, own), own.voters());
        others.remove(&own.id);
        let mut fact = id_fact(&others, &ended);
        if !others.is_subset(&ended) {
            fact += &format!("; add --param 'node-id=MEMBER ID' for each, from {}", own.roster());
        }
        Precondition::check("ids-known", others.is_subset(&ended), fact)
    }
}

fn id_fact(listed: &BTreeSet<u64>, ended: &BTreeSet<u64>) -> String {
    format!("the survivor lists the ids {}; the dead and fenced are {}", list(listed), list(ended))
}

/// Checks that the ids for the operator's procedure are members: `LeaveCluster` says success for any id.
fn ids_listed(declared: &Declaration<'_>, own: &NodeStatus) -> Precondition {
    let named = declared.ids.values().copied().collect();
    let others = own.members.keys().copied().filter(|id| *id != own.id).collect();
    Precondition::check("ids-known", BTreeSet::is_subset(&named, &others), id_fact(&others, &named))
}

/// Checks that the node keeps its data at a restart, and takes a membership entry.
fn recoverable(own: &NodeStatus) -> Result<String, String> {
    if let Some(why) = own.version.cannot_be_recovered() {
        return Err(format!(
            "{why}. Leave the survivor running and export its data into a new cluster, or propose \
             `--param method=exec` with a procedure of yours"
        ));
    }
    if !own.is_member() {
        return Err("it is not a member of a cluster; choose another survivor".to_owned());
    }
    let last = own.log.ok_or("its RaftService does not answer; let this agent's calls reach it")?;
    Ok(format!("version {}, with a log up to entry {last}", own.version))
}

fn stop_keeps_data(declared: &Declaration<'_>, own: &NodeStatus) -> Precondition {
    let loses = own.version == Version::A && own.position() > 0 && own.emptied().is_none();
    let fact = if loses {
        "method exec stops the survivor, and version A empties its state at every start; add \
         --param allow-restart=yes if your procedure rebuilds the state"
    } else {
        "a stop loses nothing"
    };
    Precondition::check("stop-keeps-data", !loses || declared.allows_restart, fact)
}

/// Checks that the responding voters are no majority, and that none of them follows another responding node. A node's
/// leader field alone proves nothing, because that leader may be dead.
pub(super) fn no_quorum(own: &NodeStatus, now: &Cluster<'_>) -> Precondition {
    let voters = own.voters();
    let live: BTreeSet<u64> = now.live().map(|(_, says)| says.id).collect();
    let answering = voters.intersection(&live).count();
    let led = now.live().any(|(_, says)| says.leader != says.id && live.contains(&says.leader));
    let fact = format!("{answering} of {} voters answer, leader {}", voters.len(), own.leader);
    Precondition::check("no-quorum", answering * 2 <= voters.len() && !led, fact)
}

/// Checks that no responding node is ahead of the survivor, and that the survivor still has its witnessed data.
fn longest(declared: &Declaration<'_>, own: &NodeStatus, now: &Cluster<'_>) -> Precondition {
    let mut facts = Vec::new();
    for (node, says) in now.live() {
        for (vault, tip) in &says.tips {
            if tip.height > own.height(*vault) {
                facts.push(format!("{} has {vault} at {}", node.member, tip.height));
            }
        }
    }
    let mut lost = Vec::new();
    for ((member, vault), height) in &declared.heights {
        let have = own.height(*vault);
        match height.saturating_sub(have) {
            0 => {}
            _ if *member == declared.members.survivor => {
                facts.push(format!("{vault} is at {have}, {height} was witnessed"));
            }
            // The voters accept the loss that the proposal states for the dead members.
            missing => lost.push(format!("{missing} of {vault}")),
        }
    }
    let held = facts.is_empty();
    if held {
        let loss = if lost.is_empty() { "none known".to_owned() } else { lost.join(", ") };
        facts.push(format!("declared loss in heights: {loss}"));
    }
    Precondition::check("longest", held, facts.join("; "))
}

impl Declare {
    /// Checks that the vault for the test write exists, without which nothing can be verified.
    pub(super) fn scratch_exists(&self, says: &NodeStatus) -> Precondition {
        let exists = says.tips.contains_key(&self.scratch);
        let advice =
            if exists { "" } else { " does not exist; set declare.scratch to one that does" };
        Precondition::check("scratch-vault", exists, format!("vault {}{advice}", self.scratch))
    }
}
