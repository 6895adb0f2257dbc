//! The libFuzzer entry point. `QUORATE_FUZZ_TARGET` selects the target.
#![no_main]

use std::sync::LazyLock;

use quorate_fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let wanted = std::env::var("QUORATE_FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.iter().find(|(name, _)| *name == wanted);
    found.expect("QUORATE_FUZZ_TARGET names a folder of tests/fuzz/corpus").1
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    TARGET(input);
});
