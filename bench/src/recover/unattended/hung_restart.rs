//! A replica of Redis is frozen with SIGSTOP. The figure is the time until it serves again.
//!
//! A server that never saves would not do: automation accepts no loss, and may not know that it holds no key.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use quorate_harness::poll;
use quorate_harness::redis::{Guarded, MEMBERS};

use super::Scenario;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "hung-restart", figure: "hung_restart_seconds", limit: 45.0, measure };

fn measure(quorate: &Path, directory: &Path) -> Result<f64> {
    Ok(recover(&Guarded::replicated(quorate, directory, &[]))?.as_secs_f64())
}

/// Freezes `n2`, and returns the time until its replacement answers. Blocks the thread.
pub(in crate::recover) fn recover(guarded: &Guarded) -> Result<Duration> {
    guarded.deployment.await_seen_up(&MEMBERS, "n2");
    let frozen = guarded.deployment.pid("n2");
    guarded.freeze("n2");
    let begin = Instant::now();
    let is_replaced = || guarded.serves("n2") && guarded.deployment.pid("n2") != frozen;
    let taken = poll(Duration::from_secs(180), || is_replaced().then(|| begin.elapsed()));
    let taken = taken.context("the member was not restarted")?;
    // A saturated host may delay one answer.
    let others_serve = || (guarded.serves("n1") && guarded.serves("n3")).then_some(());
    poll(Duration::from_secs(5), others_serve).context("another member does not serve")?;
    Ok(taken)
}
