//! One host: the true state of a FAKE member, and the product's memory of it.

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::ReadingProblem;
use quorate_attest::reading::data::KnownData;
use quorate_attest::reading::{Reading, ReadingNote, Source};

/// A copy of the data. Unless it is foreign, it holds the cluster's first `position` writes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Disk {
    pub(super) position: u64,
    pub(super) is_foreign: bool,
}

impl Disk {
    pub(super) fn reading(self) -> Reading {
        let mut reading = Reading::at(Some(self.position));
        let history = if self.is_foreign { "other" } else { "own" };
        reading.history = (self.position > 0).then(|| history.parse().expect("a word"));
        reading
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Process {
    Stopped,
    /// It runs, and has no quorum.
    Waiting,
    Participating,
}

#[derive(Debug, Clone)]
pub(super) struct Host {
    pub(super) member: MemberId,
    pub(super) process: Process,
    pub(super) disk: Disk,
    /// The intact disk, while a wrong one is in its place.
    pub(super) displaced: Option<Disk>,
    /// Whether the agent has read the present disk.
    pub(super) is_seen: bool,
    /// A position of the participating member that has reached the coordinators.
    pub(super) reported: u64,
    /// The agent's memory.
    pub(super) known: KnownData,
    /// The coordinators' copy of it, which lags.
    pub(super) held: KnownData,
    pub(super) note: ReadingNote,
}

impl Host {
    pub(super) fn new(member: MemberId, note: ReadingNote) -> Self {
        Self {
            member,
            process: Process::Waiting,
            disk: Disk::default(),
            displaced: None,
            is_seen: true,
            reported: 0,
            known: KnownData::default(),
            held: KnownData::default(),
            note,
        }
    }

    /// Reads the member or its disk. Like an agent, it sends a mark that has only moved when that `is_due`.
    pub(super) fn read(&mut self, now: LogTime, is_due: bool) {
        let (cluster, mut reading) = (self.note.cluster.clone(), self.disk.reading());
        let takes_part = self.process == Process::Participating;
        (reading.participating, reading.serving) = (Some(takes_part), Some(takes_part));
        self.known.recall(&self.held);
        self.is_seen = true;
        let source = if self.process == Process::Stopped {
            let class = self.known.classify(&cluster, Some(&reading));
            self.known.record_class(class, now);
            Source::Disk
        } else {
            reading.flushed = reading.position;
            let era = self.known.era();
            self.known.record_running((&cluster, &reading), (era, false), now);
            Source::Running
        };
        if source == Source::Disk && self.disk.position == 0 {
            self.keep_last_reading(now, ReadingProblem::DataGone.to_string());
        } else {
            (self.note.source, self.note.reading) = (source, reading);
            (self.note.observed, self.note.measured) = (now, now);
        }
        if (is_due || !self.known.is_like(&self.held)) && self.known.covers(&self.held) {
            self.held.clone_from(&self.known);
        }
        if is_due && takes_part {
            self.reported = self.disk.position;
        }
    }

    /// Fails to read the disk of the stopped member.
    pub(super) fn fail_to_read(&mut self, now: LogTime) {
        let class = self.known.classify(&self.note.cluster, None);
        self.known.record_class(class, now);
        self.keep_last_reading(now, "permission denied".to_owned());
    }

    fn keep_last_reading(&mut self, now: LogTime, problem: String) {
        (self.note.source, self.note.observed) = (Source::Memory, now);
        let reading = &mut self.note.reading;
        (reading.participating, reading.serving) = (Some(false), Some(false));
        reading.problem = Some(problem);
    }
}
