//! The agent's part in `quorate drill recovery`.
//!
//! Root builds the sandbox, and runs each [`Step`] as a new process with the agent's rights. So no
//! command from the agent's configuration gets root's rights.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::ToSocketAddrs as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::launch::Launch;
use quorate_member::host::{GateConfig, ProcessConfig};
use quorate_member::primitive::Action;
use quorate_member::primitive::alone::{Footprint, NO_STEPS};
use quorate_member::service::Manager;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::drill::recovery::{self, Outcome};
use crate::gate::{Gate, Marks, alone_launch};
use crate::remediations::declare::rehearsal;
pub use crate::remediations::declare::rehearsal::Kept;

/// The variable that holds a [`Step`] as JSON. Arguments would show its secrets to other users.
pub const STEP_VARIABLE: &str = "QUORATE_REHEARSAL_STEP";
/// A file that exists only in the sandbox.
pub const SANDBOX_MARK: &str = "/dev/quorate-rehearsal";

/// The member's command behind the gate. In the sandbox, no service manager could tell it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberCommand {
    words: Vec<String>,
    environment: BTreeMap<String, String>,
    directory: PathBuf,
}

/// The facts from which the sandbox is built.
#[derive(Debug, Serialize, Deserialize)]
pub struct SandboxPlan {
    /// The member's command.
    pub command: MemberCommand,
    /// Whether the agent starts the member, which then has no more rights than the agent.
    pub is_child: bool,
    /// Whether the copy is promoted, instead of started alone.
    pub is_promotion: bool,
    /// The directories of data, none of which lies in another.
    pub data: Vec<PathBuf>,
    /// The directory that has room for their copies.
    pub copies: PathBuf,
    /// The directories that the service manager would create.
    pub runtime: Vec<PathBuf>,
    /// The files outside the data that the command names.
    pub named_files: Vec<PathBuf>,
    /// Lines for `/etc/hosts`, because the sandbox reaches no name server.
    pub hosts: Vec<String>,
}

/// One step of a rehearsal.
#[derive(Debug, Serialize, Deserialize)]
pub enum Step {
    /// Returns the [`SandboxPlan`], on the real host.
    Plan,
    /// Reads and prepares the copy, and returns what it held.
    Before(MemberCommand),
    /// Becomes the member, as the gate of a survivor does.
    Start(MemberCommand),
    /// Returns the position that the member serves, given what it held before.
    After(MemberCommand, Kept),
    /// Stores the outcome and the files that it depends on, on the real host.
    Record(Outcome, BTreeSet<PathBuf>),
}

fn text(why: impl ToString) -> String {
    why.to_string()
}

/// Runs the step in [`STEP_VARIABLE`], and returns its `Result` as JSON.
pub async fn answer(config: Config) -> String {
    let result = Box::pin(run(config)).await;
    serde_json::json!(result).to_string()
}

async fn run(mut config: Config) -> Result<Value, String> {
    let step: Step =
        serde_json::from_str(&std::env::var(STEP_VARIABLE).map_err(text)?).map_err(text)?;
    if let Step::Before(command) | Step::Start(command) | Step::After(command, _) = &step {
        if !Path::new(SANDBOX_MARK).exists() {
            return Err("this step runs only in the sandbox of `quorate drill recovery`".to_owned());
        }
        // Adapters read the member's settings from its command.
        config.adapter.remove("systemd");
        config.member_process.get_or_insert_with(|| command.as_process());
    }
    let gate = Gate::of(&config, Clock::system()).map_err(text)?;
    let adapters = config.adapters(&Permits::default()).map_err(text)?;
    let view = gate.view();
    adapters.agent().attach(watch::channel(view).1, &config.data_dir);
    let kind = recovery::kind_of(&adapters);
    let adapter = adapters.of(kind).map_err(|_| NO_STEPS)?;
    let steps = adapter.roles().rehearsal.ok_or(NO_STEPS)?;
    let action = action(kind, &config)?;
    match step {
        Step::Plan => {
            let plan = plan(&config, &adapters, steps.footprint(true).await?).await?;
            serde_json::to_value(plan).map_err(text)
        }
        Step::Before(_) => {
            // In the sandbox, the data directory is the copy.
            Marks::of(&config).remove().map_err(text)?;
            let kept = rehearsal::before(steps, action, config.verify).await?;
            serde_json::to_value(kept).map_err(text)
        }
        Step::Start(command) => {
            let launch = command.launch(kind, &config, &gate)?;
            config.prepare_start(&launch)?;
            let program = launch.program().unwrap_or(Path::new("the member")).display();
            Err(format!("cannot start {program}: {}", launch.exec()))
        }
        Step::After(_, kept) => {
            let counts_anew = adapter.roles().starts.is_some_and(|it| it.profile().begins_history);
            let settings = adapter.roles().alone.cloned().unwrap_or_default();
            rehearsal::after((steps, &settings), action, (kept, counts_anew), config.verify)
                .await
                .map(Value::from)
        }
        Step::Record(outcome, files) => {
            recovery::record(&config, &adapters, outcome, files).await.map(Value::from)
        }
    }
}

/// Returns a request that leaves only this member.
fn action(kind: Kind, config: &Config) -> Result<Action, String> {
    let target = format!("cluster:{}", config.cluster).parse().map_err(text)?;
    let params = vec![format!("survivor {}", config.member).parse().map_err(text)?];
    Ok(Action { kind, target, params })
}

impl MemberCommand {
    fn as_process(&self) -> ProcessConfig {
        ProcessConfig {
            command: self.words.clone(),
            pid_file: "/dev/shm/member.pid".into(),
            directory: Some(self.directory.clone()),
            log_file: None,
            environment: self.environment.clone(),
            stop_grace_ms: 0,
            stable_ms: 0,
            start_ms: 0,
        }
    }

    fn launch(self, kind: Kind, config: &Config, gate: &Gate) -> Result<Launch, String> {
        let own = self.environment.into_iter().map(|(name, value)| (name.into(), value.into()));
        let mut launch =
            Launch::new(self.words, std::env::vars_os().chain(own), Some(self.directory));
        if kind == Kind::Failover {
            return Ok(quorate_systems::as_gated(launch));
        }
        let Some(file) = gate.file_start(config)? else {
            return alone_launch(config, &launch, &[]).ok_or(NO_STEPS)?.map_err(text);
        };
        // `quorate gate --system-command` has no words behind it.
        if let Some((_, mut of_file)) = file.command().filter(|_| launch.command.is_empty()) {
            of_file.environment = launch.environment;
            launch = of_file;
        }
        file.alone(launch, None)
    }
}

async fn plan(
    config: &Config,
    adapters: &Adapters,
    footprint: Footprint,
) -> Result<SandboxPlan, String> {
    let (manager, launch) = recovery::start_of(config, adapters).await?;
    let (data, copies) = (outermost(&footprint.data), resolved(&footprint.copies));
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&copies);
    made.map_err(|why| format!("the agent cannot create {}: {why}", copies.display()))?;
    let words = launch.words();
    let named = words.iter().filter_map(|word| word.rsplit('=').next());
    let named = named.map(|word| resolved(&launch.path(Path::new(word))));
    let named = named.filter(|path| path.is_file() && !data.iter().any(|it| path.starts_with(it)));
    let word = |word: &OsString| word.to_string_lossy().into_owned();
    Ok(SandboxPlan {
        command: MemberCommand {
            words: launch.command.iter().map(word).collect(),
            environment: launch
                .environment
                .iter()
                .map(|(name, it)| (word(name), word(it)))
                .collect(),
            directory: resolved(&launch.path(Path::new("."))),
        },
        is_child: matches!(manager, Manager::Process(_)),
        is_promotion: recovery::kind_of(adapters) == Kind::Failover,
        named_files: named.collect(),
        data: data.iter().filter(|directory| directory.exists()).cloned().collect(),
        copies,
        runtime: match &manager {
            Manager::Unit(unit) => unit.runtime_directories().await,
            Manager::Process(_) | Manager::Commands(_) => Vec::new(),
        },
        hosts: host_lines(config),
    })
}

/// Resolves the names of this host and of the members.
fn host_lines(config: &Config) -> Vec<String> {
    let probes = config.probe.own.iter().chain(config.probe.peers.iter().map(|(_, probe)| probe));
    let addresses = probes.flat_map(|probe| probe.authorities());
    let own = GateConfig::default().host_name().ok();
    let names = addresses.filter_map(|it| Some(it.rsplit_once(':')?.0)).chain(own.as_deref());
    let mut lines = Vec::new();
    for name in BTreeSet::from_iter(names) {
        let found = (name, 0).to_socket_addrs().into_iter().flatten().map(|it| it.ip().to_string());
        lines.extend(found.filter(|ip| ip != name).map(|ip| format!("{ip} {name}")));
    }
    lines
}

fn outermost(directories: &[PathBuf]) -> Vec<PathBuf> {
    let mut all: Vec<PathBuf> = directories.iter().map(|path| resolved(path)).collect();
    all.sort();
    all.dedup_by(|inner, outer| inner.starts_with(outer));
    all
}

/// Lists the directories that the agent must be able to write, one a line, for the installer.
pub async fn list_directories(config: &Config) -> Result<String, String> {
    let adapters = config.adapters(&Permits::default()).map_err(text)?;
    let all = adapters.written_directories().await?;
    Ok(outermost(&all).iter().map(|path| path.display().to_string() + "\n").collect())
}
