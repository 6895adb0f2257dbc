//! Recognises foreign files that arrived while the agent was off, by a term that the cluster has not reached.
//!
//! Every term begins with a majority's consent. So the member cannot have written in a later term than
//! that of a majority which is read after its stop.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;

use super::adapter::{AGAIN, FileAdapter};
use quorate_platform::wait::Wait;

/// The time in which every live agent renews its reading.
const RENEWAL: Duration = Duration::from_secs(15);
const FETCH_MAX: Duration = Duration::from_secs(2);

/// Returns the first part of a position `TERM:COUNTER`. It is 0 for a plain count.
const fn term_of(position: u64) -> u64 {
    position >> 32
}

impl FileAdapter {
    /// Returns whether most members participate in an earlier term than that of `position`.
    pub(super) async fn is_in_later_term(&self, position: u64) -> bool {
        // A member that was declared dead may well be ahead of the survivor.
        let dead = self.agent.dead_members(&self.here.cluster);
        if term_of(position) == 0 || dead.is_none_or(|dead| dead.contains(&self.here.member)) {
            return false;
        }
        let (half, wait) = (self.members().len() / 2, Wait::at_most(RENEWAL, AGAIN));
        let first = self.in_earlier_terms(position).await;
        // Those readings may be from before the member's stop.
        let mut behind = first.clone();
        while behind.len() > half && wait.again().await {
            behind = self.in_earlier_terms(position).await;
            let renewed =
                behind.iter().filter(|(id, at)| first.get(*id).is_some_and(|it| it < *at));
            if renewed.count() > half {
                return true;
            }
        }
        false
    }

    /// Returns the other members that participate in an earlier term, with the times of their readings.
    async fn in_earlier_terms(&self, position: u64) -> BTreeMap<MemberId, LogTime> {
        let fetched = tokio::time::timeout(FETCH_MAX, Box::pin(self.agent.cluster_readings()));
        let Ok(Ok(all)) = fetched.await else { return BTreeMap::new() };
        let behind = all.current().filter(|(id, note)| {
            **id != self.here.member
                && note.reading.participating == Some(true)
                && note.reading.position.is_some_and(|own| term_of(own) < term_of(position))
        });
        behind.map(|(id, note)| (id.clone(), note.observed)).collect()
    }
}
