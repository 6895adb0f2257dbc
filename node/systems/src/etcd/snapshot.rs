//! Consistent snapshots of an etcd member, and their measurement on disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use quorate_member::primitive::Snapshots;
use quorate_proto::foreign::etcd::{AlarmType, Member};

use super::EtcdAdapter;
use super::measure::MemberState;
use super::store::{DB, Store};

/// The prefix of the facts that hold each voter's peer URLs.
const VOTER: &str = "voter:";
/// The fact that is present if the snapshot has authentication turned on.
pub(super) const AUTH: &str = "auth";

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Snapshots for EtcdAdapter {
    async fn snapshot(&self, folder: &Path, deadline: Duration) -> Result<(), String> {
        let path = folder.join(DB);
        let parent = quorate_platform::file::parent(&path);
        std::fs::create_dir_all(parent)
            .map_err(|error| format!("{}: {error}", parent.display()))?;
        let saved = self.own.snapshot(&path, deadline).await;
        saved.map_err(|failed| format!("cannot take a snapshot of {}: {failed}", self.member))?;
        // A restore keeps the alarm and would not serve, so this must not displace the good backups.
        if Store::new(folder).summary().await?.alarms.contains(&AlarmType::Corrupt) {
            let why = "etcd has a CORRUPT alarm; wipe and rejoin the member that `etcdctl alarm list` \
                       names, and run `etcdctl alarm disarm`";
            return Err(why.to_owned());
        }
        Ok(())
    }

    async fn inspect(&self, folder: &Path) -> Result<(u64, BTreeMap<String, String>), String> {
        let store = Store::new(folder);
        let (summary, scan) = (store.summary().await?, store.scan().await?);
        let measured = MemberState { held: Some(scan.held), ..MemberState::stored("", &summary) };
        let witness = measured.witness();
        let value = |name: &str| Some((name.to_owned(), witness.get(name).value()?.to_owned()));
        let mut facts: BTreeMap<String, String> =
            ["revision", "keys", "hash", "compacted"].into_iter().filter_map(value).collect();
        let voter = |it: &Member| (format!("{VOTER}{}", it.name), it.peer_urls.join(","));
        facts.extend(measured.voters().map(voter));
        facts.extend(summary.administrators.map(|_| (AUTH.to_owned(), "on".to_owned())));
        Ok((scan.held.revision.unsigned_abs(), facts))
    }
}

/// Returns the voters that the facts of a snapshot list.
pub(super) fn voters(facts: &BTreeMap<String, String>) -> Vec<Member> {
    let voter = |(key, urls): (&String, &String)| {
        let name = key.strip_prefix(VOTER)?.to_owned();
        let peer_urls = urls.split(',').map(str::to_owned).collect();
        Some(Member { name, peer_urls, ..Member::default() })
    };
    facts.iter().filter_map(voter).collect()
}
