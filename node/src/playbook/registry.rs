//! An agent's playbooks, and lookups among those that the charter in force pins.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::id::{AdapterName, ClusterId, Digest, ParamKey, PlaybookId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Finding;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::Suspicion;
use tokio::sync::watch;

use super::{Condition, Matching, Playbook, Signal, Signals, Source, TargetKind};

/// The signal that is an agent's own reading of a member.
pub(super) const MEMBER_SIGNAL: &str = "member";

/// The playbooks that were last read. Only those that the charter in force pins count.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    playbooks: Arc<[Playbook]>,
    reloaded: Option<watch::Receiver<Registry>>,
    pub(crate) signals: Option<watch::Receiver<Signals>>,
}

/// A playbook that answers a suspicion, and how many observers must share it.
#[derive(Debug, Clone, Copy)]
pub struct Answer<'s> {
    /// The playbook.
    pub playbook: &'s Playbook,
    /// Observers that must see it themselves, the asking one included.
    pub observers: usize,
    /// When the suspicion has lasted long enough.
    pub from: LogTime,
}

/// The way in which a playbook's first step is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Beginning {
    /// By agents that agree on what they see or measure.
    Seen,
    /// By an agent whose adapter finds the trouble.
    Found,
    /// By operators.
    People,
}

/// The result of looking up a suspicion in the pinned playbooks.
#[derive(Debug, Clone)]
pub enum Lookup<'s> {
    /// This one answers it.
    Answered(Answer<'s>),
    /// All are present, and none applies.
    Unanswered,
    /// This one is missing, or needs more observers than exist. It might apply, so automation does
    /// nothing (*authority*).
    Unknown(PlaybookId),
}

impl Registry {
    /// Creates a registry. Playbooks with the same id and digest are the same file.
    #[must_use]
    pub fn new(mut playbooks: Vec<Playbook>) -> Self {
        playbooks.sort_by_key(|playbook| (playbook.id.clone(), playbook.digest));
        Self { playbooks: playbooks.into(), reloaded: None, signals: None }
    }

    /// Returns a sender whose playbooks replace these at the next [`Registry::refresh`].
    pub(crate) fn reloadable(self) -> (watch::Sender<Self>, Self) {
        let (sender, receiver) = watch::channel(self.clone());
        (sender, Self { reloaded: Some(receiver), ..self })
    }

    /// Returns the latest results of this agent's measurements.
    pub(crate) fn signals(&self) -> Signals {
        self.signals.as_ref().map(|signals| signals.borrow().clone()).unwrap_or_default()
    }

    /// Returns the pinned playbooks that `cluster` can follow.
    pub(crate) fn followed<'s>(
        &'s self,
        charter: &Charter,
        cluster: &ClusterId,
    ) -> std::vec::IntoIter<&'s Playbook> {
        let followed = self.playbooks.iter().filter(|playbook| {
            charter.cluster(cluster).is_some_and(|line| playbook.is_for(&line.adapter))
                && playbook.check_pinned(charter).is_ok()
                && playbook.check(charter, cluster).is_ok()
        });
        Vec::from_iter(followed).into_iter()
    }

    /// Switches to the playbooks that were last reloaded.
    pub(crate) fn refresh(&mut self) {
        if let Some(reloaded) = &self.reloaded {
            self.playbooks = Arc::clone(&reloaded.borrow().playbooks);
        }
    }

    /// Returns the playbook that a proposal names, if present.
    #[must_use]
    pub fn get(&self, id: &PlaybookId, digest: &Digest) -> Option<&Playbook> {
        self.playbooks.iter().find(|playbook| playbook.id == *id && playbook.digest == *digest)
    }

    /// Looks up the pinned playbook for a suspicion of a member.
    ///
    /// Automatic playbooks come before those that wait for operators. Ties go to the lowest id, so
    /// that agents with the same files agree.
    #[must_use]
    pub fn for_member(
        &self,
        charter: &Charter,
        cluster: &ClusterId,
        suspicion: &Suspicion,
    ) -> Lookup<'_> {
        let Some(line) = charter.cluster(cluster) else { return Lookup::Unanswered };
        let pinned =
            self.playbooks.iter().filter(|playbook| playbook.check_pinned(charter).is_ok());
        let mut answers: Vec<Answer<'_>> =
            pinned.filter_map(|playbook| playbook.answers(&line.adapter, suspicion)).collect();
        answers.sort_by_key(|answer| !answer.playbook.begins_by_itself());
        let Some(answer) = answers.first() else {
            return self.missing(charter).map_or(Lookup::Unanswered, Lookup::Unknown);
        };
        match answer.playbook.check(charter, cluster) {
            Ok(()) => Lookup::Answered(*answer),
            Err(_) => Lookup::Unknown(answer.playbook.id.clone()),
        }
    }

    /// Looks up the pinned playbook for a problem that an adapter has found since `since`, and that
    /// `kind` remedies.
    #[must_use]
    pub fn for_finding(
        &self,
        charter: &Charter,
        cluster: &ClusterId,
        (kind, finding): (Kind, &Finding),
        since: LogTime,
    ) -> Option<Answer<'_>> {
        let system = &charter.cluster(cluster)?.adapter;
        let followed = self.playbooks.iter().filter(|playbook| {
            playbook.check_pinned(charter).is_ok() && playbook.check(charter, cluster).is_ok()
        });
        followed.filter(|playbook| playbook.answers_findings(system, &finding.target)).find_map(
            |playbook| {
                let first = playbook.steps.first().filter(|step| step.kind == kind)?;
                let signal = playbook.detect.signals.iter().find(|signal| {
                    signal.name.as_str() == finding.signal && signal.is == Condition::Present
                })?;
                let says = |key: &&ParamKey| finding.params.iter().any(|param| param.key == **key);
                let tells = first.needs.iter().all(|key| says(&key))
                    && finding.params.len() == first.needs.len();
                let observers = usize::try_from(signal.observers).unwrap_or(usize::MAX);
                let from = since.saturating_add(signal.lasting);
                tells.then_some(Answer { playbook, observers, from })
            },
        )
    }

    /// Returns the kinds with which the pinned playbooks answer adapters' findings.
    #[must_use]
    pub fn sought(&self, charter: &Charter, cluster: &ClusterId) -> BTreeSet<Kind> {
        let Some(line) = charter.cluster(cluster) else { return BTreeSet::new() };
        let pinned = self.playbooks.iter().filter(|playbook| {
            playbook.check_pinned(charter).is_ok() && playbook.is_found(&line.adapter)
        });
        pinned.filter_map(|playbook| playbook.steps.first()).map(|step| step.kind).collect()
    }

    /// Returns the first pinned playbook that is missing here.
    #[must_use]
    pub fn missing(&self, charter: &Charter) -> Option<PlaybookId> {
        let mut pinned = charter.playbook.iter();
        let missing = pinned.find(|line| self.get(&line.playbook, &line.digest).is_none());
        missing.map(|line| line.playbook.clone())
    }
}

impl Playbook {
    /// Whether its first step opens without an operator.
    fn begins_by_itself(&self) -> bool {
        self.steps.first().is_some_and(|step| step.automatic)
    }

    /// The signals that an agent's own reading of a member can show.
    fn seen(&self) -> impl Iterator<Item = &Signal> {
        let fits = self.detect.source == Source::Agents
            && self.detect.matching == Matching::Any
            && self.target == TargetKind::Member;
        // A reading that shows either condition is one of *unreachable*.
        let named = move |signal: &&Signal| {
            let is_member = signal.name.as_str() == MEMBER_SIGNAL;
            fits && is_member && shows(&signal.is, Reading::Unreachable)
        };
        self.detect.signals.iter().filter(named)
    }

    /// Returns how its first step is opened.
    #[must_use]
    pub fn beginning(&self) -> Beginning {
        let is_found = || {
            matches!(self.detect.source, Source::Agents | Source::Evidence)
                && self.detect.matching == Matching::Any
                && self.detect.signals.iter().all(|signal| signal.name.as_str() != MEMBER_SIGNAL)
                && self.detect.signals.iter().any(|signal| signal.is == Condition::Present)
        };
        if self.seen().next().is_some() || self.is_measured() {
            Beginning::Seen
        } else if self.begins_by_itself() && is_found() {
            Beginning::Found
        } else {
            Beginning::People
        }
    }

    fn is_found(&self, system: &AdapterName) -> bool {
        self.beginning() == Beginning::Found
            && (self.system.as_str() == "any" || self.system == *system)
    }

    /// Whether it answers what an adapter of `system` finds of `target`.
    pub(crate) fn answers_findings(&self, system: &AdapterName, target: &Word) -> bool {
        self.is_found(system) && self.target.fits(target)
    }

    /// Whether one of its signals shows in a suspicion of a member.
    fn answers(&self, system: &AdapterName, suspicion: &Suspicion) -> Option<Answer<'_>> {
        let mut seen = self.seen().filter(|_| self.is_for(system));
        let signal = seen.find(|signal| shows(&signal.is, suspicion.reading))?;
        Some(Answer {
            playbook: self,
            observers: usize::try_from(signal.observers).unwrap_or(usize::MAX),
            from: suspicion.since.saturating_add(signal.lasting),
        })
    }
}

const fn shows(condition: &Condition, reading: Reading) -> bool {
    matches!(
        (condition, reading),
        (Condition::Down, Reading::Down | Reading::Unreachable)
            | (Condition::Unreachable, Reading::Unreachable)
    )
}
