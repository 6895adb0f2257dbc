//! `quorate agent enrol`: create an agent's journal, and have the coordinators accept it.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::{JournalInstance, KeyName};
use quorate_attest::key::NoteSigner;
use quorate_attest::operator_statement::ActKind;
use quorate_node::config::Config;
use quorate_node::gate::GateState;
use quorate_node::journal::{Journal, JournalFault, Owner};
use quorate_node::state::identity::{HostIdentity, KeyStanding};
use quorate_ops::deployment;
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::signing::{Signer, sentence};
use quorate_platform::key_file;
use quorate_proto::shell;
use serde::Serialize;

use super::{ActOf, submit_act};
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};
use crate::service;

/// Arguments of `agent enrol`.
#[derive(Debug, Args)]
pub(crate) struct EnrolArgs {
    /// The agent's id or key name
    #[arg(required_unless_present = "new_journal", requires = "reason")]
    agent: Option<String>,
    /// Create a journal for the agent in this configuration file; without AGENT, nothing is sent
    #[arg(long, value_name = "FILE")]
    new_journal: Option<PathBuf>,
    /// Move a used or damaged journal aside for the new one
    #[arg(long, requires = "new_journal")]
    replace: bool,
    /// Instance id of the new journal, 32 hex digits
    #[arg(long, value_name = "HEX", required_unless_present = "new_journal")]
    instance: Option<JournalInstance>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE", required_unless_present = "new_journal")]
    reason: Option<String>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NewJournal {
    agent: String,
    instance: String,
    journal: PathBuf,
    next_steps: Vec<String>,
}

impl View for NewJournal {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("agent", self.agent.clone()),
            ("instance", self.instance.clone()),
            ("journal", self.journal.display().to_string()),
        ]);
        paper.steps("Next, as an operator", &self.next_steps);
    }
}

/// Creates a journal, enrols one, or does both.
pub(super) async fn run(args: EnrolArgs, env: &Env) -> CommandResult {
    let load = |path: &PathBuf| Config::load(path).map_err(|error| service::refused(path, &error));
    let config = args.new_journal.as_ref().map(load).transpose()?;
    let usage = || Failure::usage("give AGENT and --reason, with --instance or --new-journal");
    let (Some(agent), Some(reason)) = (&args.agent, &args.reason) else {
        return create_only(&config.ok_or_else(usage)?, &args, env);
    };
    let session = env.session()?;
    let charter = session.charter().await?;
    let ending = format!("/agent/{agent}");
    let is_named = |name: &KeyName| name.as_str() == agent || name.as_str().ends_with(&ending);
    let line = charter.agent.iter().find(|line| is_named(line.key.name()));
    let line = line.ok_or_else(|| {
        Failure::usage(format!("the charter has no agent {agent}")).help("quorate agent list")
    })?;
    let name = line.key.name();
    config.iter().try_for_each(|config| check_not_replaced(config, &charter))?;
    let instance = match (&config, args.instance) {
        (Some(config), None) if config.name != *name => {
            let (file, found) = (config.file.display(), &config.name);
            return Err(Failure::usage(format!("{file} configures {found}, not {name}")));
        }
        // A dry run creates no journal; any instance shows whether the act would be accepted.
        (Some(_), None) if args.mutation.dry_run => JournalInstance::from_bytes([0; 16]),
        (Some(config), None) => {
            // Leave the old journal in place unless the act can be signed.
            Signer::of(args.key.as_deref(), &session.context)?;
            sentence("--reason", reason, &charter)?;
            create(config, &args)?
        }
        (None, Some(instance)) => instance,
        (Some(_), Some(_)) | (None, None) => return Err(usage()),
    };
    let act = ActOf {
        cluster: Some(line.cluster.to_string()),
        act: ActKind::Enrol,
        subject: format!("{name}+{instance}"),
        evidence: Vec::new(),
        reason: reason.clone(),
        key: args.key.clone(),
    };
    let exit = submit_act(&session, act, &args.mutation, env).await?;
    if let Some(config) = config.filter(|_| !args.mutation.dry_run) {
        let start = shell::quorate("agent run").option("--config", config.file.display());
        env.printer.say_lines(format!("Next, start the agent:\n  {start}"));
    }
    Ok(exit)
}

/// Refuses a replaced host. Its journal would take the place of its successor's.
fn check_not_replaced(config: &Config, charter: &Charter) -> Result<(), Failure> {
    let Ok(key) = key_file::load(&config.vote_key) else { return Ok(()) };
    let key = NoteSigner::new(config.name.clone(), key).vkey().clone();
    let is_retired = charter.retired_keys().any(|(_, id, _)| id == key.id());
    let standing = HostIdentity::new(&config.data_dir, key, charter).standing(None);
    if !is_retired && standing != KeyStanding::Replaced {
        return Ok(());
    }
    Err(Failure::usage(format!("another host has replaced that of {}", config.file.display()))
        .help("to use this host again, give it a new key with `quorate up --replace`"))
}

/// Creates the journal and prints the command that enrols it.
fn create_only(config: &Config, args: &EnrolArgs, env: &Env) -> CommandResult {
    let instance = create(config, args)?;
    let agent = crate::view::last(config.name.as_str());
    let step = shell::quorate("agent enrol").argument(agent).option("--instance", instance);
    env.succeed(&NewJournal {
        agent: config.name.to_string(),
        instance: instance.to_string(),
        journal: config.journal(),
        next_steps: vec![step.option("--reason", "new journal").into()],
    })
}

/// Creates the data directory and a journal in it. A journal that no agent has used, such as the one
/// from `init`, is replaced; any other is moved aside, and only with `--replace`. What it had verified
/// stays in `gate.state`, where the new one finds it.
fn create(config: &Config, args: &EnrolArgs) -> Result<JournalInstance, Failure> {
    key_file::create_directory(&config.data_dir)?;
    let path = config.journal();
    let owner = Owner::new(config.name.clone(), config.cluster.clone());
    match Journal::open(&path, &owner) {
        Err(JournalFault::Missing { .. }) => {}
        Err(in_use @ JournalFault::InUse { .. }) => {
            return Err(Failure::file(&path, chain(&in_use))
                .help("stop the agent, then repeat this command"));
        }
        Ok(journal) if journal.pinned().is_none() && journal.entries().next().is_none() => {
            std::fs::remove_file(&path).map_err(|error| Failure::file(&path, error))?;
        }
        Ok(journal) if args.replace => {
            if let Some(pinned) = journal.pinned() {
                let state = GateState::path(&config.data_dir);
                GateState::keep(&state, &config.cluster, &config.member, pinned)
                    .map_err(|error| Failure::file(&state, error))?;
            }
            move_aside(&path)?;
        }
        Err(_) if args.replace => move_aside(&path)?,
        Err(other @ JournalFault::OtherOwner { .. }) => {
            return Err(Failure::local(LocalReason::FileFailed, chain(&other))
                .with("path", path.display())
                .help("check name, cluster and data_dir; if they are right, add --replace"));
        }
        // The journal may be intact, so replacing it is not the remedy.
        Err(fault @ (JournalFault::Disk { .. } | JournalFault::Format { .. })) => {
            return Err(Failure::local(LocalReason::FileFailed, chain(&fault))
                .with("path", path.display())
                .help("correct that and start the agent; if the file is lost, add --replace"));
        }
        opened => {
            let state = match opened {
                Err(JournalFault::Damaged { what, .. }) => {
                    format!("the journal is damaged: {what}")
                }
                Ok(_) | Err(_) => "an agent has used this journal".to_owned(),
            };
            let message = format!("{}: {state}", path.display());
            return Err(Failure::local(LocalReason::FileFailed, message)
                .with("path", path.display())
                .help("repeat this command with --replace, which moves the old journal aside"));
        }
    }
    deployment::enrol(&config.data_dir, config.name.clone(), config.cluster.clone())
}

fn move_aside(journal: &Path) -> Result<(), Failure> {
    let aside = journal.with_extension(format!("replaced-{}", crate::output::time::now_ms()));
    std::fs::rename(journal, &aside).map_err(|error| Failure::file(&aside, error))
}
