//! The first charter of a deployment, with every setting explicit, and the recovery time it implies.

use quorate_attest::charter::{
    AgentLine, AgentMode, BAN_CAP_FAULTS, BudgetLimit, BudgetLine, Charter, ClassLine, ClassPolicy,
    ClusterLine, Gate, Limited, MemberLine, OperatorLine, QuorumKind, RuleLine, VERSION_RULE,
    Version,
};
use quorate_attest::id::{ClusterId, IdError, Origin};
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::Span;
use quorate_attest::number::Epoch;
use quorate_attest::operator_statement::Scope;
use quorate_attest::quorum::coordinator_threshold;
use quorate_attest::remediation::Class;
use quorate_systems as systems;
use serde::Serialize;

use super::Deployment;
use crate::amendment::fleet;

const MINUTE_MS: u64 = 60_000;
/// The default veto window of an irreversible action.
pub const VETO_MS: u64 = MINUTE_MS;
/// The default time for which an observation is valid.
pub(super) const FRESHNESS_MS: u64 = 15_000;

/// Returns the default f for n coordinators: ⌊(n-1)/3⌋, except that 5 use f = 0 to survive two
/// crashes.
pub fn faults_default(count: u16) -> u32 {
    match count {
        5 => 0,
        n => u32::from(n.saturating_sub(1)) / 3,
    }
}

/// The keys of a deployment, in the order of its coordinators, operators and members.
#[derive(Default)]
pub(crate) struct Keys {
    pub(super) coordinators: Vec<VerifierKey>,
    pub(super) operators: Vec<VerifierKey>,
    pub(super) agents: Vec<VerifierKey>,
}

/// Builds the unsigned charter of epoch 1.
pub(crate) fn first(
    deployment: &Deployment,
    origin: Origin,
    keys: &Keys,
) -> Result<Charter, IdError> {
    let (cluster, members) = (&deployment.cluster, deployment.members.iter());
    let count = u32::try_from(deployment.coordinators.len()).unwrap_or_default();
    let operator = |key: &VerifierKey| OperatorLine { domain: None, key: key.clone() };
    let mut charter = Charter {
        origin,
        epoch: Epoch::MIN,
        previous: None,
        faults: deployment.faults,
        threshold: coordinator_threshold(count, deployment.faults.min(u32::MAX / 2)),
        skew: Span::from_millis(2_000),
        max_age: Span::from_millis(MINUTE_MS),
        coordinator: keys.coordinators.clone(),
        log: Vec::new(),
        operator: keys.operators.iter().map(operator).collect(),
        cluster: vec![ClusterLine {
            name: cluster.clone(),
            adapter: deployment.adapter.clone(),
            gate: Gate::Closed,
        }],
        member: Vec::from_iter(members.clone().map(|member| MemberLine {
            cluster: cluster.clone(),
            member: member.name.clone(),
            domain: None,
        })),
        agent: Vec::from_iter(members.zip(&keys.agents).map(|(member, key)| AgentLine {
            cluster: cluster.clone(),
            member: member.name.clone(),
            mode: AgentMode::Observer,
            key: key.clone(),
        })),
        class: classes(),
        budget: Vec::new(),
        rule: Vec::new(),
        playbook: deployment.playbooks.iter().map(|pinned| pinned.playbook.pinned_by()).collect(),
    };
    add_defaults(&mut charter)?;
    charter.set_independent(systems::is_independent);
    for (id, member) in &deployment.shared_hosts {
        charter.set_host(*id, cluster, member);
    }
    for member in &deployment.enforcers {
        charter.set_enforcer(cluster, member)?;
    }
    if deployment.is_watched {
        charter.set_watched(cluster, true);
    }
    fit_to_cluster(&mut charter, deployment)?;
    Ok(charter)
}

fn classes() -> Vec<ClassLine> {
    let class = |class, numerator, denominator, operators, veto_ms, start_ms| {
        let (veto, start) = (Span::from_millis(veto_ms), Span::from_millis(start_ms));
        let policy = ClassPolicy { numerator, denominator, min: 2, operators, veto, start };
        ClassLine { scope: Scope::All, class, policy }
    };
    // A decision whose executor is lost cannot be abandoned before its start window has ended.
    vec![
        class(Class::Charter, 1, 2, 2, 0, 0),
        class(Class::Cluster, 2, 3, 0, 0, MINUTE_MS),
        class(Class::Irreversible, 1, 2, 2, VETO_MS, 10 * MINUTE_MS),
        class(Class::Local, 1, 3, 0, 0, MINUTE_MS),
    ]
}

/// Adds the budgets and rules that do not depend on the guarded system.
fn add_defaults(charter: &mut Charter) -> Result<(), IdError> {
    for (limited, limit) in [
        (Limited::Class(Class::Local), limit(3, MINUTE_MS, MINUTE_MS / 2)),
        (Limited::Class(Class::Cluster), limit(2, 10 * MINUTE_MS, 5 * MINUTE_MS)),
        (Limited::Class(Class::Irreversible), limit(1, 1_440 * MINUTE_MS, 60 * MINUTE_MS)),
        (Limited::Target, limit(2, 60 * MINUTE_MS, 10 * MINUTE_MS)),
        (Limited::Global, limit(fleet::BURST, fleet::PERIOD_MS, 0)),
    ] {
        set_budget(charter, &Scope::All, limited, limit);
    }
    add_rule(charter, &Scope::All, "freshness", FRESHNESS_MS)?;
    add_rule(charter, &Scope::All, "grace", MINUTE_MS)?;
    add_rule(charter, &Scope::All, "retry-cap", format!("3/5/{}", 60 * MINUTE_MS))?;
    add_rule(charter, &Scope::All, "storm", format!("50/{MINUTE_MS}"))?;
    add_rule(charter, &Scope::All, VERSION_RULE, Version::LATEST)
}

/// Adds the settings that follow from the cluster's quorum, and from its kind.
fn fit_to_cluster(charter: &mut Charter, deployment: &Deployment) -> Result<(), IdError> {
    let cluster = &deployment.cluster;
    let own = &Scope::Cluster(cluster.clone());
    let is_bft = charter.quorum_kind(cluster) == QuorumKind::Bft;
    add_rule(charter, &Scope::All, "ban-cap", if is_bft { BAN_CAP_FAULTS } else { "1" })?;
    if deployment.guards_nothing() {
        // People vote for each run, so no automation needs restraining, and a repeated action is no retry.
        // A guarded cluster that joins later has the usual budgets, and brings the global one back.
        add_rule(charter, own, "retry-cap", "1000/1000/1000")?;
        set_budget(charter, &Scope::All, Limited::Global, fleet::FOR_RUNS);
        set_budget(charter, own, Limited::Class(Class::Cluster), fleet::FOR_RUNS);
        set_budget(charter, own, Limited::Target, fleet::FOR_RUNS);
    } else if !is_bft {
        // A BFT cluster's quorum floor asks for more, and a majority of heads would refuse what the
        // voting power allows.
        let majority = charter.quorum_members(cluster).count() / 2 + 1;
        add_rule(charter, &Scope::All, "min-healthy", majority)?;
    }
    let profile = systems::profile(deployment.adapter.as_str());
    if profile.and_then(|it| it.template.as_ref()).is_some_and(|template| template.fails_over) {
        // The fence, not a long silence, excludes a second primary, and a failed restart must not hold
        // back the failover from the same member.
        add_rule(charter, own, "grace", 5_000)?;
        set_budget(charter, own, Limited::Target, limit(4, 30 * MINUTE_MS, 0));
    }
    Ok(())
}

fn limit(burst: u32, period_ms: u64, cooldown_ms: u64) -> BudgetLimit {
    let (period, cooldown) = (Span::from_millis(period_ms), Span::from_millis(cooldown_ms));
    BudgetLimit { burst, period, cooldown }
}

fn set_budget(charter: &mut Charter, scope: &Scope, limited: Limited, limit: BudgetLimit) {
    charter.budget.retain(|line| line.scope != *scope || line.limited != limited);
    charter.budget.push(BudgetLine { scope: scope.clone(), limited, limit });
    charter.budget.sort_by_cached_key(ToString::to_string);
}

fn add_rule(
    charter: &mut Charter,
    scope: &Scope,
    rule: &str,
    value: impl ToString,
) -> Result<(), IdError> {
    let (rule, value) = (rule.parse()?, value.to_string().parse()?);
    charter.rule.push(RuleLine { scope: scope.clone(), rule, value });
    charter.rule.sort_by_cached_key(ToString::to_string);
    Ok(())
}

/// The waits between the loss of a quorum and the survivor's start, in milliseconds. The time that
/// people take and the copy of the survivor's data come on top.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryTime {
    /// The whole wait when operators attest the loss.
    pub attested_wait_ms: u64,
    /// Its first part: the grace period and the veto window, which run concurrently.
    pub decision_wait_ms: u64,
    /// Its second part: until no lost member's gate can open on what it knew.
    pub start_wait_ms: u64,
}

impl RecoveryTime {
    /// Computes the waits of `cluster`.
    pub fn of(charter: &Charter, cluster: &ClusterId) -> Self {
        let attested_wait_ms = charter.recovery_wait(cluster).get();
        let start_wait_ms = charter.outdated(cluster).get() + 2 * charter.skew.get();
        let decision_wait_ms = attested_wait_ms.saturating_sub(start_wait_ms);
        Self { attested_wait_ms, decision_wait_ms, start_wait_ms }
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::key::{NoteSigner, SecretKey};
    use quorate_attest::leaf::Leaf;
    use quorate_attest::text::Statement as _;

    use super::*;
    use crate::amendment;
    use crate::deployment::{Member, addresses};

    /// Builds the first charter of the members n1 to n7, s1 and s2, of which the last two are enforcers.
    fn with_sentries(adapter: &str) -> Charter {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let example = signed.statement;
        let names = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "s1", "s2"];
        let member = |name: &str| Member::plain(name.parse().unwrap());
        let key = |(seed, name): (u8, &str)| {
            let name = format!("{}/agent/{name}", example.origin.network).parse().unwrap();
            NoteSigner::new(name, SecretKey::from_seed([seed; 32].into())).vkey().clone()
        };
        let keys = Keys {
            coordinators: example.coordinator.clone(),
            operators: example.operator.iter().map(|line| line.key.clone()).collect(),
            agents: (1..).zip(names).map(key).collect(),
        };
        let (network, members) = (example.origin.network.clone(), names.map(member).to_vec());
        let deployment = Deployment {
            coordinators: addresses(&["host".to_owned()], 4, 7700).unwrap(),
            faults: 1,
            enforcers: ["s1", "s2"].map(|name| name.parse().unwrap()).to_vec(),
            ..Deployment::new(network, "chain".parse().unwrap(), adapter.parse().unwrap(), members)
        };
        let charter = first(&deployment, example.origin.clone(), &keys).unwrap();
        amendment::finish(&charter).unwrap()
    }

    #[test]
    fn the_first_charter_fits_its_defaults_to_the_members_that_form_the_quorum() {
        let charter = with_sentries("exec");
        let (cluster, text) = (charter.cluster[0].name.clone(), charter.text());
        let lines =
            ["rule * ban-cap 1\n", "rule * min-healthy 4\n", "rule chain role-s2 enforcer\n"];
        for line in lines {
            assert!(text.contains(line), "{text}");
        }
        assert_eq!(
            (charter.observers(&cluster).count(), charter.enforcers(&cluster).len()),
            (7, 2)
        );

        let charter = with_sentries("neo");
        assert_eq!(charter.rule(&cluster, "ban-cap").unwrap().as_str(), "f");
        assert_eq!(charter.rule(&cluster, "min-healthy"), None);
        assert_eq!(quorate_core::check_numbers(&charter), Ok(()));
    }

    #[test]
    fn a_guarded_cluster_ends_the_global_budget_for_runs() {
        let mut charter = with_sentries(quorate_attest::run::ADAPTER);
        let guarded = with_sentries("exec").cluster[0].clone();
        let global_burst = |charter: &mut Charter| {
            amendment::scale_global_budget(charter, 1);
            charter.budget.iter().find(|line| line.limited == Limited::Global).unwrap().limit.burst
        };
        assert_eq!(global_burst(&mut charter), fleet::FOR_RUNS.burst);
        charter.cluster.push(ClusterLine { name: "kv".parse().unwrap(), ..guarded });
        assert_eq!(global_burst(&mut charter), fleet::BURST);
    }

    #[test]
    fn an_amendment_makes_an_enforcer_only_of_a_member_whose_agent_is_mute() {
        let mut charter = with_sentries("exec");
        let cluster = charter.cluster[0].name.clone();
        let refused = amendment::set(&mut charter, &["chain/member.n7.role=enforcer"]).unwrap_err();
        assert!(refused.message.contains("chain/member.n7.agent=mute"), "{}", refused.message);
        let both = ["chain/member.n7.role=enforcer", "chain/member.n7.agent=mute", "ban-cap=f"];
        amendment::set(&mut charter, &both).unwrap();
        assert_eq!(charter.enforcers(&cluster).len(), 3);

        amendment::set(&mut charter, &["chain/member.s1.agent=observer"]).unwrap();
        let risks = amendment::risks(&charter, &[]);
        assert!(risks.iter().any(|it| it.message.contains("s1 counts towards")), "{risks:?}");
        amendment::set(&mut charter, &["chain/member.s1.role=unset"]).unwrap();
        assert!(!charter.text().contains("role-s1"));
    }
}
