//! The steps that align the charter with the system's own member list.

use quorate_attest::id::MemberId;
use quorate_attest::reading::health::Peer;
use quorate_attest::remediation::Kind;

use super::RecoveryPlan;
use super::idle::wait_then_stop;
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Reason, Situation};
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, When};

/// Returns the `HOST:PORT` in the address of `peer`, which may be a URL.
fn client_address(peer: &Peer) -> Option<String> {
    let address = peer.address.as_deref()?.rsplit("://").next()?.split('/').next()?;
    address.rsplit_once(':')?.1.parse::<u16>().ok().map(|_| address.to_owned())
}

impl ClusterState {
    /// Returns whether the system has removed `member`, so that no start would bring it back.
    pub(super) fn has_left(&self, member: &Member) -> bool {
        // A rejoin begins with the removal, and a wiped member is on its way to one.
        let rejoins = member.is_damaged() || self.proposed_for(Kind::Readmit, member).is_some();
        member.is_unlisted && !rejoins && (!self.answers.system.relists || member.runs())
    }

    pub(super) fn listed_voters(&self) -> Vec<&Member> {
        self.select(|member| member.is_voter() && !self.has_left(member))
    }

    /// Returns an empty plan for the alignment, if the two lists differ.
    pub(super) fn differing_members(&self) -> Option<RecoveryPlan> {
        let removed = ids(&self.select(|member| member.is_unlisted));
        let added = Vec::from_iter(self.unguarded.iter().map(|peer| peer.name.clone()));
        (!removed.is_empty() || !added.is_empty())
            .then(|| RecoveryPlan::new(Situation::Differs { removed, added }, false, Vec::new()))
    }

    /// Returns the steps that amend the charter. Additions come first, because they keep its votes reachable.
    pub(super) fn alignment(&self) -> Vec<PlannedStep> {
        if self.answers.charter.is_none() {
            return Vec::new();
        }
        let mut steps = Vec::new();
        let mut taken = Vec::from_iter(self.members.iter().map(|member| member.id.clone()));
        for peer in &self.unguarded {
            // Some systems name a member by its address, which is no name for the charter.
            let numbered = (1..=taken.len() + 1).map(|number| format!("n{number}"));
            let names = [peer.name.clone()].into_iter().chain(numbered);
            let mut names = names.filter_map(|name| name.parse::<MemberId>().ok());
            let Some(member) = names.find(|name| !taken.contains(name)) else { continue };
            taken.push(member.clone());
            let join = Operation::Join { member, address: client_address(peer) };
            steps.push(join.because(Reason::Unguarded));
        }
        for member in self.select(|member| member.is_unlisted) {
            let remove = Operation::Remove { member: member.id.clone() };
            steps.push(remove.because(Reason::Unlisted).when(When::IfRemoved));
            if !self.has_left(member) || !member.has_agent() {
                continue;
            }
            if !member.runs() {
                steps.extend(self.rejoin(member));
            } else if self.answers.system.rejoins {
                // Just after a rejoin, the reported lists may still lack the member.
                steps.extend(wait_then_stop(member, true));
            }
        }
        steps
    }
}
