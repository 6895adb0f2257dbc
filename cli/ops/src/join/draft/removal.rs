//! Removes keys, members and whole parties from a draft, with the rules that name them.

use std::fmt::{self, Display};
use std::str::FromStr;

use quorate_attest::charter::{Charter, HOST_RULE_PREFIX, ROLE_RULE_PREFIX, RuleLine};
use quorate_attest::id::{ClusterId, Domain, MemberId};
use quorate_attest::key::VerifierKey;
use quorate_attest::operator_statement::Scope;
use quorate_platform::identity::Role;

use super::{Editor, invalid};
use crate::failure::Failure;
use crate::join::request::MemberName;

const MIN_HEALTHY: &str = "min-healthy";

/// A coordinator, agent, operator, member or party that leaves the charter, written as `ROLE/ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    subject: Subject,
    id: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subject {
    Key(Role),
    Member,
    Cluster,
    Party,
}

impl Removal {
    pub(crate) fn of_key(role: Role, id: impl Display) -> Self {
        Self { subject: Subject::Key(role), id: id.to_string() }
    }

    pub(crate) fn of_member(cluster: &ClusterId, member: &MemberId) -> Self {
        Self { subject: Subject::Member, id: format!("{cluster}/{member}") }
    }

    pub(crate) fn of_cluster(cluster: &ClusterId) -> Self {
        Self { subject: Subject::Cluster, id: cluster.to_string() }
    }

    fn unknown(&self) -> Failure {
        Failure::usage(format!("the charter has no {self} to remove"))
            .help("`quorate charter show` lists the names")
    }
}

impl FromStr for Removal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected =
            "expected coordinator/ID, agent/NAME, operator/NAME, member/NAME or party/NAME";
        let (role, id) = text.split_once('/').ok_or(expected)?;
        let subject = match role.parse() {
            Ok(role @ (Role::Coordinator | Role::Agent | Role::Operator)) => Subject::Key(role),
            Err(_) if role == "member" => Subject::Member,
            Err(_) if role == "party" => Subject::Party,
            Ok(Role::Reader | Role::Alertmanager) | Err(_) => return Err(expected),
        };
        Ok(Self { subject, id: id.to_owned() })
    }
}

impl Display for Removal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject {
            Subject::Key(role) => write!(out, "{role}/{}", self.id),
            Subject::Member => write!(out, "member/{}", self.id),
            Subject::Cluster => write!(out, "cluster/{}", self.id),
            Subject::Party => write!(out, "party/{}", self.id),
        }
    }
}

impl Editor<'_> {
    /// Names are looked up in the old charter, so removals may overlap, in any order.
    pub(super) fn remove(&mut self, removal: &Removal) -> Result<(), Failure> {
        match removal.subject {
            Subject::Key(_) => {
                let name = format!("{}/{removal}", self.old.origin.network);
                let operators = self.old.operator.iter().map(|line| &line.key);
                let agents = self.old.agent.iter().map(|line| &line.key);
                let mut keys = operators.chain(agents).chain(&self.old.coordinator);
                let key = keys.find(|key| key.name().as_str() == name);
                remove_key(&mut self.charter, key.ok_or_else(|| removal.unknown())?);
            }
            Subject::Member => {
                let name: MemberName = removal.id.parse().map_err(|_| removal.unknown())?;
                let (cluster, member) = (name.cluster_in(self.old)?, name.member);
                self.old.member(&cluster, &member).ok_or_else(|| removal.unknown())?;
                remove_member(&mut self.charter, &cluster, &member);
                // Its host may have no gate, so `status` goes on naming it, like a replaced one.
                let agent = self.old.agents(&cluster).find(|line| line.member == member);
                if let Some(agent) = agent.filter(|_| self.old.is_watched(&cluster)) {
                    self.charter.retire_agent(agent);
                }
                self.warnings.push(format!(
                    "no later recovery stops {member} or asks about it. Make sure that its system \
                     has removed it, and stop it and its agent for good"
                ));
            }
            Subject::Cluster => {
                let cluster: ClusterId = removal.id.parse().map_err(|_| removal.unknown())?;
                for line in self.old.members(&cluster) {
                    remove_member(&mut self.charter, &cluster, &line.member);
                }
                self.shrink(&cluster)?;
                self.warnings.push(format!(
                    "Quorate no longer watches {cluster}. A gate that is still installed keeps its \
                     member from starting, so disarm its hosts first, and then stop their agents"
                ));
            }
            Subject::Party => {
                let mut parties = self.old.parties().into_iter();
                let party = parties.find(|party| party.as_str() == removal.id);
                self.remove_party(&party.ok_or_else(|| removal.unknown())?);
            }
        }
        Ok(())
    }

    fn remove_party(&mut self, party: &Domain) {
        let old = self.old;
        let keys = old.operator.iter().map(|line| &line.key).chain(&old.coordinator);
        for key in keys.filter(|key| old.party_of(key.name()).as_ref() == Some(party)) {
            remove_key(&mut self.charter, key);
        }
        for line in old.member.iter().filter(|line| line.domain.as_ref() == Some(party)) {
            let (cluster, member) = (&line.cluster, &line.member);
            remove_member(&mut self.charter, cluster, member);
            self.warnings.push(format!(
                "{member} leaves the charter, but not {cluster} itself: it keeps its place and its \
                 vote there until that system's own procedure removes it. Quorate no longer \
                 watches it, and counts only the remaining members"
            ));
        }
        let pin = format!("authority-{party}");
        self.charter.rule.retain(|line| line.scope != Scope::All || line.rule.as_str() != pin);
    }

    /// Completes the removals, once the requests have shown which keys are replaced.
    pub(super) fn finish_removals(&mut self) -> Result<(), Failure> {
        let old = self.old;
        for party in &old.parties() - &self.charter.parties() {
            let agents = self.charter.agent.iter().map(|line| &line.key);
            let keys = agents.chain(&self.charter.coordinator).map(VerifierKey::name);
            let has_keys = self.charter.parties_of(keys).contains(&party);
            let mut members = self.charter.member.iter();
            // Its keys were removed one by one.
            if !has_keys && members.any(|line| line.domain.as_ref() == Some(&party)) {
                self.remove_party(&party);
            }
        }
        for line in &old.agent {
            let (cluster, member) = (&line.cluster, &line.member);
            if self.charter.member(cluster, member).is_some()
                && self.charter.agents(cluster).all(|agent| agent.member != *member)
            {
                self.warnings.push(format!(
                    "{member} stays a member without an agent; if it leaves too, add --remove \
                     member/{member}"
                ));
            }
        }
        if !old.parties().is_subset(&self.charter.parties()) {
            old.cluster.iter().try_for_each(|line| self.shrink(&line.name))?;
        }
        Ok(())
    }

    /// Lowers the floor of a cluster that a party has left, or removes the cluster if it is empty.
    fn shrink(&mut self, cluster: &ClusterId) -> Result<(), Failure> {
        let (charter, scope) = (&mut self.charter, Scope::Cluster(cluster.clone()));
        if charter.members(cluster).next().is_none() {
            charter.cluster.retain(|line| line.name != *cluster);
            charter.class.retain(|line| line.scope != scope);
            charter.budget.retain(|line| line.scope != scope);
            charter.rule.retain(|line| line.scope != scope);
            return Ok(());
        }
        let [before, after] = [self.old, charter].map(|it| it.quorum_members(cluster).count());
        let least = charter.rule(cluster, MIN_HEALTHY).and_then(|word| word.as_str().parse().ok());
        // A percentage follows the members by itself.
        let Some(least): Option<usize> = least else { return Ok(()) };
        // As many members as before may be missing, but a majority stays.
        let lowered = least.saturating_sub(before.saturating_sub(after)).max(after / 2 + 1);
        if lowered < least {
            charter.rule.retain(|line| line.scope != scope || line.rule.as_str() != MIN_HEALTHY);
            let (rule, value) = (MIN_HEALTHY.parse(), lowered.to_string().parse());
            let (rule, value) = (rule.map_err(invalid)?, value.map_err(invalid)?);
            charter.rule.push(RuleLine { scope, rule, value });
        }
        Ok(())
    }
}

fn remove_key(charter: &mut Charter, key: &VerifierKey) {
    charter.coordinator.retain(|listed| listed != key);
    charter.agent.retain(|line| line.key != *key);
    charter.operator.retain(|line| line.key != *key);
    if let Some(id) = charter.node_id(key.name()) {
        charter.remove_host(id);
    }
}

/// Removes a member with its agent, its role and its place on a coordinator's host.
fn remove_member(charter: &mut Charter, cluster: &ClusterId, member: &MemberId) {
    let agents = charter.agents(cluster).filter(|line| line.member == *member);
    let mut rules = Vec::from_iter(agents.map(|line| format!("rotated-{}", line.key.id())));
    rules.push(format!("{ROLE_RULE_PREFIX}{member}"));
    let scope = Scope::Cluster(cluster.clone());
    charter.rule.retain(|line| {
        let (rule, value) = (line.rule.as_str(), line.value.as_str());
        let is_host = rule.starts_with(HOST_RULE_PREFIX) && value == member.as_str();
        line.scope != scope || !(is_host || rules.iter().any(|name| name == rule))
    });
    charter.member.retain(|line| line.cluster != *cluster || line.member != *member);
    charter.agent.retain(|line| line.cluster != *cluster || line.member != *member);
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::PathBuf;

    use quorate_attest::text::Statement as _;

    use super::*;
    use crate::deployment::{HostPort, Member};
    use crate::join::{
        AgentRole, Cluster, CoordinatorRole, Draft, Query, Roles, Standing, request,
    };

    /// Founds `count` parties, each with an operator, a member and a coordinator, and removes `names`.
    fn without(count: u8, names: &str) -> Result<Charter, Failure> {
        let (folder, network) = (tempfile::tempdir().unwrap(), "example.org/prod".parse().unwrap());
        let (mut requests, mut members) = (Vec::new(), Vec::new());
        for n in 1..=count {
            let (name, member) = (format!("org{n}"), format!("n{n}"));
            let at = |port| HostPort { host: format!("10.0.0.{n}"), port };
            let own: MemberName = member.parse().unwrap();
            let beside = Some(own.clone());
            let roles = Roles {
                coordinator: Some(CoordinatorRole { client: at(7700), peer: at(7701), beside }),
                agent: Some(AgentRole { member: own, address: None, port: None, program: None }),
                operator: name.parse().ok(),
                party: name.parse().ok(),
                ..Roles::default()
            };
            let directory = folder.path().join(name);
            requests.push(request(&directory, &network, &roles, &directory.join("request"))?.0);
            members.push(Member {
                name: member.parse().unwrap(),
                domain: None,
                probe: String::new(),
                command: Vec::new(),
                pid_file: PathBuf::new(),
                ban_list: None,
                include: None,
            });
        }
        let (name, adapter) = ("kv".parse::<ClusterId>().unwrap(), "process".parse().unwrap());
        let cluster = Cluster::new(name.clone(), adapter, members, BTreeMap::new(), Vec::new());
        let describe = |_: &Query| Ok(cluster.clone());
        let standing = Standing {
            charter: Draft::founding(&network, &name, &requests, None, false, &describe)?.0.charter,
            coordinators: BTreeMap::new(),
            last_id: count.into(),
            used: BTreeSet::new(),
            dead: BTreeSet::new(),
        };
        let removals = Vec::from_iter(names.split(',').map(|name| name.parse().unwrap()));
        Ok(Draft::amendment(&standing, &[], &removals, &describe)?.charter)
    }

    #[test]
    fn a_removed_party_leaves_no_line_behind_and_the_numbers_follow() {
        for (count, names, faults, threshold, least) in [
            (4, "party/org4", 0, 2, "2"),
            (4, "operator/org4,agent/n4,coordinator/4", 0, 2, "2"),
            (5, "coordinator/4,party/org4", 1, 3, "3"),
            (7, "party/org4", 1, 4, "4"),
            (7, "party/org4,party/org7", 1, 4, "3"),
        ] {
            let charter = without(count, names).unwrap();
            let floor = charter.rule(&charter.cluster[0].name, MIN_HEALTHY).unwrap().as_str();
            assert_eq!((charter.faults, charter.threshold, floor), (faults, threshold, least));
            let text = charter.text();
            // A random key in Base64 may contain a short trace such as `/4+`.
            for trace in [" org4", "-org4", "/org4+", " n4 ", " n4\n", "coordinator/4+", "-4 "] {
                assert!(!text.contains(trace), "{names}: {trace:?} is in\n{text}");
            }
        }
    }
}
