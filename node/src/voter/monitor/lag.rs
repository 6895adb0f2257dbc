//! Holds back a ban that would stop the chain because another validator lags. The floor notices a lag
//! only after several blocks.

use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use super::Monitor;
use crate::adapters::Adapters;
use crate::reading::{Readings, is_needed};

/// The check of the other validators' heights before the ban of one.
pub(super) struct LagCheck {
    adapters: Adapters,
    readings: Readings,
    history: History,
    target: MemberId,
}

impl Monitor {
    /// Returns the check, if `proposal` bans a member or an expelled validator of a chain.
    pub(super) fn lag_check(&self, proposal: &Proposal) -> Option<Box<LagCheck>> {
        if proposal.kind != Kind::BanPeer || self.adapters.chain().is_none() {
            return None;
        }
        let history = self.view.borrow().history()?.clone();
        let place = (history.charter(), &self.cluster);
        let target = self.adapters.agent().chain().borrow().banned(place, &proposal.target)?;
        let (adapters, readings) = (self.adapters.clone(), self.readings());
        Some(Box::new(LagCheck { adapters, readings, history, target }))
    }
}

impl LagCheck {
    /// Returns the reason for an abstention as its error. `proposal show` has 200 bytes of it.
    pub(super) async fn run(&self) -> Result<(), String> {
        let Self { adapters, readings, history, target } = self;
        if adapters.chain().is_none() || mutant::is("ban-ignores-lag") {
            return Ok(());
        }
        let (charter, cluster) = (history.charter(), &readings.cluster);
        let validators = Vec::from_iter(charter.quorum_members(cluster).map(|it| &it.member));
        let is_expelled = charter.member(cluster, target).is_none();
        if !validators.contains(&target) && !is_expelled {
            return Ok(());
        }
        let state = adapters.agent().chain().borrow().state.clone();
        let stops = |behind: &[MemberId]| {
            let works = |member: &MemberId| !behind.contains(member);
            !behind.is_empty()
                && (is_expelled || is_needed((charter, cluster), state.as_deref(), target, works))
        };
        let lag = readings.behind_newest_block((target, &validators), stops).await?;
        let Some((height, behind)) = lag else { return Ok(()) };
        let names = Vec::from_iter(behind.iter().map(MemberId::as_str)).join(", ");
        Err(format!(
            "the chain could stop without {target}: by the agents' readings, block {height} has not \
             reached {names}; the ban waits until they have caught up, or most operators approve"
        ))
    }
}
