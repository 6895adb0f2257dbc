//! Makes runs concurrently until enough of them are valid.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate_attest::failpoint::Failpoint;

use super::plan::{Fault, Plan, alike, points};
use super::run::{Verdict, run};

/// Runs at once: they wait for elections more than they compute.
const AT_ONCE: usize = 2;

/// The results of all runs.
#[derive(Debug, Default)]
pub struct Summary {
    /// Runs that ended.
    pub total: usize,
    /// Those that prove something.
    pub valid: usize,
    /// Those that broke a rule or did not heal, each with its seed.
    pub failed: Vec<u64>,
    /// Valid runs by the kind of their faults.
    pub kinds: BTreeMap<String, usize>,
    /// Places that some process has reached.
    pub reached: BTreeSet<Failpoint>,
    /// Places where one was killed or stopped, in valid runs.
    pub obeyed: BTreeSet<Failpoint>,
    /// All together.
    pub lasted: Duration,
}

impl Summary {
    /// Runs `wanted` seeds from `first`. An invalid run is repeated with another seed and the same fault, so that no
    /// failpoint is skipped, up to half as many extra runs. Call [`probe`](super::fault::probe) first: a missing tool
    /// is an error here.
    #[must_use]
    pub fn of(first: u64, wanted: usize) -> Self {
        let begun = Instant::now();
        let (tell, ended) = mpsc::channel();
        let mut summary = Self::default();
        let mut seeds: VecDeque<u64> = (first..).take(wanted).collect();
        let mut running = 0;
        let most = wanted + wanted.div_ceil(2);
        loop {
            let over = summary.total + summary.failed.len();
            while running < AT_ONCE
                && over + running < most
                && let Some(seed) = seeds.pop_front()
            {
                start(seed, tell.clone());
                running += 1;
            }
            if running == 0 {
                break;
            }
            let (seed, verdict) = ended.recv().expect("a run tells how it ended");
            running -= 1;
            match verdict {
                Ok(verdict) => {
                    summary.add(&verdict);
                    seeds.extend((!verdict.is_valid()).then(|| alike(seed)));
                }
                Err(why) => {
                    eprintln!("FAILED, {why}, REPRODUCE WITH: {}", reproduce(seed));
                    summary.failed.push(seed);
                }
            }
        }
        summary.lasted = begun.elapsed();
        summary
    }

    fn add(&mut self, verdict: &Verdict) {
        eprintln!("{verdict}");
        self.total += 1;
        self.reached.extend(&verdict.reached);
        if verdict.is_valid() {
            self.valid += 1;
            for fault in &verdict.happened {
                *self.kinds.entry(fault.kind().to_owned()).or_default() += 1;
                if let Fault::AtPoint(order) = fault {
                    self.obeyed.insert(order.point);
                }
            }
        }
    }

    /// Places that a run could reach and none did.
    #[must_use]
    pub fn unreached(&self) -> Vec<Failpoint> {
        points().filter(|point| !self.reached.contains(point)).collect()
    }

    /// Returns the failpoints at which no process was killed or stopped.
    #[must_use]
    pub fn spared(&self) -> Vec<Failpoint> {
        points().filter(|point| !self.obeyed.contains(point)).collect()
    }

    /// Returns the result for the testing page.
    #[must_use]
    pub fn in_short(&self) -> String {
        let (failed, all) = (self.failed.len(), points().count());
        format!(
            "{failed} of {} runs broke a guarantee, and {} were valid. A process was killed or stopped at {} of \
             {all} failpoints.",
            self.total + failed,
            self.valid,
            self.obeyed.len(),
        )
    }
}

type RunResult = (u64, Result<Verdict, String>);

/// Runs a seed on a thread and in a runtime of its own. One that panics has no verdict.
fn start(seed: u64, tell: mpsc::Sender<RunResult>) {
    let running = move || {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(run(Plan::of(seed)))
    };
    std::thread::spawn(move || {
        let joined = std::thread::spawn(running).join();
        let verdict = joined.unwrap_or_else(|_| Err("as it says above".to_owned()));
        tell.send((seed, verdict)).expect("somebody waits for it");
    });
}

fn reproduce(seed: u64) -> String {
    format!(
        "QUORATE_TEST_SEED={seed} QUORATE_FAULT_RUNS=1 cargo test --workspace --locked --test system \
         -- robustness:: --ignored --nocapture"
    )
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = points().count();
        let faults: Vec<String> =
            self.kinds.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        write!(
            out,
            "{} of {} runs broke a promise, {} valid, {} of {all} failpoints reached, a kill or a stop at {} of them, \
             {:.0} s; faults: {}",
            self.failed.len(),
            self.total + self.failed.len(),
            self.valid,
            all - self.unreached().len(),
            self.obeyed.len(),
            self.lasted.as_secs_f64(),
            faults.join(", "),
        )
    }
}
