//! The real binary under real faults; `quorate_tests::robustness` describes a run.
//!
//! `QUORATE_FAULT_RUNS=500` sets the number of runs, and `QUORATE_TEST_SEED` the first seed. With enough runs to cycle
//! through all failpoints, a process must have been killed or stopped at each. It needs root, `ip`, `nft`, `mkfs.ext4`,
//! `cc` and Debian's libfaketime; without one of them it says so and proves nothing.

use std::path::Path;

use quorate_attest::failpoint::Failpoint;
use quorate_tests::binary;
use quorate_tests::client::random;
use quorate_tests::robustness::fault::probe;
use quorate_tests::robustness::plan::seeds_for_all_points;
use quorate_tests::robustness::summary::Summary;

/// Runs in CI.
const RUNS: usize = 20;

fn given<T: std::str::FromStr>(variable: &str) -> Option<T> {
    std::env::var(variable).ok().and_then(|text| text.parse().ok())
}

#[test]
#[ignore = "20 runs take minutes"]
fn injected_faults_break_no_guarantee() {
    if !cfg!(debug_assertions) {
        return eprintln!("robustness: LEFT OUT, an optimised build has no failpoints");
    }
    let wanted = given("QUORATE_FAULT_RUNS").unwrap_or(RUNS);
    // Small enough to be typed.
    let first = given("QUORATE_TEST_SEED").unwrap_or_else(|| u32::from_le_bytes(random()).into());
    if let Err(lacks) = probe() {
        return eprintln!("robustness: LEFT OUT, this system cannot: {lacks}");
    }
    let summary = Summary::of(first, wanted);
    eprintln!("robustness: {summary}");
    eprintln!("evidence robustness: {}\nThe first seed was {first}.", summary.in_short());
    let unreached = summary.unreached();
    if !unreached.is_empty() {
        eprintln!("robustness: not reached: {unreached:?}");
    }
    assert!(summary.failed.is_empty(), "a promise was broken: {:?}", summary.failed);
    assert_eq!(summary.valid, wanted, "too few runs prove anything");
    assert!(wanted < RUNS || unreached.is_empty(), "failpoints that no run reaches: {unreached:?}");
    let spared = summary.spared();
    let are_all_ordered = wanted >= seeds_for_all_points();
    assert!(!are_all_ordered || spared.is_empty(), "nobody was killed or stopped at {spared:?}");
}

#[test]
#[ignore = "looks into the optimised binary"]
fn a_released_binary_knows_no_failpoint() {
    if !binary::is_optimised() {
        return eprintln!("robustness: LEFT OUT, {} names no optimised quorate", binary::VARIABLE);
    }
    // openraft has a notification of the same name.
    let own = Failpoint::ALL.iter().filter(|point| **point != Failpoint::LogPurged);
    let names = own.map(|point| format!("{point:?}"));
    let names: Vec<String> = names.chain(["QUORATE_FAILPOINTS".to_owned()]).collect();
    let text = |path: &Path| {
        let bytes = std::fs::read(path).expect("the binary");
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let released = text(&binary::quorate());
    let known: Vec<&String> = names.iter().filter(|name| released.contains(*name)).collect();
    assert!(known.is_empty(), "{known:?}");
    // The same look finds them where they are.
    if cfg!(debug_assertions) {
        let debug = text(&binary::of_this_build());
        assert!(names.iter().all(|name| debug.contains(name)));
    }
}
