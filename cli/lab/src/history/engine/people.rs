//! The steps in which a person works beside Quorate: on its agents, its members or their settings.

use std::thread;
use std::time::Duration;

use super::super::checker::{self, STATUS_LAG};
use super::super::event::{ASYNC_EVENT, Event};
use super::super::step::Step;
use super::super::testbed::until;
use super::super::violation::Checked;
use super::faults::{ANSWER_MAX, NOTICE_MAX};
use super::{Condition, Trial};
use crate::Host;
use crate::threads::each;

/// The time that an agent gets to mark its member's data, once it checks in.
const MARK_MAX: Duration = Duration::from_secs(5);
/// The time for which members run around their gates. It allows for an election.
const UNGATED: Duration = Duration::from_secs(12);

impl Trial<'_> {
    /// Lets the writer acknowledge writes before its followers have them, from now on.
    pub(super) fn replicate_asynchronously(&mut self) -> Checked {
        self.reach(Condition::Whole)?;
        let events = self.testbed.subject.events().iter();
        for event in events.filter(|it| it.name == ASYNC_EVENT) {
            let mut hosts = self.testbed.running().into_iter();
            hosts.try_for_each(|host| self.testbed.lab.play(host, "begin", &event.begin))?;
        }
        self.testbed.events.insert(Event::AsynchronousReplicas);
        // Until the agents have read the new setting, no Quorate could know of it.
        let all = self.testbed.running();
        self.advance(&all, all.len()).map(drop)
    }

    fn hosts_that_are_on(&mut self, step: &Step) -> Vec<Host> {
        let mut hosts = self.testbed.hosts_of(&step.members);
        hosts.retain(|host| self.testbed.lab.is_on(*host));
        if hosts.len() < step.members.len() {
            self.skip(step, "a host is off");
        }
        hosts
    }

    /// Stops agents until the next recovery.
    pub(super) fn stop_agents(&mut self, step: &Step) -> Checked {
        for host in self.hosts_that_are_on(step) {
            self.testbed.lab.disable_agent(host)?;
            self.note_fault(Some(Event::StoppedAgent));
        }
        self.drop_forecast(step);
        Ok(())
    }

    /// Starts members through their gates. The clients show what comes of that.
    pub(super) fn start_members(&mut self, step: &Step) {
        let (hosts, lab) = (self.hosts_that_are_on(step), &self.testbed.lab);
        each(&hosts, |host| lab.run(host, "quorate agent start-member", ANSWER_MAX));
    }

    /// Runs the barred members for a while without gate or agent, and where they reach only each other.
    pub(super) fn start_barred_by_hand(&mut self, step: &Step) -> Checked {
        self.reach(Condition::Serving)?;
        let (testbed, lab, actions) = (&self.testbed, &self.testbed.lab, self.log.actions());
        let mut barred = testbed.members();
        barred.retain(|(name, host)| lab.is_on(*host) && checker::is_barred(&actions, name));
        let are_heard = || {
            let page = testbed.status().ok()?;
            barred.iter().all(|(name, _)| page.has_agent(name)).then_some(())
        };
        if barred.is_empty() || until(NOTICE_MAX, are_heard).is_none() {
            self.skip(step, "no barred member has an agent that checks in");
            return Ok(());
        }
        thread::sleep(MARK_MAX);
        let hosts = Vec::from_iter(barred.into_iter().map(|(_, host)| host));
        hosts.iter().try_for_each(|host| lab.disable_agent(*host))?;
        lab.partition(&hosts)?;
        hosts.iter().try_for_each(|host| lab.start_ungated(*host))?;
        thread::sleep(UNGATED);
        hosts.iter().try_for_each(|host| lab.kill_member(*host))?;
        self.cut.extend(hosts);
        self.testbed.passed.clear();
        self.note_fault(Some(Event::StartByHand));
        Ok(())
    }

    /// Only looks at `status`, for longer than it may be wrong.
    pub(super) fn watch(&self) {
        until(Duration::from_millis(STATUS_LAG) + MARK_MAX, || {
            self.testbed.status().ok().and(None::<()>)
        });
    }
}
