//! `sim`: runs the simulation over many seeds, or reproduces one.
//!
//! Each seed runs in its own process, where it always gives the same trace. `QUORATE_MUTANT=<name>` turns on one
//! mutant; `--mutants` tries each of them in its scene or in the simulation.

#![allow(clippy::print_stdout, reason = "this program is for people and scripts")]

use std::collections::BTreeMap;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_attest::charter::Version;
use quorate_tests::client::random;
use quorate_tests::hunt::Caught;
use quorate_tests::mutants::{ALL, Mutant};
use quorate_tests::scenes::Scene;
use quorate_tests::sim::course::Course;
use quorate_tests::sim::run::run;
use quorate_tests::sim::summary::Summary;
use quorate_tests::sim::verdict::Verdict;

/// Names the mutant that a process runs with.
const MUTANT: &str = "QUORATE_MUTANT";

/// How long one seed may take: some fifty times what it needs.
const WITHIN: Duration = Duration::from_secs(900);

const USAGE: &str = "usage: sim --seeds N | --minutes N [--simulated-hours N] [--from SEED] [--jobs N] [--json]
       sim --reproduce SEED [--json]
       sim --scene NAME --reproduce SEED [--json]
       sim --mutants [--seeds N] [--from SEED] [--json]

--seeds N        so many seeds, fresh ones unless --from names the first
--minutes N      as many seeds as begin within so many minutes
--simulated-hours N
                 with --minutes: and until that long has passed inside, unless something broke by then
--within SECONDS how long one seed may take before its process is killed: 900 if not given
--reproduce SEED one seed, with its trace
--scene NAME     a short course of events instead of the simulation
--mutants        every mutant, each with at most N seeds: 100 if --seeds does not say
--jobs N         processes at once; as many as there are processors if not given
--storm SECONDS  for how long faults come and go: 40 if not given
--honest         without lying coordinators, agents' old disks and declarations of death
--rules N        the version of the charter's rules: 1 if not given
--recovery       the charter of `quorate init`, automation on, and all hosts but one lost; two operators recover
--json           the verdict as one line of JSON
--log FILTER     with --reproduce: what everybody logs, as RUST_LOG would choose it, on the standard error
";

/// The command-line options.
#[derive(Debug, Default)]
struct Asked {
    seeds: Option<u64>,
    minutes: Option<u64>,
    simulated_hours: Option<u64>,
    within: Option<u64>,
    from: Option<u64>,
    jobs: Option<u64>,
    reproduce: Option<u64>,
    storm: Option<u64>,
    log: Option<String>,
    scene: Option<Scene>,
    mutants: bool,
    honest: bool,
    rules: Option<Version>,
    recovery: bool,
    json: bool,
}

fn main() -> ExitCode {
    let Some(asked) = read(std::env::args().skip(1)) else {
        eprint!("{USAGE}");
        return ExitCode::from(2);
    };
    match (asked.reproduce, asked.seeds) {
        // A scene of many seeds is what the test of the scenes plays.
        (None, _) if asked.scene.is_some() => {
            eprint!("--scene wants --reproduce SEED\n{USAGE}");
            ExitCode::from(2)
        }
        (None, _) if asked.mutants => hunt(&asked),
        (Some(seed), None) => reproduce(seed, &asked),
        (None, Some(seeds)) => many(seeds, &asked),
        (None, None) if asked.minutes.is_some() => many(u64::MAX, &asked),
        _ => {
            eprint!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn read(mut args: impl Iterator<Item = String>) -> Option<Asked> {
    let mut asked = Asked::default();
    while let Some(arg) = args.next() {
        let place = match arg.as_str() {
            "--json" => {
                asked.json = true;
                continue;
            }
            "--honest" => {
                asked.honest = true;
                continue;
            }
            "--recovery" => {
                asked.recovery = true;
                continue;
            }
            "--rules" => {
                asked.rules = Some(Version::from_number(args.next()?.parse().ok()?)?);
                continue;
            }
            "--log" => {
                asked.log = Some(args.next()?);
                continue;
            }
            "--mutants" => {
                asked.mutants = true;
                continue;
            }
            "--scene" => {
                asked.scene = Some(Scene::named(&args.next()?)?);
                continue;
            }
            "--seeds" => &mut asked.seeds,
            "--minutes" => &mut asked.minutes,
            "--simulated-hours" => &mut asked.simulated_hours,
            "--within" => &mut asked.within,
            "--from" => &mut asked.from,
            "--jobs" => &mut asked.jobs,
            "--reproduce" => &mut asked.reproduce,
            "--storm" => &mut asked.storm,
            _ => return None,
        };
        *place = Some(args.next()?.parse().ok()?);
    }
    Some(asked)
}

impl Asked {
    fn course(&self) -> Course {
        let usual = Course::default();
        let storm = self.storm.map_or(usual.storm, Duration::from_secs);
        if self.recovery {
            // The storm rule holds automation back during a deployment's first minute.
            let storm = self.storm.map_or(usual.storm * 3, Duration::from_secs);
            return Course { storm, is_honest: true, rules: Version::LATEST, is_recovery: true };
        }
        let rules = self.rules.unwrap_or(usual.rules);
        Course { storm, is_honest: self.honest, rules, is_recovery: false }
    }

    fn within(&self) -> Duration {
        self.within.map_or(WITHIN, Duration::from_secs)
    }

    fn jobs(&self) -> u64 {
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        self.jobs.unwrap_or(processors).max(1)
    }

    fn first(&self) -> u64 {
        self.from.unwrap_or_else(|| u64::from(u32::from_le_bytes(random())))
    }
}

fn reproduce(seed: u64, asked: &Asked) -> ExitCode {
    if let Ok(name) = std::env::var(MUTANT) {
        if !ALL.iter().any(|mutant| mutant.name == name) {
            eprintln!(
                "{MUTANT}: there is no mutant {name:?}; docs/reference/mutants.md lists them"
            );
            return ExitCode::from(2);
        }
        if !quorate_attest::mutant::AVAILABLE {
            eprintln!("{MUTANT}: this optimised build has no mutants; add --features mutants");
            return ExitCode::from(2);
        }
        quorate_attest::mutant::choose(&name);
    }
    if let Some(filter) = &asked.log {
        // Real time says nothing here, and would make two logs of one seed differ.
        let log = tracing_subscriber::fmt().without_time().with_ansi(false);
        log.with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    let (verdict, trace) = match asked.scene {
        Some(scene) => {
            let (course, violations) = (format!("--scene {}", scene.name), scene.play(seed));
            (Verdict { seed, course, violations, ..Verdict::default() }, scene.plot.to_owned())
        }
        None => run(seed, asked.course()),
    };
    if asked.json {
        println!("{}", verdict.to_json());
    } else {
        println!("{trace}\n{verdict}");
    }
    ExitCode::from(u8::from(!verdict.violations.is_empty()))
}

const HOUR_MS: u64 = 3_600_000;

fn many(seeds: u64, asked: &Asked) -> ExitCode {
    let first = asked.first();
    let jobs = asked.jobs();
    eprintln!("seeds from {first} on, {jobs} at once");
    let limit = asked.minutes.map_or(Duration::MAX, |minutes| Duration::from_secs(minutes * 60));
    let least = Duration::from_secs(asked.simulated_hours.unwrap_or_default() * 3_600);
    let begun = Instant::now();
    let (next, simulated_ms, is_broken) =
        (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    // A seed that is lost adds nothing to the simulated time: waiting for it then would never end.
    let is_enough = || {
        let simulated = Duration::from_millis(simulated_ms.load(Ordering::Relaxed));
        begun.elapsed() >= limit && (simulated >= least || is_broken.load(Ordering::Relaxed))
    };
    let course = asked.course().to_string();
    let work = || {
        let mut verdicts = Vec::new();
        loop {
            let offset = next.fetch_add(1, Ordering::Relaxed);
            if offset >= seeds || is_enough() {
                return verdicts;
            }
            let verdict = in_a_process(first + offset, &course, None, asked.within());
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
    if asked.json {
        println!("{}", summary.to_json())
    } else {
        println!("{summary}");
        // A long run's result is stored beside that of CI's short runs.
        let name = if asked.simulated_hours > Some(1) { "simulation-long" } else { "simulation" };
        println!("evidence {name}: {}", summary.in_short());
    }
    ExitCode::from(u8::from(!summary.is_good()))
}

/// Every mutant, until it is caught.
fn hunt(asked: &Asked) -> ExitCode {
    let (first, seeds) = (asked.first(), asked.seeds.unwrap_or(100));
    eprintln!("seeds from {first} on, at most {seeds} for each of {} mutants", ALL.len());
    let place = |mutant: &Mutant| match mutant.scene {
        Some(scene) => format!("--scene {scene}"),
        None => asked.course().to_string(),
    };
    let next = AtomicUsize::new(0);
    let work = || {
        let mut found: Vec<Caught> = Vec::new();
        while let Some(mutant) = ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
            let place = place(mutant);
            let caught = mutant.hunt(first, seeds, |name, seed| {
                in_a_process(seed, &place, name, asked.within()).violations
            });
            eprintln!("{caught}");
            found.push(caught);
        }
        found
    };
    let found: Vec<Caught> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..asked.jobs()).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker")).collect()
    });
    let caught = found.iter().filter(|caught| caught.after_seeds.is_some()).count();
    if asked.json {
        println!("{}", serde_json::json!({ "caught": caught, "of": ALL.len(), "mutants": found }));
    } else {
        print_by_guarantee(&found);
        println!("evidence mutants: {caught} of {} caught", ALL.len());
    }
    ExitCode::from(u8::from(caught < ALL.len()))
}

/// How many of each guarantee's bugs were caught.
fn print_by_guarantee(found: &[Caught]) {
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
