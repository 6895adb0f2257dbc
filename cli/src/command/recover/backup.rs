//! `recover collect --backup`: starts a recovery from a backup, on a host that has no store.

use std::path::PathBuf;

use quorate_ops::backup::{self, Restore};
use quorate_platform::file;
use quorate_proto::shell;
use serde::Serialize;

use super::CollectArgs;
use crate::command::backup::{BackupView, pinned, progress};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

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

pub(super) fn run(from: PathBuf, args: CollectArgs, env: &Env) -> CommandResult {
    let request = Restore {
        backup: from,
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
