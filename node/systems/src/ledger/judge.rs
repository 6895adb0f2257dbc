//! Evaluates the answers of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::id::Digest;
use quorate_member::primitive::{Precondition, Witness};

use super::Ledger;
use super::change::Change;
use super::cluster::{Cluster, heights};
use super::replica::{Comparison, Mismatch};
use super::version::Version;

/// Live voters after the change are a majority of the voters after it.
pub(super) fn floor(
    members: &BTreeMap<u64, bool>,
    removed: Option<u64>,
    now: &Cluster<'_>,
) -> Precondition {
    let voters: Vec<u64> = members
        .iter()
        .filter(|(id, votes)| **votes && Some(**id) != removed)
        .map(|(id, _)| *id)
        .collect();
    let live = now.live().filter(|(_, says)| voters.contains(&says.id)).count();
    let fact = format!("{live} of {} voters live afterwards", voters.len());
    Precondition::check("quorum-floor", live * 2 > voters.len(), fact)
}

/// Before version B, a running voter never learns of its removal. It calls an election, can win it with
/// its shorter log, and then crashes the others. It may run only if the removal needs its vote.
pub(super) fn stopped_first(
    members: &BTreeMap<u64, bool>,
    id: u64,
    now: &Cluster<'_>,
) -> Precondition {
    let live = || now.live().filter(|(_, says)| members.get(&says.id) == Some(&true));
    let others = live().filter(|(_, says)| says.id != id).count();
    let is_needed = others * 2 <= members.values().filter(|votes| **votes).count();
    let running = live().find(|(_, says)| says.id == id && says.version != Version::B);
    let checked = match running.filter(|_| !is_needed) {
        None => Ok("it cannot disturb the others".to_owned()),
        Some((node, says)) => Err(format!(
            "a removed node of version {} can crash the others; first run `quorate agent hold` on {}",
            says.version, node.member
        )),
    };
    Precondition::of("target-stopped", checked)
}

/// Whether every node that answers shows what was wanted.
pub(super) fn done(wanted: &Change, now: &Cluster<'_>) -> bool {
    let mut live = now.live().peekable();
    if live.peek().is_none() {
        return false;
    }
    match wanted {
        Change::Remove { id, .. } => {
            // A node that waits to join lists nobody, which shows no removal.
            now.members().any(|(_, says)| says.id != *id)
                && live.all(|(_, says)| says.id == *id || !says.members.contains_key(id))
        }
        Change::Add { id, .. } => now.leader().is_some_and(|(_, leader)| {
            let mut members = live.filter(|(_, says)| leader.members.contains_key(&says.id));
            members.all(|(_, says)| says.members.get(id) == Some(&true))
        }),
        // Success on one node marks the vault healthy for all: every node's own root has to agree.
        Change::Recover { vault } => now.agreed(*vault).is_some_and(|agreed| {
            live.all(|(_, says)| {
                says.tips.get(vault).is_some_and(|tip| tip.matches(&agreed))
                    && says.emptied() != Some(*vault)
                    && !says.diverged.contains(vault)
            })
        }),
    }
}

/// A vault that is gone or lower: harm, whatever health says.
pub(super) fn lost(before: &Witness, without: Option<&str>, now: &Cluster<'_>) -> Option<String> {
    for (vault, height) in heights(before, without) {
        let tips = now.live().filter(|(node, _)| Some(node.member.as_str()) != without);
        let highest = tips.filter_map(|(_, says)| Some(says.tips.get(&vault)?.height)).max();
        match highest {
            None => return Some(format!("vault {vault} is gone")),
            Some(highest) if highest < height => {
                return Some(format!("vault {vault} was at {height} and is at {highest}"));
            }
            Some(_) => {}
        }
    }
    None
}

/// Finds a vault whose replicas agreed before and now hold different data at one height.
pub(super) async fn diverged(
    before: &Witness,
    without: Option<&str>,
    now: &Cluster<'_>,
    comparison: &mut Comparison,
) -> Option<String> {
    let source = now.leader().or_else(|| now.members().next())?;
    for vault in heights(before, without).into_keys() {
        let prefix = format!("tip:{vault}:");
        let tips = before.iter().filter(|(name, _)| name.starts_with(&prefix));
        if tips.filter_map(|(_, tip)| tip.value()).collect::<BTreeSet<_>>().len() != 1 {
            continue;
        }
        let others: Vec<_> =
            now.members().filter(|(node, _)| Some(node.member.as_str()) != without).collect();
        for replica in others {
            if let Err(Mismatch::Differs(why)) = comparison.vault(source, replica, vault).await {
                return Some(why);
            }
        }
    }
    None
}

impl Ledger {
    /// Checks that a new member votes, holds the leader's data and, where a scratch vault is
    /// configured, receives a new write. Only that write shows that it still applies blocks.
    pub(super) async fn serves(
        &self,
        member: &str,
        key: Digest,
        now: &Cluster<'_>,
        comparison: &mut Comparison,
    ) -> Result<(), String> {
        let new = now.of(member).ok_or_else(|| now.silence(member))?;
        let leader = now.leader().ok_or_else(|| now.leader_known().fact)?;
        if leader.1.members.get(&new.1.id) != Some(&true) {
            return Err(format!("{member} is not a voter"));
        }
        let source = now.members().find(|(node, _)| node.member != member);
        let source = source.filter(|_| leader.0.member == member).unwrap_or(leader);
        comparison.all(source, new).await.map_err(Mismatch::into_text)?;
        let Some(declare) = &self.declare else { return Ok(()) };
        self.takes_a_write(declare.scratch, key, now, &[&leader.0.member, member]).await
    }
}
