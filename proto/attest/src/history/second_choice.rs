//! A second choice of survivor (rules version 3).
//!
//! Any tombstoned member may be the survivor of a new declaration. If the cluster may have gone on
//! without it, it is *left behind*: the voted text must accept an unknown loss (*last-copy*), and only
//! a declaration starts it, because its disk may hold a cluster of its own (*one-writer*).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use super::aftermath::OldStatus;
use super::{ClusterStatus, History, LeafRefused, Orders, Readmitted};
use crate::agent_statement::Effect;
use crate::declaration::Declaration;
use crate::id::{ClusterId, Digest, MemberId};
use crate::leaf::{Decision, Leaf, Outcome};
use crate::memory::{Entry, Subject, Topic};
use crate::mutant;
use crate::number::FencingToken;
use crate::preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss};
use crate::proposal::Proposal;
use crate::remediation::Kind;
use crate::shared::Shared;

/// The members that a declaration has listed, until each is part of its cluster again.
pub(super) type Absences = Shared<BTreeMap<(ClusterId, MemberId), Absence>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Absence {
    /// What its tombstone replaced.
    disks: OldStatus,
    /// The newest declaration that lifted its tombstone while it was left behind.
    revived: Option<FencingToken>,
}

/// The word for a readmission that holds the slot. No settlement can put one there.
const RETURNING: &str = "returning";

impl Absence {
    fn words(&self) -> impl Iterator<Item = String> {
        let revived = self.revived.map(|token| format!("revived {token}"));
        let disks = self.disks.identities.iter().map(|identity| format!("disk {identity}"));
        revived
            .into_iter()
            .chain(disks)
            .chain(self.disks.readmitted.as_ref().map(Readmitted::words))
    }

    fn read(member: &MemberId, words: &[&str]) -> Option<Self> {
        let (mut absence, mut words) = (Self::default(), words);
        loop {
            words = match words {
                [] => return Some(absence),
                [RETURNING, rest @ ..] => rest,
                ["revived", token, rest @ ..] => {
                    absence.revived = Some(token.parse().ok()?);
                    rest
                }
                ["disk", identity, rest @ ..] => {
                    absence.disks.identities.insert(identity.parse().ok()?);
                    rest
                }
                rest => {
                    absence.disks.readmitted = Some(Readmitted::read(member, rest)?);
                    &[]
                }
            };
        }
    }
}

impl History {
    /// Returns whether the cluster may have taken writes since `member` was tombstoned, which are
    /// lost if it survives. Never under an earlier rules version.
    pub fn is_left_behind(&self, cluster: &ClusterId, member: &MemberId) -> bool {
        let was_revived = self.absence(cluster, member).is_some_and(|it| it.revived.is_some());
        self.charter.is_v3() && (was_revived || self.is_given_up(cluster, member))
    }

    /// Returns whether `proposal` names a survivor that is left behind, and does not state that an
    /// unknown amount of data is lost.
    pub fn hides_loss(&self, proposal: &Proposal, survivor: &MemberId) -> bool {
        let is_stated = proposal.single(ACCEPT_LOSS_PARAM).is_some()
            && AcceptedLoss::of(proposal).covers(Loss::UNKNOWN);
        self.is_left_behind(&proposal.cluster, survivor)
            && !is_stated
            && !mutant::is("second-choice-hides-loss")
    }

    /// Returns the declaration that lifted the tombstone of a survivor which is left behind. Its gate
    /// allows no normal start before it has allowed a start alone under this token or a later one.
    pub fn awaited_start(&self, cluster: &ClusterId, member: &MemberId) -> Option<FencingToken> {
        let survivor = self.cluster(cluster)?.standing.survivor.as_ref()?;
        self.absence(cluster, member)?.revived.filter(|_| survivor.member == *member)
    }

    /// Clears the tombstones of a declaration's survivor, if it [may survive](Self::may_survive).
    pub(super) fn revive(
        &self,
        proposal: &Proposal,
        member: &MemberId,
        standing: &mut ClusterStatus,
    ) -> Result<(), LeafRefused> {
        let cluster = &proposal.cluster;
        if self.hides_loss(proposal, member) {
            return Err(LeafRefused::SurvivorDead { member: member.clone() });
        }
        if self.may_survive(cluster, member) {
            self.lift_tombstone(cluster, member, standing);
        }
        Ok(())
    }

    /// Gives a tombstoned member the status back that it had before.
    pub(super) fn lift_tombstone(
        &self,
        cluster: &ClusterId,
        member: &MemberId,
        standing: &mut ClusterStatus,
    ) {
        let OldStatus { identities, readmitted } = self.disks_of(cluster, member, standing);
        standing.dead_members.remove(member);
        standing.dead_identities.retain(|identity, _| !identities.contains(identity));
        // An earlier readmission still keeps the member's older disks from starting.
        let readmitted = readmitted.filter(|_| !mutant::is("revival-forgets-readmission"));
        standing.readmitted.extend(readmitted.map(|it| (member.clone(), it)));
    }

    /// Records an accepted leaf, before any other part of the history does.
    pub(super) fn note_absences(&mut self, leaf: &Leaf) {
        if !self.charter.is_v3() {
            return;
        }
        if let Leaf::Decision(decision) = leaf {
            self.note_declaration(decision);
        } else if let Leaf::Outcome(outcome) = leaf
            && let Some(member) = self.returns_by(outcome)
        {
            self.end_absence(&outcome.cluster, &member);
        }
    }

    /// Forgets that `member` was out of its cluster.
    pub(super) fn end_absence(&mut self, cluster: &ClusterId, member: &MemberId) {
        self.v3.absences.keep(|(of, absent), _| (of, absent) != (cluster, member));
    }

    /// Returns the values of the [`Topic::Absence`] registers of `cluster`.
    pub(super) fn absence_registers(&self, cluster: &ClusterId) -> BTreeMap<Subject, String> {
        let returning = self.pending_readmission(cluster).filter(|_| self.charter.is_v3());
        let absent = self.v3.absences.keys().filter(|(of, _)| of == cluster).map(|(_, it)| it);
        let register = |member: &MemberId| {
            let mut words = Vec::from_iter((returning == Some(member)).then(|| RETURNING.into()));
            words.extend(self.absence(cluster, member).into_iter().flat_map(Absence::words));
            let subject = Subject::of(Topic::Absence, cluster, member);
            (!words.is_empty()).then(|| (subject, words.join(" ")))
        };
        absent.chain(returning).filter_map(register).collect()
    }

    /// Sets a [`Topic::Absence`] register. Changes nothing and returns `None` if it cannot be read.
    pub(super) fn settle_absence(&mut self, subject: &Subject, entry: &Entry) -> Option<()> {
        let (cluster, member): (_, MemberId) = (subject.cluster()?, subject.name().parse().ok()?);
        let absence = Absence::read(&member, &entry.words())?;
        if self.absence_registers(&cluster).get(subject) != entry.value.as_ref() {
            self.settle_aftermath(&cluster, &member);
            self.end_absence(&cluster, &member);
            if entry.value.is_some() {
                self.v3.absences.insert((cluster, member), absence);
            }
        }
        Some(())
    }

    fn absence(&self, cluster: &ClusterId, member: &MemberId) -> Option<&Absence> {
        self.v3.absences.get(&(cluster.clone(), member.clone()))
    }

    /// Returns what the tombstone of `member` replaced.
    ///
    /// Version 2 does not record whose disk an identity is. Then all identities of the
    /// same decision count, and the new declaration tombstones those of the others again.
    fn disks_of(&self, cluster: &ClusterId, member: &MemberId, now: &ClusterStatus) -> OldStatus {
        let recorded = self.absence(cluster, member).map(|absence| &absence.disks);
        self.revivable(cluster, member).or(recorded).cloned().unwrap_or_else(|| {
            let tombstone = now.dead_members.get(member);
            let same = now.dead_identities.iter().filter(|(_, number)| Some(*number) == tombstone);
            OldStatus {
                identities: same.map(|(identity, _)| *identity).collect(),
                readmitted: None,
            }
        })
    }

    fn note_declaration(&mut self, decision: &Decision) {
        let declaration = Declaration::of(&self.charter, &decision.proposal).ok().flatten();
        let Some(declaration) = declaration.filter(|_| decision.continues.is_none()) else {
            return;
        };
        let (cluster, survivor) = (&decision.cluster, &declaration.survivor);
        let before = self.cluster(cluster).map(|it| it.standing.clone()).unwrap_or_default();
        if before.dead_members.contains_key(survivor) && self.is_left_behind(cluster, survivor) {
            let disks = self.disks_of(cluster, survivor, &before);
            let absence = Absence { disks, revived: Some(decision.token()) };
            self.v3.absences.insert((cluster.clone(), survivor.clone()), absence);
        }
        for (member, ended) in declaration.dead.iter().chain(&declaration.fenced) {
            let mut disks = if before.dead_members.contains_key(member) {
                self.disks_of(cluster, member, &before)
            } else {
                let readmitted = before.readmitted.get(member).cloned();
                OldStatus { readmitted, ..OldStatus::default() }
            };
            let is_new = |identity: &Digest| !before.dead_identities.contains_key(identity);
            disks.identities.extend(ended.identity.filter(is_new));
            self.v3.absences.entry((cluster.clone(), member.clone())).or_default().disks = disks;
        }
    }

    /// Returns the member that `outcome` shows to be part of its cluster again.
    fn returns_by(&self, outcome: &Outcome) -> Option<MemberId> {
        let cluster = self.cluster(&outcome.cluster)?;
        let (slot, member) = (cluster.slot()?, &self.charter.agent(&outcome.agent)?.member);
        let survives = cluster.standing.survivor.as_ref().is_some_and(|it| it.member == *member);
        let is_its_return = self.pending_readmission(&outcome.cluster) == Some(member)
            || survives && matches!(slot.kind, Kind::DeclareDead | Kind::RestoreBackup);
        let is_effective = outcome.report.statement.effect == Effect::Effective;
        (is_its_return && is_effective && slot.orders == Orders::Action).then(|| member.clone())
    }
}
