//! Turns requests and removals into the next charter, or into the first one.

mod parties;
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;

use quorate_attest::charter::{
    AgentLine, AgentMode, BAN_CAP_FAULTS, Charter, ClusterLine, CoordinatorAddress, Gate,
    HOST_RULE_PREFIX, MemberAddress, MemberLine, OperatorLine, QuorumKind, RETIRED_OFF, RuleLine,
};
use quorate_attest::id::{ClusterId, KeyName, MemberId, NetworkName, Origin};
use quorate_attest::key::{KeyType, PublicKey, VerifierKey};
use quorate_attest::number::Incarnation;
use quorate_attest::operator_statement::Scope;
use quorate_attest::shell;
use quorate_platform::identity::Role;

pub use self::removal::Removal;
use super::cluster::{Cluster, Describe};
use super::keys::Roles;
use super::request::{AgentRole, CoordinatorRole, Keys, MemberName, PartyRole, Request};
use crate::amendment;
use crate::deployment::{self, HostPort, faults_default};
use crate::failure::Failure;

/// The state of a running deployment, as far as joining needs it.
#[derive(Debug, Clone)]
pub struct Standing {
    /// The charter in force.
    pub charter: Charter,
    /// The addresses of its coordinators, and of removed ones that still take part in Raft.
    pub coordinators: BTreeMap<u64, CoordinatorAddress>,
    /// The highest id that any charter of the log has given a coordinator.
    pub(super) last_id: u64,
    /// The keys of all charters of the log.
    pub(super) used: BTreeSet<PublicKey>,
    /// The members that are known to be declared dead, each as `CLUSTER/MEMBER`.
    pub(super) dead: BTreeSet<String>,
}

impl Standing {
    /// Records that `members` are declared dead beside a survivor that runs. Their former hosts then
    /// count as stopped.
    pub(crate) fn note_dead(&mut self, cluster: &ClusterId, members: &[&String]) {
        self.dead.extend(members.iter().map(|member| format!("{cluster}/{member}")));
    }

    /// Returns the state as far as one `charter` shows it. It suits a comparison, but no draft to sign.
    pub(crate) fn of(charter: Charter, coordinators: BTreeMap<u64, CoordinatorAddress>) -> Self {
        let last_id = charter.node_ids().max().unwrap_or_default();
        let used = charter.keys().map(|key| key.public().clone()).collect();
        Self { charter, coordinators, last_id, used, dead: BTreeSet::new() }
    }

    /// Returns the state after `charters`, as the coordinators would report it.
    #[cfg(test)]
    pub(crate) fn after(charters: &[Charter]) -> Option<Self> {
        Some(Self {
            charter: charters.last()?.clone(),
            coordinators: charters.last()?.coordinator_addresses(),
            last_id: charters.iter().flat_map(Charter::node_ids).max()?,
            used: charters.iter().flat_map(Charter::keys).map(|key| key.public().clone()).collect(),
            dead: BTreeSet::new(),
        })
    }

    /// Returns whether any charter of the log has listed `key`.
    pub(crate) fn has_used(&self, key: &PublicKey) -> bool {
        self.used.contains(key)
    }

    /// Returns whether a key of `request` has left the charter.
    pub(crate) fn has_dropped(&self, request: &Request) -> bool {
        let unlisted = request.unlisted_in(&self.charter);
        unlisted.is_some_and(|it| it.keys().any(|(_, keys)| self.has_used(keys.signing.public())))
    }
}

impl Request {
    /// Returns whether `charter` lists all of its keys.
    pub(crate) fn is_listed_in(&self, charter: &Charter) -> bool {
        self.keys().all(|(role, keys)| listed(charter, role, keys.signing.public()).is_some())
    }

    /// Returns its roles whose keys `charter` does not list, if it has any.
    pub(crate) fn unlisted_in(&self, charter: &Charter) -> Option<Self> {
        let is_new = |role, keys: &Keys| listed(charter, role, keys.signing.public()).is_none();
        let unlisted = Self {
            coordinator: self.coordinator.clone().filter(|(_, it)| is_new(Role::Coordinator, it)),
            agent: self.agent.clone().filter(|(_, it)| is_new(Role::Agent, it)),
            operator: self.operator.clone().filter(|(_, it)| is_new(Role::Operator, it)),
            ..self.clone()
        };
        (!self.is_listed_in(charter)).then_some(unlisted)
    }

    /// Returns its keys with the addresses, the party and the rights of `roles`, under the same
    /// fingerprint. Returns `None` if it asks for a role, a name or a party that `roles` do not have.
    pub(crate) fn in_roles(&self, roles: &Roles) -> Option<Self> {
        let mut request = Self { stored_digest: Some(self.fingerprint()), ..self.clone() };
        if let Some((role, _)) = &mut request.coordinator {
            *role = roles.coordinator.clone()?;
        }
        if let Some((role, _)) = &mut request.agent {
            let MemberName { cluster, member } = role.member.clone();
            let is_same = |it: &MemberName| {
                it.member == member && (cluster.is_none() || it.cluster == cluster)
            };
            *role = roles.agent.clone().filter(|it| is_same(&it.member))?;
        }
        let is_fit = self.operator.as_ref().map(|(name, _)| name) == roles.operator.as_ref()
            && self.party().is_none_or(|party| roles.party.as_ref() == Some(party));
        let without_authority =
            roles.party.clone().map(|name| PartyRole { name, authority: Vec::new() });
        request.party = request.party.or(without_authority);
        request.only_votes = roles.only_votes;
        is_fit.then_some(request)
    }

    /// Returns the command that enrols the journal of its agent, which `charter` lists.
    pub(crate) fn enrolment(&self, charter: &Charter) -> Option<String> {
        let key = listed(charter, Role::Agent, self.agent.as_ref()?.1.signing.public())?;
        let enrol = shell::quorate("agent enrol").argument(id_of(key));
        Some(
            enrol
                .option("--instance", self.journal())
                .option("--reason", "joined with a new key")
                .to_string(),
        )
    }
}

/// An unsigned charter with newcomers.
#[derive(Debug)]
pub struct Draft {
    /// The charter.
    pub charter: Charter,
    /// Consequences that the operators may not expect.
    pub warnings: Vec<String>,
}

impl Draft {
    /// Drafts the amendment that removes `removals` and adds the keys of `requests`.
    ///
    /// # Errors
    /// A request does not fit the charter, or the result would be invalid.
    pub fn amendment(
        standing: &Standing,
        requests: &[Request],
        removals: &[Removal],
        describe: Describe<'_>,
    ) -> Result<Self, Failure> {
        let old = &standing.charter;
        let mut editor = Editor {
            charter: amendment::next(old)?,
            old,
            addresses: standing.coordinators.clone(),
            last_id: standing.last_id,
            shares_hosts: old.shares_hosts(),
            dead: standing.dead.clone(),
            warnings: Vec::new(),
        };
        for (role, keys) in requests.iter().flat_map(Request::keys) {
            if standing.used.contains(keys.signing.public()) {
                return Err(Failure::usage(format!(
                    "the {role} key of a request is or was in the charter, and a key joins only once"
                ))
                .help("run `quorate up --replace` on that host"));
            }
        }
        removals.iter().try_for_each(|removal| editor.remove(removal))?;
        editor.add(requests, describe)?;
        parties::assign(&mut editor.charter, old, requests)?;
        editor.finish_removals()?;
        let Editor { mut charter, warnings, .. } = editor;
        let most = faults_max(&charter);
        let has_same_parties = charter.parties() == old.parties();
        charter.faults = if has_same_parties { charter.faults.min(most) } else { most };
        charter.drop_unlisted_addresses();
        charter.drop_unused_party_rules();
        parties::check_operators(&charter)?;
        check_addresses(&charter, standing.coordinators.clone())?;
        Ok(Self { charter: finish(&charter)?, warnings })
    }

    /// Drafts the first charter of a deployment, with the settings of `init`. It has parties if the
    /// requests name them. The caller sets the salt of its origin.
    ///
    /// # Errors
    /// A member has no request, or the charter would be invalid.
    pub fn founding(
        network: &NetworkName,
        cluster: &ClusterId,
        requests: &[Request],
        describe: Describe<'_>,
    ) -> Result<Self, Failure> {
        let described = describe(cluster)?;
        let (incarnation, salt) = (Incarnation::MIN, [0; 16]);
        let origin = Origin { network: network.clone(), incarnation, salt };
        let keys = deployment::charter::Keys::default();
        let empty = deployment::charter::first(&described.deployment(network), origin, &keys);
        let empty = empty.map_err(invalid)?;
        let mut editor = Editor {
            charter: empty.clone(),
            old: &empty,
            addresses: BTreeMap::new(),
            last_id: 0,
            shares_hosts: true,
            dead: BTreeSet::new(),
            warnings: Vec::new(),
        };
        editor.add(requests, describe)?;
        editor.check_new_cluster(&described)?;
        let Editor { mut charter, warnings, .. } = editor;
        if charter.coordinator.is_empty() {
            return Err(Failure::usage("a deployment needs 3, 4, 5 or 7 coordinators")
                .help("add `coordinator = true` to that many hosts"));
        }
        if requests.iter().any(|request| request.party.is_some()) {
            charter.set_parties();
        }
        parties::assign(&mut charter, &empty, requests)?;
        parties::check_operators(&charter)?;
        let count = u16::try_from(charter.coordinator.len()).unwrap_or(u16::MAX);
        // A dishonest party runs a dishonest coordinator, so five do not trade that for a second crash.
        charter.faults =
            if charter.has_parties() { faults_max(&charter) } else { faults_default(count) };
        check_addresses(&charter, BTreeMap::new())?;
        Ok(Self { charter: finish(&charter)?, warnings })
    }
}

/// Returns the most Byzantine coordinators that `charter` can tolerate.
fn faults_max(charter: &Charter) -> u32 {
    charter.coordinators().saturating_sub(1) / 3
}

/// Validates a draft. With parties, the number of coordinators often follows theirs by accident.
fn finish(charter: &Charter) -> Result<Charter, Failure> {
    amendment::finish(charter).map_err(|failure| match charter.coordinators() {
        0..3 if charter.has_parties() => {
            failure.help("give another host a coordinator; any of the parties may run a second one")
        }
        8.. if charter.has_parties() => failure
            .help("a party needs no coordinator of its own: remove `coordinator` from its host"),
        _ => failure,
    })
}

/// Returns the charter's key of `role` with this public key.
pub(super) fn listed<'a>(
    charter: &'a Charter,
    role: Role,
    public: &PublicKey,
) -> Option<&'a VerifierKey> {
    let is_it = |key: &&VerifierKey| key.public() == public;
    match role {
        Role::Coordinator => charter.coordinator.iter().find(is_it),
        Role::Agent => charter.agent.iter().map(|line| &line.key).find(is_it),
        Role::Operator => charter.operator.iter().map(|line| &line.key).find(is_it),
        Role::Reader | Role::Alertmanager => None,
    }
}

/// Returns the last part of a key's name.
pub(super) fn id_of(key: &VerifierKey) -> &str {
    key.name().as_str().rsplit('/').next().unwrap_or_default()
}

struct Editor<'a> {
    charter: Charter,
    old: &'a Charter,
    /// The addresses of the running coordinators.
    addresses: BTreeMap<u64, CoordinatorAddress>,
    last_id: u64,
    /// Whether a coordinator beside a member is recorded as such, which turns on the wait for hosts.
    shares_hosts: bool,
    dead: BTreeSet<String>,
    warnings: Vec<String>,
}

impl Editor<'_> {
    fn add(&mut self, requests: &[Request], describe: Describe<'_>) -> Result<(), Failure> {
        let mut agents = BTreeMap::<ClusterId, Vec<_>>::new();
        for agent in requests.iter().filter_map(|request| request.agent.as_ref()) {
            agents.entry(agent.0.member.cluster()?).or_default().push(agent);
        }
        for (cluster, agents) in &agents {
            self.add_agents(cluster, agents, describe)?;
        }
        for request in requests {
            if let Some((role, keys)) = &request.coordinator {
                self.add_coordinator(role, keys)?;
            }
            if let Some((name, keys)) = &request.operator {
                let key = self.key(Role::Operator, name, keys)?;
                if self.charter.operator(key.name()).is_some() {
                    return Err(taken(Role::Operator, name));
                }
                let domain = self.old.operator(key.name()).and_then(|line| line.domain.clone());
                self.charter.operator.push(OperatorLine { domain, key });
            }
        }
        Ok(())
    }

    fn add_coordinator(&mut self, role: &CoordinatorRole, keys: &Keys) -> Result<(), Failure> {
        self.last_id += 1;
        let id = self.last_id;
        // A settlement may have left the line of a lost coordinator with this id.
        self.charter.remove_host(id);
        let key = self.key(Role::Coordinator, id, keys)?;
        self.charter.coordinator.push(key);
        let address =
            CoordinatorAddress { client: role.client.to_string(), peer: role.peer.to_string() };
        self.charter.set_coordinator_address(id, &address).map_err(invalid)?;
        let Some(beside) = &role.beside else {
            if self.old.shares_hosts() {
                self.warnings.push(format!(
                    "coordinator {id} is recorded with a host of its own; if a member runs there, \
                     give both one table [host.NAME]"
                ));
            }
            return Ok(());
        };
        let (cluster, member) = (beside.cluster()?, &beside.member);
        if self.charter.member(&cluster, member).is_none() {
            return Err(Failure::usage(format!("the charter has no member {beside}")));
        }
        if self.shares_hosts {
            self.charter.set_host(id, &cluster, member);
        } else {
            let opt_in =
                shell::quorate("charter set").argument(format!("{cluster}/host-{id}={member}"));
            self.warnings.push(format!(
                "coordinator {id} shares the host of {member}, but the charter records no shared \
                 hosts; `{opt_in}` starts to"
            ));
        }
        Ok(())
    }

    fn add_agents(
        &mut self,
        cluster: &ClusterId,
        agents: &[&(AgentRole, Keys)],
        describe: Describe<'_>,
    ) -> Result<(), Failure> {
        let described = describe(cluster)?;
        let is_new = self.charter.cluster(cluster).is_none();
        if is_new {
            self.add_cluster(&described)?;
        }
        for (role, keys) in agents {
            let member = &role.member.member;
            let probes = described.member(member)?.probe.lines().map(str::to_owned).collect();
            if self.charter.member(cluster, member).is_none() {
                let (cluster, member) = (cluster.clone(), member.clone());
                self.charter.member.push(MemberLine { cluster, member, domain: None });
            }
            if let Some(client) = &role.address {
                let agent = described.agents.get(member);
                let agent = agent.ok_or_else(|| invalid(format!("{member} has no host")))?;
                let address =
                    MemberAddress { client: client.to_string(), agent: agent.to_string(), probes };
                self.charter.set_member_address(cluster, member, &address).map_err(invalid)?;
            }
            self.add_agent(cluster, member, keys)?;
            self.leave_host(cluster, member, role.address.as_ref());
            if !is_new && described.has_devices() {
                let key = listed(&self.charter, Role::Agent, keys.signing.public());
                self.warnings.extend(key.map(|key| {
                    format!(
                        "Quorate cannot fence the new host of {member} yet. On each other agent, make \
                         [adapter.fence.devices.{member}] control it, set host_key = \"{}\" there, and \
                         run `quorate up`. Those keys belong into [host.NAME.agent], and the fence options into \
                         [cluster.{cluster}]. \
                         `quorate doctor` lists the devices that do not count",
                        key.id()
                    )
                }));
            }
        }
        if is_new { self.check_new_cluster(&described) } else { Ok(()) }
    }

    fn add_agent(
        &mut self,
        cluster: &ClusterId,
        member: &MemberId,
        keys: &Keys,
    ) -> Result<(), Failure> {
        if let Some(line) = self.charter.agents(cluster).find(|line| line.member == *member) {
            return Err(taken(Role::Agent, id_of(&line.key)));
        }
        let former = self.old.agents(cluster).find(|line| line.member == *member);
        let is_taken =
            |charter: &Charter| charter.agent.iter().any(|it| id_of(&it.key) == member.as_str());
        let id = match former {
            Some(line) => id_of(&line.key).to_owned(),
            // Another cluster has a member of the same name.
            None if is_taken(self.old) || is_taken(&self.charter) => format!("{cluster}-{member}"),
            None => member.to_string(),
        };
        let line = AgentLine {
            cluster: cluster.clone(),
            member: member.clone(),
            mode: former.map_or(AgentMode::Observer, |line| line.mode),
            key: self.key(Role::Agent, id, keys)?,
        };
        self.charter.agent.push(line);
        if let Some(old) = former.filter(|it| !self.charter.agent.contains(it)) {
            self.charter.retire_agent(old);
            self.warn_of_former_host(old);
        }
        Ok(())
    }

    /// Takes a member that moves to `address` off the host of a coordinator that stays. Its new agent
    /// would confirm for that host, even after a recovery there.
    fn leave_host(&mut self, cluster: &ClusterId, member: &MemberId, address: Option<&HostPort>) {
        let agent = self.charter.agents(cluster).find(|line| line.member == *member);
        let Some(id) = agent.and_then(|line| self.charter.host_of(line.key.name())) else {
            return;
        };
        let Some(address) = address else {
            self.warnings.push(format!(
                "{member} stays recorded on the host of coordinator {id}; if it is on another \
                 machine now, run `quorate charter set {cluster}/host-{id}=unset`"
            ));
            return;
        };
        let beside = self.addresses.get(&id).and_then(|it| it.client.parse::<HostPort>().ok());
        let is_loopback = address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if beside.is_some_and(|beside| beside.host == address.host) && !is_loopback {
            return;
        }
        let (scope, rule) = (Scope::Cluster(cluster.clone()), format!("{HOST_RULE_PREFIX}{id}"));
        self.charter.rule.retain(|line| line.scope != scope || line.rule.as_str() != rule);
        self.warnings.push(format!(
            "{member} has moved, so it is no longer recorded on the host of coordinator {id}; if it \
             is still there, run `{}`",
            shell::quorate("charter set").argument(format!("{cluster}/{rule}={member}"))
        ));
    }

    fn warn_of_former_host(&mut self, old: &AgentLine) {
        let AgentLine { cluster, member, key, .. } = old;
        let is_dead = self.dead.contains(&format!("{cluster}/{member}"));
        if !is_dead {
            let off = format!("{cluster}/retired-{}={RETIRED_OFF}", key.id());
            self.warnings.push(format!(
                "{member} may still run on its former host. Unless it is declared dead or isolated \
                 now, the next failover or declaration in {cluster} needs two operators' word that \
                 this host is off. Give it in advance with `{}`",
                shell::quorate("charter set").argument(off)
            ));
        }
    }

    /// Adds a cluster with its members, its floor and its playbooks, as `init` does.
    fn add_cluster(&mut self, described: &Cluster) -> Result<(), Failure> {
        let (name, adapter) = (described.name.clone(), described.adapter.clone());
        self.charter.member.extend(described.members.iter().map(|member| MemberLine {
            cluster: name.clone(),
            member: member.name.clone(),
            domain: None,
        }));
        let before = self.charter.cluster.len();
        self.charter.cluster.push(ClusterLine { name, adapter, gate: Gate::Closed });
        add_floors(&mut self.charter, &described.name)?;
        amendment::scale_global_budget(&mut self.charter, before);
        for pinned in &described.playbooks {
            if self.charter.playbook.iter().all(|line| line.playbook != pinned.playbook.id) {
                self.charter.playbook.push(pinned.playbook.pinned_by());
            }
        }
        Ok(())
    }

    /// Requires an agent for each member, and playbooks that the charter allows.
    fn check_new_cluster(&self, described: &Cluster) -> Result<(), Failure> {
        let cluster = &described.name;
        let has_agent =
            |member: &MemberId| self.charter.agents(cluster).any(|line| line.member == *member);
        let members = described.members.iter().map(|member| &member.name);
        let missing: Vec<_> = members.filter(|one| !has_agent(one)).map(MemberId::as_str).collect();
        if !missing.is_empty() {
            return Err(Failure::usage(format!(
                "the new cluster {cluster} needs a request from the agents of {}",
                missing.join(", ")
            ))
            .help("run `sudo quorate up` on each of their hosts"));
        }
        described.playbooks.iter().try_for_each(|pinned| {
            let checked = pinned.playbook.check(&self.charter, cluster);
            checked.map_err(|why| Failure::usage(format!("{}: {why}", pinned.file)))
        })
    }

    /// Names a requested key.
    fn key(&self, role: Role, id: impl Display, keys: &Keys) -> Result<VerifierKey, Failure> {
        let name = KeyName::new(format!("{}/{role}/{id}", self.charter.origin.network));
        let key_type = if role == Role::Coordinator { KeyType::Cosignature } else { KeyType::Note };
        Ok(VerifierKey::new(name.map_err(invalid)?, key_type, keys.signing.public().clone()))
    }
}

/// Refuses two coordinators of `charter` at one address. `known` has those it does not record.
fn check_addresses(
    charter: &Charter,
    mut known: BTreeMap<u64, CoordinatorAddress>,
) -> Result<(), Failure> {
    known.extend(charter.coordinator_addresses());
    known.retain(|id, _| charter.node_ids().any(|listed| listed == *id));
    let mut owners = BTreeMap::new();
    for (id, CoordinatorAddress { client, peer }) in &known {
        for address in [client, peer] {
            if let Some(other) = owners.insert(address, id) {
                return Err(Failure::usage(format!(
                    "coordinator {other} and the new coordinator {id} would both use {address}"
                ))
                .help("give that host's `coordinator` another port"));
            }
        }
    }
    Ok(())
}

fn taken(role: Role, id: impl Display) -> Failure {
    Failure::usage(format!("the charter already has the {role} {id}"))
        .help("name each of them once in the file")
}

fn invalid(error: impl Display) -> Failure {
    Failure::usage(format!("invalid charter: {error}"))
}

/// Gives a new cluster a `min-healthy` of a majority. A BFT cluster relies on its quorum floor instead,
/// which weighs voting power, and its `ban-cap` follows f unless the operators have chosen another.
fn add_floors(charter: &mut Charter, cluster: &ClusterId) -> Result<(), Failure> {
    charter.set_independent(quorate_systems::is_independent);
    let is_bft = charter.quorum_kind(cluster) == QuorumKind::Bft;
    // Without a line of its own, it would take over the first cluster's.
    let least = if is_bft { 1 } else { charter.members(cluster).count() / 2 + 1 };
    let mut rules = vec![("min-healthy", least.to_string())];
    if is_bft && charter.rule(cluster, "ban-cap").is_some_and(|cap| cap.as_str() == "1") {
        rules.push(("ban-cap", BAN_CAP_FAULTS.to_owned()));
    }
    for (rule, value) in rules {
        charter.rule.push(RuleLine {
            scope: Scope::Cluster(cluster.clone()),
            rule: rule.parse().map_err(invalid)?,
            value: value.parse().map_err(invalid)?,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::Version;
    use quorate_attest::leaf::Leaf;

    use super::*;

    #[test]
    fn a_new_bft_cluster_caps_bans_at_f_and_leaves_its_floor_to_the_quorum() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        for (adapter, cap, expected) in
            [("neo", "1", ["1", "f"]), ("neo", "0", ["1", "0"]), ("etcd", "1", ["3", "1"])]
        {
            let mut charter = signed.statement.clone();
            let (rule, value) = ("ban-cap".parse().unwrap(), cap.parse().unwrap());
            charter.rule = vec![RuleLine { scope: Scope::All, rule, value }];
            charter.set_version(Version::LATEST);
            charter.cluster[0].adapter = adapter.parse().unwrap();
            let cluster = charter.cluster[0].name.clone();
            add_floors(&mut charter, &cluster).unwrap();
            let word = |rule| charter.rule(&cluster, rule).unwrap().as_str();
            assert_eq!(["min-healthy", "ban-cap"].map(word), expected, "{adapter} {cap}");
        }
    }
}
