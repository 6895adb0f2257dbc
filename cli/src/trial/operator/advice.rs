//! Chooses among the commands that `status` offers, by what a person knows about the hosts.

use std::time::Duration;

use quorate_proto::pb::v1::GetProposalResponse;
use quorate_proto::planner::When;
use quorate_proto::shell;

use super::super::checker::Keys;
use super::super::event::Event;
use super::super::page::{Advice, Operation, Page};
use super::super::printed::{self, Remedy};
use super::super::testbed::{COMMAND_MAX, Disk, Fate};
use super::super::violation::{Checked, Part};
use super::guided::Route;
use super::{Goal, Operator, attests_staying_off, by_another};
use crate::lab::Host;
use crate::view::settlement::AGENT_OPTION;

/// The time that a member with intact data gets to come back, before its data is given up.
const START_MAX: Duration = Duration::from_secs(45);
/// The time that a running member gets to answer, or the agents to restart it.
const AUTOMATION_MAX: Duration = Duration::from_secs(20);
/// The time that members which do not participate get to form a quorum.
const ELECTION_MAX: Duration = Duration::from_secs(60);
/// The time for which a person tries to have a disk read, before following the advice without it.
const DISK_MAX: Duration = Duration::from_secs(15);
/// How long a person watches a start that waits at its gate.
const GATE_MAX: Duration = Duration::from_secs(10);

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
        if advice.iter().any(|step| step.applies(When::AfterElection)) {
            is_starting = !self.has_waited("election", ELECTION_MAX);
        } else {
            self.waits.remove("election");
        }
        if advice.iter().all(|step| step.disk_request().is_none()) {
            self.waits.remove("disk");
        }
        for step in &advice {
            if let Some(request) = step.disk_request()
                && !is_starting
                && !self.has_waited("disk", DISK_MAX)
            {
                self.run(Host::WORKSTATION, request, COMMAND_MAX);
                return Ok(false);
            }
            if let Some(has_acted) = self.take(page, step, goal, &mut is_starting)? {
                return Ok(has_acted);
            }
        }
        Ok(false)
    }

    /// Runs `step` if its conditions hold. Returns whether that did anything, or `None` to go on with
    /// the next step. `is_starting` says that members still get time to come back with their data.
    fn take(
        &mut self,
        page: &Page,
        step: &Advice,
        goal: Goal,
        is_starting: &mut bool,
    ) -> Checked<Option<bool>> {
        let (command, lab) = (step.command.as_str(), &self.testbed.lab);
        let host = step.member.as_deref().and_then(|member| lab.host_of(member));
        let on = host.filter(|host| lab.is_on(*host));
        let intact = on.filter(|host| self.testbed.is_intact(*host));
        let grows = goal == Goal::Whole;
        let taken = match step.operation {
            // Agents start with their hosts, and a new host gets a new key.
            Operation::RunAgent | Operation::Enrol | Operation::LookAgain => None,
            // This operator holds a member only after a start has not helped, and then goes on.
            Operation::StartMember
                if step.applies(When::AfterRelease)
                    && page
                        .advice()
                        .iter()
                        .any(|it| matches!(it.operation, Operation::Hold | Operation::Declare)) =>
            {
                None
            }
            Operation::StartMember => {
                if let Some(host) = intact.filter(|it| !self.has_waited(&it.to_string(), START_MAX))
                {
                    *is_starting = true;
                    self.start(host, command);
                }
                None
            }
            Operation::Vote => Some(self.vote(page, step)),
            // A restart is no use to a member without its data.
            Operation::Inspect if step.applies(When::IfHung) => {
                (intact.is_some() && self.unblock(command)?).then_some(Ok(true))
            }
            Operation::Inspect => Some(self.unblock(command)),
            Operation::Restart => {
                let hangs = intact.is_some_and(|host| lab.member_runs(host));
                (hangs && self.has_waited(&format!("restart of {on:?}"), AUTOMATION_MAX)).then(
                    || {
                        self.waits.clear();
                        Ok(self.attempt(Host::WORKSTATION, command, Some(Part::Start))?.is_some())
                    },
                )
            }
            Operation::Collect => Some(self.recover_coordinators(command, page.first_command())),
            Operation::Join => {
                let lost = host.filter(|host| grows && self.testbed.fate(*host) != Fate::Kept);
                lost.map(|host| self.replace_host(host, command).map(|()| true))
            }
            Operation::Follow => Some(self.watch(page, command)),
            Operation::Reissue | Operation::Abandon => {
                Some(self.try_once(Host::WORKSTATION, command))
            }
            // The steps below give data up, and are for when a start does not help.
            _ if *is_starting => None,
            Operation::Copy => {
                let empty = on.filter(|_| intact.is_none() && (grows || !page.is_calm()));
                empty.map(|host| self.copy_primary(host, command).map(|()| true))
            }
            Operation::Failover | Operation::Isolate => {
                self.has_waited(command, AUTOMATION_MAX).then(|| {
                    self.waits.remove(command);
                    self.try_once(Host::WORKSTATION, command)
                })
            }
            Operation::Hold => on.map(|host| self.try_once(host, command)),
            Operation::Declare | Operation::Start => Some(self.declare(page, step)),
            Operation::Rejoin | Operation::Readmit | Operation::Unisolate => {
                on.filter(|_| grows).map(|host| self.rejoin(host, step))
            }
            Operation::Other => (host.is_none() || on.is_some()).then(|| {
                self.make_true(command)?;
                self.try_once(Host::WORKSTATION, command)
            }),
        };
        taken.transpose()
    }

    /// Runs `command` once, and returns whether it was accepted.
    fn try_once(&mut self, host: Host, command: &str) -> Checked<bool> {
        Ok(self.attempt(host, command, None)?.is_some())
    }

    /// Casts every vote that `page` asks for on the subject of `step`.
    fn vote(&mut self, page: &Page, step: &Advice) -> Checked<bool> {
        for vote in page.advice() {
            if vote.operation == Operation::Vote && vote.member == step.member {
                // The operators vote at the same time, so none waits for the outcome first.
                self.attempt(Host::WORKSTATION, &vote.command.replace(" --wait", ""), None)?;
            }
        }
        Ok(true)
    }

    /// Ends the wait of shared hosts, if an alarm names the command.
    pub(super) fn follow_alarms(&mut self, page: &Page) -> Checked<bool> {
        let mut commands = page.alarms.iter().filter_map(|it| printed::find(&it.message, "hosts"));
        commands.next().map_or(Ok(false), |command| self.permit_hosts(command))
    }

    /// Follows a decision for a while, and notes where it stands if it has not ended.
    fn watch(&mut self, page: &Page, command: &str) -> Checked<bool> {
        let Some(text) = self.attempt(Host::WORKSTATION, command, None)? else { return Ok(false) };
        let part = page.decision().and_then(|decision| Part::of(&decision.kind));
        let progress = printed::unfinished_progress(&text);
        self.setback = progress.map(|it| (format!("an action does not end: {it}"), part));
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
    fn declare(&mut self, page: &Page, step: &Advice) -> Checked<bool> {
        let mut command = step.command.clone();
        let survivor = step.member.as_deref().and_then(|member| self.testbed.lab.host_of(member));
        let has_data = self
            .testbed
            .members()
            .iter()
            .any(|(_, host)| self.testbed.lab.is_on(*host) && self.testbed.is_intact(*host));
        let stays_off = step.offers_staying_off() && attests_staying_off(step.member.as_deref());
        if step.operation == Operation::Declare && has_data {
            match self.route(page.first_command()) {
                Route::Guided(named) => {
                    return self.declare_dead(named, None, stays_off).map(|()| true);
                }
                Route::Undecided => return Ok(false),
                Route::Manual => {}
            }
        }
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
        if stays_off {
            command = printed::staying_off(&command);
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
        if is_stopped && step.applies(When::AfterDataMoved) {
            self.move_data_aside(host)?;
        } else if is_stopped && step.operation == Operation::Rejoin {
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
        let shown =
            self.testbed.lab.run(Host::WORKSTATION, &format!("{show} -o json"), COMMAND_MAX);
        let shown = serde_json::from_str::<GetProposalResponse>(&shown.stdout).ok();
        let Some(proposal) =
            shown.and_then(|it| it.proposal).filter(|it| !it.waiting_for.is_empty())
        else {
            return Ok(false);
        };
        let waits = proposal.waiting_for.iter();
        let lines = Vec::from_iter(waits.flat_map(|wait| [wait.message.as_str(), &wait.command]));
        let cause = format!("a proposal waits: {}", printed::gist(&lines.join(" ")));
        self.setback = Some((cause, Part::of(&proposal.kind)));
        for (command, remedy) in lines.into_iter().filter_map(printed::remedy) {
            let lab = &self.testbed.lab;
            let host = match remedy {
                Remedy::OnHost(member) => lab.host_of(member).filter(|host| lab.is_on(*host)),
                Remedy::Override | Remedy::Plain => Some(Host::WORKSTATION),
            };
            let Some(host) = host else { continue };
            let output = self.attempt(host, command, None)?;
            if let Some(signed) = output.filter(|_| remedy == Remedy::Override) {
                if let Some(second) = printed::find(&signed, "override sign") {
                    self.attempt(Host::WORKSTATION, &by_another(second), None)?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}
