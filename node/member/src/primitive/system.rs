//! A guarded system, as the agent sees it: the primitives that it has.

use std::sync::Arc;

use tokio::sync::watch;

use super::alone::{AloneSettings, StartAlone};
use super::ban::Enforcement;
use super::chain::{Chain, Others};
use super::operation::{Operations, OwnActions};
use super::{MemberReader, Snapshots};
use crate::copies::Copies;
use crate::host::disk_lock::DiskLock;
use crate::lineage::Lineage;
use crate::membership::Joiner;
use crate::primitive::cluster::{ClusterView, Detector};
use crate::primitive::starts::Starts;
use crate::replication::Group;
use crate::service::Service;

/// The primitives of one system on this host. It leaves out those that it lacks.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "each role is what its type describes")]
pub struct System {
    /// Its name in messages. Without one, it has that of its first procedure.
    pub name: &'static str,
    /// Limitations of the real system.
    pub gaps: &'static [&'static str],
    pub reader: Option<Arc<dyn MemberReader>>,
    pub cluster: Option<Arc<dyn ClusterView>>,
    pub chain: Option<Arc<dyn Chain>>,
    /// The cell that the agent fills with the other members' newest readings, about once a second.
    pub others: Option<watch::Sender<Arc<Others>>>,
    pub detector: Option<Arc<dyn Detector>>,
    pub starts: Option<Arc<dyn Starts>>,
    pub rehearsal: Option<Arc<dyn StartAlone>>,
    pub joins: Option<Joiner>,
    pub snapshots: Option<Arc<dyn Snapshots>>,
    /// Its part in the restarts of its member.
    pub restarts: Option<Arc<dyn Operations>>,
    /// The way in which its survivor goes on alone.
    pub alone: Option<Survival>,
    /// The actions that it executes itself.
    pub actions: Option<OwnActions>,
    /// Its list of banned peers.
    pub bans: Option<Enforcement>,
    /// Its members' replication, if it fails over.
    pub replication: Option<Group>,
}

/// The primitives of a start alone, and the member that they act on.
#[derive(Debug)]
pub struct Survival {
    /// The primitives.
    pub system: Arc<dyn StartAlone>,
    /// The ways in which they differ from other systems'.
    pub settings: AloneSettings,
    /// The member's name.
    pub member: String,
    /// Without one, the agent can only vote.
    pub service: Option<Service>,
    /// The main data directory. Its copies put every further directory back, too.
    pub copies: Copies,
    /// Held during all work on the member's files.
    pub disk: Option<DiskLock>,
    /// The forks of the member's history.
    pub lineage: Lineage,
}
