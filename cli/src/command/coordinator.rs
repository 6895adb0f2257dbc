//! `quorate coordinator`: runs a coordinator, or has it ignore a peer.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_ops::files::COORDINATOR_CONFIG;

use crate::env::Env;
use crate::exit::CommandResult;
use crate::service;

/// Subcommands of `coordinator`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Run a coordinator until SIGTERM or Ctrl-C; its data directory must exist
    #[command(after_help = "\
Examples:
  quorate coordinator run --config prod/coordinator-1/coordinator.toml
  quorate coordinator run --config /etc/quorate/coordinator/coordinator.toml --log-format json
  quorate coordinator run --config prod/coordinator-1/coordinator.toml --check

SIGHUP reloads log_level and the TLS files. Other settings need a restart.
QUORATE_LOG overrides log_level, for example QUORATE_LOG=debug.")]
    Run(RunArgs),
    /// Have this host's coordinator exchange no Raft message with another one, to remove a leader
    #[command(after_help = "\
Examples:
  quorate coordinator ignore 4
  quorate coordinator ignore 4 --undo --config prod/coordinator-1/coordinator.toml

Use it against a leader that censors and does not hand over. Once a majority of the coordinators
ignores that leader, they elect another one. It applies within a second, and outlasts restarts.")]
    Ignore(IgnoreArgs),
}

/// Arguments of `coordinator run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Configuration file
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    pub config: PathBuf,
    /// Log format [default: pretty on a terminal, otherwise json]
    #[arg(long, value_enum, value_name = "FORMAT")]
    pub log_format: Option<service::LogFormat>,
    /// Validate the configuration and the files it names, then exit; safe beside a running daemon
    #[arg(long)]
    check: bool,
}

/// Arguments of `coordinator ignore`.
#[derive(Debug, Args)]
pub(crate) struct IgnoreArgs {
    /// Id of the other coordinator; without it, the ignored coordinators are listed
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: Option<u64>,
    /// Stop ignoring that coordinator
    #[arg(long, requires = "id")]
    undo: bool,
    /// Configuration file of this host's coordinator
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    config: PathBuf,
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Ignore(args) => service::ignore::run(&args.config, args.id, args.undo, env.printer),
        Verb::Run(args) if args.check => service::check::coordinator(&args.config, env.printer),
        Verb::Run(args) => {
            service::coordinator(&args.config, args.log_format, service::Purpose::Real)
        }
    }
}
