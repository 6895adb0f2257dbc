//! Creates a deployment: runs `quorate init`, then applies the changes of [`settings`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_attest::charter::{Charter, Gate, Version};
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::signed::Signed;
use quorate_harness::topology::Topology;
use quorate_member::host::process_marker;
use quorate_platform::key_file;
use quorate_proto::client::Endpoint;
use toml::Value;

use super::etcd::{text, words};
use super::{Agent, Coordinator, Deployment, Member, etcd, launcher};
use crate::namespaces::Namespaces;
use crate::process::Process;
use crate::settings::{self, Budgets};
use crate::{binary, ports};

/// The adapter that executes decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adapter {
    /// `process`: an agent restarts its member.
    Process,
    /// `exec`: the program `counted-target`, which counts what is done to it; kinds `halt` and
    /// `resume`, which no observer votes on.
    Counted,
    /// `etcd`: each member is a real one behind its gate.
    Etcd,
    /// `nip86`: the test adds the table of its relays to each agent.
    Nip86,
}

/// The waits before an irreversible action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SafetyWaits {
    /// As `quorate init` wrote it: minutes.
    AsInit,
    /// No veto window, a `max-age` of seconds, and this grace before a member counts as dead.
    Short {
        /// The charter's `grace`.
        grace_ms: u64,
    },
}

/// The agents' probe interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Five times a second: a dead member is noticed at once.
    Hurried,
    /// As `quorate init` wrote it.
    AsInit,
}

/// The options of a deployment.
#[derive(Debug, Clone)]
pub struct Options {
    /// 3, 4, 5 or 7.
    pub coordinators: u16,
    /// Their ids are `o1`, `o2`, ….
    pub operators: usize,
    /// Each is a process with an agent beside it.
    pub members: usize,
    /// Names a member by its number, from 1; by default `n1`, `n2`, ….
    pub member_name: fn(usize) -> String,
    /// How long facts count; as `quorate init` wrote it if `None`.
    pub freshness: Option<Span>,
    /// The adapter that executes decisions.
    pub adapter: Adapter,
    /// The budgets.
    pub budgets: Budgets,
    /// How long a decision may be started; as `quorate init` wrote it if `None`.
    pub start: Option<Span>,
    /// The agents' probe interval.
    pub pace: Pace,
    /// The playbooks that the charter pins.
    pub playbooks: Vec<PathBuf>,
    /// The waits before an irreversible action.
    pub holds: SafetyWaits,
    /// Whether the members' gates fail open or closed.
    pub gate: Gate,
    /// The version of the rules, if that is older than the one which `init` writes.
    pub rules: Version,
    /// The machines that etcd members run on, one each; this one if there are none.
    pub machines: Option<Arc<Namespaces>>,
    /// The machines that coordinators run on, one each; this one if there are none.
    pub coordinators_on: Option<Arc<Namespaces>>,
    /// Whether `init` records that each coordinator shares a host with a member.
    pub shared_hosts: bool,
    /// The program of coordinators and agents; the one under test if none is named.
    pub program: Option<PathBuf>,
    /// The program that runs `init`; the one under test if none is named.
    pub init_program: Option<PathBuf>,
}

impl Options {
    /// Three members that their agents restart, three operators.
    #[must_use]
    pub fn of(coordinators: u16) -> Self {
        Self {
            coordinators,
            operators: 3,
            members: 3,
            member_name: |id| format!("n{id}"),
            freshness: None,
            adapter: Adapter::Process,
            budgets: Budgets::Generous,
            start: None,
            pace: Pace::Hurried,
            playbooks: Vec::new(),
            holds: SafetyWaits::AsInit,
            gate: Gate::Closed,
            rules: Version::LATEST,
            machines: None,
            coordinators_on: None,
            shared_hosts: false,
            program: None,
            init_program: None,
        }
    }

    /// Writes the deployment, starts everything and waits until the first charter is certified.
    pub async fn started(&self) -> Deployment {
        let mut deployment = self.build();
        deployment.start().await;
        deployment
    }

    /// Writes the deployment; nothing is started.
    #[must_use]
    pub fn build(&self) -> Deployment {
        Builder::new(self).build()
    }
}

/// The members of a larger cluster exchange no heartbeats, which would keep the machine busy.
const PEERS_MAX: usize = 7;

/// Makes the names of one test run differ from all others of this machine.
static COUNT: AtomicU32 = AtomicU32::new(0);

pub(super) struct Builder<'a> {
    pub(super) options: &'a Options,
    pub(super) root: PathBuf,
    tag: String,
    operators: Vec<String>,
    pub(super) members: Vec<String>,
    /// The coordinators' ports, two for each, and one for each agent; then one for each member, or
    /// two for each seat.
    pub(super) port: u16,
}

impl<'a> Builder<'a> {
    fn new(options: &'a Options) -> Self {
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let members = u16::try_from(options.members).expect("few members");
        Self {
            options,
            root: PathBuf::new(),
            tag: format!("t{}-{count}", std::process::id()),
            operators: (1..=options.operators).map(|id| format!("o{id}")).collect(),
            members: (1..=options.members).map(options.member_name).collect(),
            port: ports::block(2 * options.coordinators + members + 2 * (members + etcd::SPARE)),
        }
    }

    fn build(mut self) -> Deployment {
        let directory = tempfile::Builder::new().prefix("quorate-test-").tempdir();
        let directory = directory.expect("a temporary directory");
        self.root = directory.path().join("d");
        self.init();
        let charter = self.charter();
        let members: BTreeMap<_, _> =
            (0..self.members.len()).map(|at| (self.members[at].clone(), self.member(at))).collect();
        let agents = self
            .members
            .iter()
            .map(|member| {
                let agent = self.agent(member, &members);
                (member.clone(), agent)
            })
            .collect();
        let coordinators =
            (1..=self.options.coordinators).map(|id| (u64::from(id), self.coordinator(id)));
        Deployment {
            network: self.network().parse().expect("a network"),
            cluster: self.tag.parse().expect("a cluster"),
            charter,
            coordinators: coordinators.collect(),
            agents,
            members,
            seats: if self.options.adapter == Adapter::Etcd { self.seats() } else { Vec::new() },
            operators: self.operators.clone(),
            root: self.root.clone(),
            directory: Some(directory),
        }
    }

    fn network(&self) -> String {
        format!("test.example/{}", self.tag)
    }

    fn init(&self) {
        let adapter = match self.options.adapter {
            Adapter::Process => "process",
            Adapter::Counted => "exec",
            Adapter::Etcd => "etcd",
            Adapter::Nip86 => "nip86",
        };
        // An etcd that has only a name would get certificates, and these speak plain HTTP.
        let member = |(at, name): (usize, &String)| match self.options.adapter {
            Adapter::Etcd => format!("{name}={}", self.member_address(at)),
            Adapter::Process | Adapter::Counted | Adapter::Nip86 => name.clone(),
        };
        let members = Vec::from_iter(self.members.iter().enumerate().map(member)).join(",");
        let network = self.network();
        let (coordinators, port) = (self.options.coordinators.to_string(), self.port.to_string());
        let operators = self.operators.join(",");
        let hosts = self.topology().init_hosts(self.options.coordinators);
        let mut arguments = vec!["--network", &network, "--cluster", &self.tag];
        arguments.extend(["--members", &members, "--adapter", adapter]);
        arguments.extend(["--coordinators", &coordinators, "--port", &port]);
        arguments.extend(["--operators", &operators, "--hosts", &hosts]);
        arguments.extend(self.options.shared_hosts.then_some("--shared-hosts"));
        for playbook in &self.options.playbooks {
            arguments.extend(["--playbook", playbook.to_str().expect("an UTF-8 path")]);
        }
        let written = launcher(self.options.init_program.as_ref(), &self.root).init(&arguments);
        written.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Puts the changed charter wherever `init` has put its own.
    fn charter(&self) -> Signed<Charter> {
        let first = settings::read_charter(&self.root.join("charter.leaf"));
        let signers: Vec<NoteSigner> = self
            .operators
            .iter()
            .map(|id| {
                let secret = key_file::load(&self.root.join("operators").join(id).join("key.pem"));
                let name = format!("{}/operator/{id}", self.network());
                NoteSigner::new(name.parse().expect("a key name"), secret.expect("its key"))
            })
            .collect();
        let mut first = first.statement;
        if self.options.rules == Version::V1 {
            first.rule.retain(|line| line.rule.as_str() != "version");
        } else if self.options.rules < first.version() {
            first.set_version(self.options.rules);
        }
        if let SafetyWaits::Short { grace_ms } = self.options.holds {
            settings::shorten(&mut first, grace_ms);
            // Or the storm rule would hold automation back for the whole of a short test.
            let storms = first.rule.iter_mut().filter(|line| line.rule.as_str() == "storm");
            for line in storms.filter(|_| self.options.adapter == Adapter::Etcd) {
                line.value = "50/1000".parse().expect("a word");
            }
        }
        if let Some(freshness) = self.options.freshness {
            for line in first.rule.iter_mut().filter(|line| line.rule.as_str() == "freshness") {
                line.value = freshness.get().to_string().parse().expect("a word");
            }
        }
        for line in &mut first.cluster {
            line.gate = self.options.gate;
        }
        let charter = settings::changed(first, self.options.budgets, self.options.start, &signers);
        let bytes = charter.to_bytes();
        let mut folders = vec![self.root.clone()];
        folders.extend(
            (1..=self.options.coordinators).map(|id| self.folder("coordinator", &id.to_string())),
        );
        folders.extend(self.members.iter().map(|member| self.folder("agent", member)));
        for folder in folders {
            std::fs::write(folder.join("charter.leaf"), &bytes).expect("the charter is written");
        }
        charter
    }

    pub(super) fn folder(&self, what: &str, id: &str) -> PathBuf {
        self.root.join(format!("{what}-{id}"))
    }

    fn coordinator(&self, id: u16) -> Coordinator {
        let folder = self.folder("coordinator", &id.to_string());
        let mut process = self.process("coordinator", &id.to_string());
        if let (Some(machines), Ok(id)) = (&self.options.coordinators_on, u8::try_from(id)) {
            process.runs_on(machines, id - 1);
        }
        let (topology, at) = (self.topology(), usize::from(id - 1));
        let address = format!("{}:{}", topology.host(at), topology.port(self.port, at));
        Coordinator { process, folder, endpoint: Endpoint { id: u64::from(id), address } }
    }

    /// Returns the coordinators' hosts.
    fn topology(&self) -> Topology {
        self.options.coordinators_on.clone().map_or(Topology::Loopback, Topology::Namespaces)
    }

    fn process(&self, role: &str, id: &str) -> Process {
        let launcher = launcher(self.options.program.as_ref(), &self.root);
        Process::daemon(&launcher, role, id, &launcher.config(role, id))
    }

    fn member(&self, at: usize) -> Member {
        let name = &self.members[at];
        let data = self.root.join(format!("member-{name}"));
        let is_etcd = self.options.adapter == Adapter::Etcd;
        let (command, probe) = if is_etcd {
            let seat = &self.seats()[at];
            (self.etcd_command(at), format!("tcp://{}:{}", seat.host, seat.client))
        } else {
            let probe = format!("http://{}/health", self.member_address(at));
            (self.demo_command(at, &data), probe)
        };
        let pid_file = self.root.join(format!("member-{name}.pid"));
        // The supervisor of its agent knows it by this.
        let (variable, mark) = process_marker(&format!("{}/{name}", self.tag), &pid_file);
        let log = self.root.join(format!("member-{name}.log"));
        let mut process = Process::of(format!("member-{name}"), &command, log);
        process.runs_with(&[(variable, mark)]);
        Member { command, process, data, address: self.member_address(at), probe, pid_file }
    }

    fn demo_command(&self, at: usize, data: &Path) -> Vec<String> {
        let mut command = vec![binary::quorate().display().to_string()];
        command.extend(["demo", "member", "--name"].map(str::to_owned));
        command.extend([self.members[at].clone(), "--listen".to_owned(), self.member_address(at)]);
        command.extend(["--data".to_owned(), data.display().to_string()]);
        // It ends with this process, however this process ends.
        command.extend(["--leash".to_owned(), std::process::id().to_string()]);
        let peers = if self.members.len() > PEERS_MAX { 0 } else { self.members.len() };
        for other in (0..peers).filter(|other| *other != at) {
            let peer = format!("{}={}", self.members[other], self.member_address(other));
            command.extend(["--peer".to_owned(), peer]);
        }
        command
    }

    fn member_address(&self, at: usize) -> String {
        format!("127.0.0.1:{}", usize::from(self.first_member_port()) + at)
    }

    pub(super) fn first_member_port(&self) -> u16 {
        let agents = u16::try_from(self.members.len()).expect("few members");
        self.port + 2 * self.options.coordinators + agents
    }

    fn agent(&self, member: &str, members: &BTreeMap<String, Member>) -> Agent {
        let folder = self.folder("agent", member);
        self.edit_agent(&folder.join("agent.toml"), member, members);
        Agent {
            process: self.process("agent", member),
            folder,
            name: format!("{}/agent/{member}", self.network()).parse().expect("a key name"),
        }
    }

    fn edit_agent(&self, config: &Path, name: &str, members: &BTreeMap<String, Member>) {
        let own = &members[name];
        settings::edit(config, |table| {
            if self.options.coordinators_on.is_some() {
                // `init` takes the members' names for their hosts then, and nothing resolves those.
                table.remove("peer_statements");
            }
            let probe = settings::sub(table, "probe");
            probe.insert("address".to_owned(), text(&own.probe));
            if self.options.pace == Pace::Hurried {
                settings::hurry(probe);
            }
            for peer in table.get_mut("peer").and_then(Value::as_array_mut).into_iter().flatten() {
                let peer = peer.as_table_mut().expect("a peer");
                let other = peer["member"].as_str().expect("its name").to_owned();
                peer.insert("probe".to_owned(), text(&members[&other].probe));
            }
            match self.options.adapter {
                Adapter::Process => {
                    let process = settings::sub(table, "member_process");
                    process.insert("command".to_owned(), words(&own.command));
                    process
                        .insert("pid_file".to_owned(), text(&own.pid_file.display().to_string()));
                    process.insert("stable_ms".to_owned(), Value::Integer(1_000));
                    process.insert("stop_grace_ms".to_owned(), Value::Integer(1_000));
                    let log = self.root.join(format!("member-{name}.log"));
                    process.insert("log_file".to_owned(), text(&log.display().to_string()));
                }
                Adapter::Counted => {
                    let exec = settings::sub(settings::sub(table, "adapter"), "exec");
                    let program = binary::counted_target().display().to_string();
                    let file = self.root.join(format!("effects-{name}")).display().to_string();
                    exec.insert("command".to_owned(), words(&[program, file]));
                    let kinds = ["halt", "resume"].map(str::to_owned);
                    exec.insert("kinds".to_owned(), words(&kinds));
                }
                Adapter::Etcd => self.edit_etcd(table, name, own),
                Adapter::Nip86 => {}
            }
        });
    }
}
