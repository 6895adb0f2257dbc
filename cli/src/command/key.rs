//! `quorate key`: generates, imports, shows and rotates keys. Secret keys are never printed.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use quorate_attest::id::KeyName;
use quorate_attest::key::{KeyType, VerifierKey};
use quorate_ops::failure::Failure;
use quorate_ops::{amendment, files};
use serde::Serialize;

use super::charter::edit::DraftArgs;
use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};

/// Subcommands of `key`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Generate a key: FILE holds the secret key (PKCS#8, mode 0600) and FILE.vkey the public key
    #[command(after_help = "\
Examples:
  quorate key generate --name example.org/prod/operator/ana --out ana.pem
  quorate key generate --name example.org/prod/operator/ben --ssh-key ben.pub --out ben/key.pem")]
    Generate(GenerateArgs),
    /// Show a public key
    #[command(after_help = "\
Examples:
  quorate key show ana.pem
  quorate key show ana.pem.vkey -o json
  quorate key show --webhook")]
    Show(ShowArgs),
    /// Replace an operator's or agent's key: print a charter to sign, or with --key submit it
    #[command(after_help = "\
Examples:
  quorate key rotate operator/ana --new ana-2.pem.vkey > next.charter
  quorate key rotate agent/n1 --new vote-2.pem.vkey --key ana.pem --key ben.pem")]
    Rotate(RotateArgs),
}

/// The purpose of a key. Each key has exactly one.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Purpose {
    /// Notes: votes, charters, acts and reports (type 0x01).
    Note,
    /// Log heads, by a coordinator (type 0x04).
    Cosign,
}

impl Purpose {
    fn key_type(self) -> KeyType {
        match self {
            Purpose::Note => KeyType::Note,
            Purpose::Cosign => KeyType::Cosignature,
        }
    }
}

/// Arguments of `key generate`.
#[derive(Debug, Args)]
pub(crate) struct GenerateArgs {
    /// The key's name: NETWORK/ROLE/ID
    #[arg(long, value_name = "NAME")]
    name: String,
    /// The file to create; never overwritten
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Type of signature
    #[arg(long, value_enum, default_value = "note", value_name = "PURPOSE")]
    purpose: Purpose,
    /// Use this OpenSSH Ed25519 public key, whose secret stays in ssh-agent, for an operator; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "purpose")]
    ssh_key: Option<PathBuf>,
}

/// Arguments of `key show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// A secret key with its .vkey beside it, or a .vkey file
    #[arg(required_unless_present = "webhook")]
    file: Option<PathBuf>,
    /// Print the keys that verify the coordinators' webhooks instead
    #[arg(long, conflicts_with = "file")]
    pub(super) webhook: bool,
}

/// Arguments of `key rotate`.
#[derive(Debug, Args)]
pub(crate) struct RotateArgs {
    /// The key to replace: operator/ID, agent/ID or its full name
    name: String,
    /// The new public key
    #[arg(long, value_name = "FILE.vkey")]
    new: PathBuf,
    #[command(flatten)]
    drafting: DraftArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KeyView {
    name: String,
    key_id: String,
    r#type: &'static str,
    public_key: String,
    verifier_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
}

impl KeyView {
    fn of(key: &VerifierKey, file: Option<&Path>) -> Self {
        Self {
            name: key.name().to_string(),
            key_id: key.id().to_string(),
            r#type: match key.key_type() {
                KeyType::Note => "note",
                KeyType::Cosignature => "cosign",
            },
            public_key: quorate_attest::hex(key.public().as_bytes()),
            verifier_key: key.to_string(),
            file: file.map(|path| path.display().to_string()),
        }
    }
}

impl View for KeyView {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("name", self.name.clone()),
            ("key id", self.key_id.clone()),
            ("type", self.r#type.to_owned()),
            ("public key", self.public_key.clone()),
            ("verifier key", self.verifier_key.clone()),
            ("file", self.file.clone().unwrap_or_default()),
        ]);
    }
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Generate(args) => generate(&args, env),
        Verb::Show(args) => show(&args, env),
        Verb::Rotate(args) => {
            let new = public_key(&args.new)?;
            if new.name().as_str().rsplit('/').nth(1) == Some("agent") {
                env.printer.explain(
                    "A rotation records that the host stays the same. For another machine, run \
                     `quorate up` there and `quorate apply` instead.",
                );
            }
            block_on(args.drafting.run(|old| amendment::rotate_key(old, &args.name, &new), env))
        }
    }
}

fn generate(args: &GenerateArgs, env: &Env) -> CommandResult {
    let name: KeyName = args.name.parse().map_err(|error| {
        Failure::usage(format!("--name {}: {error}", args.name)).with("field", "name")
    })?;
    if let Some(public) = &args.ssh_key {
        let key = files::ssh_key::import(public, name, &args.out)?;
        env.printer.print(&KeyView::of(&key, Some(&args.out)))?;
        env.printer.explain("Put it into the charter with `quorate key rotate`.");
        return Ok(Exit::Ok);
    }
    let key = files::generate_key(&args.out, name, args.purpose.key_type())?;
    env.printer.print(&KeyView::of(&key, Some(&args.out)))?;
    env.printer.say("The .vkey line is the public key; add it to the charter.");
    Ok(Exit::Ok)
}

fn show(args: &ShowArgs, env: &Env) -> CommandResult {
    match &args.file {
        Some(file) => env.succeed(&KeyView::of(&public_key(file)?, None)),
        None => block_on(super::notify::webhook_keys(env)),
    }
}

/// Reads a `.vkey` file, or the one beside a key file.
fn public_key(path: &Path) -> Result<VerifierKey, Failure> {
    if path.extension().is_some_and(|ending| ending == "vkey") {
        files::read_vkey(path)
    } else {
        files::read_public(path)
    }
}
