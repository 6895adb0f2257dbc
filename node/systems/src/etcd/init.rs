//! The configuration that `init` writes for an agent beside an etcd member.

use std::collections::BTreeSet;

use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Identity, Include, MAKE_CERTIFICATES, MEMBER_TLS, Start,
    SystemMember, Template, by_name, quoted, reserve, unit_table, url,
};

use super::container::Runner;

pub(crate) const PORT: u16 = 2379;
pub(crate) const PLAYBOOKS: &[(&str, &str)] =
    shipped!("s35-node-crash.toml", "e1-etcd-quorum-lost.toml");
const ALONE: &str = "--force-new-cluster";
const OPEN: &str = "etcd asks for no certificate at the addresses in --members, so every host that \
                    reaches them can read and write its data; unless a firewall prevents that, run \
                    this command again with --make-certificates";

pub(super) fn template() -> Template {
    Template::new(PORT, "etcd{s}://{address}", Init)
}

#[derive(Debug)]
struct Init;

impl Configure for Init {
    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        mut taken: BTreeSet<HostPort>,
    ) -> Result<(), FlagError> {
        let has_certificate = flags.has("--server-cert") || flags.has(MAKE_CERTIFICATES);
        if flags.has(MAKE_CERTIFICATES) {
            members.iter_mut().for_each(use_made_certificate);
        }
        let runner = Runner::of(flags)?;
        if let Some(runner) = runner {
            members.iter_mut().for_each(|member| runner.complete(flags, member));
        }
        let is_generated =
            runner.is_none() && members.iter().all(SystemMember::has_generated_command);
        if is_generated && flags.has("--member-ca") && !has_certificate {
            return Err(FlagError::new("--member-ca turns on TLS, but etcd has no certificate")
                .help(
                    "add --server-cert and --server-key, or start etcd with --command or --unit",
                ));
        }
        let is_open = |it: &&mut SystemMember| {
            is_generated && it.access.client.is_none() && !it.client.listen().ip().is_loopback()
        };
        for member in members.iter_mut().filter(is_open) {
            member.warnings.push(OPEN.to_owned());
        }
        let urls = flags.list("--peer-urls");
        if !urls.is_empty() {
            return given_peers(urls, members, taken, has_certificate || !is_generated);
        }
        for member in members {
            let client = &member.client;
            let mut above =
                (client.port..=u16::MAX).map(|port| HostPort { port, ..client.clone() });
            let none = || FlagError::new(format!("no port above {client}; add --peer-urls"));
            let free = above.find(|one| taken.insert(one.clone())).ok_or_else(none)?;
            member.peer = Some((member.is_tls(), free));
        }
        Ok(())
    }

    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], flags: &Flags) {
        match Runner::of(flags) {
            Ok(Some(runner)) => {
                file.text.push_str(&runner.table(flags, own));
                file.agent_tables.push_str(runner.agent_tables());
            }
            Ok(None) | Err(_) => file.text.push_str(&start_table(own, all)),
        }
        file.text.push_str(&tables(own, all));
        file.certified_host = flags.has(MAKE_CERTIFICATES).then(|| own.client.host.clone());
    }
}

/// Lets etcd and its agent identify themselves by the certificate in the agent's folder, and trust only
/// its authority.
fn use_made_certificate(member: &mut SystemMember) {
    let file = |name: &str| format!("{MEMBER_TLS}/{name}");
    let identity = Identity { certificate: file("tls.pem"), key: file("tls.key") };
    (member.access.ca, member.access.client) = (Some(file("ca.pem")), Some(identity.clone()));
    member.start = Start::Generated { server: Some(identity) };
}

/// Gives each member its entry of `--peer-urls`.
fn given_peers(
    urls: &[String],
    members: &mut [SystemMember],
    mut taken: BTreeSet<HostPort>,
    can_serve_tls: bool,
) -> Result<(), FlagError> {
    let usage = |why: String| {
        FlagError::new(format!("--peer-urls: {why}"))
            .help("name each member once, as in n1=https://10.0.0.1:2380,n2=…")
    };
    if urls.len() != members.len() {
        return Err(usage(format!("{} URLs for {} members", urls.len(), members.len())));
    }
    for member in members {
        let name = member.name.as_str();
        let url = urls.iter().find_map(|one| one.strip_prefix(name)?.strip_prefix('='));
        let url = url.ok_or_else(|| usage(format!("no URL for {name}")))?;
        let (is_tls, address) = match url.split_once("://") {
            Some(("http", address)) => (false, address),
            Some(("https", address)) => (true, address),
            Some(_) | None => return Err(usage(format!("{url} is no http or https URL"))),
        };
        let address: HostPort = address.parse().map_err(|why| usage(format!("{url}: {why}")))?;
        if is_tls && !can_serve_tls {
            return Err(usage(format!("{url} needs --server-cert and --server-key")));
        }
        reserve(&mut taken, &address, "--peer-urls", &member.name)?;
        member.peer = Some((is_tls, address));
    }
    Ok(())
}

fn start_table(own: &SystemMember, all: &[SystemMember]) -> String {
    match &own.start {
        Start::Generated { server } => {
            own.process_table(Some(ALONE), &command(own, server.as_ref(), all))
        }
        Start::Command(command) => own.process_table(Some(ALONE), command),
        Start::Unit(unit) => unit_table(unit),
    }
}

fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let peers = all.iter().filter(|peer| peer.name != own.name);
    format!(
        "{}\n[adapter.etcd]\nurl = {}\n{}{}\n[adapter.etcd.peers]\n{}",
        own.gate_table(),
        quoted(&own.client_url()),
        own.directory_keys(),
        own.access.lines(),
        by_name(peers.map(|peer| (peer, peer.client_url()))),
    )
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
