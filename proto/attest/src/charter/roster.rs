//! A guarded cluster's own quorum, and the names under which its members can be targeted.

use super::Charter;
use crate::id::{ClusterId, MemberId, Word};
use crate::proposal::Target;
use crate::text::words;

/// How a guarded system forms its quorum: the charter's `rule <scope> quorum majority|bft`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuorumKind {
    /// More than half of the members.
    Majority,
    /// 2f + 1 of 3f + 1 members.
    Bft,
}

words!(QuorumKind { Majority => "majority", Bft => "bft" });

impl QuorumKind {
    /// Returns how many of `voters` members form a quorum.
    pub const fn of(self, voters: usize) -> usize {
        match self {
            Self::Majority => voters / 2 + 1,
            Self::Bft => voters * 2 / 3 + 1,
        }
    }
}

impl Charter {
    /// Returns the cluster's kind of quorum. Without a `quorum` rule it is BFT for the `neo` adapter and
    /// a majority for all others. Under version 1 it is always a majority.
    pub fn quorum_kind(&self, cluster: &ClusterId) -> QuorumKind {
        if !self.is_v2() {
            return QuorumKind::Majority;
        }
        let is_neo = self.cluster(cluster).is_some_and(|line| line.adapter.as_str() == "neo");
        let named = self.rule(cluster, "quorum").and_then(|word| word.as_str().parse().ok());
        named.unwrap_or(if is_neo { QuorumKind::Bft } else { QuorumKind::Majority })
    }

    /// Returns the member that a target word stands for: `member:<id>`, and under version 2 also
    /// `key:<its agent's key>` and any other `<prefix>:<id>` but `cluster:` and `decision:`.
    pub fn member_named(&self, cluster: &ClusterId, target: &Word) -> Option<MemberId> {
        let named = match Target::of(target) {
            Target::Member(member) => return Some(member),
            Target::Decision(_) => return None,
            Target::Key(key) => self.agent(&key).filter(|line| line.cluster == *cluster),
            Target::Other => None,
        };
        if !self.is_v2() {
            return None;
        }
        named.map(|line| line.member.clone()).or_else(|| {
            let (_, id) = target.as_str().rsplit_once(':').filter(|(of, _)| *of != "cluster")?;
            Some(self.member(cluster, &id.parse().ok()?)?.member.clone())
        })
    }
}
