//! The flags that describe a guarded cluster, and the members and playbooks that follow from them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use quorate_attest::id::{AdapterName, ClusterId, MemberId};
use quorate_node::playbook::Playbook;
use quorate_node::probe::Probe;
use quorate_ops::deployment::system::{QFS_PLAYBOOKS, System, qfs};
use quorate_ops::deployment::{Addresses, Member, PinnedPlaybook};
use quorate_ops::failure::Failure;
use quorate_ops::files::playbook;

use super::probe;
use super::system::{Named, SystemArgs};

/// A guarded cluster, as `init` and `join` take it.
#[derive(Debug, Args)]
pub(in crate::command) struct ClusterArgs {
    /// Name of the guarded cluster
    #[arg(long, value_name = "NAME")]
    pub cluster: ClusterId,
    /// Members and their client addresses or probe URLs, one agent each [default address: the name,
    /// with port 2379 for etcd, 50051 for inferadb-ledger, 10332 for neo, 5432 for postgres, else 80]
    #[arg(long, value_delimiter = ',', required = true, value_name = "NAME[=HOST:PORT],…")]
    pub members: Vec<NamedMember>,
    /// Adapter that executes remediations, such as `process` or `etcd`
    #[arg(long, default_value = "process", value_name = "NAME")]
    pub adapter: AdapterName,
    /// Health check of a member, repeatable; may contain {member} and {address} [default: the
    /// adapter's own, the member's URL, redis or postgres on their ports, else tcp://{address}]
    #[arg(long, value_name = "URL")]
    pub probe: Vec<String>,
    /// Start command of a member, split at spaces and run without a shell; may contain {member}
    /// and {address} [default for etcd, inferadb-ledger, neo and postgres: generated]
    #[arg(long, value_name = "COMMAND")]
    pub command: Option<String>,
    /// Playbook to pin in the charter and copy to each agent [default: the adapter's own]
    #[arg(long = "playbook", value_name = "FILE")]
    pub playbooks: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) system: SystemArgs,
}

/// A member and its client address.
#[derive(Debug, Clone)]
pub(in crate::command) struct NamedMember {
    pub name: MemberId,
    pub address: Option<String>,
    /// The address, if it was given as a URL such as `redis://host:port`.
    pub url: Option<String>,
}

impl FromStr for NamedMember {
    type Err = <MemberId as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, address) = text.split_once('=').unwrap_or((text, ""));
        let (name, (address, url)) = (name.trim(), probe::split(address.trim()));
        let address = (!address.is_empty()).then(|| address.to_owned());
        Ok(Self { name: name.parse()?, address, url: url.map(str::to_owned) })
    }
}

/// Returns warnings about flags that are valid but probably not what was meant.
pub(in crate::command) fn warnings(args: &ClusterArgs, members: &[Member]) -> Vec<String> {
    let mut warnings = Vec::from_iter(incomplete(args));
    if args.command.as_ref().is_some_and(|command| command.contains(['"', '\''])) {
        warnings.push(
            "--command is split at spaces and its quotes are passed on as they are; edit `command` \
             in the agents' configuration if an argument contains a space"
                .to_owned(),
        );
    }
    for (flag, texts) in [("--command", args.command.as_slice()), ("--probe", &args.probe[..])] {
        let names = texts.iter().flat_map(|text| text.split('{').skip(1));
        let unknown = names.filter_map(|rest| Some(rest.split_once('}')?.0)).find(|name| {
            let is_word = !name.is_empty() && name.chars().all(char::is_alphabetic);
            is_word && !matches!(*name, "member" | "address")
        });
        warnings.extend(unknown.map(|name| {
            format!("{flag}: {{{name}}} is not replaced; the placeholders are {{member}} and {{address}}")
        }));
    }
    let includes = members.iter().filter_map(|member| member.include.as_ref());
    warnings.extend(includes.flat_map(|it| it.warnings.clone()).collect::<BTreeSet<_>>());
    warnings.extend(probe::warning(args, members));
    if System::of(args.adapter.as_str()).is_some_and(|it| args.system.lacks_scratch_vault(it)) {
        warnings
            .push("without --scratch-vault the agents cannot recover a dead cluster".to_owned());
    }
    warnings
}

fn pinned(path: &Path) -> Result<PinnedPlaybook, Failure> {
    let (playbook, text) = playbook::read(path)?;
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| Failure::file(path, "its name is not UTF-8"))?;
    // Agents load only files that end in `.toml`.
    let file = format!("{}.toml", name.strip_suffix(".toml").unwrap_or(name));
    Ok(PinnedPlaybook { playbook, file, text })
}

/// Returns the playbooks of `--playbook`, or else those shipped for the system.
pub(in crate::command) fn playbooks(
    args: &ClusterArgs,
    members: &[Member],
) -> Result<Vec<PinnedPlaybook>, Failure> {
    let is_complete = members.iter().all(|member| member.include.is_some());
    let is_qfs = args.adapter.as_str() == "qfs";
    let own = System::of(args.adapter.as_str()).map(System::playbooks);
    let own = own.or(is_qfs.then_some(QFS_PLAYBOOKS));
    let Some(own) = own.filter(|_| is_complete && args.playbooks.is_empty()) else {
        return args.playbooks.iter().map(|path| pinned(path)).collect();
    };
    let mut shipped = Vec::new();
    for (file, text) in own {
        let playbook =
            Playbook::parse(text).map_err(|why| playbook::refused(Path::new(file), &why))?;
        let mut observers = playbook.detect.signals.iter().map(|signal| signal.observers);
        if observers.all(|needed| usize::try_from(needed).is_ok_and(|n| n <= members.len())) {
            let (file, text) = ((*file).to_owned(), (*text).to_owned());
            shipped.push(PinnedPlaybook { playbook, file, text });
        }
    }
    Ok(shipped)
}

/// Explains why the agents of a known system get no gate and no adapter, if that is so.
fn incomplete(args: &ClusterArgs) -> Option<String> {
    if System::of(args.adapter.as_str())? == System::Neo {
        let why = "without --neo-config the agents get no [adapter.neo], and can neither force a \
                   view change nor ban a validator";
        return (!args.system.has_neo_config()).then(|| why.to_owned());
    }
    (args.command.is_some() && !args.system.has_data_dir()).then(|| {
        format!(
            "with --command and without --data-dir the agents get no [gate] and no [adapter.{}], \
             and cannot recover a dead cluster",
            args.adapter
        )
    })
}

pub(in crate::command) fn members(
    args: &ClusterArgs,
    coordinators: &[Addresses],
) -> Result<Vec<Member>, Failure> {
    let system = System::of(args.adapter.as_str());
    let port = system.map_or(80, System::client_port);
    let address = |named: &NamedMember| {
        named.address.clone().unwrap_or_else(|| format!("{}:{port}", named.name))
    };
    let addresses: Vec<String> = args.members.iter().map(address).collect();
    let each = args.members.iter().zip(&addresses);
    let mut members: Vec<Member> =
        each.map(|(named, address)| member(args, &named.name, address)).collect();
    let bridge = args.system.qfs_bridge(args.adapter.as_str())?;
    for member in &mut members {
        member.include = bridge.map(qfs::include);
    }
    match (system, incomplete(args)) {
        (Some(_), _) if args.members.iter().any(|named| named.url.is_some()) => {
            let message = format!("--members: with --adapter {}, give HOST:PORT", args.adapter);
            return Err(Failure::usage(message).help("leave out the URL's scheme and path"));
        }
        (Some(system), None) => {
            let named = members.iter().zip(&addresses);
            let named: Vec<Named<'_>> = named
                .map(|(one, address)| Named { name: &one.name, address, command: &one.command })
                .collect();
            let all = args.system.members(system, &named, coordinators)?;
            for (member, own) in members.iter_mut().zip(&all) {
                member.include = Some(system.include(&args.adapter, own, &all));
                if args.probe.is_empty() {
                    member.probe = system.probe(own);
                }
            }
        }
        (_, why) if args.system.is_given() && bridge.is_none() => {
            return Err(Failure::usage(why.unwrap_or_else(|| {
                "--data-dir and the flags listed with it need --adapter etcd, inferadb-ledger, neo or postgres"
                    .to_owned()
            }))
            .help("quorate init --help"));
        }
        (Some(_) | None, _) => {}
    }
    for Member { name, probe, .. } in &members {
        probe.split('\n').try_for_each(|one| one.parse::<Probe>().map(drop)).map_err(|why| {
            Failure::usage(format!("the probe of {name} is invalid: {why}"))
                .help("check --probe and the member's address in --members")
        })?;
    }
    Ok(members)
}

fn member(args: &ClusterArgs, name: &MemberId, address: &str) -> Member {
    let filled = |text: &str| text.replace("{member}", name.as_str()).replace("{address}", address);
    let command = args.command.as_deref().unwrap_or_default();
    Member {
        name: name.clone(),
        domain: None,
        probe: filled(&probe::of(args, name, address)),
        command: command.split_whitespace().map(filled).collect(),
        pid_file: PathBuf::from("data/member.pid"),
        ban_list: None,
        include: None,
    }
}
