//! `quorate system`: arms and starts a guarded cluster, and tests a system's disaster recovery.

pub(super) mod arm;
mod start;
mod test;

use clap::Subcommand;

use crate::env::{Env, block_on};
use crate::exit::CommandResult;

/// Subcommands of `system`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Let Quorate act on a watched cluster: first on each host, then by an amendment
    #[command(after_help = "\
Examples:
  quorate system arm --config /etc/quorate/agent/agent.toml
  quorate system arm --key ana.pem --key ben.pem

Run the first line as root on each member's host. The hosts take turns. While the cluster can spare
the member, the command stops it, has the agent read its disk, rehearses the recovery on a copy, and
starts the member behind its gate. After a failure or Ctrl-C, it starts the member without the gate.
The second line then turns automation on. Without --key, it prints the amendment for signing.")]
    Arm(Box<arm::ArmArgs>),
    /// Go back to only watching a cluster: first by an amendment, then on each host
    #[command(after_help = "\
Examples:
  quorate system disarm --key ana.pem --key ben.pem
  quorate system disarm --config /etc/quorate/agent/agent.toml

The second line, as root on each member's host, removes the gate and the agent's rights. It restarts
no member, and refuses one that is declared dead, isolated or held.")]
    Disarm(Box<arm::DisarmArgs>),
    /// Start a guarded cluster for the first time, or after all its members have stopped
    Start(Box<start::Args>),
    /// Test a system's disaster recovery on throw-away members on this host
    Test(Box<test::Args>),
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Arm(args) => arm::arm(&args, env),
        Verb::Disarm(args) => arm::disarm(&args, env),
        Verb::Start(args) => block_on(start::run(*args, env)),
        Verb::Test(args) => test::run(*args, env),
    }
}
