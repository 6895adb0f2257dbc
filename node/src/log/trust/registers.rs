//! The registers of the verified log: each restriction, with the stamp of its last change.

use std::collections::BTreeMap;
use std::sync::Arc;

use borsh::BorshDeserialize as _;
use quorate_attest::history::History;
use quorate_attest::id::{CharterId, ClusterId};
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::memory::{Entry, Memory, Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::proposal::Target;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;

use super::{Bans, Isolations};

const HEADER: &[u8] = b"quorate-registers/v1\n";

type Values = BTreeMap<Subject, String>;

/// The registers of one log. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Registers {
    pub(super) now: Arc<Memory>,
    /// The entries that the decisions in the slots have replaced.
    before: Memory,
    /// The incarnations that this process has read. They are not stored.
    pub(super) incarnations: Vec<Signed<IncarnationStatement>>,
    /// The same for charters.
    pub(super) charters: Vec<CharterId>,
}

fn values(history: &History, bans: &Bans, isolations: &Isolations, of: &ClusterId) -> Values {
    let mut all = history.registers(of);
    all.extend(isolations.registers(of));
    all.extend(bans.registers(of));
    all
}

/// Returns whether a readmission may have given `subject` this `value`. The last one clears the survivor.
fn is_about_return(subject: &Subject, value: Option<&String>) -> bool {
    matches!(subject.topic(), Topic::Life | Topic::Absence)
        || subject.topic() == Topic::Survivor && value.is_none()
}

impl Registers {
    /// Returns the registers of a log whose leaves were not read for them, all with its newest stamp.
    pub(super) fn of(history: &History, bans: &Bans, isolations: &Isolations) -> Self {
        let mut all = history.charter().registers();
        all.extend(
            history.clusters().flat_map(|(name, _)| values(history, bans, isolations, name)),
        );
        let entry = |(subject, value)| (subject, Entry::new(history.stamp(), Some(value)));
        let entries = all.into_iter().map(entry).collect();
        let now = Memory { floor: history.stamp(), entries };
        Self { now: Arc::new(now), ..Self::default() }
    }

    /// Records a leaf that was just appended to `history`, `bans` and `isolations`. A settlement
    /// changes the last two.
    pub(super) fn note(
        &mut self,
        history: &History,
        bans: &mut Bans,
        isolations: &mut Isolations,
        leaf: &Leaf,
    ) {
        if let Leaf::Incarnation(signed) = leaf {
            self.incarnations.push(signed.clone());
        } else if let Leaf::Charter(_) = leaf {
            self.charters.push(history.charter_id());
            self.amended(history, bans, isolations);
        } else if let (Leaf::Decision(_) | Leaf::Outcome(_) | Leaf::Void(_), Some(cluster)) =
            (leaf, leaf.cluster())
        {
            let declares =
                matches!(leaf, Leaf::Decision(it) if it.proposal.kind == Kind::DeclareDead);
            let values = values(history, bans, isolations, cluster);
            if let Leaf::Decision(decision) = leaf
                && !mutant::is("repeated-restriction-keeps-stamp")
            {
                self.repeated(history, decision, &values);
            }
            self.decided(history, cluster, &values, declares);
        }
    }

    /// Stamps the restrictions that `decision` imposes again. A settlement may have set the same
    /// value, from a lost decision with the same number.
    fn repeated(&mut self, history: &History, decision: &Decision, values: &Values) {
        let Decision { cluster, number, proposal, .. } = decision;
        let is_imposed = |subject: &Subject, value: &str| {
            if proposal.kind == Kind::DeclareDead {
                return value == format!("dead {number}") || subject.topic() == Topic::Absence;
            }
            let is_target =
                matches!(proposal.target(), Target::Member(it) if subject.is_of(cluster, &it));
            let isolates = matches!(proposal.kind, Kind::IsolateMember | Kind::Failover);
            isolates && is_target && value == format!("closed {number}")
        };
        for (subject, value) in values.iter().filter(|(subject, it)| is_imposed(subject, it)) {
            if self.now.get(subject).value.as_ref() == Some(value) {
                let entry = Entry::new(history.stamp(), Some(value.clone()));
                Arc::make_mut(&mut self.now).entries.insert(subject.clone(), entry);
            }
        }
    }

    /// Lists the registers that `is_in` selects and whose value is not that in `values`.
    fn changed(&self, values: &Values, is_in: impl Fn(&Subject) -> bool) -> Vec<Subject> {
        let has_gone = |subject: &Subject| !values.contains_key(subject) && is_in(subject);
        let gone = self.now.entries.iter().filter(|(it, old)| old.value.is_some() && has_gone(it));
        let old = |subject| self.now.entries.get(subject).and_then(|entry| entry.value.as_ref());
        let new = values.iter().filter(|(subject, value)| old(*subject) != Some(*value));
        gone.map(|(it, _)| it).chain(new.map(|(it, _)| it)).cloned().collect()
    }

    fn decided(&mut self, history: &History, cluster: &ClusterId, values: &Values, declares: bool) {
        let is_in = |subject: &Subject| subject.cluster().as_ref() == Some(cluster);
        let mut changed = self.changed(values, is_in);
        let known = history.cluster(cluster);
        // A declaration decides that its survivor lives, whatever a lost branch says.
        let survivor = known.and_then(|it| it.standing.survivor.as_ref()).filter(|_| declares);
        changed.extend(survivor.map(|it| Subject::of(Topic::Life, cluster, &it.member)));
        for subject in changed {
            let value = values.get(&subject).cloned();
            let now = Arc::make_mut(&mut self.now);
            // An expired ban keeps its stamp only where an older, longer one may have been lost.
            if subject.topic() == Topic::Ban && value.is_none() {
                let old = now.entries.remove(&subject).filter(|_| history.stamp().incarnation > 1);
                now.entries.extend(old.map(|old| (subject, Entry::new(old.stamp, None))));
                continue;
            }
            // The end of an action that a recovery has cut off does not outweigh what the lost log did next.
            let old = now.get(&subject);
            let is_survivor = subject.topic() == Topic::Survivor
                && !mutant::is("late-report-outweighs-second-choice");
            let is_cut_off = (is_survivor || is_about_return(&subject, old.value.as_ref()))
                && self.before.entries.contains_key(&subject)
                && old.stamp.incarnation < history.stamp().incarnation
                && !mutant::is("abandon-outweighs-lost-rejoin");
            let stamp = if is_cut_off { old.stamp } else { history.stamp() };
            self.before.entries.entry(subject.clone()).or_insert(old);
            now.entries.insert(subject, Entry::new(stamp, value));
        }
        if known.is_none_or(|it| it.slot().is_none()) {
            self.ended(history, cluster, values);
        }
    }

    /// Corrects the stamps of the registers that the action which has just ended has changed.
    fn ended(&mut self, history: &History, cluster: &ClusterId, values: &Values) {
        let is_in = |subject: &Subject| subject.cluster().as_ref() == Some(cluster);
        let known = history.cluster(cluster);
        let survives = known.and_then(|it| it.standing.survivor.as_ref()).filter(|it| it.runs);
        let survives = survives.map(|it| Subject::of(Topic::Life, cluster, &it.member));
        let before = std::mem::take(&mut self.before.entries).into_iter();
        let (ended, others): (BTreeMap<_, _>, _) = before.partition(|(subject, _)| is_in(subject));
        self.before.entries = others;
        let incarnation = history.stamp().incarnation;
        // One that a recovery has cut off keeps its stamp, below whatever the lost log did next.
        let has_returned = ended.iter().any(|(life, old)| {
            let now = self.now.get(life);
            life.topic() == Topic::Life
                && known.is_some_and(|it| it.standing.readmitted.contains_key(life.name()))
                && now.value != old.value
                && (now.stamp.incarnation == incarnation
                    || mutant::is("late-rejoin-outweighs-death"))
        });
        for (subject, old) in &ended {
            let value = values.get(subject).cloned();
            let is_taken_back = old.value == value
                && survives.as_ref() != Some(subject)
                && self.now.get(subject).stamp.incarnation == incarnation;
            let entry = if has_returned && is_about_return(subject, value.as_ref()) {
                // A backup may hold the readmission without its success.
                Entry::new(history.stamp(), value)
            } else if is_taken_back && incarnation > 1 && old.stamp.incarnation < incarnation {
                // It does not outweigh what a lost branch decided.
                old.clone()
            } else {
                continue;
            };
            Arc::make_mut(&mut self.now).entries.insert(subject.clone(), entry);
        }
    }

    fn amended(&mut self, history: &History, bans: &mut Bans, isolations: &mut Isolations) {
        let mut all = history.charter().registers();
        let settlement = history.charter().settlement().unwrap_or_default();
        let settled: BTreeMap<&Subject, &Entry> = history.in_effect(&settlement).collect();
        for (subject, entry) in &settled {
            if self.now.get(subject).value == entry.value {
                continue;
            }
            // Neither takes an entry of another topic, or one that it cannot read.
            if subject.topic() == Topic::Ban {
                bans.settle(subject, entry);
            } else {
                isolations.settle(subject, entry);
            }
        }
        let clusters = settlement.decided.keys();
        all.extend(clusters.flat_map(|cluster| values(history, bans, isolations, cluster)));
        let is_in =
            |it: &Subject| it.cluster().is_none_or(|of| settlement.decided.contains_key(&of));
        let changed = self.changed(&all, is_in);
        let now = Arc::make_mut(&mut self.now);
        for subject in changed.into_iter().filter(|subject| !settled.contains_key(subject)) {
            let is_amended = subject.topic().is_in_charter();
            let stamp = if is_amended { history.stamp() } else { now.get(&subject).stamp };
            let entry = Entry::new(stamp, all.get(&subject).cloned());
            now.entries.insert(subject, entry);
        }
        // The remembered stamp, so that an agent which has verified a later change reopens it.
        for (subject, entry) in settled {
            let stamp = entry.stamp.max(now.get(subject).stamp);
            now.entries.insert(subject.clone(), Entry::new(stamp, all.get(subject).cloned()));
            self.before.entries.remove(subject);
        }
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        bytes.extend(HEADER);
        borsh::to_writer(bytes, &[self.now.to_string(), self.before.to_string()])
    }

    /// Reads what [`Self::write`] appended, if anything, and advances `bytes`.
    pub(super) fn read(bytes: &mut &[u8]) -> std::io::Result<Option<Self>> {
        let Some(rest) = bytes.strip_prefix(HEADER) else { return Ok(None) };
        *bytes = rest;
        let (now, before) = (Arc::new(read_memory(bytes)?), read_memory(bytes)?);
        Ok(Some(Self { now, before, ..Self::default() }))
    }
}

pub(super) fn read_memory(bytes: &mut &[u8]) -> std::io::Result<Memory> {
    let invalid = |why| std::io::Error::new(std::io::ErrorKind::InvalidData, why);
    String::deserialize(bytes)?.parse().map_err(invalid)
}
