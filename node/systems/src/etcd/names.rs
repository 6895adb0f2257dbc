//! Completes the member list on a member's disk.
//!
//! etcd 3.5.1 to 3.5.19 never update an entry there. A member that was added to a running cluster
//! stays without a name, and a learner stays one after its promotion. Such entries are matched by
//! their peer URLs, and Raft's own list says who votes.

use quorate_proto::foreign::etcd::Member;

use super::EtcdAdapter;
use super::peer_url::{ADVERTISED, urls};
use super::roster::is_at;
use super::settings::EtcdSettings;
use super::store::Summary;

impl EtcdAdapter {
    /// Reads this member's store, and completes its member list.
    pub(super) async fn stored(&self) -> Result<Summary, String> {
        let mut stored = self.store.summary().await?;
        for member in &mut stored.members {
            member.is_learner &= !stored.raft_voters.contains(&member.id);
        }
        self.name(&mut stored.members).await;
        Ok(stored)
    }

    /// Returns etcd's start settings, if the agent can see them.
    pub(super) async fn settings(&self) -> Option<EtcdSettings> {
        EtcdSettings::read(&self.service.as_ref()?.launch().await.ok()?).ok()
    }

    /// Names the entries that have no name, as far as their peer URLs are known.
    pub(super) async fn name(&self, members: &mut [Member]) {
        if members.iter().all(|member| !member.name.is_empty()) {
            return;
        }
        let settings = self.settings().await;
        let setting = |name: &str| settings.as_ref().and_then(|it| it.get(name));
        let own = setting("name").unwrap_or_else(|| self.member.clone());
        let mut seats = vec![(own.clone(), urls(&setting(ADVERTISED).unwrap_or_default()))];
        let cluster = setting("initial-cluster").unwrap_or_default();
        let listed = cluster.split(',').filter_map(|entry| entry.split_once('='));
        seats.extend(listed.map(|(name, url)| (name.trim().to_owned(), urls(url))));
        let peers = self.peers().into_iter().filter(|(name, _)| *name != self.member);
        let clients = [(own, self.own.clone())].into_iter().chain(peers);
        let addresses: Vec<_> =
            clients.map(|(name, it)| (name, it.server.authority().to_owned())).collect();
        name(members, &seats, &addresses);
    }
}

/// Names each entry after the seat with its peer URL, or else after a member that has no entry and
/// whose client address is on its host.
fn name(members: &mut [Member], seats: &[(String, Vec<String>)], addresses: &[(String, String)]) {
    // etcd's names may be others than the charter's. A mixture would match neither.
    let mut named = members.iter().filter(|member| !member.name.is_empty());
    let uses_these_names = named.any(|it| addresses.iter().any(|(name, _)| *name == it.name))
        || members.iter().all(|member| member.name.is_empty());
    let mut give = |name: &String, fits: &dyn Fn(&Member) -> bool| {
        if members.iter().all(|member| member.name != *name)
            && let Some(member) = members.iter_mut().find(|it| it.name.is_empty() && fits(it))
        {
            member.name.clone_from(name);
        }
    };
    for (name, peer_urls) in seats {
        give(name, &|member| is_at(member, peer_urls));
    }
    for (name, address) in addresses.iter().filter(|_| uses_these_names) {
        give(name, &|it| {
            it.peer_urls.iter().any(|url| host(url).eq_ignore_ascii_case(host(address)))
        });
    }
}

/// Returns the host of `[scheme://]host:port`.
fn host(address: &str) -> &str {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_url_comes_before_a_host_and_a_name_is_given_once() {
        let entries = [
            ("n1", "http://a:2380"),
            ("", "http://a:2382"),
            ("", "http://a:2384"),
            ("", "https://[::1]:2380"),
            ("", "http://a:2386"),
            ("", "http://stranger:2380"),
        ];
        let mut members = entries.map(|(name, url)| Member {
            name: name.to_owned(),
            peer_urls: urls(url),
            ..Member::default()
        });
        let seats = [("n3".to_owned(), urls("http://a:2382/"))];
        let addresses =
            [("n1", "a:1"), ("n2", "A:2"), ("n3", "a:3"), ("n4", "[::1]:4"), ("n5", "b:5")];
        name(&mut members, &seats, &addresses.map(|(name, at)| (name.to_owned(), at.to_owned())));
        assert_eq!(members.map(|member| member.name), ["n1", "n3", "n2", "n4", "", ""]);
    }

    #[test]
    fn charter_names_are_not_mixed_with_etcds_own_names() {
        let mut members =
            [("infra2", "http://b:2380"), ("", "http://a:2380")].map(|(name, url)| Member {
                name: name.to_owned(),
                peer_urls: urls(url),
                ..Member::default()
            });
        name(&mut members, &[], &[("n1".to_owned(), "a:2379".to_owned())]);
        assert_eq!(members.map(|member| member.name), ["infra2", ""]);
    }
}
