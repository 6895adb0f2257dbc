//! The flags that describe a guarded cluster.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use clap::builder::ArgPredicate;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use quorate_attest::id::{AdapterName, ClusterId};
use quorate_member::profile::{Flags, MAKE_CERTIFICATES};
use quorate_ops::deployment::{ClusterOptions, NamedMember};
use quorate_systems as systems;
use quorate_systems::system_file::{self, SystemFile};

use super::system::SystemArgs;

/// A guarded cluster, as `init` and `join` take it.
#[derive(Debug, Args)]
pub(in crate::command) struct ClusterArgs {
    /// Name of the guarded cluster
    #[arg(long, value_name = "NAME")]
    pub cluster: ClusterId,
    /// Members and their client addresses or probe URLs, one agent each [default address: the name,
    /// with port 26657 for cometbft, 2379 for etcd, 50051 for inferadb-ledger, 10332 for neo, 5432 for postgres, else 80]
    #[arg(long, value_delimiter = ',', required = true, value_name = "NAME[=HOST:PORT],…")]
    pub members: Vec<NamedMember>,
    /// Adapter that executes remediations, such as `process` or `etcd`
    #[arg(
        long,
        default_value = "process",
        value_name = "NAME",
        default_value_if("system_file", ArgPredicate::IsPresent, system_file::NAME)
    )]
    pub adapter: AdapterName,
    /// File that describes the guarded system in plain commands, or the name of a shipped one: consul,
    /// galera, mongodb or zookeeper
    #[arg(long = "system", value_name = "FILE", conflicts_with = "adapter", group = "data",
        value_parser = |name: &str| SystemFile::load(name).map(Arc::new))]
    pub system_file: Option<Arc<SystemFile>>,
    /// Health check of a member, repeatable; may contain {member} and {address} [default: the
    /// adapter's own, the member's URL, redis or postgres on their ports, else tcp://{address}]
    #[arg(long, value_name = "URL")]
    pub probe: Vec<String>,
    /// Start command of a member, split at spaces and run without a shell; may contain {member}
    /// and {address} [default for cometbft, etcd, inferadb-ledger, neo and postgres: generated]
    #[arg(long, value_name = "COMMAND")]
    pub command: Option<String>,
    /// Playbook to pin in the charter and copy to each agent [default: the adapter's own]
    #[arg(long = "playbook", value_name = "FILE")]
    pub playbooks: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) system: SystemArgs,
}

impl ClusterArgs {
    /// Turns on `--make-certificates` if the system has it, and no flag says how its members are reached
    /// or started. At a private address or a name in `--members`, the user's clients expect plain HTTP.
    pub(in crate::command) fn secure_by_default(&mut self) {
        let flags = Flags::new(&serde_json::json!(self.system));
        let chosen = ["--unit", "--service", "--member-ca", "--peer-urls"];
        let addresses = || self.members.iter().filter_map(|member| member.address.as_deref());
        self.system.make_certificates |= self.command.is_none()
            && self.probe.is_empty()
            && (addresses().next().is_none() || addresses().any(is_public))
            && !flags.names().any(|flag| chosen.contains(&flag))
            && systems::profile(self.adapter.as_str())
                .is_some_and(|system| system.flags.contains(&MAKE_CERTIFICATES));
    }

    /// Returns whether the members get certificates from an authority of their own.
    pub(in crate::command) const fn makes_certificates(&self) -> bool {
        self.system.make_certificates
    }

    /// Returns the options from which the members and playbooks follow.
    pub(super) fn options(&self) -> ClusterOptions {
        let mut options = ClusterOptions::new(self.adapter.clone(), self.members.clone());
        options.probe.clone_from(&self.probe);
        options.command.clone_from(&self.command);
        options.playbooks.clone_from(&self.playbooks);
        options.flags = Flags::new(&serde_json::json!(self.system));
        options.system_file = self.system_file.as_ref().map(|it| it.template(&self.cluster));
        options
    }
}

/// The flags of [`ClusterArgs`] for `init`, which may also be given none of them. clap's own optional
/// groups cannot have nested arguments.
#[derive(Debug)]
pub(super) struct OptionalCluster(pub(super) Option<Box<ClusterArgs>>);

impl Args for OptionalCluster {
    fn augment_args(command: Command) -> Command {
        let others = Vec::from_iter(command.get_arguments().map(|it| it.get_id().clone()));
        ClusterArgs::augment_args(command).mut_args(|argument| {
            if others.contains(argument.get_id()) {
                argument
            } else if argument.get_id() == "cluster" {
                argument.required(false).requires_all(["dir", "network", "members"])
            } else {
                argument.required(false).requires("cluster").conflicts_with("actions")
            }
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for OptionalCluster {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = matches.contains_id("cluster").then(|| ClusterArgs::from_arg_matches(matches));
        Ok(Self(given.transpose()?.map(Box::new)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

/// Returns whether `address` has an IP address that the internet routes.
fn is_public(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|it| match it.ip().to_canonical() {
        IpAddr::V4(ip) => {
            // Carriers and overlay networks use the first range, and laboratories the second.
            let is_reserved = matches!(ip.octets(), [100, 64..=127, ..] | [198, 18 | 19, ..]);
            let is_local = ip.is_private() || ip.is_loopback() || ip.is_link_local();
            !(is_local || is_reserved || ip.is_documentation())
        }
        IpAddr::V6(ip) => matches!(ip.segments(), [0x2000..=0x3fff, ..]),
    })
}
