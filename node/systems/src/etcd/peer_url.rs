//! Peer URLs at which the other members cannot reach a member.
//!
//! etcd reads `initial-advertise-peer-urls` only at a member's first start. A survivor that has moved
//! serves its clients, but no member can join it.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use quorate_member::host::certificate;
use quorate_member::host::join::join_all;
use quorate_member::transport::{Access, Server};
use quorate_proto::foreign::etcd::Member;

use super::EtcdAdapter;
use super::measure::MemberState;
use super::roster::ASK;

/// The setting that holds a member's own peer URLs.
pub(super) const ADVERTISED: &str = "initial-advertise-peer-urls";

/// Splits a setting's list of URLs, and spells them as etcd records them.
pub(super) fn urls(list: &str) -> Vec<String> {
    list.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).collect()
}

/// Checks whether one of these URLs accepts a connection from this host.
pub(super) async fn accept(urls: &[String]) -> bool {
    let servers: Vec<Server> =
        urls.iter().filter_map(|url| Server::new(url, &Access::default()).ok()).collect();
    join_all(servers.iter().map(|server| server.accepts(ASK))).await.contains(&true)
}

/// Returns the fact and the next step if no peer URL of `member` accepts a connection from this host.
pub(super) async fn closed(member: &Member) -> Option<(String, String)> {
    let (name, urls) = (&member.name, member.peer_urls.join(","));
    let fact = format!("etcd lists {name} at {urls}, which accepts no connection from here");
    let fix = format!("open that port in the firewalls; {}", cure(member));
    (!accept(&member.peer_urls).await).then_some((fact, fix))
}

/// Returns the cause and the cure if the certificate in `file` was issued for other IP addresses than
/// those of `urls`. Host names and unreadable files are left to etcd. This call blocks.
pub(super) fn misnamed(file: &Path, urls: &[String]) -> Option<String> {
    let address = |url: &String| {
        Some(url.strip_prefix("https://")?.parse::<SocketAddr>().ok()?.ip().to_canonical())
    };
    let wanted = urls.iter().map(address).collect::<Option<Vec<IpAddr>>>()?;
    let hosts = certificate::read(file).ok()?.into_iter().next()?.hosts;
    let named: Vec<IpAddr> = hosts.iter().filter_map(|host| host.parse().ok()).collect();
    if named.is_empty() || named.iter().any(|one| wanted.contains(&one.to_canonical())) {
        return None;
    }
    let (file, hosts, own) = (file.display(), hosts.join(", "), wanted.first()?);
    Some(format!(
        "{file} is not valid for {own}; give etcd a peer certificate for that address, or correct \
         {ADVERTISED} (the certificate names {hosts})"
    ))
}

/// Returns the step that corrects the recorded peer URL of `member`.
pub(super) fn cure(member: &Member) -> String {
    let Member { name, id, .. } = member;
    format!("if {name} has moved, run `etcdctl member update {id:x} --peer-urls=URL`")
}

impl EtcdAdapter {
    /// Records the peer URLs of the start settings for the survivor, if it runs there and not at the
    /// recorded ones. Returns what was done.
    pub(super) async fn correct_peer_urls(&self, alone: &MemberState) -> Option<String> {
        let own = alone.members.iter().find(|member| member.id == alone.id)?;
        let advertised = urls(&self.settings().await?.get(ADVERTISED)?);
        // The setting may be the outdated one, after an `etcdctl member update`.
        if advertised == own.peer_urls || accept(&own.peer_urls).await || !accept(&advertised).await
        {
            return None;
        }
        let (old, new) = (own.peer_urls.join(","), advertised.join(","));
        Some(match self.own.update(own.id, &advertised, ASK).await {
            Ok(()) => format!("its peer URL was changed from {old} to {new}"),
            Err(failed) => format!("its peer URL {old} was not changed ({failed}); {}", cure(own)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certificate_for_other_addresses_is_misnamed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("peer.pem");
        assert_eq!(misnamed(&file, &urls("https://10.0.0.4:2380")), None);
        for (hosts, list, expected) in [
            ("localhost,10.0.0.3", "https://10.0.0.4:2380", true),
            ("fd00::3", "https://[fd00::4]:2380", true),
            ("fd00::4", "https://[FD00:0::4]:2380", false),
            ("10.0.0.3", "https://10.0.0.4:2380,https://10.0.0.3:2380", false),
            ("10.0.0.3", "https://10.0.0.4:2380,https://n2.example.org:2380", false),
            ("10.0.0.3", "http://10.0.0.4:2380", false),
            ("n2.example.org", "https://10.0.0.4:2380", false),
        ] {
            let names = Vec::from_iter(hosts.split(',').map(str::to_owned));
            let issued = rcgen::generate_simple_self_signed(names).unwrap();
            std::fs::write(&file, issued.cert.pem()).unwrap();
            assert_eq!(misnamed(&file, &urls(list)).is_some(), expected, "{hosts} at {list}");
        }
    }
}
