//! `quorate agent cure`: runs the cure of a cause from this host's own files.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use quorate_node::app::{Cure, find_cure};
use quorate_node::config::Config;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::files::AGENT_CONFIG;
use quorate_platform::file;
use serde::Serialize;

use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};
use crate::service;

/// Arguments of `agent cure`.
#[derive(Debug, Args)]
pub(crate) struct CureArgs {
    /// The name of the cause, as `quorate status` prints it
    cause: String,
    /// Configuration of the agent on this host
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// Print the command, and do not run it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CureView {
    member: String,
    cause: String,
    has_run: bool,
    /// Only a dry run shows the command, which may hold a password.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
}

impl View for CureView {
    fn draw(&self, paper: &mut Paper) {
        let Self { member, cause, has_run, command } = self;
        match command {
            Some(command) => command.lines().for_each(|line| paper.line(line)),
            None if *has_run => {
                paper.line(format_args!("The cure for {cause} has run on {member}."))
            }
            None => {
                paper.line(format_args!("{member} does not show {cause} now, so nothing was run."))
            }
        }
    }
}

/// Runs this command again as the user who owns `config`, if the caller is root. That user is often the
/// member's own, and could otherwise write a command that root runs.
fn leave_root(config: &Path) -> Result<(), Failure> {
    let mut places = [file::parent(config), config].into_iter().filter_map(|it| it.metadata().ok());
    let owner = places.find(|it| it.uid() != 0).filter(|_| rustix::process::geteuid().is_root());
    let Some(owner) = owner else { return Ok(()) };
    // Any other variable may hold one of root's secrets.
    let is_kept = |name: &str| ["PATH", "LANG"].contains(&name) || name.starts_with("QUORATE_");
    let kept = std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_kept));
    let mut again = Command::new("/proc/self/exe");
    again.arg0("quorate").args(std::env::args_os().skip(1)).env_clear().envs(kept);
    let why = again.uid(owner.uid()).gid(owner.gid()).stdin(Stdio::null()).exec();
    Err(Failure::file(config, format!("cannot become its owner: {why}"))
        .help("run this as the agent's user"))
}

pub(super) async fn cure(args: &CureArgs, env: &Env) -> CommandResult {
    leave_root(&args.config)?;
    let config =
        Config::load(&args.config).map_err(|error| service::refused(&args.config, &error))?;
    let (member, cause) = (config.member.to_string(), args.cause.clone());
    let failed = |why: String| {
        Failure::local(LocalReason::ServerFailed, format!("cannot cure {cause} on {member}: {why}"))
    };
    let found = Box::pin(find_cure(&config, &cause)).await.map_err(|why| {
        failed(why)
            .help("run this as root or as the agent's user, and look at `quorate status` again")
    })?;
    let (has_run, command) = match found {
        Cure::NotNeeded => (false, None),
        Cure::ByHand(cure) => return Err(failed("it has no command".to_owned()).help(cure)),
        Cure::Command(command) if args.dry_run => (false, Some(command)),
        Cure::Command(command) => {
            // Other users can read a process's arguments, but not its environment.
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", "eval \"$QUORATE_CURE\""]).env("QUORATE_CURE", command);
            let ended = shell.current_dir(file::parent(&args.config)).stdout(io::stderr()).status();
            let status = ended.map_err(|why| failed(why.to_string()))?;
            if !status.success() {
                return Err(failed(format!("its command ended with {status}"))
                    .help("correct the error above; --dry-run prints the command"));
            }
            (true, None)
        }
    };
    env.succeed(&CureView { member, cause, has_run, command })
}
