//! Checks the fence devices of the other members' hosts.

use quorate_attest::id::MemberId;
use quorate_member::host::join::join_all;
use quorate_proto::pb::v1::HostCheck;

use super::Rehearsal;

const NAME: &str = "fence";
const REPAIR: &str = "repair the device or its options in [adapter.fence.devices]; until then, two \
                      operators must attest that this host is off";
const UNTIL_THEN: &str = "until the device counts, two operators must attest that this host is off";

impl Rehearsal<'_> {
    /// Asks the device of every other member, if this agent has any. An agent that `declares` needs one
    /// for each member. Nothing is switched.
    pub(super) async fn devices(&self, declares: bool) -> Vec<HostCheck> {
        let Some(devices) = self.adapters.power_proofs().filter(|it| it.members().next().is_some())
        else {
            return Vec::new();
        };
        let check = |member: MemberId| async move {
            if let Err(why) = devices.check_host(&member) {
                return Some(HostCheck::failed(NAME, why, UNTIL_THEN));
            }
            if devices.members().all(|it| *it != member) {
                let fact = format!("this agent has no fence device for {member}");
                let fix = format!("add [adapter.fence.devices.{member}], and restart the agent");
                return declares.then(|| HostCheck::warning(NAME, fact, fix));
            }
            Some(match devices.check(&member).await {
                Ok(fact) => HostCheck::passed(NAME, fact),
                Err(why) => {
                    HostCheck::failed(NAME, format!("the device of {member}: {why}"), REPAIR)
                }
            })
        };
        let members = self.charter.members(self.site.cluster).map(|line| line.member.clone());
        let others: Vec<MemberId> = members.filter(|it| it != self.site.member).collect();
        join_all(others.into_iter().map(check)).await.into_iter().flatten().collect()
    }
}
