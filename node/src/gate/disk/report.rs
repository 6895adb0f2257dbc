//! The result of reading a disk for a gate, and the refusal that may follow from it.

use std::fmt;

use quorate_attest::id::MemberId;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{DiskClass, KnownData, Start};
use serde::{Deserialize, Serialize};

use crate::action::DiskError;
use crate::reading::DiskCheck;

#[derive(Serialize, Deserialize)]
#[serde(remote = "DiskClass", rename_all = "kebab-case")]
enum WireClass {
    Intact,
    RolledBack,
    Emptied,
    Foreign,
    Unread,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Start", rename_all = "kebab-case")]
enum WireStart {
    Allowed,
    Decided,
    Joins,
    Waits,
    Refused,
}

/// A classified disk, as the agent sends it to a gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::gate) struct DiskReport {
    #[serde(with = "WireClass")]
    pub(super) class: DiskClass,
    #[serde(with = "WireStart")]
    pub(super) start: Start,
    /// The disk's fault in words, if there is one to report.
    pub(super) fact: Option<String>,
    /// Whether the member has participated.
    pub(super) has_mark: bool,
    /// Whether only a reader that may write can tell more.
    pub(in crate::gate) needs_opening: bool,
}

impl DiskReport {
    pub(super) fn of(check: &DiskCheck, disk: &Result<Reading, DiskError>) -> Self {
        let DiskCheck { class, start, known, .. } = check;
        let unread = disk.as_ref().err().filter(|why| known.has_run() && !why.is_expected());
        let fault = (*start != Start::Allowed).then(|| fault(*class, known, disk.as_ref().ok()));
        let fact = match (fault, unread) {
            (Some(fault), Some(why)) => Some(format!("{fault}, as last read ({why})")),
            (None, Some(why)) => Some(format!("its disk was not checked: {why}")),
            (fault, None) => fault,
        };
        let needs_opening = matches!(disk, Err(DiskError::Pending))
            && known.has_run()
            && !known.admits(DiskClass::Unread);
        Self { class: *class, start: *start, fact, has_mark: known.mark.is_some(), needs_opening }
    }
}

/// Describes a disk of this `class`, with the figures that are known.
pub(super) fn fault(class: DiskClass, known: &KnownData, disk: Option<&Reading>) -> String {
    let held = known.mark.as_ref().and_then(|mark| mark.data.position);
    let problem = disk.and_then(|disk| disk.problem.as_ref());
    let detail = problem.map(|it| format!(" ({it})")).unwrap_or_default();
    match (class, held, disk.and_then(|disk| disk.position)) {
        (DiskClass::Emptied, Some(held), _) => {
            format!("its data is gone, although it had reached position {held}")
        }
        (DiskClass::Emptied, None, _) => "it has no data, and its cluster has run".to_owned(),
        (DiskClass::RolledBack, Some(held), Some(now)) if now < held => {
            format!("its data is rolled back from position {held} to {now}{detail}")
        }
        (DiskClass::RolledBack, ..) => "its data is rolled back".to_owned(),
        (DiskClass::Foreign, ..) => {
            format!("its data is of another history than the cluster's{detail}")
        }
        (DiskClass::Intact | DiskClass::Unread, ..) => format!("its data is {class}"),
    }
}

/// The event that opens the gate, other than the return of the member's own data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// The cluster serves without the member.
    Cluster,
    /// The member gets a start that joins, because its command would found a cluster.
    Rejoin,
    /// Operators adopt its data, or set it aside.
    Vote,
    /// The decision on its data ends.
    Outcome,
}

/// The refusal of a start on an emptied, rolled-back or foreign disk.
#[derive(Debug)]
pub struct WrongData {
    /// The member that may not start.
    pub member: MemberId,
    /// The way in which its disk is wrong.
    pub class: DiskClass,
    /// That fault in words.
    pub fact: String,
    /// What has to happen before it starts.
    pub awaited: Awaited,
    /// Whether the member has participated.
    pub has_mark: bool,
}

impl fmt::Display for WrongData {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let more = match self.awaited {
            Awaited::Cluster => "its agent has not seen the cluster serve without it",
            Awaited::Rejoin => "its start command could found a second cluster",
            Awaited::Vote => "no vote has adopted it",
            Awaited::Outcome => "a decision on it is being executed",
        };
        write!(out, "{} may not start: {}; {more}", self.member, self.fact)
    }
}
