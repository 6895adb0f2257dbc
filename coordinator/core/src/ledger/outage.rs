//! Outages: targets that decisions banned, isolated or removed.
//!
//! The floors and the ban cap count a target as out until it is restored or its TTL ends, whatever
//! its health reports say. That is an upper bound, suitable for refusing. A rule that *allows*
//! something because a target is out requires [`Outage::Certain`] (*floor*). An action counts once
//! it has ended; until then it holds the slot.
//!
//! Only the agent knows when a TTL started, so it is counted from the latest possible start: the
//! decision's expiry, or its end in the log if that is earlier. An undo waits while the slot is
//! held, and so does the count.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, Word};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::remediation::Kind;
use quorate_attest::shared::Shared;

use super::retry::AttemptEnd;

/// The time in which a working agent completes an undo that waited for the slot.
const UNDO_WITHIN: Span = Span::from_secs(5);

/// The state of a target that was taken out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Outage {
    /// It may be out, and by this time its TTL has brought it back.
    Until(LogTime),
    /// It may be out, and only another decision will settle that.
    InDoubt,
    /// The effect was verified, and no TTL ends it.
    Certain,
}

impl Outage {
    /// Returns when it ends by itself.
    #[must_use]
    pub fn until(self) -> Option<LogTime> {
        match self {
            Self::Until(until) => Some(until),
            Self::InDoubt | Self::Certain => None,
        }
    }

    fn lasts_at(self, now: LogTime) -> bool {
        self.until().is_none_or(|until| until > now)
    }
}

/// All targets that may be out, by the kind that took them out.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outages {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    of: Shared<BTreeMap<(ClusterId, Word, Kind), Outage>>,
}

impl Outages {
    /// Puts every outage with a time to live in doubt: its agent armed the undo by a wrong clock.
    pub(super) fn doubt_timed(&mut self) {
        for outage in self.of.values_mut().filter(|outage| outage.until().is_some()) {
            *outage = Outage::InDoubt;
        }
    }

    /// Records an action that ended at `now`. `newest` is the last decision of its chain. With
    /// `keeps_ban`, it leaves a ban of its target as it is.
    pub(super) fn note(
        &mut self,
        newest: &Decision,
        end: AttemptEnd,
        keeps_ban: bool,
        now: LogTime,
    ) {
        let proposal = &newest.proposal;
        let key = |kind| (proposal.cluster.clone(), proposal.target.clone(), kind);
        // Agents drop an armed undo once a later decision has changed its target (*single-effect*). And
        // what kept a member out may not hold for the one that comes in its place.
        let is_replaced = matches!(proposal.kind, Kind::AddMember | Kind::Readmit);
        self.revise(&proposal.cluster, |target, kind, outage| {
            let is_kept = keeps_ban && kind == Kind::BanPeer;
            let is_unsettled = !is_kept && (is_replaced || outage.until().is_some());
            (*target == proposal.target && is_unsettled).then_some(Outage::InDoubt)
        });
        if proposal.kind.takes_out() {
            let key = key(proposal.kind);
            let outage = match (proposal.ttl(), end) {
                // An undo takes back only what its own action did.
                (Some(_), _) if self.of.contains_key(&key) => Outage::InDoubt,
                (Some(ttl), _) => Outage::Until(newest.expires.min(now).saturating_add(ttl)),
                (None, AttemptEnd::Well) => Outage::Certain,
                (None, AttemptEnd::Badly) => Outage::InDoubt,
            };
            self.of.insert(key, outage);
        } else if let Some(from) = proposal.kind.ends_outage_of() {
            match end {
                AttemptEnd::Well => drop(self.of.remove(&key(from))),
                AttemptEnd::Badly => {
                    self.of.entry(key(from)).and_modify(|outage| *outage = Outage::InDoubt);
                }
            }
        }
    }

    /// Records that a removed member has rejoined.
    pub(super) fn rejoined(&mut self, cluster: &ClusterId, target: &Word) {
        self.of.remove(&(cluster.clone(), target.clone(), Kind::RemoveMember));
    }

    /// Records that every executor has rolled a ban back. An earlier ban of the target stays in doubt.
    pub(super) fn rolled_back(&mut self, cluster: &ClusterId, target: &Word) {
        let key = (cluster.clone(), target.clone(), Kind::BanPeer);
        if self.of.get(&key).is_some_and(|outage| outage.until().is_some()) {
            self.of.remove(&key);
        }
    }

    /// Records that a settlement has lifted a member's isolation.
    pub(super) fn unisolated(&mut self, cluster: &ClusterId, target: &Word) {
        self.of.remove(&(cluster.clone(), target.clone(), Kind::IsolateMember));
    }

    /// Extends the outages whose undo waited for the slot of `cluster`, which is free from `now`
    /// on.
    pub(super) fn postpone(&mut self, cluster: &ClusterId, now: LogTime) {
        let soon = Outage::Until(now.saturating_add(UNDO_WITHIN));
        self.revise(cluster, |_, _, outage| (!outage.lasts_at(now)).then_some(soon));
    }

    fn revise(
        &mut self,
        cluster: &ClusterId,
        revised: impl Fn(&Word, Kind, Outage) -> Option<Outage>,
    ) {
        for ((_, target, kind), outage) in self.of.iter_mut().filter(|((of, ..), _)| of == cluster)
        {
            *outage = revised(target, *kind, *outage).unwrap_or(*outage);
        }
    }

    /// The targets of `cluster` that may be out at `now`, each with the kind that took it out.
    pub fn of<'a>(
        &'a self,
        cluster: &'a ClusterId,
        now: LogTime,
    ) -> impl Iterator<Item = (&'a Word, Kind, Outage)> {
        self.of
            .iter()
            .filter(move |((of, ..), outage)| of == cluster && outage.lasts_at(now))
            .map(|((_, target, kind), outage)| (target, *kind, *outage))
    }

    /// Returns a copy restricted to `cluster`.
    pub(crate) fn only(&self, cluster: &ClusterId) -> Self {
        let mut only = self.clone();
        only.of.keep(|(of, ..), _| of == cluster);
        only
    }

    /// Drops what time had brought back when its cluster's slot was `last_free`: since then undos wait.
    pub(crate) fn forget(&mut self, last_free: impl Fn(&ClusterId) -> LogTime) {
        self.of.keep(|(cluster, ..), outage| outage.lasts_at(last_free(cluster)));
    }
}
