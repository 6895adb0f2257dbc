//! Chooses among the commands that `status` offers, by what a person knows about the hosts.

use std::time::Duration;

use quorate_proto::shell;

use super::super::checker::Keys;
use super::super::event::Event;
use super::super::page::{Advice, Page};
use super::super::printed::{self, is};
use super::super::testbed::{COMMAND_MAX, Disk, Fate};
use super::super::violation::{Checked, Part};
use super::{Goal, Operator, POWERED_OFF, STAYS_OFF, attests_staying_off, by_another};
use crate::lab::Host;
use crate::view::settlement::AGENT_OPTION;

/// The time that a member with intact data gets to come back, before its data is given up.
const START_MAX: Duration = Duration::from_secs(45);
/// The time that a running member gets to answer, or the agents to restart it.
const AUTOMATION_MAX: Duration = Duration::from_secs(20);
/// The word by which `status` asks for patience with members that do not participate.
const ELECTION: &str = "election";
/// The time that they then get to form a quorum.
const ELECTION_MAX: Duration = Duration::from_secs(60);
/// How long a person watches a start that waits at its gate.
const GATE_MAX: Duration = Duration::from_secs(10);
/// The proposals that bring a member back.
const RETURNS: [&str; 3] = ["rejoin", "readmit", "unisolate-member"];
/// The rules that only ration actions. An operator overrides no other.
const RATE_LIMITS: [&str; 3] = ["budget", "gap", "retry-cap"];

/// Returns the part of the system that the action in `text` relies on.
fn part_of(text: &str) -> Option<Part> {
    let parts = [
        (" declare-dead cluster:", Part::Alone),
        (" readmit member:", Part::Join),
        (" restart member:", Part::Start),
    ];
    parts.into_iter().find(|(act, _)| text.contains(act)).map(|(_, part)| part)
}

impl Operator<'_, '_> {
    /// Runs the first step on `page` whose conditions hold, and returns whether there was one.
    pub(super) fn follow(&mut self, page: &Page, goal: Goal) -> Checked<bool> {
        if self.follow_alarms(page)? {
            return Ok(true);
        }
        if let Some(settlement) = &page.settlement {
            return self.settle(&settlement.command);
        }
        if let Some(unheard) = &page.unheard
            && let Some(agents) = self.agent_options()
            && self.settle(&unheard.command.replace(AGENT_OPTION, &agents))?
        {
            return Ok(true);
        }
        let advice = page.advice();
        let mut is_starting = false;
        if advice.iter().any(|step| is(&step.command, "status") && step.why.contains(ELECTION)) {
            is_starting = !self.has_waited(ELECTION, ELECTION_MAX);
        } else {
            self.waits.remove(ELECTION);
        }
        for step in &advice {
            let (command, lab) = (step.command.as_str(), &self.testbed.lab);
            let host = step.member.as_deref().and_then(|member| lab.host_of(member));
            let on = host.filter(|host| lab.is_on(*host));
            let grows = goal == Goal::Whole;
            if is(command, "agent run") || is(command, "agent enrol") || is(command, "status") {
                // Agents start with their hosts, and a new host gets a new key.
            } else if is(command, "agent start-member") {
                let Some(host) = on.filter(|host| self.testbed.is_intact(*host)) else { continue };
                if !self.has_waited(&host.to_string(), START_MAX) {
                    is_starting = true;
                    self.start(host, command);
                }
            } else if is(command, "vote approve") {
                let votes = advice.iter().filter(|it| is(&it.command, "vote approve"));
                // The operators vote at the same time, so none waits for the outcome first.
                for vote in votes.filter(|it| it.member == step.member) {
                    self.attempt(Host::WORKSTATION, &vote.command.replace(" --wait", ""), None)?;
                }
                return Ok(true);
            } else if is(command, "proposal show") {
                // A restart is no use to a member without its data.
                if !step.why.contains("its restart") {
                    return self.unblock(command);
                } else if on.is_some_and(|host| self.testbed.is_intact(host))
                    && self.unblock(command)?
                {
                    return Ok(true);
                }
            } else if is(command, "restart") {
                let hangs = on.is_some_and(|it| self.testbed.is_intact(it) && lab.member_runs(it));
                if hangs && self.has_waited(&format!("restart of {on:?}"), AUTOMATION_MAX) {
                    self.waits.clear();
                    return Ok(self
                        .attempt(Host::WORKSTATION, command, Some(Part::Start))?
                        .is_some());
                }
            } else if is(command, "hosts") {
                if self.permit_hosts(command)? {
                    return Ok(true);
                }
            } else if is(command, "recover collect") {
                return self.recover_coordinators(command);
            } else if is(command, "join request") {
                let Some(host) = host.filter(|it| grows && self.testbed.fate(*it) != Fate::Kept)
                else {
                    continue;
                };
                return self.replace_host(host, command).map(|()| true);
            } else if is(command, "decision show") {
                return self.watch(step);
            } else if is(command, "action") {
                return Ok(self.attempt(Host::WORKSTATION, command, None)?.is_some());
            } else if is_starting {
                // The steps below give data up, and are for when a start does not help.
            } else if command.starts_with("sh ") {
                let is_needed =
                    |host: &Host| !self.testbed.is_intact(*host) && (grows || !page.is_calm());
                let Some(host) = on.filter(is_needed) else { continue };
                return self.copy_primary(host, command).map(|()| true);
            } else if is(command, "proposal create failover")
                || is(command, "proposal create isolate-member")
            {
                if self.has_waited(command, AUTOMATION_MAX) {
                    self.waits.remove(command);
                    return Ok(self.attempt(Host::WORKSTATION, command, None)?.is_some());
                }
            } else if is(command, "agent hold") {
                let Some(host) = on else { continue };
                return Ok(self.attempt(host, command, None)?.is_some());
            } else if is(command, "proposal create declare-dead") || is(command, "system start") {
                return self.declare(step);
            } else if RETURNS
                .into_iter()
                .any(|kind| is(command, &format!("proposal create {kind}")))
            {
                let Some(host) = on.filter(|_| grows) else { continue };
                return self.rejoin(host, step);
            } else if host.is_none() || on.is_some() {
                self.make_true(command)?;
                return Ok(self.attempt(Host::WORKSTATION, command, None)?.is_some());
            }
        }
        Ok(false)
    }

    /// Ends the wait of shared hosts, if an alarm names the command.
    pub(super) fn follow_alarms(&mut self, page: &Page) -> Checked<bool> {
        let mut commands = page.alarms.iter().filter_map(|it| printed::find(&it.message, "hosts"));
        commands.next().map_or(Ok(false), |command| self.permit_hosts(command))
    }

    /// Follows a decision for a while, and notes where it stands if it has not ended.
    fn watch(&mut self, step: &Advice) -> Checked<bool> {
        let Some(text) = self.attempt(Host::WORKSTATION, &step.command, None)? else {
            return Ok(false);
        };
        let progress = text.lines().rfind(|line| line.starts_with("decision "));
        let progress = progress.filter(|_| text.contains("WAIT_TIMED_OUT")).map(printed::gist);
        self.setback =
            progress.map(|it| (format!("an action does not end: {it}"), part_of(&step.why)));
        Ok(true)
    }

    /// Starts a member that does not run. A refusal only explains a later failure.
    fn start(&mut self, host: Host, command: &str) {
        if self.testbed.lab.member_runs(host) {
            return;
        }
        let output = self.run(host, command, GATE_MAX);
        if output.code.is_some_and(|code| code != 0) {
            let cause = format!("`{command}` failed on {host}: {}", printed::gist(&output.text()));
            self.setback = Some((cause, Some(Part::Start)));
        }
    }

    /// Opens a declaration or a start. If its survivor has no data, it restores a backup.
    fn declare(&mut self, step: &Advice) -> Checked<bool> {
        let mut command = step.command.clone();
        let survivor = step.member.as_deref().and_then(|member| self.testbed.lab.host_of(member));
        let has_data = self
            .testbed
            .members()
            .iter()
            .any(|(_, host)| self.testbed.lab.is_on(*host) && self.testbed.is_intact(*host));
        if let Some(host) = survivor.filter(|_| !has_data) {
            let listed = self.insist(host, self.next(&step.why, "data list")?)?;
            let dry_run = self.next(&listed, "proposal create")?;
            self.make_true(dry_run)?;
            let Some(shown) = self.attempt(Host::WORKSTATION, dry_run, None)? else {
                return Ok(true);
            };
            self.next(&shown, "proposal create")?.clone_into(&mut command);
            self.testbed.events.insert(Event::DataRestore);
        }
        if step.why.contains(STAYS_OFF) && attests_staying_off(step.member.as_deref()) {
            command = command.replace(POWERED_OFF, STAYS_OFF);
        }
        self.make_true(&command)?;
        if self.attempt(Host::WORKSTATION, &command, Some(Part::Alone))?.is_some() {
            self.note_attestation(&command);
        }
        Ok(true)
    }

    /// Proposes that a member comes back, after moving its data aside if the advice says so.
    fn rejoin(&mut self, host: Host, step: &Advice) -> Checked<bool> {
        let is_stopped = !self.testbed.lab.member_runs(host);
        if is_stopped && step.why.contains("aside") {
            self.move_data_aside(host)?;
        } else if is_stopped && is(&step.command, "proposal create rejoin") {
            // Its agent moves the data, which no longer counts as a copy.
            self.testbed.disks.insert(host, Disk::Empty);
        }
        self.attempt(Host::WORKSTATION, &step.command, Some(Part::Join))?;
        Ok(true)
    }

    fn move_data_aside(&mut self, host: Host) -> Checked {
        let data = shell::command([self.testbed.lab.data(host)]);
        let entries = format!("find {data} -mindepth 1 -maxdepth 1 ! -name '.quorate-*'");
        let aside = format!("[ ! -d {data} ] || {entries} -exec mv -t \"$(mktemp -d)\" {{}} +");
        self.testbed.lab.must(host, &aside)?;
        self.testbed.disks.insert(host, Disk::Empty);
        Ok(())
    }

    /// Gives a standby without usable data a copy of the primary's.
    fn copy_primary(&mut self, host: Host, command: &str) -> Checked {
        self.move_data_aside(host)?;
        let output = self.run(host, command, COMMAND_MAX);
        if output.is_success() {
            self.testbed.disks.insert(host, Disk::Intact(Keys::new()));
            self.waits.remove(&host.to_string());
        } else {
            self.setback =
                Some((format!("`{command}` failed: {}", printed::gist(&output.text())), None));
        }
        Ok(())
    }

    /// Shows what a proposal waits for, and runs the first remedy that is safe.
    fn unblock(&mut self, show: &str) -> Checked<bool> {
        let shown = self.testbed.lab.run(Host::WORKSTATION, show, COMMAND_MAX).stdout;
        let Some((_, waits)) = shown.split_once("\nwaiting for\n") else { return Ok(false) };
        let waits = waits.split("\n\n").next().unwrap_or_default();
        self.setback =
            Some((format!("a proposal waits for {}", printed::gist(waits)), part_of(&shown)));
        for line in waits.lines() {
            let Some(command) = printed::commands(line).next() else { continue };
            let is_rate_limit =
                printed::value(command, "--rule").is_some_and(|it| RATE_LIMITS.contains(&it));
            let remedies = ["decision ack", "budget reset", "vote approve", "proposal withdraw"];
            if is(command, "override sign") && is_rate_limit {
                let Some(signed) = self.attempt(Host::WORKSTATION, command, None)? else {
                    continue;
                };
                if let Some(second) = printed::find(&signed, "override sign") {
                    self.attempt(Host::WORKSTATION, &by_another(second), None)?;
                }
                return Ok(true);
            } else if is(command, "agent hold") || is(command, "agent release") {
                let member = line.split_once(", on the host of ").map(|(_, member)| member.trim());
                let host = member
                    .and_then(|it| self.testbed.lab.host_of(it.trim_start_matches("member:")));
                let Some(host) = host.filter(|host| self.testbed.lab.is_on(*host)) else {
                    continue;
                };
                self.attempt(host, command, None)?;
            } else if remedies.into_iter().any(|verb| is(command, verb)) {
                self.attempt(Host::WORKSTATION, command, None)?;
            }
        }
        Ok(false)
    }
}
