//! `member.run`, the agent's memory of its member's last run. It tells a stop from a crash or a reboot.

use std::path::Path;

use quorate_platform::file::{self, Replace};

use super::{Boot, procfs};

const FILE: &str = "member.run";
const HEADER: &str = "quorate-member-run/v1";

/// The way in which a member has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It runs, or its manager is about to start it.
    NotEnded,
    /// Somebody has asked it to stop.
    Stopped,
    Crashed,
    Unknown,
}

/// The member's last run. Times are those of its last answer, in microseconds since the epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LastRun {
    /// It has never answered, or a decision or a hold may have stopped it.
    #[default]
    Unwatched,
    Answers(u64),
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
    pub(crate) fn load(data_dir: &Path) -> Self {
        let text = file::read_text(data_dir.join(FILE), file::LINE_BYTES_MAX).unwrap_or_default();
        Self::parse(&text, &this_boot())
    }

    fn parse(text: &str, boot: &str) -> Self {
        match Vec::from_iter(text.lines())[..] {
            [HEADER, then, _] if then != boot => Self::Rebooted,
            [HEADER, _, "running"] => Self::Interrupted,
            [HEADER, _, time] => time.parse().map_or(Self::Unwatched, Self::Answered),
            _ => Self::Unwatched,
        }
    }

    /// Writes the file. This call blocks, and a failure is only logged.
    pub(crate) fn save(self, data_dir: &Path) {
        let state = match self {
            Self::Unwatched => "-".to_owned(),
            Self::Answers(_) | Self::Interrupted => "running".to_owned(),
            Self::Answered(time) => time.to_string(),
            Self::Rebooted => return,
        };
        let text = format!("{HEADER}\n{}\n{state}\n", this_boot());
        if let Err(error) = file::replace(&data_dir.join(FILE), text.as_bytes(), Replace::DURABLE) {
            tracing::warn!(%error, "cannot record the member's last run");
        }
    }

    pub(crate) const fn last_answer(self) -> Option<u64> {
        match self {
            Self::Answers(time) | Self::Answered(time) => Some(time),
            Self::Unwatched | Self::Interrupted | Self::Rebooted => None,
        }
    }

    /// Corrects the `ending` of a process that has no service manager to start it after a boot.
    pub(crate) const fn explain(self, ending: Ending) -> Ending {
        match (self, ending) {
            (Self::Rebooted, Ending::Stopped | Ending::Unknown)
            | (Self::Interrupted, Ending::Unknown) => Ending::Crashed,
            _ => ending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Ending::{Crashed, NotEnded, Stopped, Unknown};
    use super::*;

    #[test]
    fn a_stop_outlasts_the_agent_but_not_the_boot() {
        for (state, boot, expected) in [
            ("17", "a 1", [Stopped, Unknown]),
            ("-", "a 1", [Stopped, Unknown]),
            ("running", "a 1", [Stopped, Crashed]),
            ("17", "b 1", [Crashed, Crashed]),
            ("-", "a 2", [Crashed, Crashed]),
        ] {
            let last = LastRun::parse(&format!("quorate-member-run/v1\na 1\n{state}\n"), boot);
            assert_eq!([Stopped, Unknown].map(|it| last.explain(it)), expected, "{state} {boot}");
            assert_eq!(last.explain(NotEnded), NotEnded);
        }
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(LastRun::load(directory.path()), LastRun::Unwatched);
        LastRun::Answered(17).save(directory.path());
        assert_eq!(LastRun::load(directory.path()), LastRun::Answered(17));
    }
}
