//! Faults of a member: of its processes, and of its data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_member::host::process_marker;
use quorate_platform::file;
use quorate_platform::proc::{self, Stat};
use quorate_proto::shell;

use super::hosts::PATIENCE;
use super::sandbox::Sandbox;
use super::subject::Step;
use super::tryout::OTHER_DATA;
use super::{CLUSTER, Host, Result, Site, failed};

/// The pid file that `init` gives a member.
pub(super) const PID_FILE: &str = "/etc/quorate/agent/data/member.pid";
/// The place of an older copy of a member's data.
const COPY: &str = "/lab/home/older-data";

/// The data with which a host comes back instead of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Swap {
    Empty,
    /// The copy that [`Site::copy_data`] has taken.
    Older,
    /// The result of `[test] foreign`.
    Foreign,
}

/// A live process of a host.
struct Process {
    parent: u32,
    /// Whether the agent's pid file names it, or it has the agent's marker.
    is_started: bool,
}

/// Reads a process from its folder in `/proc`. `named` is the text of the pid file.
fn process(folder: &Path, pid: u32, named: &str, marker: &str) -> Option<Process> {
    let stat = Stat::read(&folder.join("stat")).filter(|stat| !matches!(stat.state, 'Z' | 'X'))?;
    let (parent, start) = (stat.parent.unsigned_abs(), stat.start);
    let environment = file::read(folder.join("environ"), file::TEXT_BYTES_MAX).unwrap_or_default();
    let is_marked = environment.split(|byte| *byte == 0).any(|it| it == marker.as_bytes());
    Some(Process { parent, is_started: is_marked || named.trim() == format!("{pid} {start}") })
}

impl Site {
    /// Returns the variable by which the agent on `host` marks its member's processes.
    fn marker(&self, host: Host) -> String {
        let member = self.member(host).unwrap_or_default();
        let (name, value) = process_marker(&format!("{CLUSTER}/{member}"), Path::new(PID_FILE));
        format!("{name}={value}")
    }

    /// Returns the ids, on `host`, of the processes that its agent started as the member, and of their
    /// descendants.
    pub(super) fn member_processes(&self, host: Host) -> Vec<u32> {
        let Some(first) = self.first_process(host) else { return Vec::new() };
        let (marker, named) = (self.marker(host), self.read_file(host, PID_FILE));
        let named = named.unwrap_or_default();
        let folder = Sandbox::root(&host.to_string(), first).join("proc");
        let read = |entry: PathBuf| {
            let pid = proc::number(&entry)?;
            Some((pid, process(&entry, pid, &named, &marker)?))
        };
        let all: BTreeMap<u32, Process> = proc::entries(folder).filter_map(read).collect();
        let is_member = |pid: &u32| {
            let line = std::iter::successors(all.get(pid), |it| all.get(&it.parent));
            line.take(all.len()).any(|it| it.is_started)
        };
        all.keys().copied().filter(is_member).collect()
    }

    pub(crate) fn member_runs(&self, host: Host) -> bool {
        !self.member_processes(host).is_empty()
    }

    /// Returns the id of the running process that the member's pid file names.
    pub(crate) fn member_pid(&self, host: Host) -> Option<u32> {
        let named = self.read_file(host, PID_FILE).ok()?;
        let pid = named.split_whitespace().next()?.parse().ok()?;
        let root = Sandbox::root(&host.to_string(), self.first_process(host)?);
        let folder = root.join(format!("proc/{pid}"));
        process(&folder, pid, &named, &self.marker(host))?.is_started.then_some(pid)
    }

    /// Signals the member's processes, and those that they start meanwhile.
    fn signal_member(&self, host: Host, signal: &str) -> Vec<u32> {
        let mut signalled = Vec::new();
        loop {
            let mut new = self.member_processes(host);
            new.retain(|pid| !signalled.contains(pid));
            if new.is_empty() {
                return signalled;
            }
            let ids: Vec<String> = new.iter().map(ToString::to_string).collect();
            // One of them may have ended by itself.
            self.run(host, &format!("kill -s {signal} {}", ids.join(" ")), Duration::from_secs(30));
            signalled.append(&mut new);
        }
    }

    /// Makes the member hang: it accepts connections, and answers nothing.
    pub(crate) fn freeze_member(&self, host: Host) -> Result<()> {
        if self.signal_member(host, "STOP").is_empty() {
            return Err(failed(format_args!("freeze the member on {host}"), "it does not run"));
        }
        Ok(())
    }

    /// Crashes the member if it runs, and waits until its processes are gone.
    pub(crate) fn kill_member(&self, host: Host) -> Result<()> {
        let killed = self.signal_member(host, "KILL");
        self.wait_until(format_args!("kill the member on {host}"), || {
            let is_left = self.member_processes(host).iter().any(|pid| killed.contains(pid));
            if is_left { Err("its processes are still there".to_owned()) } else { Ok(()) }
        })
    }

    /// Returns the path of the member's data directory on `host`.
    pub(crate) fn data(&self, host: Host) -> String {
        self.subject.data(self.member(host).unwrap_or_default())
    }

    /// Returns every directory with the member's data.
    pub(super) fn all_data(&self, host: Host) -> Result<Vec<String>> {
        let others = self.directories(host, self.member(host).unwrap_or_default(), OTHER_DATA)?;
        Ok([self.data(host)].into_iter().chain(others).collect())
    }

    /// Returns shell text that runs `script` for each directory with the member's data. The variable
    /// `data` holds its path.
    pub(crate) fn for_all_data(&self, host: Host, script: &str) -> Result<String> {
        let all = shell::command(self.all_data(host)?);
        Ok(format!(r#"for data in {all}; do [ ! -d "$data" ] || {{ {script}; }} || exit; done"#))
    }

    /// Empties the data directories of a stopped member.
    pub(crate) fn wipe_data(&self, host: Host) -> Result<()> {
        self.must(host, &self.for_all_data(host, r#"find "$data/" -mindepth 1 -delete"#)?).map(drop)
    }

    /// Copies the data of a running member at one moment, as a snapshot of its volume would.
    pub(crate) fn copy_data(&self, host: Host) -> Result<()> {
        let copy =
            format!(r#"mkdir -p "{COPY}$data" && cp -a --sparse=always "$data/." "{COPY}$data""#);
        let copy = self.for_all_data(host, &copy)?;
        self.freeze_member(host)?;
        let copied = self.must(host, &format!("rm -rf {COPY} && {copy}"));
        self.signal_member(host, "CONT");
        copied.map(drop)
    }

    /// Boots a host that is off with other data. Its agent's own files stay as they were.
    pub(crate) fn boot_with(&self, host: Host, swap: Swap) -> Result<()> {
        self.boot_after(host, &|| match swap {
            Swap::Empty => self.wipe_data(host),
            Swap::Older => {
                self.wipe_data(host)?;
                let restore =
                    self.for_all_data(host, &format!(r#"cp -a "{COPY}$data/." "$data""#))?;
                self.must(host, &format!("{restore}; rm -rf {COPY}")).map(drop)
            }
            Swap::Foreign => {
                let output = self.step(host, Step::Foreign, 0, PATIENCE);
                self.note(format_args!("{host}: [test] foreign {}", output.in_full()));
                output.require("make foreign data", "[test] foreign").map(drop)
            }
        })
    }

    /// Overwrites the first 64 KiB of every file in the data directories of a stopped member.
    pub(crate) fn damage_data(&self, host: Host) -> Result<()> {
        let find = r#"find "$data/" -type f -size +0"#;
        let overwrite = "-exec shred --force --iterations=1 --exact";
        let small = format!("{find} -size -65k {overwrite} {{}} +");
        let both = format!("{small} && {find} -size +64k {overwrite} --size=64K {{}} +");
        self.must(host, &self.for_all_data(host, &both)?).map(drop)
    }
}
