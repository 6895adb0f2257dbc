//! `quorate system`: starts a guarded cluster, and tests a system's disaster recovery.

mod start;
mod test;

use clap::Subcommand;

use crate::env::{Env, block_on};
use crate::exit::CommandResult;

/// Subcommands of `system`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Start a guarded cluster for the first time, or after all its members have stopped
    Start(Box<start::Args>),
    /// Test a system's disaster recovery on throw-away members on this host
    Test(Box<test::Args>),
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Start(args) => block_on(start::run(*args, env)),
        Verb::Test(args) => test::run(*args, env),
    }
}
