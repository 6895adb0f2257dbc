//! Holds: the agent keeps its member stopped at the request of an operator on its host, or for a
//! first or cold start.
//!
//! ```text
//! none ── asked, journalled ──► holding ── no process, by measure ──► `fact stopped <member> <digest>`
//!   ▲                            ▲    │ asked: the fact is withdrawn first
//!   │                            │    ▼
//!   └── nobody can rest on it ── releasing
//! ```
//!
//! Once the member is tombstoned the hold is *buried*: the tombstone keeps the member down, and its
//! readmission ends the hold, even within the same declaration. A start that brings the member back ends
//! only the hold that was made for it.
//!
//! A declaration of death may rely on the signed stop (*dead-stays-dead*, *one-survivor*). So the
//! gate refuses every start from the first write until enough coordinators have replicated the
//! withdrawal that nothing relying on the stop can be certified, and a newer head shows no
//! tombstone. A crash in between leaves the member held.

use std::fmt::Write as _;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, Digest, MemberId, Nonce, Sentence};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, FencingToken};
use quorate_attest::wording::{self, START_HOLD};

/// First line of a hold's text.
const FIRST_LINE: &str = "quorate-hold/v1\n";

/// The stage of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Stage {
    /// The member is kept stopped, and the fact is signed.
    Holding,
    /// The fact was withdrawn at this time; the member is still kept stopped.
    Releasing(LogTime),
    /// The member is declared dead or fenced: the hold ends with the tombstone.
    Buried,
}

/// An operator's request to keep a member stopped.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Hold {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The member's newest readmission when the hold began. A higher token ends the hold.
    pub readmission: Option<FencingToken>,
    /// The time of the request, by this host's clock.
    pub since: LogTime,
    pub reason: Sentence,
    /// Makes its digest differ from that of every earlier hold.
    pub nonce: Nonce,
    pub stage: Stage,
}

impl Hold {
    /// Returns the text that is digested.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{FIRST_LINE}{}", self.lines())
    }

    /// Returns that text without its first line, as `gate.held` stores it.
    pub(super) fn lines(&self) -> String {
        let mut text = format!("cluster {}\nmember {}\n", self.cluster, self.member);
        let readmission =
            self.readmission.map_or_else(|| "-".to_owned(), |token| token.to_string());
        let _ = writeln!(text, "readmission {readmission}");
        let (since, reason, nonce) = (self.since.get(), &self.reason, self.nonce);
        let _ = write!(text, "since {since}\nreason {reason}\nnonce {nonce}\n");
        text
    }

    /// Returns the digest of the signed fact, and of the `stop:` of a declaration.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.cited_by_start().unwrap_or_else(|| Digest::of(self.text().as_bytes()))
    }

    /// Returns a hold for a first or cold start, whose text has cited the `digest` in advance.
    pub(crate) fn for_start(
        (cluster, member): (&ClusterId, &MemberId),
        history: &History,
        digest: Digest,
        since: LogTime,
    ) -> Option<Self> {
        Some(Self {
            cluster: cluster.clone(),
            member: member.clone(),
            readmission: readmission(history, cluster, member),
            since,
            reason: format!("{START_HOLD}{digest}").parse().ok()?,
            nonce: Nonce::from_bytes([0; 16]),
            stage: Stage::Holding,
        })
    }

    /// Returns the hold of the halt that `decision` has ordered.
    pub(crate) fn for_halt(
        (cluster, member): (&ClusterId, &MemberId),
        decision: DecisionNumber,
        since: LogTime,
    ) -> Option<Self> {
        Some(Self {
            cluster: cluster.clone(),
            member: member.clone(),
            readmission: None,
            since,
            reason: format!("by decision {decision}").parse().ok()?,
            nonce: Nonce::from_bytes([0; 16]),
            stage: Stage::Holding,
        })
    }

    /// Returns whether the agent made it for a first or cold start, and so ends it by itself.
    #[must_use]
    pub fn is_for_start(&self) -> bool {
        self.cited_by_start().is_some()
    }

    /// Returns the hold that stands after an operator has asked for this one. An operator's earlier hold
    /// stays, because a declaration may cite it. One that ends by itself would take the request with it.
    #[must_use]
    pub fn unless_standing(self, present: Option<&Self>) -> Self {
        let lasts = |it: &&Self| {
            !matches!(it.stage, Stage::Releasing(_))
                && (!it.is_for_start() || mutant::is("start-absorbs-a-hold"))
        };
        present.filter(lasts).cloned().unwrap_or(self)
    }

    fn cited_by_start(&self) -> Option<Digest> {
        wording::start_of_hold(self.reason.as_str())
    }

    /// Parses [`Hold::text`]; `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_lines(text.strip_prefix(FIRST_LINE)?)
    }

    pub(super) fn parse_lines(text: &str) -> Option<Self> {
        let mut lines = text.lines();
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
        (hold.lines() == text).then_some(hold)
    }
}

/// The stop state of this agent's member: set by the stopper, signed by the monitor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Standstill {
    /// It may run.
    #[default]
    Free,
    /// It is confirmed stopped and kept so, under this hold or for its tombstone.
    Stopped(Option<Digest>),
    /// The stop was withdrawn at this time, which the coordinators must learn.
    Releasing(LogTime),
}

impl Standstill {
    /// Suppresses a stop that the agent's own probe contradicts.
    #[must_use]
    pub(crate) fn unless_seen(self, seen_alive: bool) -> Self {
        match self {
            Self::Stopped(_) if seen_alive => Self::Free,
            said @ (Self::Free | Self::Stopped(_) | Self::Releasing(_)) => said,
        }
    }
}

/// The delivery of a stop state to the coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopDelivery {
    /// The state that was sent.
    pub said: Standstill,
    /// When they had answered.
    pub heard: LogTime,
    /// How many hold it; of a withdrawal, how many have it in their replicated state.
    pub by: usize,
}

/// Returns the member's newest re-admission.
#[must_use]
pub(crate) fn readmission(
    history: &History,
    of: &ClusterId,
    member: &MemberId,
) -> Option<FencingToken> {
    Some(history.cluster(of)?.standing.readmitted.get(member)?.token)
}

/// Returns how many coordinators must hold a withdrawal so that no k others can certify a decision
/// that relies on the stop: n - k + 1, plus the f that may be Byzantine.
#[must_use]
pub(crate) fn enough(charter: &Charter) -> usize {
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
    fn a_hold_for_a_start_keeps_the_cited_digest_in_its_file() {
        let (world, own, cited) = (quorate_world::World::new(), hold(), Digest::of(b"cited"));
        let made = Hold::for_start((&own.cluster, &own.member), &world.history, cited, own.since);
        let read = Hold::parse(&made.unwrap().text()).unwrap();
        assert_eq!((read.digest(), read.is_for_start(), own.is_for_start()), (cited, true, false));
    }

    #[test]
    fn a_hold_round_trips_and_malformed_text_is_refused() {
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
