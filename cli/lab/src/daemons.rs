//! The coordinator and the agent of a host, run as their systemd units would run them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::atomic::Ordering::SeqCst;

use quorate_platform::file;
use quorate_proto::shell;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

use super::{Host, Result, Site, failed, timers};

/// The file with a coordinator's notifications, each after the Unix time of its arrival.
const NOTIFICATIONS: &str = "/var/log/quorate/notifications.log";

/// Sets `key` in the table at `path`, which it creates if need be.
pub(crate) fn set(file: &mut toml::Table, path: &[&str], key: &str, value: impl Into<toml::Value>) {
    let table = path.iter().try_fold(file, |table, name| {
        table.entry(*name).or_insert_with(|| toml::Table::new().into()).as_table_mut()
    });
    if let Some(table) = table {
        table.insert(key.to_owned(), value.into());
    }
}

/// Adds the sink that fills that file to `coordinator.toml`.
fn add_sink(config: &mut toml::Table) {
    let script = format!(r#"printf '%s %s\n' "$(date +%s%3N)" "$(cat)" >>{NOTIFICATIONS}"#);
    let command = ("command".to_owned(), vec!["/bin/sh", "-c", &script].into());
    let sink = toml::Table::from_iter([("type".to_owned(), "exec".into()), command]);
    set(config, &["notify"], "sinks", toml::Table::from_iter([("lab".to_owned(), sink.into())]));
}

/// One of Quorate's daemons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Daemon {
    #[display("coordinator")]
    Coordinator,
    #[display("agent")]
    Agent,
}

impl Daemon {
    pub(super) fn config(self) -> String {
        format!("/etc/quorate/{self}/{self}.toml")
    }

    /// Returns shell text that succeeds while its process group exists, or sends that a signal.
    fn signal(self, signal: &str) -> String {
        format!("{{ read -r group </run/quorate-{self}.pid && kill -s {signal} -- -$group; }} 2>&-")
    }
}

impl Site {
    /// Reads a file on the disk of a host, which may be off. Links do not lead out of that disk.
    pub(super) fn read_file(&self, host: Host, path: &str) -> io::Result<String> {
        let disk = File::open(self.sandbox.disk(&host.to_string()))?;
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let opened = loop {
            // The kernel gives up on a path that is being renamed.
            match openat2(&disk, path, flags, Mode::empty(), ResolveFlags::IN_ROOT) {
                Err(rustix::io::Errno::AGAIN) => {}
                opened => break File::from(opened?),
            }
        };
        file::decode(&file::read_open(&opened, file::TEXT_BYTES_MAX)?)
    }

    /// Returns the port on which the agent of `host` gives peer statements.
    pub(crate) fn agent_port(&self, host: Host) -> Option<u16> {
        let config: toml::Table =
            self.read_file(host, &Daemon::Agent.config()).ok()?.parse().ok()?;
        let listen = config.get("peer_statements")?.get("listen")?.as_str()?;
        listen.rsplit_once(':')?.1.parse().ok()
    }

    /// Returns the id of the coordinator that is installed on `host`.
    pub(crate) fn coordinator_id(&self, host: Host) -> Option<u64> {
        let config: toml::Table =
            self.read_file(host, &Daemon::Coordinator.config()).ok()?.parse().ok()?;
        config.get("id")?.as_integer()?.try_into().ok()
    }

    /// Returns whether the agent on `host` has tried its checks on members that work. Until then they
    /// cause no automatic action.
    pub(crate) fn has_tried_checks(&self, host: Host) -> bool {
        let state = self.read_file(host, "/etc/quorate/agent/data/checks.state");
        state.is_ok_and(|text| !text.lines().any(|line| line.ends_with(" unconfirmed")))
    }

    /// Writes a file as the host's user.
    pub(super) fn write_file(&self, host: Host, path: &str, text: &str) -> Result<()> {
        let script = format!("printf %s \"$TEXT\" >{}", shell::command([path]));
        let text = [("TEXT".to_owned(), text.to_owned())];
        let output = self.execute(host, &script, &text, super::hosts::PATIENCE);
        if output.is_success() {
            return Ok(());
        }
        Err(failed(format_args!("write {path} on {host}"), output.summary()))
    }

    /// Returns whether the daemon's configuration is installed on `host`.
    pub(crate) fn has(&self, host: Host, daemon: Daemon) -> bool {
        self.read_file(host, &daemon.config()).is_ok()
    }

    /// Applies `change` to a TOML file, and returns the result.
    pub(super) fn edit(
        &self,
        host: Host,
        path: &str,
        change: impl FnOnce(&mut toml::Table),
    ) -> Result<toml::Table> {
        let what = format!("read {path} on {host}");
        let text = self.read_file(host, path).map_err(|why| failed(&what, why))?;
        let before: toml::Table = text.parse().map_err(|why| failed(&what, why))?;
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            self.write_file(host, path, &after.to_string())?;
        }
        Ok(after)
    }

    /// Returns the notifications that the coordinators have sent, with their times of arrival.
    pub(crate) fn notifications(&self) -> Result<Vec<(u64, serde_json::Value)>> {
        let mut all = Vec::new();
        for host in self.hosts() {
            let text = match self.read_file(host, NOTIFICATIONS) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read.map_err(|why| failed("read the notifications", why))?,
            };
            // A power cut may leave half a line.
            all.extend(text.lines().filter_map(|line| {
                let (time, event) = line.split_once(' ')?;
                Some((time.parse::<u64>().ok()?, serde_json::from_str(event).ok()?))
            }));
        }
        all.sort_by_key(|(time, _)| *time);
        Ok(all)
    }

    fn shorten_timers(&self, host: Host, daemon: Daemon) -> Result<()> {
        let shorten = match daemon {
            Daemon::Agent if self.expires_early.load(SeqCst) => timers::early_agent,
            Daemon::Agent => timers::agent,
            Daemon::Coordinator => timers::coordinator,
        };
        let config = self.edit(host, &daemon.config(), shorten)?;
        if let Some(name) = config.get("include").and_then(toml::Value::as_str) {
            self.edit(host, &format!("/etc/quorate/{daemon}/{name}"), timers::member)?;
        }
        Ok(())
    }

    /// Starts the daemon, unless it runs or the lab is bare. It is restarted after a failure.
    pub(crate) fn start_daemon(&self, host: Host, daemon: Daemon) -> Result<()> {
        match (self.mode, daemon) {
            (crate::Mode::Bare, _) => return Ok(()),
            (_, Daemon::Agent) if self.agentless.blocking_lock().contains(&host) => return Ok(()),
            (crate::Mode::Histories, _) => self.shorten_timers(host, daemon)?,
            (crate::Mode::Guarded, Daemon::Coordinator) => {
                self.edit(host, &daemon.config(), add_sink)?;
            }
            (crate::Mode::Guarded, Daemon::Agent) => {}
        }
        let unit = format!(
            "echo $$ >/run/quorate-{daemon}.pid; until quorate {daemon} run; do sleep 2; done"
        );
        let runs = daemon.signal("0");
        let script = format!(
            "cd / && {runs} || setsid -f sh -c '{unit}' >>/var/log/quorate/{daemon}.log 2>&1; \
             until {runs}; do sleep 0.02; done"
        );
        self.manage(host, &format!("start the {daemon}"), &script)
    }

    /// Starts the daemons that are installed on `host`.
    pub(crate) fn start_daemons(&self, host: Host) -> Result<()> {
        let installed = [Daemon::Coordinator, Daemon::Agent].into_iter();
        installed.filter(|it| self.has(host, *it)).try_for_each(|it| self.start_daemon(host, it))
    }

    /// Stops the daemon in order, if it runs. An agent's member keeps running.
    pub(crate) fn stop_daemon(&self, host: Host, daemon: Daemon) -> Result<()> {
        let (stop, runs) = (daemon.signal("TERM"), daemon.signal("0"));
        let script = format!("{stop}; while {runs}; do sleep 0.1; done");
        self.manage(host, &format!("stop the {daemon}"), &script)
    }

    /// Stops the agent on `host`, and keeps it from starting at a boot.
    pub(crate) fn disable_agent(&self, host: Host) -> Result<()> {
        self.agentless.blocking_lock().insert(host);
        self.stop_daemon(host, Daemon::Agent)
    }

    /// Lists the hosts whose agents are disabled.
    pub(crate) fn agentless(&self) -> BTreeSet<Host> {
        self.agentless.blocking_lock().clone()
    }

    /// Returns whether a host that is on cannot reach the workstation.
    pub(crate) fn is_partitioned(&self) -> bool {
        self.rack.blocking_lock().machines.iter().any(|it| it.power.is_some() && it.segment != 0)
    }

    /// Starts the disabled agents again.
    pub(crate) fn enable_agents(&self) -> Result<()> {
        let hosts = std::mem::take(&mut *self.agentless.blocking_lock());
        let mut on = hosts.into_iter().filter(|host| self.is_on(*host));
        on.try_for_each(|host| self.start_daemon(host, Daemon::Agent))
    }

    /// Kills the daemon, and leaves it stopped.
    pub(crate) fn kill_daemon(&self, host: Host, daemon: Daemon) -> Result<()> {
        self.manage(
            host,
            &format!("kill the {daemon}"),
            &format!("{}; true", daemon.signal("KILL")),
        )?;
        self.stop_daemon(host, daemon)
    }

    fn manage(&self, host: Host, what: &str, script: &str) -> Result<()> {
        self.note(format_args!("{host}: {what}"));
        let output = self.execute(host, script, &[], super::hosts::PATIENCE);
        output.require(format_args!("{what} on {host}"), "it").map(drop)
    }
}
