//! Rolling upgrades from the previous release, mixed clusters, and refused downgrades.

mod downgrade;
mod load;
mod mixed;
mod rolling;

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::charter::Version;
use quorate_tests::deployment::{Adapter, Options, Pace};

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Returns the `quorate` that was built from the previous release, a9f3728f.
fn released() -> PathBuf {
    std::env::var_os("QUORATE_RELEASED_BINARY").expect("QUORATE_RELEASED_BINARY").into()
}

/// Describes a deployment that the released program writes and runs.
fn released_options() -> Options {
    Options {
        adapter: Adapter::Counted,
        pace: Pace::AsInit,
        rules: Version::OLDEST_DECIDING,
        program: Some(released()),
        init_program: Some(released()),
        ..Options::of(3)
    }
}
