//! `quorate apply`: an operator signs the difference between `quorate.toml` and the charter.

use std::path::PathBuf;

use clap::Args;
use quorate_attest::id::{Digest, MemberId};
use quorate_ops::description::DeploymentFile;
use quorate_ops::guide::apply::{Applied, Apply};
use quorate_ops::{admission, membership};
use serde::Serialize;

use crate::args::Confirmation;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

/// Arguments of `apply`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate apply --as ben
  quorate apply --dry-run
  quorate apply --confirm=example.org/prod --no-wait
  quorate apply --export

It founds the deployment, or adds, replaces and removes operators, hosts, members and clusters, and sets
the values of [charter] and `armed`. Each operator runs it with the same file, until enough have signed.
It also renews certificates. A new operator's first run only makes the key, and writes its public half into the file.")]
pub(crate) struct ApplyArgs {
    /// The deployment's file, or the directory with quorate.toml
    #[arg(default_value = ".")]
    file: PathBuf,
    /// The operator whose key is, or will be, in this user's configuration directory [default: the only
    /// one there, or else the client configuration's]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<MemberId>,
    /// Take this OpenSSH public key for a new operator, and sign through ssh-agent
    #[arg(long, value_name = "FILE", requires = "name")]
    ssh_key: Option<PathBuf>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// A new host's fingerprint as `up` printed it there, so that --confirm covers its keys; repeatable
    #[arg(long = "fingerprint", value_name = "DIGEST", value_delimiter = ',')]
    fingerprints: Vec<Digest>,
    /// The directory with ca.key [default: the operator's own, or that of the client configuration]
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
    /// Issue no certificates; the newcomers get theirs from your own authority
    #[arg(long)]
    own_ca: bool,
    /// Pass the signatures on in this file, and write the grants beside it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the file of a running deployment, instead of reading it
    #[arg(long, conflicts_with_all = ["name", "keys", "fingerprints", "own_ca", "out", "no_wait", "confirm"])]
    export: bool,
    /// Return after your own part, instead of waiting for the other operators
    #[arg(long)]
    no_wait: bool,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct AppliedView {
    #[serde(flatten)]
    applied: Applied,
    #[serde(skip)]
    is_dry_run: bool,
}

impl View for AppliedView {
    fn draw(&self, paper: &mut Paper) {
        let Applied { changed, waiting, epoch, changes, granted, warnings, .. } = &self.applied;
        let epoch = epoch.map(|epoch| format!(" of epoch {epoch}")).unwrap_or_default();
        match (self.is_dry_run, waiting, changes.is_empty()) {
            (true, _, false) => paper.line("Nothing was signed, because this is a dry run."),
            (false, true, false) => paper.line(format_args!(
                "The charter{epoch} is signed by {}.",
                self.applied.signers.join(", ")
            )),
            (false, false, false) => paper.toned(
                Tone::Good,
                format!("✔ the charter{epoch} is complete, and matches the file"),
            ),
            (_, false, true) => {
                paper.toned(Tone::Good, format!("✔ the charter{epoch} matches the file"))
            }
            (false, true, true) if *changed => paper.line("Your part is done."),
            (_, true, true) => paper.line("Nothing has changed."),
        }
        if !granted.is_empty() {
            paper.line(format_args!("Granted: {}.", granted.join(", ")));
        }
        if !self.applied.certificates.is_empty() {
            paper.heading("Certificates");
            self.applied.certificates.iter().for_each(|step| paper.line(format_args!("  {step}")));
        }
        for warning in warnings.iter().skip(self.applied.shown) {
            paper.toned(Tone::Warn, format!("● {warning}"));
        }
        if *waiting {
            paper.heading("Waiting");
            self.applied.waits_for.iter().for_each(|step| paper.line(format_args!("  {step}")));
        }
        if !self.applied.next_steps.is_empty() {
            paper.steps("Next", &self.applied.next_steps);
        }
    }
}

#[derive(Serialize)]
struct ExportView {
    changed: bool,
    file: PathBuf,
    /// The file's text, in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    warnings: Vec<String>,
}

impl View for ExportView {
    fn draw(&self, paper: &mut Paper) {
        match (&self.text, self.changed) {
            (Some(text), _) => text.lines().for_each(|line| paper.line(line)),
            (None, true) => paper.line(format_args!("Wrote {}.", self.file.display())),
            (None, false) => paper.line(format_args!("{} says this already.", self.file.display())),
        }
        self.warnings.iter().for_each(|warning| paper.toned(Tone::Warn, format!("● {warning}")));
    }
}

pub(crate) async fn run(args: ApplyArgs, env: &Env) -> CommandResult {
    if args.export {
        return Box::pin(export(&args, env)).await;
    }
    let apply = Apply {
        name: args.name.as_ref(),
        ssh_key: args.ssh_key.as_deref(),
        keys: &args.keys,
        fingerprints: &args.fingerprints,
        authority: args.authority.as_deref(),
        own_ca: args.own_ca,
        out: args.out.as_deref(),
        dry_run: args.dry_run,
        wait: !args.no_wait,
        confirm: &args.confirmation.confirm,
        console: env,
    };
    let applied = Box::pin(apply.run(DeploymentFile::read(&args.file)?)).await?;
    env.succeed(&AppliedView { applied, is_dry_run: args.dry_run })
}

async fn export(args: &ApplyArgs, env: &Env) -> CommandResult {
    let (session, file) = (env.session()?, DeploymentFile::locate(&args.file));
    let standing =
        admission::standing(&session, &admission::signed_charter(&session, 0).await?).await?;
    let folders = membership::folders(args.authority.as_deref(), &session.context);
    let exported = membership::export(&standing, &folders, &file)?;
    let changed = if args.dry_run { !exported.sketch.is_like(&file) } else { exported.write()? };
    let text = args.dry_run.then(|| exported.sketch.text().to_owned());
    env.succeed(&ExportView { changed, file, text, warnings: exported.warnings })
}
