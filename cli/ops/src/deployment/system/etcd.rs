//! The tables for an agent beside an etcd member.

use std::fmt::Write as _;

use super::{Identity, Start, SystemMember, quoted, url};

const ALONE: &str = "--force-new-cluster";

pub(super) fn probe(member: &SystemMember) -> String {
    format!("{}://{}", if member.is_tls() { "etcds" } else { "etcd" }, member.client)
}

pub(super) fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let mut file = match &own.start {
        Start::Generated { server } => {
            own.process_table(Some(ALONE), &command(own, server.as_ref(), all))
        }
        Start::Command(command) => own.process_table(Some(ALONE), command),
        Start::Unit(unit) => format!(
            "\n# The unit has the gate in its ExecStart=.\n[adapter.systemd]\nunit = {}\n",
            quoted(unit)
        ),
    };
    file.push_str(&own.gate_table());
    // Writing to a String cannot fail.
    let _ = write!(
        file,
        "\n[adapter.etcd]\nurl = {}\ndata_dir = {}\nforensic_dir = {}\n{}",
        quoted(&own.client_url()),
        quoted(&own.data_dir),
        quoted(&own.forensic_dir),
        own.access.lines(),
    );
    file.push_str("\n[adapter.etcd.peers]\n");
    for peer in all.iter().filter(|peer| peer.name != own.name) {
        let _ = writeln!(file, "{} = {}", quoted(peer.name.as_str()), quoted(&peer.client_url()));
    }
    file
}

fn peer_url(member: &SystemMember) -> Option<String> {
    member.peer.as_ref().map(|(is_tls, address)| url(*is_tls, address))
}

/// Builds the command that starts `own` as a member of a new cluster, or from its data directory.
fn command(own: &SystemMember, server: Option<&Identity>, all: &[SystemMember]) -> Vec<String> {
    let cluster = all.iter().filter_map(|one| Some(format!("{}={}", one.name, peer_url(one)?)));
    let mut flags = vec![
        ("name", own.name.to_string()),
        ("data-dir", own.data_dir.clone()),
        ("listen-client-urls", url(own.is_tls(), own.client.listen())),
        ("advertise-client-urls", own.client_url()),
    ];
    if let Some((is_tls, peer)) = &own.peer {
        flags.push(("listen-peer-urls", url(*is_tls, peer.listen())));
        flags.push(("initial-advertise-peer-urls", url(*is_tls, peer)));
    }
    flags.push(("initial-cluster", cluster.collect::<Vec<_>>().join(",")));
    flags.push(("initial-cluster-state", "new".to_owned()));
    if let (Some(server), Some(ca)) = (server, &own.access.ca) {
        flags.push(("cert-file", server.certificate.clone()));
        flags.push(("key-file", server.key.clone()));
        // etcd demands a client certificate as soon as it has a CA for clients.
        if own.access.client.is_some() {
            flags.push(("trusted-ca-file", ca.clone()));
            flags.push(("client-cert-auth", "true".to_owned()));
        }
        if matches!(own.peer, Some((true, _))) {
            flags.push(("peer-cert-file", server.certificate.clone()));
            flags.push(("peer-key-file", server.key.clone()));
            flags.push(("peer-trusted-ca-file", ca.clone()));
            flags.push(("peer-client-cert-auth", "true".to_owned()));
        }
    }
    let flags = flags.into_iter().map(|(flag, value)| format!("--{flag}={value}"));
    std::iter::once("etcd".to_owned()).chain(flags).collect()
}
