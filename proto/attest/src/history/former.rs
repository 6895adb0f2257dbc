//! The hosts that members have left (rules version 3).
//!
//! A signed stop covers only the signer's host, so a member may still run on one that was replaced
//! (*one-writer*). Once it is known to have stopped there, it stays stopped: its gate needs a fresh
//! head, and every such head shows the replacement.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use derive_more::Display;

use super::{History, Orders};
use crate::agent_statement::Effect;
use crate::charter::{AgentLine, Charter, RETIRED_OFF, Version};
use crate::declaration::Declaration;
use crate::id::{ClusterId, MemberId, ProposalId};
use crate::key::KeyId;
use crate::leaf::Leaf;
use crate::mutant;
use crate::proposal::{FORMER_PARAM, Param, Proposal};
use crate::remediation::Kind;

/// A host on which a member ran before, written `<member>/<id of its agent's last key>`.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize, Display,
)]
#[display("{member}/{key}")]
pub struct FormerHost {
    /// The member.
    pub member: MemberId,
    /// The id of its agent's last key.
    pub key: String,
}

impl FormerHost {
    fn of(line: &AgentLine) -> Self {
        Self { member: line.member.clone(), key: line.key.id().to_string() }
    }

    /// Returns the parameter by which operators attest that the member is stopped there.
    pub fn attested(&self, how: &str) -> Option<Param> {
        format!("{FORMER_PARAM} {self} attest:{how}").parse().ok()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
enum State {
    /// Its key left the charter, and no other host has taken its place.
    Revoked,
    /// It was replaced, and the member may still run there.
    Replaced,
    /// It was replaced, and the member has stopped there.
    Stopped,
}

/// What the action in the slot shows once it is effective.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct PendingChange {
    proposal: ProposalId,
    attests: Vec<FormerHost>,
    isolates: Option<MemberId>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Hosts {
    former: BTreeMap<FormerHost, State>,
    /// The members that are stopped behind a closed gate.
    isolated: BTreeSet<MemberId>,
    pending: Option<PendingChange>,
}

impl Hosts {
    fn decide(&mut self, proposal: &Proposal) {
        let target = proposal.target_member();
        if proposal.kind == Kind::UnisolateMember {
            self.isolated.retain(|member| Some(member) != target.as_ref());
        }
        let closes = matches!(proposal.kind, Kind::IsolateMember | Kind::Failover)
            && proposal.single("gate").is_some_and(|gate| gate.value.as_str() == "closed")
            && proposal.ttl().is_none();
        let isolates = target.filter(|_| closes);
        let attests: Vec<_> =
            self.former.keys().filter(|host| is_attested(host, proposal)).cloned().collect();
        let matters = isolates.is_some() || !attests.is_empty();
        self.pending =
            matters.then(|| PendingChange { proposal: proposal.id(), attests, isolates });
    }

    fn confirm(&mut self, proposal: ProposalId) {
        let Some(pending) = self.pending.take_if(|it| it.proposal == proposal) else { return };
        self.isolated.extend(pending.isolates);
        for (host, state) in &mut self.former {
            if *state == State::Replaced && pending.attests.contains(host) {
                *state = State::Stopped;
            }
        }
    }
}

fn is_attested(host: &FormerHost, proposal: &Proposal) -> bool {
    proposal.attested_hosts().any(|named| named == host.to_string())
}

impl History {
    /// Lists the former hosts of `cluster` on which a member may still run.
    pub fn former_hosts(&self, cluster: &ClusterId) -> impl Iterator<Item = &FormerHost> {
        let all = self.v3.hosts.get(cluster).into_iter().flat_map(|hosts| &hosts.former);
        all.filter(|(_, state)| **state == State::Replaced).map(|(host, _)| host)
    }

    /// Lists the former hosts that `proposal` has to attest as stopped, and does not. It has to if it
    /// makes a member the only writer, whichever member they belong to.
    pub fn unattested_hosts(&self, proposal: &Proposal) -> Vec<&FormerHost> {
        let promotes = matches!(proposal.kind, Kind::Failover | Kind::ActivateRegion);
        let applies = (promotes || Declaration::declares(proposal))
            && self.charter.fails_closed(&proposal.cluster)
            && !mutant::is("stop-covers-former-hosts");
        let is_spared = |host: &FormerHost| {
            mutant::is("writers-former-host-unasked")
                && proposal
                    .single("survivor")
                    .is_some_and(|it| it.value.as_str() == host.member.as_str())
        };
        let hosts = self.former_hosts(&proposal.cluster);
        hosts.filter(|host| applies && !is_attested(host, proposal) && !is_spared(host)).collect()
    }

    /// Returns whether the log records that another host has replaced the one with `key`.
    pub fn has_replaced(&self, key: KeyId) -> bool {
        let mut former = self.v3.hosts.values().flat_map(|hosts| &hosts.former);
        former.any(|(host, state)| host.key == key.to_string() && *state != State::Revoked)
            || self.charter.retired_keys().any(|(_, retired, _)| retired == key)
    }

    /// Returns whether `member` still has the host that has or had `key`, or without one its first host.
    pub fn is_present_host(
        &self,
        cluster: &ClusterId,
        member: &MemberId,
        key: Option<KeyId>,
    ) -> bool {
        if mutant::is("device-outlives-its-host") {
            return true;
        }
        let former = || self.v3.hosts.get(cluster).into_iter().flat_map(|hosts| &hosts.former);
        let mut own = former().filter(|(host, _)| host.member == *member);
        if let Some(key) = key {
            let agents = self.charter.agents(cluster).filter(|line| line.member == *member);
            return agents.flat_map(|line| self.charter.host_keys(line)).any(|id| id == key)
                || own
                    .any(|(host, state)| *state == State::Revoked && host.key == key.to_string());
        }
        // A line that attests a host which this log does not know may be about any member.
        let may_be_own = |(of, key, value): (&ClusterId, KeyId, &str)| {
            let is_unknown = former().all(|(host, _)| host.key != key.to_string());
            of == cluster && (value == member.as_str() || value == RETIRED_OFF && is_unknown)
        };
        own.all(|(_, state)| *state == State::Revoked)
            && !self.charter.retired_keys().any(may_be_own)
    }

    /// Records what a decision or an outcome shows about hosts. Call it before applying the leaf.
    pub(super) fn note_hosts(&mut self, leaf: &Leaf) {
        let Some(cluster) = leaf.cluster().filter(|_| self.charter.version() >= Version::V3) else {
            return;
        };
        let slot = self.clusters.get(cluster).and_then(|known| known.slot());
        let rolls_back = slot.is_some_and(|slot| slot.orders == Orders::Rollback);
        let mut hosts = self.v3.hosts.remove(cluster).unwrap_or_default();
        if let Leaf::Decision(decision) = leaf {
            hosts.decide(&decision.proposal);
        } else if let Leaf::Outcome(outcome) = leaf {
            let report = &outcome.report.statement;
            if report.effect == Effect::Effective && !rolls_back {
                hosts.confirm(report.proposal);
            }
        }
        self.keep_hosts(cluster, hosts);
    }

    /// Records the hosts that `next` replaces. Call it before `next` takes effect.
    pub(super) fn amend_hosts(&mut self, next: &Charter) {
        if next.version() < Version::V3 {
            return;
        }
        // A recovered log may lack a member's return.
        let is_whole = next.origin == self.charter.origin && next.settlement().is_none();
        let mut all = std::mem::take(&mut self.v3.hosts);
        all.values_mut().filter(|_| !is_whole).for_each(|hosts| hosts.isolated.clear());
        let stays = |old: &AgentLine| {
            next.agent(old.key.name()).is_some_and(|new| {
                (&new.cluster, &new.member) == (&old.cluster, &old.member)
                    && next.is_host_key(new, &old.key)
            })
        };
        for old in self.charter.agent.iter().filter(|old| !stays(old)) {
            let hosts = all.entry(old.cluster.clone()).or_default();
            hosts.former.insert(FormerHost::of(old), State::Revoked);
        }
        for new in &next.agent {
            let Some(hosts) = all.get_mut(&new.cluster) else { continue };
            let is_back = |host: &FormerHost| {
                host.member == new.member
                    && next.host_keys(new).any(|id| id.to_string() == host.key)
            };
            hosts.former.retain(|host, _| !is_back(host));
            let old = self.charter.agent(new.key.name());
            if old.is_some_and(stays) {
                continue;
            }
            let is_stopped = hosts.isolated.contains(&new.member) || self.is_buried(new);
            let is_stopped = is_stopped && is_whole || mutant::is("replacement-stops-host");
            for (host, state) in &mut hosts.former {
                if host.member == new.member && *state == State::Revoked {
                    *state = if is_stopped { State::Stopped } else { State::Replaced };
                }
            }
        }
        // The lines also name hosts that were replaced under older rules, or in a lost log.
        for (cluster, key, value) in next.retired_keys() {
            let (former, key) =
                (&mut all.entry(cluster.clone()).or_default().former, key.to_string());
            if value == RETIRED_OFF {
                let named = former.iter_mut().filter(|(host, _)| host.key == key);
                named.for_each(|(_, state)| *state = State::Stopped);
            } else if let Ok(member) = value.parse()
                && next.agents(cluster).all(|line| line.key.id().to_string() != key)
            {
                former.entry(FormerHost { member, key }).or_insert(State::Replaced);
            }
        }
        all.into_iter().for_each(|(cluster, hosts)| self.keep_hosts(&cluster, hosts));
    }

    /// Returns whether a declaration that has taken effect keeps the agent's member stopped.
    fn is_buried(&self, agent: &AgentLine) -> bool {
        self.cluster(&agent.cluster).is_some_and(|known| {
            known.standing.dead_members.contains_key(&agent.member)
                && known.standing.survivor.as_ref().is_some_and(|survivor| survivor.runs)
        })
    }

    fn keep_hosts(&mut self, cluster: &ClusterId, hosts: Hosts) {
        if hosts != Hosts::default() {
            self.v3.hosts.insert(cluster.clone(), hosts);
        }
    }
}
