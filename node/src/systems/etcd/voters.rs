//! Finds etcd's voters that the charter does not list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::id::MemberId;
use tokio::task::JoinSet;

use super::EtcdAdapter;
use super::client::Client;

impl EtcdAdapter {
    /// Returns each voter that is not one of `members`, and whether it knows a leader.
    pub(super) async fn other_voters(
        &self,
        members: &BTreeSet<MemberId>,
        deadline: Duration,
    ) -> BTreeMap<MemberId, bool> {
        let each = deadline / 2;
        let listed = self.own.members(each).await.unwrap_or_default();
        // If etcd and the charter use different names, every member would be counted twice.
        if listed.iter().all(|member| member.name != self.member) {
            return BTreeMap::new();
        }
        let mut asked = JoinSet::new();
        for voter in listed.iter().filter(|member| !member.is_learner) {
            // A voter that has never started has no name.
            let name =
                voter.name.parse::<MemberId>().or_else(|_| format!("id-{:x}", voter.id).parse());
            let Some(name) = name.ok().filter(|name| !members.contains(name)) else { continue };
            // `has_leader` never logs in, so no password goes to an address that is not configured.
            let advertised = |url: &String| Client::new(url, self.own.server.access()).ok();
            let client = self.peers().remove(&voter.name);
            let client = client.or_else(|| voter.client_urls.iter().find_map(advertised));
            asked.spawn(async move {
                let Some(client) = client else { return (name, false) };
                (name, client.has_leader(each).await == Ok(true))
            });
        }
        asked.join_all().await.into_iter().collect()
    }
}
