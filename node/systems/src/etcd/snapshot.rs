//! Consistent snapshots of an etcd member, and their measurement on disk.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use quorate_member::primitive::{Kinship, Snapshots};
use quorate_proto::foreign::etcd::{AlarmType, Member};
use sha2::{Digest as _, Sha256};

use super::EtcdAdapter;
use super::measure::MemberState;
use super::store::{DB, Store, on_a_thread};

/// The prefix of the facts that hold each voter's peer URLs.
const VOTER: &str = "voter:";
/// The fact that is present if the snapshot has authentication turned on.
pub(super) const AUTH: &str = "auth";

#[quorate_macros::async_impl]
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

    fn file(&self) -> &'static Path {
        Path::new(DB)
    }

    async fn check_file(&self, folder: &Path) -> Result<(), String> {
        if !on_a_thread(folder.join(DB), ends_with_its_hash).await? {
            let why = "it is no complete snapshot of etcd: it lacks the checksum that `etcdctl snapshot \
                       save` appends, or differs from it; unpack it if it is compressed, or choose another";
            return Err(why.to_owned());
        }
        if Store::new(folder).summary().await?.alarms.contains(&AlarmType::Corrupt) {
            return Err(
                "it has a CORRUPT alarm, so etcd would not serve it; choose another".to_owned()
            );
        }
        Ok(())
    }

    /// A snapshot has no cluster id. But member ids depend on the cluster's token, and each store
    /// remembers the removed ones.
    async fn kinship(&self, folder: &Path) -> Kinship {
        let copy = Store::new(folder);
        let (Ok(copy), Ok(own)) = tokio::join!(copy.summary(), self.store.summary()) else {
            return Kinship::Unknown;
        };
        let is_listed = |it: &Member| own.members.iter().any(|own| own.id == it.id);
        if copy.members.iter().all(is_listed) && copy.members.len() == own.members.len() {
            Kinship::Current
        } else if copy.members.iter().any(|it| is_listed(it) || own.removed.contains(&it.id)) {
            Kinship::Earlier
        } else if own.members.is_empty() {
            Kinship::Unknown
        } else {
            Kinship::Foreign
        }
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

/// Returns whether the last 32 bytes of the file at `path` are the SHA-256 of the others.
fn ends_with_its_hash(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let Some(length) = file.metadata()?.len().checked_sub(32) else { return Ok(false) };
    let (mut hasher, mut buffer, mut store) =
        (Sha256::new(), vec![0; 1 << 16], (&file).take(length));
    loop {
        match store.read(&mut buffer)? {
            0 => break,
            read => hasher.update(&buffer[..read]),
        }
    }
    let mut stated = [0; 32];
    file.read_exact(&mut stated)?;
    Ok(hasher.finalize()[..] == stated)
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
