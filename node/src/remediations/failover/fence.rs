//! Fences members by their devices, and tells which ones the verified log shows as fenced.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::mutant;
use quorate_member::host::confirmations::{Check, Standing};
use quorate_member::peers::Peers;
use quorate_member::primitive::{Action, Precondition, PrepareRefused};
use quorate_member::probe::{Presence, Probe, Reading};
use quorate_member::table::{AdapterConfigError, Table};
use quorate_platform::wait::Wait;
use serde::Deserialize;

use super::device::{Device, DeviceTable, Power};
use crate::action::{Execution, Order, fencing};
use crate::log::trust::Isolation;
use crate::observe::agent_state::AgentState;
use crate::remediations::site::AgentSite;

/// The time limit of one look at a fenced member's address. A host without power never answers.
const LOOK: Duration = Duration::from_millis(500);
/// How long a member's address may still accept connections after its device has reported off.
const FADE: Duration = Duration::from_secs(5);
pub(super) const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FenceTable {
    #[serde(default)]
    devices: BTreeMap<String, DeviceTable>,
}

/// The cluster's devices and probes, and the agent's view of its isolations.
#[derive(Debug, Clone)]
pub(super) struct Fence {
    cluster: ClusterId,
    pub(super) own: MemberId,
    pub(super) agent: AgentState,
    pub(super) devices: BTreeMap<MemberId, Device>,
    peers: Peers,
}

impl Fence {
    pub(super) fn new(site: &AgentSite<'_>, table: &Table) -> Result<Self, AdapterConfigError> {
        let peers = Peers::of(site, table);
        let probes = peers.all();
        let agent = site.guarded.agent.clone();
        let mut devices = BTreeMap::new();
        for (name, device) in table.clone().read::<FenceTable>()?.devices {
            let member = name.parse::<MemberId>().ok();
            let member =
                member.filter(|it| probes.iter().any(|(of, _)| of == it) || it == site.member);
            let unknown = "it is neither this agent's member nor a [[peer]]";
            let member = member.ok_or_else(|| table.refuse("devices", &name, unknown))?;
            if member != *site.member {
                agent.confirmations().register(Check::Device, &member, &device.setting());
            }
            devices.insert(member, Device::new(site, table, device)?);
        }
        let (cluster, own) = (site.cluster.clone(), site.member.clone());
        Ok(Self { cluster, own, agent, devices, peers })
    }

    pub(super) fn has_probe(&self, member: &MemberId) -> bool {
        self.probe(member).is_some()
    }

    /// Returns the probe of `member`, at the charter's address if another member has moved.
    fn probe(&self, member: &MemberId) -> Option<Probe> {
        self.peers.all().into_iter().find(|(of, _)| of == member).map(|(_, probe)| probe)
    }

    /// Checks that the device of another member, if there is one, is for that member's present host.
    pub(super) fn check_host(&self, member: &MemberId) -> Result<(), String> {
        let device = self.devices.get(member).filter(|_| *member != self.own);
        device.map_or(Ok(()), |device| {
            let table = format!("[adapter.fence.devices.{member}]");
            self.agent.check_device((&self.cluster, member), &table, device.host_key)
        })
    }

    /// Returns the device of another member's present host. An agent never powers off its own host.
    pub(super) fn device(&self, member: &MemberId) -> Result<&Device, String> {
        self.check_host(member).map_err(|why| {
            format!(
                "{why}; or power the host off and have two operators approve an isolate-member \
                 with --param attest=power-off"
            )
        })?;
        self.devices.get(member).filter(|_| *member != self.own).ok_or_else(|| {
            format!(
                "this agent has no fencing device for {member}; let that member's own agent \
                 execute an isolate-member, or power the host off and have two operators approve \
                 an isolate-member with --param attest=power-off"
            )
        })
    }

    /// Asks the device of `member`. If the member runs, the answer confirms or contradicts the device.
    pub(super) async fn status(&self, member: &MemberId) -> Result<Power, String> {
        // This comes first, because the "off" of a slow device may precede the host's boot.
        let has_answered = self.agent.answers(member);
        let power = self.device(member)?.status().await?;
        if has_answered {
            self.compare(member, power).await?;
        }
        Ok(power)
    }

    /// Like [`Self::status`], but an "off" from which the host could resume without a boot is an error.
    pub(super) async fn power(&self, member: &MemberId) -> Result<Power, String> {
        let (power, device) = (self.status(member).await?, self.device(member)?);
        if power == Power::Off && device.may_resume() {
            return Err(format!(
                "{} reports {member} as off, but says that of a suspended machine too, and this \
                 agent has not switched it off",
                device.name()
            ));
        }
        Ok(power)
    }

    /// Tests the device of a member that runs. This "on" is not kept: if the host and its device then
    /// lost power together, it would contradict the operators' true attestation.
    pub(super) async fn test(&self, member: &MemberId) -> Result<(), String> {
        let power = self.device(member)?.test().await?;
        self.compare(member, power).await
    }

    /// Confirms or contradicts a device that has reported `power` of a member that ran.
    async fn compare(&self, member: &MemberId, power: Power) -> Result<(), String> {
        let record = |standing| self.agent.confirmations().record(Check::Device, member, standing);
        if power == Power::Off {
            return self.is_gone(member).await.inspect_err(|_| record(Standing::Contradicted));
        }
        record(Standing::Confirmed);
        Ok(())
    }

    /// Checks that an "off" from the device of `member` counts.
    pub(super) fn check_confirmed(&self, member: &MemberId) -> Result<(), String> {
        if mutant::is("unconfirmed-device-fences") {
            return Ok(());
        }
        self.agent.confirmations().counts(Check::Device, member).map_err(|why| why.fact())
    }

    pub(super) fn isolation(&self, member: &MemberId) -> Option<Isolation> {
        self.agent.view().isolations().of(&self.cluster, member)
    }

    /// Returns whether an earlier decision has verifiably stopped `member` and closed its gate.
    pub(super) fn is_fenced(&self, member: &MemberId) -> bool {
        self.isolation(member).is_some_and(|isolation| isolation.is_fenced)
    }

    /// Returns the members whose gates `action` closes.
    pub(super) fn targets(&self, action: &Action) -> Result<Vec<MemberId>, PrepareRefused> {
        fencing::closed_by(action).map_err(|why| action.refuse_target(why))
    }

    /// Checks that the charter lets a decision keep the gates of `members` closed.
    pub(super) fn gates_hold(&self, members: &[MemberId]) -> Precondition {
        let view = self.agent.view();
        let check = || {
            let charter = view.history().ok_or("this agent has no verified log yet")?.charter();
            if let Some(other) =
                members.iter().find(|it| charter.member(&self.cluster, it).is_none())
            {
                return Err(format!("{other} is not a member of {}", self.cluster));
            }
            if !charter.fails_closed(&self.cluster) {
                return Err("the cluster's gates fail open; amend the charter".to_owned());
            }
            Ok("the cluster's gates fail closed".to_owned())
        };
        Precondition::of("gate-holds", check())
    }

    /// Returns whether `member` passes its probe.
    pub(super) async fn works(&self, member: &MemberId, deadline: Duration) -> bool {
        match self.probe(member) {
            Some(probe) => probe.read(deadline).await == Reading::Up,
            None => false,
        }
    }

    /// Returns whether `member` itself reports that it works.
    pub(super) async fn is_healthy(&self, member: &MemberId, deadline: Duration) -> Option<bool> {
        Some(self.probe(member)?.confirms_health(deadline).await)
    }

    async fn presence(&self, member: &MemberId) -> Presence {
        match self.probe(member) {
            Some(probe) => probe.presence(LOOK).await,
            None => Presence::Unknown,
        }
    }

    /// Returns whether one of `members` accepts connections, however slowly it answers them.
    pub(super) async fn any_accepts(&self, members: &[MemberId]) -> bool {
        for member in members.iter().filter(|it| !self.is_fenced(it)) {
            if self.presence(member).await == Presence::Somebody {
                return true;
            }
        }
        false
    }

    /// Checks that nothing accepts connections at a fenced member's address. This catches a device
    /// that switches the wrong outlet.
    pub(super) async fn is_gone(&self, member: &MemberId) -> Result<(), String> {
        let wait = Wait::at_most(FADE, POLL);
        while self.presence(member).await == Presence::Somebody {
            if !wait.again().await {
                return Err(format!(
                    "{member} still accepts connections; check that its fencing device controls \
                     the right host, and that its start command has the gate"
                ));
            }
        }
        Ok(())
    }

    /// Checks, without any effect, that this agent could fence `member` now.
    pub(super) async fn can_fence(&self, member: &MemberId) -> Result<String, String> {
        if self.is_fenced(member) {
            return Ok(format!("{member} is fenced already"));
        }
        let device = self.device(member)?;
        let power = self.power(member).await.map_err(|why| attest_instead(member, &why))?;
        self.check_confirmed(member).map_err(|why| attest_instead(member, &why))?;
        Ok(format!("{} reports {member} as {power}", device.name()))
    }

    /// Returns the longest time that the devices of `members` take to switch, one after the other.
    pub(super) fn device_time(&self, members: &[MemberId]) -> Duration {
        members.iter().filter_map(|it| self.device(it).ok()).map(|it| it.longest() + FADE).sum()
    }

    /// Powers off those of `members` that are not fenced yet. A refusal opens the gates again, so the
    /// error is one only before the first `off`: a device that reports on may still be switching.
    pub(super) async fn cut(&self, members: &[MemberId], order: &Order) -> Result<(), Execution> {
        for member in members {
            if self.agent.view().isolations().closed_by(&self.cluster, member).is_none() {
                return Err(Execution::refused(format!(
                    "the log does not close the gate of {member}"
                )));
            }
            self.can_fence(member).await.map_err(Execution::refused)?;
        }
        for member in members.iter().filter(|it| !self.is_fenced(it)) {
            let device = self.device(member).map_err(Execution::failed)?;
            if let Err(why) = device.switch(Power::Off, order).await {
                if mutant::is("sent-power-off-is-refused") {
                    return Err(Execution::refused(why));
                }
                return Err(Execution::failed(format!(
                    "{why}; {member} may still go off, and its gate stays closed; check the \
                     device, then propose this again"
                )));
            }
        }
        for member in members {
            if !self.is_fenced(member) && self.device(member).is_ok_and(Device::may_resume) {
                let why = format!("{member} went off by other means, and may only be suspended");
                return Err(Execution::failed(attest_instead(member, &why)));
            }
            self.is_gone(member).await.map_err(Execution::failed)?;
        }
        Ok(())
    }

    /// Measures that `member` is fenced, and returns how.
    pub(super) async fn confirm(&self, member: &MemberId) -> Result<String, String> {
        let how = if self.is_fenced(member) {
            format!("{member} was fenced earlier")
        } else {
            let device = self.device(member)?;
            if self.power(member).await? == Power::On {
                return Err(format!("{} reports {member} as on", device.name()));
            }
            self.check_confirmed(member)?;
            format!("{} reports {member} as off", device.name())
        };
        self.is_gone(member).await.map(|()| how)
    }
}

/// Adds the next step to the reason why the device of `member` cannot fence it.
pub(super) fn attest_instead(member: &MemberId, why: &str) -> String {
    format!(
        "{why}; check the device, or power {member} off and have two operators approve an \
         isolate-member with --param attest=power-off"
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_attest::key::NoteSigner;
    use quorate_world::{CLUSTER, World, agent_secret, note_signer};
    use tokio::sync::watch;

    use super::super::PowerProofs;
    use super::*;
    use crate::log::trust::{Anchor, Trust, View};

    /// Returns the log after n2 has got a new host, and the id of that host's key.
    fn replaced() -> (View, String) {
        let mut world = World::new();
        let mut charter = world.next_charter();
        let line = charter.agent.iter_mut().find(|it| it.member.as_str() == "n2").unwrap();
        line.key = NoteSigner::new(line.key.name().clone(), agent_secret("new")).vkey().clone();
        let id = line.key.id().to_string();
        world.enact(charter, &["ana", "ben"].map(|id| note_signer("operator", id)));
        // `World::trust` returns the type of another build of this crate.
        let mut trust = Trust::new(Anchor::of(&world.charter));
        for (index, leaf) in (0..).zip(&world.leaves) {
            trust.leaf(1, index, leaf, world.now).unwrap();
        }
        for source in 1..=3 {
            trust.head(source, &world.head(2, world.now), world.now).unwrap();
        }
        (trust.view(), id)
    }

    /// Returns the fence of n1, whose FAKE devices for n2 and n3 say off.
    fn fence(view: &View, n2: Option<&str>) -> Fence {
        let agent = AgentState::default();
        agent.attach(watch::channel(view.clone()).1, Path::new("unused"));
        let device = |key: Option<&str>| Device::fake(key.map(|it| it.parse().unwrap()));
        let devices = [("n2", device(n2)), ("n3", device(None))];
        let (cluster, own): (ClusterId, MemberId) =
            (CLUSTER.parse().unwrap(), "n1".parse().unwrap());
        Fence {
            peers: Peers::none(cluster.clone(), own.clone()),
            cluster,
            own,
            agent,
            devices: devices
                .map(|(name, device)| (name.parse::<MemberId>().unwrap(), device))
                .into(),
        }
    }

    #[tokio::test]
    async fn only_a_confirmed_device_fences_a_member_or_proves_that_it_is_off() {
        let (fence, folder) = (fence(&replaced().0, None), tempfile::tempdir().unwrap());
        let (checks, n3) = (fence.agent.confirmations(), "n3".parse().unwrap());
        checks.register(Check::Device, &n3, &[]);
        checks.open(folder.path(), Standing::Unconfirmed);
        for standing in [Standing::Unconfirmed, Standing::Confirmed, Standing::Contradicted] {
            checks.record(Check::Device, &n3, standing);
            let proof = PowerProofs(fence.clone()).read(&n3).await.map(|it| it.to_string());
            for result in [fence.can_fence(&n3).await, fence.confirm(&n3).await, proof] {
                assert_eq!(result.is_ok(), standing == Standing::Confirmed, "{result:?}");
            }
        }
    }

    #[tokio::test]
    async fn an_agent_that_has_restarted_since_a_proof_needs_an_answer() {
        let devices = PowerProofs(fence(&replaced().0, None));
        let n3: MemberId = "n3".parse().unwrap();
        let proof = (&n3, quorate_attest::id::Digest::of(b"the host of n3 is powered off\n"));
        let (none, hour) = (Duration::ZERO, Duration::from_hours(1));
        let mut silent = PowerProofs(fence(&replaced().0, None));
        silent.0.devices.insert(n3.clone(), Device::failing());
        tokio::time::sleep(Duration::from_millis(100)).await;
        silent.check_not_on(proof, none, hour).await.unwrap();
        let why = silent.check_not_on(proof, hour, hour).await.unwrap_err();
        assert!(why.contains("has restarted since"), "{why}");
        devices.check_not_on(proof, hour, hour).await.unwrap();
    }

    #[tokio::test]
    async fn a_device_counts_for_a_replaced_host_only_once_it_names_the_new_key() {
        let (view, new) = replaced();
        let [n2, n3] = ["n2", "n3"].map(|name| name.parse::<MemberId>().unwrap());
        let old = note_signer("agent", "n2").vkey().id().to_string();
        for key in [None, Some(old.as_str())] {
            let stale = fence(&view, key);
            let proof = PowerProofs(stale.clone()).read(&n2).await.map(|it| it.to_string());
            for refusal in [stale.can_fence(&n2).await, stale.confirm(&n2).await, proof] {
                let why = refusal.unwrap_err();
                assert!(why.contains(&format!("host_key = \"{new}\"")), "{why}");
            }
            stale.confirm(&n3).await.unwrap();
        }
        let bound = fence(&view, Some(&new));
        bound.confirm(&n2).await.unwrap();
        PowerProofs(bound).read(&n2).await.unwrap();
        let unverified = fence(&View::default(), Some(&new));
        PowerProofs(unverified).read(&n2).await.unwrap_err();
    }
}
