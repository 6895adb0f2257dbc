//! `quorate completions SHELL`: a hidden command for packagers.

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::command::Cli;
use crate::env::Env;
use crate::exit::{Done, Exit};

/// Arguments of `completions`.
#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell to complete for
    shell: Shell,
}

/// Prints the script.
pub(crate) fn run(args: &CompletionsArgs, env: &Env) -> Done {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "quorate", &mut script);
    env.printer.raw(&script)?;
    Ok(Exit::Ok)
}
