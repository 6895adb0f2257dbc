//! A guarded system, as the agent sees it: the primitives that it has.

use std::sync::Arc;

use tokio::sync::watch;

use super::alone::StartAlone;
use super::chain::{Chain, Others};
use super::operation::Operations;
use super::role::{ClusterView, Detector, Starts};
use super::{Adapter, MemberReader, Snapshots};
use crate::member::membership::Joiner;

/// The primitives of one system on this host. It leaves out those that it lacks.
#[derive(Debug, Clone, Default)]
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
    /// The common procedures over its primitives. Each executes the kinds that it describes.
    pub procedures: Vec<Arc<dyn Adapter>>,
}
