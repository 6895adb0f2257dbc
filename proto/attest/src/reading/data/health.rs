//! The lines of a member's health in a note, and their limits.

use std::cmp::Reverse;

use crate::id::Word;
use crate::preflight::printable;
use crate::reading::health::{Health, Peer, StateDigest, Trouble};
use crate::text::{Repeat, TextError, TextReader, TextWriter, or_word, unless};

const NONE: &str = "-";
const ARBITER: &str = "arbiter";

impl Trouble {
    /// The most bytes of the detail, and of the cure.
    pub const CLAUSE_BYTES_MAX: usize = 300;
    /// The most bytes of the line `command`.
    const COMMAND_BYTES_MAX: usize = 900;

    fn bounded(mut self) -> Self {
        if self.command.is_some() {
            self.signed_command = self.cure_on_host().map(String::from);
            self.command = None;
        }
        self.signed_command.take_if(|it| it.len() > Self::COMMAND_BYTES_MAX);
        self.detail = printable(&self.detail, Self::CLAUSE_BYTES_MAX);
        self.cure = printable(&self.cure, Self::CLAUSE_BYTES_MAX);
        self
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Option<Self>, TextError> {
        let Some((cause, is_fatal)) = reader.optional_with("cause", pair)? else { return Ok(None) };
        Ok(Some(Self {
            cause,
            is_fatal,
            detail: reader.value("detail")?,
            cure: reader.value("cure")?,
            command: None,
            signed_command: reader.optional_with("command", |line| Some(line.to_owned()))?,
        }))
    }
}

impl Peer {
    fn line(&self) -> String {
        let Self { name, address, votes, is_arbiter, member } = self;
        let (address, member) = (or_word(address.as_ref(), NONE), or_word(member.as_ref(), NONE));
        format!("{name} {address} {votes} {} {member}", if *is_arbiter { ARBITER } else { "data" })
    }

    fn parse(line: &str) -> Option<Self> {
        let [name, address, votes, kind, member] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        Some(Self {
            name: name.parse::<Word>().ok()?.to_string(),
            address: unless(NONE, address)?,
            votes: votes.parse().ok()?,
            is_arbiter: kind == ARBITER,
            member: unless(NONE, member)?,
        })
    }
}

impl StateDigest {
    fn line(&self) -> String {
        format!("{} {}", self.position, self.digest)
    }
}

fn pair<A: std::str::FromStr, B: std::str::FromStr>(line: &str) -> Option<(A, B)> {
    let (first, second) = line.split_once(' ')?;
    first.parse().ok().zip(second.parse().ok())
}

impl Health {
    /// The most entries of a member list.
    pub const PEERS_MAX: usize = 64;
    /// The most bytes of all those entries.
    pub const PEERS_BYTES_MAX: usize = 12 * 1024;
    /// The most digests. Of more, those at the highest positions are kept.
    pub const STATES_MAX: usize = 8;

    /// Returns it in the form that its text reads back as. Only that form can be signed.
    ///
    /// A part of a member list would give a wrong quorum, so the whole list is left out if it is too long,
    /// or if its names are not distinct words.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        let is_word = |text: &str| text.parse::<Word>().is_ok();
        let peers = &mut self.peers;
        for peer in peers.iter_mut() {
            peer.address.take_if(|address| *address == NONE || !is_word(address));
        }
        peers.sort_by_cached_key(Peer::line);
        peers.dedup();
        let fits = peers.len() <= Self::PEERS_MAX
            && peers.iter().map(|peer| peer.line().len()).sum::<usize>() <= Self::PEERS_BYTES_MAX
            && peers.iter().all(|peer| is_word(&peer.name))
            && peers.is_sorted_by(|first, next| first.name < next.name);
        if !fits {
            peers.clear();
        }
        let states = &mut self.states;
        states.sort_by_key(|state| Reverse(state.position));
        states.dedup_by_key(|state| state.position);
        states.truncate(Self::STATES_MAX);
        states.sort_by_cached_key(StateDigest::line);
        Self { trouble: self.trouble.map(Trouble::bounded), ..self }
    }

    pub(super) fn write(&self, writer: &mut TextWriter) {
        writer.line("condition", format!("{} {}", self.condition, self.since));
        if let Some(Trouble { cause, detail, cure, signed_command, is_fatal, .. }) = &self.trouble {
            writer
                .line("cause", format!("{cause} {is_fatal}"))
                .line("detail", detail)
                .line("cure", cure)
                .lines("command", signed_command);
        }
        writer.lines("peer", self.peers.iter().map(Peer::line));
        writer.lines("state", self.states.iter().map(StateDigest::line));
    }

    pub(super) fn read(reader: &mut TextReader<'_>) -> Result<Option<Self>, TextError> {
        let Some((condition, since)) = reader.optional_with("condition", pair)? else {
            return Ok(None);
        };
        let trouble = Trouble::read(reader)?;
        let peers = reader.values_with("peer", Repeat::up_to(Self::PEERS_MAX), Peer::parse)?;
        let state = |line: &str| pair(line).map(|(at, digest)| StateDigest::new(at, digest));
        let states = reader.values_with("state", Repeat::up_to(Self::STATES_MAX), state)?;
        Ok(Some(Self { condition, since, trouble, peers, states }.bounded()))
    }
}
