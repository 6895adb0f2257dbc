//! `quorate data`: takes, lists, verifies and releases backups of the guarded member on this host.
//! Only `data restore` runs on an operator's machine.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::shell;
use quorate_member::host::clock::Clock;
use quorate_node::action::Permits;
use quorate_node::adapters::data::{Backup, BackupError, Backups, Progress};
use quorate_node::config::Config;
use quorate_node::gate::Gate;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files::AGENT_CONFIG;
use quorate_proto::error_code::ErrorCode;
use quorate_systems as systems;
use serde::Serialize;

use super::declare_dead;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Tone, View};
use crate::service;

/// The interval between two lines of progress, and between two looks at the slot.
const INTERVAL: Duration = Duration::from_secs(2);

/// Subcommands of `data`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Back up the member now, and verify the backup by a test restore
    #[command(after_help = "\
Examples:
  quorate data backup
  quorate data backup --config agent-n1/agent.toml -o json")]
    Backup(HostArgs),
    /// List the backups of the cluster's members, newest first
    #[command(after_help = "\
Examples:
  quorate data list
  quorate data list --config agent-n1/agent.toml -o json")]
    List(HostArgs),
    /// Restore a backup into the scratch folder and check it; the member is not touched
    #[command(after_help = "\
Examples:
  quorate data verify
  quorate data verify --config agent-n1/agent.toml -o json")]
    Verify(VerifyArgs),
    /// Bring the whole cluster back to a backup or a snapshot, by a vote of its operators
    Restore(Box<declare_dead::restore::Args>),
    /// Let the backups expire that are held since a member's data fell
    #[command(after_help = "\
Examples:
  quorate data release
  quorate data release --member n2 --config agent-n1/agent.toml")]
    Release(ReleaseArgs),
}

/// Arguments of `data backup` and `data list`.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    /// Configuration of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
}

/// Arguments of `data verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// The backup's digest [default: the member's newest backup]
    digest: Option<Digest>,
    #[command(flatten)]
    host: HostArgs,
}

/// Arguments of `data release`.
#[derive(Debug, Args)]
pub(crate) struct ReleaseArgs {
    /// The member whose backups are released [default: this host's]
    #[arg(long, value_name = "NAME")]
    member: Option<MemberId>,
    /// Also release its backups that name no deployment; no other deployment may have taken them
    #[arg(long)]
    unnamed: bool,
    #[command(flatten)]
    host: HostArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BackupView {
    digest: String,
    member: String,
    #[serde(serialize_with = "crate::output::value::instant")]
    created: u64,
    position: Option<String>,
    #[serde(serialize_with = "crate::output::value::text")]
    data_bytes: u64,
    #[serde(serialize_with = "crate::output::value::text")]
    archive_bytes: u64,
    archive: String,
    verified: bool,
    held: bool,
    deployment: Option<String>,
    #[serde(serialize_with = "crate::output::value::text")]
    sequence: u64,
    role: Option<String>,
    history: Option<String>,
}

impl BackupView {
    fn of(backup: Backup) -> Self {
        let (held, deployment) = (backup.is_held(), backup.deployment().map(str::to_owned));
        let manifest = backup.manifest;
        Self {
            digest: backup.digest.to_string(),
            member: manifest.member,
            created: manifest.created_ms,
            position: manifest.position.map(|position| position.to_string()),
            data_bytes: manifest.data_bytes,
            archive_bytes: manifest.archive_bytes,
            archive: manifest.archive,
            verified: backup.verified_ms.is_some(),
            held,
            deployment,
            sequence: manifest.sequence,
            role: manifest.role,
            history: manifest.history,
        }
    }

    /// Adds its line to a list. A table could cut the digest, which is pasted into proposals.
    fn row(&self, paper: &mut Paper, more: Option<&str>) {
        let state = if self.verified { "verified" } else { "NOT VERIFIED" };
        let role = self.role.as_deref().filter(|role| *role != "none");
        let notes = [Some(state), role, self.held.then_some("held"), more];
        let notes = notes.into_iter().flatten().collect::<Vec<_>>().join("  ");
        let (taken, position) = (paper.time(self.created), self.position());
        let Self { digest, member, data_bytes, .. } = self;
        paper.line(format_args!(
            "{digest}  {member}  {taken}  position {position}  {data_bytes} bytes  {notes}"
        ));
    }

    fn position(&self) -> String {
        self.position.clone().unwrap_or_else(|| "unknown".to_owned())
    }
}

impl View for BackupView {
    fn draw(&self, paper: &mut Paper) {
        if self.verified {
            paper.toned(Tone::Good, "✔ verified by a test restore");
        } else {
            paper.line("stored and read back, but NOT VERIFIED");
        }
        paper.facts(&[
            ("backup", self.digest.clone()),
            ("member", self.member.clone()),
            ("taken", paper.time(self.created)),
            ("position", self.position()),
            ("size", format!("{} bytes, {} stored", self.data_bytes, self.archive_bytes)),
        ]);
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BackupList {
    store: String,
    backups: Vec<BackupView>,
    other_deployments: Vec<BackupView>,
    problems: Vec<String>,
    suggested: Option<String>,
}

impl View for BackupList {
    fn draw(&self, paper: &mut Paper) {
        if self.backups.is_empty() {
            let whose = if self.other_deployments.is_empty() { "" } else { " of this deployment" };
            paper.line(format_args!("no backups{whose} in {}", self.store));
        }
        for backup in &self.backups {
            backup.row(paper, backup.deployment.is_none().then_some("names no deployment"));
        }
        if !self.other_deployments.is_empty() {
            paper.heading("Of other deployments; a restore needs --param other-deployment=yes");
        }
        for backup in &self.other_deployments {
            backup.row(paper, backup.deployment.as_deref());
        }
        for problem in &self.problems {
            paper.line(format_args!("{} {problem}", paper.tone(Tone::Bad, "problem:")));
        }
    }
}

#[derive(Serialize)]
struct Released {
    member: String,
    released: Vec<String>,
}

impl View for Released {
    fn draw(&self, paper: &mut Paper) {
        let Self { member, released } = self;
        if released.is_empty() {
            return paper.line(format_args!("no backup of {member} is held"));
        }
        released.iter().for_each(|digest| paper.line(format_args!("released {digest}")));
        paper.line(format_args!("the agent of {member} now expires them like its other backups"));
    }
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    let progress = Progress::default();
    match verb {
        Verb::Backup(args) => {
            let (config, backups) = open(&args.config)?;
            let gate = Gate::of(&config, Clock::system())
                .map_err(|error| Failure::config(chain(&error)))?;
            let backup = tokio::select! {
                biased;
                () = slot_taken(&gate) => {
                    let message = "a decision is being executed, and a backup yields to it";
                    return Err(Failure::known(ErrorCode::SlotBusy, message)
                        .help("repeat this when `quorate status` shows none"));
                }
                taken = showing(&progress, env, Box::pin(backups.take(&progress))) => taken?,
            };
            env.printer.print(&BackupView::of(backup))?;
            backups.can_verify().unwrap_or_else(|why| env.printer.say(why));
        }
        Verb::List(args) => Box::pin(list(&args, env)).await?,
        Verb::Restore(args) => return Box::pin(declare_dead::restore::run(*args, env)).await,
        Verb::Release(args) => {
            let (config, backups) = open(&args.host.config)?;
            let member = args.member.unwrap_or(config.member).to_string();
            let released = backups.release(&member, args.unnamed).await.map_err(failure)?;
            let released = released.iter().map(|it| it.digest.to_string()).collect();
            env.printer.print(&Released { member, released })?;
        }
        Verb::Verify(args) => {
            let (_, backups) = open(&args.host.config)?;
            let found = match &args.digest {
                Some(digest) => backups.find(digest).await.map(Some),
                None => backups.latest().await,
            };
            let backup = found.map_err(failure)?.ok_or_else(|| {
                let message = format!("there is no backup in {}", backups.location());
                Failure::local(LocalReason::FileFailed, message).help("run `quorate data backup`")
            })?;
            let verifying = Box::pin(backups.verify(&backup, &progress));
            env.printer.explain(showing(&progress, env, verifying).await?.summary);
            backups.can_verify().map_err(Failure::unverified)?;
            env.printer.print(&BackupView { verified: true, ..BackupView::of(backup) })?;
        }
    }
    Ok(Exit::Ok)
}

async fn list(args: &HostArgs, env: &Env) -> Result<(), Failure> {
    let (config, backups) = open(&args.config)?;
    let catalog = backups.catalog().await.map_err(failure)?;
    let suggested = backups.suggest(&catalog).await;
    let views = |all: &[Backup]| all.iter().cloned().map(BackupView::of).collect();
    env.printer.print(&BackupList {
        store: backups.location(),
        backups: views(&catalog.backups),
        other_deployments: views(&catalog.others),
        problems: catalog.problems(),
        suggested: suggested.as_ref().map(|(backup, _)| backup.digest.to_string()),
    })?;
    if let Some((backup, caveat)) = suggested {
        let is_newest = catalog.backups.first() == Some(backup);
        let which = if is_newest { "the newest one" } else { "the last good one for this member" };
        env.printer.say(format!("To see what a restore of {which} would lose:"));
        env.printer.say(format!("  {}", restore(&config, backup)));
        caveat.iter().for_each(|caveat| env.printer.say(caveat));
        if backup.verified_ms.is_none() {
            env.printer.say("Its contents were never checked, so it may not hold the data.");
        }
    }
    Ok(())
}

fn open(path: &Path) -> Result<(Config, Backups), Failure> {
    let config = Config::load(path).map_err(|error| service::refused(path, &error))?;
    let adapters = config.adapters(&Permits::default()).ok();
    let backups = adapters.and_then(|adapters| adapters.backups().cloned()).ok_or_else(|| {
        Failure::config(format!("{} names no store", path.display()))
            .help("set [adapter.data] store to a folder or s3://BUCKET/PREFIX")
    })?;
    Ok((config, backups))
}

/// Builds the command that shows the loss of a restore here. Some systems are restored as a whole.
fn restore(config: &Config, backup: &Backup) -> String {
    let is_whole = systems::declarations(&config.adapter).any(|it| it.backup_method.is_some());
    let command = if is_whole {
        shell::quorate("data restore").argument(backup.digest).option("--member", &config.member)
    } else {
        shell::quorate("proposal create restore-backup")
            .argument(format!("member:{}", config.member))
            .option("--param", format_args!("backup={}", backup.digest))
    };
    let unverified = backup.verified_ms.is_none().then_some("unverified=yes");
    let command = unverified.iter().fold(command, |it, param| it.option("--param", param));
    let command = command.option("--cluster", &config.cluster);
    if is_whole {
        return command.to_string();
    }
    command.option("--reason", "data lost").flag("--dry-run").to_string()
}

async fn slot_taken(gate: &Gate) {
    while !gate.is_slot_taken() {
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Awaits `work`, and prints each new step of its progress.
async fn showing<T>(
    progress: &Progress,
    env: &Env,
    mut work: impl Future<Output = Result<T, BackupError>> + Unpin,
) -> Result<T, Failure> {
    let mut shown = None;
    loop {
        tokio::select! {
            done = &mut work => return done.map_err(failure),
            () = tokio::time::sleep(INTERVAL) => {}
        }
        if let Some(step) = progress.now().filter(|step| shown.as_ref() != Some(step)) {
            env.printer.explain(&step);
            shown = Some(step);
        }
    }
}

fn failure(error: BackupError) -> Failure {
    if matches!(error, BackupError::Corrupt(_)) {
        Failure::unverified(error.to_string())
    } else {
        Failure::local(LocalReason::FileFailed, error.to_string())
    }
}
