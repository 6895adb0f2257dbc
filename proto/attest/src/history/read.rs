//! Queries on a [`History`].

use std::collections::BTreeSet;

use super::{AttemptEnd, ClusterHistory, Ended, History, Incident, Opener, RungNotDue};
use crate::charter::Charter;
use crate::id::{
    CharterId, ClusterId, Digest, IncidentId, KeyName, MemberId, Origin, PlaybookId, ProposalId,
    Word,
};
use crate::ladder::Rung;
use crate::log_time::LogTime;
use crate::merkle::{Frontier, Hash, Head};
use crate::number::{DecisionNumber, Epoch, TreeSize};
use crate::operator_statement::{IncarnationStatement, Override, Pause, Scope};
use crate::proposal::Proposal;
use crate::remediation::{Class, Kind};
use crate::signed::Signed;

impl History {
    /// Returns the origin in force for the next leaf.
    pub fn origin(&self) -> &Origin {
        &self.charter.origin
    }

    /// Returns the epoch in force for the next leaf.
    pub fn epoch(&self) -> Epoch {
        self.charter.epoch
    }

    /// Returns the charter in force for the next leaf.
    pub fn charter(&self) -> &Charter {
        &self.charter
    }

    /// Returns the current charter's id.
    pub const fn charter_id(&self) -> CharterId {
        self.charter_id
    }

    /// Returns the previous charter.
    pub fn previous_charter(&self) -> Option<&Charter> {
        self.previous.as_deref()
    }

    /// Returns the charter of an epoch: the one in force or the one before it. Older ones are
    /// forgotten.
    pub fn charter_of_epoch(&self, epoch: Epoch) -> Option<&Charter> {
        let known = [Some(self.charter()), self.previous_charter()];
        known.into_iter().flatten().find(|charter| charter.epoch == epoch)
    }

    /// Returns the largest log time of any leaf; [`LogTime::MIN`] while no leaf carried one.
    pub const fn time(&self) -> LogTime {
        self.time
    }

    /// Returns the number of leaves.
    pub const fn size(&self) -> TreeSize {
        self.frontier.size()
    }

    /// Returns the Merkle root.
    pub fn root(&self) -> Hash {
        self.frontier.root()
    }

    /// Returns the size and root.
    pub fn head(&self) -> Head {
        self.frontier.head()
    }

    /// Returns the Merkle frontier.
    pub const fn frontier(&self) -> &Frontier {
        &self.frontier
    }

    /// Returns a cluster's state; `None` before its first decision.
    pub fn cluster(&self, cluster: &ClusterId) -> Option<&ClusterHistory> {
        self.clusters.get(cluster)
    }

    /// Returns every cluster that ever had a decision.
    pub fn clusters(&self) -> impl Iterator<Item = (&ClusterId, &ClusterHistory)> {
        self.clusters.iter()
    }

    /// Returns the members of a cluster that are tombstoned.
    pub fn tombstoned(&self, cluster: &ClusterId) -> BTreeSet<MemberId> {
        self.clusters.get(cluster).map(ClusterHistory::tombstoned).unwrap_or_default()
    }

    /// Returns how a proposal ended; `None` if it has not ended or is past its expiry.
    pub fn ended(&self, proposal: &ProposalId) -> Option<&Ended> {
        self.ended.get(proposal)
    }

    /// Lists the playbook incidents that no leaf has ended.
    pub fn incidents(&self) -> impl Iterator<Item = (&ClusterId, &IncidentId, &Incident)> {
        self.incidents.iter()
    }

    /// Returns one such incident.
    pub fn incident(&self, cluster: &ClusterId, incident: &IncidentId) -> Option<&Incident> {
        self.incidents.get(cluster, incident)
    }

    /// Counts a target's unverified incidents under a playbook.
    /// [`UNVERIFIED_MAX`](super::UNVERIFIED_MAX) of them block new ones.
    pub fn unverified(
        &self,
        cluster: &ClusterId,
        target: &Word,
        (playbook, digest): (&PlaybookId, &Digest),
    ) -> usize {
        self.incidents.unverified((cluster, target, playbook, digest))
    }

    /// Checks that a proposal's playbook attempt, if it names one, is due at `now`.
    ///
    /// # Errors
    /// Another attempt is next, or this one must wait ([`RungNotDue::Pause`]). Any automatic
    /// proposal also fails if its target was escalated to operators.
    pub fn rung_due(&self, proposal: &Proposal, now: LogTime) -> Result<(), RungNotDue> {
        let asked = |(cluster, _, incident): (&ClusterId, &IncidentId, &Incident)| {
            *cluster == proposal.cluster
                && incident.target == proposal.target
                && incident.escalated.is_some()
        };
        let by = self.opener(proposal);
        if by == Opener::Automation && self.incidents().any(asked) {
            return Err(RungNotDue::Escalated);
        }
        match Rung::of(proposal) {
            Ok(Some(rung)) => {
                if let Some(number) = self.elsewhere(proposal, (&rung, by), now) {
                    return Err(RungNotDue::Elsewhere { number });
                }
                self.incidents.admits(proposal, (&rung, by), now)
            }
            // Malformed parameters are rejected elsewhere.
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Returns the newest decision of the same playbook that is still active on another member.
    /// Automation of the class `cluster` waits for it, since it may fix the whole cluster.
    fn elsewhere(
        &self,
        proposal: &Proposal,
        (rung, by): (&Rung, Opener),
        now: LogTime,
    ) -> Option<DecisionNumber> {
        let waits = by == Opener::Automation && proposal.kind.class() == Class::Cluster;
        proposal.target_member().filter(|_| waits)?;
        let mut others = self.incidents().filter(|(cluster, _, incident)| {
            **cluster == proposal.cluster
                && incident.target != proposal.target
                && *incident.playbook() == rung.playbook
                && self.holds_back(incident, proposal.kind, now)
        });
        others.next().map(|(_, _, incident)| incident.last.number)
    }

    /// Returns whether `incident` keeps automation from starting its playbook, with an action of `kind`,
    /// on another member.
    ///
    /// It does until it has ended. Under version 2, a view change that was ineffective makes way for the
    /// next candidate; one that runs, worked, failed or did harm does not.
    pub fn holds_back(&self, incident: &Incident, kind: Kind, now: LogTime) -> bool {
        let makes_way = incident.last.ended.is_some_and(|(_, end)| {
            end == AttemptEnd::Ineffective || crate::mutant::is("next-candidate-after-harm")
        });
        let is_candidate = kind == Kind::ForceViewChange && self.charter.is_v2();
        !(incident.has_ended(now) || is_candidate && makes_way)
    }

    /// Returns whether an agent of the current charter or an operator opened the proposal.
    pub(super) fn opener(&self, proposal: &Proposal) -> Opener {
        match self.charter.agent(&proposal.proposer) {
            Some(_) => Opener::Automation,
            None => Opener::Person,
        }
    }

    /// Returns how many ended proposals are remembered.
    pub fn remembered(&self) -> usize {
        self.ended.len()
    }

    /// Returns the overrides of one proposal that are in force at `at`.
    pub fn overrides_for(
        &self,
        proposal: &ProposalId,
        at: LogTime,
    ) -> impl Iterator<Item = &Override> {
        let proposal = *proposal;
        let in_force = self.overrides.values().filter(move |found| found.in_force(at));
        in_force.filter(move |found| self.covers(&found.scope, &proposal))
    }

    /// Returns the pauses in force at `at`.
    pub fn pauses(&self, at: LogTime) -> impl Iterator<Item = &Pause> {
        self.pauses.in_force(at)
    }

    /// Returns the operators who hold a pause of exactly this scope at `at`.
    pub fn pause_holders<'a>(
        &'a self,
        scope: &'a Scope,
        at: LogTime,
    ) -> impl Iterator<Item = &'a KeyName> {
        self.pauses.holders(scope, at)
    }

    /// Returns the operators who have neither lifted nor replaced this pause.
    pub fn holders_of<'a>(&'a self, pause: &'a Pause) -> impl Iterator<Item = &'a KeyName> {
        self.pauses.holders_of(pause)
    }

    /// Returns the keys whose votes on a proposal do not count, because they equivocated.
    pub fn equivocators(&self, proposal: &ProposalId) -> BTreeSet<KeyName> {
        self.equivocators.get(proposal).cloned().unwrap_or_default()
    }

    /// Returns the incarnation whose charter must come next.
    pub const fn incarnation(&self) -> Option<&Signed<IncarnationStatement>> {
        self.incarnation.as_ref()
    }

    /// Returns the digest of the whole state, which is equal wherever the same leaves were read
    /// (*replay-equal*).
    ///
    /// # Panics
    /// Never: serializing these types to memory cannot fail.
    pub fn hash(&self) -> Digest {
        Digest::of(&borsh::to_vec(self).expect("borsh into memory"))
    }
}
