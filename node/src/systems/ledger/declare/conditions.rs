//! A declaration's preconditions, checked again right before the effect.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::LedgerAdapter;
use super::super::cluster::{NodeStatus, Version};
use super::Declare;
use super::act::{Declaration, Method};
use super::measure::NodeSurvey;
use crate::action::{Action, ConditionResult, Precondition};
use crate::host::join::join_all;
use crate::member::text::list;
use crate::remediations::rejoin::place::empty_place_conditions;

impl LedgerAdapter {
    /// Everything that can be seen from here. `silent` are those who must not answer now: at first
    /// the dead, and right before an effect the fenced too, whom their own agents have stopped.
    pub(super) async fn before<'a>(
        &self,
        declared: &Declaration,
        silent: impl Iterator<Item = &'a String>,
        now: &NodeSurvey<'_>,
        each: Duration,
    ) -> Vec<Precondition> {
        let mut conditions = join_all(silent.map(|member| self.silent(member, each))).await;
        let Some((_, own)) = now.survivor() else {
            let fact = now.cluster.silence(&declared.survivor);
            conditions.push(Precondition::check("survivor-answers", false, fact));
            return conditions;
        };
        conditions.push(no_quorum(own, now));
        conditions.push(longest(declared, own, now));
        conditions.extend(ids(declared, own));
        if declared.method == Method::Exec {
            let loses = own.version == Version::A && own.position() > 0 && own.emptied().is_none();
            let fact = if loses {
                "method exec stops the survivor, and version A empties its state at every start; \
                 use --param method=reseat, or add --param allow-restart=yes if your procedure \
                 rebuilds the state"
            } else {
                "a stop loses nothing"
            };
            conditions.push(Precondition::check(
                "stop-keeps-data",
                !loses || declared.allows_restart,
                fact,
            ));
        }
        if let Method::Reseat(_) = declared.method {
            let fact = match own.version {
                Version::A => "version A".to_owned(),
                Version::B => {
                    "version B does not replicate to a seat, so nothing would commit. Export \
                               the data from the running survivor or restore a backup into a new \
                               cluster, or propose `--param method=exec` with a procedure of yours"
                        .to_owned()
                }
            };
            conditions.push(Precondition::check(
                "reseat-measured",
                own.version == Version::A,
                fact,
            ));
            conditions.push(has_data(&declared.survivor, own));
            let voters = voters(own).len();
            let fact = format!("survivor and seat are 2 of {voters} voters");
            conditions.push(Precondition::check("seat-suffices", 2 * 2 > voters, fact));
        }
        conditions
    }

    /// Nothing even accepts a connection at its address: a process that is stopped and may go on
    /// does. *Unreachable is not dead*: what else a declaration needs, the coordinators' rules ask for.
    pub(super) async fn silent(&self, member: &str, each: Duration) -> Precondition {
        let name = format!("silent:{member}");
        let Some(node) = self.nodes.iter().find(|node| node.member == member) else {
            let fact = "its address is not in adapter.inferadb-ledger.nodes".to_owned();
            return Precondition { name, held: ConditionResult::Unknown, fact };
        };
        let accepts = node.client.accepts(each).await;
        let fact = if accepts { "its address accepts connections" } else { "no answer" };
        Precondition::check(&name, !accepts, fact)
    }
}

/// Checks that the node from which a new one is filled has not been emptied by a restart.
pub(super) fn has_data(member: &str, says: &NodeStatus) -> Precondition {
    let fact = match says.emptied() {
        None => format!("{member} has {} blocks", says.position()),
        Some(vault) => format!(
            "{member} was restarted and has lost the data of vault {vault}, as version A does. Only \
             its raft.db may still hold the writes: copy it, and recover from it or from a backup \
             with --param method=exec"
        ),
    };
    Precondition::check("has-data", says.emptied().is_none(), fact)
}

fn voters(says: &NodeStatus) -> BTreeSet<u64> {
    says.members.iter().filter(|(_, votes)| **votes).map(|(id, _)| *id).collect()
}

/// Checks that the responding voters are no majority, and that none of them follows another responding node. A node's
/// leader field alone proves nothing, because that leader may be dead.
fn no_quorum(own: &NodeStatus, now: &NodeSurvey<'_>) -> Precondition {
    let voters = voters(own);
    let live: BTreeSet<u64> = now.cluster.live().map(|(_, says)| says.id).collect();
    let answering = voters.intersection(&live).count();
    let led =
        now.cluster.live().any(|(_, says)| says.leader != says.id && live.contains(&says.leader));
    let fact = format!("{answering} of {} voters answer, leader {}", voters.len(), own.leader);
    Precondition::check("no-quorum", answering * 2 <= voters.len() && !led, fact)
}

/// Checks that no responding node is ahead of the survivor, and that the survivor still has its witnessed data.
fn longest(declared: &Declaration, own: &NodeStatus, now: &NodeSurvey<'_>) -> Precondition {
    let have = |vault| own.tips.get(vault).map_or(0, |tip| tip.height);
    let mut facts = Vec::new();
    for (node, says) in now.cluster.live() {
        for (vault, tip) in &says.tips {
            if tip.height > have(vault) {
                facts.push(format!("{} has {vault} at {}", node.member, tip.height));
            }
        }
    }
    let mut lost = Vec::new();
    for ((member, vault), height) in &declared.heights {
        let missing = height.saturating_sub(have(vault));
        match missing {
            0 => {}
            _ if *member == declared.survivor => {
                facts.push(format!("{vault} is at {}, {height} was witnessed", have(vault)));
            }
            // The voters accept the loss that the proposal states for the dead members.
            _ => lost.push(format!("{missing} of {vault}")),
        }
    }
    let held = facts.is_empty();
    if held {
        let loss = if lost.is_empty() { "none known".to_owned() } else { lost.join(", ") };
        facts.push(format!("declared loss in heights: {loss}"));
    }
    Precondition::check("longest", held, facts.join("; "))
}

/// The ids that are named are the survivor's fellow voters (`LeaveCluster` says success for any id).
fn ids(declared: &Declaration, own: &NodeStatus) -> Option<Precondition> {
    let named: BTreeSet<u64> = declared.ids.values().copied().collect();
    let members: BTreeSet<u64> =
        own.members.keys().copied().filter(|member| *member != own.id).collect();
    let complete = declared.ended().all(|member| declared.ids.contains_key(member));
    let mut fact = format!(
        "the survivor lists the ids {}; the dead and fenced are {}",
        list(&members),
        list(&named)
    );
    if !complete {
        fact += &format!("; add --param 'node-id=MEMBER ID' for each, from {}", own.roster());
    }
    match &declared.method {
        Method::Reseat(_) => {
            Some(Precondition::check("ids-known", complete && named == members, fact))
        }
        Method::Exec if named.is_empty() => None,
        Method::Exec => Some(Precondition::check("ids-known", named.is_subset(&members), fact)),
    }
}

impl Declare {
    /// Checks that the vault for the test write exists, without which nothing can be verified.
    pub(super) fn scratch_exists(&self, says: &NodeStatus) -> Precondition {
        let exists = says.tips.contains_key(&self.scratch);
        let advice =
            if exists { "" } else { " does not exist; set declare.scratch to one that does" };
        Precondition::check("scratch-vault", exists, format!("vault {}{advice}", self.scratch))
    }

    /// Checks that the start command cannot create a cluster of its own.
    fn only_joins(&self) -> Precondition {
        let bootstraps =
            |word: &&String| *word == "--single" || word.split('=').next() == Some("--cluster");
        let flag = self.supervisor.config().command.iter().find(bootstraps);
        let fact = flag.map_or("it does not bootstrap".to_owned(), |flag| {
            format!("{flag} would create a second cluster; replace it with --join in [member_process] command")
        });
        Precondition::check("start-joins", flag.is_none(), fact)
    }

    /// Checks that `action` names this host and this empty directory, and that nothing runs here.
    pub(super) fn place_is(&self, action: &Action) -> Vec<Precondition> {
        [self.can_start(), empty_place_conditions(&self.place, action)].concat()
    }

    /// Checks that nothing runs here, and that a start would join with the gate's directory.
    pub(super) fn can_start(&self) -> Vec<Precondition> {
        let idle = self.supervisor.find().is_none();
        let fact = if idle { "no process" } else { "the member's process runs; stop it" };
        let mut conditions =
            vec![Precondition::check("not-running", idle, fact), self.only_joins()];
        if self.place.directory.as_ref() != Some(&self.copies.data_dir) {
            let fact = "set [gate] directory and declare.data_dir to the same path".to_owned();
            conditions.push(Precondition::check("directory", false, fact));
        }
        conditions
    }
}
