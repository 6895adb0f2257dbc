//! `quorate up` and `quorate down`: start and stop the deployment that `quorate.toml` describes.

mod folder;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::shell;
use quorate_ops::description::Host;
use quorate_ops::failure::Failure;
use quorate_ops::local::{self, Changes, DeploymentFile, Local};
use quorate_ops::session::CLIENT_CONFIG;
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Tone, View};

/// Arguments of `up`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate up
  quorate up ./trial -o json

The first run creates the keys, the charter and the stores in .quorate, beside quorate.toml. No later
run creates one again: it starts the daemons that do not run, and restarts an agent whose actions have
changed. It returns once a decision can be made. The daemons run until `quorate down` or a reboot.")]
pub(crate) struct UpArgs {
    /// The directory with quorate.toml, or a daemon's folder that `quorate init` has written
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// Install a daemon's folder, but do not start the daemon
    #[arg(long)]
    no_start: bool,
    /// Only list what installing a daemon's folder would change
    #[arg(long)]
    dry_run: bool,
}

/// Arguments of `down`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate down
  quorate down ./trial

It waits for a running action. It keeps the keys and the log, so `quorate up` goes on with them.")]
pub(crate) struct DownArgs {
    /// The directory with quorate.toml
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
        let Changes { founded, started, stopped, .. } = &self.changes;
        let headline = if *founded {
            "✔ founded and started".to_owned()
        } else if self.changed {
            let parts = [("started", started), ("stopped", stopped)].into_iter();
            let parts = parts.filter(|(_, names)| !names.is_empty());
            let parts = parts.map(|(verb, names)| format!("{verb} {}", names.join(", ")));
            format!("✔ {}", Vec::from_iter(parts).join("; "))
        } else {
            "✔ running; nothing has changed".to_owned()
        };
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

pub(crate) async fn up(args: UpArgs, env: &Env) -> CommandResult {
    if let Some(role) = quorate_ops::install::role_of(&args.dir) {
        return folder::run(role, &args.dir, args.dry_run, args.no_start, env);
    }
    if args.dry_run || args.no_start {
        return Err(Failure::usage(format!(
            "{} has no agent.toml or coordinator.toml",
            args.dir.display()
        ))
        .help("name a daemon's folder that `quorate init` has written"));
    }
    let local = Local::open(&args.dir).await?;
    let file = local.file()?;
    let changes = Box::pin(local.up(&file, &|words| env.printer.explain(words))).await?;
    let (described, state) = (Described::of(&file), local.state());
    let next_steps = next_steps(&args.dir, &state, &file, env);
    let changed = changes.founded || !changes.started.is_empty() || !changes.stopped.is_empty();
    env.succeed(&UpView { changed, changes, described, state, next_steps })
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
