//! The comparison of a recovered member's keys with its witness.
//!
//! The count and etcd's hash at the witness's revision cover every key. A compaction makes the hash
//! incomparable or the revision unreadable; sampled keys are then compared one by one. After a raise of the
//! revision, the count and the hash come from the store's file, and the samples show that etcd serves it.

use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_member::primitive::alone::Flaw;
use tonic::Code;

use super::EtcdAdapter;
use super::client::{CallFailed, EtcdError};
use super::measure::KeyspaceSummary;
use super::store::Sample;

/// The least time allowed for one call.
const ASK: Duration = Duration::from_secs(2);

/// A description of the comparison that passed, or the cause of one that did not.
type Comparison = Result<String, Flaw>;

impl EtcdAdapter {
    /// Checks that the member holds the keys of the witness.
    pub(super) async fn compare_keys(&self, was: KeyspaceSummary, within: Duration) -> Comparison {
        let (at, each) = (was.revision, (within / 3).max(ASK));
        let keys = match self.own.keys(at, each).await {
            Ok(keys) => keys,
            Err(failed) if is_compacted(&failed) => {
                let stored = self.compare_store(was).await?;
                let sampled = self.compare_samples(was, 0, each).await?;
                return Ok(format!("{stored}; {sampled}"));
            }
            Err(failed) => {
                return Err(Flaw::Unknown(format!("revision {at} cannot be read: {failed}")));
            }
        };
        if keys != was.keys {
            let lost = format!("{} keys at revision {at} before, {keys} now", was.keys);
            return Err(Flaw::Lost(lost));
        }
        if let (Some((hash, compacted)), Ok(now)) = (was.hash, self.own.hash(at, each).await)
            && now.compact_revision == compacted
        {
            if now.hash == hash {
                return Ok(format!("all {keys} keys of revision {at} have the witness's hash"));
            }
            // etcd's versions differ in the compacted entries that they hash.
            if compacted <= 0 {
                let why =
                    format!("the keys of revision {at} hash to {}, before to {hash}", now.hash);
                return Err(Flaw::Lost(why));
            }
        }
        let sampled = self.compare_samples(was, at, each).await?;
        Ok(format!("{keys} keys at revision {at} as before, no comparable hash; {sampled}"))
    }

    /// Compares the keys of a revision that etcd no longer serves, if its store still has them.
    async fn compare_store(&self, was: KeyspaceSummary) -> Comparison {
        let KeyspaceSummary { revision: at, keys, hash } = was;
        // A compaction from before the witness may have gone on during the scan.
        let is_hash_exact = hash.is_some_and(|(_, compacted)| compacted <= 0);
        match self.store.earlier(was).await {
            Some(now) if now == was => {
                Ok(format!("all {keys} keys of revision {at} have the witness's hash"))
            }
            Some(now) if now.keys != keys || is_hash_exact => {
                let lost =
                    format!("{keys} keys at revision {at} before, and {} others now", now.keys);
                Err(Flaw::Lost(lost))
            }
            Some(_) | None => Ok(format!("revision {at} is compacted")),
        }
    }

    /// Compares sampled keys at the witness's revision `at`, or for 0 at the newest one.
    async fn compare_samples(
        &self,
        was: KeyspaceSummary,
        at: i64,
        deadline: Duration,
    ) -> Comparison {
        let scan = self.store.scan_of(was, self.copies.newest()).await.map_err(Flaw::Unknown)?;
        let keys: Vec<&[u8]> = scan.samples.iter().map(|sample| sample.key.as_slice()).collect();
        let found = self.own.get(&keys, at, deadline).await;
        let found =
            found.map_err(|failed| Flaw::Unknown(format!("keys cannot be read: {failed}")))?;
        let (mut same, mut rewritten, mut expired, mut deleted) = (0, 0, 0, 0);
        for (Sample { modified, value, is_leased, .. }, now) in scan.samples.iter().zip(found) {
            match now {
                Some(now) if (now.mod_revision, Digest::of(&now.value)) == (*modified, *value) => {
                    same += 1;
                }
                Some(now) if now.mod_revision > was.revision => rewritten += 1,
                None if at == 0 && *is_leased => expired += 1,
                None if at == 0 => deleted += 1,
                Some(_) | None => {
                    let lost = format!("the key written at revision {modified} is lost or altered");
                    return Err(Flaw::Lost(lost));
                }
            }
        }
        let fact = format!(
            "of {} sampled keys {same} are unchanged, {rewritten} rewritten, {expired} expired and \
             {deleted} deleted",
            keys.len()
        );
        if deleted > 0 && same + rewritten == 0 { Err(Flaw::Unknown(fact)) } else { Ok(fact) }
    }
}

pub(super) fn is_compacted(failed: &CallFailed) -> bool {
    failed.has(Code::OutOfRange) && failed.is(EtcdError::Compacted)
}
