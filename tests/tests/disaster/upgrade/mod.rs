//! Rolling upgrades from the released program, mixed clusters, and refused downgrades.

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

/// Returns the `quorate` that was built from a released commit.
fn released() -> PathBuf {
    std::env::var_os("QUORATE_RELEASED_BINARY").expect("QUORATE_RELEASED_BINARY").into()
}

/// Returns the newest rules version of that program.
fn released_rules() -> Version {
    let number = std::env::var("QUORATE_RELEASED_RULES").ok().and_then(|it| it.parse().ok());
    number.and_then(Version::from_number).expect("a rules version in QUORATE_RELEASED_RULES")
}

/// Returns whether the upgrade from that program ends with an amendment to newer rules.
fn has_newer_rules() -> bool {
    released_rules() < Version::LATEST
}

/// Describes a deployment that the released program writes and runs.
fn released_options() -> Options {
    Options {
        adapter: Adapter::Counted,
        pace: Pace::AsInit,
        rules: released_rules(),
        program: Some(released()),
        init_program: Some(released()),
        ..Options::of(3)
    }
}
