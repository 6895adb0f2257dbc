//! The description of a guarded cluster, from which new agents are configured.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_attest::id::{AdapterName, ClusterId, MemberId, NetworkName};

use crate::deployment::{Deployment, HostPort, Member, PinnedPlaybook};
use crate::failure::Failure;

/// A function that describes a cluster from the deployment's file.
pub type Describe<'a> = &'a dyn Fn(&ClusterId) -> Result<Cluster, Failure>;

/// A guarded cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub(super) name: ClusterId,
    pub(super) adapter: AdapterName,
    pub(super) members: Vec<Member>,
    /// The agents' listeners for peer statements.
    pub(super) agents: BTreeMap<MemberId, HostPort>,
    pub(super) playbooks: Vec<PinnedPlaybook>,
    /// The directory that holds the authority of its members, if they have one.
    pub directory: PathBuf,
}

impl Cluster {
    /// Describes a cluster. `agents` are the listeners for peer statements, by member.
    pub fn new(
        name: ClusterId,
        adapter: AdapterName,
        members: Vec<Member>,
        agents: BTreeMap<MemberId, HostPort>,
        playbooks: Vec<PinnedPlaybook>,
    ) -> Self {
        Self { name, adapter, members, agents, playbooks, directory: PathBuf::new() }
    }

    pub(super) fn member(&self, member: &MemberId) -> Result<&Member, Failure> {
        self.members.iter().find(|one| one.name == *member).ok_or_else(|| {
            Failure::usage(format!("the address of {member} in cluster {} is unknown", self.name))
                .help("add it to the cluster's `members`")
        })
    }

    /// Returns whether `init` gives its agents fence devices.
    pub(super) fn has_devices(&self) -> bool {
        let files = self.members.iter().filter_map(|one| one.include.as_ref());
        let mut texts = files.flat_map(|it| [&it.text, &it.agent_tables]);
        texts.any(|text| text.contains("[adapter.fence.devices."))
    }

    /// Returns a deployment of this cluster alone, with the settings of `init`.
    pub(crate) fn deployment(&self, network: &NetworkName) -> Deployment {
        let Self { name, adapter, members, playbooks, .. } = self.clone();
        Deployment { playbooks, ..Deployment::new(network.clone(), name, adapter, members) }
    }
}
