//! The consensus on the next block, as `consensus_state` shows it.

use jiff::Timestamp;
use serde::Deserialize;

/// The first bytes of a validator's address, and of a block's hash, in a vote's description.
const FINGERPRINT_DIGITS: usize = 12;
const NO_BLOCK: &str = "000000000000";

#[derive(Debug, Deserialize)]
pub(super) struct RoundState {
    #[serde(rename = "height/round/step")]
    position: String,
    start_time: String,
    height_vote_set: Vec<RoundVotes>,
}

#[derive(Debug, Deserialize)]
struct RoundVotes {
    round: u32,
    prevotes: Vec<String>,
    precommits: Vec<String>,
}

/// The step of a round, by the event that ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The end of `timeout_commit`.
    Pause,
    /// A transaction, or the end of `create_empty_blocks_interval`.
    Idle,
    /// A proposal or the last votes, with a timeout.
    Timed,
    /// The prevotes of more than two thirds of the power, without a timeout.
    Prevotes,
    /// Their precommits, likewise.
    Precommits,
    /// The decided block, or its application.
    Commit,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Vote {
    /// The beginning of its validator's address.
    pub(super) fingerprint: String,
    pub(super) is_for_block: bool,
    /// Whether it is one of those that the node waits for.
    pub(super) is_awaited: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Round {
    /// The height of the block under consensus.
    pub(super) height: u64,
    pub(super) number: u32,
    pub(super) step: Step,
    /// The end of the pause, by the node's clock.
    pub(super) starts: Option<Timestamp>,
    /// The votes of all rounds at this height.
    pub(super) votes: Vec<Vote>,
}

impl Round {
    pub(super) fn new(state: RoundState) -> Result<Self, String> {
        let position = parse_position(&state.position);
        let (height, number, step) = position.ok_or("consensus_state: an unknown step")?;
        let mut votes = Vec::new();
        for RoundVotes { round, prevotes, precommits } in state.height_vote_set {
            for (texts, awaits) in [(prevotes, Step::Prevotes), (precommits, Step::Precommits)] {
                let is_awaited = round == number && step == awaits;
                votes.extend(texts.iter().filter_map(|text| parse_vote(text, is_awaited)));
            }
        }
        Ok(Self { height, number, step, starts: state.start_time.parse().ok(), votes })
    }
}

/// Returns the beginning of an address by which a [`Vote`] names it.
pub(super) fn fingerprint(address: &str) -> &str {
    address.get(..FINGERPRINT_DIGITS).unwrap_or(address)
}

fn parse_position(text: &str) -> Option<(u64, u32, Step)> {
    let mut parts = text.split('/');
    let (height, round) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let step = match parts.next()? {
        "1" => Step::Pause,
        "2" => Step::Idle,
        "3" | "5" | "7" => Step::Timed,
        "4" => Step::Prevotes,
        "6" => Step::Precommits,
        "8" => Step::Commit,
        _ => return None,
    };
    Some((height, round, step))
}

/// Parses `Vote{INDEX:ADDRESS HEIGHT/ROUND/TYPE BLOCK …}`. An absent vote is `nil-Vote`.
fn parse_vote(text: &str, is_awaited: bool) -> Option<Vote> {
    let mut words = text.strip_prefix("Vote{")?.split(' ');
    let fingerprint = words.next()?.split_once(':')?.1.to_owned();
    Some(Vote { fingerprint, is_for_block: words.nth(1)? != NO_BLOCK, is_awaited })
}
