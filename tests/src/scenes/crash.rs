//! An agent is killed repeatedly during an execution, and resumes from its journal.

use std::time::Duration;

use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::seed::Seed;

/// Plays the scene.
pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let crew = Crew::enrol(Council::found(Seed::fixed(chance.number()), |_| {}));
    for _ in 0..8 {
        crew.order(Kind::CleanDisk);
        for _ in 0..chance.below(3) {
            let killed_after = Duration::from_millis(chance.below(1_800));
            drop(crew.live(Some(killed_after)));
        }
        drop(crew.live(None));
    }
    crew.adjourn()
}
