//! The state of one member: its blocks, its view, and what its peers have signed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use quorate_attest::id::Digest;
use quorate_platform::file;
use serde::{Deserialize, Serialize};

/// Ticks without a message after which a peer counts as silent.
const SILENT_TICKS: u64 = 5;
/// Ticks in which a live primary could have appended a block, after which the chain is stalled.
/// Ticks are counted instead of time, so that an overloaded host does not look like a stall.
const STALL_TICKS: u64 = 15;
/// The most blocks in one message.
const BATCH: usize = 16;
/// The largest file of blocks: about a month of them.
const FILE_BYTES_MAX: u64 = 2 << 30;

type PublicKey = [u8; 32];

/// One entry of the replicated log. The first has height 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Block {
    pub(crate) height: usize,
    pub(crate) producer: String,
    pub(crate) hash: String,
}

/// A member's signature on the block at one height.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) height: usize,
    hash: String,
    signature: String,
}

impl Vote {
    fn sign(key: &SigningKey, height: usize, hash: &str) -> Self {
        let signature = key.sign(format!("{height} {hash}").as_bytes()).to_string();
        Self { height, hash: hash.to_owned(), signature }
    }

    pub(super) fn is_signed_by(&self, key: &PublicKey) -> bool {
        let text = format!("{} {}", self.height, self.hash);
        let parsed =
            VerifyingKey::from_bytes(key).ok().zip(self.signature.parse::<Signature>().ok());
        parsed
            .is_some_and(|(key, signature)| key.verify_strict(text.as_bytes(), &signature).is_ok())
    }

    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        self.height == other.height && self.hash != other.hash
    }
}

/// The datagram that a member sends to each peer at every tick.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Message {
    from: String,
    key: PublicKey,
    view: usize,
    vote: Vote,
    /// Blocks that the receiver lacks.
    blocks: Vec<Block>,
}

/// The durable state besides the blocks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    secret: [u8; 32],
    pub(crate) view: usize,
    /// Banned targets, as `member:NAME`.
    pub(crate) banned: BTreeSet<String>,
    /// Whether `--single` has dropped all peers.
    single: bool,
}

/// The answer to `GET /health`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Status {
    member: String,
    pid: u32,
    pub(crate) starts: usize,
    pub(crate) height: usize,
    pub(crate) view: usize,
    pub(crate) primary: String,
    pub(crate) has_quorum: bool,
    pub(crate) stalled: bool,
    /// `up`, `silent` or `banned`, by peer.
    pub(crate) peers: BTreeMap<String, String>,
    pub(crate) banned: BTreeSet<String>,
    pub(super) keys: BTreeMap<String, PublicKey>,
    /// Two conflicting votes, by the peer that signed them.
    pub(crate) evidence: BTreeMap<String, [Vote; 2]>,
}

#[derive(Debug)]
pub(super) struct Replica {
    name: String,
    data: PathBuf,
    /// All members in the order in which they become primary.
    members: Vec<String>,
    key: SigningKey,
    settings: Settings,
    starts: usize,
    blocks: Vec<Block>,
    /// Each peer's newest message, with the tick at which it arrived.
    heard: BTreeMap<String, (u64, Message)>,
    evidence: BTreeMap<String, [Vote; 2]>,
    tick: u64,
    idle_ticks: u64,
    /// Injected fault: as primary, append no blocks.
    pub(super) is_stuck: bool,
    /// Injected fault: sign a second block at every height.
    pub(super) double_signs: bool,
}

pub(crate) fn read_blocks(data: &Path) -> io::Result<Vec<Block>> {
    let bytes = file::read_optional(data.join("blocks"), FILE_BYTES_MAX)?.unwrap_or_default();
    // A running member may be writing the last line.
    Ok(serde_json::Deserializer::from_slice(&bytes).into_iter().map_while(Result::ok).collect())
}

pub(crate) fn read_settings(data: &Path) -> io::Result<Settings> {
    Ok(serde_json::from_slice(&file::read(data.join("settings"), file::TEXT_BYTES_MAX)?)?)
}

/// Reads how a member was started each time: `normal` or `single`.
pub(crate) fn read_starts(data: &Path) -> io::Result<Vec<String>> {
    let text = file::read_text(data.join("starts"), file::TEXT_BYTES_MAX)?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn append_line(path: &Path, line: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    file.write_all(format!("{line}\n").as_bytes())
}

impl Replica {
    /// Opens the data directory and records this start.
    pub(super) fn open(
        name: &str,
        data: &Path,
        mut members: Vec<String>,
        single: bool,
    ) -> io::Result<Self> {
        fs::create_dir_all(data)?;
        append_line(&data.join("starts"), if single { "single" } else { "normal" })?;
        let mut settings = Settings::default();
        if data.join("settings").exists() {
            settings = read_settings(data)?;
        } else {
            quorate_ops::files::random(&mut settings.secret)
                .map_err(|failure| io::Error::other(failure.message.clone()))?;
        }
        settings.single |= single;
        members.retain(|_| !settings.single);
        members.push(name.to_owned());
        members.sort();
        let mut replica = Self {
            name: name.to_owned(),
            data: data.to_owned(),
            members,
            key: SigningKey::from_bytes(&settings.secret),
            settings,
            starts: read_starts(data)?.len(),
            blocks: read_blocks(data)?,
            heard: BTreeMap::new(),
            evidence: BTreeMap::new(),
            tick: 0,
            idle_ticks: 0,
            is_stuck: false,
            double_signs: false,
        };
        replica.update(|_| {})?;
        Ok(replica)
    }

    /// Changes the settings and writes them atomically.
    pub(super) fn update(&mut self, change: impl FnOnce(&mut Settings)) -> io::Result<()> {
        change(&mut self.settings);
        let bytes = serde_json::to_vec(&self.settings)?;
        file::replace(&self.data.join("settings"), &bytes, file::Replace::CACHE)
    }

    /// Moves to `view` if that is newer. Peers follow when they hear of it.
    pub(super) fn enter_view(&mut self, view: usize) -> io::Result<()> {
        if view <= self.settings.view {
            return Ok(());
        }
        self.idle_ticks = 0;
        self.update(|settings| settings.view = view)
    }

    fn primary(&self) -> &str {
        &self.members[self.settings.view % self.members.len()]
    }

    fn tip(&self) -> &str {
        self.blocks.last().map_or("genesis", |block| block.hash.as_str())
    }

    fn is_banned(&self, peer: &str) -> bool {
        self.settings.banned.contains(&format!("member:{peer}"))
    }

    fn peers(&self) -> impl Iterator<Item = &String> {
        self.members.iter().filter(|member| **member != self.name)
    }

    /// Returns the newest message of a peer that is neither silent nor banned.
    fn live(&self, peer: &str) -> Option<&Message> {
        let (tick, message) = self.heard.get(peer)?;
        (self.tick - tick <= SILENT_TICKS && !self.is_banned(peer)).then_some(message)
    }

    /// Returns whether this member and the live peers that match are a majority.
    fn majority(&self, matches: impl Fn(&Message) -> bool) -> bool {
        let count = self.peers().filter(|peer| self.live(peer).is_some_and(&matches)).count();
        2 * (count + 1) > self.members.len()
    }

    fn next_block(&self, producer: &str) -> Block {
        let hash = Digest::of(format!("{} {producer}", self.tip()).as_bytes()).to_string();
        Block { height: self.blocks.len() + 1, producer: producer.to_owned(), hash }
    }

    fn append(&mut self, block: Block) -> io::Result<()> {
        append_line(&self.data.join("blocks"), &serde_json::to_string(&block)?)?;
        self.blocks.push(block);
        self.idle_ticks = 0;
        Ok(())
    }

    /// Appends a block if it is this member's turn, and returns the messages to send, by peer.
    pub(super) fn tick(&mut self) -> io::Result<Vec<(String, Message)>> {
        self.tick += 1;
        let view = self.settings.view;
        if self.majority(|peer| peer.view == view && peer.vote.hash == self.tip()) {
            let is_primary = self.primary() == self.name;
            if is_primary && !self.is_stuck {
                self.append(self.next_block(&self.name))?;
            } else if is_primary || self.live(self.primary()).is_some() {
                self.idle_ticks += 1;
            }
        }
        let mut votes = vec![Vote::sign(&self.key, self.blocks.len(), self.tip())];
        if self.double_signs {
            votes.push(Vote::sign(&self.key, self.blocks.len(), "another block"));
        }
        let key = self.key.verifying_key().to_bytes();
        let mut messages = Vec::new();
        for peer in self.peers().filter(|peer| !self.is_banned(peer)) {
            let known = self.live(peer).map_or(self.blocks.len(), |heard| heard.vote.height);
            for vote in votes.iter().cloned() {
                let blocks = self.blocks.iter().skip(known).take(BATCH).cloned().collect();
                let message = Message { from: self.name.clone(), key, view, vote, blocks };
                messages.push((peer.clone(), message));
            }
        }
        Ok(messages)
    }

    /// Takes a peer's message. The first key that a peer presents is trusted.
    pub(super) fn receive(&mut self, mut message: Message) -> io::Result<()> {
        let from = message.from.clone();
        let last = self.heard.get(&from).map(|(_, last)| last);
        let is_authentic = last.is_none_or(|last| last.key == message.key)
            && message.vote.is_signed_by(&message.key);
        if !is_authentic || self.is_banned(&from) || !self.members.contains(&from) {
            return Ok(());
        }
        if let Some(last) = last.filter(|last| last.vote.conflicts_with(&message.vote)) {
            let votes = [last.vote.clone(), message.vote.clone()];
            self.evidence.entry(from.clone()).or_insert(votes);
        }
        self.enter_view(message.view)?;
        for block in std::mem::take(&mut message.blocks) {
            if block == self.next_block(&block.producer) {
                self.append(block)?;
            }
        }
        self.heard.insert(from, (self.tick, message));
        Ok(())
    }

    pub(super) fn status(&self) -> Status {
        let state = |peer: &String| {
            let live = if self.live(peer).is_some() { "up" } else { "silent" };
            (peer.clone(), if self.is_banned(peer) { "banned" } else { live }.to_owned())
        };
        let keys = self.heard.iter().map(|(peer, (_, message))| (peer.clone(), message.key));
        let own_key = (self.name.clone(), self.key.verifying_key().to_bytes());
        Status {
            member: self.name.clone(),
            pid: std::process::id(),
            starts: self.starts,
            height: self.blocks.len(),
            view: self.settings.view,
            primary: self.primary().to_owned(),
            has_quorum: self.majority(|_| true),
            stalled: self.idle_ticks >= STALL_TICKS,
            peers: self.peers().map(state).collect(),
            banned: self.settings.banned.clone(),
            keys: keys.chain([own_key]).collect(),
            evidence: self.evidence.clone(),
        }
    }
}
