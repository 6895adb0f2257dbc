//! Stops and starts of members by a person, and the supervisor of a cluster without Quorate.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::thread;
use std::time::{Duration, Instant};

use quorate_proto::shell;
use quorate_systems::system_file::StartOccasion;
use toml::Value;

use super::deploy::MEMBER_LOG;
use super::hosts::PATIENCE;
use super::member::PID_FILE;
use super::subject::Step;
use super::threads::on_each;
use super::{Daemon, Host, Mode, Result, Site, failed};

/// The file that exists from a person's stop until that person's start, or the next boot.
const STOPPED: &str = "/run/member.stopped";
const SUPERVISOR_PID: &str = "/run/member.supervisor";
/// The pause between a failure and the supervisor's next start.
const RESTART_SECS: u64 = 2;
/// The script that runs a bare member in the foreground.
const RUN: &str = "/etc/quorate/agent/run-member";

impl Site {
    /// Puts `member-pid`, `member-stop` and `member-start` on every host's `PATH`.
    pub(super) fn install_controls(&self) -> io::Result<()> {
        let pid = format!(
            "exec 2>/dev/null; read -r pid start <{PID_FILE} &&\n\
             [ \"$(sed 's/.*) //' /proc/$pid/stat | cut -d' ' -f20)\" = \"$start\" ] && echo $pid"
        );
        let dismiss = format!(
            "[ ! -e {SUPERVISOR_PID} ] || kill $(cat {SUPERVISOR_PID}); rm -f {SUPERVISOR_PID}"
        );
        // Like a service manager, it kills a member that has not ended after 30 s.
        let stop = format!(
            ": >{STOPPED}; {dismiss}\npid=$(member-pid) || exit 0\nkill -s {} $pid\n\
             for _ in $(seq 150); do [ -e /proc/$pid ] || exit 0; sleep 0.2; done\n\
             kill -s KILL $pid; while [ -e /proc/$pid ]; do sleep 0.2; done",
            self.subject.stop_signal()
        );
        let start = if self.mode == Mode::Bare {
            // It acts like `Restart=on-failure`. Arguments count for one start.
            format!(
                "member-pid >/dev/null && exit; {dismiss}\n\
                 setsid -f sh -c 'echo $$ >{SUPERVISOR_PID}\n\
                 until sh {RUN} \"$@\" || [ $? = 143 ]; do set --; sleep {RESTART_SECS}; done\n\
                 rm {SUPERVISOR_PID}' sh \"$@\" >>{MEMBER_LOG} 2>&1"
            )
        } else {
            "setsid -f quorate agent start-member >>/var/log/quorate/start.log 2>&1".to_owned()
        };
        let start = format!("rm -f {STOPPED}\n{start}");
        for (name, text) in [("pid", pid), ("stop", stop), ("start", start)] {
            let path = self.sandbox.path(format!("bin/member-{name}"));
            fs::write(&path, format!("#!/bin/sh\n{text}\n"))?;
            fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
        }
        Ok(())
    }

    /// Gives the supervisor on `host` the start command that `init` wrote, without its gate.
    pub(super) fn install_supervisor(&self, host: Host) -> Result<()> {
        let mut config = self.edit(host, &Daemon::Agent.config(), |_| {})?;
        if let Some(name) = config.get("include").and_then(Value::as_str) {
            config = self.edit(host, &format!("/etc/quorate/agent/{name}"), |_| {})?;
        }
        let setting = |key: &str| config.get("member_process")?.get(key);
        let generated = || {
            let words = setting("command")?.as_array()?.iter().filter_map(Value::as_str);
            let words = Vec::from_iter(words.map(str::to_owned));
            words.splitn(2, |word| word == "--").last().map(<[String]>::to_vec)
        };
        let own = self.subject.file().and_then(|file| file.ungated_command(&self.values(host)));
        let command = own.or_else(generated);
        let command = command.ok_or_else(|| failed("run a bare member", "it has no command"))?;
        let script = format!(
            "echo $$ $(cut -d' ' -f22 /proc/$$/stat) >{PID_FILE}\n\
             cd /etc/quorate/agent && cd {} && exec {} \"$@\"\n",
            shell::command([setting("directory").and_then(Value::as_str).unwrap_or(".")]),
            shell::command(command)
        );
        self.must(host, "mkdir -p /etc/quorate/agent/data")?;
        self.write_file(host, RUN, &script)
    }

    /// Runs a guarded member's own command once, around its gate.
    pub(crate) fn start_ungated(&self, host: Host) -> Result<()> {
        self.install_supervisor(host)?;
        self.must(host, &format!("setsid -f sh {RUN} >>{MEMBER_LOG} 2>&1")).map(drop)
    }

    /// Stops a member in order, and waits for its end. A fence device may cut that short.
    pub(crate) fn stop_member(&self, host: Host) -> Result<()> {
        let stopped = self.must(host, "member-stop").map(drop);
        if self.is_on(host) { stopped } else { Ok(()) }
    }

    /// Begins a member's start. If a fence device has switched its host off, the host boots.
    pub(crate) fn start_member(&self, host: Host) -> Result<()> {
        let started = self.must(host, "member-start").map(drop);
        if self.is_on(host) { started } else { self.boot(host) }
    }

    /// Acts as the service manager of a guarded member for `span`: starts it whenever it has ended.
    pub(crate) fn supervise(&self, host: Host, span: Duration) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < span {
            if self.is_on(host) && self.member_pid(host).is_none() {
                thread::sleep(Duration::from_secs(RESTART_SECS));
                self.start_member(host)?;
            }
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// Returns whether a person has stopped the member, and has not started it since.
    pub(crate) fn is_stopped_by_hand(&self, host: Host) -> bool {
        self.read_file(host, STOPPED).is_ok()
    }

    /// Records that a person is about to start the member by another command than `member-start`.
    pub(crate) fn end_planned_stop(&self, host: Host) {
        self.execute(host, &format!("rm -f {STOPPED}"), &[], PATIENCE);
    }

    /// Brings back a bare member whose data was wiped.
    pub(crate) fn resync(&self, host: Host) -> Result<()> {
        if self.subject.script(Step::Resync).is_none() {
            return self.start_member(host);
        }
        self.repeat("resync a member", "[test] resync", || {
            self.step(host, Step::Resync, 0, PATIENCE)
        })
    }

    fn start_by_hand(&self, host: Host, occasion: &StartOccasion) -> Result<()> {
        let Some(file) = self.subject.file() else { return self.start_member(host) };
        let steps = file.start_by_hand(occasion, self.values(host));
        if let Some(before) = steps.before {
            self.must(host, &shell::command(before))?;
        }
        self.must(host, &format!("member-start {}", shell::command(steps.arguments)))?;
        steps.after.iter().map(shell::command).try_for_each(|after| {
            let name = "a step after its start";
            self.repeat("start a bare member", name, || self.run(host, &after, PATIENCE))
        })
    }

    /// Founds a bare cluster on the first of `hosts`, and lets the others join one by one.
    pub(super) fn found_by_hand(&self, hosts: &[Host]) -> Result<()> {
        let Some((founder, others)) = hosts.split_first() else { return Ok(()) };
        self.start_by_hand(*founder, &StartOccasion::First)?;
        self.await_service(&[*founder])?;
        others.iter().try_for_each(|host| {
            self.start_by_hand(*host, &StartOccasion::Join(self.client_address(*founder)))?;
            self.await_service(&[*founder, *host])
        })
    }

    /// Kills all bare members, starts the one on `first` alone, and then starts the others.
    pub(crate) fn cold_start_by_hand(&self, first: Host) -> Result<()> {
        let mut hosts = self.hosts();
        on_each(&hosts, |host| self.kill_member(host).and_then(|()| self.stop_member(host)))?;
        self.start_by_hand(first, &StartOccasion::Alone)?;
        self.await_service(&[first])?;
        hosts.retain(|host| *host != first);
        on_each(&hosts, |host| self.start_by_hand(host, &StartOccasion::Return))
    }
}
