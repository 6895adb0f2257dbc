//! `quorate declare-dead`: leads from a lost quorum to a cluster of full size.

pub(super) mod restore;

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::{ClusterId, Digest};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::Param;
use quorate_ops::guide::declare_dead::{self, Options};

use super::recover_declaration::parse_param;
use crate::args::Confirmation;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::time::parse_span;

/// The limit of each wait, unless `--wait` gives another.
const WAIT_DEFAULT: Duration = Duration::from_mins(15);

/// Arguments of `declare-dead`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate declare-dead shop
  quorate declare-dead shop --context ben
  quorate declare-dead shop --powered-off n2,n3 --confirm=shop --no-wait -o json

If the lost hosts can come back soon, start them instead: nothing is lost.

Two operators each run it once, on their own machines. It shows one screen, asks, and follows the
recovery until the cluster takes writes. It is safe to interrupt and to repeat. If the coordinators
have lost their quorum too, the surviving one passes the plan between the operators. Without a
network path to it, `quorate recover` does the same with files.

To grow back, run `sudo quorate up` on each new host, and then this command again.

A host that a fence device reports as off needs no attestation; this command powers nothing off. For
any other, the survivor waits until an old permission to start has expired (64 s by default), unless
both operators attest with --stays-off, or at the prompt, that nothing can boot it in the meantime.

--confirm, --powered-off, --stays-off and --suspend answer only what is due when a run begins, and
the rejoins of the members that are dead then. It asks again for anything that comes up later.")]
pub(crate) struct Args {
    /// The guarded cluster; optional if there is only one
    cluster: Option<ClusterId>,
    #[command(flatten)]
    declaring: Declaring,
    /// Admit the new hosts that have printed these fingerprints; --confirm covers only named hosts
    #[arg(
        long = "fingerprint",
        value_delimiter = ',',
        value_name = "DIGEST,…",
        help_heading = "New hosts"
    )]
    fingerprints: Vec<Digest>,
    /// The directory with quorate.toml and ca.key [default: the current one, or the operator's own]
    #[arg(long, value_name = "DIR", help_heading = "New hosts")]
    deployment: Option<PathBuf>,
    /// Issue no certificates; the new hosts get theirs from your own authority
    #[arg(long, help_heading = "New hosts")]
    own_ca: bool,
    /// Make a plan of your own, instead of going on with the one that the survivor holds
    #[arg(long, help_heading = "Lost coordinators")]
    new_plan: bool,
    /// Suspend the surviving hosts without a prompt; --confirm does not imply it
    #[arg(long, help_heading = "Lost coordinators")]
    suspend: bool,
    /// A file from `recover abort`, one per survivor of a plan that this key signed
    #[arg(long, value_name = "FILE", help_heading = "Lost coordinators")]
    abort: Vec<PathBuf>,
    /// Attest that the survivors of a plan that this key signed before are destroyed
    #[arg(long, help_heading = "Lost coordinators")]
    survivor_destroyed: bool,
}

/// The options of every guided declaration. The help is that of `declare-dead`.
#[derive(Debug, clap::Args)]
struct Declaring {
    /// Attest that these members' hosts are powered off, and that their members do not run until the
    /// survivor has restarted; a paused or disconnected host is not off
    #[arg(long, value_delimiter = ',', value_name = "MEMBER,…")]
    powered_off: Vec<String>,
    /// Attest that these members' hosts, former ones too, are powered off and STAY off until the survivor
    /// has started. If that holds for all, the survivor does not wait; if one boots, two clusters may take writes
    #[arg(long, value_delimiter = ',', value_name = "MEMBER,…")]
    stays_off: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    /// An operator's key; repeat it to sign for several [default: key.pem of the identity]
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// The limit of each wait [default: 15m]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = parse_span)]
    wait: Option<Option<Duration>>,
    /// Exit instead of waiting for another operator or host; a decision that needs nobody else is
    /// still followed
    #[arg(long)]
    no_wait: bool,
    /// Also show Quorate's own bookkeeping, and every check of the preflight
    #[arg(long)]
    details: bool,
    /// The reason of the declaration, which becomes part of the log
    #[arg(long, value_name = "SENTENCE", default_value = "quorum lost")]
    reason: String,
    /// The most data that may be lost: N, unknown, N+unknown, unrelated or any [default: the loss that is shown]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option)]
    accept_loss: Option<AcceptedLoss>,
    /// A parameter of the declaration, such as work-ms=N
    #[arg(long = "param", value_name = "KEY=VALUE", value_parser = parse_param)]
    params: Vec<Param>,
}

impl Declaring {
    fn options(&self, cluster: Option<ClusterId>) -> Options {
        Options {
            cluster,
            powered_off: self.powered_off.clone(),
            stays_off: self.stays_off.clone(),
            keys: self.keys.clone(),
            no_wait: self.no_wait,
            reason: self.reason.clone(),
            accept_loss: self.accept_loss,
            params: self.params.clone(),
            details: self.details,
            confirm: self.confirmation.confirm.clone(),
            limit: self.wait.flatten().unwrap_or(WAIT_DEFAULT),
            ..Options::default()
        }
    }
}

pub(crate) async fn run(args: &Args, env: &Env) -> CommandResult {
    let options = Options {
        own_ca: args.own_ca,
        suspend: args.suspend,
        new_plan: args.new_plan,
        abort: args.abort.clone(),
        survivor_destroyed: args.survivor_destroyed,
        fingerprints: args.fingerprints.clone(),
        deployment: args.deployment.clone(),
        ..args.declaring.options(args.cluster.clone())
    };
    Box::pin(declare_dead::run(&options, env, &nested(env))).await
}

/// Returns the environment of the steps.
fn nested(env: &Env) -> Env {
    let mut inner = env.clone();
    inner.printer = env.printer.nested();
    // A stale read would hide a lost quorum.
    inner.global.connection.stale = false;
    inner
}
