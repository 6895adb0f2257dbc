//! The installation of a deployment on the hosts, by the commands that a user would run.

use std::fmt::Display;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use quorate_member::profile::SETUP_FILE;
use quorate_proto::shell;
use quorate_systems::system_file::TestEvent;

use super::hosts::PATIENCE;
use super::subject::Step;
use super::threads::on_each;
use super::{CLUSTER, DEPLOYMENT, Host, MEMBERS, NETWORK, OPERATORS, Output, Result, Site};
use super::{Mode, failed, timers};

/// The place of the three coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// On the first three members' hosts.
    Shared,
    /// On hosts of their own.
    Dedicated,
}

/// The choices that a history makes about its deployment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub layout: Layout,
    /// The number of members.
    pub members: usize,
    /// Whether decisions expire early, because only then can they be abandoned.
    pub expires_early: bool,
}

/// The time limit of a first start that copies data to the other members.
const FIRST_START: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(500);
/// The file to which `init` sends a member's output.
pub(super) const MEMBER_LOG: &str = "/etc/quorate/agent/data/member.log";

impl Site {
    /// Repeats `check` until it passes. The error has its last objection.
    pub(super) fn wait_until(
        &self,
        what: impl Display,
        mut check: impl FnMut() -> std::result::Result<(), String>,
    ) -> Result<()> {
        let (end, mut pause) = (Instant::now() + PATIENCE, POLL / 16);
        loop {
            match check() {
                Ok(()) => return Ok(()),
                Err(why) if Instant::now() >= end || self.is_closed() => {
                    return Err(failed(what, format!("after {} s, {why}", PATIENCE.as_secs())));
                }
                Err(_) => thread::sleep(pause),
            }
            pause = POLL.min(pause * 2);
        }
    }

    /// Repeats a command until it succeeds, unless it lacks a program.
    pub(super) fn repeat(
        &self,
        what: &str,
        name: &str,
        mut command: impl FnMut() -> Output,
    ) -> Result<()> {
        let mut missing = None;
        self.wait_until(what, || {
            let output = command();
            let said = format!("{name} {}", output.summary());
            missing = output.lacks_program().then(|| said.clone());
            if output.is_success() || missing.is_some() { Ok(()) } else { Err(said) }
        })?;
        missing.map_or(Ok(()), |said| Err(failed(what, said)))
    }

    /// Creates the network and the workstation, and returns the new hosts of `count` members.
    pub(super) fn add_members(&self, count: usize) -> Result<Vec<Host>> {
        self.add_bridge(0)?;
        self.add_machine(None)?;
        MEMBERS.iter().take(count).map(|member| self.add_machine(Some(member))).collect()
    }

    /// Creates the hosts, installs the deployment, and starts it.
    pub(super) fn install(&self, shape: Shape, event: Option<&TestEvent>) -> Result<()> {
        let members = self.add_members(shape.members)?;
        let coordinators = match shape.layout {
            Layout::Shared => members[..3].to_vec(),
            Layout::Dedicated => (0..3).map(|_| self.add_machine(None)).collect::<Result<_>>()?,
        };
        on_each(&self.hosts(), |host| self.prepare(host))?;
        if let Some(prepare) = event.and_then(|event| event.prepare.as_ref()) {
            members.iter().try_for_each(|host| self.play(*host, "prepare", prepare))?;
        }
        let flags = event.map(|event| event.flags.as_slice()).unwrap_or_default();
        self.guard(&members, &coordinators, flags, shape.expires_early)?;
        self.progress("waiting for the first write");
        self.await_service(&members)?;
        if self.mode == Mode::Histories { self.try_on_cluster(&members) } else { Ok(()) }
    }

    /// Installs Quorate on prepared hosts, and starts it and the members. `flags` are further ones of `init`.
    pub(super) fn guard(
        &self,
        members: &[Host],
        coordinators: &[Host],
        flags: &[String],
        expires_early: bool,
    ) -> Result<()> {
        self.expires_early.store(expires_early, SeqCst);
        self.init(members, coordinators, flags)?;
        for (id, host) in (1..).zip(coordinators) {
            self.must(
                *host,
                &format!("mv {DEPLOYMENT}/coordinator-{id} /etc/quorate/coordinator"),
            )?;
        }
        for host in members {
            let member = self.member(*host).unwrap_or_default();
            self.must(*host, &format!("mv {DEPLOYMENT}/agent-{member} /etc/quorate/agent"))?;
            if self.mode == Mode::Bare {
                self.install_supervisor(*host)?;
            }
        }
        on_each(&self.hosts(), |host| self.start_daemons(host))?;
        self.progress("starting the members");
        self.start_members(members)
    }

    /// Returns the value of `--members` for these hosts.
    pub(super) fn member_list(&self, hosts: &[Host]) -> String {
        let port = self.subject.port();
        let member = |host: &Host| {
            format!("{}={}:{port}", self.member(*host).unwrap_or_default(), self.address(*host))
        };
        Vec::from_iter(hosts.iter().map(member)).join(",")
    }

    /// Runs `init`. For histories, the operators then sign its charter with shorter times.
    fn init(&self, members: &[Host], coordinators: &[Host], flags: &[String]) -> Result<()> {
        let here = Host::WORKSTATION;
        if let Some((path, text)) = self.subject.file_for_init() {
            self.write_file(here, &path, &text)?;
        }
        let flags = [self.subject.flags(), flags.to_vec()].concat();
        let hosts: Vec<String> =
            coordinators.iter().map(|it| self.address(*it).to_string()).collect();
        self.must(
            here,
            &format!(
                "quorate init {DEPLOYMENT} --network {NETWORK} --cluster {CLUSTER} --operators {} \
                 --hosts {} --members {} {}",
                OPERATORS.join(","),
                hosts.join(","),
                self.member_list(members),
                shell::command(flags),
            ),
        )?;
        if self.mode != Mode::Histories {
            return Ok(());
        }
        let charter = format!("{DEPLOYMENT}/charter.leaf");
        let copies = format!("{charter} {DEPLOYMENT}/*/charter.leaf");
        self.shorten_times(&charter, &format!("{DEPLOYMENT}/operators/*/key.pem"), &copies)
    }

    /// Has `keys` sign the first `charter` again with shorter times, and replaces its `copies` before any
    /// daemon has read one. Both lists are shell patterns.
    pub(super) fn shorten_times(&self, charter: &str, keys: &str, copies: &str) -> Result<()> {
        let here = Host::WORKSTATION;
        let text = self.must(here, &format!("quorate charter show --file {charter} --text"))?;
        let text = timers::charter(&text, self.expires_early.load(SeqCst));
        self.write_file(here, "/tmp/charter", &text)?;
        let sign = format!(
            "set -e; for key in {keys}; do quorate sign /tmp/charter --key $key; done; \
             for leaf in {copies}; do cat /tmp/charter >$leaf; done"
        );
        self.must(here, &sign).map(drop)
    }

    pub(super) fn start_members(&self, members: &[Host]) -> Result<()> {
        let here = Host::WORKSTATION;
        if self.mode == Mode::Bare && self.subject.has_founder() {
            return self.found_by_hand(members);
        }
        let start = |host| {
            if self.mode == Mode::Bare {
                return self.start_member(host);
            }
            let command = "quorate agent start-member";
            let what = format!("start the member on {host}");
            self.run(host, command, PATIENCE).require(what, &format!("`{command}`")).map(drop)
        };
        if self.subject.has_founder() {
            self.wait_until("reach the agents", || {
                let output = self.run(here, "quorate system start --dry-run", PATIENCE);
                if output.is_success() { Ok(()) } else { Err(output.text()) }
            })?;
            let command = format!("quorate system start --confirm={CLUSTER} --wait");
            let output = self.run(here, &command, FIRST_START);
            return output.require("found the cluster", &format!("`{command}`")).map(drop);
        }
        let script = format!("/etc/quorate/agent/{SETUP_FILE}");
        if !members.iter().all(|host| self.read_file(*host, &script).is_ok()) {
            return on_each(members, start);
        }
        let (primary, standbys) = members.split_at(1);
        for (hosts, role) in [(primary, "primary"), (standbys, "standby")] {
            on_each(hosts, |host| {
                self.must(host, &format!("sh {script} {role}"))?;
                start(host)
            })?;
        }
        Ok(())
    }

    /// Waits until the cluster has acknowledged a write, and every member holds it.
    pub(super) fn await_service(&self, members: &[Host]) -> Result<()> {
        // Any member may be the one that takes writes.
        let mut turns = members.iter().copied().cycle();
        let mut next = || turns.next().unwrap_or(Host::WORKSTATION);
        self.repeat("set up the cluster", "[test] setup", || {
            self.step(next(), Step::Setup, 0, Duration::from_secs(20))
        })?;
        let mut key = 0;
        self.repeat("write to the new cluster", "[test] write", || {
            let (write, output) = self.attempt(next(), None);
            key = write.key;
            output
        })?;
        on_each(members, |host| {
            self.wait_until(format_args!("find the first write on {host}"), || {
                match self.keys(host) {
                    Ok(keys) if keys.contains(&key) => Ok(()),
                    Ok(_) => Err(format!("[test] read does not print the acknowledged key {key}")),
                    Err(failure) => Err(failure.message.clone()),
                }
            })
        })
    }
}
