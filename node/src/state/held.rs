//! `gate.held`, `gate.halted` and `gate.lock`, which enforce a hold while the agent does not answer.
//!
//! `gate.held` exists from before the stop is confirmed until nothing depends on it. A gate takes the
//! lock in shared mode before it looks for the file, and keeps it until exec. The agent confirms a
//! stop only if it can take the lock exclusively, so a gate that saw no hold cannot start the
//! member afterwards.
//!
//! `gate.halted` has the hold of a voted `halt`. It is a file of its own, so that no release ends a halt, and no
//! `resume` ends an operator's hold. Its stop is never signed: no declaration can rest on it, so it ends at once.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_member::host::durable;
use quorate_platform::state_file::{AssumeSafe, Body, Format, Found, Header};

use super::hold::Hold;
use super::stopped;

/// The reason why an action that would start a halted member is refused.
pub(crate) const HALTED: &str = "its member is halted; decide `resume` first, after a `quorate agent \
                                 hold` if it must not start yet";

/// The name of `gate.halted` during a [`LiftedHalt`].
const LIFTED: &str = "gate.halted.lifted";

const FILE: Format<Hold, AssumeSafe> = format(
    "gate.held",
    "the member counts as held; run `quorate agent hold`, then `quorate agent release`",
);
const HALT: Format<Hold, AssumeSafe> =
    format("gate.halted", "the member counts as halted until a `resume`");

const fn format(name: &'static str, advice: &'static str) -> Format<Hold, AssumeSafe> {
    let body = Body::Text(Hold::lines, Hold::parse_lines);
    Format::new(name, Header::Checked("quorate-hold", 2..=2), body, advice)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HeldFile {
    /// Nothing holds the member.
    None,
    /// This hold does.
    Held(Hold),
    /// Something does that cannot be read.
    Unreadable,
}

impl From<Found<Hold>> for HeldFile {
    fn from(found: Found<Hold>) -> Self {
        match found {
            Found::Missing => Self::None,
            Found::Intact(hold) => Self::Held(hold),
            Found::Damaged => Self::Unreadable,
        }
    }
}

/// Reads `gate.held`.
pub(crate) fn read(data_dir: &Path) -> io::Result<HeldFile> {
    FILE.inside(data_dir).read().map(HeldFile::from)
}

/// Writes it, durably.
pub(crate) fn write(data_dir: &Path, hold: &Hold) -> io::Result<()> {
    FILE.inside(data_dir).write(hold)
}

/// Takes it away, durably.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    FILE.inside(data_dir).remove()
}

/// Reads `gate.halted`.
pub(crate) fn read_halt(data_dir: &Path) -> io::Result<HeldFile> {
    HALT.inside(data_dir).read().map(HeldFile::from)
}

/// Returns whether the member is known to be halted. A file that cannot be opened only closes the gate.
pub(crate) fn is_halted(data_dir: &Path) -> bool {
    read_halt(data_dir).is_ok_and(|file| file != HeldFile::None)
}

/// Begins a halt, durably.
pub(crate) fn begin_halt(data_dir: &Path, hold: &Hold) -> io::Result<()> {
    HALT.inside(data_dir).write(hold)
}

/// Ends a halt, durably. The member does not count as crashed afterwards.
pub(crate) fn end_halt(data_dir: &Path) -> io::Result<()> {
    stopped::record(data_dir);
    HALT.inside(data_dir).remove()
}

/// A halt that is set aside while a command runs. It returns when this is dropped, or at the agent's next start.
#[derive(Debug)]
pub(crate) struct LiftedHalt(PathBuf);

impl LiftedHalt {
    /// Opens the gate, if the member is halted.
    pub(crate) fn begin(data_dir: &Path) -> io::Result<Option<Self>> {
        if !is_halted(data_dir) {
            return Ok(None);
        }
        stopped::record(data_dir);
        fs::rename(HALT.inside(data_dir).path(), data_dir.join(LIFTED))?;
        Ok(Some(Self(data_dir.to_owned())))
    }

    /// Ends the halt, durably.
    pub(crate) fn end(self) -> io::Result<()> {
        durable::remove(&self.0.join(LIFTED))
    }
}

impl Drop for LiftedHalt {
    fn drop(&mut self) {
        if let Err(error) = restore_halt(&self.0) {
            tracing::error!(%error, "cannot halt the member again; restart this agent");
        }
    }
}

/// Puts a halt back that was lifted for a command, unless that has succeeded.
pub(crate) fn restore_halt(data_dir: &Path) -> io::Result<()> {
    durable::ignore_missing(fs::rename(data_dir.join(LIFTED), HALT.inside(data_dir).path()))
}

/// Returns whether a hold or a halt may keep the member stopped.
pub(crate) fn keeps_stopped(data_dir: &Path) -> bool {
    !matches!((read(data_dir), read_halt(data_dir)), (Ok(HeldFile::None), Ok(HeldFile::None)))
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn a_lifted_halt_returns_after_a_failure_or_a_crash_and_not_after_a_success() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        fs::write(data_dir.join("gate.halted"), "").unwrap();
        let lift = || LiftedHalt::begin(data_dir).unwrap().unwrap();
        let lifted = lift();
        assert!(!is_halted(data_dir));
        drop(lifted);
        let _crashed = std::mem::ManuallyDrop::new(lift());
        restore_halt(data_dir).unwrap();
        lift().end().unwrap();
        restore_halt(data_dir).unwrap();
        assert!(!is_halted(data_dir));
    }

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/hold-v2");
        assert_frozen(&FILE, frozen);
        assert_frozen(&HALT, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../tests/fixtures/released/agent-n3/data/gate.held"),
            frozen,
        );
    }
}
