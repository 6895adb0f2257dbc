//! `quorate init`: creates a charter, keys, and one directory per coordinator, agent and operator.

mod input;
mod neo;
mod probe;
mod system;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use quorate_attest::id::{AdapterName, ClusterId, MemberId, NetworkName};
use quorate_node::playbook::Playbook;
use quorate_node::probe::Probe;
use quorate_ops::deployment::system::System;
use quorate_ops::deployment::{
    Addresses, Deployment, Member, PORT_DEFAULT, Patience, PinnedPlaybook, Policy, RecoveryTime,
    addresses, coordinator_threshold, faults_default, parse_host, warning_lines, write,
};
use quorate_ops::failure::Failure;
use quorate_ops::files::playbook;
use quorate_proto::shell;
use serde::Serialize;

use self::system::{Named, SystemArgs};
use crate::args::parse_count;
use crate::env::Env;
use crate::exit::{Done, Exit};
use crate::output::time::span;
use crate::output::{Paper, Tone, View};

/// Arguments of `init`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate init ./prod --network example.org/prod --cluster shop --members n1,n2,n3,n4,n5
  quorate init ./q --network q.org --coordinators 4 --hosts a,b,c,d --cluster db --members n1,n2,n3
  quorate init ./kv --network q.org --hosts a,b,c --cluster kv --adapter etcd --members n1,n2,n3

With --adapter etcd or inferadb-ledger, each agent also gets its gate, adapter and playbooks.
With --adapter neo and --neo-config, it gets what view changes and bans need.
The network name prefixes every identity; signatures are valid only within one network.
init validates what it writes. It starts nothing and changes no existing file.")]
pub(crate) struct InitArgs {
    /// The directory to create
    dir: PathBuf,
    /// Prefix of all names in the deployment, such as example.org/prod
    #[arg(long, value_name = "NAME")]
    network: NetworkName,
    /// Name of the guarded cluster
    #[arg(long, value_name = "NAME")]
    cluster: ClusterId,
    /// Members and their client addresses or probe URLs, one agent each [default address: the name,
    /// with port 2379 for etcd, 50051 for inferadb-ledger, 10332 for neo, else 80]
    #[arg(long, value_delimiter = ',', required = true, value_name = "NAME[=HOST:PORT],…")]
    members: Vec<NamedMember>,
    /// Adapter that executes remediations, such as `process` or `etcd`
    #[arg(long, default_value = "process", value_name = "NAME")]
    adapter: AdapterName,
    /// Health check of a member, repeatable; may contain {member} and {address} [default: the
    /// adapter's own, the member's URL, redis or postgres on their ports, else tcp://{address}]
    #[arg(long, value_name = "URL")]
    probe: Vec<String>,
    /// Start command of a member, split at spaces and run without a shell; may contain {member}
    /// and {address} [default for etcd, inferadb-ledger and neo: generated]
    #[arg(long, value_name = "COMMAND")]
    command: Option<String>,
    /// Number of coordinators
    #[arg(long, default_value_t = 3, value_parser = parse_count, value_name = "3|4|5|7")]
    coordinators: u16,
    /// Number of Byzantine coordinators to tolerate [default: 0 of 3, 1 of 4, 0 of 5, 2 of 7]
    #[arg(long, value_name = "F")]
    faults: Option<u32>,
    /// The coordinators' hosts: one for all, or one for each
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1", value_name = "HOST,…",
        value_parser = parse_host)]
    hosts: Vec<String>,
    /// Client port of the first coordinator on a host; its peer port is the next one
    #[arg(long, default_value_t = PORT_DEFAULT, value_name = "PORT")]
    port: u16,
    /// Playbook to pin in the charter and copy to each agent [default: the adapter's own]
    #[arg(long = "playbook", value_name = "FILE")]
    playbooks: Vec<PathBuf>,
    /// Operators, who sign charters and vote
    #[arg(long, value_delimiter = ',', default_value = "ana,ben,chen", value_name = "NAME,…")]
    operators: Vec<String>,
    #[command(flatten)]
    system: Box<SystemArgs>,
}

/// A member and its client address.
#[derive(Debug, Clone)]
struct NamedMember {
    name: MemberId,
    address: Option<String>,
    /// The address, if it was given as a URL such as `redis://host:port`.
    url: Option<String>,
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

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InitView {
    directory: PathBuf,
    origin: String,
    charter: String,
    coordinators: usize,
    faults: u32,
    threshold: u32,
    operators: Vec<String>,
    agents: Vec<String>,
    endpoints: Vec<String>,
    playbooks: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery: Option<RecoveryTime>,
    warnings: Vec<String>,
    next_steps: Vec<String>,
}

impl View for InitView {
    fn draw(&self, paper: &mut Paper) {
        let safety = format!(
            "{}, {} cosignatures per certificate, {} Byzantine faults tolerated",
            self.coordinators, self.threshold, self.faults
        );
        paper.facts(&[
            ("directory", self.directory.display().to_string()),
            ("origin", self.origin.clone()),
            ("charter", self.charter.clone()),
            ("coordinators", safety),
            ("endpoints", self.endpoints.join(" ")),
            ("operators", self.operators.join(" ")),
            ("agents", self.agents.join(" ")),
            ("playbooks", self.playbooks.join(" ")),
        ]);
        if let Some(recovery) = &self.recovery {
            draw_recovery_time(recovery, paper);
        }
        for warning in &self.warnings {
            let text = paper.tone(Tone::Warn, format!("● {warning}"));
            paper.line(text);
        }
        paper.heading("Next");
        for step in &self.next_steps {
            paper.line(format_args!("  {step}"));
        }
    }
}

/// Writes the directory.
pub(crate) fn run(args: InitArgs, env: &Env) -> Done {
    let deployment = deployment(&args)?;
    input::check(&args, &deployment)?;
    let written = write(&deployment, &args.dir)?;
    let count = deployment.coordinators.len();
    let mut warnings = warning_lines(&written.warnings);
    warnings.extend(incomplete(&args));
    warnings.extend(input::warnings(&args));
    let includes = deployment.members.iter().filter_map(|member| member.include.as_ref());
    warnings.extend(includes.flat_map(|it| it.warnings.clone()).collect::<BTreeSet<_>>());
    warnings.extend(probe::warning(&args, &deployment.members));
    if System::of(args.adapter.as_str()).is_some_and(|it| args.system.lacks_scratch_vault(it)) {
        warnings
            .push("without --scratch-vault the agents cannot recover a dead cluster".to_owned());
    }
    let is_complete = deployment.members.iter().all(|member| member.include.is_some())
        && System::of(args.adapter.as_str()).is_some_and(System::has_survivor);
    let view = InitView {
        origin: written.origin.to_string(),
        charter: written.charter.to_string(),
        coordinators: count,
        faults: deployment.faults,
        threshold: coordinator_threshold(count, deployment.faults),
        operators: deployment.operators.clone(),
        agents: deployment.members.iter().map(|member| member.name.to_string()).collect(),
        endpoints: deployment
            .coordinators
            .iter()
            .enumerate()
            .map(|(at, one)| format!("{}={}", at + 1, one.client()))
            .collect(),
        playbooks: deployment.playbooks.iter().map(|pinned| pinned.file.clone()).collect(),
        recovery: is_complete.then_some(written.recovery),
        warnings,
        next_steps: next_steps(&args.dir, &deployment),
        directory: args.dir,
    };
    env.printer.print(&view)?;
    Ok(Exit::Ok)
}

fn deployment(args: &InitArgs) -> Result<Deployment, Failure> {
    let coordinators = addresses(&args.hosts, args.coordinators, args.port).ok_or_else(|| {
        Failure::usage(
            "--hosts needs one host for all coordinators, or one for each, and no port may \
                 exceed 65535",
        )
    })?;
    let members = members(args, &coordinators)?;
    if args.network.as_str().split('/').any(|part| part == "demo") {
        return Err(Failure::usage(
            "a network name with the part `demo` is reserved for the demo; choose another",
        )
        .help("quorate demo"));
    }
    Ok(Deployment {
        network: args.network.clone(),
        cluster: args.cluster.clone(),
        adapter: args.adapter.clone(),
        playbooks: playbooks(args, &members)?,
        members,
        coordinators,
        faults: args.faults.unwrap_or_else(|| faults_default(args.coordinators)),
        operators: args.operators.iter().map(|name| name.trim().to_owned()).collect(),
        policy: Policy::real(args.members.len()),
        patience: Patience::REAL,
        raft: None,
        reader_listen: None,
    })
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
fn playbooks(args: &InitArgs, members: &[Member]) -> Result<Vec<PinnedPlaybook>, Failure> {
    let is_complete = members.iter().all(|member| member.include.is_some());
    let system = System::of(args.adapter.as_str());
    let Some(system) = system.filter(|_| is_complete && args.playbooks.is_empty()) else {
        return args.playbooks.iter().map(|path| pinned(path)).collect();
    };
    let mut shipped = Vec::new();
    for (file, text) in system.playbooks() {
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
fn incomplete(args: &InitArgs) -> Option<String> {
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

fn members(args: &InitArgs, coordinators: &[Addresses]) -> Result<Vec<Member>, Failure> {
    let system = System::of(args.adapter.as_str());
    let port = system.map_or(80, System::client_port);
    let address = |named: &NamedMember| {
        named.address.clone().unwrap_or_else(|| format!("{}:{port}", named.name))
    };
    let addresses: Vec<String> = args.members.iter().map(address).collect();
    let each = args.members.iter().zip(&addresses);
    let mut members: Vec<Member> =
        each.map(|(named, address)| member(args, &named.name, address)).collect();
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
        (_, why) if args.system.is_given() => {
            return Err(Failure::usage(why.unwrap_or_else(|| {
                "--data-dir and the flags listed with it need --adapter etcd, inferadb-ledger or neo"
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

fn member(args: &InitArgs, name: &MemberId, address: &str) -> Member {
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

fn next_steps(dir: &Path, deployment: &Deployment) -> Vec<String> {
    let dir = dir.display();
    let command = |subcommand, role: &str, id: &dyn std::fmt::Display| {
        let config = format!("{dir}/{role}-{id}/{role}.toml");
        shell::quorate(subcommand).option("--config", config).to_string()
    };
    let coordinators = 1..=deployment.coordinators.len();
    let mut steps: Vec<String> =
        coordinators.map(|id| command("coordinator run", "coordinator", &id)).collect();
    steps.extend(deployment.members.iter().map(|one| command("agent run", "agent", &one.name)));
    steps.extend(deployment.members.iter().filter_map(|member| {
        let start = command("agent start-member", "agent", &member.name);
        let Some(include) = &member.include else {
            return (!member.command.is_empty()).then_some(start);
        };
        Some(match &include.unit {
            Some(unit) => {
                format!("{}  # on {}", shell::command(["systemctl", "start", unit]), member.name)
            }
            None if include.first_start.is_empty() => start,
            None => format!("{start} -- {}", shell::command(&include.first_start)),
        })
    }));
    let config = shell::command([format!("{dir}/config.toml").as_str()]);
    steps.push(format!("export QUORATE_CONFIG={config}"));
    steps.push("quorate status".to_owned());
    steps
}

/// Draws the recovery times under their own heading.
fn draw_recovery_time(time: &RecoveryTime, paper: &mut Paper) {
    paper.heading("Expected recovery time after a lost quorum");
    let attested = format!(
        "{} (grace and veto window {}, then max-age and clock skew {})",
        span(time.attested_wait_ms),
        span(time.decision_wait_ms),
        span(time.start_wait_ms),
    );
    paper.facts(&[
        ("attested loss", attested),
        ("signed stops", "no wait if every operator approves".to_owned()),
        ("in addition", "the time to vote and to copy the survivor's data".to_owned()),
    ]);
}
