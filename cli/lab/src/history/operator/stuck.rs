//! Frees the slot of a stuck action: by one re-issue, and otherwise by abandoning it.

use std::time::Duration;

use super::super::page::Page;
use super::super::violation::Checked;
use super::Operator;
use crate::Host;

/// The time that a running executor gets to report, once an abandon is advised.
const REPORT_MAX: Duration = Duration::from_secs(10);

impl Operator<'_, '_> {
    /// Proposes the abandon, which attests that the host `executor` is off.
    pub(super) fn abandon(&mut self, executor: Option<Host>, command: &str) -> Checked<bool> {
        if let Some(host) = executor.filter(|host| self.finds_on(*host)) {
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
        if let Some(host) = self.stopped_executor.take().filter(|it| !self.finds_lost(*it)) {
            self.testbed.lab.boot(host)?;
            self.expect_agent(host);
        }
        Ok(())
    }
}
