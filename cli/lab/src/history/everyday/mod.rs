//! `quorate system test --everyday`: compares a guarded cluster with the same one without Quorate.
//!
//! Each of the [`events`] strikes both [`twins`] while clients write. A person [`on_call`] follows
//! Quorate's advice, and the [`checker`] judges the [`records`].

mod checker;
mod cluster;
mod events;
mod on_call;
mod records;
mod report;
mod reported;
mod restore;
mod twins;

use std::time::Instant;

use quorate_ops::clock::ms_of;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_proto::shell;

use self::checker::Breach;
use self::events::Event;
use self::records::Records;
pub use self::report::{EverydayReport, Row};
use self::twins::Twins;
use super::Campaign;
use super::page::Operation;
use super::report::TestVerdict;
use crate::threads::share;

/// An outage of this length may have begun the quiet time of the rule against storms.
const STORM_MS: u64 = 10_000;

/// Returns whether the event has left nothing that would distort the next: no spent budget, no quiet
/// time, and no loss or cure in which the twins differ.
fn leaves_no_trace(records: &Records) -> bool {
    records.actions.is_empty()
        && records.bare.lost == Some(0)
        && records.guarded.outages().all(|outage| outage.end - outage.start < STORM_MS)
        && records.taken.iter().all(|taken| taken.step.operation != Operation::Cure)
}

impl Campaign<'_> {
    /// Plays the events with `names`, or else all, and calls `show` with each row as soon as it is known.
    pub fn everyday(
        &self,
        names: &[String],
        show: impl FnMut(&Row),
    ) -> Result<EverydayReport, Failure> {
        let events = Event::select(self.subject, names).map_err(Failure::usage)?;
        let missing = events.iter().find_map(|it| Some((it.name(), it.missing_program()?)));
        if let Some((name, program)) = missing.filter(|_| !names.is_empty()) {
            let why = format!("cannot play {name}: {program} is not installed");
            return Err(Failure::local(LocalReason::LabFailed, why).help("install it on this host"));
        }
        crate::check(self.subject)?;
        let rows = share(&events, self.jobs, |it, twins, send| send(self.play(*it, twins)), show);
        Ok(EverydayReport::new(self.system, rows))
    }

    /// Plays one event on the `kept` clusters or on new ones, and keeps them if they are as good as new.
    fn play(&self, event: Event<'_>, kept: &mut Option<Twins>) -> Row {
        if let Some(program) = event.missing_program() {
            return Row::skipped(event.name(), format!("it needs {program}; install that"));
        }
        let (began, mut records) = (Instant::now(), Records::default());
        let preparation = event.preparation();
        let deploy = || Twins::deploy(self.subject, preparation, self.limit);
        let twins = kept.take().filter(|_| preparation.is_none()).map_or_else(deploy, Ok);
        let played = twins.and_then(|twins| {
            kept.insert(twins).play(&mut records, |twins, records| event.play(twins, records))
        });
        let mut broken = checker::check(&records);
        broken.extend(played.err().map(|it| Breach { limit: "setup", cause: it.cause }));
        let mut row = Row::new(event.name(), &records, broken);
        row.duration_ms = ms_of(began.elapsed());
        let has_failed = row.result == TestVerdict::Failed;
        if let Some(twins) = kept.as_ref().filter(|_| has_failed || self.keeps_logs) {
            twins.guarded.lab.note(format_args!("checked: {records:?}"));
            row.guarded.logs = twins.guarded.lab.keep_logs().ok();
            row.twin.logs = twins.bare.lab.keep_logs().ok();
        }
        let again = shell::quorate("system test").argument(self.system).flag("--everyday");
        row.command = has_failed.then(|| again.option("--events", event.name()).into());
        // After a full disk, neo-go goes on making blocks but saves none until its restart.
        let is_unsaved = self.subject.chain().is_some() && event.name() == "full-disk";
        if has_failed || preparation.is_some() || is_unsaved || !leaves_no_trace(&records) {
            *kept = None;
        }
        row
    }
}
