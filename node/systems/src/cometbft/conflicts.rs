//! Searches the own node's blocks for duplicate votes, from the newest back to those of an hour ago.
//!
//! A header shows whether its block has evidence, so other blocks are not fetched. The search keeps no
//! file: an agent that starts goes through the whole hour again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use quorate_member::primitive::chain::{Conflict, ValidatorName};
use tokio::time::Instant;

use super::CometAdapter;
use super::evidence::{Votes, duplicates};
use super::rpc::{HEADERS_MAX, Status, between, within};

/// The age of the oldest block that is searched.
const LOOK_BACK: Duration = Duration::from_hours(1);
/// The most blocks that are searched: the default of `[evidence] max_age_blocks`.
const BLOCKS_MAX: u64 = 10_000;
/// How long a conflict is reported after it was found.
const KEPT: Duration = Duration::from_secs(600);
/// The most calls for headers in one search, and the most for blocks.
const CALLS_MAX: usize = 10;
/// How often a block with evidence is asked for.
const ATTEMPTS: u32 = 5;
/// The most conflicts of one validator. Its first and its last ones are kept.
const PER_SIGNER_MAX: usize = 8;
/// The most validators with conflicts. Members come first.
const SIGNERS_MAX: usize = 256;

#[derive(Debug)]
struct Found {
    /// The block that has committed it.
    block: u64,
    evidence: Vec<u8>,
    at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Search {
    chain: String,
    /// The newest block that was listed in `unread`.
    top: u64,
    /// The heights whose headers are still to be read, the newest last.
    unread: Vec<RangeInclusive<u64>>,
    /// The blocks with evidence that are still to be fetched, with the attempts so far.
    pending: BTreeMap<u64, u32>,
    /// The conflicts, by validator and height of the votes.
    found: BTreeMap<ValidatorName, BTreeMap<u64, Found>>,
}

impl Search {
    /// Adds the new blocks to the work, and drops those that are too old or pruned.
    fn extend(&mut self, status: &Status) {
        if status.chain != self.chain {
            *self = Self { chain: status.chain.clone(), ..Self::default() };
        }
        let height = status.height;
        if height > self.top {
            self.unread.push(self.top + 1..=height);
        }
        self.top = height;
        let oldest = height.saturating_sub(BLOCKS_MAX).max(status.earliest).max(1);
        for range in &mut self.unread {
            *range = oldest.max(*range.start())..=height.min(*range.end());
        }
        self.unread.retain(|range| !range.is_empty());
        self.pending.retain(|block, _| (oldest..=height).contains(block));
    }

    /// Of several pieces for one height, every agent keeps that of the first block.
    fn add(&mut self, signer: ValidatorName, height: u64, new: Found) {
        let all = self.found.entry(signer).or_default();
        let is_first = |old: &Found| (new.block, &new.evidence) < (old.block, &old.evidence);
        if all.get(&height).is_none_or(is_first) {
            all.insert(height, new);
        }
        if all.len() > PER_SIGNER_MAX
            && let Some(middle) = all.keys().nth(PER_SIGNER_MAX / 2).copied()
        {
            all.remove(&middle);
        }
        if self.found.len() > SIGNERS_MAX {
            self.found.pop_last();
        }
    }

    fn current(&mut self, now: Instant) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        for (signer, all) in &mut self.found {
            all.retain(|_, found| now.saturating_duration_since(found.at) < KEPT);
            for (height, found) in all.iter() {
                let evidence = Some(found.evidence.clone());
                conflicts.push(Conflict { signer: signer.clone(), height: *height, evidence });
            }
        }
        self.found.retain(|_, all| !all.is_empty());
        conflicts
    }
}

impl CometAdapter {
    pub(super) async fn find_conflicts(&self, deadline: Duration) -> Vec<Conflict> {
        let mut search = self.search.lock().await;
        // The next search repeats a failed call. The reading reports a node that does not answer.
        if let Ok(status) = within(deadline / 4, self.rpc.status()).await
            && !status.is_catching_up
        {
            search.extend(&status);
            if let Err(why) = within(deadline / 4, self.read_headers(&mut search)).await {
                tracing::debug!(why, "the search for duplicate votes is not complete yet");
            }
            self.read_blocks(&mut search, Instant::now() + deadline).await;
        }
        search.current(Instant::now())
    }

    async fn read_headers(&self, search: &mut Search) -> Result<(), String> {
        for _ in 0..CALLS_MAX {
            let Some((start, end)) = search.unread.last().map(|it| (*it.start(), *it.end())) else {
                break;
            };
            let first = end.saturating_sub(HEADERS_MAX - 1).max(start);
            let headers = self.rpc.headers(first..=end).await?;
            search.unread.pop();
            // A header has the time at which the block before it was committed.
            let now = Timestamp::now();
            if headers.iter().any(|header| between(header.time, now) > LOOK_BACK) {
                search.unread.clear();
            } else if first > start {
                search.unread.push(start..=first - 1);
            }
            for header in headers.iter().filter(|header| header.has_evidence()) {
                search.pending.entry(header.height).or_default();
            }
        }
        Ok(())
    }

    /// Fetches the newest blocks with evidence, until `end`.
    async fn read_blocks(&self, search: &mut Search, end: Instant) {
        let blocks: Vec<u64> = search.pending.keys().rev().take(CALLS_MAX).copied().collect();
        for block in blocks {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            let read = within(left, self.duplicates_in(block)).await;
            let attempts = search.pending.remove(&block).unwrap_or(0) + 1;
            match read {
                Ok(all) => all.iter().for_each(|votes| self.note_duplicate(search, block, votes)),
                Err(_) if attempts < ATTEMPTS => {
                    search.pending.insert(block, attempts);
                }
                Err(why) => tracing::error!(
                    block,
                    why,
                    "cannot read a block with evidence; give its `/block` answer to \
                     `quorate ban --evidence`"
                ),
            }
        }
    }

    async fn duplicates_in(&self, block: u64) -> Result<Vec<Votes>, String> {
        let committed = self.rpc.commit(block).await?.time;
        if committed.is_some_and(|time| between(time, Timestamp::now()) > LOOK_BACK) {
            return Ok(Vec::new());
        }
        duplicates(&self.rpc.block(block).await?)
    }

    fn note_duplicate(&self, search: &mut Search, block: u64, votes: &Votes) {
        let address = votes.signer();
        // A foreign validator is never banned by this, and the own node has verified it with the block.
        let height = match self.validator_node(&address).and_then(|node| node.key.as_ref()) {
            Some(key) => votes.verify(key, &search.chain),
            None => votes.height(),
        };
        match (self.name(&address), height, votes.canonical()) {
            (Ok(signer), Ok(height), Ok(evidence)) => {
                search.add(signer, height, Found { block, evidence, at: Instant::now() });
            }
            (Err(why), _, _) | (_, Err(why), _) | (_, _, Err(why)) => {
                tracing::error!(block, why, "a block has a duplicate vote that does not verify");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_validator_that_goes_on_keeps_its_first_and_last_conflicts_for_ten_minutes() {
        let (mut search, at) = (Search::default(), Instant::now());
        let signer = ValidatorName::Member("n4".parse().unwrap());
        for (height, block) in (1..=100).map(|height| (height, height + 2)).chain([(1, 2), (2, 9)])
        {
            let found = Found { block, evidence: block.to_string().into_bytes(), at };
            search.add(signer.clone(), height, found);
        }
        let kept = search.current(at + KEPT / 2);
        let heights: Vec<u64> = kept.iter().map(|it| it.height).collect();
        assert_eq!(heights, [1, 2, 3, 4, 97, 98, 99, 100]);
        assert_eq!(kept[0].evidence, Some(b"2".to_vec()));
        assert_eq!(kept[1].evidence, Some(b"4".to_vec()));
        assert!(search.current(at + KEPT).is_empty());
    }

    #[test]
    fn the_search_covers_only_recent_blocks_that_the_node_has() {
        let mut search = Search::default();
        let mut unread = |chain: &str, earliest, height| {
            let (chain, address) = (chain.to_owned(), String::new());
            search.extend(&Status { chain, height, earliest, is_catching_up: false, address });
            search.unread.iter().map(|it| (*it.start(), *it.end())).collect::<Vec<_>>()
        };
        assert_eq!(unread("a", 1, 50_000), [(40_000, 50_000)]);
        assert_eq!(unread("a", 45_000, 50_002), [(45_000, 50_000), (50_001, 50_002)]);
        assert_eq!(unread("a", 45_000, 46_000), [(45_000, 46_000)]);
        assert!(unread("b", 0, 0).is_empty());
    }
}
