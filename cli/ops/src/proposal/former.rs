//! Extends a proposal's attestation about a member to that member's former hosts.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{Declaration, How, STAYS_OFF};
use quorate_attest::proposal::{FORMER_PARAM, Param, Proposal};
use quorate_member::primitive::Action;
use quorate_node::action::plan_of;

use crate::failure::Failure;
use crate::proposal::Draft;

/// Lists what an approval of `proposal` attests to be off: members, each with its former hosts, and
/// the former hosts of the other members.
pub(crate) fn attested(proposal: &Proposal) -> Vec<String> {
    let members = Declaration::hows(proposal).filter(|(_, how)| matches!(how, How::Attest(_)));
    let members: Vec<String> = members.map(|(member, _)| member.to_string()).collect();
    let is_covered =
        |host: &str| members.iter().any(|it| host.split('/').next() == Some(it.as_str()));
    let hosts = proposal.attested_hosts().filter(|host| !is_covered(host)).map(str::to_owned);
    members.iter().cloned().chain(hosts).collect()
}

/// Lists the hosts that it attests to stay off until the survivor has started.
pub fn staying_off(proposal: &Proposal) -> Vec<String> {
    let stays = |param: &&Param| {
        param.extra.as_ref().and_then(|it| it.as_str().strip_prefix("attest:")) == Some(STAYS_OFF)
    };
    let params = ["dead", "fenced", FORMER_PARAM].into_iter().flat_map(|key| proposal.params(key));
    let hosts = Vec::from_iter(params.filter(stays).map(|param| param.value.as_str()));
    let is_covered = |host: &str| host.split_once('/').is_some_and(|(of, _)| hosts.contains(&of));
    hosts.iter().filter(|host| !is_covered(host)).map(|host| (*host).to_owned()).collect()
}

/// Returns `proposal` with the attestation that each host which it attests to be off also stays off.
pub(crate) fn with_hosts_staying_off(proposal: &Proposal, charter: &Charter) -> Proposal {
    let mut stronger = proposal.clone();
    for param in &mut stronger.param {
        let is_attested = param.extra.as_ref().is_some_and(|it| it.as_str().starts_with("attest:"));
        if is_attested && ["dead", "fenced", FORMER_PARAM].contains(&param.key.as_str()) {
            param.extra = format!("attest:{STAYS_OFF}").parse().ok();
        }
    }
    // The plan's digest covers the parameters.
    if let Some(cluster) = charter.cluster(&proposal.cluster) {
        stronger.plan = plan_of(&cluster.adapter, &Action::of(&stronger)).digest;
    }
    stronger
}

/// Names in `draft` the hosts that `refusal` misses, as far as it attests that their members are off.
/// Returns whether it added any.
pub(crate) fn attest_hosts(draft: &mut Draft, refusal: &Failure) -> bool {
    let of = |key| refusal.metadata.get(key).map_or("", String::as_str);
    if of("rule") != "former-hosts" {
        return false;
    }
    let attested = |host: &str| -> Option<Param> {
        let (member, _) = host.split_once('/')?;
        let mut ended =
            draft.params.iter().filter(|it| matches!(it.key.as_str(), "dead" | "fenced"));
        let how = ended.find(|it| it.value.as_str() == member)?.extra.as_ref()?.as_str();
        format!("{FORMER_PARAM} {host} {how}").parse().ok().filter(|_| how.starts_with("attest:"))
    };
    let added: Vec<Param> = of("hosts").split(',').filter_map(attested).collect();
    draft.params.extend_from_slice(&added);
    !added.is_empty()
}

#[cfg(test)]
mod tests {
    use quorate_attest::remediation::Kind;
    use quorate_world::World;

    use super::*;

    #[test]
    fn a_strengthened_text_equals_one_that_said_stays_off_from_the_start() {
        let mut world = World::new();
        let [weak, strong] = ["dead n2 attest:powered-off", "dead n2 attest:stays-off"]
            .map(|dead| world.proposal(Kind::DeclareDead, "cluster:demo", &["n1"], &[dead]));
        let made = with_hosts_staying_off(&weak, world.history.charter());
        assert_eq!(made, Proposal { nonce: weak.nonce, ..strong });
    }
}
