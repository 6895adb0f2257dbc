//! Peer URLs that etcd has recorded, and at which the member no longer runs.
//!
//! etcd reads `initial-advertise-peer-urls` only at a member's first start. A survivor that has moved
//! serves its clients, but no member can join it.

use quorate_proto::foreign::etcd::Member;

use super::EtcdAdapter;
use super::measure::MemberState;
use super::roster::ASK;
use crate::host::join::join_all;
use crate::transport::{Access, Server};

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

/// Returns the step that corrects the recorded peer URL of `member`.
pub(super) fn cure(member: &Member) -> String {
    let Member { name, id, .. } = member;
    format!("if {name} has moved, run `etcdctl member update {id:x} --peer-urls=URL`")
}

impl EtcdAdapter {
    /// Records the peer URLs of the start settings for the survivor, if it runs there and not at the
    /// recorded ones. Returns what was done.
    pub(super) async fn correct_peer_urls(&self, alone: &mut MemberState) -> Option<String> {
        let own = alone.members.iter_mut().find(|member| member.id == alone.id)?;
        let advertised = urls(&self.settings().await?.get(ADVERTISED)?);
        // The setting may be the outdated one, after an `etcdctl member update`.
        if advertised == own.peer_urls || accept(&own.peer_urls).await || !accept(&advertised).await
        {
            return None;
        }
        let (old, new) = (own.peer_urls.join(","), advertised.join(","));
        Some(match self.own.update(own.id, &advertised, ASK).await {
            Ok(()) => {
                own.peer_urls = advertised;
                format!("its peer URL was changed from {old} to {new}")
            }
            Err(failed) => format!("its peer URL {old} was not changed ({failed}); {}", cure(own)),
        })
    }
}
