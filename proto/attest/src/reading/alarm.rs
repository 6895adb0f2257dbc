//! Alarms: what an agent tells people although no decision follows from it. They authorise nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::id::{MemberId, Word};
use crate::log_time::LogTime;
use crate::preflight::printable;
use crate::text::{or_word, unless, words};

/// Most alarms of one reading.
pub(super) const ALARMS_MAX: usize = 8;
/// Longest text of an alarm, in bytes.
const TEXT_BYTES_MAX: usize = 600;
const UNKNOWN: &str = "unknown";

words! {
    /// The condition that an alarm reports.
    #[derive(PartialOrd, Ord)]
    pub enum AlarmKind {
        /// The cluster makes no progress although some is due.
        Stalled => "stalled",
        /// One key signed two conflicting votes.
        DoubleSign => "double-sign",
        /// One key signed two proposals for one height and view. A restarted honest primary does
        /// that too.
        DoubleProposal => "double-proposal",
    }
}

/// The subject of an alarm. Agents that report the same thing must name it alike.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum AlarmSubject {
    /// The whole cluster.
    #[display("cluster")]
    Cluster,
    /// A member of the charter.
    #[display("member:{_0}")]
    Member(MemberId),
    /// A validator outside the charter, by its key or address.
    #[display("validator:{_0}")]
    Validator(Word),
}

impl AlarmSubject {
    fn parse(word: &str) -> Option<Self> {
        match word.split_once(':') {
            None if word == "cluster" => Some(Self::Cluster),
            Some(("member", member)) => member.parse().ok().map(Self::Member),
            Some(("validator", key)) => key.parse().ok().map(Self::Validator),
            Some(_) | None => None,
        }
    }
}

/// One agent's alarm. It lasts for as long as the readings of the running member repeat it.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "kind and subject are described by their types")]
#[display("{kind} {subject} {} {text}", or_word(self.since.as_ref(), UNKNOWN))]
pub struct Alarm {
    pub kind: AlarmKind,
    pub subject: AlarmSubject,
    /// The start of the condition. Without it, the agent uses the time of the first reading that has it.
    pub since: Option<LogTime>,
    /// The facts and the next step. It is signed as at most 600 bytes of printable ASCII.
    pub text: String,
}

impl Alarm {
    /// Returns an alarm whose start is left to the agent.
    pub fn new(kind: AlarmKind, subject: AlarmSubject, text: impl Into<String>) -> Self {
        Self { kind, subject, since: None, text: text.into() }
    }

    /// Returns whether both have the same kind and subject.
    pub fn is_like(&self, other: &Self) -> bool {
        self.kind == other.kind && self.subject == other.subject
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        Some(Self {
            kind: words.next()?.parse().ok()?,
            subject: AlarmSubject::parse(words.next()?)?,
            since: unless(UNKNOWN, words.next()?)?,
            text: printable(words.next()?, TEXT_BYTES_MAX),
        })
    }
}

/// Brings `alarms` into the form that their lines read back as. Of too many, those about foreign
/// validators go first, and the last one that stays gives their number.
pub(super) fn bound(alarms: &mut Vec<Alarm>) {
    alarms.sort_by_key(|it| {
        (matches!(it.subject, AlarmSubject::Validator(_)), it.kind, it.subject.clone())
    });
    alarms.dedup_by(|later, first| later.is_like(first));
    let omitted = alarms.len().saturating_sub(ALARMS_MAX);
    alarms.truncate(ALARMS_MAX);
    if let Some(last) = alarms.last_mut().filter(|_| omitted > 0) {
        last.text = format!("(further alarms omitted: {omitted}) {}", last.text);
    }
    for alarm in alarms.iter_mut() {
        alarm.text = printable(&alarm.text, TEXT_BYTES_MAX);
    }
    alarms.sort_by_key(ToString::to_string);
}

/// The alarms of one kind and subject, merged over the agents that report them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "kind and subject are described by their types")]
pub struct ClusterAlarm {
    pub kind: AlarmKind,
    pub subject: AlarmSubject,
    /// The earliest start that an agent gives.
    pub since: LogTime,
    /// Each agent's text, under the name of its member. Never empty.
    pub reports: BTreeMap<MemberId, String>,
}

impl ClusterAlarm {
    /// Merges alarms, each with its member and the time of its reading.
    pub(super) fn merge<'a>(
        alarms: impl Iterator<Item = (&'a MemberId, LogTime, &'a Alarm)>,
    ) -> Vec<Self> {
        let mut merged = BTreeMap::new();
        for (member, observed, Alarm { kind, subject, since, text }) in alarms {
            let since = since.map_or(observed, |since| since.min(observed));
            let one = merged.entry((*kind, subject)).or_insert_with(|| Self {
                kind: *kind,
                subject: subject.clone(),
                since,
                reports: BTreeMap::new(),
            });
            one.since = one.since.min(since);
            one.reports.entry(member.clone()).or_insert_with(|| text.clone());
        }
        merged.into_values().collect()
    }

    /// Returns the text that most agents give. Among equals, that of the subject's own agent comes last.
    pub fn text(&self) -> &str {
        let best = self.reports.iter().min_by_key(|&(member, text)| {
            let agreeing = self.reports.values().filter(|other| *other == text).count();
            let is_own = matches!(&self.subject, AlarmSubject::Member(own) if own == member);
            (Reverse(agreeing), is_own)
        });
        best.map_or("", |(_, text)| text.as_str())
    }
}
