//! Addresses in the charter, by which running processes learn where newcomers are.
//!
//! ```text
//! rule * coordinator-<id> <client host:port>,<peer host:port>
//! rule <cluster> member-<member> <host:port>,<its agent's host:port>
//! rule <cluster> probe-<member> <probe>|<probe>
//! ```
//!
//! The lines give no authority: connections to coordinators and agents still verify the identity in
//! the certificate. Malformed lines, and lines for a coordinator or member that the charter does not
//! list, are ignored.

use std::collections::BTreeMap;

use super::{Charter, RuleLine};
use crate::id::{ClusterId, IdError, MemberId};
use crate::operator_statement::Scope;

const COORDINATOR: &str = "coordinator-";
const MEMBER: &str = "member-";
const PROBE: &str = "probe-";

/// The two addresses of a coordinator, each `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorAddress {
    /// The address for clients and agents.
    pub client: String,
    /// The address for the other coordinators.
    pub peer: String,
}

/// The addresses of a member that joined or moved after the other agents were configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAddress {
    /// The `host:port` at which the member serves clients.
    pub client: String,
    /// The `host:port` at which its agent answers the other agents.
    pub agent: String,
    /// Its health checks, as in an agent's configuration.
    pub probes: Vec<String>,
}

impl Charter {
    /// Returns the recorded addresses of the listed coordinators, by id.
    pub fn coordinator_addresses(&self) -> BTreeMap<u64, CoordinatorAddress> {
        let of = |id| {
            let (client, peer) = pair(self.value(&Scope::All, &format!("{COORDINATOR}{id}"))?)?;
            Some((id, CoordinatorAddress { client, peer }))
        };
        self.node_ids().filter_map(of).collect()
    }

    /// Records the addresses of coordinator `id`.
    ///
    /// # Errors
    /// The addresses have more than 199 bytes together, or are not printable ASCII.
    pub fn set_coordinator_address(
        &mut self,
        id: u64,
        address: &CoordinatorAddress,
    ) -> Result<(), IdError> {
        let value = format!("{},{}", address.client, address.peer);
        self.set_value(Scope::All, &format!("{COORDINATOR}{id}"), &value)
    }

    /// Returns the recorded addresses of the listed members of `cluster`.
    pub fn member_addresses(&self, cluster: &ClusterId) -> BTreeMap<MemberId, MemberAddress> {
        let scope = Scope::Cluster(cluster.clone());
        let of = |line: &RuleLine| {
            let member: MemberId = line.rule.as_str().strip_prefix(MEMBER)?.parse().ok()?;
            self.member(cluster, &member)?;
            let (client, agent) = pair(line.value.as_str())?;
            let probes = self.value(&scope, &format!("{PROBE}{member}"));
            let probes = probes.into_iter().flat_map(|all| all.split('|')).map(str::to_owned);
            Some((member, MemberAddress { client, agent, probes: probes.collect() }))
        };
        self.rule.iter().filter(|line| line.scope == scope).filter_map(of).collect()
    }

    /// Records the addresses of a member.
    ///
    /// # Errors
    /// The member's name has more than 56 bytes, or its addresses or its probes more than 199.
    pub fn set_member_address(
        &mut self,
        cluster: &ClusterId,
        member: &MemberId,
        address: &MemberAddress,
    ) -> Result<(), IdError> {
        let scope = Scope::Cluster(cluster.clone());
        let value = format!("{},{}", address.client, address.agent);
        self.set_value(scope.clone(), &format!("{MEMBER}{member}"), &value)?;
        let probe = format!("{PROBE}{member}");
        if address.probes.is_empty() {
            self.rule.retain(|line| line.scope != scope || line.rule.as_str() != probe);
            return Ok(());
        }
        self.set_value(scope, &probe, &address.probes.join("|"))
    }

    /// Removes the address lines of coordinators and members that the charter does not list.
    pub fn drop_unlisted_addresses(&mut self) {
        let is_stale = |line: &RuleLine| {
            let rule = line.rule.as_str();
            match &line.scope {
                Scope::All => {
                    let id = rule.strip_prefix(COORDINATOR).and_then(crate::text::decimal);
                    id.is_some_and(|id| self.node_ids().all(|listed| listed != id))
                }
                Scope::Cluster(cluster) => {
                    let member = rule.strip_prefix(MEMBER).or_else(|| rule.strip_prefix(PROBE));
                    let member = member.and_then(|member| member.parse().ok());
                    member.is_some_and(|member| self.member(cluster, &member).is_none())
                }
            }
        };
        self.rule = self.rule.iter().filter(|line| !is_stale(line)).cloned().collect();
    }

    pub(super) fn value(&self, scope: &Scope, rule: &str) -> Option<&str> {
        let line = self.rule.iter().find(|line| line.rule.as_str() == rule && line.scope == *scope);
        line.map(|line| line.value.as_str())
    }

    /// Replaces the line of `rule` in `scope`, keeping the `rule` lines in canonical order.
    pub(super) fn set_value(
        &mut self,
        scope: Scope,
        rule: &str,
        value: &str,
    ) -> Result<(), IdError> {
        let new = RuleLine { scope, rule: rule.parse()?, value: value.parse()? };
        self.rule.retain(|line| line.scope != new.scope || line.rule != new.rule);
        self.rule.push(new);
        self.rule.sort_by_cached_key(ToString::to_string);
        Ok(())
    }

    /// Sets a rule whose name and value are made of constants, numbers and labels.
    pub(super) fn set_valid(&mut self, scope: Scope, rule: &str, value: impl ToString) {
        self.set_value(scope, rule, &value.to_string())
            .expect("both words are valid by construction");
    }
}

/// Splits `host:port,host:port`.
fn pair(value: &str) -> Option<(String, String)> {
    let is_address = |text: &str| {
        let is_host = |host: &str| !host.is_empty() && !host.contains([',', '/', '@', '=']);
        text.rsplit_once(':')
            .is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok())
    };
    let (first, second) = value.split_once(',')?;
    (is_address(first) && is_address(second)).then(|| (first.to_owned(), second.to_owned()))
}
