//! The file `positions`: the members' last known positions, saved while there is no quorum.
//!
//! Without a quorum a position cannot be replicated, and a recovery restarts this coordinator. The
//! file lets the operators see the data loss before they sign. It holds the agents' signed
//! `quorate-position/v1` notes, one after the other.

use std::{collections::BTreeMap, io, path::Path};

use quorate_attest::{position::Position, signed::Signed};
use quorate_platform::state_file::Header;

use super::notes::{self, Notes};

/// The file's name in the data directory.
pub const FILE: &str = "positions";
/// It has room for more than 30,000 agents.
const POSITIONS: Notes<Position> = notes::format(FILE, Header::None).up_to(16 << 20);

/// Reads the saved positions; none if there is no file. The signatures are not verified.
pub fn read(data_dir: &Path) -> io::Result<Vec<Signed<Position>>> {
    POSITIONS.inside(data_dir).read().map(Option::unwrap_or_default)
}

/// Adds `newest` to the file. Agents that this process has not heard from keep their saved position.
pub(crate) fn save(data_dir: &Path, newest: &[Signed<Position>]) -> io::Result<()> {
    // A damaged file is replaced.
    let saved = read(data_dir).unwrap_or_default();
    let all = saved.iter().chain(newest).map(|signed| (&signed.statement.agent, signed));
    let of_agent: BTreeMap<_, _> = all.collect();
    POSITIONS.inside(data_dir).write(&of_agent.into_values().cloned().collect())
}

/// Removes the file, whose positions go out of date once the quorum is back.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    POSITIONS.inside(data_dir).remove()
}
