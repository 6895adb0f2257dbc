//! `quorate data restore`: the declaration by which a backup replaces the data of every member.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::Param;
use quorate_ops::guide::declare_dead::{RestoreOptions, Source, restore};

use super::{nested, options};
use crate::args::Confirmation;
use crate::command::recover_declaration::parse_param;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::time::parse_span;

/// Arguments of `data restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate data restore
  quorate data restore snapshot.db
  quorate data restore snapshot.db --confirm=shop --no-wait -o json

Two operators each run it once, on their own machines. It shows one screen with the backup's age and
the loss, asks, and follows the restore until every member is back. Nothing is stopped before the
decision, and each member's old data is set aside. It is safe to interrupt and to repeat.")]
pub(crate) struct Args {
    /// A snapshot that the system's own tool has made, or the digest of a backup [default: the restore
    /// that is proposed, or else the newest verified backup]
    #[arg(value_name = "FILE|DIGEST", value_parser = parse_source)]
    source: Option<Source>,
    /// The guarded cluster; optional if there is only one
    #[arg(long)]
    cluster: Option<ClusterId>,
    /// The member that starts first; it needs the backup in its store [default: one that has it]
    #[arg(long, value_name = "NAME")]
    member: Option<MemberId>,
    /// Restore although the last restore had this data, or, without an argument, was within an hour
    #[arg(long)]
    again: bool,
    /// Attest that these members' hosts, whose agents are silent, are powered off
    #[arg(long, value_delimiter = ',', value_name = "MEMBER,…")]
    powered_off: Vec<String>,
    /// Attest that these members' hosts, former ones too, are powered off and STAY off until the first
    /// member has started, which then does not wait; if one boots, two clusters may take writes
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
    /// Exit instead of waiting for another operator; a decision that needs nobody else is still followed
    #[arg(long)]
    no_wait: bool,
    /// Also show every check of the preflight
    #[arg(long)]
    details: bool,
    /// The reason of the restore, which becomes part of the log
    #[arg(long, value_name = "SENTENCE", default_value = "restore from a backup")]
    reason: String,
    /// The most data that may be lost: N, unknown, N+unknown, unrelated or any [default: any while the
    /// cluster serves, and else the loss that is shown]
    #[arg(long, value_name = "LOSS", value_parser = AcceptedLoss::parse_option)]
    accept_loss: Option<AcceptedLoss>,
    /// A parameter of the declaration, such as unverified=yes
    #[arg(long = "param", value_name = "KEY=VALUE", value_parser = parse_param)]
    params: Vec<Param>,
}

fn parse_source(typed: &str) -> Result<Source, String> {
    if typed.starts_with("sha256:") {
        return typed.parse().map(Source::Digest).map_err(|why| why.to_string());
    }
    Ok(Source::File(typed.into()))
}

pub(crate) async fn run(own: Args, env: &Env) -> CommandResult {
    let args = super::Args {
        cluster: own.cluster,
        powered_off: own.powered_off,
        stays_off: own.stays_off,
        confirmation: own.confirmation,
        keys: own.keys,
        wait: own.wait,
        no_wait: own.no_wait,
        details: own.details,
        reason: own.reason,
        accept_loss: own.accept_loss,
        params: own.params,
        ..super::Args::default()
    };
    let chosen = RestoreOptions { source: own.source, member: own.member, again: own.again };
    let (asked, inner) = ((options(&args), chosen), nested(env));
    Box::pin(restore(asked, env, &inner)).await
}
