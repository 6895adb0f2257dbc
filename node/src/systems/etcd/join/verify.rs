//! The effect of a join: the member is a voter, takes a write, and holds the cluster's data.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use tokio::time::Instant;

use super::super::client::{CallFailed, Client};
use super::super::repair::SEND_SNAPSHOTS;
use super::super::roster::ASK;
use super::Joiner;
use super::cluster::REVISION;
use crate::action::{MeasuredEffect, Prepared};
use crate::member::wait::Wait;

/// The pause between two attempts, each of which may scan all keys on two members.
const AGAIN: Duration = Duration::from_millis(500);
const DIVERGED: &str = "if the cluster was once started alone, its log may lack entries:";

impl Joiner {
    /// Measures the effect. A member that may be a voter is never reported as ineffective, because that
    /// outcome tombstones it, and stopping it could cost the quorum.
    pub(super) async fn verdict(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        // The last survey takes up to two calls.
        let end = Instant::now() + deadline.saturating_sub(2 * ASK);
        let site = self.site(&prepared.action).await;
        let (effect, difference) = match site {
            _ if prepared.why_not().is_some() => {
                (Effect::Ineffective, "the join did not start".to_owned())
            }
            Ok(site) if !site.may_be_voter() => {
                (Effect::Ineffective, format!("{} has not joined", self.etcd.member))
            }
            Ok(_) | Err(_) => match self.serves_by(prepared, end).await {
                Ok(found) => {
                    self.etcd.lineage.follow_cluster().await;
                    (Effect::Effective, found)
                }
                Err(why) => (Effect::Inconclusive, why),
            },
        };
        MeasuredEffect { effect, after: self.survey(ASK).await.witness(), difference }
    }

    /// Waits until the member serves the cluster's data, and describes what was found.
    pub(super) async fn serves_by(
        &self,
        prepared: &Prepared,
        end: Instant,
    ) -> Result<String, String> {
        let scan = || end.saturating_duration_since(Instant::now()).max(ASK);
        // An attempt that began at `end` would overrun it.
        Wait::until(end - AGAIN, AGAIN).retry(|| self.serves(prepared, scan())).await
    }

    async fn serves(&self, prepared: &Prepared, scan: Duration) -> Result<String, String> {
        let (own, member) = (&self.etcd.own, &self.etcd.member);
        let failed = |failure: CallFailed| format!("{member} does not serve clients: {failure}");
        let digest = prepared.plan.digest.to_string();
        let key = format!("quorate/verify/{digest}");
        if !own.write_and_read(&key, &digest, ASK).await.map_err(failed)? {
            return Err(format!("a key written through {member} does not read back"));
        }
        let header = own.status(ASK).await.map_err(failed)?.header.unwrap_or_default();
        let witnessed =
            prepared.witness.get(REVISION).value().and_then(|it| it.parse::<i64>().ok());
        let (revision, witnessed) =
            (header.revision, witnessed.ok_or("the witness has no revision")?);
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
            .find_map(|voter| Some((&voter.name, self.etcd.peers().remove(&voter.name)?)))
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
