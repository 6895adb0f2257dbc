//! A fence device that switches the lab's hosts.
//!
//! The hosts share the read-only folder `/lab/power`. It has a file for each member whose newest host is
//! on, and a FIFO for requests. Like a management network, it works during a partition.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;

use rustix::fs::{CWD, Mode, mkfifoat};

use super::hosts::Rack;
use super::{Daemon, Host, MEMBERS, Result, Site, failed};

/// The flags of `init` that name the device.
pub(super) const FLAGS: [&str; 2] =
    ["--fence-agent=/lab/bin/fence", "--fence-option=plug={member}"];

/// The fence agent, which speaks the standard protocol.
const AGENT: &str = r#"#!/bin/sh
while IFS='=' read -r key value; do
    case $key in action) action=$value ;; plug) plug=$value ;; esac
done
status() { if [ -e "/lab/power/$plug" ]; then echo on; else echo off; fi; }
case $action in
status) [ "$(status)" = on ] || exit 2 ;;
on | off)
    echo "$action $plug" >/lab/power/requests
    until [ "$(status)" = "$action" ]; do sleep 0.1; done
    ;;
*) exit 1 ;;
esac
"#;

impl Site {
    /// Creates the device, and returns its FIFO, open for reading and writing.
    pub(super) fn install_fence(&self) -> io::Result<File> {
        let agent = self.sandbox.path("bin/fence");
        fs::write(&agent, AGENT)?;
        fs::set_permissions(agent, fs::Permissions::from_mode(0o700))?;
        let requests = self.sandbox.path("power/requests");
        mkfifoat(CWD, &requests, Mode::RUSR | Mode::WUSR)?;
        OpenOptions::new().read(true).write(true).open(requests)
    }

    /// Serves requests until the lab closes and a further line arrives.
    pub(super) fn serve_fence(&self, requests: File) {
        let lines = BufReader::new(requests).lines().map_while(io::Result::ok);
        for line in lines.take_while(|_| !self.is_closed()) {
            self.note(format_args!("fence device: {line}"));
            let request = line.split_once(' ');
            let done = match request.and_then(|(verb, it)| Some((verb, self.host_of(it)?))) {
                Some(("off", host)) => self.power_off(&[host]),
                Some(("on", host)) => self.boot(host),
                Some(_) | None => Ok(()),
            };
            if let Err(failure) = done {
                self.note(format_args!("fence device: {}", failure.message));
            }
        }
    }

    /// Gives each device of the agent on `host` the `host_key` of its member. Returns whether one changed.
    pub(crate) fn name_hosts(&self, host: Host, keys: &BTreeMap<&str, &str>) -> Result<bool> {
        let config = self.edit(host, &Daemon::Agent.config(), |_| {})?;
        let file = config.get("include").and_then(toml::Value::as_str).unwrap_or("agent.toml");
        let mut has_changed = false;
        self.edit(host, &format!("/etc/quorate/agent/{file}"), |tables| {
            let fence = tables.get_mut("adapter").and_then(|it| it.get_mut("fence"));
            let devices = fence.and_then(|it| it.get_mut("devices")?.as_table_mut());
            for (member, device) in devices.into_iter().flatten() {
                if let Some((device, key)) = device.as_table_mut().zip(keys.get(member.as_str())) {
                    let key = toml::Value::from(*key);
                    has_changed |= device.insert("host_key".to_owned(), key.clone()) != Some(key);
                }
            }
        })?;
        Ok(has_changed)
    }

    /// Updates what the device reports.
    pub(super) fn show_power(&self, rack: &Rack) -> Result<()> {
        for member in MEMBERS {
            let path = self.sandbox.path("power").join(member);
            let done = match rack.newest(member).and_then(|it| it.power.as_ref()) {
                Some(_) => fs::write(path, ""),
                None if path.exists() => fs::remove_file(path),
                None => Ok(()),
            };
            done.map_err(|why| failed("update the fence device", why))?;
        }
        Ok(())
    }
}
