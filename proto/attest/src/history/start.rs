//! First and cold starts in the log (rules version 3, R23).
//!
//! A start tombstones the other members as any declaration does. Its effective outcome lifts the
//! tombstones of the fenced ones. If it fails they stay, because its survivor may run, and only
//! another start lifts them.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Change, ClusterStatus, History, LeafRefused, Orders, Survivor};
use crate::agent_statement::Effect;
use crate::declaration::{Declaration, Readmission};
use crate::id::{ClusterId, MemberId, ProposalId};
use crate::leaf::{Decision, Leaf};
use crate::mutant;
use crate::number::DecisionNumber;
use crate::proposal::Proposal;
use crate::shared::Shared;
use crate::start::{self, StartKind};

/// The starts of each cluster that had one.
pub(super) type Starts = Shared<BTreeMap<ClusterId, Record>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Record {
    /// Whether a start or a later declaration was effective. Never cleared.
    has_run: bool,
    /// The newest start, until another declaration follows.
    newest: Option<ClusterStart>,
}

/// A decided start.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ClusterStart {
    /// Whether it is a first or a cold start.
    pub kind: StartKind,
    /// Its proposal, which re-issues share.
    pub proposal: ProposalId,
    /// The number of its first decision.
    pub number: DecisionNumber,
    /// The member that starts alone.
    pub survivor: MemberId,
    /// The members that come back with their data, less those that were readmitted or settled since.
    pub returning: BTreeSet<MemberId>,
    /// Whether the survivor's agent has reported it effective.
    pub is_effective: bool,
}

impl ClusterStart {
    /// Returns whether this start accepts whatever the disk of `member` holds: the vote has accepted
    /// the survivor's data, and the others copy it.
    ///
    /// The member has last participated after the decision `decided`.
    pub fn admits_any_disk(&self, member: &MemberId, decided: u64) -> bool {
        // The survivor already participates while the start holds the slot.
        let has_survived = self.survivor == *member && decided <= self.number.get();
        let returns = self.returning.contains(member)
            && (decided < self.number.get() || mutant::is("cold-start-admits-for-ever"));
        self.kind == StartKind::Cold && self.is_effective && (has_survived || returns)
    }
}

impl History {
    /// Returns the newest start of `cluster`, unless another declaration has followed it.
    pub fn newest_start(&self, cluster: &ClusterId) -> Option<&ClusterStart> {
        self.v3.starts.get(cluster)?.newest.as_ref()
    }

    /// Returns the start that holds the slot of `cluster`.
    pub fn start_under_way(&self, cluster: &ClusterId) -> Option<&ClusterStart> {
        let slot = self.cluster(cluster)?.slot()?;
        self.newest_start(cluster).filter(|start| start.proposal == slot.proposal)
    }

    /// Returns whether the log shows that `cluster` has run. Of an adopted cluster, only the agents
    /// may know that.
    pub fn has_run(&self, cluster: &ClusterId) -> bool {
        let has_recovered = self.cluster(cluster).is_some_and(|known| {
            let ClusterStatus { survivor, readmitted, .. } = &known.standing;
            survivor.as_ref().is_some_and(|survivor| survivor.runs) || !readmitted.is_empty()
        });
        has_recovered || self.v3.starts.get(cluster).is_some_and(|record| record.has_run)
    }

    /// Returns whether `proposal` is a first start of a cluster that has run.
    pub fn repeats_first_start(&self, proposal: &Proposal) -> bool {
        StartKind::of(&self.charter, proposal) == Some(StartKind::First)
            && self.has_run(&proposal.cluster)
            && !mutant::is("second-first-start")
    }

    /// Returns whether `member` may come back with its data after a start of `survivor`. It may not
    /// if a declaration has parted the two: positions do not compare across that (*dead-stays-dead*).
    pub fn may_return(&self, cluster: &ClusterId, survivor: &MemberId, member: &MemberId) -> bool {
        let waited = self.newest_start(cluster).filter(|start| start.returning.contains(member));
        let may = if self.is_left_behind(cluster, survivor) {
            waited.is_some_and(|it| it.survivor == *survivor || it.returning.contains(survivor))
        } else {
            waited.is_some() || !self.is_given_up(cluster, member)
        };
        may || mutant::is("start-revives-the-dead")
    }

    /// Returns a member that the start `proposal` would bring back, and that [may not](Self::may_return).
    pub fn barred_from_return(&self, proposal: &Proposal, survivor: &MemberId) -> Option<MemberId> {
        StartKind::of(&self.charter, proposal)?;
        let mut returning = start::returning(proposal).into_iter();
        returning.find(|member| !self.may_return(&proposal.cluster, survivor, member))
    }

    /// Returns the former survivor if it keeps `proposal` from being decided (*one-survivor*). One that
    /// has run keeps no start back: after a power cut it is a stopped member like the others.
    pub fn blocking_survivor(&self, proposal: &Proposal, next: &Declaration) -> Option<&Survivor> {
        let standing = &self.cluster(&proposal.cluster)?.standing;
        let former = standing.blocking_survivor(&self.charter, next)?;
        let is_start = StartKind::of(&self.charter, proposal).is_some();
        // The members that a start has brought back count as having rejoined it.
        let has_grown = self.newest_start(&proposal.cluster).is_some_and(|start| {
            start.is_effective && start.survivor == next.survivor && !start.returning.is_empty()
        });
        let makes_way = former.runs && (is_start || has_grown);
        (!makes_way || mutant::is("running-survivor-blocks-start")).then_some(former)
    }

    /// R23: checks a start against the log.
    pub(super) fn validate_start(
        &self,
        proposal: &Proposal,
        survivor: &MemberId,
    ) -> Result<(), LeafRefused> {
        let param = if self.repeats_first_start(proposal) {
            "start first, for a cluster that has run"
        } else if self.barred_from_return(proposal, survivor).is_some() {
            "start, with a fenced member that a declaration has parted from the survivor"
        } else {
            return Ok(());
        };
        Err(LeafRefused::ParamElsewhere { kind: proposal.kind, param })
    }

    /// Records an accepted leaf before `change` is applied, and lifts tombstones in `change`.
    pub(super) fn record_start(&mut self, leaf: &Leaf, change: &mut Change) {
        let Change::Cluster { cluster, history: after, .. } = change else { return };
        if let Leaf::Decision(decision) = leaf
            && decision.continues.is_none()
        {
            self.note_start_decision(decision);
        }
        let slot = self.clusters.get(cluster).and_then(|known| known.slot());
        let is_effective = slot.is_some_and(|slot| slot.orders == Orders::Action)
            && matches!(leaf, Leaf::Outcome(it) if it.report.statement.effect == Effect::Effective);
        let ended = self.start_under_way(cluster).filter(|_| after.slot().is_none()).cloned();
        let has_survived = after.standing.survivor.as_ref().is_some_and(|it| it.runs);
        if let Some(record) = self.v3.starts.get_mut(cluster).filter(|_| is_effective) {
            record.has_run |= has_survived;
            record.newest.iter_mut().for_each(|start| start.is_effective |= ended.is_some());
        }
        // Members without data form no cluster of their own, so a first start leaves no tombstone.
        let lifts = |start: &ClusterStart| {
            is_effective || start.kind == StartKind::First || mutant::is("failed-start-lifts")
        };
        let Some(start) = ended.filter(lifts).filter(|_| !mutant::is("start-leaves-tombstones"))
        else {
            return;
        };
        for member in &start.returning {
            if after.standing.dead_members.contains_key(member) {
                self.lift_tombstone(cluster, member, &mut after.standing);
            }
            self.end_absence(cluster, member);
            self.forget_revival(cluster, member);
        }
        if after.standing.dead_members.is_empty() {
            after.standing.survivor = None;
        }
    }

    fn note_start_decision(&mut self, decision: &Decision) {
        let Decision { cluster, number, proposal, .. } = decision;
        if let Ok(Some(readmission)) = Readmission::of(&self.charter, proposal) {
            self.exclude_from_start(cluster, &readmission.member);
        }
        let Ok(Some(Declaration { survivor, .. })) = Declaration::of(&self.charter, proposal)
        else {
            return;
        };
        let newest = StartKind::of(&self.charter, proposal).map(|kind| ClusterStart {
            kind,
            proposal: proposal.id(),
            number: *number,
            survivor,
            returning: start::returning(proposal),
            is_effective: false,
        });
        // A log without starts keeps no record, so its state hash does not change.
        if newest.is_some() || self.v3.starts.contains_key(cluster) {
            let has_run = self.has_run(cluster);
            self.v3.starts.insert(cluster.clone(), Record { has_run, newest });
        }
    }

    /// Forgets that the newest start was to bring `member` back.
    pub(super) fn exclude_from_start(&mut self, cluster: &ClusterId, member: &MemberId) {
        if let Some(start) = self.v3.starts.get_mut(cluster).and_then(|it| it.newest.as_mut()) {
            start.returning.remove(member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_section_opens_and_is_written_back_unchanged() {
        let frozen = include_bytes!("../../tests/frozen/starts-section-5.borsh");
        let starts: Starts = borsh::from_slice(frozen).unwrap();
        let start = ClusterStart {
            kind: StartKind::Cold,
            proposal: ProposalId(crate::id::Digest::from_bytes([7; 32])),
            number: "4".parse().unwrap(),
            survivor: "n2".parse().unwrap(),
            returning: ["n1", "n3"].map(|it| it.parse().unwrap()).into(),
            is_effective: true,
        };
        assert_eq!(starts.get("kv"), Some(&Record { has_run: true, newest: Some(start) }));
        assert_eq!(borsh::to_vec(&starts).unwrap(), frozen);
    }
}
