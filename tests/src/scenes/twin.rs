//! An agent's disk is copied right after its claim, and the copy runs after the original or beside it.

use std::time::Duration;

use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::{Crew, runtime};
use crate::scenario::restore_folder;
use crate::seed::Seed;
use crate::sim::founding::cluster;

/// The agent acts, and dies before its report arrives; the copy takes its place.
pub(super) fn play(chance: Seed) -> Vec<String> {
    replaced(Crew::enrol(Council::found(chance, |_| {})))
}

/// The same, and the first coordinator that is asked reports the claim as free.
pub(super) fn lied_to(chance: Seed) -> Vec<String> {
    let mut crew = Crew::enrol(Council::with_one_byzantine(chance));
    crew.api.faulty = Some(1);
    replaced(crew)
}

/// The copy starts on another host while the original acts. The original's report is lost.
pub(super) fn side_by_side(chance: Seed) -> Vec<String> {
    let mut crew = Crew::enrol(Council::found(chance, |_| {}));
    let copy = crew.copy(crew.folder.with_extension("copy"));
    crew.api.copy = Some((crew.folder.clone(), copy.folder.clone()));
    crew.order(Kind::CleanDisk);
    let is_free = async || {
        let council = crew.api.council.lock().await;
        council.machine().state().ledger().is_some_and(|ledger| ledger.slot(&cluster()).is_none())
    };
    let original = async {
        drop(crew.work().await);
        is_free().await
    };
    let clone = async {
        while !copy.folder.exists() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tokio::time::timeout(Duration::from_secs(10), copy.work()).await
    };
    let (was_free, _) = runtime().block_on(futures::future::join(original, clone));
    drop(copy);
    let early = "single-effect: the copy freed the slot while the original was acting".to_owned();
    crew.adjourn().into_iter().chain(was_free.then_some(early)).collect()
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
