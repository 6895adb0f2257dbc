//! `quorate system test`: runs histories of faults and recoveries on a [`lab`](crate::lab).
//!
//! A history is a list of [`step`]s: one of the fixed [`checks`], one that [`draw`] makes from a seed,
//! or the user's. The [`engine`] injects its faults, the [`operator`] runs the commands that Quorate
//! prints, and the [`checker`] judges by the clients' records and the signed [`log`].

mod checker;
mod checks;
mod draw;
mod engine;
mod event;
mod log;
mod operator;
mod page;
mod printed;
mod report;
mod shrink;
mod step;
mod testbed;
mod violation;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};

use quorate_ops::failure::Failure;

use self::checks::Sequence;
use self::engine::Trial;
use self::event::Traits;
use self::report::Verdict;
pub(crate) use self::report::{Entry, Report};
pub(crate) use self::step::History;
use crate::lab::Subject;
use crate::output::time::ms_of;

/// The histories to run.
#[derive(Debug)]
pub(crate) enum Plan {
    /// The named checks.
    Checks,
    /// `count` random histories, with the seeds from `seed` on.
    Random {
        count: u64,
        seed: u64,
    },
    Steps(History),
}

/// One run of the command.
pub(crate) struct Campaign<'a> {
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
enum Job {
    Checks(Vec<(&'static str, History)>),
    History(Option<u64>, History),
}

impl Campaign<'_> {
    /// Runs `plan`, and calls `show` with each result as soon as it is known.
    pub(crate) fn run(&self, plan: Plan, mut show: impl FnMut(&Entry)) -> Result<Report, Failure> {
        let traits = Traits::of(self.subject);
        let jobs = jobs(plan, traits).map_err(Failure::usage)?;
        let (next, (sender, receiver)) = (AtomicUsize::new(0), mpsc::channel());
        let mut results = Vec::new();
        std::thread::scope(|scope| {
            for sender in std::iter::repeat_n(sender, self.jobs.min(jobs.len())) {
                let (jobs, next) = (&jobs, &next);
                scope.spawn(move || self.work(jobs, next, &sender));
            }
            for (at, entry) in receiver {
                show(&entry);
                results.push((at, entry));
            }
        });
        results.sort_by_key(|(at, _)| *at);
        Ok(Report::new(self.system, traits, results.into_iter().map(|(_, it)| it).collect()))
    }

    fn work(&self, jobs: &[Job], next: &AtomicUsize, sender: &Sender<(usize, Entry)>) {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let send = |mut entry: Entry| {
                entry.name_command(self.system);
                // The receiver lives until every sender has ended.
                drop(sender.send((at, entry)));
            };
            match jobs.get(at) {
                None => return,
                Some(Job::Checks(checks)) => self.in_turn(checks, true, |mut entry| {
                    entry.require_all_steps();
                    send(entry);
                }),
                Some(Job::History(seed, history)) => send(self.history(*seed, history)),
            }
        }
    }

    /// Runs `parts` on one deployment. After one has failed, the others are skipped.
    fn in_turn(&self, parts: &[(&str, History)], keeps_logs: bool, mut send: impl FnMut(Entry)) {
        let (mut trial, mut steps, mut failed) = (None::<Trial<'_>>, Vec::new(), None);
        for (at, (name, part)) in parts.iter().enumerate() {
            steps.extend(part.0.iter().cloned());
            let (began, mut entry) = (Instant::now(), Entry::passed(*name, History(steps.clone())));
            if let Some(failed) = failed {
                entry.result = Verdict::Skipped;
                entry.cause = Some(format!("it continues from \"{failed}\", which failed"));
                send(entry);
                continue;
            }
            let is_last = at + 1 == parts.len();
            let begin = || Trial::begin(self.subject, part, self.limit, keeps_logs);
            let begun = trial.take().map_or_else(begin, Ok);
            let result = begun.and_then(|begun| {
                let trial = trial.insert(begun);
                trial.run(part)?;
                if is_last { trial.finish() } else { Ok(()) }
            });
            entry.duration_ms = ms_of(began.elapsed());
            if let Some(trial) = &mut trial {
                entry.note_events(&trial.events());
                entry.gaps = std::mem::take(&mut trial.gaps);
            }
            if keeps_logs && (result.is_err() || (is_last && self.keeps_logs)) {
                entry.logs = trial.as_ref().and_then(Trial::keep_logs);
            }
            if let Err(violation) = result {
                entry.fail(violation, self.subject.file().is_some());
                failed = Some(name);
            }
            send(entry);
        }
    }

    /// Runs one history, and shortens a random one if it fails.
    fn history(&self, seed: Option<u64>, history: &History) -> Entry {
        let name = seed.map_or_else(|| "steps".to_owned(), |seed| format!("seed {seed}"));
        let once = |history: &History, keeps_logs| {
            let mut result = Entry::passed(&name, history.clone());
            self.in_turn(&[(&name, history.clone())], keeps_logs, |entry| result = entry);
            result
        };
        let mut entry = once(history, true);
        entry.seed = seed.map(|seed| seed.to_string());
        if entry.result == Verdict::Failed && seed.is_some() && self.shrink_runs > 0 {
            let fails = |shorter: &History| once(shorter, false).requirement == entry.requirement;
            let shrunk = shrink::shrink(history, self.shrink_runs, fails);
            (entry.shortest, entry.is_minimal) = (Some(shrunk.history), Some(shrunk.is_minimal));
        }
        entry
    }
}

fn jobs(plan: Plan, traits: Traits) -> Result<Vec<Job>, String> {
    let parse = |checks: &Sequence| {
        let parsed = checks.iter().map(|(name, steps)| Ok((*name, steps.parse()?)));
        parsed.collect::<Result<_, String>>().map(Job::Checks)
    };
    let draw = |seed| Ok(Job::History(Some(seed), draw::history(seed, traits)?));
    match plan {
        Plan::Checks => checks::sequences(traits).into_iter().map(parse).collect(),
        Plan::Random { count, seed } => (0..count).map(|at| draw(seed.wrapping_add(at))).collect(),
        Plan::Steps(history) => {
            let backs_up = history.0.iter().any(|step| step.verb == step::Verb::BackupData);
            match event::Event::DataBackup.obstacle(traits).filter(|_| backs_up) {
                Some(why) => Err(format!("--steps: leave out backup-data, because {why}")),
                None => Ok(vec![Job::History(None, history)]),
            }
        }
    }
}
