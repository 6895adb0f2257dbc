//! The parameters with which a decision closes members' gates.

use quorate_attest::id::MemberId;
use quorate_attest::proposal::{TTL_PARAM, Target};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_member::primitive::failover::{GATE_PARAM, LOST_PARAM};

/// `param attest <how>`: two operators vouch that the member is powered off.
pub(crate) const ATTEST_PARAM: &str = "attest";

pub(crate) fn target_member(action: &Action) -> Option<MemberId> {
    match Target::of(&action.target) {
        Target::Member(member) => Some(member),
        Target::Key(_) | Target::Decision(_) | Target::Other => None,
    }
}

/// Returns the members whose gates `action` closes, or why it closes none.
pub(crate) fn closed_by(action: &Action) -> Result<Vec<MemberId>, &'static str> {
    if !matches!(action.kind, Kind::IsolateMember | Kind::Failover | Kind::ActivateRegion) {
        return Err("this kind fences no member");
    }
    if action.param(GATE_PARAM) != Some("closed") {
        return Err(
            "add --param gate=closed, which keeps the member stopped until an unisolate-member",
        );
    }
    if action.param(TTL_PARAM).is_some() {
        return Err("a closed gate never opens by itself; leave out ttl-ms");
    }
    if action.kind != Kind::ActivateRegion {
        return target_member(action).map(|one| vec![one]).ok_or("the target must be member:NAME");
    }
    let lists = action.params.iter().filter(|param| param.key.as_str() == LOST_PARAM);
    let names = lists.flat_map(|param| param.value.as_str().split(','));
    let members: Option<Vec<MemberId>> = names.map(|name| name.parse().ok()).collect();
    let members = members.filter(|members| !members.is_empty());
    members.ok_or("name the lost region's members, as in --param lost=n1,n2")
}

/// Returns whether `action` isolates a member on the operators' word alone.
pub(crate) fn is_attested(action: &Action) -> bool {
    action.kind == Kind::IsolateMember
        && action.param(ATTEST_PARAM).is_some()
        && closed_by(action).is_ok()
}
