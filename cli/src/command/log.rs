//! `quorate log`: reads and verifies the decision log. `verify` can work offline.

mod export;
pub(super) mod filter;
mod replay;
mod verify;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use quorate_attest::id::ClusterId;
use quorate_client::{Filter, query};
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::pb::v1::{
    GetCertificateRequest, GetCheckpointRequest, GetConsistencyProofRequest, LeafKind,
    ListLeavesRequest, View,
};

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::Format;
use crate::view::Plain;

/// Subcommands of `log`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the latest certified log head, or prove that it includes an entry or an earlier head
    #[command(after_help = "\
Examples:
  quorate log checkpoint
  quorate log checkpoint --note > head.note
  quorate log checkpoint --prove 7 > 7.tlog-proof
  quorate log checkpoint --since 40 -o json")]
    Checkpoint(CheckpointArgs),
    /// List log entries (leaves) in order
    #[command(after_help = "\
Examples:
  quorate log entries --from 0 --limit 100
  quorate log entries --kind decision --kind outcome -o jsonl
  quorate log entries --since 2026-01-31 --until 2h

Charters, overrides, pauses, acts and incarnations carry no time. A period includes such an entry
unless the entries around it show that it lies outside.")]
    Entries(EntriesArgs),
    /// Verify the log, or offline an export, a backup, a certificate or an evidence file; report the first fault
    #[command(after_help = "\
Examples:
  quorate log verify
  quorate log verify log.txt --charter charter.leaf
  quorate log verify log.txt --replay
  quorate log verify monday.backup
  quorate log verify 1.tlog-proof --charter charter.leaf -o json
  quorate log verify evidence/shop/s35-n4-7.json --charter charter.leaf --log log.txt")]
    Verify(verify::VerifyArgs),
    /// Export the whole log and its certified head as one verifiable file
    #[command(after_help = "\
Examples:
  quorate log export > log.txt
  quorate log export --policy > tlog-policy.txt")]
    Export(export::ExportArgs),
}

/// Arguments of `log checkpoint`.
#[derive(Debug, Args)]
pub(crate) struct CheckpointArgs {
    /// Show the head of exactly this size, if it is still stored
    #[arg(long, value_name = "SIZE", default_value_t = 0, hide_default_value = true)]
    size: u64,
    /// Print only the signed note
    #[arg(long)]
    note: bool,
    /// Print the inclusion proof of this entry instead
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["size", "note", "since"])]
    prove: Option<u64>,
    /// Prove instead that the log of this size is a prefix of the latest one
    #[arg(long, value_name = "SIZE", conflicts_with_all = ["size", "note"])]
    since: Option<u64>,
}

/// Arguments of `log entries`.
#[derive(Debug, Args)]
pub(crate) struct EntriesArgs {
    /// First index
    #[arg(long, default_value_t = 0, value_name = "INDEX")]
    from: u64,
    /// Maximum number of results
    #[arg(long, default_value_t = 50, value_name = "N")]
    limit: u32,
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Only this kind; repeatable
    #[arg(long = "kind", value_enum, value_name = "KIND")]
    kinds: Vec<Kind>,
    #[command(flatten)]
    period: filter::PeriodArgs,
}

/// A kind of leaf to filter by.
#[derive(Debug, Clone, Copy, ValueEnum)]
#[repr(i32)]
pub(crate) enum Kind {
    /// Charters.
    Charter = LeafKind::Charter as i32,
    /// Decisions.
    Decision = LeafKind::Decision as i32,
    /// Proposals that ended without a decision.
    Void = LeafKind::Void as i32,
    /// Executors' final reports.
    Outcome = LeafKind::Outcome as i32,
    /// Conflicting signatures.
    Evidence = LeafKind::Evidence as i32,
    /// Overrides.
    Override = LeafKind::Override as i32,
    /// Pauses and resumes.
    Pause = LeafKind::Pause as i32,
    /// Operators' acts.
    Act = LeafKind::Act as i32,
    /// New incarnations.
    Incarnation = LeafKind::Incarnation as i32,
}

/// Returns the path of the charter that a file is checked against: the given one, or else the context's.
/// A context in the working directory does not count, because it may have come with that file.
fn pinned(
    named: Option<&PathBuf>,
    env: &Env,
) -> Result<Option<PathBuf>, quorate_ops::failure::Failure> {
    match named {
        Some(path) => Ok(Some(path.clone())),
        None => env.context().map(|context| context.charter.filter(|_| !context.is_found_here)),
    }
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Checkpoint(args) if args.prove.or(args.since).is_some() => prove(&args, env).await,
        Verb::Checkpoint(args) => checkpoint(&args, env).await,
        Verb::Entries(args) => entries(&args, env).await,
        Verb::Verify(args) => verify::run(&args, env).await,
        Verb::Export(args) => export::run(&args, env).await,
    }
}

async fn checkpoint(args: &CheckpointArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let request = GetCheckpointRequest { size: args.size, consistency: session.consistency };
    let response = session.client.get_checkpoint(request).await?;
    if args.note {
        env.printer.document(&response.head.unwrap_or_default().note)?;
    } else {
        env.printer.print(&response)?;
    }
    Ok(Exit::Ok)
}

async fn entries(args: &EntriesArgs, env: &Env) -> CommandResult {
    let period = args.period.period()?;
    let session = env.session()?;
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let cluster = args.cluster.as_ref().map(ToString::to_string).unwrap_or_default();
    let request = ListLeavesRequest {
        from_index: args.from,
        cluster: cluster.clone(),
        kinds: args.kinds.iter().map(|kind| *kind as i32).collect(),
        consistency: session.consistency,
        view: View::Basic.into(),
        ..ListLeavesRequest::default()
    };
    let found = query::leaves(&session.client, request, period, limit).await?;
    if found.leaves.is_empty() {
        filter::check(&session, &Filter::new().cluster(cluster)).await?;
    }
    env.printer.print(&found)?;
    env.printer.note_more(&found.next_page_token);
    Ok(Exit::Ok)
}

async fn prove(args: &CheckpointArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    if let Some(from_size) = args.since {
        let request =
            GetConsistencyProofRequest { from_size, to_size: 0, consistency: session.consistency };
        let response = session.client.get_consistency_proof(request).await?;
        return env.succeed(&Plain(&response));
    }
    let request = GetCertificateRequest {
        of: args.prove.map(Of::LeafIndex),
        consistency: session.consistency,
    };
    let response = session.client.get_certificate(request).await?;
    match env.printer.format() {
        Format::Table => env.printer.document(&response.certificate)?,
        Format::Json | Format::Jsonl | Format::Yaml => env.printer.print(&Plain(&response))?,
    }
    Ok(Exit::Ok)
}
