//! A coordinator that has found its disk rolled back starts among peers that cannot tell (*sign-once*).

use std::time::Duration;

use quorate_coordinator::storage::rolled_back;

use super::coordinators::Coordinators;
use crate::seed::Seed;

/// Longer than a coordinator's start.
const STARTED: Duration = Duration::from_secs(5);

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut all = Coordinators::new(chance.number());
    let record = rolled_back::path(&all.stage.genesis.config(3).data_dir);
    std::fs::write(record, "a peer that is lost now had seen a larger head").expect("a file");
    while all.sim.elapsed() < STARTED {
        all.sim.step().expect("no host fails");
        all.stage.set_now(all.sim.elapsed());
    }
    let running: Vec<u64> = all.stage.live.borrow().keys().copied().collect();
    match running[..] {
        [1, 2] => Vec::new(),
        [.., 3] => vec!["sign-once: coordinator 3 takes part on a rolled-back disk".to_owned()],
        _ => vec![format!("progress: only the coordinators {running:?} take part")],
    }
}
