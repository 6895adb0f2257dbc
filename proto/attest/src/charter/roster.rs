//! A guarded cluster's own quorum, and the names under which its members can be targeted.

use super::Charter;
use crate::id::{ClusterId, MemberId, Word};
use crate::operator_statement::Scope;
use crate::proposal::Target;
use crate::text::words;

/// The value of `ban-cap` that follows the roster (rules version 3): see [`QuorumKind::faults`].
pub const BAN_CAP_FAULTS: &str = "f";

words! {
    /// How a guarded system forms its quorum: the charter's `rule <scope> quorum
    /// majority|bft|none`.
    pub enum QuorumKind {
        /// More than half of the members.
        Majority => "majority",
        /// 2f + 1 of 3f + 1 members.
        Bft => "bft",
        /// The members replicate nothing, and each serves by itself (rules version 5).
        Independent => "none",
    }
}

impl QuorumKind {
    /// Returns how many of `voters` members form a quorum.
    pub const fn of(self, voters: usize) -> usize {
        match self {
            Self::Majority => voters / 2 + 1,
            Self::Bft => voters * 2 / 3 + 1,
            Self::Independent => 1,
        }
    }

    /// Returns f, the number of `voters` that the quorum can spare, but at least 1.
    pub fn faults(self, voters: usize) -> usize {
        voters.saturating_sub(self.of(voters)).max(1)
    }
}

impl Charter {
    /// Returns whether one operator may give a member of the cluster a new copy of the data. A validator's
    /// disk may hold its signing state, which no other member can give back.
    pub fn replaces_disks(&self, cluster: &ClusterId) -> bool {
        self.is_v5() && self.quorum_kind(cluster) != QuorumKind::Bft
    }

    /// Returns the cluster's kind of quorum. Without a `quorum` rule it is BFT for the `neo` adapter,
    /// from version 3 also for `cometbft`, and a majority for all others. Under version 1 it is always a
    /// majority.
    pub fn quorum_kind(&self, cluster: &ClusterId) -> QuorumKind {
        if !self.is_v2() {
            return QuorumKind::Majority;
        }
        let adapter = self.cluster(cluster).map(|line| line.adapter.as_str());
        let is_chain = adapter == Some("neo") || adapter == Some("cometbft") && self.is_v3();
        let named = self.rule(cluster, "quorum").and_then(|word| self.quorum_named(word));
        named.unwrap_or(if is_chain { QuorumKind::Bft } else { QuorumKind::Majority })
    }

    /// States that each cluster whose adapter `is_independent` has no quorum, unless the charter names
    /// one or its rules are too old.
    pub fn set_independent(&mut self, is_independent: impl Fn(&str) -> bool) {
        for line in self.cluster.clone() {
            let is_open = self.is_v5() && self.rule(&line.name, "quorum").is_none();
            if is_open && is_independent(line.adapter.as_str()) {
                self.set_valid(
                    Scope::Cluster(line.name),
                    "quorum",
                    QuorumKind::Independent.as_str(),
                );
            }
        }
    }

    /// Returns the kind of quorum that `word` names under this charter's rules.
    pub fn quorum_named(&self, word: &Word) -> Option<QuorumKind> {
        word.as_str().parse().ok().filter(|kind| *kind != QuorumKind::Independent || self.is_v5())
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
