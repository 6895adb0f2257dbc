//! The data that an action would lose, from the last known position of each member.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::preflight::{Loss, MemberPosition};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::{Class, Kind};

use crate::action::{Adapter, Preflight};
use crate::log::quorum::{Asked, Quorum};

/// The last known position of each member, with the time of its measurement.
#[derive(Debug, Default)]
pub(crate) struct Positions(BTreeMap<MemberId, (u64, LogTime)>);

impl Positions {
    /// Fetches the positions of the proposal's cluster, and keeps the newest that each agent signed.
    pub(crate) async fn fetch(
        quorum: &dyn Quorum,
        charter: &Charter,
        proposal: &Proposal,
    ) -> Result<Self, Asked> {
        let mut notes = quorum.positions(&proposal.cluster).await?;
        notes.retain(|signed| signed.statement.cluster == proposal.cluster);
        notes.sort_by_key(|signed| (signed.statement.observed, signed.statement.agent.clone()));
        notes.dedup();
        let known = notes.iter().filter_map(|signed| {
            let member = signed.verified_member(charter)?.clone();
            Some((member, (signed.statement.position, signed.statement.observed)))
        });
        Ok(Self(known.collect()))
    }

    /// Replaces the position of the agent's own member by a new measurement.
    pub(crate) fn set(&mut self, member: &MemberId, position: u64, time: LogTime) {
        self.0.insert(member.clone(), (position, time));
    }

    /// Returns one line for each member of the cluster; none if no position is known at all.
    pub(crate) fn lines(&self, charter: &Charter, proposal: &Proposal) -> Vec<MemberPosition> {
        let members = charter.members(&proposal.cluster).filter(|_| !self.0.is_empty());
        let line = |member: &MemberId| MemberPosition {
            member: member.clone(),
            last_known: self.0.get(member).copied(),
        };
        members.map(|it| line(&it.member)).collect()
    }

    /// Returns the loss of the action that `measured` describes. If it replaces the member's own data,
    /// that member's later writes are lost too.
    pub(crate) fn loss_of(
        &self,
        charter: &Charter,
        proposal: &Proposal,
        member: &MemberId,
        measured: &Preflight,
    ) -> Option<Loss> {
        let loss = self.loss(charter, proposal, member, measured.position)?;
        if !measured.replaces_data {
            return Some(loss);
        }
        let last = self.0.get(member).map(|(position, _)| *position);
        let own = Loss::between(measured.position, [last]);
        Some(if Declaration::declares(proposal) { loss.or(own) } else { own })
    }

    /// Returns the loss that the agent beside `member` causes if it keeps the position `kept`; none
    /// if its part of the action discards no data.
    pub(crate) fn loss(
        &self,
        charter: &Charter,
        proposal: &Proposal,
        member: &MemberId,
        kept: Option<u64>,
    ) -> Option<Loss> {
        let kind = proposal.kind;
        if kind.class() != Class::Irreversible || matches!(kind, Kind::Readmit | Kind::RevokeKey) {
            return None;
        }
        let Ok(Some(declaration)) = Declaration::of(charter, proposal) else {
            return Some(Loss::UNKNOWN);
        };
        if declaration.survivor != *member {
            return None;
        }
        // Operators may know more than the agents do: `param height <member> <number>`.
        let highest = |other: &MemberId| {
            let stated = proposal.params("height").filter(|it| it.value.as_str() == other.as_str());
            let stated = stated.filter_map(|param| param.extra.as_ref()?.as_str().parse().ok());
            stated.chain(self.0.get(other).map(|(position, _)| *position)).max()
        };
        Some(Loss::between(kept, declaration.ended().map(highest)))
    }
}

/// Reads the own member's position, also from an adapter that ignores its deadline.
pub(crate) async fn position_of(adapter: &dyn Adapter, deadline: Duration) -> Option<u64> {
    quorate_proto::resolve::timeout(deadline * 2, adapter.position(deadline)).await.ok().flatten()
}
