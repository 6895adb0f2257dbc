//! Two of four neo-go validators stop their consensus service, and the chain stalls.
//!
//! The figure is the time from the stall threshold to the next block, divided by the number of
//! validators that were restarted. The next primary is healthy, so the agents have to find a
//! stuck validator.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::neo::{Guarded, Options};
use quorate_harness::poll;
use serde_json::json;

use super::Scenario;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "view-change",
    figure: "view_change_seconds",
    limit: 15.0,
    measure: |quorate, directory| measure(quorate, directory, false),
};
/// The same among four parties, whose RPC ports are closed to each other. It needs root and `nft`.
pub(super) const PARTIES: Scenario = Scenario {
    name: "view-change-parties",
    figure: "parties_view_change_seconds",
    measure: |quorate, directory| measure(quorate, directory, true),
    ..SCENARIO
};

/// The neo adapter's default threshold at one-second blocks.
const STALL: Duration = Duration::from_secs(14);
const STUCK: [usize; 2] = [0, 3];

fn measure(quorate: &Path, directory: &Path, parties: bool) -> Result<f64> {
    let options = Options { namespaces: parties, parties, ..Options::default() };
    let guarded = Guarded::start(quorate, directory, options);
    let network = &guarded.network;
    network.wait_for_turn_of(2);
    network.stick(&STUCK);
    // A round that was under way may still finish.
    std::thread::sleep(STALL / 4);
    let height = network.height();
    let header = network.call(2, "getblockheader", json!([height, true]));
    let made = header.and_then(|header| header["time"].as_u64()).context("no block header")?;
    let threshold = UNIX_EPOCH + Duration::from_millis(made) + STALL;

    let grown = || (network.height() > height).then(SystemTime::now);
    let resumed = poll(Duration::from_secs(120), grown).context("the chain is still stalled")?;
    let tried = network.restarts().iter().sum::<usize>();
    ensure!(tried > 0, "the stall ended without a view change");
    let taken = resumed.duration_since(threshold).context("acted before the stall threshold")?;
    Ok(taken.as_secs_f64() / tried as f64)
}
