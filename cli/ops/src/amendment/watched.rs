//! Warns the signers of an amendment that ends the reminders of a host without a gate.
//!
//! Only the operators' word keeps such a host's member stopped (*dead-stays-dead*). A charter does not
//! say who is dead, so the warning covers every host of a watched cluster.

use std::collections::BTreeSet;

use quorate_attest::charter::{Charter, MemberLine, RETIRED_OFF};
use quorate_attest::id::ClusterId;
use quorate_attest::key::KeyId;

/// Lists the replaced hosts that may have no gate, each with its cluster, its key and its member.
pub(crate) fn ungated_former_hosts(
    charter: &Charter,
) -> impl Iterator<Item = (&ClusterId, KeyId, &str)> {
    let all = charter.retired_keys();
    all.filter(|(cluster, _, value)| charter.is_watched(cluster) && *value != RETIRED_OFF)
}

pub(super) fn warnings(old: &Charter, new: &Charter) -> Vec<String> {
    let is_named = |key: KeyId| ungated_former_hosts(new).any(|(_, named, _)| named == key);
    let loses_host = |MemberLine { cluster, member, .. }: &&MemberLine| {
        let [before, after] =
            [old, new].map(|charter| charter.agents(cluster).find(|line| line.member == *member));
        match before {
            Some(before) => {
                !after.is_some_and(|after| new.is_host_key(after, &before.key))
                    && !is_named(before.key.id())
            }
            // Without an agent, only the member's name in a watched cluster stands for its host.
            None => {
                after.is_some() || new.member(cluster, member).is_none() || !new.is_watched(cluster)
            }
        }
    };
    let present = old.member.iter().filter(|line| old.is_watched(&line.cluster)).filter(loses_host);
    let mut hosts = BTreeSet::from_iter(present.map(|line| (&line.cluster, line.member.as_str())));
    let former = ungated_former_hosts(old).filter(|(_, key, _)| !is_named(*key));
    hosts.extend(former.map(|(cluster, _, member)| (cluster, member)));
    let warning = |(cluster, member): (&ClusterId, &str)| {
        format!(
            "Quorate stops tracking a host of {cluster}/{member} that may have no gate, so do not \
             count on further reminders. If {member} was declared dead, isolated or moved, it could \
             start there again, and two clusters could take writes; in that case, sign only once \
             you have wiped that host's data and disabled its service"
        )
    };
    hosts.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::AgentLine;
    use quorate_world::{CLUSTER, World, note_signer};

    use super::*;

    fn apply(charter: &mut Charter, step: &str, agent: &AgentLine) {
        let key = note_signer("agent", "new").vkey().clone();
        match step {
            "revoke" => charter.agent.retain(|line| line != agent),
            "add" => charter.agent.push(AgentLine { key, ..agent.clone() }),
            "remove" => charter.member.retain(|line| line.member != agent.member),
            "retire" => charter.retire_agent(agent),
            "attest" | "unset" => {
                let name = format!("retired-{}", agent.key.id());
                charter.rule.retain(|line| step != "unset" || line.rule.as_str() != name);
                let lines = charter.rule.iter_mut().filter(|line| line.rule.as_str() == name);
                lines.for_each(|line| line.value = RETIRED_OFF.parse().unwrap());
            }
            "arm" | "watch" => charter.set_watched(&agent.cluster, step == "watch"),
            unknown => panic!("{unknown}"),
        }
    }

    #[test]
    fn each_amendment_that_loses_track_of_an_ungated_host_warns() {
        let world = World::new();
        let replaced = "watch revoke add retire";
        for (before, change, warns) in [
            ("watch", "revoke", true),
            ("watch", "revoke add", true),
            ("watch", "revoke remove", true),
            ("watch revoke", "add", true),
            ("watch revoke", "remove", true),
            ("watch revoke", "arm", true),
            (replaced, "attest", true),
            (replaced, "unset", true),
            (replaced, "arm", true),
            (replaced, "watch", false),
            ("watch revoke", "watch", false),
            ("watch", "revoke add retire", false),
            ("watch", "revoke remove retire", false),
            ("watch", "arm", false),
            ("arm", "revoke remove", false),
        ] {
            let mut old = world.history.charter().clone();
            let agent = old.agent.iter().find(|it| it.member.as_str() == "n2").unwrap().clone();
            before.split(' ').for_each(|step| apply(&mut old, step, &agent));
            let mut new = old.clone();
            change.split(' ').for_each(|step| apply(&mut new, step, &agent));
            let mut all = crate::amendment::Review::of(&old, &new, &[]).warnings;
            all.retain(|warning| warning.contains(&format!("a host of {CLUSTER}/n2")));
            assert_eq!(all.len(), usize::from(warns), "{before}, then {change}");
        }
    }
}
