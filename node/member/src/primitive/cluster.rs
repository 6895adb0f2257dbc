//! The primitives that measure a whole cluster, and find its faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;

use super::{Action, Finding, Observation};

/// An adapter's knowledge of the guarded cluster, which the agent and other adapters use.
#[async_trait]
pub trait ClusterView: Send + Sync + fmt::Debug {
    /// Takes the measurements that playbooks and closing checks may name. No effect.
    ///
    /// It may be called every five seconds. `None` selects the adapter's probe, which may be costly.
    async fn signals(&self, _action: &Action, _deadline: Duration) -> Option<Observation> {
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
