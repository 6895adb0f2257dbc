//! A hold: this agent keeps its own member stopped, on the word of a person on its host.
//!
//! ```text
//! none ── asked, journalled ──► holding ── no process, by measure ──► `fact stopped <member> <digest>`
//!   ▲                            ▲    │ asked: the fact is withdrawn first
//!   │                            │    ▼
//!   └── nobody can rest on it ── releasing
//! ```
//! Tombstoned, it is buried: the tombstone keeps the member down, and its re-admission ends the hold. A
//! declaration that re-admits it at once ends it, too.
//!
//! A declaration of death may rest on the fact (*dead-stays-dead*, *one-survivor*). So the gate
//! refuses every start from the first write on, until so many coordinators have replicated the
//! withdrawal that nothing which rests on the fact can be certified any more, and a head newer than
//! that does not bury the member. A crash anywhere in between leaves the member held.

use std::fmt::Write as _;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, Digest, MemberId, Nonce, Sentence};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::FencingToken;

/// First line of a hold's text.
const FIRST_LINE: &str = "quorate-hold/v1";

/// How far a hold has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Stage {
    /// The member is kept stopped, and the fact is signed.
    Holding,
    /// Since then the fact is signed no more; the member is kept stopped still.
    Releasing(LogTime),
    /// The member is declared dead or fenced: the hold ends with the tombstone.
    Buried,
}

/// What a person asked for.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Hold {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member.
    pub member: MemberId,
    /// The member's newest re-admission that was known when it was asked: a later one ends the hold. No
    /// clock says which is later.
    pub readmission: Option<FencingToken>,
    /// When it was asked, by this machine's clock.
    pub since: LogTime,
    /// Why.
    pub reason: Sentence,
    /// Makes it another hold than every earlier one: none of their digests stands again.
    pub nonce: Nonce,
    /// How far it has come.
    pub stage: Stage,
}

impl Hold {
    /// What its digest is of, and what `gate.held` says.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format!("{FIRST_LINE}\ncluster {}\nmember {}\n", self.cluster, self.member);
        let readmission =
            self.readmission.map_or_else(|| "-".to_owned(), |token| token.to_string());
        let _ = writeln!(text, "readmission {readmission}");
        let (since, reason, nonce) = (self.since.get(), &self.reason, self.nonce);
        let _ = write!(text, "since {since}\nreason {reason}\nnonce {nonce}\n");
        text
    }

    /// The digest of the signed fact, and of the `stop:` of a declaration.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(self.text().as_bytes())
    }

    /// Reads [`Hold::text`]; none if it is another's or says something else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        if lines.next()? != FIRST_LINE {
            return None;
        }
        let mut line = |key: &str| lines.next()?.strip_prefix(key)?.strip_prefix(' ');
        let hold = Self {
            cluster: line("cluster")?.parse().ok()?,
            member: line("member")?.parse().ok()?,
            readmission: match line("readmission")? {
                "-" => None,
                token => Some(token.parse().ok()?),
            },
            since: LogTime::new(line("since")?.parse().ok()?).ok()?,
            reason: Sentence::parse_reason(line("reason")?).ok()?,
            nonce: line("nonce")?.parse().ok()?,
            stage: Stage::Holding,
        };
        (hold.text() == text).then_some(hold)
    }
}

/// What this agent says of its own member: made by who stops it, signed by the watchman.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Standstill {
    /// Nothing: it may run.
    #[default]
    Free,
    /// It was measured not to run, and is kept so: under this hold, or for its tombstone alone.
    Stopped(Option<Digest>),
    /// Nothing, since then; who rested on it has to hear that.
    Releasing(LogTime),
}

impl Standstill {
    /// Nothing is said of a standstill that the agent's own probe contradicts.
    #[must_use]
    pub fn unless_seen(self, seen_alive: bool) -> Self {
        match self {
            Self::Stopped(_) if seen_alive => Self::Free,
            said @ (Self::Free | Self::Stopped(_) | Self::Releasing(_)) => said,
        }
    }
}

/// What the coordinators have heard of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Told {
    /// What was said.
    pub said: Standstill,
    /// When they had answered.
    pub heard: LogTime,
    /// How many hold it; of a withdrawal, how many have it in their replicated state.
    pub by: usize,
}

/// The member's newest re-admission.
#[must_use]
pub fn readmission(history: &History, of: &ClusterId, member: &MemberId) -> Option<FencingToken> {
    Some(history.cluster(of)?.standing.readmitted.get(member)?.token)
}

/// How many coordinators must hold a withdrawal, so that no k others certify what rests on the fact:
/// n - k + 1, and as many more as may lie.
#[must_use]
pub fn enough(charter: &Charter) -> usize {
    let n = charter.coordinator.len();
    let at_most = |number: u32| usize::try_from(number).unwrap_or(n);
    n.saturating_sub(at_most(charter.threshold)) + 1 + at_most(charter.faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold() -> Hold {
        Hold {
            cluster: "demo".parse().unwrap(),
            member: "n1".parse().unwrap(),
            readmission: Some("1.7".parse().unwrap()),
            since: LogTime::new(1_790_000_000_000).unwrap(),
            reason: "the rack burns".parse().unwrap(),
            nonce: Nonce::from_bytes([7; 16]),
            stage: Stage::Holding,
        }
    }

    #[test]
    fn its_text_is_read_back_and_nothing_else_is() {
        let text = hold().text();
        assert_eq!(Hold::parse(&text), Some(hold()));
        assert_eq!(Hold::parse(&text.replace("n1", "")), None);
        let first = Hold { readmission: None, ..hold() };
        assert_eq!(Hold::parse(&first.text()), Some(first));
        assert_eq!(Hold::parse(&format!("{text}more 1\n")), None);
        assert_eq!(Hold::parse(text.trim_end()), None);
        let another = Hold { nonce: Nonce::from_bytes([8; 16]), ..hold() };
        assert_ne!(another.digest(), hold().digest());
    }
}
