//! A system's own member list, merged from its members' reports, and its differences from the charter.

use super::health::{Health, MemberCondition, Peer};
use crate::id::MemberId;
use crate::mutant;

/// The members and votes of a cluster, as its system counts them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    /// The system's list. An entry has a `member` if any report identifies it.
    pub peers: Vec<Peer>,
    /// The charter's members that the system does not list.
    pub removed: Vec<MemberId>,
    /// The entries that are no member of the charter, arbiters included.
    pub outsiders: Vec<Peer>,
}

/// A member of the charter, its last health however old, and whether that describes the present.
pub type Reported<'a> = (&'a MemberId, Option<&'a Health>, bool);

fn list<'a>((_, health, _): &Reported<'a>) -> &'a [Peer] {
    health.map_or(&[], |health| &health.peers)
}

fn participates((_, health, is_current): &Reported<'_>) -> bool {
    *is_current && health.is_some_and(|it| it.condition == MemberCondition::Participating)
}

/// Returns the report with the list to go by. Only a member that participates learns of changes, so
/// those decide. Between equals the longer list wins, because it hides no missing member.
fn choose<'r, 'a>(all: &'r [Reported<'a>]) -> Option<&'r Reported<'a>> {
    let seats = |report: &Reported<'a>| list(report).iter().map(|peer| (&peer.name, peer.votes));
    let alike = |report: &Reported<'a>| {
        Vec::from_iter(all.iter().filter(|other| seats(other).eq(seats(report))))
    };
    let mut lists = all.iter().filter(|report| !list(report).is_empty());
    let best = lists.clone().max_by_key(|report| {
        let alike = alike(report);
        let participating = alike.iter().filter(|other| participates(other)).count();
        (participating, alike.len(), list(report).len(), participates(report))
    })?;
    // One member that has gone on alone, or whose agent lies, cannot remove a majority.
    let of_majority = lists.find(|report| 2 * alike(report).len() > all.len());
    Some(of_majority.filter(|_| alike(best).len() == 1).unwrap_or(best))
}

/// Returns the name that a member's own list gives it.
fn own_name<'a>(report: &Reported<'a>) -> Option<&'a String> {
    list(report).iter().find(|peer| peer.member.as_ref() == Some(report.0)).map(|peer| &peer.name)
}

impl Roster {
    /// Merges the lists of all of the charter's members; `None` if none gives one.
    pub fn merge(all: &[Reported<'_>]) -> Option<Self> {
        let chosen = choose(all).filter(|_| !mutant::is("health-by-charter"))?;
        let mut peers = list(chosen).to_vec();
        peers.iter_mut().for_each(|peer| peer.member = None);
        // A member's own word comes first, then another's, then the likeness of the names.
        let own = all.iter().filter_map(|report| Some((report.0, own_name(report)?.as_str())));
        let others = all.iter().flat_map(list);
        let others = others.filter_map(|peer| Some((peer.member.as_ref()?, peer.name.as_str())));
        let others = others.filter(|(member, _)| all.iter().any(|report| report.0 == *member));
        let alike = all.iter().map(|report| (report.0, report.0.as_str()));
        let is_listed = |peers: &[Peer], member: &MemberId| {
            peers.iter().any(|peer| peer.member.as_ref() == Some(member))
        };
        for (member, name) in own.chain(others).chain(alike) {
            if !is_listed(&peers, member)
                && let Some(peer) = peers.iter_mut().find(|peer| peer.name == name)
            {
                peer.member.get_or_insert_with(|| member.clone());
            }
        }
        // Such a list would also have identified a member that has never reported its own name.
        let identifies_others = list(chosen).iter().any(|peer| {
            peer.member.as_ref().is_some_and(|it| it != chosen.0 || it.as_str() == peer.name)
        });
        let mut outsiders = Vec::from_iter(peers.iter().filter(|it| it.member.is_none()).cloned());
        let has_unmatched = outsiders.iter().any(|peer| !peer.is_arbiter);
        let mut removed = Vec::new();
        for report in all.iter().filter(|report| !is_listed(&peers, report.0)) {
            let may_be_listed = has_unmatched && !identifies_others && own_name(report).is_none();
            if participates(report) || may_be_listed {
                // It may be any of the unmatched entries, so none of them is known to be an outsider.
                outsiders.retain(|peer| peer.is_arbiter);
            } else {
                removed.push(report.0.clone());
            }
        }
        Some(Self { peers, removed, outsiders })
    }

    /// Returns the votes of a member of the charter. One that could not be identified has one.
    pub fn votes_of(&self, member: &MemberId) -> u32 {
        let entry = self.peers.iter().find(|peer| peer.member.as_ref() == Some(member));
        entry.map_or(u32::from(!self.removed.contains(member)), |peer| peer.votes)
    }

    /// Returns the sum of all votes.
    pub fn votes(&self) -> u32 {
        self.peers.iter().fold(0, |sum, peer| sum.saturating_add(peer.votes))
    }

    /// Lists the outsiders that hold data, and so belong into the charter.
    pub fn unguarded(&self) -> impl Iterator<Item = &Peer> {
        self.outsiders.iter().filter(|peer| !peer.is_arbiter)
    }
}
