//! Runs one history in a lab of its own, and has it checked after each recovery.

mod disks;
mod faults;
mod people;
mod positions;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_ops::clock::{ms_of, now_ms};

use super::checker::{self, Keys, Period, Records, Write};
use super::checks::{self, Sequence};
use super::event::{Event, Traits};
use super::log::Log;
use super::operator::{Goal, Operator};
use super::report::{EventKind, Gaps};
use super::step::{History, Step, Verb};
use super::testbed::{Disk, Fate, Testbed, until};
use super::violation::{Checked, Part, Requirement, Violation};
use super::{Engine, draw, export};
use crate::{Host, Lab, Subject, Swap, WriteResult};

/// The time in which the agents of a whole cluster confirm their checks.
const CONFIRM_MAX: Duration = Duration::from_secs(20);
/// The time in which they read the members of a new cluster.
const READ_MAX: Duration = Duration::from_secs(60);

/// How far the deployment is from its normal state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Whole,
    /// It takes writes, but may lack members or coordinators.
    Serving,
    /// A fault has not been dealt with yet.
    Faulty,
}

/// A deployment with the records of its history so far.
pub(super) struct Trial<'a> {
    testbed: Testbed<'a>,
    /// The operator's time for one step.
    limit: Duration,
    log: Log,
    /// When the last export of the log began. It may lack the decisions that explain later writes.
    logged: u64,
    periods: Vec<Period>,
    condition: Condition,
    /// The doubts of `doctor`, if it has run and nothing but a loss has happened since.
    forecast: Option<Vec<String>>,
    /// The hosts whose traffic, or whose member's traffic, is dropped.
    cut: Vec<Host>,
    /// Whether one of them was the only writer.
    is_writer_cut: bool,
    /// The hosts whose members were suspended, and cannot be read.
    hung: Vec<Host>,
    /// The steps and requirements left out since the last result.
    gaps: Gaps,
}

impl<'a> Engine<'a> for Trial<'a> {
    type Verb = Verb;

    fn checks(subject: &Subject) -> Vec<&'static Sequence> {
        checks::sequences(Traits::of(subject)).to_vec()
    }

    fn draw(subject: &Subject, seed: u64) -> Result<History, String> {
        draw::history(seed, Traits::of(subject))
    }

    fn admit(subject: &Subject, history: &History) -> Result<(), String> {
        history.check_members()?;
        let needs = [
            (Verb::SharedFive, "shared-five", Event::FiveMembers),
            (Verb::DedicatedFive, "dedicated-five", Event::FiveMembers),
            (Verb::Foreign, "foreign", Event::ForeignDisk),
            (Verb::Async, "async", Event::AsynchronousReplicas),
            (Verb::ByHand, "by-hand", Event::StartByHand),
            (Verb::BackupData, "backup-data", Event::DataBackup),
            (Verb::DeclareDead, "declare-dead", Event::GuidedRecovery),
        ];
        for (verb, word, event) in needs {
            if history.0.iter().any(|step| step.verb == verb)
                && let Some(why) = event.obstacle(Traits::of(subject))
            {
                return Err(format!("leave out {word}, because {why}"));
            }
        }
        Ok(())
    }

    fn event_kinds(subject: &Subject) -> Vec<EventKind> {
        Event::ALL.iter().map(|it| (it.as_str(), it.obstacle(Traits::of(subject)))).collect()
    }

    /// Deploys a cluster with the layout that `history` names, or else on shared hosts.
    fn begin(
        subject: &'a Subject,
        history: &History,
        limit: Duration,
        keeps_logs: bool,
    ) -> Checked<Self> {
        let testbed = Testbed::deploy(subject, history.shape(), keeps_logs)?;
        Ok(Self {
            log: Log::of(&testbed.lab)?,
            testbed,
            limit,
            logged: 0,
            periods: Vec::new(),
            condition: Condition::Whole,
            forecast: None,
            cut: Vec::new(),
            is_writer_cut: false,
            hung: Vec::new(),
            gaps: Gaps::default(),
        })
    }

    /// Runs the steps of `history`, and has the operator deal with any fault that they leave.
    fn run(&mut self, history: &History) -> Checked {
        if self.periods.is_empty() && self.condition == Condition::Whole {
            self.require_readings()?;
        }
        for step in &history.0 {
            self.testbed.lab.progress(format_args!("step: {step}"));
            self.step(step)
                .inspect_err(|it| self.testbed.lab.note(format_args!("failed: {}", it.cause)))?;
        }
        self.reach(Condition::Serving)
    }

    /// Stops the clients, and checks their last writes.
    fn finish(&mut self) -> Checked {
        self.testbed.lab.pause_clients();
        self.recover(Goal::Serving)
    }

    fn events(&self) -> Vec<&'static str> {
        let mut events = self.testbed.events.clone();
        events.extend((self.log.count(Kind::Failover) > 0).then_some(Event::Failover));
        events.extend((self.log.disasters() > 1).then_some(Event::EarlierDisaster));
        events.into_iter().map(Event::as_str).collect()
    }

    fn lab(&self) -> &Lab {
        &self.testbed.lab
    }

    fn used_parts(&self) -> Vec<Part> {
        let counts =
            [(Part::Alone, self.log.disasters()), (Part::Join, self.log.count(Kind::Readmit))];
        counts.into_iter().filter_map(|(part, count)| (count > 0).then_some(part)).collect()
    }

    fn take_gaps(&mut self) -> Gaps {
        std::mem::take(&mut self.gaps)
    }

    fn keep_logs(&self) -> Option<PathBuf> {
        self.testbed.describe();
        self.testbed.lab.keep_logs().ok()
    }
}

impl Trial<'_> {
    fn step(&mut self, step: &Step) -> Checked {
        if self.condition == Condition::Whole {
            self.await_confirmed_checks();
        }
        match step.verb {
            Verb::Shared | Verb::Dedicated | Verb::SharedFive | Verb::DedicatedFive => Ok(()),
            Verb::Empty => self.swap_disks(step, Swap::Empty),
            Verb::Older => self.swap_disks(step, Swap::Older),
            Verb::Foreign => self.swap_disks(step, Swap::Foreign),
            Verb::Hold => self.hold(step),
            Verb::Hide => self.hide(step),
            Verb::Async => self.replicate_asynchronously(),
            Verb::Agentless => self.stop_agents(step),
            Verb::Start => {
                self.start_members(step);
                Ok(())
            }
            Verb::ByHand => self.start_barred_by_hand(step),
            Verb::Watch => {
                self.watch();
                Ok(())
            }
            Verb::Midway(fault) => {
                self.drop_interruption("a later fault took its place");
                self.testbed.interruption = Some(fault);
                self.drop_forecast(step);
                Ok(())
            }
            Verb::Hang => self.hang(step),
            Verb::Lag | Verb::Cut => self.lag(step),
            Verb::Crash | Verb::Damage | Verb::Erase | Verb::Off | Verb::Lose => self.strike(step),
            Verb::LoseCoordinators => self.lose_coordinators(step),
            Verb::EraseCoordinators => self.erase_coordinators(step),
            Verb::On => self.power_on(step),
            Verb::Return => self.boot_old_hosts(step),
            Verb::Rotate => {
                self.planned(step, |operator, host| operator.rotate_agent_key(host))?;
                self.recover(Goal::Whole)
            }
            Verb::RotateOperator => {
                self.planned(step, |operator, _| operator.rotate_operator_key())
            }
            Verb::Backup => self.planned(step, |operator, _| operator.back_up()),
            Verb::BackupData => self.planned(step, |operator, host| operator.back_up_data(host)),
            Verb::Doctor => {
                self.reach(Condition::Whole)?;
                let doubts = Operator::new(&mut self.testbed, self.limit).ask_doctor();
                for doubt in &doubts {
                    self.leave_unchecked(format!("the forecast, because doctor doubts {doubt}"));
                }
                self.forecast = Some(doubts);
                Ok(())
            }
            Verb::Compare => self.compare_positions(),
            Verb::Serve => self.recover(Goal::Serving),
            Verb::DeclareDead => self.declare_dead(step),
            Verb::Recover => self.recover(Goal::Whole),
        }
    }

    /// Requires that the agents understand the output of a file's `[read]` on the new cluster.
    fn require_readings(&self) -> Checked {
        if self.testbed.subject.file().is_none() {
            return Ok(());
        }
        let mut unread = None;
        until(READ_MAX, || {
            let page = self.testbed.status().ok()?;
            unread =
                page.readings().find(|it| it.participating != Some(true) || it.position.is_none());
            unread.is_none().then_some(())
        });
        let Some(reading) = unread else { return Ok(()) };
        let (requirement, lack) = match reading.position {
            None => (Requirement::Position, "has no position"),
            Some(_) => (Requirement::Setup, "does not participate"),
        };
        let (member, problem) = (reading.member, reading.problem);
        let cause = format!("{member} holds the first write, but by [read] it {lack}\n{problem}");
        Err(Violation::new(requirement, cause))
    }

    /// Lets the agents see the cluster work, as those of a real one have before its first fault.
    fn await_confirmed_checks(&self) {
        let (lab, members) = (&self.testbed.lab, self.testbed.members());
        let are_tried =
            || members.iter().all(|(_, host)| lab.has_tried_checks(*host)).then_some(());
        if until(CONFIRM_MAX, are_tried).is_none() {
            lab.note("some of the agents' checks stay unconfirmed");
        }
    }

    /// Reports the fault that still waits for an action as skipped.
    fn drop_interruption(&mut self, why: &str) {
        if let Some(fault) = self.testbed.interruption.take() {
            self.skip(&Step { verb: Verb::Midway(fault), members: Vec::new() }, why);
        }
    }

    /// Recovers the service through `quorate declare-dead`, and says so if that had no part in it.
    fn declare_dead(&mut self, step: &Step) -> Checked {
        let earlier = self.testbed.events.take(&Event::GuidedRecovery);
        self.testbed.is_guided = true;
        let recovered = self.recover(Goal::Serving);
        self.testbed.is_guided = false;
        if recovered.is_ok() && !self.testbed.events.contains(&Event::GuidedRecovery) {
            self.skip(step, "the cluster was recovered without that command");
        }
        self.testbed.events.extend(earlier);
        recovered
    }

    /// Records that `step`, or a part of it, was not done.
    fn skip(&mut self, step: &Step, why: &str) {
        self.testbed.lab.note(format_args!("skipped: {why}"));
        self.gaps.skipped_steps.push(format!("{step}: {why}"));
    }

    /// Records that a requirement cannot be checked.
    fn leave_unchecked(&mut self, what: String) {
        self.testbed.lab.note(format_args!("not checked: {what}"));
        self.gaps.unchecked.push(what);
    }

    /// Gives up the forecast after a fault that `doctor` does not speak for.
    fn drop_forecast(&mut self, step: &Step) {
        if self.forecast.take().is_some_and(|doubts| doubts.is_empty()) {
            self.leave_unchecked(format!("the forecast, because it does not cover `{step}`"));
        }
    }

    /// Has the operator act on a whole deployment, and on the host that `step` names, if any.
    fn planned(
        &mut self,
        step: &Step,
        act: impl FnOnce(&mut Operator<'_, '_>, Host) -> Checked,
    ) -> Checked {
        self.reach(Condition::Whole)?;
        let host =
            self.testbed.hosts_of(&step.members).first().copied().unwrap_or(Host::WORKSTATION);
        let done = act(&mut Operator::new(&mut self.testbed, self.limit), host);
        done.map_err(|it| Violation { requirement: Requirement::Procedure, ..it })
    }

    /// Recovers the deployment if it is worse off than `wanted`.
    fn reach(&mut self, wanted: Condition) -> Checked {
        if self.condition <= wanted {
            return Ok(());
        }
        self.recover(if wanted == Condition::Whole { Goal::Whole } else { Goal::Serving })
    }

    /// Lets the operator work towards `goal`, and checks the history up to there.
    fn recover(&mut self, goal: Goal) -> Checked {
        // A writer that is cut off stays so until another has taken its place.
        let is_failing_over = std::mem::take(&mut self.is_writer_cut) && goal == Goal::Serving;
        if !is_failing_over {
            self.reconnect()?;
        }
        self.testbed.lab.enable_agents()?;
        self.testbed.boot_last_copies()?;
        let (mut disks, began) = (self.surviving_disks(), now_ms());
        // An asynchronous writer that stays cut off is out of reach. Its return must keep its last writes.
        if is_failing_over && self.testbed.events.contains(&Event::AsynchronousReplicas) {
            disks.retain(|host, _| !self.cut.contains(host));
        }
        let backup = self.testbed.data_backup.clone().filter(|_| disks.is_empty());
        let is_restore = backup.is_some() || self.testbed.are_stores_erased;
        let mut end = Operator::new(&mut self.testbed, self.limit).pursue(goal);
        self.drop_interruption("the recovery had no such moment, or the host has the last copy");
        self.testbed.passed.clear();
        let interrupted = self.testbed.interrupted.take();
        let (began, was_interrupted) = (interrupted.unwrap_or(began), interrupted.is_some());
        disks.retain(|host, _| !was_interrupted || self.testbed.fate(*host) == Fate::Kept);
        let name =
            |host| format!("the disk of {}", self.testbed.lab.member(host).unwrap_or_default());
        let copies = disks.into_iter().map(|(host, keys)| (name(host), keys));
        let copies = copies.chain(backup.map(|keys| ("the backup".to_owned(), keys))).collect();
        let forecast = self.forecast.take();
        if let (Err(obstacle), Some([doubt, ..])) = (&mut end, forecast.as_deref()) {
            obstacle.cause += &format!("\ndoctor had warned of {doubt}");
        }
        self.read_log(end.is_ok())?;
        let (reported, was_promised) =
            (self.testbed.reported.take(), forecast.is_some_and(|it| it.is_empty()));
        self.periods.push(Period {
            began,
            was_interrupted,
            is_restore,
            copies,
            reported,
            was_promised,
            end,
        });
        self.check()?;
        self.condition = self.condition.min(Condition::Serving);
        if goal == Goal::Whole {
            (self.condition, self.hung) = (Condition::Whole, Vec::new());
            self.testbed.held.clear();
        }
        self.reconnect()
    }

    fn reconnect(&mut self) -> Checked {
        let (lab, cut) = (&self.testbed.lab, std::mem::take(&mut self.cut));
        if !cut.is_empty() {
            lab.reconnect(&cut)?;
        }
        let mut on = cut.into_iter().filter(|host| lab.is_on(*host));
        Ok(on.try_for_each(|host| lab.reconnect_member(host))?)
    }

    /// Reads the running members, and returns what each disk within reach is known to hold.
    fn surviving_disks(&mut self) -> BTreeMap<Host, Keys> {
        if self.condition == Condition::Faulty {
            self.read_disks();
        }
        let testbed = &self.testbed;
        let on = testbed.members().into_iter().filter(|(_, host)| testbed.lab.is_on(*host));
        let disks = on.filter_map(|(_, host)| match testbed.disks.get(&host)? {
            Disk::Intact(keys) => Some((host, keys.clone())),
            Disk::Damaged | Disk::Empty => None,
        });
        disks.collect()
    }

    fn read_disks(&mut self) {
        let mut hosts = self.testbed.running();
        hosts.retain(|host| !self.hung.contains(host) && self.testbed.is_intact(*host));
        self.testbed.read(&hosts);
    }

    fn read_log(&mut self, has_recovered: bool) -> Checked {
        let began = export::read(&mut self.log, has_recovered, || export::once(&self.testbed.lab))?;
        if has_recovered {
            let lab = &self.testbed.lab;
            let missing =
                self.log.add_losses(self.logged, &|token| export::signed_loss(lab, token));
            for name in missing {
                self.leave_unchecked(format!("the signed loss of {name}, because none is shown"));
            }
        }
        self.logged = began.unwrap_or(self.logged);
        Ok(())
    }

    fn check(&mut self) -> Checked {
        let attempts = self.testbed.lab.writes();
        checker::check_status(&self.testbed.sightings.blocking_lock(), &attempts)?;
        checker::check_counters(&attempts)?;
        let writes = attempts.into_iter().filter(|it| it.ended_ms <= self.logged);
        let writes = writes.filter(|it| it.result == WriteResult::Acknowledged).map(|it| Write {
            key: it.key,
            member: it.member.to_owned(),
            host: it.host.to_string(),
            began: it.began_ms,
            ended: it.ended_ms,
        });
        let (actions, periods) = (self.log.actions(), self.periods.clone());
        let disk_changes = self.testbed.disk_changes.clone();
        let records = Records { writes: writes.collect(), actions, periods, disk_changes };
        checker::check(&records, ms_of(self.limit)).inspect_err(|_| {
            let Records { actions, periods, .. } = &records;
            self.testbed.lab.note(format_args!("checked: {actions:?} {periods:?}"));
        })?;
        if let lost @ 1.. = checker::unbounded_loss(&records) {
            self.leave_unchecked(format!(
                "the announced loss, because it put no bound on the {lost} lost writes"
            ));
        }
        Ok(())
    }
}
