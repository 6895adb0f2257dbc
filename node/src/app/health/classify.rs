//! The member's condition, as a pure function of what its agent sees.

use quorate_attest::mutant;
use quorate_attest::reading::health::MemberCondition;

/// The state of the member's process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ProcessState {
    /// It runs, or nothing shows otherwise.
    #[default]
    Runs,
    /// It has not answered yet, and is within `start_ms`.
    Starting,
    /// It is a gate that has not opened yet.
    AtGate,
    /// A signal has stopped it.
    Paused,
    /// Its manager names no process, but may start one.
    Pending,
    /// It has no process.
    Ended,
}

/// Everything that the condition depends on.
#[derive(Debug, Clone, Copy, Default)]
pub struct Signs {
    /// The state of its process.
    pub process: ProcessState,
    /// Its newest probe has passed.
    pub passes_probe: bool,
    /// Its reading says that it takes part in its cluster.
    pub participates: bool,
    /// It answers its probe with an error, or its system names a cause that is not fatal.
    pub answers: bool,
    /// Its system names a fatal cause.
    pub has_fatal_trouble: bool,
    /// It works on its disk, or waits for it.
    pub is_busy: bool,
    /// A process that has never passed the probe listens on another port.
    pub listens_elsewhere: bool,
    /// A person has stopped it, or holds it.
    pub is_stopped: bool,
    /// Its disk is full or read-only.
    pub has_disk_fault: bool,
    /// Its gate or its system would refuse a start.
    pub has_obstacle: bool,
    /// It has not [shown life](Self::shows_life) for too long.
    pub is_overdue: bool,
}

impl Signs {
    pub(super) fn shows_life(&self) -> bool {
        let has_sign = self.passes_probe
            || self.participates
            || self.listens_elsewhere
            || self.answers && !mutant::is("error-answer-is-a-hang")
            || self.is_busy;
        let has_sign = has_sign && !(self.is_busy && mutant::is("busy-member-restarted"));
        has_sign && !self.has_fatal_trouble && self.process != ProcessState::Paused
    }

    /// Returns the condition that these signs show.
    pub fn condition(&self) -> MemberCondition {
        use MemberCondition::{Alive, CannotStart, Crashed, Hung, Participating, Stopped};
        use ProcessState::{AtGate, Ended, Paused, Pending, Runs, Starting};
        let has_disk_fault = self.has_disk_fault && !mutant::is("start-on-a-full-disk");
        let is_stopped =
            self.is_stopped && !self.passes_probe && !mutant::is("stop-by-hand-undone");
        let is_lost = self.is_overdue && !self.shows_life() && !mutant::is("hung-member-spared");
        match self.process {
            Ended if self.listens_elsewhere => Alive,
            Ended if self.has_obstacle => CannotStart,
            _ if is_stopped => Stopped,
            AtGate => CannotStart,
            Ended | Pending if has_disk_fault => CannotStart,
            Ended => Crashed,
            Pending if is_lost => Crashed,
            Paused if is_lost => Hung,
            // Some servers stand still until there is space, and could not start without it.
            Runs if is_lost && !has_disk_fault => Hung,
            Runs if self.participates => Participating,
            Runs | Starting | Paused | Pending => Alive,
        }
    }
}
