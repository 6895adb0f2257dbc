//! `member.run`, the agent's memory of its member's last run. It tells a stop from a crash or a reboot.

use std::path::Path;

use quorate_platform::state_file::{Body, Forget, Format, Header};

use super::{Boot, procfs};

/// A boot, and the state of the member's run in it.
const FILE: Format<(String, String), Forget> = Format::new(
    "member.run",
    Header::Checked("quorate-member-run", 2..=2),
    Body::Text(
        |(boot, state)| format!("{boot}\n{state}\n"),
        |text| text.strip_suffix('\n')?.split_once('\n').map(|(a, b)| (a.into(), b.into())),
    ),
    "the way in which the member last ended is unknown",
);

/// The way in which a member has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// It runs, or its manager is about to start it.
    NotEnded,
    /// Somebody has asked it to stop.
    Stopped,
    /// It ended although nobody asked it to.
    Crashed,
    /// Nothing shows why it ended.
    Unknown,
}

/// The member's last run. Times are those of its last answer, in microseconds since the epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LastRun {
    /// It has never answered, or a decision or a hold may have stopped it.
    #[default]
    Unwatched,
    /// It answers, and last did so at this time.
    Answers(u64),
    /// It has stopped answering, and last answered at this time.
    Answered(u64),
    /// It has not answered since the agent was killed beside it, or since its start after a reboot.
    Interrupted,
    /// It has not run since the host's boot.
    Rebooted,
}

/// Identifies this boot. A container keeps its host's boot id, but gets a new first process.
fn this_boot() -> String {
    let first = procfs::alive(1).map_or(0, |first| first.start);
    format!("{} {first}", Boot::current().as_ref().map_or("-", Boot::as_str))
}

impl LastRun {
    /// Reads what an earlier agent process has left.
    pub fn load(data_dir: &Path) -> Self {
        let Some((then, state)) = FILE.inside(data_dir).read() else { return Self::Unwatched };
        if then == this_boot() { Self::parse(&state) } else { Self::Rebooted }
    }

    fn parse(state: &str) -> Self {
        match state {
            "running" => Self::Interrupted,
            time => time.parse().map_or(Self::Unwatched, Self::Answered),
        }
    }

    /// Writes the file. This call blocks, and a failure is only logged.
    pub fn save(self, data_dir: &Path) {
        let state = match self {
            Self::Unwatched => "-".to_owned(),
            Self::Answers(_) | Self::Interrupted => "running".to_owned(),
            Self::Answered(time) => time.to_string(),
            Self::Rebooted => return,
        };
        if let Err(error) = FILE.inside(data_dir).write(&(this_boot(), state)) {
            tracing::warn!(%error, "cannot record the member's last run");
        }
    }

    /// Returns the time of the member's last answer, if that is known.
    pub const fn last_answer(self) -> Option<u64> {
        match self {
            Self::Answers(time) | Self::Answered(time) => Some(time),
            Self::Unwatched | Self::Interrupted | Self::Rebooted => None,
        }
    }

    /// Corrects the `ending` of a process that has no service manager to start it after a boot.
    pub const fn explain(self, ending: Ending) -> Ending {
        match (self, ending) {
            (Self::Rebooted, Ending::Stopped | Ending::Unknown)
            | (Self::Interrupted, Ending::Unknown) => Ending::Crashed,
            _ => ending,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::Ending::{Crashed, NotEnded, Stopped, Unknown};
    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../../tests/fixtures/state-files/member-run-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../../tests/fixtures/released-4/agent-n1/data/member.run"),
            frozen,
        );
    }

    #[test]
    fn a_stop_outlasts_the_agent_but_not_the_boot() {
        let (directory, this) = (tempfile::tempdir().unwrap(), this_boot());
        assert_eq!(LastRun::load(directory.path()), LastRun::Unwatched);
        let (id, first) = this.split_once(' ').unwrap();
        for (state, boot, expected) in [
            ("17", this.clone(), [Stopped, Unknown]),
            ("-", this.clone(), [Stopped, Unknown]),
            ("running", this.clone(), [Stopped, Crashed]),
            ("17", format!("another {first}"), [Crashed, Crashed]),
            ("-", format!("{id} {first}1"), [Crashed, Crashed]),
        ] {
            FILE.inside(directory.path()).write(&(boot.clone(), state.to_owned())).unwrap();
            let last = LastRun::load(directory.path());
            assert_eq!([Stopped, Unknown].map(|it| last.explain(it)), expected, "{state} {boot}");
            assert_eq!(last.explain(NotEnded), NotEnded);
        }
        LastRun::Answered(17).save(directory.path());
        assert_eq!(LastRun::load(directory.path()), LastRun::Answered(17));
    }
}
