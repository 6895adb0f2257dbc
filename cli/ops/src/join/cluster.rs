//! The description of a guarded cluster, from which new agents are configured.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_attest::id::{AdapterName, ClusterId, MemberId, NetworkName};

use crate::deployment::{Deployment, HostPort, Member, Patience, PinnedPlaybook, Policy};
use crate::failure::Failure;

/// A function that describes a cluster from the caller's record of it.
pub type Describe<'a> = &'a dyn Fn(&Query) -> Result<Cluster, Failure>;

/// The new addresses of a member.
#[derive(Debug, Clone)]
pub struct Place {
    /// The address at which it serves clients.
    pub client: HostPort,
    /// Its agent's listener, unless the default port on the same host will do.
    pub agent: Option<HostPort>,
}

/// A cluster, and how it differs from its record.
#[derive(Debug, Clone)]
pub struct Query {
    /// Its name.
    pub cluster: ClusterId,
    /// The members that joined or moved.
    pub places: BTreeMap<MemberId, Place>,
    /// Its members now, or `None` if the charter does not have the cluster yet.
    pub members: Option<BTreeSet<MemberId>>,
    /// The path of `quorate` on the new agent's host.
    pub program: Option<String>,
}

impl Query {
    /// Returns the state of `cluster` according to `charter`.
    pub(super) fn of(charter: &Charter, cluster: &ClusterId) -> Self {
        let places = charter.member_addresses(cluster).into_iter().filter_map(|(member, at)| {
            Some((member, Place { client: at.client.parse().ok()?, agent: at.agent.parse().ok() }))
        });
        let members = || charter.members(cluster).map(|line| line.member.clone()).collect();
        Self {
            cluster: cluster.clone(),
            places: places.collect(),
            members: charter.cluster(cluster).map(|_| members()),
            program: None,
        }
    }
}

/// A guarded cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub(super) name: ClusterId,
    pub(super) adapter: AdapterName,
    pub(super) members: Vec<Member>,
    /// The agents' listeners for peer statements.
    pub(super) agents: BTreeMap<MemberId, HostPort>,
    pub(super) playbooks: Vec<PinnedPlaybook>,
    /// The directory of its record, which also holds the authority of its members if they have one.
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
                .help(format!("make the request again with --agent {member}=HOST:PORT"))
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
        Deployment {
            network: network.clone(),
            cluster: self.name.clone(),
            adapter: self.adapter.clone(),
            members: self.members.clone(),
            coordinators: Vec::new(),
            shared_hosts: Vec::new(),
            faults: 0,
            operators: Vec::new(),
            policy: Policy::real(self.members.len()),
            playbooks: self.playbooks.clone(),
            patience: Patience::REAL,
            raft: None,
            reader_listen: None,
            is_local: false,
        }
    }
}
