//! `quorate init` without a guarded cluster: writes the one file from which `up` founds a deployment.

use std::path::{Path, PathBuf};

use quorate_attest::{run, shell};
use quorate_ops::deployment::distinct;
use quorate_ops::description::{FILE, Sketch, Trial};
use quorate_ops::failure::Failure;
use serde::Serialize;

use super::InitArgs;
use crate::command::up::Described;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};

const NETWORK_DEFAULT: &str = "quorate.local/trial";
const ACTION_DEFAULT: (&str, &str) = ("hello", "./hello.sh");

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FileView {
    changed: bool,
    file: PathBuf,
    #[serde(flatten)]
    described: Described,
    next_steps: Vec<String>,
}

impl View for FileView {
    fn draw(&self, paper: &mut Paper) {
        match self.changed {
            true => paper.line(format_args!("Wrote {}.", self.file.display())),
            false => paper.line(format_args!("{} says this already.", self.file.display())),
        }
        self.described.draw(paper);
        paper.steps("Next", &self.next_steps);
    }
}

/// Parses `NAME=SCRIPT`.
pub(super) fn parse_action(text: &str) -> Result<(String, String), String> {
    let given = text.split_once('=').filter(|(_, script)| !script.is_empty());
    let (name, script) = given.ok_or("write NAME=SCRIPT, such as deploy=./deploy.sh")?;
    if !run::is_name(name) {
        return Err("a name has up to 32 of the characters a-z, 0-9, - and _".to_owned());
    }
    Ok((name.to_owned(), script.to_owned()))
}

pub(super) fn run(args: &InitArgs, env: &Env) -> CommandResult {
    let directory = args.dir.as_deref().unwrap_or(Path::new("."));
    let network = args.network.clone().map_or_else(|| NETWORK_DEFAULT.parse(), Ok);
    let network = network.map_err(|why| Failure::usage(format!("--network: {why}")))?;
    let voters = Vec::from_iter(args.operators.iter().map(|name| name.trim().to_owned()));
    let mut actions = args.actions.clone();
    if actions.is_empty() {
        actions.push((ACTION_DEFAULT.0.to_owned(), ACTION_DEFAULT.1.to_owned()));
    }
    distinct("--action", actions.iter().map(|(name, _)| name.as_str()))?;
    for (_, script) in &mut actions {
        // A name without a slash is looked up in the PATH.
        if !script.contains('/') && directory.join(&*script).is_file() {
            script.insert_str(0, "./");
        }
    }
    let trial = Trial { coordinators: args.coordinators, port: args.port };
    let sketch = Sketch::of_trial(&network, &voters, trial, &actions);
    let file = sketch.check(&directory.join(FILE))?;
    let changed = sketch.create(&file.path)?;

    let enter = |directory: &PathBuf| shell::command(["cd", &directory.to_string_lossy()]);
    let mut next_steps = Vec::from_iter(args.dir.as_ref().map(enter));
    let scripts = actions.iter().map(|(_, script)| script);
    let missing = scripts.filter(|it| it.contains('/') && !directory.join(it).exists());
    next_steps
        .extend(missing.map(|it| format!("# Write the script {it}, and make it executable.")));
    next_steps.push("quorate up".to_owned());
    env.succeed(&FileView { changed, described: Described::of(&file), file: file.path, next_steps })
}
