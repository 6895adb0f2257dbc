//! Chooses among the commands that `status` offers.

use std::time::Duration;

use quorate_ops::settle::AGENT_OPTION;
use quorate_proto::pb::v1::{AgentState, GetProposalResponse};
use quorate_proto::planner::When;

use super::super::event::Event;
use super::super::page::{Advice, Operation, Page};
use super::super::printed::{self, Remedy};
use super::super::testbed::COMMAND_MAX;
use super::super::violation::{Checked, Part};
use super::guided::Route;
use super::{Goal, NOTICE_MAX, Operator, attests_staying_off, by_another};
use crate::Host;

/// The time that a running member gets to answer, or the agents to restart it.
const AUTOMATION_MAX: Duration = Duration::from_secs(20);
/// The time that members which do not participate get to form a quorum.
const ELECTION_MAX: Duration = Duration::from_secs(60);
/// The time for which a person tries to have a disk read, before following the advice without it.
const DISK_MAX: Duration = Duration::from_secs(15);
/// The time by which the verdict may lag behind the advice on the same page.
const VERDICT_MAX: Duration = Duration::from_secs(6);

/// Returns whether `page` advises or awaits a restart of the member of `step`.
fn offers_restart(page: &Page, step: &Advice) -> bool {
    let restarts = |it: &Advice| it.operation == Operation::Restart || it.applies(When::IfHung);
    page.advice().iter().any(|it| it.member == step.member && restarts(it))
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
        if let Some(unheard) = &page.unheard {
            // The agents are also silent while their hosts boot.
            if !self.has_waited("unheard", NOTICE_MAX) {
                return Ok(false);
            }
            if let Some(agents) = self.agent_options()
                && self.settle(&unheard.command.replace(AGENT_OPTION, &agents))?
            {
                return Ok(true);
            }
        }
        let advice = page.advice();
        let mut is_starting = false;
        if advice.iter().any(|step| step.applies(When::AfterElection)) {
            is_starting = !self.has_waited("election", ELECTION_MAX);
        } else {
            self.waits.remove("election");
        }
        // A member that was cured gets its whole time again after a later fault.
        for member in page.members().map(|status| status.member.as_str()) {
            if page.participates(member) && advice.iter().all(|step| step.name() != member) {
                self.forget_cures(member);
            }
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
        let on = self.live_host(page, step.name());
        if let Some(host) = on.filter(|_| page.shows_running(step.name())) {
            self.notes.entry(host).or_default().was_running = true;
        }
        // A start that its gate refuses also looks alive for a moment.
        if let Some(host) = on.filter(|_| page.shows_down(step.name())) {
            self.notes.entry(host).or_default().was_running = false;
        }
        let notes = on.map(|host| self.notes_on(host)).unwrap_or_default();
        let grows = goal == Goal::Whole;
        let taken = match step.operation {
            // Foreign data in a history is always a mistake.
            _ if step.adopts() => None,
            Operation::LookAgain if step.applies(When::IfDataLost) && self.must_restore(page) => {
                Some(self.restore_data(page, step))
            }
            Operation::PermitHosts => self.permit_hosts(page, command)?.then_some(Ok(true)),
            // Agents start with their hosts, and a new host gets a new key.
            Operation::RunAgent | Operation::Enrol | Operation::LookAgain => None,
            // No history changes the system's own member list.
            Operation::Remove => None,
            Operation::Cure | Operation::Repair => {
                *is_starting |= self.cure(page, step, on);
                None
            }
            Operation::StartMember => {
                if let Some(host) = on {
                    *is_starting |= self.start(page, step, host)?;
                }
                None
            }
            Operation::Vote => Some(self.vote(page, step)),
            Operation::Inspect if step.applies(When::IfHung) => {
                (notes.was_running && self.unblock(page, command)?).then_some(Ok(true))
            }
            Operation::Inspect => Some(self.unblock(page, command)),
            Operation::Restart => {
                let runs = notes.was_running || (on.is_some() && !step.applies(When::IfHung));
                (runs && self.has_waited(&format!("restart of {on:?}"), AUTOMATION_MAX))
                    .then(|| self.restart(command))
            }
            Operation::Collect => Some(self.recover_coordinators(command, page.first_command())),
            Operation::Join => {
                let lost =
                    host.filter(|host| grows && step.is_for_lost_host() && self.finds_lost(*host));
                lost.map(|host| self.replace_host(host, command).map(|()| true))
            }
            // A short action would end unseen, and escape the fault that waits for it.
            Operation::Follow if self.testbed.interruption.is_some() => Some(Ok(false)),
            Operation::Follow => Some(self.watch(page, command)),
            Operation::Reissue => (!self.has_reissued && step.applies(When::Now)).then(|| {
                self.has_reissued = true;
                self.try_once(Host::WORKSTATION, command)
            }),
            Operation::Abandon => Some(self.abandon(host, command)),
            // The steps below give data up, and are for when a start does not help.
            _ if *is_starting => None,
            Operation::Copy => {
                let empty = on
                    .filter(|_| notes.needs_copy(page, step.name()) && (grows || !page.is_calm()));
                empty.map(|host| self.copy_primary(host, command).map(|()| true))
            }
            Operation::Failover | Operation::Isolate | Operation::Withdraw => {
                self.has_waited(command, AUTOMATION_MAX).then(|| {
                    self.waits.remove(command);
                    self.try_once(Host::WORKSTATION, command)
                })
            }
            Operation::Hold | Operation::Release => on.map(|host| {
                self.testbed.held.remove(&host);
                self.notes.entry(host).or_default().is_held = step.operation == Operation::Hold;
                self.try_once(host, command)
            }),
            Operation::Declare | Operation::Start if self.awaits_attested(command) => {
                Some(Ok(false))
            }
            Operation::Declare | Operation::Start if self.must_restore(page) => {
                Some(self.restore_data(page, step))
            }
            Operation::Declare | Operation::Start => Some(self.declare(page, step)),
            // The reading of its disk may yet show that the member needs a copy first.
            Operation::Unisolate if on.is_some() && !page.has_read(step.name()) => {
                let is_due = grows && self.has_waited(&format!("disk of {on:?}"), DISK_MAX);
                on.filter(|_| is_due).map(|host| self.rejoin(host, step))
            }
            // A member that hangs keeps its data, and waits for its restart.
            Operation::Rejoin if notes.was_running && offers_restart(page, step) => None,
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

    /// Runs the command of a cure once, and returns whether its member gets more time. No cure of one
    /// member brings back a majority of hosts that are silent.
    fn cure(&mut self, page: &Page, step: &Advice, host: Option<Host>) -> bool {
        let subject = format!("cure of {}: {}", step.name(), step.command);
        let is_due = step.operation == Operation::Cure && !self.waits.contains_key(&subject);
        if let Some(host) = host.filter(|_| is_due) {
            self.run(host, &step.command, AUTOMATION_MAX);
        }
        let live = page.members().filter(|it| it.agent_state() == AgentState::Live).count();
        !self.has_waited(&subject, AUTOMATION_MAX) && live * 2 > page.members().count()
    }

    /// Gives the next cure of `member` its whole time.
    pub(super) fn forget_cures(&mut self, member: &str) {
        self.waits.retain(|subject, _| !subject.starts_with(&format!("cure of {member}:")));
    }

    /// Runs `command` once, and returns whether it was accepted.
    pub(super) fn try_once(&mut self, host: Host, command: &str) -> Checked<bool> {
        Ok(self.attempt(host, command, None)?.is_some())
    }

    /// Casts every vote that `page` asks for on the subject of `step`.
    fn vote(&mut self, page: &Page, step: &Advice) -> Checked<bool> {
        let (earlier, mut is_cast) = (self.setback.clone(), false);
        for vote in page.advice() {
            if vote.operation == Operation::Vote && vote.member == step.member {
                // The operators vote at the same time, so none waits for the outcome first.
                is_cast |=
                    self.try_once(Host::WORKSTATION, &vote.command.replace(" --wait", ""))?;
            }
        }
        // The last vote may come too late, which explains no later failure.
        if is_cast {
            self.setback = earlier;
        }
        Ok(true)
    }

    /// Ends the wait of shared hosts, if an alarm names the command.
    pub(super) fn follow_alarms(&mut self, page: &Page) -> Checked<bool> {
        let mut commands = page.alarms.iter().filter_map(|it| printed::find(&it.message, "hosts"));
        commands.next().map_or(Ok(false), |command| self.permit_hosts(page, command))
    }

    /// Follows a decision for a while, and notes where it stands if it has not ended.
    fn watch(&mut self, page: &Page, command: &str) -> Checked<bool> {
        let Some(text) = self.attempt(Host::WORKSTATION, command, None)? else { return Ok(false) };
        let part = page.decision().and_then(|decision| Part::of(&decision.kind));
        let progress = printed::unfinished_progress(&text);
        self.setback = progress.map(|it| (format!("an action does not end: {it}"), part));
        Ok(true)
    }

    /// Returns whether there is a backup, and the page shows no data within reach.
    fn must_restore(&self, page: &Page) -> bool {
        let mut live = page.members().filter(|it| it.agent_state() == AgentState::Live);
        self.testbed.data_backup.is_some() && live.all(|it| page.shows_no_data(&it.member))
    }

    /// Restores the backup on the member of `step`, or else on the first that is not held.
    fn restore_data(&mut self, page: &Page, step: &Advice) -> Checked<bool> {
        let lab = &self.testbed.lab;
        let free = page
            .members()
            .filter_map(|it| self.live_host(page, &it.member))
            .find(|host| !self.notes_on(*host).is_held);
        let Some(host) = lab.host_of(step.name()).or(free) else { return Ok(false) };
        let listed = self.insist(host, self.next(&step.why, "data list")?)?;
        if let Some(command) = printed::find(&listed, "data restore") {
            let output = self.read_and_answer(&format!("{command} --no-wait"), false)?;
            if output.is_success() {
                self.testbed.events.insert(Event::DataRestore);
            } else {
                self.note_refusal(command, &printed::gist(&output.summary()), Some(Part::Alone))?;
            }
            return Ok(true);
        }
        let dry_run = self.next(&listed, "proposal create")?;
        self.make_true(dry_run)?;
        let Some(shown) = self.attempt(Host::WORKSTATION, dry_run, None)? else { return Ok(true) };
        self.testbed.events.insert(Event::DataRestore);
        self.propose(self.next(&shown, "proposal create")?)
    }

    /// Opens a declaration or a start.
    fn declare(&mut self, page: &Page, step: &Advice) -> Checked<bool> {
        let stays_off = step.offers_staying_off() && attests_staying_off(step.member.as_deref());
        if step.operation == Operation::Declare {
            match self.route(page.first_command(), VERDICT_MAX) {
                Route::Guided(named) => {
                    return self.declare_dead(named, None, stays_off).map(|()| true);
                }
                Route::Undecided => return Ok(false),
                Route::Manual => {}
            }
        }
        let command =
            if stays_off { printed::staying_off(&step.command) } else { step.command.clone() };
        self.propose(&command)
    }

    /// Makes the attestations of a declaration true, and opens it.
    fn propose(&mut self, command: &str) -> Checked<bool> {
        self.make_true(command)?;
        if self.attempt(Host::WORKSTATION, command, Some(Part::Alone))?.is_some() {
            self.note_attestation(command);
        }
        Ok(true)
    }

    /// Shows what a proposal waits for, and runs the first remedy that is safe.
    fn unblock(&mut self, page: &Page, show: &str) -> Checked<bool> {
        let shown =
            self.testbed.lab.query(Host::WORKSTATION, &format!("{show} -o json"), COMMAND_MAX);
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
            let host = match remedy {
                Remedy::OnHost(member) => self.live_host(page, member),
                Remedy::Override | Remedy::Plain => Some(Host::WORKSTATION),
            };
            let Some(host) = host else { continue };
            let output = self.attempt(host, command, None)?;
            if let Some(signed) = output.filter(|_| remedy == Remedy::Override) {
                if let Some(second) = printed::find(&signed, "sign") {
                    self.attempt(Host::WORKSTATION, &by_another(second), None)?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}
