//! The steps that break a chain, and the unban.

use std::time::Duration;

use quorate_ops::clock::now_ms;

use super::super::printed::{self, gist};
use super::super::testbed::COMMAND_MAX;
use super::super::violation::{Checked, Requirement, Violation};
use super::checker::Fault;
use super::{Attempt, Trial};
use crate::{Host, PARTIES, WireFault, as_operator_of};

/// The time for which messages are lost.
const LOSS: Duration = Duration::from_secs(8);
/// The time in which `status` has to show two Commits that the nodes have passed on.
const REPORT_MAX: Duration = Duration::from_secs(30);
/// The blocks that the floor lets a validator miss, unless there are more validators.
const MISSED_MIN: u64 = 5;
/// The blocks between two of an agent's reports of voting power.
const REPORT_BLOCKS: u64 = 3;
const DOUBLE_SIGN: &str = "double-sign";
const DOUBLE_PROPOSAL: &str = "double-proposal";

impl Trial {
    /// Runs `fault`, which the next block shows, and records it for the checker.
    pub(super) fn inject(&mut self, fault: impl FnOnce(&mut Self) -> Attempt) -> Attempt {
        self.inject_slow(1, fault)
    }

    /// Stops the consensus of `members`. They still get blocks, so only their missing votes show it.
    pub(super) fn inject_stop(&mut self, members: &[&'static str]) -> Attempt {
        let missed = MISSED_MIN.max(self.topology.validators as u64) + 1;
        self.inject_slow(missed + REPORT_BLOCKS, |trial| trial.stop(members))
    }

    fn inject_slow(
        &mut self,
        shows_after: u64,
        fault: impl FnOnce(&mut Self) -> Attempt,
    ) -> Attempt {
        let began = now_ms();
        let done = fault(self);
        self.records.faults.push(Fault { time: began..=now_ms(), shows_after });
        done
    }

    /// Returns the host of a validator and the id of its process, if it runs.
    pub(super) fn process(&self, member: &str) -> Option<(Host, u32)> {
        let host = self.lab.host_of(member)?;
        Some((host, self.lab.member_pid(host)?))
    }

    pub(super) fn crash(&self, members: &[&'static str]) -> Attempt {
        if let Some(member) = members.iter().find(|member| self.process(member).is_none()) {
            return Ok(Err(format!("{member} does not run")));
        }
        self.lab.hosts_of(members).into_iter().try_for_each(|host| self.lab.kill_member(host))?;
        Ok(Ok(()))
    }

    fn stop(&mut self, members: &[&'static str]) -> Attempt {
        for member in members.iter().copied() {
            let running =
                self.process(member).filter(|(_, pid)| self.stopped.get(member) != Some(pid));
            let Some((host, pid)) = running else {
                return Ok(Err(format!("the consensus of {member} does not run")));
            };
            if let Err(failure) = self.lab.stop_consensus(host, pid) {
                self.lab.note(&failure.message);
                return Ok(Err(format!("the consensus of {member} did not stop")));
            }
            self.stopped.insert(member, pid);
        }
        Ok(Ok(()))
    }

    pub(super) fn lag(&mut self, members: &[&'static str]) -> Attempt {
        self.lab.cut_peers(&self.lab.hosts_of(members))?;
        self.cut.extend(members.iter().copied());
        Ok(Ok(()))
    }

    /// Returns the hosts of the validators that answer and are neither cut off nor banned.
    fn connected(&mut self) -> Checked<Vec<Host>> {
        self.look_afresh()?;
        let mut names = self.topology.names().to_vec();
        names.retain(|it| {
            self.height(it).is_some() && !self.cut.contains(it) && !self.is_banned(it)
        });
        Ok(self.lab.hosts_of(&names))
    }

    /// Causes `fault` as a peer of `hosts`.
    fn disturb(&self, hosts: &[Host], fault: WireFault) -> Attempt {
        let Some(lowest) = self.lab.heights(hosts)?.into_iter().flatten().min() else {
            return Ok(Err("no validator can be reached".to_owned()));
        };
        Ok(self.lab.disturb(hosts, lowest, fault).map_err(|failure| failure.message.clone()))
    }

    /// Causes `fault` as the only peer of `hosts`.
    fn disturb_alone(&self, hosts: &[Host], fault: WireFault) -> Attempt {
        self.lab.cut_peers(hosts)?;
        let done = self.disturb(hosts, fault)?;
        self.lab.reconnect_peers(hosts)?;
        Ok(done)
    }

    pub(super) fn lose_messages(&mut self) -> Attempt {
        let hosts = self.connected()?;
        self.disturb_alone(&hosts, WireFault::Loss(LOSS))
    }

    pub(super) fn split(&mut self) -> Attempt {
        let hosts = self.connected()?;
        if hosts.len() < self.topology.validators || !self.stopped.is_empty() {
            return Ok(Err("it needs every validator, and one is banned or out".to_owned()));
        }
        self.disturb_alone(&hosts, WireFault::Split)
    }

    /// Returns whether `status` has one of the alarms `kinds` about `member`.
    fn is_accused(&self, member: &str, kinds: &[&'static str]) -> bool {
        let Some(page) = &self.page else { return false };
        let mut alarms = kinds.iter().copied().flat_map(|kind| page.agent_alarms(kind));
        alarms.any(|alarm| alarm.subject.strip_prefix("member:") == Some(member))
    }

    pub(super) fn twin(&mut self, member: &'static str) -> Attempt {
        let hosts = self.connected()?;
        if !self.lab.host_of(member).is_some_and(|host| hosts.contains(&host)) {
            return Ok(Err(format!("{member} is banned or out")));
        }
        // Either node may crash on the other's proposal, for as long as both run.
        self.records.faults.push(Fault { time: now_ms()..=u64::MAX, shows_after: 1 });
        self.twins.push(self.lab.add_twin(member, self.topology)?);
        let what = format!("status does not report the second node with the key of {member}");
        self.wait(self.limit, Requirement::DoubleSigner, &what, |trial| {
            trial.is_accused(member, &[DOUBLE_SIGN, DOUBLE_PROPOSAL])
        })
        .map(Ok)
    }

    pub(super) fn double_commit(&mut self, member: &'static str) -> Attempt {
        let hosts = self.connected()?;
        if self.is_banned(member) {
            return Ok(Err(format!("{member} is banned already")));
        }
        self.records.offenders.entry(member).or_insert_with(now_ms);
        if let Err(why) = self.disturb(&hosts, WireFault::DoubleVote(member))? {
            return Ok(Err(why));
        }
        let what = format!("status does not report the two Commits of {member}");
        self.wait(REPORT_MAX, Requirement::DoubleSigner, &what, |trial| {
            trial.is_accused(member, &[DOUBLE_SIGN])
        })
        .map(Ok)
    }

    /// Lifts a ban with the commands that Quorate prints, and the votes of two operators or of all parties.
    pub(super) fn unban(&mut self, member: &str) -> Attempt {
        self.look_afresh()?;
        let Some(ban) = self.page.as_ref().and_then(|page| page.ban(member)) else {
            return Ok(Err(format!("{member} is not banned")));
        };
        let opened = self.operate(&format!("{} --confirm", ban.command))?;
        let vote = printed::commands(&opened).find(|it| printed::is(it, "vote approve"));
        let vote = vote.ok_or_else(|| {
            let cause = format!("no `quorate vote approve` is printed in: {}", gist(&opened));
            Violation::new(Requirement::Procedure, cause)
        })?;
        if self.topology.has_parties {
            // The last vote may come after the decision, and is then refused.
            let vote = vote.split(" --context").next().unwrap_or(vote);
            for party in &PARTIES[1..] {
                drop(self.operate(&format!("{vote} {}", as_operator_of(party))));
            }
        } else {
            self.operate(vote)?;
        }
        let what = format!("the operators have approved the unban of {member}, and it is not done");
        self.wait(self.limit, Requirement::Procedure, &what, |trial| {
            trial.is_idle() && !trial.is_banned(member)
        })
        .map(Ok)
    }

    /// Runs an operator's command, and returns what it printed.
    fn operate(&self, command: &str) -> Checked<String> {
        let output = self.lab.run(Host::WORKSTATION, command, COMMAND_MAX);
        if output.is_success() {
            return Ok(output.text());
        }
        let cause = format!("`{command}` was refused: {}", gist(&output.text()));
        Err(Violation::new(Requirement::Procedure, cause))
    }

    /// Restores the links, and powers the second nodes off.
    pub(super) fn heal(&mut self) -> Checked {
        let cut = Vec::from_iter(std::mem::take(&mut self.cut));
        self.lab.reconnect_peers(&self.lab.hosts_of(&cut))?;
        if !self.twins.is_empty() {
            self.lab.power_off(&std::mem::take(&mut self.twins))?;
        }
        let now = now_ms();
        for fault in self.records.faults.iter_mut().filter(|fault| *fault.time.end() > now) {
            fault.time = *fault.time.start()..=now;
        }
        Ok(())
    }
}
