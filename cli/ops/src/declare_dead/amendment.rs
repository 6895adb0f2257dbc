//! The check of an amendment that is found in a directory, and that no operator has named.

use quorate_attest::charter::{AgentLine, Charter, RuleLine};
use quorate_attest::id::ClusterId;
use quorate_attest::operator_statement::Scope;

use crate::amendment;
use crate::join::pinned::{daemon_key, pinned_key};

/// Returns whether `new` follows `old` with only other coordinators, and new hosts for `members` of
/// `cluster`. The lines about every other member and coordinator must stay as they are.
pub(crate) fn changes_only_hosts(
    old: &Charter,
    new: &Charter,
    cluster: &ClusterId,
    members: &[&String],
) -> bool {
    let Ok(next) = amendment::next(old) else { return false };
    let is_dead = |member: &str| members.iter().any(|it| it.as_str() == member);
    let is_replaced = |line: &AgentLine| line.cluster == *cluster && is_dead(line.member.as_str());
    let is_kept = |id: &str| {
        [old, new].iter().all(|charter| charter.node_ids().any(|it| it.to_string() == id))
    };
    let owns_dead = |party: &str| {
        let mut dead = old.members(cluster).filter(|line| is_dead(line.member.as_str()));
        dead.any(|line| line.domain.as_ref().is_some_and(|owner| owner.as_str() == party))
    };
    let may_change = |line: &RuleLine, comes: bool| {
        if let Some(id) = pinned_key(line) {
            let is_listed = [old, new].map(|charter| daemon_key(charter, id).is_some());
            return if comes { is_listed == [false, true] } else { !is_listed[1] };
        }
        let is_own = matches!(&line.scope, Scope::Cluster(of) if of == cluster);
        let names_dead = |member: &str| is_own && is_dead(member);
        let is_unlisted =
            |member: &str| old.member.iter().all(|listed| listed.member.as_str() != member);
        match line.rule.as_str().split_once('-') {
            Some(("member" | "probe", of)) => names_dead(of) || (!comes && is_unlisted(of)),
            Some(("coordinator", id)) => !is_kept(id),
            Some(("party", id)) => !is_kept(id) && (!comes || owns_dead(line.value.as_str())),
            Some(("host", id)) => names_dead(line.value.as_str()) || (!comes && !is_kept(id)),
            // The line's other value, that a former host is off, is an attestation of its own.
            Some(("retired", _)) => comes && names_dead(line.value.as_str()),
            Some(("rotated", key)) => {
                !comes
                    && old.agent.iter().any(|it| is_replaced(it) && it.key.id().to_string() == key)
            }
            Some(_) | None => false,
        }
    };
    let keeps = |from: &Charter, to: &Charter| {
        from.agent.iter().all(|line| to.agent.contains(line) || is_replaced(line))
    };
    let expected = Charter {
        faults: old.faults.min(new.coordinators().saturating_sub(1) / 3),
        threshold: new.threshold,
        coordinator: new.coordinator.clone(),
        agent: new.agent.clone(),
        rule: new.rule.clone(),
        ..next.clone()
    };
    *new == expected
        && keeps(old, new)
        && keeps(new, old)
        && new.rule.iter().all(|line| next.rule.contains(line) || may_change(line, true))
        && next.rule.iter().all(|line| new.rule.contains(line) || may_change(line, false))
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::RETIRED_OFF;
    use quorate_world::{CLUSTER, World, note_signer};

    use super::*;

    fn add_rule(charter: &mut Charter, rule: &str, value: &str) {
        let (rule, value) = (rule.parse().unwrap(), value.parse().unwrap());
        charter.rule.push(RuleLine {
            scope: Scope::Cluster(CLUSTER.parse().unwrap()),
            rule,
            value,
        });
    }

    fn replace_agent(charter: &mut Charter, member: &str) {
        let line = charter.agent.iter_mut().find(|it| it.member.as_str() == member).unwrap();
        line.key = note_signer("agent", "new").vkey().clone();
    }

    #[test]
    fn only_the_hosts_of_dead_members_may_change() {
        let (world, cluster) = (World::new(), CLUSTER.parse::<ClusterId>().unwrap());
        let (old, dead) = (world.history.charter(), "n2".to_owned());
        let passes = |change: fn(&mut Charter)| {
            let mut new = amendment::next(old).unwrap();
            replace_agent(&mut new, "n2");
            add_rule(&mut new, "member-n2", "a:1,a:2");
            change(&mut new);
            changes_only_hosts(old, &new, &cluster, &[&dead])
        };
        assert!(passes(|_| ()));
        assert!(!passes(|new| replace_agent(new, "n1")));
        assert!(!passes(|new| new.operator.truncate(1)));
        assert!(!passes(|new| new.previous = None));
        assert!(!passes(|new| add_rule(new, "grace", "1")));
        assert!(!passes(|new| add_rule(new, "retired-00000000", RETIRED_OFF)));
    }

    #[test]
    fn no_line_about_a_living_member_or_a_kept_coordinator_comes_or_goes() {
        let (world, cluster) = (World::new(), CLUSTER.parse::<ClusterId>().unwrap());
        let (plain, dead) = (world.history.charter(), "n2".to_owned());
        let rotated = |member: &str| {
            let line = plain.agent.iter().find(|it| it.member.as_str() == member).unwrap();
            format!("rotated-{}", line.key.id())
        };
        for (rule, value, may_come, may_go) in [
            ("member-n2", "a:1,a:2", true, true),
            ("probe-n2", "tcp://a:1", true, true),
            ("host-1", "n2", true, true),
            ("retired-00000000", "n2", true, false),
            (&*rotated("n2"), "00000000", false, true),
            ("member-n1", "a:1,a:2", false, false),
            ("probe-n1", "tcp://a:1", false, false),
            ("host-1", "n1", false, false),
            ("retired-00000000", "n1", false, false),
            (&*rotated("n1"), "00000000", false, false),
            ("coordinator-1", "a:1,a:2", false, false),
            ("coordinator-9", "a:1,a:2", true, true),
        ] {
            let mut with = plain.clone();
            add_rule(&mut with, rule, value);
            let passes = |old: &Charter, rules_of: &Charter| {
                let new = Charter { rule: rules_of.rule.clone(), ..amendment::next(old).unwrap() };
                changes_only_hosts(old, &new, &cluster, &[&dead])
            };
            let found = (passes(plain, &with), passes(&with, plain));
            assert_eq!(found, (may_come, may_go), "{rule} {value}");
        }
    }
}
