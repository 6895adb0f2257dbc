//! Frees the slot of a stuck action: by one re-issue, and otherwise by abandoning it.

use std::time::Duration;

use super::super::page::{Operation, Page};
use super::super::testbed::Fate;
use super::super::violation::Checked;
use super::Operator;
use crate::lab::Host;

/// The time that a running executor gets to report, once an abandon is advised.
const REPORT_MAX: Duration = Duration::from_secs(10);

impl Operator<'_, '_> {
    /// Returns whether a re-issue is untried, and has an executor whose host is on.
    pub(super) fn may_reissue(&self, page: &Page) -> bool {
        let lab = &self.testbed.lab;
        let is_off = |member: &str| lab.host_of(member).is_some_and(|host| !lab.is_on(host));
        !self.has_reissued
            && !page
                .advice()
                .iter()
                .any(|it| it.operation == Operation::Abandon && is_off(it.name()))
    }

    /// Proposes the abandon, which attests that the executor is off. `running` is its host, if that is on.
    pub(super) fn abandon(&mut self, running: Option<Host>, command: &str) -> Checked<bool> {
        if let Some(host) = running {
            if !self.has_waited(&format!("report before {command}"), REPORT_MAX) {
                return Ok(false);
            }
            self.testbed.power_off(&[host])?;
            self.stopped_executor = Some(host);
        }
        self.try_once(Host::WORKSTATION, command)
    }

    /// Boots the executor's host again once the slot is free.
    pub(super) fn end_abandon(&mut self, page: &Page) -> Checked {
        if page.is_busy() {
            return Ok(());
        }
        self.has_reissued = false;
        let host = self.stopped_executor.take().filter(|it| self.testbed.fate(*it) == Fate::Kept);
        Ok(host.map_or(Ok(()), |host| self.testbed.lab.boot(host))?)
    }
}
