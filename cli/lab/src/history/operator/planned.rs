//! Planned acts on a working deployment, as the manual describes them.

use serde::Deserialize;

use super::super::event::Event;
use super::super::testbed::{Backup, COMMAND_MAX};
use super::super::violation::Checked;
use super::Operator;
use super::hosts::INSTALLED;
use crate::{DEPLOYMENT, Daemon, Host, NETWORK, OPERATORS};

#[derive(Deserialize)]
struct Readiness {
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    check: String,
    subject: String,
    result: String,
    message: String,
}

impl Operator<'_, '_> {
    /// Gives the agent on `host` a new key, and restarts it.
    pub(in super::super) fn rotate_agent_key(&mut self, host: Host) -> Checked {
        let member = self.testbed.lab.member(host).unwrap_or_default();
        let folder = format!("{INSTALLED}/agent");
        self.rotate(host, &format!("agent/{member}"), &format!("{folder}/vote.pem"))?;
        self.insist(Host::WORKSTATION, "quorate charter show --note > pinned.leaf")?;
        let lab = &self.testbed.lab;
        lab.must(host, &format!("mv pinned.leaf {folder}/charter.leaf"))?;
        lab.stop_daemon(host, Daemon::Agent)?;
        Ok(lab.start_daemon(host, Daemon::Agent)?)
    }

    /// Gives the third operator a new key.
    pub(in super::super) fn rotate_operator_key(&mut self) -> Checked {
        let operator = OPERATORS[2];
        let file = format!("{DEPLOYMENT}/operators/{operator}/key.pem");
        self.rotate(Host::WORKSTATION, &format!("operator/{operator}"), &file)
    }

    fn rotate(&mut self, host: Host, holder: &str, file: &str) -> Checked {
        self.insist(
            host,
            &format!("quorate key generate --name {NETWORK}/{holder} --out {file}.new"),
        )?;
        self.testbed.lab.must(host, &format!("cp -f {file}.new.vkey new.vkey"))?;
        let rotate = format!("quorate key rotate {holder} --new new.vkey --key KEY --key KEY");
        self.insist(Host::WORKSTATION, &rotate)?;
        self.testbed
            .lab
            .must(host, &format!("mv -f {file}.new {file} && mv -f {file}.new.vkey {file}.vkey"))?;
        self.testbed.events.insert(Event::NewKey);
        Ok(())
    }

    /// Backs up Quorate's own state.
    pub(in super::super) fn back_up(&mut self) -> Checked {
        let file = format!("{}.backup", self.began.1);
        self.insist(Host::WORKSTATION, &format!("quorate backup create {file}"))?;
        let hosts = self.testbed.coordinators.keys().copied().collect();
        self.testbed.backup = Some(Backup { file, hosts });
        self.testbed.events.insert(Event::Backup);
        Ok(())
    }

    /// Backs up the data of the member on `host`.
    pub(in super::super) fn back_up_data(&mut self, host: Host) -> Checked {
        let keys = self.testbed.read(&[host]).remove(&host).unwrap_or_default();
        self.insist(host, "quorate data backup")?;
        self.testbed.data_backup = Some(keys);
        self.testbed.events.insert(Event::DataBackup);
        Ok(())
    }

    /// Runs `doctor`, and returns its doubts about a recovery. A spent budget is none, because the
    /// recovery overrides it.
    pub(in super::super) fn ask_doctor(&mut self) -> Vec<String> {
        let output = self.run(Host::WORKSTATION, "quorate doctor -o json", COMMAND_MAX);
        let Ok(Readiness { findings }) = serde_json::from_str(&output.stdout) else {
            return vec![format!("(unreadable output) {}", super::printed::gist(&output.text()))];
        };
        let doubts =
            findings.iter().filter(|it| ["failed", "unknown"].contains(&it.result.as_str()));
        let doubts = doubts.filter(|it| it.check != "budget");
        doubts.map(|it| format!("{} of {}: {}", it.check, it.subject, it.message)).collect()
    }
}
