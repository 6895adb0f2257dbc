//! The check of an amendment that is found in a directory, and that no operator has named.

use quorate_attest::charter::{AgentLine, Charter, RETIRED_OFF, RuleLine};
use quorate_attest::id::ClusterId;

use crate::amendment;

/// The beginnings of the rules that record hosts, their addresses and their former keys.
const HOST_RULES: [&str; 6] =
    ["host-", "coordinator-", "member-", "probe-", "retired-", "rotated-"];

/// Returns whether `new` follows `old` with only other coordinators, and new agents for `members` of
/// `cluster`.
pub fn changes_only_hosts(
    old: &Charter,
    new: &Charter,
    cluster: &ClusterId,
    members: &[&String],
) -> bool {
    let Ok(next) = amendment::next(old) else { return false };
    let is_of_host =
        |line: &RuleLine| HOST_RULES.iter().any(|it| line.rule.as_str().starts_with(it));
    // That a former host is off is an attestation of its own.
    let may_come = |line: &RuleLine| is_of_host(line) && line.value.as_str() != RETIRED_OFF;
    let may_go = |line: &RuleLine| is_of_host(line) && !line.rule.as_str().starts_with("retired-");
    let is_replaced = |line: &AgentLine| {
        line.cluster == *cluster && members.iter().any(|it| it.as_str() == line.member.as_str())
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
        && new.rule.iter().all(|line| next.rule.contains(line) || may_come(line))
        && next.rule.iter().all(|line| new.rule.contains(line) || may_go(line))
}

#[cfg(test)]
mod tests {
    use quorate_attest::operator_statement::Scope;
    use quorate_world::{CLUSTER, World, note_signer};

    use super::*;

    fn add_rule(charter: &mut Charter, rule: &str, value: &str) {
        let (rule, value) = (rule.parse().unwrap(), value.parse().unwrap());
        charter.rule.push(RuleLine { scope: Scope::All, rule, value });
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
}
