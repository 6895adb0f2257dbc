//! The signed statement of a reading.

use super::alarm::{self, ALARMS_MAX, Alarm};
use super::{FORKS_MAX, Gap, Reading};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, MemberId, Origin};
use crate::log_time::{LogTime, Span};
use crate::position::Position;
use crate::preflight::{PROSE_BYTES_MAX, printable};
use crate::reading::ReadingProblem;
use crate::signed::Signed;
use crate::text::{Repeat, Statement, TextError, TextReader, TextWriter, or_word, unless, words};

/// The age up to which a reading describes the present. Agents renew theirs within 7 s.
pub const FRESH: Span = Span::from_secs(15);

const UNKNOWN: &str = "unknown";

words! {
    /// The origin of a reading's role, history and position.
    pub enum Source {
        /// The running member.
        Running => "running",
        /// The disk of a member that is still stopped.
        Disk => "disk",
        /// The agent's memory of an earlier reading. The member may have moved on since.
        Memory => "memory",
    }
}

/// `quorate-reading/v1`: an agent's reading of its own member. Never a leaf, and never replicated.
///
/// It names no epoch, because the last reading of a lost member must outlive amendments.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct ReadingNote {
    pub origin: Origin,
    pub cluster: ClusterId,
    pub agent: KeyName,
    /// The time of the agent's last attempt to read, by its clock.
    pub observed: LogTime,
    /// The last time at which the position was known to be current.
    pub measured: LogTime,
    pub source: Source,
    /// The number of the cluster's newest decision when the member last participated; 0 before the first.
    pub decided: u64,
    /// The number of the newest declaration that it survived or readmission that it completed; 0 without one.
    pub joined: u64,
    /// An earlier, higher position and its time, if no decision explains the fall.
    pub highest: Option<(u64, LogTime)>,
    pub reading: Reading,
}

impl ReadingNote {
    /// Returns the note of `reading`, taken from the running member at `time`.
    pub fn new(
        (origin, cluster, agent): (Origin, ClusterId, KeyName),
        time: LogTime,
        reading: Reading,
    ) -> Self {
        let (observed, measured, source) = (time, time, Source::Running);
        Self {
            origin,
            cluster,
            agent,
            observed,
            measured,
            source,
            decided: 0,
            joined: 0,
            highest: None,
            reading,
        }
    }

    /// Combines an agent's newest reading and position. A restarted agent remembers a position from a few seconds
    /// before its last one, and a released agent signs only positions.
    pub fn merged(note: Option<Self>, last: &Position) -> Self {
        match note {
            Some(note) if note.measured >= last.observed => note,
            Some(mut note) if note.source == Source::Memory && note.observed >= last.observed => {
                (note.measured, note.reading.position) = (last.observed, Some(last.position));
                note
            }
            Some(_) | None => last.into(),
        }
    }

    /// Returns whether it stands for a position, and not for a signed reading.
    pub const fn is_position(&self) -> bool {
        self.decided == u64::MAX
    }

    /// Returns whether its role, history and position describe the member at `now`.
    pub fn is_current(&self, now: LogTime) -> bool {
        self.source != Source::Memory && self.is_fresh(now)
    }

    /// Returns whether the member is stopped, on a disk that has been read or has yet to be.
    pub fn is_stopped(&self) -> bool {
        self.source == Source::Disk || self.reading.known_problem() == Some(ReadingProblem::Pending)
    }

    /// Returns whether its agent still renewed it shortly before `now`.
    pub fn is_fresh(&self, now: LogTime) -> bool {
        now.since(self.observed) <= FRESH
    }

    /// Returns it in the form that its text reads back as: forks, problem and alarms within their limits.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        (self.reading.flushed, self.reading.log_start) = (None, None);
        self.reading.holds_data = false;
        (self.reading.trouble, self.reading.peers) = (None, Vec::new());
        let Reading { forks, problem, alarms, .. } = &mut self.reading;
        alarm::bound(alarms);
        forks.drain(..forks.len().saturating_sub(FORKS_MAX));
        forks.sort_by_key(ToString::to_string);
        forks.dedup();
        *problem = problem.as_deref().map(|text| printable(text, PROSE_BYTES_MAX));
        self
    }
}

/// The position of an agent that signs no readings.
impl From<&Position> for ReadingNote {
    fn from(old: &Position) -> Self {
        let names = (old.origin.clone(), old.cluster.clone(), old.agent.clone());
        // It may follow any decision, so none marks it as outdated.
        Self {
            decided: u64::MAX,
            ..Self::new(names, old.observed, Reading::at(Some(old.position)))
        }
    }
}

fn answer(value: Option<bool>) -> &'static str {
    value.map_or(UNKNOWN, |is| if is { "yes" } else { "no" })
}

fn read_answer(word: &str) -> Option<Option<bool>> {
    [None, Some(true), Some(false)].into_iter().find(|value| answer(*value) == word)
}

impl Statement for ReadingNote {
    const FIRST_LINE: &'static str = "quorate-reading/v1";
    const BYTES_MAX: usize = 16 * 1024;

    fn write(&self, writer: &mut TextWriter) {
        let reading = &self.reading;
        writer
            .line("origin", &self.origin)
            .line("cluster", &self.cluster)
            .line("agent", &self.agent)
            .line("observed", self.observed)
            .line("measured", self.measured)
            .line("source", self.source)
            .line("decided", self.decided)
            .line("joined", self.joined)
            .lines("highest", self.highest.map(|(position, time)| format!("{position} {time}")))
            .line("participating", answer(reading.participating))
            .line("serving", answer(reading.serving))
            .line("role", or_word(reading.role.as_ref(), UNKNOWN))
            .lines("history", &reading.history)
            .lines("fork", &reading.forks)
            .line("position", or_word(reading.position.as_ref(), UNKNOWN))
            .lines("copies", reading.copies)
            .lines("gap", &reading.gap)
            .lines("problem", &reading.problem)
            .lines("alarm", &reading.alarms);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            cluster: reader.value("cluster")?,
            agent: reader.value("agent")?,
            observed: reader.value("observed")?,
            measured: reader.value("measured")?,
            source: reader.value("source")?,
            decided: reader.value("decided")?,
            joined: reader.value("joined")?,
            highest: reader.optional_with("highest", |line| {
                let (position, time) = line.split_once(' ')?;
                position.parse().ok().zip(time.parse().ok())
            })?,
            reading: Reading {
                participating: reader.value_with("participating", read_answer)?,
                serving: reader.value_with("serving", read_answer)?,
                role: reader.value_with("role", |word| unless(UNKNOWN, word))?,
                history: reader.optional_with("history", |word| word.parse().ok())?,
                forks: reader.values("fork", Repeat::up_to(FORKS_MAX))?,
                position: reader.value_with("position", |word| unless(UNKNOWN, word))?,
                flushed: None,
                log_start: None,
                holds_data: false,
                trouble: None,
                peers: Vec::new(),
                copies: reader.optional_with("copies", |word| word.parse().ok())?,
                gap: reader.optional_with("gap", Gap::parse)?,
                problem: reader
                    .optional_with("problem", |text| Some(printable(text, PROSE_BYTES_MAX)))?,
                alarms: reader.values_with("alarm", Repeat::up_to(ALARMS_MAX), Alarm::parse)?,
            },
        })
    }
}

impl Signed<ReadingNote> {
    /// Verifies the signature under `charter`, and returns the member whose reading this is.
    pub fn verified_member<'c>(&self, charter: &'c Charter) -> Option<&'c MemberId> {
        let ReadingNote { origin, cluster, agent, .. } = &self.statement;
        self.signing_member(charter, (origin, cluster, agent))
    }
}
