//! The engine's objects and shards, counted or listed, and the check for their loss.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The two forms in which a program reports them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected `counts`, or `shards` and `objects`")]
pub(super) enum Contents {
    /// Its size does not depend on the data.
    Counted { counts: Counts },
    /// The nodes of each shard, and the digest of each object.
    Listed { shards: BTreeMap<String, Vec<String>>, objects: BTreeMap<String, String> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    objects: u64,
    /// The number of shards on each node.
    held: BTreeMap<String, u64>,
    /// The number of shards on no node, on one, on two distinct nodes, and so on.
    copies: Vec<u64>,
    scan: Option<Scan>,
}

/// The result of comparing each object's bytes with their digest from the time of the write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Scan {
    damaged: u64,
    /// Those that were intact when the newest action began.
    newly_damaged: u64,
    examples: Vec<String>,
}

/// One node named three times is one copy.
fn distinct(nodes: &[String]) -> BTreeSet<&str> {
    nodes.iter().map(String::as_str).collect()
}

impl Contents {
    pub(super) fn objects(&self) -> u64 {
        match self {
            Self::Counted { counts } => counts.objects,
            Self::Listed { objects, .. } => objects.len() as u64,
        }
    }

    pub(super) fn held(&self) -> BTreeMap<&str, u64> {
        match self {
            Self::Counted { counts } => {
                counts.held.iter().map(|(node, shards)| (node.as_str(), *shards)).collect()
            }
            Self::Listed { shards, .. } => {
                let mut held = BTreeMap::new();
                for node in shards.values().flat_map(|nodes| distinct(nodes)) {
                    *held.entry(node).or_default() += 1;
                }
                held
            }
        }
    }

    /// Says what is known of the content; `None` if it was not read.
    pub(super) fn checked(&self) -> Option<String> {
        match self {
            Self::Counted { counts } => {
                let (objects, damaged) = (counts.objects, counts.scan.as_ref()?.damaged);
                Some(format!("{damaged} of {objects} objects are damaged"))
            }
            Self::Listed { objects, .. } => Some(format!("{} objects compared", objects.len())),
        }
    }

    /// Returns the content or the copies that were lost since `before`. No shard is expected to
    /// keep more than `nodes` copies.
    pub(super) fn lost_since(&self, before: &Self, nodes: usize) -> Option<String> {
        match (before, self) {
            (Self::Counted { counts: before }, Self::Counted { counts }) => {
                counts.lost_since(before, nodes)
            }
            (Self::Listed { shards: had, objects: digests }, Self::Listed { shards, objects }) => {
                let differs =
                    |(key, digest): &(&String, &String)| objects.get(*key) != Some(*digest);
                if let Some((object, _)) = digests.iter().find(differs) {
                    return Some(format!("object {object} is gone or differs"));
                }
                had.iter().find_map(|(shard, had)| {
                    let left = shards.get(shard).map_or(0, |nodes| distinct(nodes).len());
                    let had = distinct(had).len();
                    (left < had.min(nodes))
                        .then(|| format!("shard {shard} has {left} copies, had {had}"))
                })
            }
            (Self::Counted { .. }, Self::Listed { .. })
            | (Self::Listed { .. }, Self::Counted { .. }) => None,
        }
    }

    /// Returns whether both have the same form, without which they cannot be compared.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

impl Counts {
    /// Writes may go on meanwhile. They add only objects, and shards with all their copies.
    fn lost_since(&self, before: &Self, nodes: usize) -> Option<String> {
        if let Some(scan) = self.scan.as_ref().filter(|scan| scan.newly_damaged > 0) {
            let (count, examples) = (scan.newly_damaged, scan.examples.join(", "));
            return Some(format!("{count} objects lost their content, such as {examples}"));
        }
        if self.objects < before.objects {
            return Some(format!("{} of {} objects are left", self.objects, before.objects));
        }
        let most = before.copies.len().saturating_sub(1).min(nodes);
        (1..=most).find_map(|copies| {
            let (had, has) = (before.with_fewer_than(copies), self.with_fewer_than(copies));
            (has > had)
                .then(|| format!("{} more shards have fewer than {copies} copies", has - had))
        })
    }

    fn with_fewer_than(&self, copies: usize) -> u64 {
        self.copies.iter().take(copies).copied().fold(0, u64::saturating_add)
    }
}
