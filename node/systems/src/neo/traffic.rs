//! The agent's memory of recent rounds: who voted, who committed, and who signed twice.
//!
//! It takes the payloads that the own node has accepted, and the headers of its blocks. It has no
//! clock and asks nobody.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use tokio::time::Instant;

use super::evidence;
use super::message::{Body, Hash, Key, Message, Payload, Proposal, ProposalId};

/// The rounds that are kept, around the newest header. The node accepts payloads of any future block.
const BEHIND: u64 = 2;
const AHEAD: u64 = 8;
/// The most hashes of payloads that are remembered. The node keeps 20 for each validator.
const HEARD_MAX: usize = 2_048;
/// How long a conflict is reported.
const KEPT: Duration = Duration::from_secs(600);
/// The most conflicts of one kind for one key.
const CONFLICTS_MAX: usize = 8;

/// A validator's Commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) view: u8,
    pub(super) recovery: Option<Arc<Recovery>>,
}

/// The `RecoveryMessage` that a committed validator repeats. It holds all that another needs to commit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recovery {
    pub(super) payload: Vec<u8>,
    pub(super) proposal: Proposal,
}

/// A validator's messages for one block.
#[derive(Debug)]
pub(super) struct Sender {
    heard_at: Instant,
    view: u8,
    has_voted: bool,
    pub(super) commit: Option<Commit>,
    /// Its first proposal in each view.
    proposals: BTreeMap<u8, (Hash, ProposalId)>,
    /// The payload of its first Commit in each view.
    commits: BTreeMap<u8, Vec<u8>>,
}

#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) senders: BTreeMap<Key, Sender>,
    /// The first proposal of each view that any message has named, by hash or by content.
    hashes: BTreeMap<u8, Hash>,
    ids: BTreeMap<u8, ProposalId>,
    /// The views that have, or may have, a second one.
    ambiguous: BTreeSet<u8>,
}

/// Two Commits of one key and view, for different blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DoubleCommit {
    view: u8,
    /// Both payloads, as `[evidence]` accepts them.
    pub(super) evidence: String,
    /// Whether no restart can explain them. It is unknown until the round has ended.
    pub(super) is_proof: Option<bool>,
}

/// Conflicts by key and block, with the time at which each was found.
pub(super) type Conflicts<T> = BTreeMap<(Key, u64), (Instant, T)>;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    magic: u32,
    /// The validators, in the chain's order.
    keys: Vec<Key>,
    /// The height of the newest header.
    height: u64,
    /// The first block whose round the listener has heard from its start, while it is connected.
    whole_from: Option<u64>,
    heard: VecDeque<Hash>,
    rounds: BTreeMap<u64, Round>,
    voted: BTreeMap<Key, u64>,
    /// The heights at which keys entered a set that was already known.
    elected: BTreeMap<Key, u64>,
    pub(super) double_proposals: Conflicts<()>,
    pub(super) double_commits: Conflicts<DoubleCommit>,
}

/// Returns the first view of `block` in which a validator is the primary. For a view it returns the
/// primary, because both are (block − the other) mod N.
pub(super) fn turn(block: u64, validator: usize, validators: usize) -> usize {
    let count = validators.max(1);
    let first = usize::try_from(block % count as u64).unwrap_or(0);
    (first + count - validator % count) % count
}

impl Sender {
    /// Returns whether it has sent something new within its view's timeout, which doubles with each view.
    pub(super) fn is_active(&self, block_time: Duration, now: Instant) -> bool {
        let timeout = block_time.saturating_mul(2_u32.saturating_pow(u32::from(self.view) + 2));
        now.saturating_duration_since(self.heard_at) < timeout.saturating_mul(2)
    }
}

impl Round {
    pub(super) fn has_proposal(&self) -> bool {
        !self.hashes.is_empty() || !self.ids.is_empty()
    }

    /// Notes the proposal that a message names.
    fn note_proposal(&mut self, message: &Message<'_>, payload: Hash) {
        let (hash, id) = match &message.body {
            Body::Proposal(proposal) => (Some(payload), Some(proposal.id)),
            Body::Response(hash) => (Some(*hash), None),
            Body::Recovery { proposal, .. } => (None, Some(proposal.id)),
            Body::Commit(_) | Body::Other => (None, None),
        };
        let view = message.view;
        let is_other_hash = hash.is_some_and(|it| *self.hashes.entry(view).or_insert(it) != it);
        let is_other_id = id.is_some_and(|it| *self.ids.entry(view).or_insert(it) != it);
        if is_other_hash || is_other_id {
            self.ambiguous.insert(view);
        }
    }
}

impl Traffic {
    pub(super) fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Takes the own node's chain and height. Returns the heights whose headers are still needed.
    pub(super) fn follow(&mut self, magic: u32, keys: Vec<Key>, top: u64) -> RangeInclusive<u64> {
        if magic != self.magic || top.saturating_add(AHEAD) < self.height {
            // The node has another database.
            (self.height, self.rounds, self.voted, self.elected) = Default::default();
        }
        self.voted.retain(|key, _| keys.contains(key));
        self.elected.retain(|key, _| keys.contains(key));
        let new = keys.iter().filter(|key| !self.keys.is_empty() && !self.keys.contains(key));
        self.elected.extend(new.map(|key| (*key, top)));
        // Every validator has had two turns in these blocks.
        self.height = self.height.max(top.saturating_sub(2 * keys.len() as u64));
        (self.magic, self.keys) = (magic, keys);
        self.height.saturating_add(1)..=top
    }

    /// Takes the next block's height, the index of its primary, and its time.
    pub(super) fn note_header(&mut self, block: u64, primary: usize, time_ms: u64, now: Instant) {
        if block <= self.height {
            return;
        }
        self.height = block;
        let (key, count) = (self.keys.get(primary).copied(), self.keys.len());
        self.voted.extend(key.map(|key| (key, block)));
        if let Some(round) = self.rounds.get_mut(&block) {
            let voters = round.senders.iter().filter(|(_, sender)| sender.has_voted);
            self.voted.extend(voters.map(|(key, _)| (*key, block)));
            // After N views the primaries repeat, and the header no longer shows the view.
            let is_short = round.senders.values().all(|it| usize::from(it.view) < count);
            let view = u8::try_from(turn(block, primary, count)).ok().filter(|_| is_short);
            if let Some((key, view)) = key.zip(view) {
                if round.ids.get(&view).is_some_and(|id| id.time_ms != time_ms) {
                    round.ambiguous.insert(view);
                }
                let signed = round.senders.get(&key).and_then(|it| it.proposals.get(&view));
                if signed.is_some_and(|(_, id)| id.time_ms != time_ms) {
                    record(&mut self.double_proposals, (key, block), (now, ()));
                }
            }
        }
        self.judge_double_commits();
        self.rounds.retain(|of, _| of.saturating_add(BEHIND) >= block);
    }

    /// An honest validator commits twice in one view only to two real proposals, after the primary and
    /// it have both restarted. So a pair is proof if the whole round was heard and had one proposal.
    fn judge_double_commits(&mut self) {
        for ((key, block), (_, pair)) in &mut self.double_commits {
            if pair.is_proof.is_some() || *block > self.height {
                continue;
            }
            let is_whole = self.whole_from.is_some_and(|first| first <= *block);
            let round = self.rounds.get(block).filter(|_| is_whole);
            let is_proof = round.is_some_and(|round| !round.ambiguous.contains(&pair.view));
            pair.is_proof = Some(is_proof);
            let (key, evidence) = (HEXLOWER.encode(key), pair.evidence.replace('\n', " "));
            tracing::warn!(key, block = *block, is_proof, evidence, "two conflicting Commits");
        }
    }

    /// Returns the newest finished block for which a validator was seen to vote, or 0.
    pub(super) fn voted(&self, key: &Key) -> u64 {
        self.voted.get(key).copied().unwrap_or(0)
    }

    /// Returns the height at which `key` was seen to enter the set, or 0.
    pub(super) fn elected(&self, key: &Key) -> u64 {
        self.elected.get(key).copied().unwrap_or(0)
    }

    /// Returns the height of the newest header.
    pub(super) const fn height(&self) -> u64 {
        self.height
    }

    pub(super) fn round(&self, block: u64) -> Option<&Round> {
        self.rounds.get(&block)
    }

    /// Records that the listener has connected, or has lost its connection.
    pub(super) fn note_connection(&mut self, is_open: bool) {
        self.whole_from = is_open.then(|| self.height.saturating_add(2));
    }

    pub(super) fn has_heard(&self, hash: &Hash) -> bool {
        self.heard.contains(hash)
    }

    /// Takes a payload. One that is not kept counts as unheard, and is fetched when it is announced again.
    pub(super) fn hear(&mut self, bytes: &[u8], now: Instant) {
        let Some(payload) = Payload::parse(bytes) else { return };
        let Some(message) = payload.message() else { return };
        let (key, hash, block, view) = (payload.key, payload.hash(), message.block, message.view);
        let near = self.height.saturating_sub(BEHIND)..=self.height.saturating_add(AHEAD);
        if !near.contains(&block) || !self.keys.contains(&key) || self.has_heard(&hash) {
            return;
        }
        // A primary answers a proposal only if another node has made it with the same key.
        let answers_itself = matches!(message.body, Body::Response(_))
            && turn(block, message.validator, self.keys.len())
                == usize::from(view) % self.keys.len();
        let may_accuse = answers_itself || matches!(message.body, Body::Proposal(_));
        if may_accuse && !payload.is_signed(self.magic) {
            return;
        }
        if self.heard.len() >= HEARD_MAX {
            self.heard.pop_front();
        }
        self.heard.push_back(hash);
        let round = self.rounds.entry(block).or_default();
        round.note_proposal(&message, hash);
        let sender = round.senders.entry(key).or_insert_with(|| Sender {
            heard_at: now,
            view,
            has_voted: false,
            commit: None,
            proposals: BTreeMap::new(),
            commits: BTreeMap::new(),
        });
        (sender.heard_at, sender.view) = (now, sender.view.max(view));
        sender.has_voted |= !matches!(message.body, Body::Recovery { .. } | Body::Other);
        let mut proposes_twice = answers_itself;
        match message.body {
            Body::Proposal(proposal) => {
                proposes_twice =
                    sender.proposals.entry(view).or_insert((hash, proposal.id)).0 != hash;
            }
            Body::Commit(_) => {
                sender.commit.get_or_insert(Commit { view, recovery: None });
                let first = sender.commits.entry(view).or_insert_with(|| bytes.to_vec());
                let is_new = !self.double_commits.contains_key(&(key, block));
                if is_new && let Some(evidence) = evidence::of_pair(first, bytes, self.magic) {
                    let pair = DoubleCommit { view, evidence, is_proof: None };
                    record(&mut self.double_commits, (key, block), (now, pair));
                }
            }
            Body::Recovery { proposal, has_own_commit: true } => {
                let recovery = Some(Arc::new(Recovery { payload: bytes.to_vec(), proposal }));
                sender.commit = Some(Commit { view, recovery });
            }
            Body::Recovery { .. } | Body::Response(_) | Body::Other => {}
        }
        if proposes_twice {
            record(&mut self.double_proposals, (key, block), (now, ()));
        }
    }

    /// Records that the own validator's log shows another node's proposal with its key.
    pub(super) fn note_second_signer(&mut self, block: u64, validator: usize, now: Instant) {
        let is_recent = block.saturating_add(2 * self.keys.len() as u64 + AHEAD) >= self.height;
        if let Some(key) = self.keys.get(validator).filter(|_| is_recent) {
            record(&mut self.double_proposals, (*key, block), (now, ()));
        }
    }

    pub(super) fn forget_old_conflicts(&mut self, now: Instant) {
        self.double_proposals.retain(|_, (found, ())| now.saturating_duration_since(*found) < KEPT);
        self.double_commits.retain(|_, (found, _)| now.saturating_duration_since(*found) < KEPT);
    }
}

/// Adds a conflict. Beyond the limit it replaces the key's newest, so that the first stays reported.
fn record<T>(all: &mut Conflicts<T>, (key, block): (Key, u64), found: (Instant, T)) {
    if all.contains_key(&(key, block)) {
        return;
    }
    let surplus = all.keys().filter(|(of, _)| *of == key).nth(CONFLICTS_MAX - 1).copied();
    if let Some(surplus) = surplus {
        all.remove(&surplus);
    }
    all.insert((key, block), found);
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    const MAGIC: u32 = 791_100;

    /// Returns a payload or a key that was recorded from neo-go.
    pub(in super::super) fn recorded(name: &str) -> Vec<u8> {
        let mut lines = include_str!("../../../tests/node/named/neo_payloads.txt").lines();
        let hex = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
        HEXLOWER.decode(hex.as_bytes()).unwrap()
    }

    fn n2() -> Key {
        recorded("n2-key").try_into().unwrap()
    }

    fn time_of(name: &str) -> u64 {
        let bytes = recorded(name);
        let Body::Proposal(proposal) = Payload::parse(&bytes).unwrap().message().unwrap().body
        else {
            panic!("{name} is no proposal")
        };
        proposal.id.time_ms
    }

    /// Listens from the height `since`, and hears these payloads of n2 at height 12.
    fn heard(since: u64, names: &[&str]) -> Traffic {
        let (mut traffic, now) = (Traffic::default(), Instant::now());
        for block in traffic.follow(MAGIC, vec![[0; 33], n2(), [2; 33], [3; 33]], 12) {
            // n2 has missed its turns.
            traffic.note_header(block, 0, 0, now);
            if block == since {
                traffic.note_connection(true);
            }
        }
        names.iter().for_each(|name| traffic.hear(&recorded(name), now));
        traffic
    }

    fn finish(mut traffic: Traffic) -> Traffic {
        traffic.note_header(13, 1, time_of("n2-request"), Instant::now());
        traffic
    }

    #[test]
    fn two_commits_are_proof_only_if_the_whole_round_had_one_proposal() {
        let verdict = |traffic: &Traffic| traffic.double_commits[&(n2(), 13)].1.is_proof;
        for (since, proposals, is_proof) in [
            (5, &["n2-request"][..], true),
            (5, &[], true),
            (5, &["n2-request", "n2-other-request"], false),
            // The block is the other proposal.
            (5, &["n2-other-request"], false),
            (12, &["n2-request"], false),
        ] {
            let traffic = heard(since, &[proposals, &["n2-commit", "n2-other-commit"]].concat());
            assert_eq!(verdict(&traffic), None, "the round has not ended");
            assert_eq!(verdict(&finish(traffic)), Some(is_proof), "{since}, {proposals:?}");
        }
    }

    #[test]
    fn the_evidence_does_not_depend_on_the_order_of_hearing() {
        let evidence = |names| heard(5, names).double_commits[&(n2(), 13)].1.evidence.clone();
        let (one, other) = (["n2-commit", "n2-other-commit"], ["n2-other-commit", "n2-commit"]);
        assert_eq!(evidence(one.as_slice()), evidence(other.as_slice()));
    }

    #[test]
    fn a_second_proposal_shows_in_the_traffic_or_in_the_block() {
        for (names, is_double) in [
            (&["n2-request", "n2-request", "n2-commit", "n2-commit", "n2-response"][..], false),
            (&["n2-request", "n2-other-request"], true),
            (&["n2-other-request"], true),
        ] {
            let traffic = finish(heard(5, names));
            assert_eq!(traffic.double_proposals.contains_key(&(n2(), 13)), is_double, "{names:?}");
            assert!(traffic.double_commits.is_empty());
        }
    }

    #[test]
    fn a_vote_counts_once_its_block_is_there() {
        let mut traffic = heard(5, &["n2-commit"]);
        assert_eq!(traffic.voted(&n2()), 0);
        traffic.note_header(13, 0, 0, Instant::now());
        assert_eq!([n2(), [0; 33], [2; 33]].map(|key| traffic.voted(&key)), [13, 13, 0]);
    }

    #[test]
    fn far_rounds_and_other_chains_leave_no_trace() {
        for (magic, height) in [(MAGIC, 2), (MAGIC, 40), (MAGIC + 1, 12)] {
            let (mut traffic, now) = (Traffic::default(), Instant::now());
            for block in traffic.follow(magic, vec![n2()], height) {
                traffic.note_header(block, 0, 0, now);
            }
            traffic.hear(&recorded("n2-request"), now);
            assert!(traffic.rounds.is_empty() && traffic.heard.is_empty(), "{magic}, {height}");
        }
    }

    #[test]
    fn conflicts_are_bounded_and_expire() {
        let (mut traffic, now) = (heard(5, &[]), Instant::now());
        (13..100).for_each(|block| traffic.note_second_signer(block, 1, now));
        let blocks: Vec<u64> = traffic.double_proposals.keys().map(|it| it.1).collect();
        assert_eq!(blocks, [13, 14, 15, 16, 17, 18, 19, 99]);
        traffic.forget_old_conflicts(now + KEPT);
        assert!(traffic.double_proposals.is_empty());
    }
}
