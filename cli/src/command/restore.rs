//! `quorate restore`: starts a recovery from a backup, on a host that has no store.

use std::path::PathBuf;

use clap::Args;
use quorate_ops::backup::{self, Restore};
use quorate_ops::files::COORDINATOR_CONFIG;
use quorate_platform::file;
use quorate_proto::shell;
use serde::Serialize;

use super::backup::{BackupView, pinned, progress};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

/// Arguments of `restore`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate restore monday.backup --out host1.collection
  quorate restore monday.backup --config new/coordinator.toml --charter charter.leaf --out host1.collection

Use it only if every coordinator's store is lost, and power off the old coordinators' hosts
first. It takes the place of `recover collect`; `recover plan`, `sign` and `apply` follow.
Everything decided after the backup is lost. The command is safe to repeat.")]
pub(crate) struct RestoreArgs {
    /// A file from `quorate backup create`
    file: PathBuf,
    /// The coordinator's configuration; if it is missing, the backup's is written there
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    config: PathBuf,
    /// The charter you trust, besides the coordinator's own [default: the context's]
    #[arg(long, value_name = "FILE")]
    charter: Option<PathBuf>,
    /// The configuration of an agent on this host, unless it is in the usual place
    #[arg(long, value_name = "FILE")]
    agent_config: Vec<PathBuf>,
    /// Write the collection for `recover plan` to this file; it holds no secret
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreView {
    backup: BackupView,
    coordinator: u64,
    written: Vec<PathBuf>,
    missing: Vec<PathBuf>,
    next_steps: Vec<String>,
}

impl View for RestoreView {
    fn draw(&self, paper: &mut Paper) {
        self.backup.draw(paper);
        paper.heading(format_args!("Coordinator {}", self.coordinator));
        paper.line("  waits for a signed plan");
        for path in &self.written {
            paper.line(format_args!("  wrote {}", path.display()));
        }
        for path in &self.missing {
            paper.toned(Tone::Warn, format!("  cannot start without {}", path.display()));
        }
        paper.steps("Next", &self.next_steps);
    }
}

pub(crate) fn run(args: RestoreArgs, env: &Env) -> CommandResult {
    let request = Restore {
        backup: args.file,
        config: args.config,
        pinned: pinned(args.charter, env)?,
        agent_configs: args.agent_config,
        out: args.out,
    };
    let restored = backup::restore(&request, &mut progress(env.printer))?;
    let renew = restored.missing.first().map(|path| {
        let renew = shell::quorate("tls renew").argument(file::parent(path).display());
        renew.option("--authority", "CA_DIR")
    });
    let plan = shell::quorate("recover plan").argument(request.out.display());
    let plan = plan.option("--out", "recovery.plan").option("--reason", "restored from a backup");
    env.succeed(&RestoreView {
        backup: BackupView::of(&request.backup, restored.backup),
        coordinator: restored.collection.coordinator,
        written: restored.written,
        missing: restored.missing,
        next_steps: renew.into_iter().chain([plan.flag("--sign")]).map(Into::into).collect(),
    })
}
