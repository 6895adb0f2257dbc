//! `quorate up` and `quorate down`: make this machine match `quorate.toml`, and stop its daemons.

mod folder;
mod host;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use quorate_attest::shell;
use quorate_ops::description::{DeploymentFile, FILE, Host};
use quorate_ops::failure::Failure;
use quorate_ops::host::{Options, ROLES};
use quorate_ops::local::{self, Changes, Local};
use quorate_ops::session::CLIENT_CONFIG;
use quorate_ops::{door, install};
use quorate_platform::file;
use quorate_platform::identity::Role;
use serde::Serialize;

use crate::confirm;
use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Tone, View};

/// Arguments of `up`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate up
  sudo quorate up quorate.toml --host n1 --dry-run
  quorate up quorate.toml --host n1 --into ./n1 --no-wait -o json

A new host makes its keys, and waits until the operators admit it with `quorate apply`. Then it gets its
stores, settings and services. A later run restarts only a daemon whose settings have changed, and never
creates a key or store again. A file with `voters` is a trial, which runs in .quorate beside the file.")]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct UpArgs {
    /// The deployment's file, its directory, or a daemon's folder that `quorate init` has written
    #[arg(default_value = ".")]
    path: PathBuf,
    /// This machine's name in the file [default: the host that has its address]
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Keep the folders here, and run the daemons in the background instead of as services
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    /// Run until the host matches the file; the default at a terminal
    #[arg(long, conflicts_with_all = ["no_wait", "dry_run"])]
    wait: bool,
    /// Return while the host still waits for the operators
    #[arg(long)]
    no_wait: bool,
    /// Only write the files, and start nothing
    #[arg(long)]
    no_start: bool,
    /// Set this host's folders aside, and join with new keys
    #[arg(long, value_name = "ROLE", num_args = 0..=1, require_equals = true, default_missing_value = "all")]
    replace: Option<Replaced>,
    /// Take the grant that `quorate apply --out` has written, instead of fetching it
    #[arg(long, value_name = "FILE")]
    grant: Option<PathBuf>,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Be the process of a waiting host's door
    #[arg(long, hide = true, exclusive = true)]
    door: bool,
    /// For the package: copy the member's command behind its gate, as releases before 0.2.0 need it
    #[arg(long, hide = true, exclusive = true)]
    before_downgrade: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Replaced {
    All,
    Coordinator,
    Agent,
}

/// Arguments of `down`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate down
  quorate down ./trial

It waits for a running action. It keeps the keys and the log, so `quorate up` goes on with them.")]
pub(crate) struct DownArgs {
    /// The directory with a trial's quorate.toml, or that of `up --into`
    #[arg(default_value = ".")]
    dir: PathBuf,
}

/// The parts of a deployment, by its file.
#[derive(Serialize)]
pub(super) struct Described {
    coordinators: usize,
    voters: Vec<String>,
    /// The names of each host's actions.
    hosts: BTreeMap<String, Vec<String>>,
}

impl Described {
    pub(super) fn of(file: &DeploymentFile) -> Self {
        let names = |host: &Host| host.actions.iter().map(|it| it.name.clone()).collect();
        Self {
            coordinators: file.coordinators().len(),
            voters: file.operators.iter().map(|it| it.name.to_string()).collect(),
            hosts: file.hosts.iter().map(|host| (host.name.to_string(), names(host))).collect(),
        }
    }

    pub(super) fn draw(&self, paper: &mut Paper) {
        let needed = self.voters.len() / 2 + 1;
        let mut facts = vec![
            ("coordinators", format!("{} on this machine", self.coordinators)),
            ("voters", format!("{}; {needed} decide", self.voters.join(" "))),
        ];
        facts.extend(self.hosts.iter().map(|(host, actions)| {
            let words = match actions.as_slice() {
                [] => "without actions".to_owned(),
                [one] => format!("with the action {one}"),
                several => format!("with the actions {}", several.join(" ")),
            };
            ("host", format!("{host}, {words}"))
        }));
        paper.facts(&facts);
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UpView {
    changed: bool,
    dry_run: bool,
    #[serde(flatten)]
    changes: Changes,
    #[serde(flatten)]
    described: Described,
    /// The folder with the keys, stores and logs.
    state: PathBuf,
    next_steps: Vec<String>,
}

impl View for UpView {
    fn draw(&self, paper: &mut Paper) {
        let Changes { founded, configured, started, stopped, .. } = &self.changes;
        let headline = if *founded {
            if started.is_empty() { "✔ founded" } else { "✔ founded and started" }.to_owned()
        } else if self.changed {
            let parts = [("configured", configured), ("started", started), ("stopped", stopped)]
                .into_iter();
            let parts = parts.filter(|(_, names)| !names.is_empty());
            let parts = parts.map(|(verb, names)| format!("{verb} {}", names.join(", ")));
            format!("✔ {}", Vec::from_iter(parts).join("; "))
        } else {
            "✔ running; nothing has changed".to_owned()
        };
        if self.dry_run {
            paper.line("This is a dry run. A real one would end like this:");
        }
        paper.toned(Tone::Good, headline);
        self.described.draw(paper);
        paper.line(format_args!("The keys and logs are in {}.", self.state.display()));
        paper.steps("Next", &self.next_steps);
    }
}

#[derive(Serialize)]
struct DownView {
    changed: bool,
    stopped: Vec<String>,
}

impl View for DownView {
    fn draw(&self, paper: &mut Paper) {
        if self.changed {
            paper.toned(Tone::Good, format!("✔ stopped {}", self.stopped.join(", ")));
        } else {
            paper.line("Nothing was running.");
        }
    }
}

pub(crate) fn up(args: UpArgs, env: &Env) -> CommandResult {
    if args.door {
        return block_on(async { door::run().await.map(|()| Exit::Ok) });
    }
    if args.before_downgrade {
        return install::before_downgrade(&install::Machine::from_env()).map(|_| Exit::Ok);
    }
    let UpArgs { path, host, into, wait, no_wait, no_start, replace, grant, dry_run, .. } = args;
    let is_for_host = host.is_some() || into.is_some() || replace.is_some() || grant.is_some();
    let refuse_host_flags = |what: &str| {
        let why = format!(
            "{} is {what}, which takes no --host, --into, --replace or --grant",
            path.display()
        );
        if is_for_host {
            Err(Failure::usage(why).help("name the file of real hosts"))
        } else {
            Ok(())
        }
    };
    if let Some(role) = install::role_of(&path) {
        refuse_host_flags("a daemon's folder")?;
        return folder::run(role, &path, dry_run, no_start, env);
    }
    let replace = match replace {
        None => Vec::new(),
        Some(Replaced::All) => ROLES.to_vec(),
        Some(Replaced::Coordinator) => vec![Role::Coordinator],
        Some(Replaced::Agent) => vec![Role::Agent],
    };
    let wait = wait || confirm::can_ask() && !(no_wait || no_start || dry_run);
    let options = Options { host, into, no_start, replace, grant, dry_run, wait };
    let source = DeploymentFile::locate(&path);
    if DeploymentFile::read(&source)?.trial.is_none() {
        return host::up(&source, options, wait, env);
    }
    refuse_host_flags("a trial on one machine")?;
    if !source.ends_with(FILE) {
        return Err(Failure::usage(format!("the file of a trial must have the name {FILE}"))
            .help("rename it, so that the other commands find its deployment"));
    }
    let directory = if path.is_dir() { path.as_path() } else { file::parent(&source) };
    block_on(Box::pin(trial(directory, &options, env)))
}

async fn trial(directory: &Path, options: &Options, env: &Env) -> CommandResult {
    let local = Local::open(directory).await?;
    let file = local.file()?;
    let changes = Box::pin(local.up(&file, options, &|words| env.printer.explain(words))).await?;
    let (described, state, dry_run) = (Described::of(&file), local.state(), options.dry_run);
    let runs = !dry_run && !options.no_start;
    let next_steps = if runs { next_steps(directory, &state, &file, env) } else { Vec::new() };
    let lists = [&changes.configured, &changes.started, &changes.stopped];
    let changed = changes.founded || lists.iter().any(|names| !names.is_empty());
    env.succeed(&UpView { changed, dry_run, changes, described, state, next_steps })
}

fn next_steps(directory: &Path, state: &Path, file: &DeploymentFile, env: &Env) -> Vec<String> {
    let mut steps = Vec::new();
    // Otherwise the following commands would reach no deployment, or another one.
    let folder = env.context().ok().and_then(|context| context.folder?.canonicalize().ok());
    if folder != state.canonicalize().ok() {
        let config = shell::command([state.join(CLIENT_CONFIG).to_string_lossy()]);
        steps.push(format!("export QUORATE_CONFIG={config}"));
    }
    if let Some((action, keys)) = file.first_action() {
        if keys.is_none() {
            let hint =
                "# Add the values that the script reads: name=world sets QUORATE_PARAM_NAME.";
            steps.push(hint.to_owned());
        }
        let run = || {
            let bare = shell::quorate("run").argument(action);
            keys.iter().flatten().fold(bare, |run, key| run.argument(format!("{key}=VALUE")))
        };
        steps.push(run().flag("--no-wait").to_string());
        let others = file.operators.iter().skip(1).take(file.operators.len() / 2);
        for (voter, left) in others.clone().zip((0..others.len()).rev()) {
            let vote = run().option("--context", &voter.name);
            steps.push(if left == 0 { vote } else { vote.flag("--no-wait") }.to_string());
        }
    }
    steps.push("quorate log verify".to_owned());
    let down = shell::quorate("down");
    let is_here = directory == Path::new(".");
    steps.push(if is_here { down } else { down.argument(directory.display()) }.to_string());
    steps
}

pub(crate) async fn down(args: DownArgs, env: &Env) -> CommandResult {
    let local = Local::open(&args.dir).await?;
    let stopped = Box::pin(local.down(&|words| env.printer.explain(words))).await?;
    env.succeed(&DownView { changed: !stopped.is_empty(), stopped })
}

/// Names `up` as the next step if the coordinators of the working directory are merely stopped.
pub(super) fn with_start_command(mut failure: Failure, env: &Env) -> Failure {
    if failure.kind == Exit::NoQuorum
        && !failure.metadata.contains_key("request_id")
        && env.context().is_ok_and(|context| context.is_found_here)
        && local::has_stopped_daemon()
    {
        failure.remedy = None;
        return failure.help("quorate up");
    }
    failure
}
