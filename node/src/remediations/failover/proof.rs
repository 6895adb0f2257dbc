//! Asks the devices of `[adapter.fence]` whether a member's host is off. Nothing is switched.

use std::time::Duration;

use quorate_attest::id::{Digest, MemberId};
use quorate_attest::mutant;
use quorate_member::host::confirmations::Check;
use quorate_member::table::{AdapterConfigError, Table};
use tokio::time::Instant;

use super::device::{Device, Power};
use super::fence::Fence;
use crate::remediations::site::AgentSite;

/// The power devices of the other members' hosts.
#[derive(Debug, Clone)]
pub(crate) struct PowerProofs(pub(super) Fence);

impl PowerProofs {
    pub(crate) fn new(site: &AgentSite<'_>, table: &Table) -> Result<Self, AdapterConfigError> {
        Fence::new(site, table).map(Self)
    }

    /// Lists the other members that have a device.
    pub(crate) fn members(&self) -> impl Iterator<Item = &MemberId> {
        self.0.devices.keys().filter(|member| **member != self.0.own)
    }

    /// Checks that the device of `member`, if there is one, is for its present host.
    pub(crate) fn check_host(&self, member: &MemberId) -> Result<(), String> {
        self.0.check_host(member)
    }

    /// Checks that the device of `member` answers, counts, and does not report a running member as off.
    pub(crate) async fn check(&self, member: &MemberId) -> Result<String, String> {
        let device = self.0.device(member)?;
        let power = self.0.status(member).await?;
        if power == Power::Off {
            self.0.is_gone(member).await?;
        }
        self.0.check_confirmed(member)?;
        let unless = "; its off fences only a machine that this agent has switched off";
        let unless = if device.may_resume() { unless } else { "" };
        Ok(format!("{} reports {member} as {power}{unless}", device.name()))
    }

    /// Compares the device with `member` if that runs, and a test is due.
    pub(crate) async fn test(&self, member: &MemberId) {
        let agent = &self.0.agent;
        if agent.answers(member)
            && self.check_host(member).is_ok()
            && !self.0.devices.get(member).is_some_and(Device::is_backing_off)
            && agent.confirmations().begin_test(Check::Device, member)
            && let Err(why) = self.0.test(member).await
        {
            tracing::warn!(%member, why, "the power device has failed its test");
        }
    }

    /// Asks the device of `member` now. Returns the digest that a declaration cites, which is the
    /// same at every agent, or else why nothing is proven.
    pub(crate) async fn read(&self, member: &MemberId) -> Result<Digest, String> {
        self.check_host(member)?;
        let missing = |_| format!("this agent has no [adapter.fence.devices.{member}]");
        let device = self.0.device(member).map_err(missing)?;
        if self.0.power(member).await? == Power::On && !mutant::is("proof-is-not-taken-again") {
            return Err(format!("{} reports {member} as on", device.name()));
        }
        self.0.check_confirmed(member)?;
        self.0.is_gone(member).await?;
        // The host may have been replaced while the device was asked.
        self.check_host(member)?;
        Ok(proof_of(member))
    }

    /// Returns a sentence if the device of `member` has said on within `age`, and not off since. It is
    /// asked once more, for at most `limit`; a failure changes nothing.
    pub(crate) async fn report_on(
        &self,
        member: &MemberId,
        age: Duration,
        limit: Duration,
    ) -> Option<String> {
        let device = self.0.device(member).ok()?;
        let asked = Instant::now();
        let _answered = tokio::time::timeout(limit, device.status()).await;
        let is_on = device.said_on().is_some_and(|ago| ago <= age.saturating_add(asked.elapsed()));
        is_on.then(|| format!("{} has reported {member} as on", device.name()))
    }

    /// Checks that the device of `member` does not contradict a `proof` that is `age` old.
    pub(crate) async fn check_not_on(
        &self,
        (member, proof): (&MemberId, Digest),
        age: Duration,
        limit: Duration,
    ) -> Result<(), String> {
        // Any other proof is that of a `[[fence]]` probe, whose host may keep its power.
        if proof != proof_of(member) || mutant::is("wait-excuses-a-host-that-is-on") {
            return Ok(());
        }
        let asked = Instant::now();
        if let Some(report) = self.report_on(member, age, limit).await {
            return Err(format!("{report} since its fencing proof"));
        }
        let age = age.saturating_add(asked.elapsed());
        match self.0.device(member).ok().filter(|device| device.has_forgotten(age)) {
            Some(device) => Err(format!(
                "this agent has restarted since the fencing proof of {member}, and {} does not answer",
                device.name()
            )),
            None => Ok(()),
        }
    }
}

fn proof_of(member: &MemberId) -> Digest {
    Digest::of(format!("the host of {member} is powered off\n").as_bytes())
}
