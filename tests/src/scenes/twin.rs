//! An agent's disk is copied right after its claim. The agent acts, and dies before its report
//! arrives; the copy takes its place.

use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::scenario::restore_folder;
use crate::seed::Seed;

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    replaced(Crew::enrol(Council::found(chance, |_| {})))
}

/// The same, and the first coordinator that is asked reports the claim as free.
pub(super) fn lied_to(chance: Seed) -> Vec<String> {
    let mut crew = Crew::enrol(Council::with_one_byzantine(chance));
    crew.api.faulty = Some(1);
    replaced(crew)
}

fn replaced(mut crew: Crew) -> Vec<String> {
    let copy = crew.folder.with_extension("copy");
    crew.api.copy = Some((crew.folder.clone(), copy.clone()));
    crew.order(Kind::CleanDisk);
    drop(crew.live(None));
    crew.api.copy = None;
    restore_folder(&copy, &crew.folder);
    drop(crew.live(None));
    crew.adjourn()
}
