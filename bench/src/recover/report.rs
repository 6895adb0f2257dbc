//! The figures of the recovery benchmark, and their limits.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::Serialize;

use super::{LargeRestore, Options, ReplaceDisk, Scenario, SnapshotRestore, UnattendedReport};
use crate::report::Machine;

/// The measurements of one recovery. Times are seconds from the loss.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Figures {
    /// Whether every host had a network namespace of its own.
    pub separate_hosts: bool,
    /// The time for which the healthy deployment ran before the loss.
    pub age_seconds: f64,
    /// The time until the receiver had the page. The operators of a restore do not wait for one.
    pub page_seconds: Option<f64>,
    /// The time until etcd acknowledged a write again.
    pub first_write_seconds: f64,
    /// The time until all three members were voters again.
    pub full_size_seconds: f64,
    /// The time at which the coordinators' leader was killed.
    pub leader_killed_seconds: Option<f64>,
    /// The operators' commands before the first write, as they were printed.
    pub commands: Vec<String>,
    /// All their commands, including those on the new hosts.
    pub full_size_commands: Vec<String>,
    /// The number of prompts on each machine before the first write.
    pub prompts: BTreeMap<&'static str, usize>,
    /// The same until the full size.
    pub full_size_prompts: BTreeMap<&'static str, usize>,
    /// This machine's load average over the last minute of the recovery.
    pub load_average: f64,
    /// The types of the notifications that asked for a person, from the first start to the full size.
    pub asking_notifications: Vec<String>,
    /// Writes that etcd acknowledged, before and after the loss.
    pub keys_written: usize,
    /// Those of them that a member of the final cluster lacks.
    pub keys_lost: usize,
    /// Acknowledged writes that share a revision with another; only two clusters can cause one.
    pub revisions_reused: usize,
    /// Whether two old hosts that had coordinators booted again, and started and certified nothing.
    pub old_hosts_stayed_idle: Option<bool>,
}

/// One run of one scenario.
#[derive(Debug, Serialize)]
pub struct Run {
    /// Its scenario.
    pub scenario: Scenario,
    /// The seed of its random moments.
    pub seed: u64,
    /// Whether the hosts were lost by dropped packets.
    pub dropped_packets: bool,
    /// Its measurements, if it got to the end.
    pub figures: Option<Figures>,
    /// The reason why it failed.
    pub error: Option<String>,
}

/// The results of all runs. A time or command count is the worst of them.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    /// False if the timers were shortened for debugging.
    pub counts: bool,
    /// Seconds to the page, on dedicated and on shared hosts.
    pub page_seconds: Option<f64>,
    /// Notifications that asked for a person in a recovery that began with a page.
    pub asking_notifications: Option<usize>,
    /// Seconds to the first write, when two of three operators attest that the hosts stay off.
    pub attested_seconds: Option<f64>,
    /// Commands that this took.
    pub attested_commands: Option<usize>,
    /// Seconds to the first write, with a fence device and all operators.
    pub fenced_seconds: Option<f64>,
    /// Seconds to the first write, with signed stops and all operators.
    pub stopped_seconds: Option<f64>,
    /// Seconds to the first write, when two of three coordinators are lost with the members.
    pub colocated_seconds: Option<f64>,
    /// Commands that this took.
    pub colocated_commands: Option<usize>,
    /// Seconds until both clusters have three members again.
    pub colocated_full_size_seconds: Option<f64>,
    /// Commands from the page until then.
    pub colocated_full_size_commands: Option<usize>,
    /// The most prompts that one operator answered before the first write, in any scenario.
    pub operator_prompts: Option<usize>,
    /// Seconds until three members vote again, in the other scenarios.
    pub full_size_seconds: Option<f64>,
    /// Seconds until three members vote again and hold every backed-up key, after all were lost.
    pub restore_seconds: Option<f64>,
    /// The figures of restoring large backups, and their runs.
    #[serde(flatten)]
    pub large_restore: LargeRestore,
    /// The figures of replacing one member's disk.
    #[serde(flatten)]
    pub replace_disk: ReplaceDisk,
    /// The figures of a restore from a snapshot.
    #[serde(flatten)]
    pub snapshot_restore: SnapshotRestore,
    /// Acknowledged writes that were lost, in all runs together.
    pub keys_lost: Option<usize>,
    /// The figures of the unattended scenarios, and their runs.
    #[serde(flatten)]
    pub unattended: UnattendedReport,
    /// Runs that succeeded. An etcd run must reach full size with exactly one cluster taking writes.
    pub succeeded: usize,
    /// The other runs.
    pub failed: usize,
    pub etcd: String,
    /// The machine, as it was before the runs.
    pub machine: Machine,
    pub options: Options,
    pub runs: Vec<Run>,
}

impl Report {
    pub(super) fn new(
        machine: Machine,
        etcd: String,
        options: Options,
        mut runs: Vec<Run>,
        unattended: UnattendedReport,
        large_restore: LargeRestore,
    ) -> Self {
        runs.sort_by_key(|run| (run.seed, run.scenario));
        let all = || runs.iter().filter_map(|run| run.figures.as_ref());
        let of = |scenario| {
            let runs = runs.iter().filter(move |run| run.scenario == scenario);
            runs.filter_map(|run| run.figures.as_ref())
        };
        let paged = || all().filter(|one| one.page_seconds.is_some());
        let first_write =
            |scenario| of(scenario).map(|one| one.first_write_seconds).reduce(f64::max);
        let commands = |scenario| of(scenario).map(|one| one.commands.len()).max();
        let full_size = |scenarios: &[Scenario]| {
            let figures = scenarios.iter().flat_map(|scenario| of(*scenario));
            figures.map(|one| one.full_size_seconds).reduce(f64::max)
        };
        let failed = runs.iter().filter(|run| run.error.is_some()).count();
        let failed = failed + unattended.failures().count();
        let failed = failed + large_restore.large_restore_errors.len();
        Self {
            counts: !options.debug_short_timers,
            page_seconds: all().filter_map(|one| one.page_seconds).reduce(f64::max),
            asking_notifications: paged().map(|one| one.asking_notifications.len()).max(),
            attested_seconds: first_write(Scenario::Attested),
            attested_commands: commands(Scenario::Attested),
            fenced_seconds: first_write(Scenario::Fenced),
            stopped_seconds: first_write(Scenario::Stopped),
            colocated_seconds: first_write(Scenario::Colocated),
            colocated_commands: commands(Scenario::Colocated),
            colocated_full_size_seconds: full_size(&[Scenario::Colocated]),
            colocated_full_size_commands: of(Scenario::Colocated)
                .map(|one| one.full_size_commands.len())
                .max(),
            operator_prompts: paged().flat_map(|one| one.prompts.values()).copied().max(),
            full_size_seconds: full_size(&[
                Scenario::Attested,
                Scenario::Fenced,
                Scenario::Stopped,
            ]),
            keys_lost: all().map(|one| one.keys_lost).reduce(|sum, lost| sum + lost),
            restore_seconds: full_size(&[Scenario::Restored]),
            succeeded: runs.len() + unattended.count() + large_restore.count() - failed,
            large_restore,
            replace_disk: ReplaceDisk::default(),
            snapshot_restore: SnapshotRestore::default(),
            failed,
            unattended,
            etcd,
            machine,
            options,
            runs,
        }
    }

    pub(super) fn with_disk(self, replace_disk: ReplaceDisk) -> Self {
        let failed = usize::from(replace_disk.replace_disk_error.is_some());
        let succeeded = self.succeeded + replace_disk.count() - failed;
        Self { replace_disk, succeeded, failed: self.failed + failed, ..self }
    }

    pub(super) fn with_restore(self, snapshot_restore: SnapshotRestore) -> Self {
        let failed = usize::from(snapshot_restore.restore_error.is_some());
        let succeeded = self.succeeded + snapshot_restore.count() - failed;
        Self { snapshot_restore, succeeded, failed: self.failed + failed, ..self }
    }

    /// Returns each figure's name, value and limit.
    fn bars(&self) -> impl Iterator<Item = (&'static str, Option<f64>, f64)> {
        let count = |count: Option<usize>| count.map(|count| count as f64);
        let etcd = [
            ("page_seconds", self.page_seconds, 20.0),
            ("asking_notifications", count(self.asking_notifications), 4.0),
            ("attested_seconds", self.attested_seconds, 80.0),
            ("attested_commands", count(self.attested_commands), 3.0),
            ("fenced_seconds", self.fenced_seconds, 25.0),
            ("stopped_seconds", self.stopped_seconds, 30.0),
            ("colocated_seconds", self.colocated_seconds, 85.0),
            ("colocated_commands", count(self.colocated_commands), 2.0),
            ("colocated_full_size_seconds", self.colocated_full_size_seconds, 120.0),
            ("colocated_full_size_commands", count(self.colocated_full_size_commands), 6.0),
            ("operator_prompts", count(self.operator_prompts), 2.0),
            ("full_size_seconds", self.full_size_seconds, 296.0),
            ("restore_seconds", self.restore_seconds, 236.0),
            ("keys_lost", count(self.keys_lost), 0.0),
        ];
        etcd.into_iter()
            .chain(self.replace_disk.bars())
            .chain(self.snapshot_restore.bars())
            .chain(self.large_restore.bars())
            .chain(self.unattended.bars())
    }

    /// Lists the figures that are above their limits.
    #[must_use]
    pub fn missed(&self) -> Vec<String> {
        let missed = |(name, value, limit): (&str, Option<f64>, f64)| {
            value.filter(|value| *value > limit).map(|value| format!("{name} {value} > {limit}"))
        };
        self.bars().filter_map(missed).collect()
    }

    /// Prints the figures and every failure.
    pub fn print(&self, out: &mut impl Write) -> io::Result<()> {
        if !self.counts {
            writeln!(out, "DEBUGGING RUN with shortened timers: these figures do not count")?;
        }
        if !self.runs.is_empty() {
            write!(out, "etcd {}: ", self.etcd)?;
        }
        writeln!(out, "{} of {} runs succeeded", self.succeeded, self.succeeded + self.failed)?;
        for (name, value, limit) in self.bars() {
            let value = value.map_or_else(|| "not measured".to_owned(), |value| value.to_string());
            writeln!(out, "{name:34} {value:>12}  (limit {limit})")?;
        }
        for run in &self.runs {
            if let Some(error) = &run.error {
                writeln!(out, "{:?}, seed {}: {error}", run.scenario, run.seed)?;
            }
        }
        for error in self
            .large_restore
            .large_restore_errors
            .iter()
            .chain(&self.replace_disk.replace_disk_error)
            .chain(&self.snapshot_restore.restore_error)
        {
            writeln!(out, "{error}")?;
        }
        self.unattended.failures().try_for_each(|failure| writeln!(out, "{failure}"))
    }
}
