//! Measures etcd: revision, keys, their hash, members, leader and term.
//!
//! The cluster id is not used, because two survivors that were each forced into a new cluster share
//! it. Hashes are compared at one revision, and only between equal compactions.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_member::primitive::{Measure, Witness};
use quorate_proto::foreign::etcd::Member;

use super::client::Client;
use super::store::Summary;

const REVISION: &str = "revision";
const KEYS: &str = "keys";
const HASH: &str = "hash";
const COMPACTED: &str = "compacted";
const MEMBERS: &str = "members";
const MEMBER: &str = "member";
const LEADER: &str = "leader";
const TERM: &str = "term";

/// One member's data, and its view of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct MemberState {
    pub(super) id: u64,
    /// The leader it knows of; 0 if it knows of none.
    pub(super) leader: u64,
    pub(super) term: u64,
    pub(super) revision: i64,
    pub(super) members: Vec<Member>,
    /// Its keys at one revision, if they were measured.
    pub(super) held: Option<KeyspaceSummary>,
}

/// All keys at one revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyspaceSummary {
    pub(super) revision: i64,
    pub(super) keys: i64,
    /// Their hash and the compacted revision, if etcd gave them: a learner does not.
    pub(super) hash: Option<(u32, i64)>,
}

impl MemberState {
    /// Describes the member `name`, which serves no clients, from its store.
    pub(super) fn stored(name: &str, store: &Summary) -> Self {
        let own = store.members.iter().find(|member| member.name == name);
        let (id, members) = (own.map_or(0, |member| member.id), store.members.clone());
        Self { id, leader: 0, term: 0, revision: store.revision, members, held: None }
    }

    /// Returns whether it is the only voter. Older versions of etcd keep learners in a new cluster.
    pub(super) fn is_alone(&self) -> bool {
        self.voters().map(|voter| voter.id).eq([self.id])
    }

    /// Describes its voters and leader, for messages.
    pub(super) fn quorum(&self) -> String {
        format!("{} voters, leader {:x}", self.voters().count(), self.leader)
    }

    pub(super) fn leads(&self) -> bool {
        self.leader != 0 && self.leader == self.id
    }

    pub(super) fn named(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    pub(super) fn at(&self, peer_url: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.peer_urls.iter().any(|url| url == peer_url))
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    pub(super) fn witness(&self) -> Witness {
        let value = |value: &dyn ToString| Measure::Value(value.to_string());
        let mut members: Vec<String> = self.members.iter().map(line).collect();
        members.sort();
        let witness = Witness::default()
            .with(MEMBER, value(&format!("{:x}", self.id)))
            .with(LEADER, value(&format!("{:x}", self.leader)))
            .with(TERM, value(&self.term))
            .with(REVISION, value(&self.revision))
            .with(MEMBERS, value(&members.join(" ")));
        let keys = self.held.map_or(Measure::Unreachable, |held| value(&held.keys));
        let witness = witness.with(KEYS, keys);
        match self.held.and_then(|held| held.hash) {
            Some((hash, compacted)) => {
                witness.with(HASH, value(&hash)).with(COMPACTED, value(&compacted))
            }
            None => witness.with(HASH, Measure::Unreachable),
        }
    }
}

/// Returns one voter for each peer address. etcd 3.4's restore leaves the snapshot's members in the store, where they
/// stand beside their successors for good.
pub(super) fn distinct_voters(members: &[Member]) -> impl Iterator<Item = &Member> {
    let mut seen = BTreeSet::new();
    let voters = members.iter().filter(|member| !member.is_learner);
    voters.filter(move |&voter| voter.peer_urls.is_empty() || seen.insert(&voter.peer_urls))
}

/// `id:name:voter:peer,peer`, without blanks: etcd's names are no words of ours.
fn line(member: &Member) -> String {
    let role = if member.is_learner { "learner" } else { "voter" };
    let name = member.name.escape_default();
    format!("{:x}:{name}:{role}:{}", member.id, member.peer_urls.join(","))
}

impl KeyspaceSummary {
    /// Counts and hashes the keys through etcd's API. Both calls scan them all.
    pub(super) async fn at(client: &Client, revision: i64, deadline: Duration) -> Option<Self> {
        let keys = client.keys(revision, deadline).await.ok()?;
        let hash = client.hash(revision, deadline).await.ok();
        Some(Self { revision, keys, hash: hash.map(|hash| (hash.hash, hash.compact_revision)) })
    }

    pub(super) fn of_witness(witness: &Witness) -> Option<Self> {
        Some(Self {
            revision: number(witness, REVISION)?,
            keys: number(witness, KEYS)?,
            hash: number(witness, HASH).zip(number(witness, COMPACTED)),
        })
    }
}

fn number<T: std::str::FromStr>(witness: &Witness, name: &str) -> Option<T> {
    witness.get(name).value()?.parse().ok()
}

/// The revision that a witness was taken at.
pub(super) fn revision_of(witness: &Witness) -> Option<i64> {
    number(witness, REVISION)
}

pub(super) fn term_of(witness: &Witness) -> Option<u64> {
    number(witness, TERM)
}

/// Describes what is lost of the keys that were held at the witness's revision.
///
/// A compaction may leave nothing to compare. That is no loss, because no change of members causes one.
pub(super) fn loss(before: &Witness, now: &MemberState) -> Option<String> {
    let was = KeyspaceSummary::of_witness(before)?;
    if now.revision < was.revision {
        return Some(format!("revision {} before, {} now", was.revision, now.revision));
    }
    let held = now.held?;
    if held.keys < was.keys {
        let (keys, left) = (was.keys, held.keys);
        return Some(format!("{keys} keys at revision {}, {left} of them now", was.revision));
    }
    let ((then, _), (now, _)) = was.hash.zip(held.hash).filter(|(was, now)| was.1 == now.1)?;
    ((held.keys, now) != (was.keys, then))
        .then(|| format!("the keys of revision {} hash to {now}, before to {then}", was.revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_a_restore_has_left_in_the_store_is_not_counted_twice() {
        let member = |id, name: &str| Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("http://{name}:2380")],
            ..Member::default()
        };
        let learner = Member { is_learner: true, ..member(4, "n3") };
        let stored = [member(1, "n1"), member(2, "n2"), member(3, "n1"), learner, member(5, "n3")];
        assert_eq!(Vec::from_iter(distinct_voters(&stored).map(|it| it.id)), [1, 2, 5]);
    }
}
