//! `quorate up FOLDER`: installs one daemon's folder as a service of this host.

use std::path::Path;

use quorate_ops::host::Service;
use quorate_ops::install::{self, Machine, Role, Run};
use serde::Serialize;

use crate::env::{Env, runtime};
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FolderView {
    changed: bool,
    dry_run: bool,
    changes: Vec<String>,
    warnings: Vec<String>,
    next_steps: Vec<String>,
}

impl View for FolderView {
    fn draw(&self, paper: &mut Paper) {
        self.changes.iter().for_each(|change| paper.line(change));
        self.warnings.iter().for_each(|warning| paper.toned(Tone::Warn, warning));
        match (self.changed, self.dry_run) {
            (false, _) => paper.toned(Tone::Good, "✔ installed; nothing has changed"),
            (true, false) => paper.toned(Tone::Good, "✔ installed"),
            (true, true) => paper.line("This was a dry run, so nothing has changed."),
        }
        if !self.next_steps.is_empty() {
            paper.steps("Next", &self.next_steps);
        }
    }
}

pub(super) fn run(
    role: Role,
    folder: &Path,
    dry_run: bool,
    no_start: bool,
    env: &Env,
) -> CommandResult {
    let (machine, unit) = (Machine::from_env(), format!("quorate-{role}"));
    let run = Run::of(dry_run);
    let (runtime, say) = (runtime()?, |words: &str| env.printer.explain(words));
    let service = Service { machine: &machine, role, say: &say };
    let install = |run| install::install(&machine, role, folder, run);
    let mut outcome = runtime.block_on(service.install(run, install))?;
    let was_active = service.is_active();
    if outcome.restart && was_active {
        outcome.changes.push(format!("restart {unit}.service"));
        if !dry_run {
            runtime.block_on(service.restart())?;
        }
    }
    if !no_start {
        outcome.changes.extend(machine.start(role, run)?);
    }
    let start = (no_start && !was_active).then(|| format!("systemctl enable --now {unit}"));
    env.succeed(&FolderView {
        changed: !outcome.changes.is_empty(),
        dry_run,
        changes: outcome.changes,
        warnings: outcome.notes,
        next_steps: Vec::from_iter(start),
    })
}
