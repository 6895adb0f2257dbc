//! One seed gives the same trace in two fresh processes, byte for byte.

use std::process::Command;

/// The trace and the verdict of one short run.
fn trace(seed: &str) -> Vec<u8> {
    let run = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--reproduce", seed, "--storm", "3"])
        .output()
        .expect("the simulation runs");
    let text = String::from_utf8_lossy(&run.stdout);
    assert!(run.status.success(), "{text}{}", String::from_utf8_lossy(&run.stderr));
    run.stdout
}

/// Seeds that found a bug without Byzantine coordinators: a wrong debug assertion in openraft when a
/// sending leader stepped down (7012), and a hang when a disk failed during startup (the last two).
/// A seed changes its meaning with the simulator, so most bugs also have a test of their own.
const HONEST: [u64; 10] =
    [7_000, 7_001, 7_002, 7_003, 7_004, 7_005, 7_006, 7_012, 20_008, 3_951_930_818];
/// Seeds that found a bug with Byzantine coordinators. In the product: a replacement coordinator
/// accepted no earlier void and cosigned nothing (60000); a leader that was briefly an hour ahead kept
/// an entry that all others refused (1976941947); a removed coordinator kept answering agents
/// (2164086867); one that had refused a decision never fetched the head that certified it (227041371).
/// The other five found bugs in the simulator's own checks.
const KEPT: [u64; 9] = [
    50_013,
    60_000,
    1_817_624_466,
    1_185_698_328,
    1_976_941_947,
    2_164_086_867,
    227_041_371,
    57_276_204,
    4_184_723_554,
];

#[test]
#[ignore = "minutes: whole courses of events"]
fn the_kept_seeds_break_no_guarantee() {
    let honest = HONEST.map(|seed| (seed, Some("--honest")));
    let kept: Vec<_> = honest.into_iter().chain(KEPT.map(|seed| (seed, None))).collect();
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for some in kept.chunks(kept.len().div_ceil(processors)) {
            scope.spawn(|| some.iter().for_each(|(seed, cast)| holds(*seed, *cast)));
        }
    });
}

/// Runs a seed as it was found.
fn holds(seed: u64, cast: Option<&str>) {
    let run = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--reproduce", &seed.to_string(), "--json"])
        .args(cast)
        .output()
        .expect("the simulation runs");
    let text = String::from_utf8_lossy(&run.stdout);
    eprintln!("{text}");
    assert!(run.status.success(), "{text}{}", String::from_utf8_lossy(&run.stderr));
}

#[test]
fn the_same_seed_gives_the_same_trace_and_another_seed_another() {
    let (first, second) = (trace("11"), trace("11"));
    assert!(first.len() > 1_000, "hardly anything happened");
    let texts = [&first, &second].map(|trace| String::from_utf8_lossy(trace));
    let difference = texts[0].lines().zip(texts[1].lines()).find(|(one, other)| one != other);
    assert!(first == second, "two runs of one seed differ, first in {difference:#?}");
    assert!(first != trace("12"), "the seed decides nothing");
}

#[test]
#[ignore = "two runs of some minutes"]
fn the_real_voter_decides_and_its_seed_gives_the_same_trace() {
    let run = || {
        let arguments = ["--reproduce", "6", "--recovery", "--storms", "2", "--storm", "60"];
        let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
        String::from_utf8(run.expect("the simulation runs").stdout).expect("text")
    };
    let first = run();
    assert!(
        first.contains("the cluster has its full size") && !first.contains("VIOLATED"),
        "{first}"
    );
    assert!(first == run(), "two runs of one seed differ");
}

#[test]
fn a_seed_that_times_out_is_killed_and_reported_with_its_reproduce_command() {
    let run = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--seeds", "1", "--from", "11", "--storm", "3", "--within", "0"])
        .output()
        .expect("the simulation runs");
    assert!(!run.status.success());
    let text = String::from_utf8_lossy(&run.stderr);
    assert!(text.contains("VIOLATED no verdict: killed"), "{text}");
    assert!(text.contains("--storm 3 --reproduce 11"), "{text}");
}

#[test]
fn lifecycle_stories_break_no_guarantee() {
    std::thread::scope(|scope| {
        for seed in [5, 6] {
            scope.spawn(move || holds(seed, Some("--lifecycle")));
        }
    });
}

/// The first seed's restore loses a second declaration, and the other's loses the outcome of the only one.
#[test]
#[ignore = "two whole stories"]
fn a_settled_survivor_is_not_declared_again() {
    for seed in [1_770_881_380, 1_770_881_289] {
        holds(seed, Some("--lifecycle"));
    }
}

/// Runs a seed with Byzantine parties, and returns its trace.
fn with_parties(count: &str, seed: &str) -> String {
    let arguments = ["--parties", count, "--storm", "3", "--reproduce", seed];
    let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
    let run = run.expect("the simulation runs");
    let trace = String::from_utf8(run.stdout).expect("text");
    assert!(run.status.success(), "{trace}{}", String::from_utf8_lossy(&run.stderr));
    trace
}

#[test]
fn three_of_four_parties_remove_a_censoring_leader_and_ban_its_validator() {
    let trace = with_parties("4", "6");
    assert!(trace.contains("all tell lie-censors") && trace.contains("ignores c1"), "{trace}");
}

#[test]
#[ignore = "half a minute"]
fn no_host_runs_a_script_twice_or_without_consent_despite_crashes_and_a_byzantine_party() {
    let arguments = ["--parties", "4", "--runs", "--storm", "20", "--reproduce", "1"];
    let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
    let trace = String::from_utf8(run.expect("the simulation runs").stdout).expect("text");
    assert!(trace.contains("agent-kill") && trace.contains("Started"), "{trace}");
    assert!(trace.ends_with("no violation\n"), "{trace}");
}

#[test]
#[ignore = "half a minute"]
fn two_of_seven_parties_prevent_neither_a_ban_nor_their_expulsion() {
    let trace = with_parties("7", "2");
    assert!(trace.contains("the Byzantine parties are expelled"), "{trace}");
}

#[test]
#[ignore = "two runs of half a minute"]
fn agents_start_a_cluster_and_keep_its_outcast_stopped_and_the_seed_gives_the_same_trace() {
    let run = || {
        let arguments = ["--members", "--storm", "20", "--reproduce", "1"];
        let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
        String::from_utf8(run.expect("the simulation runs").stdout).expect("text")
    };
    let first = run();
    assert!(first.contains("starts alone") && first.ends_with("no violation\n"), "{first}");
    assert!(first == run(), "two runs of one seed differ");
}
