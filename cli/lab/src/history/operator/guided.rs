//! Recovers through `quorate declare-dead`, as the manual tells a script to: each report names the next
//! commands, their machines and the answers to their prompts.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_ops::clock::now_ms;
use quorate_ops::failure::LocalReason;
use serde::Deserialize;

use super::super::event::Event;
use super::super::printed;
use super::super::refusal::Refusal;
use super::super::step::Interruption;
use super::super::testbed::{COMMAND_MAX, Fate};
use super::super::violation::{Checked, Part};
use super::Operator;
use crate::{Host, Output};

/// A decision that takes longer, such as one that needs an override, is followed in `status`.
const OPTIONS: &str = "--wait=30s -o json";
const POWERED_OFF: &str = "--powered-off";
const STAYS_OFF: &str = "--stays-off";

#[derive(Deserialize)]
struct Report {
    stage: Stage,
    summary: String,
    next: Vec<Next>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Stage {
    NoQuorum,
    SignPlan,
    Applied,
    Advice,
    Vote,
    Failed,
    /// Every later stage belongs to the regrowth of a cluster that serves.
    #[serde(other)]
    Serving,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Machine {
    Survivor,
    #[default]
    #[serde(other)]
    Operator,
}

/// One command of a report.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Next {
    on: Machine,
    command: String,
    answers: Vec<String>,
    optional: bool,
}

/// The way in which the operator deals with a lost quorum.
pub(super) enum Route<'a> {
    /// Run this `declare-dead` command.
    Guided(&'a str),
    /// Look again, because the verdict may not show the loss yet.
    Undecided,
    /// Run the separate commands.
    Manual,
}

impl Operator<'_, '_> {
    /// Chooses the route, given the command that the cluster's verdict names. The verdict gets
    /// `patience` to name `declare-dead`.
    pub(super) fn route<'c>(&mut self, command: Option<&'c str>, patience: Duration) -> Route<'c> {
        match command.filter(|it| it.starts_with("quorate declare-dead")) {
            _ if !self.testbed.is_guided => Route::Manual,
            Some(command) => Route::Guided(command),
            None if self.has_waited("verdict", patience) => Route::Manual,
            None => Route::Undecided,
        }
    }

    /// Runs `command` and those that follow it, until the cluster serves or `status` has to say more.
    /// `survivor` is the host of the only coordinator that is left, if the others are lost.
    pub(super) fn declare_dead(
        &mut self,
        command: &str,
        survivor: Option<Host>,
        stays_off: bool,
    ) -> Checked {
        let suspend = if survivor.is_some() { " --suspend" } else { "" };
        let first = Next { command: format!("{command} --no-wait{suspend}"), ..Next::default() };
        let (mut due, mut has_signed) = (VecDeque::from([first]), false);
        let (mut is_answered, mut unapplied) = (false, survivor);
        while let Some(next) = due.pop_front().filter(|_| self.began.0.elapsed() < self.limit) {
            if let Some(host) = unapplied.filter(|_| next.on == Machine::Survivor) {
                let collected = self.insist(host, &next.command)?;
                return self.plan_and_apply(host, &collected);
            }
            let output = if is_answered {
                self.answer(&next.command, &next.answers)?
            } else {
                self.read_and_answer(&next.command, stays_off)?
            };
            let report = serde_json::from_str::<Report>(&output.stdout);
            // The last signer's run applies the plan, and goes on at once if that has no declaration.
            let is_applied = report.as_ref().map_or_else(
                |_| has_signed && unapplied.is_some() && self.has_quorum(),
                |it| !matches!(it.stage, Stage::NoQuorum | Stage::SignPlan),
            );
            if let Some(host) = unapplied.take_if(|_| is_applied) {
                self.resume_coordinator(host)?;
                // A plan without a declaration leaves that to the next run, which asks again.
                is_answered = false;
            }
            let Ok(report) = report else {
                let reason = Refusal::read(&output.stderr).unwrap_or_default().reason;
                let ends = [LocalReason::WaitTimedOut, LocalReason::ClusterServes];
                if ends.iter().any(|end| end.word() == reason) {
                    break;
                }
                let how = printed::gist(&output.summary());
                self.note_refusal(&next.command, &how, Some(Part::Alone))?;
                due.push_front(next);
                continue;
            };
            self.waits.remove(&next.command);
            match report.stage {
                Stage::NoQuorum if survivor.is_none() => return Ok(()),
                Stage::NoQuorum => {}
                Stage::SignPlan => {
                    (has_signed, is_answered) = (true, true);
                    if let Some(host) = survivor {
                        self.testbed.reboot_if_due(Interruption::RebootCollected, host)?;
                    }
                }
                Stage::Vote => (has_signed, is_answered) = (true, true),
                Stage::Applied => {}
                Stage::Advice | Stage::Failed => {
                    self.setback = Some((report.summary, Some(Part::Alone)));
                    return Ok(());
                }
                Stage::Serving => break,
            }
            due.extend(report.next.into_iter().filter(|step| !step.optional));
        }
        self.testbed.events.extend(has_signed.then_some(Event::GuidedRecovery));
        Ok(())
    }

    fn has_quorum(&self) -> bool {
        self.testbed.lab.run(Host::WORKSTATION, "quorate charter show", COMMAND_MAX).is_success()
    }

    /// Runs the first signer's command, who reads what is asked before answering, and may attest more.
    pub(super) fn read_and_answer(&mut self, command: &str, stays_off: bool) -> Checked<Output> {
        let output = self.answer(command, &[])?;
        let asked = Refusal::read(&output.stderr).unwrap_or_default().metadata;
        let Some(flags) = asked.get("flags") else { return Ok(output) };
        if asked.get("cost").is_some_and(|cost| printed::asks_for_wipe(cost)) {
            for host in Vec::from_iter(self.testbed.coordinators.keys().copied()) {
                if !self.finds_on(host) {
                    self.testbed.set_fate(host, Fate::Destroyed);
                }
            }
        }
        let flags = if stays_off { flags.replace(POWERED_OFF, STAYS_OFF) } else { flags.clone() };
        self.answer(command, &Vec::from_iter(flags.split(' ').map(str::to_owned)))
    }

    /// Makes the attestations among `answers` true, and runs `command` with them.
    fn answer(&mut self, command: &str, answers: &[String]) -> Checked<Output> {
        let mut attested = Vec::new();
        for (flag, event) in [(POWERED_OFF, Event::PoweredOff), (STAYS_OFF, Event::StaysOff)] {
            let Some(names) = answers.iter().skip_while(|it| *it != flag).nth(1) else { continue };
            let lab = &self.testbed.lab;
            let hosts = Vec::from_iter(names.split(',').filter_map(|name| lab.host_of(name)));
            attested.extend((!hosts.is_empty()).then_some(event));
            hosts.into_iter().try_for_each(|host| self.switch_off(host))?;
            self.attested = Some(now_ms());
        }
        let line = format!("{command} {OPTIONS} {}", answers.join(" "));
        let interrupted = self.testbed.interrupted;
        let output = self.run(Host::WORKSTATION, line.trim_end(), COMMAND_MAX);
        self.testbed.failed_strike.take().map_or(Ok(()), Err)?;
        if self.testbed.interrupted != interrupted {
            self.begin_again();
        }
        if output.is_success() {
            self.testbed.events.extend(attested);
        }
        Ok(output)
    }
}
