//! `log verify --replay`: rebuilds the state from an export and compares its hash with an independent one.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::export::Root;
use quorate_attest::id::Digest;
use quorate_ops::failure::Failure;
use quorate_ops::{audit, files};
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Tone, View};

/// The options of a replay.
#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    /// Rebuild the state from an export, and compare its hash with the coordinators'
    #[arg(long, requires = "file", conflicts_with = "log", help_heading = "Replay")]
    pub(super) replay: bool,
    /// Compare with this hash instead of each coordinator's
    #[arg(long, value_name = "DIGEST", requires = "replay", help_heading = "Replay")]
    against: Option<Digest>,
    /// Rebuild the state without comparing it
    #[arg(long, requires = "replay", conflicts_with = "against", help_heading = "Replay")]
    offline: bool,
    /// Also write the result as JSON to this file, which must not exist
    #[arg(long, value_name = "FILE", requires = "replay", help_heading = "Replay")]
    evidence: Option<PathBuf>,
}

/// One comparison.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct HashComparison {
    with: String,
    #[serde(serialize_with = "crate::output::value::text")]
    log_size: u64,
    hash: String,
    result: Comparison,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Comparison {
    Equal,
    Different,
    /// The logs differ in size, so they cannot be compared.
    OtherSize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ReplayView {
    origin: String,
    #[serde(serialize_with = "crate::output::value::text")]
    size: u64,
    root: String,
    ledger_hash: String,
    compared: Vec<HashComparison>,
}

impl View for ReplayView {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("origin", self.origin.clone()),
            ("leaves", self.size.to_string()),
            ("root", self.root.clone()),
            ("ledger hash", self.ledger_hash.clone()),
        ]);
        for one in &self.compared {
            let (tone, word) = match one.result {
                Comparison::Equal => (Tone::Good, "✔ equal"),
                Comparison::Different => (Tone::Bad, "✖ DIFFERENT"),
                Comparison::OtherSize => (Tone::Warn, "– different size, not comparable"),
            };
            paper.toned(tone, format!("{word}: {} at size {}", one.with, one.log_size));
        }
    }
}

pub(super) async fn run(
    args: &ReplayArgs,
    (export, path): (impl Read, &Path),
    root: Root,
    env: &Env,
) -> CommandResult {
    let replayed = audit::replay(export, path, root, |_, _| {})?;
    let (history, ledger_hash) = (&replayed.export.history, replayed.ledger_hash.to_string());
    let size = history.size().get();
    let compare = |with: String, log_size: u64, hash: String| {
        let result = match (log_size == size, hash == ledger_hash) {
            (true, true) => Comparison::Equal,
            (true, false) => Comparison::Different,
            (false, _) => Comparison::OtherSize,
        };
        HashComparison { with, log_size, hash, result }
    };
    let mut compared = Vec::new();
    if let Some(hash) = &args.against {
        compared.push(compare("the given hash".to_owned(), size, hash.to_string()));
    } else if !args.offline {
        let session = env.session()?;
        for endpoint in session.context.endpoints.clone() {
            let with = format!("coordinator {}", endpoint.id);
            match session.client.status_of(endpoint.id, true).await {
                Ok(status) => compared.push(compare(with, status.log_size, status.ledger_hash)),
                Err(error) => env.printer.say(format!("{with}: {}", Failure::from(error).message)),
            }
        }
    }
    let view = ReplayView {
        origin: history.origin().to_string(),
        size,
        root: crate::view::hex(history.root().as_bytes()),
        ledger_hash,
        compared,
    };
    if let Some(path) = &args.evidence {
        let text =
            serde_json::to_string_pretty(&view).map_err(|error| Failure::file(path, error))?;
        files::create(path, (text + "\n").as_bytes())?;
    }
    env.printer.print(&view)?;
    if view.compared.iter().any(|one| one.result == Comparison::Different) {
        return Err(Failure::unverified(
            "the replayed state differs, which violates the replay-equal guarantee",
        )
        .with("ledger_hash", &view.ledger_hash));
    }
    if !args.offline && !view.compared.iter().any(|one| one.result == Comparison::Equal) {
        return Err(Failure::unverified("there is no state of the same log size to compare with")
            .help("export the log again, or use --against DIGEST or --offline"));
    }
    Ok(Exit::Ok)
}
