//! `quorate data restore`: the declaration by which a backup replaces the data of every member.

use quorate_attest::id::{ClusterId, MemberId};
use quorate_ops::guide::declare_dead::{RestoreOptions, Source, restore};

use super::{Declaring, nested};
use crate::env::Env;
use crate::exit::CommandResult;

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
#[command(
    mut_arg("powered_off", |it| it.help(
        "Attest that these members' hosts, whose agents are silent, are powered off"
    )),
    mut_arg("reason", |it| it.default_value("restore from a backup")),
    mut_arg("accept_loss", |it| it.help(
        "The most data that may be lost: N, unknown, N+unknown, unrelated or any [default: any while \
         the cluster serves, and else the loss that is shown]"
    )),
    mut_arg("params", |it| it.help("A parameter of the declaration, such as unverified=yes"))
)]
pub(crate) struct Args {
    /// A snapshot that the system's own tool has made, or the digest of a backup [default: the restore
    /// that is proposed, or else the newest verified backup]
    #[arg(value_name = "FILE|DIGEST", value_parser = parse_source)]
    source: Option<Source>,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The member that starts first; it needs the backup in its store [default: one that has it]
    #[arg(long, value_name = "NAME")]
    member: Option<MemberId>,
    /// Restore although the last restore had this data, or, without an argument, was within an hour
    #[arg(long)]
    again: bool,
    #[command(flatten)]
    declaring: Declaring,
}

fn parse_source(typed: &str) -> Result<Source, String> {
    if typed.starts_with("sha256:") {
        return typed.parse().map(Source::Digest).map_err(|why| why.to_string());
    }
    Ok(Source::File(typed.into()))
}

pub(crate) async fn run(own: Args, env: &Env) -> CommandResult {
    let chosen = RestoreOptions { source: own.source, member: own.member, again: own.again };
    let (asked, inner) = ((own.declaring.options(own.cluster), chosen), nested(env));
    Box::pin(restore(asked, env, &inner)).await
}
