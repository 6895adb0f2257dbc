//! `quorate agent accept-disk`: lets this host's member start once on a disk that its gate cannot identify.

use std::path::PathBuf;

use clap::Args;
use quorate_attest::remediation::Touch;
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::gate::{ACCEPTED_FOR, ACCEPTED_LOG, Gate, accept_disk, read_disk_for_root};
use quorate_ops::failure::{Failure, chain};
use quorate_ops::files::AGENT_CONFIG;
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};
use crate::service;

/// Arguments of `agent accept-disk`.
#[derive(Debug, Args)]
pub(crate) struct AcceptArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// How you know that the disk is the member's own; it is recorded on this host
    #[arg(long, value_name = "SENTENCE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
}

/// Arguments of `agent read-disk`.
#[derive(Debug, Args)]
pub(crate) struct ReadArgs {
    /// Configuration file of the agent on this host
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Also run the reader that may write
    #[arg(long)]
    open: bool,
    /// Instead, print why a start, a stop or a restart must be held back
    #[arg(long, value_name = "STEP", conflicts_with = "open")]
    loss: Option<Touch>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Accepted {
    member: String,
    valid_seconds: u64,
    record: String,
}

impl View for Accepted {
    fn draw(&self, paper: &mut Paper) {
        let Self { member, valid_seconds, record } = self;
        paper.line(format_args!(
            "{member} may start once on its present disk, within {} minutes; recorded in {record}",
            valid_seconds / 60
        ));
        paper.line("a tombstone, a hold, a fence and a disk that was found wrong still stop it");
        paper.line("if it runs without data that it held, its agent now stops reporting that loss");
    }
}

pub(super) fn accept(args: &AcceptArgs, env: &Env) -> CommandResult {
    let config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    let record = config.data_dir.join(ACCEPTED_LOG);
    accept_disk(&config, &args.reason)
        .map_err(|why| Failure::file(&record, why).help("run this as root on the member's host"))?;
    env.succeed(&Accepted {
        member: config.member.to_string(),
        valid_seconds: ACCEPTED_FOR.as_secs(),
        record: record.display().to_string(),
    })
}

pub(super) fn read(args: &ReadArgs, env: &Env) -> CommandResult {
    let config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    if let Some(touch) = args.loss {
        let gate =
            Gate::of(&config, Clock::system()).map_err(|why| Failure::config(chain(&why)))?;
        let answer = serde_json::to_vec(&gate.check_loss(touch).err());
        env.printer.raw(&answer.map_err(|why| Failure::config(why.to_string()))?)?;
        return Ok(Exit::Ok);
    }
    env.printer.raw(read_disk_for_root(&config, args.open).map_err(Failure::config)?.as_bytes())?;
    Ok(Exit::Ok)
}
