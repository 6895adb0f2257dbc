//! The flags that describe a guarded cluster.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::builder::ArgPredicate;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use quorate_attest::id::{AdapterName, ClusterId};
use quorate_member::profile::MAKE_CERTIFICATES;
use quorate_ops::deployment::{ClusterOptions, NamedMember};
use quorate_ops::description::{Sketch, options};
use quorate_ops::failure::Failure;
use quorate_systems as systems;
use quorate_systems::system_file::{self, SystemFile};
use toml::{Table, Value};

use super::system::SystemArgs;

const CERTIFICATES: &str = "make_certificates";

/// A guarded cluster, as `init` takes it.
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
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
        default_value_if("system", ArgPredicate::IsPresent, system_file::NAME)
    )]
    pub adapter: AdapterName,
    /// File that describes the guarded system in plain commands, or the name of a shipped one: consul,
    /// galera, mongodb or zookeeper
    #[arg(id = "system", long = "system", value_name = "FILE", conflicts_with = "adapter",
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
    keys: SystemArgs,
}

impl ClusterArgs {
    /// Turns on `--make-certificates` if the system has it, and no flag says how its members are reached
    /// or started. At a private address or a name in `--members`, the user's clients expect plain HTTP.
    pub(super) fn secure_by_default(&mut self) {
        let flags = options::flags(&self.keys.0);
        let chosen = ["--unit", "--service", "--member-ca", "--peer-urls"];
        let addresses = || self.members.iter().filter_map(|member| member.address.as_deref());
        let is_secured = self.command.is_none()
            && self.probe.is_empty()
            && (addresses().next().is_none() || addresses().any(is_public))
            && !flags.names().any(|flag| chosen.contains(&flag))
            && systems::profile(self.adapter.as_str())
                .is_some_and(|system| system.flags.contains(&MAKE_CERTIFICATES));
        if is_secured {
            self.keys.0.insert(CERTIFICATES.to_owned(), true.into());
        }
    }

    /// Returns whether the members get certificates from an authority of their own.
    pub(super) fn makes_certificates(&self) -> bool {
        self.keys.0.contains_key(CERTIFICATES)
    }

    /// Returns the table `[cluster.NAME]`. Playbooks below `home` get paths that start there.
    pub(super) fn table(&self, home: Option<&Path>) -> Result<Table, Failure> {
        let absolute =
            |path: &Path| std::path::absolute(path).map_err(|why| Failure::file(path, why));
        let (home, mut playbooks) = (home.map(absolute).transpose()?, Vec::new());
        for path in &self.playbooks {
            let path = absolute(path)?;
            let short = home.as_ref().and_then(|home| path.strip_prefix(home).ok());
            playbooks.push(short.unwrap_or(&path).to_string_lossy().into_owned());
        }
        let kind = match &self.system_file {
            Some(file) => ("system", Some(Value::from(file.name.as_str()))),
            None => ("adapter", Some(Value::from(self.adapter.as_str()))),
        };
        let list = |texts: Vec<String>| (!texts.is_empty()).then(|| Value::from(texts));
        let general = [
            kind,
            ("members", Some(Sketch::members(&self.members))),
            ("probe", list(self.probe.clone())),
            ("command", self.command.as_deref().map(Value::from)),
            ("playbooks", list(playbooks)),
        ];
        let mut table = self.keys.anchored()?;
        table.extend(general.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        Ok(table)
    }

    /// Returns the options from which the members and playbooks follow.
    pub(super) fn options(&self) -> ClusterOptions {
        let mut options = ClusterOptions::new(self.adapter.clone(), self.members.clone());
        options.probe.clone_from(&self.probe);
        options.command.clone_from(&self.command);
        options.playbooks.clone_from(&self.playbooks);
        options.flags = options::flags(&self.keys.0);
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
                argument.required(false).requires_all(["place", "network", "members"])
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
