//! The probes that `init` writes for a member.

use quorate_attest::id::MemberId;
use quorate_ops::deployment::Member;
use quorate_ops::deployment::system::System;

use super::cluster::ClusterArgs;

/// Splits a member's address into `host:port` and, if it was given as a URL, that URL.
pub(super) fn split(address: &str) -> (&str, Option<&str>) {
    match address.split_once("://") {
        Some((_, rest)) => (rest.split(['/', '?', '#']).next().unwrap_or(rest), Some(address)),
        None => (address, None),
    }
}

/// Returns the probes of a member, one per line: those of `--probe`, or its URL, or the protocol of
/// its adapter or of its port, or else a TCP connection.
pub(super) fn of(args: &ClusterArgs, name: &MemberId, address: &str) -> String {
    if !args.probe.is_empty() {
        return args.probe.join("\n");
    }
    let url = args.members.iter().find(|it| it.name == *name).and_then(|it| it.url.as_deref());
    let default = match System::of(args.adapter.as_str()) {
        Some(System::Etcd) => "etcd://{address}",
        Some(System::Ledger) => "inferadb://{address}",
        Some(System::Neo) => "jsonrpc://{address}/#getblockcount",
        Some(System::Postgres) => "postgres://{address}",
        None if address.ends_with(":6379") => "redis://{address}",
        None if address.ends_with(":5432") => "postgres://{address}",
        None => "tcp://{address}",
    };
    url.unwrap_or(default).to_owned()
}

/// Warns if restarts are configured and a member's only probe cannot see that it hangs.
pub(super) fn warning(args: &ClusterArgs, members: &[Member]) -> Option<String> {
    let is_blind = members.iter().any(|member| member.probe.starts_with("tcp://"));
    (is_blind && args.probe.is_empty() && args.command.is_some()).then(|| {
        "the default probe only opens a TCP connection, which a hung member still accepts; name its \
         protocol, such as --probe 'http://{address}/health' or 'redis://{address}'"
            .to_owned()
    })
}
