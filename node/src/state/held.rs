//! `gate.held` and `gate.lock`, which enforce a hold while the agent does not answer.
//!
//! The file exists from before the stop is confirmed until nothing depends on it. A gate takes the
//! lock in shared mode before it looks for the file, and keeps it until exec. The agent confirms a
//! stop only if it can take the lock exclusively, so a gate that saw no hold cannot start the
//! member afterwards.

use std::io;
use std::path::Path;

use quorate_platform::state_file::{AssumeSafe, Body, Format, Found, Header};

use super::hold::Hold;

const FILE: Format<Hold, AssumeSafe> = Format::new(
    "gate.held",
    Header::Checked("quorate-hold", 2..=2),
    Body::Text(Hold::lines, Hold::parse_lines),
    "the member counts as held; run `quorate agent hold`, then `quorate agent release`",
);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HeldFile {
    /// Nothing holds the member.
    None,
    /// This hold does.
    Held(Hold),
    /// Something does that cannot be read.
    Unreadable,
}

/// Reads the file.
pub(crate) fn read(data_dir: &Path) -> io::Result<HeldFile> {
    Ok(match FILE.inside(data_dir).read()? {
        Found::Missing => HeldFile::None,
        Found::Intact(hold) => HeldFile::Held(hold),
        Found::Damaged => HeldFile::Unreadable,
    })
}

/// Writes it, durably.
pub(crate) fn write(data_dir: &Path, hold: &Hold) -> io::Result<()> {
    FILE.inside(data_dir).write(hold)
}

/// Takes it away, durably.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    FILE.inside(data_dir).remove()
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/hold-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../tests/fixtures/released/agent-n3/data/gate.held"),
            frozen,
        );
    }
}
