//! `quorate backup`: writes verified backups of Quorate's own state.

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_attest::charter::Charter;
use quorate_ops::backup::{self, Progress, Request, Stage, Summary};
use quorate_ops::failure::Failure;
use quorate_ops::files::read_charter;
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Printer, Tone, View};

/// The interval between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Write a verified backup of the log and its records, while the coordinators run
    #[command(after_help = "\
Examples:
  quorate backup create monday.backup
  quorate backup create monday.backup --config /etc/quorate/coordinator/coordinator.toml
  quorate backup create - | gzip > monday.backup.gz

`quorate log verify FILE` verifies a backup again, and shows its content.")]
    Create(CreateArgs),
}

/// Arguments of `backup create`.
#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The file to create; - is standard output
    file: PathBuf,
    /// Add this coordinator's configuration, charter and certificates
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Add its private TLS key too, unencrypted; a signing key is never added
    #[arg(long, requires = "config")]
    with_keys: bool,
    /// The charter you trust [default: the context's]
    #[arg(long, value_name = "FILE")]
    charter: Option<PathBuf>,
}

/// A verified backup.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BackupView {
    file: String,
    verified: bool,
    trust: &'static str,
    origin: String,
    #[serde(serialize_with = "crate::output::value::text")]
    epoch: u64,
    #[serde(serialize_with = "crate::output::value::text")]
    size: u64,
    #[serde(serialize_with = "crate::output::value::instant")]
    as_of: u64,
    ledger_hash: String,
    records: u64,
    missing_records: u64,
    files: Vec<&'static str>,
    has_private_key: bool,
    checksum: String,
}

impl BackupView {
    pub(super) fn of(file: &Path, summary: Summary) -> Self {
        Self {
            file: file.display().to_string(),
            verified: true,
            trust: if summary.is_pinned { "pinned" } else { "notPinned" },
            origin: summary.origin.to_string(),
            epoch: summary.epoch,
            size: summary.size,
            as_of: summary.as_of_ms,
            ledger_hash: summary.ledger_hash.to_string(),
            records: summary.records,
            missing_records: summary.missing_records,
            files: summary.files,
            has_private_key: summary.has_private_key,
            checksum: summary.checksum.to_string(),
        }
    }
}

impl View for BackupView {
    fn draw(&self, paper: &mut Paper) {
        let verdict = if self.trust == "pinned" {
            paper.tone(Tone::Good, "✔ verified against the pinned charter")
        } else {
            paper.tone(Tone::Warn, "◐ consistent, charter not pinned: --charter FILE")
        };
        paper.line(verdict);
        let files = if self.files.is_empty() { "none".to_owned() } else { self.files.join(", ") };
        paper.facts(&[
            ("backup", self.file.clone()),
            ("origin", format!("{}, epoch {}", self.origin, self.epoch)),
            ("as of", paper.time(self.as_of)),
            ("leaves", self.size.to_string()),
            ("records", self.records.to_string()),
            ("coordinator's files", files),
            ("checksum", self.checksum.clone()),
        ]);
        if self.missing_records > 0 {
            let warning = format!(
                "{} records that the log names were on no reachable coordinator; a restore does \
                 not need them",
                self.missing_records
            );
            paper.toned(Tone::Warn, warning);
        }
        if self.has_private_key {
            paper.toned(Tone::Warn, "it holds a private TLS key: store it encrypted");
        }
    }
}

/// Returns a callback that prints the end of each stage, and its progress at intervals.
pub(super) fn progress(printer: Printer) -> impl FnMut(Progress) {
    let mut printed = Instant::now();
    move |Progress { stage, done, total, .. }| {
        if done != total && printed.elapsed() < PROGRESS_EVERY {
            return;
        }
        printed = Instant::now();
        let (verb, unit) = match stage {
            Stage::Leaves => ("copied", "leaves"),
            Stage::Records => ("looked up", "records"),
            Stage::Verify => ("checked", "bytes"),
            Stage::Unpack => ("unpacked", "bytes"),
        };
        let of = if total == 0 { String::new() } else { format!(" of {total}") };
        printer.explain(format!("{verb} {done}{of} {unit}"));
    }
}

/// Reads the named charter, or else the context's.
pub(super) fn pinned(named: Option<PathBuf>, env: &Env) -> Result<Option<Charter>, Failure> {
    let path = match named {
        Some(path) => Some(path),
        None => env.context()?.charter,
    };
    path.as_deref().map(read_charter).transpose()
}

pub(crate) async fn run(Verb::Create(args): Verb, env: &Env) -> CommandResult {
    let is_piped = args.file.as_os_str() == "-";
    if is_piped && std::io::stdout().is_terminal() {
        return Err(Failure::usage("a backup is not written to a terminal; name a file or a pipe"));
    }
    let pinned = pinned(args.charter, env)?;
    let request =
        Request { out: args.file, pinned, config: args.config, with_keys: args.with_keys };
    let summary = backup::create(&env.session()?, &request, &mut progress(env.printer)).await?;
    let view = BackupView::of(&request.out, summary);
    if is_piped {
        env.printer.explain_view(&view);
    } else {
        env.printer.print(&view)?;
    }
    Ok(Exit::Ok)
}
