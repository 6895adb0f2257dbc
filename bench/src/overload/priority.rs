//! Measures goodput, and the time from a deciding vote to its certificate, at ten times the callers of the peak.
//!
//! Each round has four turns: the peak, the overload, decisions alone, and decisions during the overload. A flood yields
//! to decisions, so its goodput is measured in the turns without them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use super::caller::Callers;
use super::load::{WARM_UP, carry};
use crate::decisions::Decider;
use crate::deployment::Deployment;
use crate::report::{Machine, Spread, Times};
use crate::world::World;

/// The overload, as a multiple of the peak's callers.
const FACTOR: usize = 10;

/// The result of one run.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The callers with which most is done.
    pub callers: usize,
    /// Their accepted statements a second, round by round.
    pub peak_per_second: Vec<f64>,
    /// The same with ten times the callers.
    pub overloaded_per_second: Vec<f64>,
    /// From the last vote until an agent has the certified head, without other calls.
    pub idle: Spread,
    /// The same during the overload.
    pub overloaded: Spread,
    /// The machine, as it was before the run.
    pub machine: Machine,
}

/// Measures `rounds` rounds whose turns each take `lasts`.
pub async fn run(binary: &Path, directory: &Path, rounds: u32, lasts: Duration) -> Result<Report> {
    let machine = Machine::now();
    let root = directory.join("priority");
    let mut deployment = Deployment::init(binary, &root)?;
    let world = World::of_directory(&root)?;
    deployment.start_all().await?;
    let all = Arc::new(Callers::open(&deployment, &world).await?);
    let mut decider = Decider::new(&deployment, world).await?;
    let (callers, _) = super::peak(&all, lasts / 2).await?;
    let (mut peak_per_second, mut overloaded_per_second) = (Vec::new(), Vec::new());
    let (mut idle, mut overloaded) = (Times::new(), Times::new());
    for _ in 0..rounds {
        peak_per_second.push(carry(&all, callers, lasts).await?.accepted_per_second());
        let load = carry(&all, FACTOR * callers, lasts).await?;
        overloaded_per_second.push(load.accepted_per_second());
        idle.add(&decider.decide_for(&deployment, lasts).await?);
        // The flood is at its full strength when the first proposal is opened.
        let deciding = async {
            tokio::time::sleep(2 * WARM_UP).await;
            decider.decide_for(&deployment, lasts).await
        };
        let flood = carry(&all, FACTOR * callers, WARM_UP + lasts);
        let (_, times) = tokio::try_join!(flood, deciding)?;
        overloaded.add(&times);
    }
    let (idle, overloaded) = (idle.spread(), overloaded.spread());
    Ok(Report { callers, peak_per_second, overloaded_per_second, idle, overloaded, machine })
}
