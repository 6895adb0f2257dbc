//! Hosts without a gate, and the attestation that stands in for one (rules version 4).

use crate::id::{MemberId, Word};
use crate::proposal::Param;
use crate::remediation::Kind;
use crate::words;

/// The key of the parameter that [`attestation`] writes.
pub const UNGATED_PARAM: &str = "ungated";

words! {
    /// The extent to which Quorate may act on one host.
    pub enum HostMode {
        /// The agent only reads, and the member starts without a gate.
        Watching => "watching",
        /// The host is being armed or disarmed, so nothing may rely on its gate.
        Arming => "arming",
        /// The member starts behind its gate, and the agent executes decisions.
        Armed => "armed",
    }
}

/// Returns the operators' word that `member` stays off until its host is armed or its data is wiped.
pub fn attestation(member: &MemberId) -> Param {
    let line = format!("{UNGATED_PARAM} {member} attest:off-until-armed");
    line.parse().expect("a member's name is a word")
}

/// Lists the members that only a gate would keep stopped after an action. A member with a signed stop
/// is left out, because only an armed host signs one.
pub fn kept_out(kind: Kind, target: &Word, params: &[Param]) -> Vec<MemberId> {
    let fences = matches!(kind, Kind::Failover | Kind::ActivateRegion | Kind::IsolateMember);
    let declares = matches!(kind, Kind::DeclareDead | Kind::RestoreBackup);
    let listed = params.iter().filter(|param| match param.key.as_str() {
        "dead" | "fenced" => {
            declares && !param.extra.as_ref().is_some_and(|how| how.as_str().starts_with("stop:"))
        }
        "lost" => fences,
        _ => false,
    });
    let target = target.as_str().strip_prefix("member:").filter(|_| fences);
    let names = listed.flat_map(|param| param.value.as_str().split(',')).chain(target);
    names.filter_map(|name| name.parse().ok()).collect()
}
