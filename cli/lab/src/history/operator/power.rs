//! The operator's only access to the hosts' power and fate. It looks at a host when Quorate asks for an
//! attestation about it, or advises a step only for the case that it is lost.

use super::super::printed::{self, SURVIVOR_DESTROYED, Stopped};
use super::super::testbed::Fate;
use super::super::violation::Checked;
use super::Operator;
use crate::{Host, Write, WriteResult};

impl Operator<'_, '_> {
    /// Checks the power of a host that the operator is asked to attest as off.
    pub(super) fn finds_on(&self, host: Host) -> bool {
        let is_on = self.testbed.lab.is_on(host);
        let state = if is_on { "on" } else { "off" };
        self.testbed.lab.note(format_args!("operator: asked about {host}, and finds it {state}"));
        is_on
    }

    /// Answers a step's condition that `host` is gone for good.
    pub(super) fn finds_lost(&self, host: Host) -> bool {
        self.testbed.fate(host) != Fate::Kept
    }

    /// Gives the agent on `host` time to check in. Returns false if it has been given that already.
    pub(super) fn expect_agent(&mut self, host: Host) -> bool {
        let is_new = self.testbed.lab.member(host).is_some_and(|it| self.expected.insert(it));
        if is_new {
            self.waits.remove("status");
        }
        is_new
    }

    /// Returns whether a host that `command` attests as off turns out to be on, and is waited for.
    pub(super) fn awaits_attested(&mut self, command: &str) -> bool {
        let mut is_waiting = false;
        for (member, _) in printed::attestations(command).filter(|it| it.1 == Stopped::Host) {
            let Some(host) = self.testbed.lab.host_of(member) else { continue };
            is_waiting |= self.finds_on(host) && self.expect_agent(host);
        }
        is_waiting
    }

    /// Cuts the power of a host that the operator attests as off.
    pub(super) fn switch_off(&mut self, host: Host) -> Checked {
        if self.finds_on(host) { self.testbed.power_off(&[host]) } else { Ok(()) }
    }

    /// Makes the attestations in `command` true.
    pub(super) fn make_true(&mut self, command: &str) -> Checked {
        for (member, stopped) in printed::attestations(command) {
            let Some(host) = self.testbed.lab.host_of(member) else { continue };
            match stopped {
                // Its only process may be a start that waits at the gate, so its host stays on.
                Stopped::Member => self.testbed.lab.kill_member(host)?,
                Stopped::Host => self.switch_off(host)?,
            }
        }
        Ok(())
    }

    /// Returns whether the requested `flag` attests nothing false. A former host must be off.
    pub(super) fn is_true(&self, flag: &str) -> bool {
        let (testbed, lab) = (&self.testbed, &self.testbed.lab);
        let Some(member) = printed::former_member(flag) else {
            return flag != SURVIVOR_DESTROYED
                || testbed.are_stores_erased
                || testbed.recovered_on.is_some_and(|host| self.finds_lost(host));
        };
        lab.hosts().into_iter().any(|host| lab.member(host) == Some(member) && !self.finds_on(host))
    }

    /// Switches all hosts on, and returns whether one has booted; a lost one does not. After an
    /// attestation, a write must first show that the survivor has started: a page may be calm before that.
    pub(super) fn power_on(&mut self) -> Checked<bool> {
        if let Some(since) = self.attested {
            let is_later =
                |it: &Write| it.result == WriteResult::Acknowledged && it.began_ms > since;
            if !self.testbed.lab.writes().iter().any(is_later) {
                return Ok(false);
            }
        }
        let off = self.testbed.switched_off();
        for host in &off {
            self.testbed.lab.boot(*host)?;
            self.expect_agent(*host);
        }
        Ok(!off.is_empty())
    }
}
