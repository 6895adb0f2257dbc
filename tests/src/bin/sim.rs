//! `sim`: runs the simulation over many seeds, or reproduces one.
//!
//! Each seed runs in its own process, where it always gives the same trace. `QUORATE_MUTANT=<name>` turns on one
//! mutant; `--mutants` tries each of them in its scene or in the simulation.

#![allow(clippy::print_stdout, reason = "this program is for people and scripts")]

use std::collections::BTreeMap;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::{ArgGroup, Parser};
use quorate_tests::client::random;
use quorate_tests::hunt::MutantResult;
use quorate_tests::mutants::{ALL, Mutant, of_disks, of_lifecycle, of_members};
use quorate_tests::scenes::Scene;
use quorate_tests::sim::options::RunOptions;
use quorate_tests::sim::run::run;
use quorate_tests::sim::summary::Summary;
use quorate_tests::sim::verdict::Verdict;

/// Names the mutant that a process runs with.
const MUTANT: &str = "QUORATE_MUTANT";

/// Runs the simulation over many seeds, or reproduces one
#[derive(Debug, Parser)]
#[command(name = "sim", args_override_self = true)]
#[command(group = ArgGroup::new("mode").required(true).multiple(true))]
struct Options {
    /// Run N seeds; with --mutants, at most N for each [default there: 100]
    #[arg(long, group = "mode", value_name = "N")]
    seeds: Option<u64>,
    /// Start seeds for N minutes
    #[arg(long, group = "mode", value_name = "N")]
    minutes: Option<u64>,
    /// Run one seed and print its trace
    #[arg(long, group = "mode", conflicts_with = "seeds", value_name = "SEED")]
    reproduce: Option<u64>,
    /// Try every mutant until it is caught
    #[arg(long, group = "mode")]
    mutants: bool,
    /// Run this scene instead of the simulation
    #[arg(long, conflicts_with_all = ["seeds", "minutes", "mutants"], value_name = "NAME")]
    #[arg(value_parser = |name: &str| Scene::named(name).ok_or("see tests/mutants.md"))]
    scene: Option<Scene>,
    /// With --minutes: continue until N hours are simulated or a guarantee is violated
    #[arg(long, value_name = "N")]
    simulated_hours: Option<u64>,
    /// Kill a seed's process after this time; the default is about fifty times its need
    #[arg(long, default_value_t = 900, value_name = "SECONDS")]
    within: u64,
    /// The first seed [default: random]
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Concurrent processes [default: the number of CPUs]
    #[arg(long, value_name = "N")]
    jobs: Option<u64>,
    /// The duration of the faults [default: 40]
    #[arg(long, value_name = "SECONDS")]
    storm: Option<u64>,
    /// Omit Byzantine coordinators, restored disks and declarations
    #[arg(long)]
    honest: bool,
    /// Use the defaults of `quorate init` and the real voter, lose all hosts but one, and have two operators recover
    #[arg(long)]
    recovery: bool,
    /// With --recovery: N storms with quiet minutes between them, in steps that skip idle time
    #[arg(long, requires = "recovery", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=60))]
    storms: Option<u32>,
    /// Play a random story of replaced hosts, new keys, restores, recoveries and returning disks
    #[arg(long, conflicts_with_all = ["scene", "storm", "honest", "recovery"])]
    lifecycle: bool,
    /// Bring members back on emptied, rolled-back and foreign disks, and check their starts and the signed loss
    #[arg(long, conflicts_with_all = ["scene", "storm", "honest", "recovery", "lifecycle"])]
    disks: bool,
    /// Let members crash, hang, and be held and started by hand, in a cluster that needs first and cold starts
    #[arg(long, conflicts_with_all = ["scene", "honest", "recovery", "lifecycle", "disks", "parties"])]
    members: bool,
    /// Run N organisations, from 4 to 7, of which (N - 1) / 3 use all their keys freely
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(4..=7))]
    #[arg(conflicts_with_all = ["scene", "honest", "recovery", "lifecycle", "disks", "mutants"])]
    parties: Option<u64>,
    /// With --parties: vote on `run` actions while honest agents and coordinators crash
    #[arg(long, requires = "parties")]
    runs: bool,
    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
    /// With --reproduce: log to standard error, filtered like RUST_LOG
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    match options.reproduce {
        Some(seed) => reproduce(seed, &options),
        None if options.mutants => hunt(&options),
        None => many(options.seeds.unwrap_or(u64::MAX), &options),
    }
}

impl Options {
    fn course(&self) -> RunOptions {
        let usual = RunOptions::default();
        let storm = self.storm.map_or(usual.storm, Duration::from_secs);
        if self.recovery {
            // The storm rule holds automation back during a deployment's first minute.
            let storm = self.storm.map_or(usual.storm * 3, Duration::from_secs);
            let storms = self.storms.unwrap_or(usual.storms);
            return RunOptions { storm, is_honest: true, is_recovery: true, storms, ..usual };
        }
        RunOptions {
            storm,
            is_honest: self.honest,
            is_lifecycle: self.lifecycle,
            is_disks: self.disks,
            is_members: self.members,
            parties: self.parties,
            is_runs: self.runs,
            ..usual
        }
    }

    fn within(&self) -> Duration {
        Duration::from_secs(self.within)
    }

    fn jobs(&self) -> u64 {
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        self.jobs.unwrap_or(processors).max(1)
    }

    fn first(&self) -> u64 {
        self.from.unwrap_or_else(|| u64::from(u32::from_le_bytes(random())))
    }
}

fn reproduce(seed: u64, options: &Options) -> ExitCode {
    if let Ok(name) = std::env::var(MUTANT) {
        if !ALL.iter().any(|mutant| mutant.name == name) {
            eprintln!("{MUTANT}: there is no mutant {name:?}; tests/mutants.md lists them");
            return ExitCode::from(2);
        }
        if !quorate_attest::mutant::AVAILABLE {
            eprintln!("{MUTANT}: this optimised build has no mutants; add --features mutants");
            return ExitCode::from(2);
        }
        quorate_attest::mutant::choose(&name);
    }
    if let Some(filter) = &options.log {
        // Real time says nothing here, and would make two logs of one seed differ.
        let log = tracing_subscriber::fmt().without_time().with_ansi(false);
        log.with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    let (verdict, trace) = match options.scene {
        Some(scene) => {
            let (course, violations) = (format!("--scene {}", scene.name), scene.play(seed));
            (Verdict { seed, course, violations, ..Verdict::default() }, scene.plot.to_owned())
        }
        None => run(seed, options.course()),
    };
    if options.json {
        println!("{}", verdict.to_json());
    } else {
        println!("{trace}\n{verdict}");
    }
    ExitCode::from(u8::from(!verdict.violations.is_empty()))
}

const HOUR_MS: u64 = 3_600_000;

fn many(seeds: u64, options: &Options) -> ExitCode {
    let first = options.first();
    let jobs = options.jobs();
    eprintln!("seeds from {first} on, {jobs} at once");
    let limit = options.minutes.map_or(Duration::MAX, |minutes| Duration::from_secs(minutes * 60));
    let least = Duration::from_secs(options.simulated_hours.unwrap_or_default() * 3_600);
    let begun = Instant::now();
    let (next, simulated_ms, is_broken) =
        (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    // A seed that is lost adds nothing to the simulated time: waiting for it then would never end.
    let is_enough = || {
        let simulated = Duration::from_millis(simulated_ms.load(Ordering::Relaxed));
        begun.elapsed() >= limit && (simulated >= least || is_broken.load(Ordering::Relaxed))
    };
    let course = options.course().to_string();
    let work = || {
        let mut verdicts = Vec::new();
        loop {
            let offset = next.fetch_add(1, Ordering::Relaxed);
            if offset >= seeds || is_enough() {
                return verdicts;
            }
            let verdict = in_a_process(first + offset, &course, None, options.within());
            let before = simulated_ms.fetch_add(verdict.simulated_ms, Ordering::Relaxed);
            let hours = (before + verdict.simulated_ms) / HOUR_MS;
            if hours > before / HOUR_MS {
                // Of a run that is stopped, this is what it has reached.
                eprintln!("{hours} simulated hours after {} seeds", offset + 1);
            }
            if !verdict.violations.is_empty() {
                is_broken.store(true, Ordering::Relaxed);
                eprintln!("{verdict}");
            }
            verdicts.push(verdict);
        }
    };
    let verdicts: Vec<Verdict> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker")).collect()
    });
    let summary = Summary::of(first, &verdicts, begun.elapsed(), least);
    if options.json {
        println!("{}", summary.to_json())
    } else {
        println!("{summary}");
        println!("evidence simulation{}: {}", row_suffix(options), summary.in_short());
    }
    ExitCode::from(u8::from(!summary.is_good()))
}

/// Returns what follows `simulation` in the name of a result, so that no mode replaces another's.
fn row_suffix(options: &Options) -> String {
    if options.lifecycle {
        "-lifecycle".to_owned()
    } else if options.disks {
        "-disks".to_owned()
    } else if options.members {
        "-members".to_owned()
    } else if let Some(count) = options.parties {
        format!("-{count}-parties{}", if options.runs { "-runs" } else { "" })
    } else if options.simulated_hours > Some(1) {
        "-long".to_owned()
    } else if options.recovery {
        "-recovery".to_owned()
    } else {
        String::new()
    }
}

/// Every mutant, until it is caught.
fn hunt(options: &Options) -> ExitCode {
    let (first, seeds) = (options.first(), options.seeds.unwrap_or(100));
    let all = if options.lifecycle {
        of_lifecycle()
    } else if options.disks {
        of_disks()
    } else if options.members {
        of_members()
    } else {
        ALL.to_vec()
    };
    eprintln!("seeds from {first} on, at most {seeds} for each of {} mutants", all.len());
    let place = |mutant: &Mutant| match mutant.scene {
        Some(scene) => format!("--scene {scene}"),
        // The default simulation recovers no cluster.
        None if mutant.breaks == "progress" && !options.recovery && !options.members => {
            "--lifecycle".to_owned()
        }
        None => options.course().to_string(),
    };
    let next = AtomicUsize::new(0);
    let work = || {
        let mut found: Vec<MutantResult> = Vec::new();
        while let Some(mutant) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
            let place = place(mutant);
            let caught = mutant.hunt(first, seeds, |name, seed| {
                in_a_process(seed, &place, name, options.within()).violations
            });
            eprintln!("{caught}");
            found.push(caught);
        }
        found
    };
    let found: Vec<MutantResult> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..options.jobs()).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker")).collect()
    });
    let caught = found.iter().filter(|caught| caught.after_seeds.is_some()).count();
    if options.json {
        println!("{}", serde_json::json!({ "caught": caught, "of": all.len(), "mutants": found }));
    } else if options.lifecycle || options.disks || options.members {
        println!("{caught} of {} mutants caught", all.len());
    } else {
        print_by_guarantee(&found);
        println!("evidence mutants: {caught} of {} caught", all.len());
    }
    ExitCode::from(u8::from(caught < all.len()))
}

/// How many of each guarantee's bugs were caught.
fn print_by_guarantee(found: &[MutantResult]) {
    let mut all: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for caught in found {
        let (good, of) = all.entry(caught.breaks).or_default();
        *good += usize::from(caught.after_seeds.is_some());
        *of += 1;
    }
    for (guarantee, (good, of)) in all {
        println!("evidence mutants/{guarantee}: {good} of {of} caught");
    }
}

/// One seed in a process of its own. A process that says nothing, or does not end, is a violation itself.
fn in_a_process(seed: u64, course: &str, mutant: Option<&str>, within: Duration) -> Verdict {
    let own = std::env::current_exe().expect("this program");
    let mut command = tokio::process::Command::new(own);
    command
        .args(["--reproduce", &seed.to_string(), "--json"])
        .args(course.split_whitespace())
        .envs(mutant.map(|name| (MUTANT, name)))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = runtime
        .expect("a runtime")
        .block_on(async { tokio::time::timeout(within, command.output()).await });
    let Ok(output) = ended else {
        return Verdict::lost(seed, course, &format!("killed, no end within {within:?}"));
    };
    let output = output.expect("a process");
    let said = String::from_utf8_lossy(&output.stdout);
    said.lines().last().and_then(Verdict::from_json).unwrap_or_else(|| {
        let error = String::from_utf8_lossy(&output.stderr);
        Verdict::lost(seed, course, &error.lines().take(6).collect::<Vec<_>>().join(" "))
    })
}
