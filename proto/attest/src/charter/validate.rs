//! Validation of a parsed charter.

use std::collections::{BTreeMap, BTreeSet};

use super::electorate::coordinator_threshold;
use super::{Charter, CharterError, ClassLine, Gate};
use crate::id::{ClusterId, MemberId};
use crate::key::{KeyType, VerifierKey};
use crate::log_time::Span;
use crate::operator_statement::Scope;
use crate::remediation::Class;

impl Charter {
    /// Checks the invariants of a [parsed](crate::text::Statement::parse) charter.
    pub fn validate(&self) -> Result<(), CharterError> {
        self.check_version()?;
        self.check_limits()?;
        self.check_numbers()?;
        self.check_keys()?;
        self.check_roster()?;
        self.check_classes()?;
        self.check_reach()
    }

    fn check_numbers(&self) -> Result<(), CharterError> {
        let first = self.epoch.get() == 1;
        if first != self.previous.is_none() {
            return Err(CharterError::Previous { epoch: self.epoch.get() });
        }
        let (coordinators, faults) = (self.coordinators(), self.faults);
        // A recovered log starts with its survivors, and grows back by amendments.
        let is_regrowing = matches!(coordinators, 1 | 2) && self.origin.incarnation.get() > 1;
        // Six remain when one of seven parties leaves.
        let is_remainder = coordinators == 6 && self.has_parties();
        if !matches!(coordinators, 3 | 4 | 5 | 7) && !is_regrowing && !is_remainder {
            return Err(CharterError::Coordinators { coordinators });
        }
        let max = (coordinators - 1) / 3;
        if faults > max {
            return Err(CharterError::Faults { coordinators, faults, max });
        }
        let needed = coordinator_threshold(coordinators, faults);
        // Follow from the formula for every n and f above; asserted where the table is tested.
        debug_assert!(needed <= coordinators - faults && 2 * needed - coordinators > faults);
        if self.threshold != needed {
            let written = self.threshold;
            return Err(CharterError::Threshold { coordinators, faults, written, needed });
        }
        if self.skew == Span::ZERO {
            return Err(CharterError::ZeroSpan { what: "skew" });
        }
        if self.max_age == Span::ZERO {
            return Err(CharterError::ZeroSpan { what: "max-age" });
        }
        Ok(())
    }

    fn check_keys(&self) -> Result<(), CharterError> {
        if self.log.len() > self.coordinator.len() {
            let (keys, coordinators) = (self.log.len(), self.coordinators());
            return Err(CharterError::LogKeys { keys, coordinators });
        }
        let log_name = self.origin.key_name();
        for key in &self.log {
            check_type(key, KeyType::Note)?;
            if *key.name() != log_name {
                let (name, expected) = (key.name().clone(), log_name.to_string());
                return Err(CharterError::KeyNameForm { name, expected });
            }
        }
        let mut publics = BTreeMap::new();
        for key in self.log.iter().chain(self.named_keys().map(|(_, _, key)| key)) {
            if let Some(first) = publics.insert(key.public().clone(), key.name().clone()) {
                return Err(CharterError::SameKey { first, second: key.name().clone() });
            }
        }
        let mut names = BTreeSet::new();
        for (role, key_type, key) in self.named_keys() {
            check_type(key, key_type)?;
            self.check_name(role, key)?;
            if !names.insert(key.name()) {
                return Err(CharterError::SameName { name: key.name().clone() });
            }
        }
        Ok(())
    }

    fn named_keys(&self) -> impl Iterator<Item = (&'static str, KeyType, &VerifierKey)> {
        let coordinators =
            self.coordinator.iter().map(|key| ("coordinator", KeyType::Cosignature, key));
        let operators = self.operator.iter().map(|line| ("operator", KeyType::Note, &line.key));
        let agents = self.agent.iter().map(|line| ("agent", KeyType::Note, &line.key));
        coordinators.chain(operators).chain(agents)
    }

    /// Checks the form `<network>/<role>/<id>`, which gives each key exactly one role.
    fn check_name(&self, role: &'static str, key: &VerifierKey) -> Result<(), CharterError> {
        let network = &self.origin.network;
        let id = key.name().as_str().strip_prefix(&format!("{network}/{role}/"));
        let fits = match role {
            "coordinator" => self.node_id(key.name()).is_some_and(|id| id > 0),
            _ => id.is_some_and(|id| id.parse::<MemberId>().is_ok()),
        };
        if fits {
            return Ok(());
        }
        let expected = format!("{network}/{role}/<id>");
        Err(CharterError::KeyNameForm { name: key.name().clone(), expected })
    }

    fn check_roster(&self) -> Result<(), CharterError> {
        once("cluster", self.cluster.iter().map(|line| line.name.to_string()))?;
        once("member", self.member.iter().map(|line| format!("{}/{}", line.cluster, line.member)))?;
        once("agent", self.agent.iter().map(|line| format!("{}/{}", line.cluster, line.member)))?;
        once("class", self.class.iter().map(|line| format!("{} {}", line.scope, line.class)))?;
        once("budget", self.budget.iter().map(|line| format!("{} {}", line.scope, line.limited)))?;
        once("rule", self.rule.iter().map(|line| format!("{} {}", line.scope, line.rule)))?;
        once("playbook", self.playbook.iter().map(|line| line.playbook.to_string()))?;
        for line in &self.member {
            self.check_cluster("member", &line.cluster)?;
        }
        for line in &self.agent {
            self.check_cluster("agent", &line.cluster)?;
            if self.member(&line.cluster, &line.member).is_none() {
                return Err(CharterError::UnknownMember {
                    agent: line.key.name().clone(),
                    cluster: line.cluster.clone(),
                    member: line.member.clone(),
                });
            }
        }
        let scopes = (self.class.iter().map(|line| ("class", &line.scope)))
            .chain(self.budget.iter().map(|line| ("budget", &line.scope)))
            .chain(self.rule.iter().map(|line| ("rule", &line.scope)));
        for (key, scope) in scopes {
            if let Scope::Cluster(cluster) = scope {
                self.check_cluster(key, cluster)?;
            }
        }
        let peopled: BTreeSet<_> = self.member.iter().map(|line| &line.cluster).collect();
        for line in &self.cluster {
            if !peopled.contains(&line.name) {
                return Err(CharterError::NoMember { cluster: line.name.clone() });
            }
        }
        Ok(())
    }

    fn check_cluster(&self, key: &'static str, cluster: &ClusterId) -> Result<(), CharterError> {
        match self.cluster(cluster) {
            Some(_) => Ok(()),
            None => Err(CharterError::UnknownCluster { key, cluster: cluster.clone() }),
        }
    }

    fn check_classes(&self) -> Result<(), CharterError> {
        for class in Class::IN_CHARTER {
            let has_default =
                self.class.iter().any(|line| line.class == class && line.scope == Scope::All);
            if !has_default {
                return Err(CharterError::ClassMissing { class });
            }
        }
        self.class.iter().try_for_each(check_class)
    }

    /// Returns whether the cluster's gates fail closed, which declaring a member dead requires.
    pub fn fails_closed(&self, cluster: &ClusterId) -> bool {
        self.cluster(cluster).is_some_and(|line| line.gate == Gate::Closed)
    }
}

fn check_class(line: &ClassLine) -> Result<(), CharterError> {
    let (class, policy) = (line.class, line.policy);
    let scope = line.scope.clone();
    if policy.denominator == 0 || policy.numerator >= policy.denominator || policy.min == 0 {
        let (numerator, denominator, min) = (policy.numerator, policy.denominator, policy.min);
        return Err(CharterError::Share { class, scope, numerator, denominator, min });
    }
    if class != Class::Charter {
        return if policy.start == Span::ZERO {
            Err(CharterError::NoStartWindow { class, scope })
        } else {
            Ok(())
        };
    }
    if scope != Scope::All || policy.veto != Span::ZERO || policy.start != Span::ZERO {
        return Err(CharterError::CharterClassForm);
    }
    let half = u64::from(policy.numerator) * 2 >= u64::from(policy.denominator);
    if !half || policy.min < 2 {
        return Err(CharterError::CharterClassWeak);
    }
    Ok(())
}

fn check_type(key: &VerifierKey, expected: KeyType) -> Result<(), CharterError> {
    let found = key.key_type();
    if found == expected {
        return Ok(());
    }
    Err(CharterError::KeyType { name: key.name().clone(), expected, found })
}

fn once(key: &'static str, about: impl Iterator<Item = String>) -> Result<(), CharterError> {
    let mut seen = BTreeSet::new();
    for about in about {
        if !seen.insert(about.clone()) {
            return Err(CharterError::LineTwice { key, about });
        }
    }
    Ok(())
}
