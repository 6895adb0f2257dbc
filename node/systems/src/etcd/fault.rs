//! Finds the disks that have the cluster's id and log, and on which the member still must not start.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use quorate_attest::mutant;
use quorate_member::host::durable;
use quorate_platform::{blocking, file};
use quorate_proto::foreign::etcd::Member;

use super::peer_url::{ADVERTISED, urls};
use super::roster::is_at;
use super::store::Summary;
use super::wal::Unapplied;
use super::{EtcdAdapter, wal};

/// An empty file in the agent's directory. It says that the member has served with others, and that no
/// declaration or rejoin has started it since.
const HAS_PEERS: &str = "etcd-has-peers";
/// The pause between two searches of the log, each of which reads up to 64 MB.
const SEARCH_AGAIN: Duration = Duration::from_secs(60);

/// The reason why a disk counts as another history.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    /// The suffix of that history's name.
    pub(super) name: &'static str,
    pub(super) text: &'static str,
    /// Whether a declaration can start the member alone on it.
    pub(super) can_survive: bool,
}

const FORCED: Fault = Fault {
    name: "forced",
    text: "force-new-cluster was run on it without a vote; move it aside and rejoin, or declare \
           it the survivor",
    can_survive: true,
};
const COPIED: Fault = Fault {
    name: "copied",
    text: "it holds another member's data directory; put its own back, or move it aside and rejoin",
    can_survive: true,
};
const STALE: Fault = Fault {
    name: "stale",
    text: "etcd cannot start a store that is older than its newest snapshot; move it aside and \
           rejoin",
    can_survive: false,
};
const MIXED: Fault = Fault {
    name: "mixed",
    text: "its store was restored without its write-ahead log; move both aside, then rejoin or \
           restore with --wal-dir",
    can_survive: false,
};

impl EtcdAdapter {
    /// Compares the store with its snapshots, with the `log` in `folder`, and with this member.
    pub(super) async fn fault(
        &self,
        stored: &Summary,
        folder: &Path,
        log: &Unapplied,
    ) -> Option<Fault> {
        if let Some((term, index)) = self.store.path.parent().and_then(newest_snapshot) {
            // etcd finishes installing a store that it has received from a leader.
            let received = self.store.path.with_file_name(format!("{index:016x}.snap.db"));
            // A running etcd may have taken the snapshot after the store was read.
            if stored.applied < index
                && !received.exists()
                && !mutant::is("stale-store-starts")
                && self.store.summary().await.is_ok_and(|now| now.applied < index)
            {
                return Some(STALE);
            }
            // Only a restore has keys before the first leader.
            let is_restored = term == 1 && stored.applied == index && stored.revision > 1;
            if is_restored
                && !mutant::is("mixed-disk-starts")
                && (wal::start(folder).is_some_and(|start| !start.is_restored)
                    || log.writes > 0 && self.has_flushed_beyond(stored.revision))
            {
                return Some(MIXED);
            }
        }
        // A joining member replays old changes of members before it is listed itself.
        let id = wal::member_id(folder)?;
        let owner = stored.members.iter().find(|member| member.id == id)?;
        if log.is_forced
            && !mutant::is("forced-disk-starts")
            && self.peers_file().is_some_and(|path| path.exists())
        {
            return Some(FORCED);
        }
        self.is_another(owner, &stored.members).await.then_some(COPIED)
    }

    fn has_flushed_beyond(&self, revision: i64) -> bool {
        let known = self.lineage.agent.remembered().map(|readings| readings.known);
        let mark = known.filter(|known| !known.is_decided).and_then(|known| known.mark);
        mark.is_some_and(|mark| mark.data.flushed > u64::try_from(revision).ok())
    }

    /// Returns whether this member is one of `members`, but not `owner`.
    async fn is_another(&self, owner: &Member, members: &[Member]) -> bool {
        if owner.name == self.member || mutant::is("copied-disk-starts") {
            return false;
        }
        let settings = self.settings().await;
        let setting = |name: &str| settings.as_ref().and_then(|it| it.get(name));
        let name = setting("name").unwrap_or_else(|| self.member.clone());
        let peer_urls = urls(&setting(ADVERTISED).unwrap_or_default());
        // An owner without a name may be about to replace the entry that has it.
        let is_own =
            |it: &Member| is_at(it, &peer_urls) || !owner.name.is_empty() && it.name == name;
        !is_own(owner) && members.iter().any(is_own)
    }

    fn peers_file(&self) -> Option<PathBuf> {
        Some(self.agent_dir.as_ref()?.join(HAS_PEERS))
    }

    /// Records that the participating member has peers, if it has. A later reading retries a failure.
    pub(super) async fn note_peers(&self) {
        let Some(path) = self.peers_file().filter(|path| !path.exists()) else { return };
        let Ok(mut searched) = Arc::clone(&self.noting_peers).try_lock_owned() else { return };
        if searched.is_some_and(|time| time.elapsed() < SEARCH_AGAIN) {
            return;
        }
        let Some(folder) = self.polled_log.try_lock().ok().and_then(|it| (*it).clone()) else {
            return;
        };
        let store = self.store.clone();
        let noted = blocking::run(move || {
            // Right after a start alone, the store still lists the others.
            if store.count_members()? > 1 {
                *searched = Some(Instant::now());
                if !wal::beyond(&folder, 0)?.is_forced {
                    durable::replace(&path, b"")?;
                    *searched = None;
                }
            }
            io::Result::Ok(())
        });
        if let Ok(Err(error)) = noted.await {
            tracing::debug!(%error, "cannot record that the member has peers");
        }
    }

    /// Accepts a forced removal of members: a declaration is about to write one, or a join to replay one.
    pub(super) fn forget_peers(&self) -> Result<(), String> {
        let Some(path) = self.peers_file().filter(|path| path.exists()) else { return Ok(()) };
        fs::remove_file(&path)
            .and_then(|()| path.parent().map_or(Ok(()), file::sync_directory))
            .map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }
}

/// Returns the term and index of the newest Raft snapshot in `folder`.
pub(super) fn newest_snapshot(folder: &Path) -> Option<(u64, u64)> {
    let parse = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let (term, index) = name.to_str()?.strip_suffix(".snap")?.split_once('-')?;
        u64::from_str_radix(term, 16).ok().zip(u64::from_str_radix(index, 16).ok())
    };
    fs::read_dir(folder).ok()?.flatten().filter_map(parse).max()
}
