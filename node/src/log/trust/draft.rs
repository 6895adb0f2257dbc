//! Compares a whole log with agents' testimonies, and drafts the settlement for the operators.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::{Charter, Settlement};
use quorate_attest::history::{History, LeafRefused};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::leaf::CanonicalLeaf;
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::{Entry, Memory, Stamp, Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::signed::Signatures;

use super::registers::Registers;
use super::{Bans, Difference, Isolations, Testimony};

/// The name under which an operator's pinned charter is listed.
const PINNED: &str = "the pinned charter";

/// The registers of a log that is read from its first leaf. The caller verifies its signatures.
#[derive(Debug, Default)]
pub struct Replay {
    history: Option<History>,
    bans: Bans,
    isolations: Isolations,
    registers: Registers,
}

/// The sources of a [`Draft`].
#[derive(Debug, Clone, Default)]
pub struct Accounts {
    /// The testimonies, each with the name of its agent or file.
    pub heard: Vec<(String, Testimony)>,
    /// An operator's pinned charter. It counts for an ended log, if nobody knows a later one.
    pub pinned: Option<Charter>,
    /// The registers in which the operators keep the log's value.
    pub keep: BTreeSet<Subject>,
    /// Whether the log has ended, to be continued by a new incarnation.
    pub has_ended: bool,
}

/// A difference, and what a settlement does with it.
#[derive(Debug, Clone)]
pub struct Finding {
    /// The log's value and the newest remembered one.
    pub difference: Difference,
    /// The sources that remember that value.
    pub by: Vec<String>,
    /// The sources that remember another value, later than the log's but earlier than that one.
    pub outweighed: Vec<(String, Entry)>,
    /// Whether the log's value stays.
    pub is_kept: bool,
}

/// A settlement, with the grounds for each of its entries.
#[derive(Debug, Clone, Default)]
pub struct Draft {
    /// The entries to sign.
    pub settlement: Settlement,
    /// One finding for each entry.
    pub findings: Vec<Finding>,
}

impl Replay {
    /// Reads the next leaf.
    pub fn push(&mut self, leaf: &CanonicalLeaf) -> Result<(), LeafRefused> {
        let history = match &mut self.history {
            Some(history) => {
                history.append_canonical(leaf, Signatures::Trust)?;
                history
            }
            none => none.insert(History::found(leaf, Signatures::Trust)?.0),
        };
        self.bans.note(history, leaf);
        self.isolations.note(history, leaf);
        self.registers.note(history, &mut self.bans, &mut self.isolations, leaf);
        Ok(())
    }

    /// Returns the state after the last leaf.
    #[must_use]
    pub const fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

    /// Returns whether an isolation keeps the gate of `member` closed after the last leaf.
    #[must_use]
    pub fn is_isolated(&self, cluster: &ClusterId, member: &MemberId) -> bool {
        self.isolations.closed_by(cluster, member).is_some()
    }

    /// Drafts the settlement that gives each register the newest value that any source remembers.
    #[must_use]
    pub fn draft(&self, accounts: &Accounts, now: LogTime) -> Draft {
        let Some(history) = &self.history else { return Draft::default() };
        let log = &*self.registers.now;
        let sources = self.sources(history, accounts);
        let mut newest = Memory::default();
        let mut subjects = accounts.keep.clone();
        subjects.retain(|subject| subject.topic().is_in_charter());
        for (_, memory) in &sources {
            newest.merge(memory);
            subjects.extend(Difference::all(memory, log, now).into_iter().map(|it| it.subject));
        }
        // A lift alone is no reason to raise the rules version.
        if !subjects.is_empty() || accounts.has_ended && history.charter().is_v3() {
            subjects.extend(sources.iter().flat_map(|(_, memory)| later_lifts(memory, log)));
        }
        let mut draft = Draft::default();
        for subject in subjects {
            let (own, remembered) = (log.get(&subject), newest.get(&subject));
            // What the live log has decided since is later than anything that it lost.
            let is_decided =
                !accounts.has_ended && own.stamp.incarnation >= history.stamp().incarnation;
            let is_kept = is_decided
                || own.value == remembered.value
                || !remembered.outweighs(&own, &subject)
                || accounts.keep.contains(&subject)
                || is_overruled_disk(history, log, &newest, &subject);
            let value = if is_kept { own.value.clone() } else { remembered.value.clone() };
            if let Some(cluster) = subject.cluster() {
                draft.settlement.decided.insert(cluster.clone(), history.newest_decision(&cluster));
            }
            let mut entry = Entry::new(remembered.stamp, value);
            // A kept value must end the difference, also where the remembered one wins a tie.
            if remembered.outweighs(&entry, &subject)
                && !mutant::is("kept-survivor-stays-different")
            {
                entry.stamp.size = entry.stamp.size.saturating_add(1);
            }
            draft.settlement.entries.insert(subject.clone(), entry);
            let entries = sources.iter().map(|(name, it)| (name.clone(), it.get(&subject)));
            let later = entries.filter(|(_, entry)| entry.outweighs(&own, &subject));
            let (by, outweighed): (Vec<_>, _) =
                later.partition(|(_, it)| it.value == remembered.value);
            let by = by.into_iter().map(|(name, _)| name).collect();
            let difference = Difference { subject, log: own, remembered };
            draft.findings.push(Finding { difference, by, outweighed, is_kept });
        }
        draft
    }

    fn sources(&self, history: &History, accounts: &Accounts) -> Vec<(String, Memory)> {
        let of = |(name, it): &(String, Testimony)| {
            (name.clone(), if accounts.has_ended { it.all() } else { it.beyond(history.origin()) })
        };
        let mut sources: Vec<_> = accounts.heard.iter().map(of).collect();
        let Some(pinned) = accounts.pinned.as_ref().filter(|_| accounts.has_ended) else {
            return sources;
        };
        let heard = || accounts.heard.iter().map(|(_, testimony)| testimony);
        let own = (history.origin().incarnation, history.epoch());
        let known = heard().map(|it| (it.origin.incarnation, it.epoch)).fold(own, Ord::max);
        if (pinned.origin.incarnation, pinned.epoch) > known {
            // Its leaf comes after all that the others have seen, and before any later amendment.
            let start = Stamp::new(pinned.origin.incarnation.get(), 0).max(history.stamp());
            let last = heard().map(Testimony::newest).fold(start, Stamp::max);
            let stamp = Stamp::new(last.incarnation, last.size.saturating_add(1));
            let all = sources.iter().map(|(_, memory)| memory).chain([&*self.registers.now]);
            let lines =
                all.flat_map(|it| it.entries.keys()).filter(|it| it.topic().is_in_charter());
            let mut values: BTreeMap<_, _> = lines.map(|it| (it.clone(), None)).collect();
            values.extend(pinned.registers().into_iter().map(|(it, value)| (it, Some(value))));
            let memory = Memory {
                entries: values.into_iter().map(|(it, to)| (it, Entry::new(stamp, to))).collect(),
                ..Memory::default()
            };
            sources.push((PINNED.to_owned(), memory));
        }
        sources
    }
}

/// Lists what was imposed and lifted again beyond `log`. Without the stamp of the lift, an agent
/// that saw only the first change would bring it back.
fn later_lifts<'a>(memory: &'a Memory, log: &'a Memory) -> impl Iterator<Item = Subject> + 'a {
    let entries = memory.entries.iter().filter(|_| !mutant::is("lost-lift-not-settled"));
    let lifts = entries.filter(|(_, it)| it.value.is_none());
    let later = lifts.filter(|(subject, it)| it.stamp > log.get(subject).stamp);
    later.filter(|(subject, _)| subject.topic() != Topic::Ban).map(|(subject, _)| subject.clone())
}

/// Returns whether `subject` is a disk that was declared dead together with a member which the log
/// has named its survivor since. That disk may be the survivor's.
fn is_overruled_disk(history: &History, log: &Memory, newest: &Memory, subject: &Subject) -> bool {
    let is_overruled = || {
        let cluster = subject.cluster().filter(|_| subject.topic() == Topic::Disk)?;
        let survivor = &history.cluster(&cluster)?.standing.survivor.as_ref()?.member;
        let life = Subject::of(Topic::Life, &cluster, survivor);
        let lost = newest.get(&life);
        Some(log.get(&life).stamp > lost.stamp && lost.value == newest.get(subject).value)
    };
    is_overruled() == Some(true)
}
