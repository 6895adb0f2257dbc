//! Starts members and replaces their data. The operator judges a disk by the page, by the results of its
//! starts, and by its own earlier acts.

use std::time::{Duration, Instant};

use quorate_proto::planner::When;

use super::super::checker::Keys;
use super::super::page::{Advice, Operation, Page};
use super::super::printed;
use super::super::testbed::{COMMAND_MAX, Disk, until};
use super::super::violation::{Checked, Part};
use super::Operator;
use crate::Host;

/// The time that a member gets to come back, before its data is given up.
const START_MAX: Duration = Duration::from_secs(45);
/// The time for which a start that keeps failing is repeated.
const FAILING_MAX: Duration = Duration::from_secs(12);
/// How long a person watches a start that waits at its gate.
const GATE_MAX: Duration = Duration::from_secs(10);

/// The operator's experience with one member during one task.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Notes {
    /// Whether the member has data, if the operator has installed, emptied or filled its disk.
    has_data: Option<bool>,
    /// Whether the last start or page found it running.
    pub was_running: bool,
    /// Whether the operator has held it.
    pub is_held: bool,
    first_start: Option<Instant>,
    failing_since: Option<Instant>,
    /// The number of accepted proposals to end its isolation. Each one tries a start.
    unisolations: u32,
}

impl Notes {
    /// Returns whether starts have had their time.
    fn is_given_up(self) -> bool {
        self.first_start.is_some_and(|it| it.elapsed() > START_MAX)
            || self.failing_since.is_some_and(|it| it.elapsed() > FAILING_MAX)
    }

    fn lacks_data(self, page: &Page, member: &str) -> bool {
        self.has_data.map_or_else(|| page.shows_wrong_data(member), |has_data| !has_data)
    }

    /// Returns whether the data of `member` seems lost or damaged, and has not been replaced yet.
    pub(super) fn needs_copy(self, page: &Page, member: &str) -> bool {
        // A readable disk must come back without a copy, or a broken rewind would pass.
        let stays_isolated = self.unisolations > 1 && page.shows_disk(member, &["unread"]);
        self.lacks_data(page, member)
            || (self.has_data.is_none()
                && (self.is_given_up() || stays_isolated)
                && !self.was_running)
    }
}

impl Operator<'_, '_> {
    pub(super) fn notes_on(&self, host: Host) -> Notes {
        self.notes.get(&host).copied().unwrap_or_default()
    }

    /// Notes that the operator has left `host` without data.
    pub(super) fn note_blank(&mut self, host: Host) {
        self.testbed.change_disk(host, Disk::Empty);
        self.testbed.passed.clear();
        self.notes.entry(host).or_default().has_data = Some(false);
    }

    /// Starts a member if the conditions of `step` seem to hold, and returns whether it gets more time.
    /// A refusal only explains a later failure.
    pub(super) fn start(&mut self, page: &Page, step: &Advice, host: Host) -> Checked<bool> {
        let mut notes = self.notes_on(host);
        if !step.applies(When::Now) && notes.lacks_data(page, step.name()) {
            self.notes.insert(host, Notes { was_running: false, ..notes });
            return Ok(false);
        }
        if notes.is_given_up() {
            return Ok(false);
        }
        if step.applies(When::AfterRelease) {
            let goes_on =
                |it: &Advice| matches!(it.operation, Operation::Hold | Operation::Declare);
            if self.testbed.held.remove(&host) || notes.has_data == Some(true) {
                self.insist(host, self.next(&step.why, "agent release")?)?;
                // Until the page shows the release, it still advises going on without this member.
                self.await_release(step);
            } else if page.advice().iter().any(goes_on) {
                // This operator holds a member only after a start has not helped.
                return Ok(false);
            }
        }
        notes.first_start.get_or_insert_with(Instant::now);
        let output = self.run(host, &step.command, GATE_MAX);
        notes.was_running = printed::was_running(&output.stdout);
        if output.code.is_some_and(|code| code != 0) {
            let why = printed::gist(&output.text());
            self.setback =
                Some((format!("`{}` failed on {host}: {why}", step.command), Some(Part::Start)));
            notes.failing_since.get_or_insert_with(Instant::now);
        } else {
            notes.failing_since = None;
        }
        self.notes.insert(host, notes);
        Ok(true)
    }

    fn await_release(&self, step: &Advice) {
        let is_held = |it: &Advice| it.member == step.member && it.applies(When::AfterRelease);
        until(START_MAX, || {
            self.testbed.status().ok().filter(|it| !it.advice().iter().any(is_held))
        });
    }

    /// Proposes a restart, after which every member gets its time again.
    pub(super) fn restart(&mut self, command: &str) -> Checked<bool> {
        self.waits.clear();
        for notes in self.notes.values_mut() {
            notes.first_start = None;
        }
        Ok(self.attempt(Host::WORKSTATION, command, Some(Part::Start))?.is_some())
    }

    /// Proposes that a member comes back, after moving its data aside if the advice says so.
    pub(super) fn rejoin(&mut self, host: Host, step: &Advice) -> Checked<bool> {
        let is_stopped = !self.notes_on(host).was_running;
        if is_stopped && step.applies(When::AfterDataMoved) {
            self.move_data_aside(host)?;
        } else if is_stopped && step.operation == Operation::Rejoin {
            // Its agent moves the data, which no longer counts as a copy.
            self.note_blank(host);
        }
        let accepted = self.attempt(Host::WORKSTATION, &step.command, Some(Part::Join))?;
        if accepted.is_some() {
            // Just after the rejoin, `status` may still advise to wait until the member has caught up.
            self.forget_cures(step.name());
        }
        if accepted.is_some() && step.operation == Operation::Unisolate {
            self.notes.entry(host).or_default().unisolations += 1;
        }
        Ok(true)
    }

    fn move_data_aside(&mut self, host: Host) -> Checked {
        let entries = r#"find "$data" -mindepth 1 -maxdepth 1 ! -name '.quorate-*'"#;
        let aside = format!("{entries} -exec mv -t \"$(mktemp -d)\" {{}} +");
        self.testbed.lab.must(host, &self.testbed.lab.for_all_data(host, &aside)?)?;
        self.note_blank(host);
        Ok(())
    }

    /// Gives a standby without usable data a copy of the primary's.
    pub(super) fn copy_primary(&mut self, host: Host, command: &str) -> Checked {
        // A start that waits at its gate would otherwise go ahead on half of the copy.
        self.testbed.lab.kill_member(host)?;
        self.move_data_aside(host)?;
        let output = self.run(host, command, COMMAND_MAX);
        if output.is_success() {
            self.testbed.change_disk(host, Disk::Intact(Keys::new()));
            self.notes.insert(host, Notes { has_data: Some(true), ..Notes::default() });
        } else {
            self.setback =
                Some((format!("`{command}` failed: {}", printed::gist(&output.text())), None));
        }
        Ok(())
    }
}
