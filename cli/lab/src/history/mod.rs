//! `quorate system test`: runs histories of faults and recoveries on a [`Lab`].
//!
//! A history is a list of [`step`]s: one of the fixed [`checks`], one that [`draw`] makes from a seed,
//! or the user's. The [`engine`] injects its faults, the [`operator`] runs the commands that Quorate
//! prints, and the [`checker`] judges by the clients' records and the signed [`log`].
//! A [`chain`] has its own steps, engine and checker, and so have the [`everyday`] events.

mod chain;
mod checker;
mod checks;
mod draw;
mod engine;
mod event;
mod everyday;
mod export;
mod log;
mod operator;
mod page;
mod printed;
mod refusal;
mod report;
mod shrink;
mod step;
mod testbed;
mod violation;
mod watch;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_ops::clock::ms_of;
use quorate_ops::failure::Failure;

use self::checks::Sequence;
use self::engine::Trial;
pub use self::everyday::{EverydayReport, Row};
use self::report::EventKind;
pub use self::report::{Entry, Gaps, Report, TestVerdict, Totals};
use self::step::{History, Vocabulary};
use self::violation::{Checked, Part};
use crate::threads::share;
use crate::{Lab, Subject};

/// The histories to run.
#[derive(Debug)]
pub enum CampaignPlan {
    /// The named checks.
    Checks,
    /// `count` random histories, with the seeds from `seed` on.
    #[allow(missing_docs, reason = "the variant describes its fields")]
    Random { count: u64, seed: u64 },
    /// The text of one history.
    Steps(String),
}

/// Runs the histories of one kind of system. A value is one deployment.
trait Engine<'a>: Sized {
    type Verb: Vocabulary;

    /// Returns the named checks, grouped by deployment.
    fn checks(subject: &Subject) -> Vec<&'static Sequence>;

    /// Returns the history of `seed`.
    fn draw(subject: &Subject, seed: u64) -> Result<History<Self::Verb>, String>;

    /// Refuses a user's history that does not suit the system.
    fn admit(subject: &Subject, history: &History<Self::Verb>) -> Result<(), String>;

    /// Lists the kinds of event that a campaign counts.
    fn event_kinds(subject: &Subject) -> Vec<EventKind>;

    /// Deploys the system for `history`. `limit` is the time for each recovery.
    fn begin(
        subject: &'a Subject,
        history: &History<Self::Verb>,
        limit: Duration,
        keeps_logs: bool,
    ) -> Checked<Self>;

    /// Runs the steps of `history`, after those of earlier calls.
    fn run(&mut self, history: &History<Self::Verb>) -> Checked;

    /// Makes the last check.
    fn finish(&mut self) -> Checked;

    /// Returns the kinds of event that have happened.
    fn events(&self) -> Vec<&'static str>;

    fn lab(&self) -> &Lab;

    /// Returns the parts of a system file that an effective action has relied on.
    fn used_parts(&self) -> Vec<Part> {
        Vec::new()
    }

    /// Returns the steps and requirements left out since the last call.
    fn take_gaps(&mut self) -> Gaps;

    /// Copies the logs of all hosts to a folder that outlasts the lab.
    fn keep_logs(&self) -> Option<PathBuf>;
}

/// One run of the command.
pub struct Campaign<'a> {
    /// The system to test.
    pub subject: &'a Subject,
    /// The system as the user named it.
    pub system: &'a str,
    /// The number of deployments at a time.
    pub jobs: usize,
    /// The operator's time for each recovery.
    pub limit: Duration,
    /// The most runs that shorten one failing random history.
    pub shrink_runs: usize,
    /// Whether the logs of a history that passes are kept too.
    pub keeps_logs: bool,
}

/// The work of one thread at a time.
enum Job<V> {
    Checks(Vec<(&'static str, History<V>)>),
    History(Option<u64>, History<V>),
}

impl<'a> Campaign<'a> {
    /// Runs `plan`, and calls `show` with each result as soon as it is known.
    pub fn run(&self, plan: CampaignPlan, show: impl FnMut(&Entry)) -> Result<Report, Failure> {
        if self.subject.chain().is_some() {
            self.run_on::<chain::Trial>(plan, show)
        } else {
            self.run_on::<Trial<'a>>(plan, show)
        }
    }

    fn run_on<E: Engine<'a>>(
        &self,
        plan: CampaignPlan,
        show: impl FnMut(&Entry),
    ) -> Result<Report, Failure> {
        let jobs = jobs::<E>(plan, self.subject).map_err(Failure::usage)?;
        crate::check(self.subject)?;
        let results =
            share(&jobs, self.jobs, |job, _: &mut (), send| self.work::<E>(job, send), show);
        Ok(Report::new(self.system, self.subject, E::event_kinds(self.subject), results))
    }

    fn work<E: Engine<'a>>(&self, job: &Job<E::Verb>, send: &dyn Fn(Entry)) {
        let send = |mut entry: Entry| {
            entry.name_command(self.system);
            send(entry);
        };
        match job {
            Job::Checks(checks) => self.in_turn::<E>(checks, true, |mut entry| {
                entry.require_all_steps();
                send(entry);
            }),
            Job::History(seed, history) => send(self.history::<E>(*seed, history)),
        }
    }

    /// Runs `parts` on one deployment. After one has failed, the others are skipped.
    fn in_turn<E: Engine<'a>>(
        &self,
        parts: &[(&str, History<E::Verb>)],
        keeps_logs: bool,
        mut send: impl FnMut(Entry),
    ) {
        let (mut trial, mut steps, mut failed) = (None::<E>, Vec::new(), None);
        for (at, (name, part)) in parts.iter().enumerate() {
            steps.push(part.to_string());
            let (began, mut entry) = (Instant::now(), Entry::passed(*name, steps.join(", ")));
            if let Some(failed) = failed {
                entry.result = TestVerdict::Skipped;
                entry.cause = Some(format!("it continues from \"{failed}\", which failed"));
                send(entry);
                continue;
            }
            let is_last = at + 1 == parts.len();
            let begin = || E::begin(self.subject, part, self.limit, keeps_logs);
            let begun = trial.take().map_or_else(begin, Ok);
            let result = begun.and_then(|begun| {
                let trial = trial.insert(begun);
                trial.lab().progress(format_args!("running \"{name}\""));
                trial.run(part)?;
                if is_last { trial.finish() } else { Ok(()) }
            });
            entry.duration_ms = ms_of(began.elapsed());
            if let Some(trial) = &mut trial {
                (entry.events, entry.gaps) = (trial.events(), trial.take_gaps());
                entry.used_parts = trial.used_parts();
            }
            if keeps_logs && (result.is_err() || (is_last && self.keeps_logs)) {
                entry.logs = trial.as_ref().and_then(E::keep_logs);
            }
            if let Err(violation) = result {
                if let Some(trial) = &trial {
                    trial.lab().keep_open(&violation.cause);
                }
                entry.fail(&violation, self.subject.as_written());
                failed = Some(name);
            }
            send(entry);
        }
    }

    /// Runs one history, and shortens a random one if it fails.
    fn history<E: Engine<'a>>(&self, seed: Option<u64>, history: &History<E::Verb>) -> Entry {
        let name = seed.map_or_else(|| "steps".to_owned(), |seed| format!("seed {seed}"));
        let once = |history: &History<E::Verb>, keeps_logs| {
            let mut result = Entry::passed(&name, history.to_string());
            self.in_turn::<E>(&[(name.as_str(), history.clone())], keeps_logs, |entry| {
                result = entry;
            });
            result
        };
        let mut entry = once(history, true);
        entry.seed = seed.map(|seed| seed.to_string());
        if entry.result == TestVerdict::Failed && seed.is_some() && self.shrink_runs > 0 {
            let fails =
                |shorter: &History<E::Verb>| once(shorter, false).requirement == entry.requirement;
            let shrunk = shrink::shrink(history, self.shrink_runs, fails);
            entry.shortest = Some(shrunk.history.to_string());
            entry.is_minimal = Some(shrunk.is_minimal);
        }
        entry
    }
}

fn jobs<'a, E: Engine<'a>>(
    plan: CampaignPlan,
    subject: &Subject,
) -> Result<Vec<Job<E::Verb>>, String> {
    let parse = |checks: &Sequence| {
        let parsed = checks.iter().map(|(name, steps)| Ok((*name, steps.parse()?)));
        parsed.collect::<Result<_, String>>().map(Job::<E::Verb>::Checks)
    };
    let draw = |seed| E::draw(subject, seed).map(|history| Job::History(Some(seed), history));
    match plan {
        CampaignPlan::Checks => E::checks(subject).into_iter().map(parse).collect(),
        CampaignPlan::Random { count, seed } => {
            (0..count).map(|at| draw(seed.wrapping_add(at))).collect()
        }
        CampaignPlan::Steps(steps) => {
            let refused = |why: String| format!("--steps: {why}");
            let history: History<E::Verb> = steps.parse().map_err(refused)?;
            E::admit(subject, &history).map_err(refused)?;
            Ok(vec![Job::History(None, history)])
        }
    }
}
