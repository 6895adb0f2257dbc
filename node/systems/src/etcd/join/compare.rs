//! Whether a new member is a voter, takes a write, and holds the cluster's data.

use std::time::Duration;

use quorate_member::membership::Goal;
use tokio::time::Instant;

use super::super::EtcdAdapter;
use super::super::client::{CallFailed, Client};
use super::super::repair::SEND_SNAPSHOTS;
use super::super::roster::ASK;
use super::cluster::REVISION;

const DIVERGED: &str = "if the cluster was once started alone, its log may lack entries:";

/// Describes what was found.
pub(super) async fn serves(etcd: &EtcdAdapter, goal: Goal<'_>) -> Result<String, String> {
    let scan = goal.end.saturating_duration_since(Instant::now()).max(ASK);
    let (own, member) = (&etcd.own, &etcd.member);
    let failed = |failure: CallFailed| format!("{member} does not serve clients: {failure}");
    let digest = goal.key.to_string();
    let key = format!("quorate/verify/{digest}");
    if !own.write_and_read(&key, &digest, ASK).await.map_err(failed)? {
        return Err(format!("a key written through {member} does not read back"));
    }
    let header = own.status(ASK).await.map_err(failed)?.header.unwrap_or_default();
    let witnessed = goal.before.get(REVISION).value().and_then(|it| it.parse::<i64>().ok());
    let (revision, witnessed) = (header.revision, witnessed.ok_or("the witness has no revision")?);
    if revision < witnessed {
        return Err(format!(
            "{member} is at revision {revision}, the cluster was at {witnessed}; {DIVERGED} \
                 {SEND_SNAPSHOTS}"
        ));
    }
    // The other member's list shows that both are in one cluster.
    let members = own.members(ASK).await.map_err(failed)?;
    let (name, other) = members
        .iter()
        .filter(|it| !it.is_learner && it.id != header.member_id)
        .find_map(|voter| Some((&voter.name, etcd.peers().remove(&voter.name)?)))
        .ok_or_else(|| format!("{member} lists no other voter of [adapter.etcd] peers"))?;
    let theirs = |failure: CallFailed| format!("cannot compare with {name}: {failure}");
    let listed = other.members(ASK).await.map_err(theirs)?;
    if !listed.iter().any(|it| it.id == header.member_id && !it.is_learner) {
        return Err(format!("{name} does not list {member} as a voter"));
    }
    let (here, there) = tokio::join!(held(own, revision, scan), held(&other, revision, scan));
    let (here, there) = (here.map_err(failed)?, there.map_err(theirs)?);
    if here != there {
        return Err(format!(
            "at revision {revision}, {member} has {} and {name} has {}; {DIVERGED} \
                 {SEND_SNAPSHOTS}",
            here.text(),
            there.text()
        ));
    }
    Ok(format!(
        "{member} is one of {} voters, takes writes, and has the same {} keys as {name} at \
             revision {revision}",
        listed.iter().filter(|it| !it.is_learner).count(),
        here.keys
    ))
}

/// One member's keys at a revision. Hashes differ while only one member has applied a compaction.
#[derive(Debug, PartialEq, Eq)]
struct Data {
    keys: i64,
    hash: u32,
    compacted: i64,
}

impl Data {
    fn text(&self) -> String {
        format!("{} keys (hash {}, compacted at {})", self.keys, self.hash, self.compacted)
    }
}

async fn held(client: &Client, revision: i64, scan: Duration) -> Result<Data, CallFailed> {
    let (keys, hash) = tokio::try_join!(client.keys(revision, scan), client.hash(revision, scan))?;
    Ok(Data { keys, hash: hash.hash, compacted: hash.compact_revision })
}
