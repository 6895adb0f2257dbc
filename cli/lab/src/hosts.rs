//! The hosts: their disks, their power, and commands on them.

use std::fmt;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use quorate_proto::shell;

use super::process::{self, FirstProcess, Output};
use super::sandbox::HOME;
use super::subject::Step;
use super::tryout::{OTHER_DATA, WRITABLE};
use super::{DEPLOYMENT, Daemon, Mode, Result, SHARED, Site, failed, view};

/// The time limit of a command that must succeed.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// A throw-away host. It keeps its identity while it is off, and after it was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Host(u8);

impl Host {
    /// The operators' host, with the folder that `init` wrote.
    pub(crate) const WORKSTATION: Self = Self(0);

    pub(super) fn index(self) -> usize {
        self.0.into()
    }
}

impl fmt::Display for Host {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => out.write_str("workstation"),
            number => write!(out, "host{number}"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    pub host: Host,
    pub address: Ipv4Addr,
    pub member: Option<&'static str>,
    /// The bridge that it is plugged into.
    pub segment: u32,
    /// Whether its member's traffic is dropped.
    pub is_cut: bool,
    /// Its first process, while it is on.
    pub power: Option<FirstProcess>,
}

/// The state of all hosts. Its lock also orders the changes of power and cabling.
#[derive(Debug, Default)]
pub(super) struct Rack {
    /// The hosts, by number.
    pub machines: Vec<Machine>,
    /// The number of the newest bridge.
    pub segments: u32,
}

impl Rack {
    /// Returns the host that `member` was last given.
    pub(super) fn newest(&self, member: &str) -> Option<&Machine> {
        self.machines.iter().rfind(|it| it.member == Some(member))
    }
}

impl Site {
    /// Returns every host that was ever made, without the workstation.
    pub(crate) fn hosts(&self) -> Vec<Host> {
        self.rack.blocking_lock().machines.iter().skip(1).map(|it| it.host).collect()
    }

    /// Returns the member for which `host` was made.
    pub(crate) fn member(&self, host: Host) -> Option<&'static str> {
        self.rack.blocking_lock().machines[host.index()].member
    }

    /// Returns the newest host of `member`.
    pub(crate) fn host_of(&self, member: &str) -> Option<Host> {
        self.rack.blocking_lock().newest(member).map(|it| it.host)
    }

    pub(crate) fn address(&self, host: Host) -> Ipv4Addr {
        self.rack.blocking_lock().machines[host.index()].address
    }

    pub(crate) fn is_on(&self, host: Host) -> bool {
        self.first_process(host).is_some()
    }

    pub(super) fn first_process(&self, host: Host) -> Option<i32> {
        self.rack.blocking_lock().machines[host.index()].power.as_ref().map(|it| it.pid)
    }

    /// Powers on a blank host with a new address. A member's host is prepared by `[test] create`.
    pub(crate) fn add_host(&self, member: Option<&str>) -> Result<Host> {
        let host = self.add_machine(member)?;
        self.clients.unready.blocking_lock().insert(host);
        self.prepare(host)?;
        self.clients.unready.blocking_lock().remove(&host);
        Ok(host)
    }

    pub(super) fn add_machine(&self, member: Option<&str>) -> Result<Host> {
        let known = |name| self.subject.members().into_iter().find(|it| *it == name).ok_or(name);
        let member = member.map(known).transpose();
        let member = member.map_err(|name| failed("add a host", format!("{name} is no member")))?;
        let mut rack = self.rack.blocking_lock();
        let number = u8::try_from(rack.machines.len()).ok().filter(|it| *it < 150);
        let host = Host(number.ok_or_else(|| failed("add a host", "a lab has at most 150"))?);
        let address = Ipv4Addr::new(10, 0, 0, 100 + host.0);
        self.sandbox.format(&host.to_string()).map_err(|why| failed("create a disk", why))?;
        rack.machines.push(Machine {
            host,
            address,
            member,
            segment: 0,
            is_cut: false,
            power: None,
        });
        self.switch_on(&mut rack, host)?;
        Ok(host)
    }

    /// Gives a blank host its folders and, if it is a member's, runs `[test] create`.
    pub(super) fn prepare(&self, host: Host) -> Result<()> {
        self.must(host, "mkdir -p /var/log/quorate")?;
        if let Some(member) = self.member(host) {
            let data = shell::command([self.data(host)]);
            self.must(host, &format!("mkdir -p {data} && chmod 700 {data}"))?;
            let output = self.step(host, Step::Create, 0, PATIENCE);
            self.note(format_args!("{host}: [test] create {}", output.in_full()));
            output.require(format_args!("prepare {host}"), "[test] create")?;
            for name in [OTHER_DATA, WRITABLE] {
                for directory in self.directories(host, member, name)? {
                    self.must(host, &shell::command(["mkdir", "-p", &directory]))?;
                }
            }
        }
        Ok(())
    }

    fn switch_on(&self, rack: &mut Rack, host: Host) -> Result<()> {
        let (machine, what) = (&rack.machines[host.index()], format!("power on {host}"));
        let member = machine.member.filter(|_| self.mode != Mode::Histories);
        let volume = member.map(|member| view::resolve(self.subject.data(member).as_ref()));
        let first = self
            .sandbox
            .power_on(&host.to_string(), volume.as_deref())
            .map_err(|why| failed(&what, why))?;
        self.plug_in(machine, first.pid).map_err(|why| failed(&what, why))?;
        let machine = &mut rack.machines[host.index()];
        (machine.power, machine.is_cut) = (Some(first), false);
        self.note(format_args!("{host} is on"));
        self.show_power(rack)
    }

    /// Powers on a host with its old disk, starts its daemons, and tries once to start its member, as
    /// their units would. A host that is on is left alone.
    pub(crate) fn boot(&self, host: Host) -> Result<()> {
        self.boot_after(host, &|| Ok(()))
    }

    /// Boots a host like [`Self::boot`], and calls `first` before its client or anything else starts.
    pub(super) fn boot_after(&self, host: Host, first: &dyn Fn() -> Result<()>) -> Result<()> {
        let mut rack = self.rack.blocking_lock();
        if rack.machines[host.index()].power.is_some() {
            return Ok(());
        }
        self.switch_on(&mut rack, host)?;
        self.clients.unready.blocking_lock().insert(host);
        drop(rack);
        let prepared = first();
        self.clients.unready.blocking_lock().remove(&host);
        prepared?;
        self.start_daemons(host)?;
        if self.has(host, Daemon::Agent) {
            self.must(host, "member-start")?;
        }
        Ok(())
    }

    /// Cuts the power of all `hosts` at once. No peer gets a last packet, and the disks stay.
    pub(crate) fn power_off(&self, hosts: &[Host]) -> Result<()> {
        let mut rack = self.rack.blocking_lock();
        let take = |host: &Host| Some((*host, rack.machines[host.index()].power.take()?));
        let running: Vec<(Host, FirstProcess)> = hosts.iter().filter_map(take).collect();
        let unplugged = self.unplug(running.iter().map(|(_, first)| first.pid));
        running.iter().for_each(|(_, first)| first.kill());
        for (host, first) in running {
            drop(first);
            self.note(format_args!("{host} is off"));
        }
        unplugged.map_err(|why| failed("unplug a host", why))?;
        self.show_power(&rack)
    }

    /// Runs shell text on a host, in the folder that all hosts share, and kills it after `limit`.
    pub(crate) fn run(&self, host: Host, script: &str, limit: Duration) -> Output {
        self.note(format_args!("{host}$ {script}"));
        let output = self.execute(host, script, &[], limit);
        self.note(format_args!("{host}: {}", output.in_full()));
        output
    }

    /// Runs a command that only asks, like [`Self::run`], and keeps it out of the short transcript.
    pub(crate) fn query(&self, host: Host, script: &str, limit: Duration) -> Output {
        let output = self.execute(host, script, &[], limit);
        self.note_query(host, script, &output);
        output
    }

    /// Runs shell text that must succeed, and returns its standard output.
    pub(crate) fn must(&self, host: Host, script: &str) -> Result<String> {
        self.run(host, script, PATIENCE).require(format_args!("run `{script}` on {host}"), "it")
    }

    /// Returns the start of a command line on the host whose first process is `pid`.
    pub(super) fn enter(&self, host: Host, pid: i32) -> Command {
        let mut command = self.sandbox.on(&host.to_string(), pid, SHARED);
        command.envs([("HOME", HOME), ("USER", "lab"), ("LOGNAME", "lab"), ("LANG", "C.UTF-8")]);
        if host == Host::WORKSTATION {
            command.env("QUORATE_CONFIG", format!("{DEPLOYMENT}/config.toml"));
        }
        command
    }

    /// Runs shell text with more variables, and leaves it out of the transcript.
    pub(super) fn execute(
        &self,
        host: Host,
        script: &str,
        variables: &[(String, String)],
        limit: Duration,
    ) -> Output {
        let Some(pid) = self.first_process(host) else {
            return Output::unfinished(format_args!("{host} is off"));
        };
        let mut command = self.enter(host, pid);
        // Linux may share the processors equally among sessions, and every daemon has its own. In one
        // session, all clients would starve first on a busy machine, which would look like an outage.
        command.args((self.mode != Mode::Histories).then_some("setsid"));
        command.args(["timeout", "--signal=KILL", &format!("{:.3}", limit.as_secs_f64())]);
        command.args(["/bin/sh", "-c", script]);
        command.envs(variables.iter().map(|(name, value)| (name, value)));
        let output = process::output(&mut command).unwrap_or_else(Output::unfinished);
        // After a power cut, an exit code may be that of a part of the command.
        Output { code: output.code.filter(|_| self.first_process(host) == Some(pid)), ..output }
    }
}
