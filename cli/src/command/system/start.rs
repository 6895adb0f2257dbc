//! `quorate system start`: the first start of a cluster, or its cold start after a full stop.

use quorate_attest::id::{ClusterId, MemberId};
use quorate_ops::guide::start::{self, Options};

use crate::args::{Confirmation, Proposing, Wait};
use crate::env::Env;
use crate::exit::CommandResult;

/// Arguments of `system start`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate system start --wait
  quorate system start --dry-run
  quorate system start --dead n3=attest:powered-off --confirm=shop

The agents stop their members, which serve no client, and read their disks. The member with the
newest data then starts alone, and the others join it with their data. If no member and no data is
given up, one operator is enough. A cluster that serves is left as it is.")]
pub(crate) struct Args {
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The member that starts alone [default: the one with the newest data that has not failed to]
    #[arg(long, value_name = "MEMBER")]
    member: Option<MemberId>,
    /// A member that stays out until it rejoins, and the evidence that it has stopped: attest:TEXT,
    /// proof (an agent's fencing proof) or stop (its agent stops it)
    #[arg(long, value_name = "MEMBER=HOW")]
    dead: Vec<String>,
    /// Attest yourself that the hosts which another operator's start lists as stays-off are powered off,
    /// and stay off until the survivor has started; to approve one, --confirm needs this
    #[arg(long)]
    stays_off: bool,
    #[command(flatten)]
    proposing: Proposing,
    /// Show the plan by the last readings, without stopping or proposing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    wait: Wait,
}

pub(crate) async fn run(args: Args, env: &Env) -> CommandResult {
    let Args { cluster, member, dead, stays_off, dry_run, .. } = args;
    let Proposing { params, reason, key } = args.proposing;
    let (confirm, wait) = (args.confirmation.confirm, args.wait.span());
    let options =
        Options { cluster, member, dead, stays_off, params, reason, key, dry_run, confirm, wait };
    Box::pin(start::run(&options, env)).await
}
