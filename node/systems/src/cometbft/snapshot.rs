//! One look at the own node, joined with what earlier looks have shown.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::try_join_all;
use jiff::Timestamp;
use quorate_attest::reading::health::Trouble;
use quorate_platform::blocking;
use tokio::time::Instant;

use super::CometAdapter;
use super::pace::{Glance, Pace, Timing};
use super::round::{Round, Step, fingerprint};
use super::rpc::{Link, Rpc, Status, between, within};
use super::settings::{Settings, Timeouts};

/// The most commits that one look reads.
const COMMITS: u64 = 4;
/// The rounds that a block may take if every validator votes. Each absent one may cost another, as proposer.
const ROUNDS_MIN: u32 = 2;
const ROUNDS_MAX: u32 = 8;
/// The least that is believed of the rest of a pause. It reaches to the next look.
const PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct Voter {
    pub(super) address: String,
    pub(super) power: u64,
    /// The highest block for which it was seen to vote, or 0.
    pub(super) voted: u64,
}

/// What the looks so far have shown.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The chain and the height up to which commits were read.
    tip: Option<(String, u64)>,
    /// The time of that block's commit.
    committed: Option<Timestamp>,
    /// The next block's validators, and their hash.
    voters: Vec<Voter>,
    voters_hash: Option<String>,
    pace: Pace,
}

#[derive(Debug)]
pub(super) enum Look {
    /// The node has not joined consensus yet, so its votes and its round are stale.
    CatchingUp(Status),
    Following(Box<Snapshot>),
}

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) status: Status,
    pub(super) round: Result<Round, String>,
    pub(super) links: Result<Vec<Link>, String>,
    pub(super) voters: Vec<Voter>,
    pub(super) timing: Timing,
    /// The age from which the next block is overdue, if one is due.
    pub(super) overdue_at: Option<Duration>,
    /// The planned halt at which the node stands. No block is due then.
    pub(super) halt: Option<Trouble>,
}

impl Snapshot {
    pub(super) fn is_overdue(&self) -> bool {
        self.overdue_at.is_some_and(|limit| self.timing.age >= limit)
    }

    /// Returns the validator that the node signs for.
    pub(super) fn own_voter(&self) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.address == self.status.address)
    }
}

impl Seen {
    /// Reads the new commits, and the validators if they have changed. It may be dropped at any await.
    async fn update(&mut self, node: &Rpc) -> Result<Status, String> {
        let status = node.status().await?;
        let (chain, height) = (status.chain.clone(), status.height);
        let known = self.tip.as_ref().filter(|it| it.0 == chain && it.1 <= height).map(|it| it.1);
        if status.is_catching_up || known == Some(height) {
            return Ok(status);
        }
        // The last known block is read again, because its successor has brought the late votes.
        let first = height.saturating_sub(COMMITS - 1).max(known.unwrap_or(0)).max(status.earliest);
        let asked: Vec<_> = (first.max(1)..=height).map(|height| node.commit(height)).collect();
        let commits = try_join_all(asked).await?;
        let hash = commits.last().map(|commit| commit.next_validators.clone());
        if known.is_none() || hash.is_none() || hash != self.voters_hash {
            let seats = node.validators(height.saturating_add(1)).await?;
            // The votes of another chain, or of blocks that the node has lost, say nothing.
            let kept = self.voters.iter().filter(|_| known.is_some());
            let voted: BTreeMap<String, u64> =
                kept.map(|voter| (voter.address.clone(), voter.voted)).collect();
            self.voters.clear();
            for seat in seats {
                let voted = voted.get(&seat.address).copied().unwrap_or(0);
                self.voters.push(Voter { address: seat.address, power: seat.voting_power, voted });
            }
        }
        for commit in &commits {
            self.note_votes(
                commit.height,
                commit.voters.iter().map(|it| fingerprint(it)).collect(),
            );
        }
        self.committed = commits.last().and_then(|commit| commit.time);
        (self.tip, self.voters_hash) = (Some((chain, height)), hash);
        Ok(status)
    }

    fn note_votes(&mut self, height: u64, mut fingerprints: Vec<&str>) {
        fingerprints.sort_unstable();
        for voter in &mut self.voters {
            if fingerprints.binary_search(&fingerprint(&voter.address)).is_ok() {
                voter.voted = voter.voted.max(height);
            }
        }
    }

    /// Returns the number of rounds that the block after `height` may take.
    fn rounds(&self, height: u64) -> u32 {
        let absent = self.voters.iter().filter(|it| it.voted.saturating_add(2) < height).count();
        u32::try_from(absent).unwrap_or(u32::MAX).saturating_add(ROUNDS_MIN).min(ROUNDS_MAX)
    }
}

impl CometAdapter {
    pub(super) async fn look(&self, deadline: Duration) -> Result<Look, String> {
        let timeouts = self.timeouts().await;
        let update = async {
            let mut seen = self.seen.lock().await;
            seen.update(&self.rpc).await
        };
        let (status, round, links) = tokio::join!(
            within(deadline, update),
            within(deadline / 2, self.rpc.round()),
            within(deadline / 2, self.rpc.links())
        );
        let status = status?;
        if status.is_catching_up {
            return Ok(Look::CatchingUp(status));
        }
        let mut seen = self.seen.lock().await;
        let now = Timestamp::now();
        let age = seen.committed.map_or(Duration::ZERO, |committed| between(committed, now));
        let pause = match &round {
            Ok(Round { step: Step::Idle, .. }) => None,
            Ok(Round { step: Step::Pause, starts: Some(starts), .. }) => {
                // The node's clock may be ahead. While the pause lasts, each look extends it again.
                Some(between(now, *starts).min(timeouts.commit.max(PAUSE_MIN)))
            }
            Ok(_) | Err(_) => Some(Duration::ZERO),
        };
        let glance = Glance { height: status.height, age, pause };
        let timing = seen.pace.observe(Instant::now(), glance, timeouts.commit);
        let rounds = timeouts.rounds(seen.rounds(status.height));
        let allowed = self.stall.unwrap_or(rounds.saturating_add(timing.block_time));
        let overdue_at = timing.due.map(|due| due.saturating_add(allowed));
        if let Ok(round) = &round {
            // A validator that only votes nil adds nothing to a block. In a stall, all may vote nil.
            let is_stall = overdue_at.is_some_and(|limit| timing.age >= limit);
            let counted = round.votes.iter().filter(|vote| vote.is_for_block || is_stall);
            seen.note_votes(round.height, counted.map(|it| it.fingerprint.as_str()).collect());
        }
        let voters = seen.voters.clone();
        drop(seen);
        let is_overdue = overdue_at.is_some_and(|limit| timing.age >= limit);
        let halt = self.halts.of_running(status.height, is_overdue, deadline / 4).await;
        let overdue_at = overdue_at.filter(|_| halt.is_none());
        let snapshot = Snapshot { status, round, links, voters, timing, overdue_at, halt };
        Ok(Look::Following(Box::new(snapshot)))
    }

    /// Returns the node's timeouts, which are read once.
    async fn timeouts(&self) -> Timeouts {
        let Some(home) = &self.home else { return Timeouts::default() };
        *self.timeouts.get_or_init(|| read_timeouts(home.clone())).await
    }
}

async fn read_timeouts(home: PathBuf) -> Timeouts {
    let missing = format!("there is no {}", Settings::path(&home).display());
    let why = match blocking::run(move || Settings::read(&home)).await {
        Ok(Ok(Some(settings))) => return settings.timeouts,
        Ok(Ok(None)) => missing,
        Ok(Err(why)) => why,
        Err(why) => why.to_string(),
    };
    tracing::warn!(why, "assuming the default timeouts; correct `home`, or set `stall_ms`");
    Timeouts::default()
}
