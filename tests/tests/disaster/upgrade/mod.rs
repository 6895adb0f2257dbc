//! Rolling upgrades from the released program, and refused downgrades.

mod downgrade;
mod load;
mod rolling;

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::charter::Version;
use quorate_tests::deployment::{Adapter, Deployment, Options, Pace};

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Returns the `quorate` that was built from the released commit.
fn released() -> PathBuf {
    std::env::var_os("QUORATE_RELEASED_BINARY").expect("QUORATE_RELEASED_BINARY").into()
}

/// Starts a deployment that the released program has written and runs.
async fn start_released() -> Deployment {
    let options = Options {
        adapter: Adapter::Counted,
        pace: Pace::AsInit,
        rules: Version::V1,
        program: Some(released()),
        init_program: Some(released()),
        ..Options::of(3)
    };
    let mut deployment = options.build();
    deployment.start().await;
    deployment
}
