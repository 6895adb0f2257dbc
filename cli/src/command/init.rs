//! `quorate init` writes `quorate.toml`. For a guarded cluster without `--as`, it also creates a charter,
//! all keys, and one directory per coordinator, agent and operator.

mod cluster;
mod file;
mod input;
mod local;
mod system;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use quorate_attest::id::{MemberId, NetworkName};
use quorate_ops::deployment::{
    Deployment, Member, PORT_DEFAULT, RecoveryTime, SETUP_FILE, addresses, check_network,
    faults_default, hosts_in_common, hosts_in_order, parse_host, warning_lines, write,
};
use quorate_ops::description::FILE;
use quorate_ops::failure::Failure;
use quorate_ops::{files, tls};
use quorate_proto::shell;
use quorate_systems as systems;
use quorate_systems::system_file::SystemFile;
use serde::Serialize;

use self::cluster::{ClusterArgs, OptionalCluster};
use crate::args::parse_count;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::time::span;
use crate::output::{Paper, Tone, View};

/// Arguments of `init`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("place").multiple(true).args(["dir", "name"]))]
#[command(after_help = "\
Examples:
  quorate init
  quorate init ./trial --action deploy=./deploy.sh --voters ana,ben
  quorate init --as ana --network q.org --hosts a,b,c --cluster kv --adapter etcd --members a,b,c --watch
  quorate init ./prod --network example.org/prod --cluster shop --members n1,n2,n3,n4,n5
  quorate init ./q --network q.org --coordinators 4 --hosts a,b,c,d --cluster db --members n1,n2,n3
  quorate init ./db --network q.org --hosts a,b,c --cluster db --system galera --members a,b,c
  quorate init ./kv --network q.org --hosts a,b,c --cluster kv --adapter etcd --members n1,n2,n3

Without --cluster, it writes only quorate.toml, from which `quorate up` starts a deployment on this machine.
With --as, it writes only quorate.toml and your own key; `quorate up` and `quorate apply` do the rest.
Otherwise it also makes every key on this machine, in a folder for each host and operator.
With --system, or --adapter etcd or inferadb-ledger, each agent also gets its gate, adapter and playbooks.
With --adapter neo and --neo-config, it gets what view changes and bans need.
With --adapter cometbft and --cometbft-home, it gets what readings, restarts and bans need.
With --adapter postgres, --password-file and --fence-agent, the cluster fails over by itself.
With etcd or a --system, --fence-agent lets a declaration prove that a lost host is off, and not wait for it.
With --adapter nostr-file and --deny-list, or nostream or nip86 and --admin-secret, relays ban a flooder.
With --adapter qfs and --qfs-bridge, it gets what node failures and replays need.
The network name prefixes every identity; signatures are valid only within one network.
init validates what it writes. It starts nothing, changes no existing file, and is safe to repeat.")]
pub(crate) struct InitArgs {
    /// The directory to create; with --as or without --cluster, it may exist [default: the working directory]
    dir: Option<PathBuf>,
    /// Your name among the operators. Every other key is then made where it is used
    #[arg(long = "as", value_name = "NAME", requires = "cluster", conflicts_with = "actions")]
    name: Option<MemberId>,
    /// Take this OpenSSH public key as yours, and sign through ssh-agent
    #[arg(long, value_name = "FILE", requires = "name")]
    ssh_key: Option<PathBuf>,
    /// Prefix of all names in the deployment, such as example.org/prod; needed with --cluster
    /// [default: quorate.local/trial]
    #[arg(long, value_name = "NAME")]
    network: Option<NetworkName>,
    /// An action for `quorate run`, and the script that does it; repeatable [default: hello=./hello.sh]
    #[arg(long = "action", value_name = "NAME=SCRIPT", value_parser = local::parse_action,
        conflicts_with = "cluster")]
    actions: Vec<(String, String)>,
    /// Number of coordinators
    #[arg(long, default_value_t = 3, value_parser = parse_count, value_name = "3|4|5|7")]
    coordinators: u16,
    /// Number of Byzantine coordinators to tolerate [default: 0 of 3, 1 of 4, 0 of 5, 2 of 7]
    #[arg(long, value_name = "F", requires = "cluster", conflicts_with = "actions")]
    faults: Option<u32>,
    /// The coordinators' hosts: one for all, or one for each
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1", value_name = "HOST,…",
        value_parser = parse_host, requires = "cluster", conflicts_with = "actions")]
    hosts: Vec<String>,
    /// Record that the coordinators run on the members' hosts, paired in order unless their addresses
    /// agree; after a restart each host then waits for the others [default: if the addresses agree]
    #[arg(long, requires = "cluster", conflicts_with = "actions")]
    shared_hosts: bool,
    /// Do not record shared hosts, even where a coordinator and a member have the same address
    #[arg(long, requires = "cluster", conflicts_with_all = ["shared_hosts", "actions"])]
    no_shared_hosts: bool,
    /// Client port of the first coordinator on a host; its peer port is the next one
    #[arg(long, default_value_t = PORT_DEFAULT, value_name = "PORT")]
    port: u16,
    /// Operators, who sign charters and vote
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "ana,ben,chen",
        value_name = "NAME,…",
        visible_alias = "voters"
    )]
    operators: Vec<String>,
    /// Only watch a running cluster: no gate, no action and no right to change a member, until
    /// `quorate system arm`
    #[arg(long, requires = "cluster", conflicts_with = "actions")]
    watch: bool,
    #[command(flatten)]
    guarded: OptionalCluster,
}

/// The arguments of a deployment that guards a cluster.
struct Guarding {
    dir: PathBuf,
    network: NetworkName,
    guarded: Box<ClusterArgs>,
    common: InitArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InitView {
    changed: bool,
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
    /// The member on each coordinator's host, as `ID=MEMBER`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shared_hosts: Vec<String>,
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
        let state = if self.changed { "" } else { " (unchanged)" };
        paper.facts(&[
            ("directory", format!("{}{state}", self.directory.display())),
            ("origin", self.origin.clone()),
            ("charter", self.charter.clone()),
            ("coordinators", safety),
            ("endpoints", self.endpoints.join(" ")),
            ("operators", self.operators.join(" ")),
            ("agents", self.agents.join(" ")),
            ("playbooks", self.playbooks.join(" ")),
        ]);
        if !self.shared_hosts.is_empty() {
            paper.heading("Shared hosts");
            paper.line(format_args!(
                "  {}: after each start of its daemons, a host waits for the others before it \
                 certifies decisions or starts a gated member",
                self.shared_hosts.join(" ")
            ));
        }
        if let Some(recovery) = &self.recovery {
            draw_recovery_time(recovery, paper);
        }
        for warning in &self.warnings {
            paper.toned(Tone::Warn, format!("● {warning}"));
        }
        paper.steps("Next", &self.next_steps);
    }
}

/// Writes the directory of a guarded cluster, or else the file for `up`.
pub(crate) fn run(mut args: InitArgs, env: &Env) -> CommandResult {
    // The parser lets --cluster come only with --network.
    match (args.guarded.0.take(), args.network.clone()) {
        (Some(guarded), Some(network)) => {
            let dir = args.dir.clone().unwrap_or_else(|| ".".into());
            guard(Guarding { dir, network, guarded, common: args }, env)
        }
        _ => local::run(&args, env),
    }
}

fn guard(mut args: Guarding, env: &Env) -> CommandResult {
    // A cluster that is only watched runs already.
    if !args.common.watch {
        args.guarded.secure_by_default();
    }
    let deployment = deployment(&args)?;
    input::check(&args, &deployment)?;
    if let Some(name) = &args.common.name {
        return file::run(&args, &deployment, name, env);
    }
    let sketch = || file::sketch(&args, &deployment, Some(&args.dir));
    let changed = !sketch().is_ok_and(|it| it.is_like(&args.dir.join(FILE)));
    let charter = if changed {
        let (charter, sketch) = (write(&deployment, &args.dir)?, sketch()?);
        // Operators get only their own folders, while the directory with all keys stays offline.
        let own = deployment.operators.iter().map(|name| args.dir.join("operators").join(name));
        for folder in own.chain([args.dir.clone()]) {
            file::copy_system(&args, &folder)?;
            files::create(&folder.join(FILE), sketch.text().as_bytes())?;
        }
        charter
    } else {
        files::read_charter(&args.dir.join("charter.leaf"))?
    };
    let mut warnings = warning_lines(&charter.warnings());
    warnings.extend(input::warnings(&args.common));
    warnings.extend(args.guarded.options().warnings(&deployment.members));
    let is_complete = deployment.members.iter().all(|member| member.include.is_some())
        && systems::declaration(deployment.adapter.as_str()).is_some();
    let view = InitView {
        changed,
        origin: charter.origin.to_string(),
        charter: charter.id().to_string(),
        coordinators: deployment.coordinators.len(),
        faults: deployment.faults,
        threshold: charter.threshold,
        operators: deployment.operators.clone(),
        agents: deployment.members.iter().map(|member| member.name.to_string()).collect(),
        endpoints: deployment
            .coordinators
            .iter()
            .enumerate()
            .map(|(at, one)| format!("{}={}", at + 1, one.client()))
            .collect(),
        playbooks: deployment.playbooks.iter().map(|pinned| pinned.file.clone()).collect(),
        shared_hosts: deployment.shared_hosts.iter().map(|(id, it)| format!("{id}={it}")).collect(),
        recovery: (is_complete && !args.common.watch)
            .then(|| RecoveryTime::of(&charter, &deployment.cluster)),
        warnings,
        next_steps: next_steps(&args, &deployment),
        directory: args.dir,
    };
    env.succeed(&view)
}

fn deployment(args: &Guarding) -> Result<Deployment, Failure> {
    let coordinators = addresses(&args.common.hosts, args.common.coordinators, args.common.port)
        .ok_or_else(|| {
            Failure::usage(
                "--hosts needs one host for all coordinators, or one for each, and no port may \
                 exceed 65535",
            )
        })?;
    let options = args.guarded.options();
    let members = options.members(&coordinators)?;
    check_network(&args.network)?;
    let shared_hosts = match (args.common.shared_hosts, args.common.no_shared_hosts) {
        (true, _) => hosts_in_order(&coordinators, &members),
        (false, false) => hosts_in_common(&coordinators, &members),
        (false, true) => Vec::new(),
    };
    let names = members.iter().map(|member| member.name.clone());
    Ok(Deployment {
        shared_hosts,
        network: args.network.clone(),
        cluster: args.guarded.cluster.clone(),
        adapter: args.guarded.adapter.clone(),
        playbooks: options.playbooks(&members)?,
        enforcers: names.filter(|name| options.flags.is_full_node(name)).collect(),
        members,
        coordinators,
        faults: args.common.faults.unwrap_or_else(|| faults_default(args.common.coordinators)),
        operators: args.common.operators.iter().map(|name| name.trim().to_owned()).collect(),
        is_watched: args.common.watch,
        settings: Vec::new(),
    })
}

fn next_steps(args: &Guarding, deployment: &Deployment) -> Vec<String> {
    let (dir, file) = (args.dir.display(), args.guarded.system_file.as_deref());
    let command = |subcommand, role: &str, id: &dyn std::fmt::Display| {
        let config = format!("{dir}/{role}-{id}/{role}.toml");
        shell::quorate(subcommand).option("--config", config).to_string()
    };
    let system = systems::profile(deployment.adapter.as_str());
    let is_shared = system.is_some_and(|system| system.shared_engine.is_some());
    let is_independent = systems::is_independent(deployment.adapter.as_str());
    let install = |role: &str, id: &dyn std::fmt::Display, host: &str| {
        format!(
            "{}  # as root on {host}",
            shell::quorate("up").argument(format!("{dir}/{role}-{id}"))
        )
    };
    let unit_of = |member: &Member| member.include.as_ref()?.unit.clone();
    let adopts_units =
        args.common.watch && deployment.members.iter().any(|it| unit_of(it).is_some());
    // `up` installs one coordinator on a host.
    let hosts = BTreeSet::from_iter(deployment.coordinators.iter().map(|at| &at.host));
    let installs_coordinators = adopts_units && hosts.len() == deployment.coordinators.len();
    let copy = "# Copy each of these folders, and no other, to its host, and give its path there.";
    let mut steps = Vec::from_iter(adopts_units.then(|| copy.to_owned()));
    steps.extend(deployment.coordinators.iter().zip(1..).map(|(at, id)| {
        if installs_coordinators {
            install("coordinator", &id, &at.host)
        } else {
            command("coordinator run", "coordinator", &id)
        }
    }));
    steps.extend(deployment.members.iter().map(|member| {
        if unit_of(member).is_some() && (file.is_some() || adopts_units) {
            install("agent", &member.name, member.name.as_str())
        } else {
            command("agent run", "agent", &member.name)
        }
    }));
    let is_founded = !args.common.watch && file.is_some_and(SystemFile::needs_first_start);
    let started = deployment.members.iter().filter(|_| !is_founded && !args.common.watch);
    steps.extend(started.enumerate().filter_map(|(at, member)| {
        let start = command("agent start-member", "agent", &member.name);
        let Some(include) = &member.include else {
            return (!member.command.is_empty()).then_some(start);
        };
        // A member with its own unit or command has its data already.
        if include.setup.is_some() && include.unit.is_none() && args.guarded.command.is_none() {
            let script = format!("{dir}/agent-{}/{SETUP_FILE}", member.name);
            let role = if at == 0 { "primary" } else { "standby" };
            return Some(format!("{} && {start}", shell::command(["sh", &script, role])));
        }
        Some(match &include.unit {
            Some(unit) => {
                format!("{}  # on {}", shell::command(["systemctl", "start", unit]), member.name)
            }
            None if is_shared || is_independent && member.command.is_empty() => return None,
            None if include.first_start.is_empty() => start,
            None => format!("{start} -- {}", shell::command(&include.first_start)),
        })
    }));
    if args.guarded.makes_certificates() {
        let client = tls::members::folder(&args.dir, &deployment.cluster).join("client");
        steps.push(format!("# Give the members' clients the files in {}.", client.display()));
    }
    let config = shell::command([format!("{dir}/config.toml").as_str()]);
    steps.push(format!("export QUORATE_CONFIG={config}"));
    steps.extend(is_founded.then(|| "quorate system start --wait".to_owned()));
    let notes = system.into_iter().flat_map(|system| system.after_start);
    steps.extend(notes.map(|note| format!("# {note}")));
    steps.push("quorate status".to_owned());
    steps.extend(
        args.common.watch.then(|| "quorate system arm --help  # when Quorate should act".into()),
    );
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
        (
            "stays-off",
            format!("{} if operators attest that the hosts stay off", span(time.decision_wait_ms)),
        ),
        ("signed stops", "no wait if every operator approves".to_owned()),
        ("fence device", "no wait if every operator approves and the hosts are off".to_owned()),
        ("in addition", "the time to vote and to copy the survivor's data".to_owned()),
    ]);
}
