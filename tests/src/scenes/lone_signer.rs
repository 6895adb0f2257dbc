//! One coordinator cosigns what the others do not, and offers it to an agent as a certificate.

use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::seed::Seed;

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let crew = Crew::enrol(Council::found(chance, |_| {}));
    crew.api.council.blocking_lock().cosigning.retain(|id| *id == 1);
    crew.order(Kind::CleanDisk);
    drop(crew.live(None));
    crew.adjourn()
}
