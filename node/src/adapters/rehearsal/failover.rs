//! Rehearses the failover of the current primary, with this agent as its executor.

use quorate_attest::id::MemberId;
use quorate_attest::reading::{ClusterReadings, Role};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_member::primitive::failover::{GATE_PARAM, TO_PARAM};
use quorate_proto::pb::v1::{HostCheck, HostCheckResult};

use super::{Rehearsal, checks};
use crate::action::Adapter;

const NAME: &str = "failover";
const NO_DEVICES: &str = "[adapter.fence] has no devices, so a lost primary is replaced only after \
                          two operators attest that its host is off";
const ADD_DEVICES: &str =
    "add [adapter.fence.devices] and restart the agent, or pass --ignore automation";
const REPAIR: &str = "let a standby catch up; `quorate status` shows each one's lag and problem";

impl Rehearsal<'_> {
    pub(super) async fn failover(&self) -> Vec<HostCheck> {
        let Ok(adapter) = self.adapters.named_by(self.system, Kind::Failover) else {
            return Vec::new();
        };
        let (agent, own) = (self.adapters.agent(), self.site.member);
        let unknown = |why: &str, fix| vec![HostCheck::unknown(NAME, why, fix)];
        if agent.view().history().is_none() {
            return unknown("only a running agent can rehearse a failover", "start the agent");
        }
        let known = self.adapters.carrier(Kind::Failover).map_or(&[][..], |it| it.parameters.known);
        let fences = known.iter().any(|it| it.kind == Kind::Failover && it.name == GATE_PARAM);
        let readings = agent.cluster_readings().await.ok();
        let primary = match readings.as_ref().map(ClusterReadings::writers).as_deref() {
            Some([one]) => Some((*one).clone()),
            Some(_) | None if fences => self.answering_primary(&*adapter).await,
            Some(_) | None => None,
        };
        let Some(primary) = primary.or_else(|| last_writer(readings.as_ref()?)) else {
            if !fences {
                let fact = "no reading names a writer, so no failover is rehearsed";
                return vec![HostCheck::passed(NAME, fact)];
            }
            let fix = "start the primary, or repair this agent's login to it";
            return unknown("no member is known to be the primary", fix);
        };
        if primary == *own {
            let fact = "its member is the primary, whose failover the other agents rehearse";
            return vec![HostCheck::passed(NAME, fact)];
        }
        let params = match fences {
            true => vec![format!("{GATE_PARAM} closed")],
            false => vec![format!("from {primary}"), format!("{TO_PARAM} {own}")],
        };
        let target = format!("member:{primary}");
        let (mut measured, loss) =
            self.preflight_with_loss((Kind::Failover, &target, &params)).await;
        // A deployment may do without devices: the operators' attestation is then the fence.
        let is_attested = fences && !self.has_devices();
        if is_attested && let Ok(preflight) = &mut measured {
            preflight.preconditions.retain(|it| !matches!(it.name.as_str(), "fence" | "device"));
        }
        let mut found = checks(NAME, &measured, HostCheckResult::Failed);
        found
            .extend(is_attested.then(|| HostCheck::warning("automation", NO_DEVICES, ADD_DEVICES)));
        found.extend((loss > 0).then(|| {
            let fact = format!(
                "a failover would lose {loss} that {primary} has acknowledged, so it would wait for \
                 operators to accept that"
            );
            HostCheck::warning(NAME, fact, REPAIR)
        }));
        found
    }

    fn has_devices(&self) -> bool {
        let devices = self.fence.and_then(|table| table.get("devices")?.as_table());
        devices.is_some_and(|it| !it.is_empty())
    }

    /// Asks the members themselves, for a system or a coordinator that has no readings.
    async fn answering_primary(&self, adapter: &dyn Adapter) -> Option<MemberId> {
        let target = format!("cluster:{}", self.site.cluster).parse().ok()?;
        let action = Action { kind: Kind::Failover, target, params: Vec::new() };
        let seen = adapter.probe(&action, self.site.probe.timeout).await;
        seen.signals.iter().find_map(|(name, status)| {
            let member = name.strip_prefix("status.")?.parse().ok();
            member.filter(|_| status.value().is_some_and(|it| it.starts_with("primary")))
        })
    }
}

/// Returns the member that was read as the writer last, which may be lost already.
fn last_writer(readings: &ClusterReadings) -> Option<MemberId> {
    let notes = readings.iter().filter_map(|(member, note)| Some((member, note?)));
    let writers = notes.filter(|(_, note)| note.reading.role == Some(Role::Writer));
    writers.max_by_key(|(_, note)| note.measured).map(|(member, _)| member.clone())
}
