//! The first charter of a deployment, with every setting explicit, and the recovery time it implies.

use quorate_attest::charter::{
    AgentLine, AgentMode, BAN_CAP_FAULTS, BudgetLimit, BudgetLine, Charter, ClassLine, ClassPolicy,
    ClusterLine, ENFORCER_ROLE, Gate, Limited, MemberLine, OperatorLine, QuorumKind, RuleLine,
    VERSION_RULE, Version,
};
use quorate_attest::id::{ClusterId, IdError, MemberId, Origin};
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::Span;
use quorate_attest::number::Epoch;
use quorate_attest::operator_statement::Scope;
use quorate_attest::remediation::Class;
use quorate_systems as systems;
use serde::Serialize;

use super::{Deployment, Patience};
use crate::amendment::fleet;

/// The entry of [`Policy::rules`] that [`Policy::watch_only`] adds.
const WATCH_ONLY: &str = "watch-only";

/// One budget: a burst, one more unit every `period_ms`, and a cooldown after each action.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// The most units available at once.
    pub burst: u32,
    /// The time to regain one unit, in milliseconds.
    pub period_ms: u64,
    /// The cooldown after an action completes, in milliseconds.
    pub cooldown_ms: u64,
}

/// The numeric settings of a charter.
#[derive(Debug, Clone)]
pub struct Policy {
    /// The largest skew between two correct clocks, in milliseconds.
    pub skew_ms: u64,
    /// The oldest log head on which a member may start, in milliseconds.
    pub max_age_ms: u64,
    /// How long after its not-before an irreversible decision may be started, in milliseconds. Other
    /// decisions have at most a minute.
    pub start_window_ms: u64,
    /// The veto window of an irreversible action, in milliseconds.
    pub veto_ms: u64,
    /// The budget for a cluster's local actions.
    pub local: Budget,
    /// The budget for actions on a whole cluster.
    pub cluster: Budget,
    /// The budget for a cluster's irreversible actions.
    pub irreversible: Budget,
    /// The budget for actions on one target.
    pub target: Budget,
    /// The budget for all actions.
    pub global: Budget,
    /// Named rules and their values, and the members of [`Policy::add_enforcer`].
    pub rules: Vec<(&'static str, String)>,
}

impl Policy {
    /// Returns the settings that `init` writes for a cluster of `members`.
    pub fn real(members: usize) -> Policy {
        const MINUTE: u64 = 60_000;
        let budget = |burst, period_ms, cooldown_ms| Budget { burst, period_ms, cooldown_ms };
        Policy {
            skew_ms: 2_000,
            max_age_ms: MINUTE,
            start_window_ms: 10 * MINUTE,
            veto_ms: MINUTE,
            local: budget(3, MINUTE, MINUTE / 2),
            cluster: budget(2, 10 * MINUTE, 5 * MINUTE),
            irreversible: budget(1, 1_440 * MINUTE, 60 * MINUTE),
            target: budget(2, 60 * MINUTE, 10 * MINUTE),
            global: budget(fleet::BURST, fleet::PERIOD_MS, 0),
            rules: vec![
                ("ban-cap", "1".to_owned()),
                ("freshness", Patience::REAL.freshness_ms.to_string()),
                ("grace", MINUTE.to_string()),
                ("min-healthy", (members / 2 + 1).to_string()),
                ("retry-cap", format!("3/5/{}", 60 * MINUTE)),
                ("storm", format!("50/{MINUTE}")),
                (VERSION_RULE, Version::LATEST.to_string()),
            ],
        }
    }

    /// Makes the deployment's cluster a watched one.
    pub fn watch_only(&mut self) {
        self.rules.push((WATCH_ONLY, String::new()));
    }

    /// Makes one of the deployment's members an enforcer, which applies bans and does not vote.
    pub fn add_enforcer(&mut self, member: &MemberId) {
        self.rules.push((ENFORCER_ROLE, member.to_string()));
    }
}

/// k = ⌊(n+f)/2⌋ + 1.
pub fn coordinator_threshold(count: usize, faults: u32) -> u32 {
    let n = u32::try_from(count).unwrap_or(u32::MAX);
    n.saturating_add(faults) / 2 + 1
}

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
    let (class, budget, rule, skew) = numbers(&deployment.policy)?;
    let members = deployment.members.iter();
    let mut charter = Charter {
        origin,
        epoch: Epoch::MIN,
        previous: None,
        faults: deployment.faults,
        threshold: coordinator_threshold(deployment.coordinators.len(), deployment.faults),
        skew,
        max_age: span(deployment.policy.max_age_ms),
        coordinator: keys.coordinators.clone(),
        log: Vec::new(),
        operator: keys
            .operators
            .iter()
            .map(|key| OperatorLine { domain: None, key: key.clone() })
            .collect(),
        cluster: vec![ClusterLine {
            name: deployment.cluster.clone(),
            adapter: deployment.adapter.clone(),
            gate: Gate::Closed,
        }],
        member: members
            .clone()
            .map(|member| MemberLine {
                cluster: deployment.cluster.clone(),
                member: member.name.clone(),
                domain: member.domain.clone(),
            })
            .collect(),
        agent: members
            .zip(&keys.agents)
            .map(|(member, key)| AgentLine {
                cluster: deployment.cluster.clone(),
                member: member.name.clone(),
                mode: AgentMode::Observer,
                key: key.clone(),
            })
            .collect(),
        class,
        budget,
        rule,
        playbook: deployment.playbooks.iter().map(|pinned| pinned.playbook.pinned_by()).collect(),
    };
    charter.set_independent(systems::is_independent);
    let template =
        systems::profile(deployment.adapter.as_str()).and_then(|it| it.template.as_ref());
    if template.is_some_and(|template| template.fails_over) {
        allow_prompt_failover(&mut charter, &deployment.cluster)?;
    }
    for (id, member) in &deployment.shared_hosts {
        charter.set_host(*id, &deployment.cluster, member);
    }
    for (_, member) in deployment.policy.rules.iter().filter(|(rule, _)| *rule == ENFORCER_ROLE) {
        charter.set_enforcer(&deployment.cluster, &member.parse()?)?;
    }
    if deployment.policy.rules.iter().any(|(rule, _)| *rule == WATCH_ONLY) {
        charter.set_watched(&deployment.cluster, true);
    }
    fit_defaults(&mut charter, &deployment.cluster)?;
    if deployment.guards_nothing() {
        allow_frequent_runs(&mut charter, &deployment.cluster)?;
    }
    Ok(charter)
}

/// Adds the settings of hosts that only run actions. People vote for each run, so no automation needs
/// restraining, and a repeated action is no retry. A guarded cluster that joins later has the usual
/// budgets, and brings the global one back.
fn allow_frequent_runs(charter: &mut Charter, cluster: &ClusterId) -> Result<(), IdError> {
    let scope = Scope::Cluster(cluster.clone());
    let (rule, value) = ("retry-cap".parse()?, "1000/1000/1000".parse()?);
    charter.rule.retain(|line| line.rule.as_str() != "min-healthy");
    charter.rule.push(RuleLine { scope: scope.clone(), rule, value });
    charter.rule.sort_by_cached_key(ToString::to_string);
    let limit = fleet::FOR_RUNS;
    charter.budget.retain(|line| line.limited != Limited::Global);
    charter.budget.extend([
        BudgetLine { scope: Scope::All, limited: Limited::Global, limit },
        BudgetLine { scope: scope.clone(), limited: Limited::Class(Class::Cluster), limit },
        BudgetLine { scope, limited: Limited::Target, limit },
    ]);
    charter.budget.sort_by_cached_key(ToString::to_string);
    Ok(())
}

/// Adapts `min-healthy` and `ban-cap` to the cluster's quorum, where they have their default values.
///
/// A BFT cluster gets no `min-healthy`: its quorum floor asks for more, and a majority of heads would
/// refuse what the voting power allows.
fn fit_defaults(charter: &mut Charter, cluster: &ClusterId) -> Result<(), IdError> {
    let majority = |members: usize| (members / 2 + 1).to_string();
    let of_all = majority(charter.members(cluster).count());
    let of_quorum = majority(charter.quorum_members(cluster).count());
    let is_bft = charter.quorum_kind(cluster) == QuorumKind::Bft;
    let says = |line: &RuleLine, rule: &str, value: &str| {
        line.rule.as_str() == rule && line.value.as_str() == value
    };
    charter.rule.retain(|line| !(is_bft && says(line, "min-healthy", &of_all)));
    for line in &mut charter.rule {
        if says(line, "min-healthy", &of_all) {
            line.value = of_quorum.parse()?;
        } else if is_bft && says(line, "ban-cap", "1") {
            line.value = BAN_CAP_FAULTS.parse()?;
        }
    }
    Ok(())
}

/// Adds the settings of a cluster that fails over. The fence, not a long silence, excludes a second
/// primary, and a failed restart must not hold back the failover from the same member.
fn allow_prompt_failover(charter: &mut Charter, cluster: &ClusterId) -> Result<(), IdError> {
    let scope = Scope::Cluster(cluster.clone());
    let (rule, value) = ("grace".parse()?, "5000".parse()?);
    charter.rule.push(RuleLine { scope: scope.clone(), rule, value });
    charter.rule.sort_by_cached_key(ToString::to_string);
    let limit = BudgetLimit { burst: 4, period: span(30 * 60_000), cooldown: Span::ZERO };
    charter.budget.push(BudgetLine { scope, limited: Limited::Target, limit });
    charter.budget.sort_by_cached_key(ToString::to_string);
    Ok(())
}

fn span(ms: u64) -> Span {
    Span::from_millis(ms)
}

fn numbers(policy: &Policy) -> Result<super::Numbers, IdError> {
    let class = |class, numerator, denominator, operators, veto_ms, start_ms| ClassLine {
        scope: Scope::All,
        class,
        policy: ClassPolicy {
            numerator,
            denominator,
            min: 2,
            operators,
            veto: span(veto_ms),
            start: span(start_ms),
        },
    };
    let start = policy.start_window_ms;
    // A decision whose executor is lost cannot be abandoned before its start window has ended.
    let prompt = start.min(60_000);
    let classes = vec![
        class(Class::Charter, 1, 2, 2, 0, 0),
        class(Class::Cluster, 2, 3, 0, 0, prompt),
        class(Class::Irreversible, 1, 2, 2, policy.veto_ms, start),
        class(Class::Local, 1, 3, 0, 0, prompt),
    ];
    let budget = |limited, budget: Budget| BudgetLine {
        scope: Scope::All,
        limited,
        limit: BudgetLimit {
            burst: budget.burst,
            period: span(budget.period_ms),
            cooldown: span(budget.cooldown_ms),
        },
    };
    let budgets = vec![
        budget(Limited::Class(Class::Cluster), policy.cluster),
        budget(Limited::Global, policy.global),
        budget(Limited::Class(Class::Irreversible), policy.irreversible),
        budget(Limited::Class(Class::Local), policy.local),
        budget(Limited::Target, policy.target),
    ];
    let rules = policy
        .rules
        .iter()
        .filter(|(rule, _)| ![ENFORCER_ROLE, WATCH_ONLY].contains(rule))
        .map(|(rule, value)| {
            Ok(RuleLine { scope: Scope::All, rule: rule.parse()?, value: value.parse()? })
        })
        .collect::<Result<_, IdError>>()?;
    Ok((classes, budgets, rules, span(policy.skew_ms)))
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
    pub(super) fn of(charter: &Charter, cluster: &ClusterId) -> Self {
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
    fn with_sentries() -> Charter {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let example = signed.statement;
        let names = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "s1", "s2"];
        let member = |name: &str| Member {
            name: name.parse().unwrap(),
            domain: None,
            probe: String::new(),
            command: Vec::new(),
            pid_file: "member.pid".into(),
            ban_list: None,
            include: None,
        };
        let key = |(seed, name): (u8, &str)| {
            let name = format!("{}/agent/{name}", example.origin.network).parse().unwrap();
            NoteSigner::new(name, SecretKey::from_seed([seed; 32].into())).vkey().clone()
        };
        let keys = Keys {
            coordinators: example.coordinator.clone(),
            operators: example.operator.iter().map(|line| line.key.clone()).collect(),
            agents: (1..).zip(names).map(key).collect(),
        };
        let mut policy = Policy::real(names.len());
        for name in ["s1", "s2"] {
            policy.add_enforcer(&name.parse().unwrap());
        }
        let deployment = Deployment {
            network: example.origin.network.clone(),
            cluster: "chain".parse().unwrap(),
            adapter: "exec".parse().unwrap(),
            members: names.map(member).to_vec(),
            coordinators: addresses(&["host".to_owned()], 4, 7700).unwrap(),
            shared_hosts: Vec::new(),
            faults: 1,
            operators: Vec::new(),
            policy,
            playbooks: Vec::new(),
            patience: Patience::REAL,
            raft: None,
            reader_listen: None,
        };
        let charter = first(&deployment, example.origin.clone(), &keys).unwrap();
        amendment::finish(&charter).unwrap()
    }

    #[test]
    fn the_first_charter_fits_its_defaults_to_the_members_that_form_the_quorum() {
        let mut charter = with_sentries();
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

        amendment::set(&mut charter, &["quorum=bft", "min-healthy=5"]).unwrap();
        fit_defaults(&mut charter, &cluster).unwrap();
        assert_eq!(charter.rule(&cluster, "ban-cap").unwrap().as_str(), "f");
        assert_eq!(charter.rule(&cluster, "min-healthy"), None);
        assert_eq!(quorate_core::check_numbers(&charter), Ok(()));
    }

    #[test]
    fn a_guarded_cluster_ends_the_global_budget_for_runs() {
        let mut charter = with_sentries();
        let guarded = charter.cluster[0].clone();
        charter.cluster[0].adapter = quorate_attest::run::ADAPTER.parse().unwrap();
        allow_frequent_runs(&mut charter, &guarded.name).unwrap();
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
        let mut charter = with_sentries();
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
