//! The optional roles of an adapter: everything that concerns no single action.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{Digest, MemberId, Word};
use quorate_attest::remediation::Kind;
use tokio::sync::watch;

use super::alone::{AloneSettings, StartAlone};
use super::chain::{Chain, Others};
use super::operation::Operations;
pub use super::starts::Starts;
use super::{Action, Finding, MemberReader, Observation, Precondition, Snapshots};
use crate::member::membership::Joiner;

/// The roles that an adapter has. A wrapper passes on the whole value, so it cannot omit a method.
#[derive(Debug, Clone, Default)]
#[allow(missing_docs, reason = "each field is the role that its type describes")]
pub struct Roles<'a> {
    pub cluster: Option<&'a dyn ClusterView>,
    pub member: Option<&'a dyn MemberControl>,
    pub detector: Option<&'a dyn Detector>,
    pub bans: Option<&'a dyn Bans>,
    pub reader: Option<&'a dyn MemberReader>,
    pub starts: Option<&'a dyn Starts>,
    pub chain: Option<&'a dyn Chain>,
    /// The cell from which a chain reads the other members' newest readings.
    pub others: Option<&'a watch::Sender<Arc<Others>>>,
    pub rehearsal: Option<&'a dyn StartAlone>,
    pub joins: Option<Joiner>,
    pub snapshots: Option<&'a dyn Snapshots>,
    pub alone: Option<&'a AloneSettings>,
    /// The system's part in the restarts that another adapter executes.
    pub restarts: Option<&'a dyn Operations>,
}

impl Roles<'_> {
    /// Returns these roles, and those of `other` that they lack.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            cluster: self.cluster.or(other.cluster),
            member: self.member.or(other.member),
            detector: self.detector.or(other.detector),
            bans: self.bans.or(other.bans),
            reader: self.reader.or(other.reader),
            starts: self.starts.or(other.starts),
            chain: self.chain.or(other.chain),
            others: self.others.or(other.others),
            rehearsal: self.rehearsal.or(other.rehearsal),
            snapshots: self.snapshots.or(other.snapshots),
            joins: self.joins.or(other.joins),
            alone: self.alone.or(other.alone),
            restarts: self.restarts.or(other.restarts),
        }
    }

    /// Returns the member's [position](ClusterView::position), if the adapter can measure one now.
    pub async fn position(self, deadline: Duration) -> Option<u64> {
        self.cluster?.position(deadline).await
    }
}

/// An adapter's knowledge of the guarded cluster, which the agent and other adapters use.
#[async_trait]
pub trait ClusterView: Send + Sync + fmt::Debug {
    /// Takes the measurements that playbooks and closing checks may name. No effect.
    ///
    /// It may be called every five seconds. `None` selects [`probe`](super::Adapter::probe), which may be costly.
    async fn signals(&self, _action: &Action, _deadline: Duration) -> Option<Observation> {
        None
    }

    /// Returns the current revision or height of this agent's member, if it has one and answers.
    ///
    /// The agent polls it, so it must be cheap.
    async fn position(&self, _deadline: Duration) -> Option<u64> {
        None
    }

    /// Returns the version of the program that each member runs, by member; `None` for one that does
    /// not answer. It is empty if the adapter knows no versions. No effect.
    async fn versions(&self, _deadline: Duration) -> BTreeMap<String, Option<String>> {
        BTreeMap::new()
    }

    /// Returns the guarded system's voters that are not among the charter's `members`, and whether
    /// each works. The agent polls the adapter that executes `remove-member`, so it must be cheap.
    async fn voters_outside(
        &self,
        _members: &BTreeSet<MemberId>,
        _deadline: Duration,
    ) -> BTreeMap<MemberId, bool> {
        BTreeMap::new()
    }

    /// Records the client address, `host:port`, at which the charter now has another member.
    fn note_address(&self, _member: &MemberId, _address: &str) {}
}

/// The role of the adapter that runs this agent's member.
#[async_trait]
pub trait MemberControl: Send + Sync + fmt::Debug {
    /// Records that the member has just answered this agent's probe, which ends its startup.
    fn note_answer(&self);

    /// Returns whether the member has started recently and has not answered since. Only a planned
    /// restart interrupts a startup.
    async fn is_starting(&self) -> bool;
}

/// The role of an adapter that finds the faults which trigger playbooks.
#[async_trait]
pub trait Detector: Send + Sync + fmt::Debug {
    /// Returns the current problems that `kind` remedies. No effect.
    ///
    /// For `force-view-change` it returns one finding for each candidate, best first. It is called
    /// once a second for that kind, and every five seconds for others.
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding>;
}

/// The role of an adapter that keeps a list of banned peers.
#[async_trait]
pub trait Bans: Send + Sync + fmt::Debug {
    /// Verifies that one of the digests in a proposal is evidence against its target, bound to its
    /// author. No effect. If the adapter cannot tell, observers abstain and only operators can ban.
    async fn evidence(&self, action: &Action, named: &[Digest], deadline: Duration)
    -> Precondition;

    /// Returns those of `targets` that one reading of a list shows as banned. The agent checks each
    /// of the others with [`prepare`](super::Adapter::prepare).
    async fn listed(&self, targets: &[Word], deadline: Duration) -> Result<Vec<Word>, String>;

    /// Describes whatever would keep this agent from finding or enforcing a ban. It changes nothing.
    async fn obstacles(&self, deadline: Duration) -> Vec<String> {
        let failure = self.listed(&[], deadline).await.err();
        Vec::from_iter(failure.map(|why| format!("the ban list cannot be read: {why}")))
    }
}
