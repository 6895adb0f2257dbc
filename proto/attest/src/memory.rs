//! Restrictions as registers, so that two branches of a log can be compared (*no-forgetting*).
//!
//! A restore continues an older state of the log, while agents have verified a later one. Each
//! restriction is a [`Subject`] with a value, and the [`Stamp`] of the leaf that last changed it. A
//! new incarnation's number is above those of the lost ones, so the higher stamp is the later change,
//! whether it imposed the restriction or lifted it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use thiserror::Error;

use crate::id::{ClusterId, MemberId};
use crate::mutant;
use crate::text::{decimal, words};

words! {
    /// The kind of a register.
    #[derive(PartialOrd, Ord)]
    pub enum Topic {
        /// The charter's line for an operator's key.
        Operator => "operator",
        /// The charter's line for a cluster.
        Cluster => "cluster",
        /// The charter's line for a member.
        Member => "member",
        /// The charter's line for an agent's key.
        Agent => "agent",
        /// A `rule` line that belongs to a member or a key, such as an address.
        Rule => "rule",
        /// A member's tombstone, `dead NUMBER`, or its readmission, `readmitted TOKEN HOST
        /// DIRECTORY`.
        Life => "life",
        /// A cluster's survivor: `MEMBER TOKEN named` or `MEMBER TOKEN runs`.
        Survivor => "survivor",
        /// A member's isolation: `closed NUMBER`.
        Gate => "gate",
        /// A promotion during a member's isolation: `replaced` or `missed`.
        Promotion => "promotion",
        /// A data directory's tombstone: `dead NUMBER`.
        Disk => "disk",
        /// A member's absence from its cluster: `[returning] [revived TOKEN] [disk DIGEST]…
        /// [readmitted TOKEN HOST DIRECTORY]`. The last two are what its tombstone replaced.
        Absence => "absence",
        /// A target's newest ban or unban: `ban EXPIRY …` or `unban EXPIRY …`.
        Ban => "ban",
    }
}

impl Topic {
    /// Returns whether amendments change it, rather than decisions.
    pub const fn is_in_charter(self) -> bool {
        matches!(self, Self::Operator | Self::Cluster | Self::Member | Self::Agent | Self::Rule)
    }
}

/// A text that is not a register.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{:?} is not a {what}", crate::redact::value(text))]
pub struct RegisterError {
    what: &'static str,
    text: String,
}

fn invalid(what: &'static str, text: &str) -> RegisterError {
    RegisterError { what, text: text.chars().take(64).collect() }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The name of a register: `TOPIC:NAME` or `TOPIC:CLUSTER/NAME`, such as `life:shop/n2`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{topic}:{name}")]
pub struct Subject {
    topic: Topic,
    name: String,
}

impl Subject {
    pub(crate) fn new(topic: Topic, name: impl Display) -> Self {
        Self { topic, name: name.to_string() }
    }

    /// Returns the register of `name`, a member, disk or target, in `cluster`.
    pub fn of(topic: Topic, cluster: &ClusterId, name: impl Display) -> Self {
        Self::new(topic, format_args!("{cluster}/{name}"))
    }

    /// Returns its kind.
    pub const fn topic(&self) -> Topic {
        self.topic
    }

    /// Returns the cluster whose decisions change it; `None` for a line of the charter.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.scope().parse().ok().filter(|_| !self.topic.is_in_charter())
    }

    /// Returns the name without the cluster.
    pub fn name(&self) -> &str {
        self.name.split_once('/').map_or(&self.name, |(_, name)| name)
    }

    /// Returns whether it is about this member.
    pub fn is_of(&self, cluster: &ClusterId, member: &MemberId) -> bool {
        matches!(self.topic, Topic::Member | Topic::Life | Topic::Gate | Topic::Promotion)
            && (self.scope(), self.name()) == (cluster.as_str(), member.as_str())
    }

    pub(crate) fn scope(&self) -> &str {
        self.name.split_once('/').map_or(&self.name, |(scope, _)| scope)
    }
}

impl FromStr for Subject {
    type Err = RegisterError;

    fn from_str(text: &str) -> Result<Self, RegisterError> {
        let parts = text.split_once(':').filter(|(_, name)| is_word(name));
        let subject = parts.and_then(|(topic, name)| Some(Self::new(topic.parse().ok()?, name)));
        let subject = subject.filter(|it| it.topic.is_in_charter() || it.cluster().is_some());
        subject.ok_or_else(|| invalid("subject such as life:CLUSTER/MEMBER", text))
    }
}

/// The place of a leaf among all branches of a log, written `INCARNATION.SIZE`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{incarnation}.{size}")]
pub struct Stamp {
    /// The incarnation; 0 before the first leaf.
    pub incarnation: u64,
    /// The size of the log with that leaf.
    pub size: u64,
}

impl Stamp {
    /// Returns the stamp of the leaf that gave the log of `incarnation` this `size`.
    pub const fn new(incarnation: u64, size: u64) -> Self {
        Self { incarnation, size }
    }
}

impl FromStr for Stamp {
    type Err = RegisterError;

    fn from_str(text: &str) -> Result<Self, RegisterError> {
        let parts = text.split_once('.');
        let stamp = parts.and_then(|(one, other)| Some(Self::new(decimal(one)?, decimal(other)?)));
        stamp.ok_or_else(|| invalid("stamp", text))
    }
}

/// The content of a register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// Its last change.
    pub stamp: Stamp,
    /// Words separated by single spaces; `None` if there is no such restriction or line.
    pub value: Option<String>,
}

impl Entry {
    /// Returns `value`, as set by the leaf at `stamp`.
    pub const fn new(stamp: Stamp, value: Option<String>) -> Self {
        Self { stamp, value }
    }

    /// Returns the words of its value.
    pub fn words(&self) -> Vec<&str> {
        self.value.iter().flat_map(|value| value.split(' ')).collect()
    }

    /// Returns whether it is the later one of two entries for `subject`. A survivor keeps its stamp
    /// when its start is reported after a recovery.
    pub fn outweighs(&self, other: &Self, subject: &Subject) -> bool {
        let has_started = || match (self.words().split_last(), other.words().split_last()) {
            (Some((&"runs", declaration)), Some((&"named", same))) => declaration == same,
            _ => false,
        };
        self.stamp > other.stamp
            || self.stamp == other.stamp
                && subject.topic == Topic::Survivor
                && has_started()
                && !mutant::is("second-restore-forgets-the-start")
    }

    /// Returns the line `SUBJECT STAMP [VALUE]`.
    pub(crate) fn line(&self, subject: &Subject) -> String {
        match &self.value {
            Some(value) => format!("{subject} {} {value}", self.stamp),
            None => format!("{subject} {}", self.stamp),
        }
    }

    /// Parses what [`Self::line`] wrote.
    pub(crate) fn parse(line: &str) -> Result<(Subject, Self), RegisterError> {
        let mut parts = line.splitn(3, ' ');
        let (Some(subject), Some(stamp), true) =
            (parts.next(), parts.next(), line.split(' ').all(is_word))
        else {
            return Err(invalid("register", line));
        };
        Ok((subject.parse()?, Self::new(stamp.parse()?, parts.next().map(str::to_owned))))
    }
}

/// The registers that somebody has verified. Its text is the floor, then one line for each entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    /// The stamp of the registers without an entry. It is above zero if the stamps were first taken
    /// in the middle of a log, when any earlier leaf may have emptied them.
    pub floor: Stamp,
    /// The registers that have or had a value.
    pub entries: BTreeMap<Subject, Entry>,
}

impl Memory {
    /// Returns the content of a register. A ban leaves no entry when it expires, so a missing one
    /// says nothing.
    pub fn get(&self, subject: &Subject) -> Entry {
        let floor = if subject.topic == Topic::Ban { Stamp::default() } else { self.floor };
        self.entries.get(subject).cloned().unwrap_or(Entry::new(floor, None))
    }

    /// Takes the later entry of each register.
    pub fn merge(&mut self, other: &Self) {
        let later = |subject: &Subject| {
            let (own, theirs) = (self.get(subject), other.get(subject));
            (subject.clone(), if theirs.outweighs(&own, subject) { theirs } else { own })
        };
        self.entries = self.subjects_with(other).into_iter().map(later).collect();
        self.floor = self.floor.max(other.floor);
    }

    /// Lists the registers whose value here is later than that in `log`, and another one.
    pub fn ahead_of<'a>(&'a self, log: &'a Self) -> impl Iterator<Item = &'a Subject> {
        self.subjects_with(log).into_iter().filter(move |subject| {
            let (own, theirs) = (self.get(subject), log.get(subject));
            own.outweighs(&theirs, subject) && own.value != theirs.value
        })
    }

    /// Returns the highest stamp.
    pub fn newest(&self) -> Stamp {
        self.entries.values().map(|entry| entry.stamp).fold(self.floor, Stamp::max)
    }

    fn subjects_with<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a Subject> {
        self.entries.keys().chain(other.entries.keys()).collect()
    }
}

impl Display for Memory {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.floor)?;
        self.entries.iter().try_for_each(|(subject, it)| writeln!(out, "{}", it.line(subject)))
    }
}

impl FromStr for Memory {
    type Err = RegisterError;

    fn from_str(text: &str) -> Result<Self, RegisterError> {
        let mut lines = text.lines();
        let floor = lines.next().unwrap_or_default().parse()?;
        Ok(Self { floor, entries: lines.map(Entry::parse).collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ahead(memory: &str, log: &str) -> Vec<String> {
        let (memory, log): (Memory, Memory) = (memory.parse().unwrap(), log.parse().unwrap());
        memory.ahead_of(&log).map(ToString::to_string).collect()
    }

    #[test]
    fn only_a_later_change_to_another_value_is_a_difference() {
        let log = "0.0\nlife:kv/n2 1.5 dead 1\nlife:kv/n3 2.12 dead 2\ngate:kv/n1 1.7 closed 2\n";
        let memory = "0.0\nlife:kv/n2 1.9 readmitted 1.3 host /data\nlife:kv/n3 1.20\n\
                      gate:kv/n1 1.9 closed 2\n";
        assert_eq!(ahead(memory, log), ["life:kv/n2"]);
    }

    #[test]
    fn a_missing_entry_differs_only_below_the_floor_and_never_for_a_ban() {
        let log = "0.0\ngate:kv/n1 1.7 closed 2\nban:kv/peer:x 1.8 ban 9\n";
        assert_eq!(ahead("1.9\n", log), ["gate:kv/n1"]);
        assert_eq!(ahead("1.6\n", log), [""; 0]);
    }

    #[test]
    fn a_merge_keeps_the_later_entry_in_either_order() {
        let one: Memory = "1.8\ngate:kv/n1 1.9 closed 2\n".parse().unwrap();
        let other: Memory = "0.0\ngate:kv/n1 1.11\nlife:kv/n2 1.5 dead 1\n".parse().unwrap();
        for (mut first, second) in [(one.clone(), &other), (other.clone(), &one)] {
            first.merge(second);
            assert_eq!(first.to_string(), "1.8\nlife:kv/n2 1.8\ngate:kv/n1 1.11\n");
        }
    }

    #[test]
    fn control_characters_and_unknown_topics_are_refused() {
        for line in ["life:kv/n2 1.5 \u{1b}[2J", "soul:kv/n2 1.5", "life:KV/n2 1.5", "life:kv/n2"] {
            assert!(format!("0.0\n{line}\n").parse::<Memory>().is_err(), "{line}");
        }
    }
}
