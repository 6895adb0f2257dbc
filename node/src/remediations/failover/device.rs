//! A power fencing device behind a standard fence agent, such as `fence_ipmilan`.
//!
//! The agent reads `key=value` lines on its standard input. `off` and `on` exit with 0 on success;
//! `status` exits with 0 for on and 2 for off. Any other result proves nothing.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_attest::key::KeyId;
use quorate_attest::mutant;
use quorate_member::host::program::{Output, Program};
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::secret;
use quorate_platform::wait::Wait;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::action::Order;
use crate::remediations::site::AgentSite;

/// The default time limit of a `status`.
const STATUS: Duration = Duration::from_secs(40);
/// The default time for a switch. The slowest standard agent, `fence_azure_arm`, waits 150 s.
const SWITCH: Duration = Duration::from_secs(180);
/// The time that a fence agent needs besides its waits, to start and log in.
const LOGIN: Duration = Duration::from_secs(30);
/// The fence agents' options that make a switch wait, in seconds.
const WAITS: [&str; 3] = ["delay", "power_timeout", "power_wait"];
const TIMEOUT_MS_MAX: u64 = 3_600_000;
/// The pause between two readings of a device that is switching.
const POLL: Duration = Duration::from_secs(2);
/// The pause after a test that may have been a failed login. A device locks its account after a few of
/// those, and a fence agent's exit code does not tell them from other failures.
const BACKOFF_MIN: Duration = Duration::from_secs(60);
/// Each further failure makes that pause five times as long, up to this one.
const BACKOFF_MAX: Duration = Duration::from_secs(900);
/// The standard fence agents that report a suspended or hibernated machine as off, and leave it so.
/// It resumes with its member running, past the gate.
const SUSPENDING: [&str; 12] = [
    "fence_aws",
    "fence_azure_arm",
    "fence_nutanix_ahv",
    "fence_ovm",
    "fence_pve",
    "fence_skalar",
    "fence_vbox",
    "fence_virsh",
    "fence_vmware",
    "fence_vmware_rest",
    "fence_vmware_soap",
    "fence_vmware_vcloud",
];

/// The table `[adapter.fence.devices.MEMBER]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeviceTable {
    agent: String,
    #[serde(default)]
    options: BTreeMap<String, String>,
    #[serde(default)]
    secret_files: BTreeMap<String, PathBuf>,
    timeout_ms: Option<u64>,
    host_key: Option<String>,
    suspends: Option<bool>,
}

impl DeviceTable {
    /// Returns the values that determine which host the device reports on, and how.
    pub(super) fn setting(&self) -> Vec<String> {
        let options = self.options.iter().map(|(key, value)| format!("{key}={value}"));
        let files = self.secret_files.iter().map(|(key, path)| format!("{key}={}", path.display()));
        let host = self.host_key.clone().unwrap_or_default();
        [self.agent.clone(), host].into_iter().chain(options).chain(files).collect()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(super) enum Power {
    On,
    Off,
}

/// The pause in a device's tests after one has failed. It delays no other call.
#[derive(Debug)]
struct Backoff {
    since: Instant,
    pause: Duration,
    secrets: Vec<Option<SystemTime>>,
}

#[derive(Debug, Clone)]
pub(super) struct Device {
    command: Program,
    options: BTreeMap<String, String>,
    secret_files: BTreeMap<String, PathBuf>,
    status_timeout: Duration,
    switch_timeout: Duration,
    /// The id of an agent's key on the host that it controls; `None` for the member's first host.
    pub(super) host_key: Option<KeyId>,
    /// Whether it reports a suspended machine as off.
    suspends: bool,
    /// Whether this agent has sent `off` to a host that was on, and has not seen it on since. Clones share it.
    has_cut: watch::Sender<bool>,
    /// The time of its newest answer, if that was on. Clones share it.
    said_on: watch::Sender<Option<Instant>>,
    /// The agent's start, until `status` has had an answer. Clones share it.
    unheard: watch::Sender<Option<Instant>>,
    /// Clones share it.
    backoff: watch::Sender<Option<Backoff>>,
}

impl Device {
    pub(super) fn new(
        site: &AgentSite<'_>,
        table: &Table,
        device: DeviceTable,
    ) -> Result<Self, AdapterConfigError> {
        let DeviceTable { agent, options, secret_files, timeout_ms, host_key, suspends } = device;
        let parse = |id: String| {
            let why = "give the id of the key of that member's agent: eight hexadecimal digits";
            id.parse::<KeyId>().map_err(|_| table.refuse("host_key", &id, why))
        };
        let host_key = host_key.map(parse).transpose()?;
        if !agent.starts_with('/') {
            let why = "give the fence agent's absolute path, such as /usr/sbin/fence_ipmilan";
            return Err(table.refuse("agent", agent, why));
        }
        let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
        for key in options.keys().chain(secret_files.keys()) {
            if key.is_empty() || !key.chars().all(is_plain) {
                return Err(table.refuse("options", key, "a name has letters, digits, _ and -"));
            }
            if matches!(key.as_str(), "action" | "option") {
                return Err(table.refuse("options", key, "Quorate sets the action; remove this"));
            }
        }
        if let Some((key, _)) = options.iter().find(|(_, value)| value.contains(char::is_control)) {
            return Err(table.refuse("options", key, "its value must be one line of text"));
        }
        if let Some(timeout_ms) = timeout_ms.filter(|it| !(100..=TIMEOUT_MS_MAX).contains(it)) {
            let why = "it must be between 100 and 3600000";
            return Err(table.refuse("timeout_ms", timeout_ms.to_string(), why));
        }
        let timeout = timeout_ms.map(Duration::from_millis);
        let waits = WAITS.iter().filter_map(|name| options.get(*name)?.parse::<u32>().ok());
        let waits = LOGIN + Duration::from_secs(waits.map(u64::from).sum());
        let default = waits.clamp(SWITCH, Duration::from_millis(TIMEOUT_MS_MAX));
        Ok(Self {
            suspends: suspends.unwrap_or_else(|| is_suspending(Path::new(&agent))),
            has_cut: watch::Sender::new(false),
            command: Program::configured(site, table, "agent", &[agent])?,
            options,
            secret_files: secret_files.into_iter().map(|(key, at)| (key, site.path(&at))).collect(),
            status_timeout: timeout.unwrap_or(STATUS),
            switch_timeout: timeout.unwrap_or(default),
            host_key,
            said_on: watch::Sender::new(None),
            unheard: watch::Sender::new(Some(Instant::now())),
            backoff: watch::Sender::new(None),
        })
    }

    /// Returns a FAKE device that says off.
    #[cfg(test)]
    pub(super) fn fake(host_key: Option<KeyId>) -> Self {
        Self {
            command: Program::new(["/bin/sh", "-c", "cat >/dev/null; exit 2"]),
            suspends: false,
            has_cut: watch::Sender::new(false),
            options: BTreeMap::new(),
            secret_files: BTreeMap::new(),
            status_timeout: STATUS,
            switch_timeout: SWITCH,
            host_key,
            said_on: watch::Sender::new(None),
            unheard: watch::Sender::new(Some(Instant::now())),
            backoff: watch::Sender::new(None),
        }
    }

    /// Returns a FAKE device that gives no answer.
    #[cfg(test)]
    pub(super) fn failing() -> Self {
        let command = Program::new(["/bin/sh", "-c", "cat >/dev/null; exit 1"]);
        Self { command, ..Self::fake(None) }
    }

    /// Returns the fence agent's path.
    pub(super) fn name(&self) -> &str {
        self.command.name()
    }

    /// Asks for the status of a host that runs, without keeping the answer for [`said_on`](Self::said_on).
    pub(super) async fn test(&self) -> Result<Power, String> {
        let secrets = self.secret_times();
        let power = self.ask().await;
        if power.is_err() {
            self.backoff.send_modify(|last| {
                let pause = last.as_ref().map_or(BACKOFF_MIN, |it| BACKOFF_MAX.min(it.pause * 5));
                *last = Some(Backoff { since: Instant::now(), pause, secrets });
            });
        }
        power
    }

    async fn ask(&self) -> Result<Power, String> {
        let output = self.call("status", None).await?;
        let power = match output.status.code() {
            Some(0) => Power::On,
            Some(2) => Power::Off,
            Some(_) | None => return Err(self.failed("status", &output)),
        };
        self.backoff.send_replace(None);
        self.has_cut.send_modify(|has_cut| *has_cut &= power == Power::Off);
        Ok(power)
    }

    /// Returns whether a host that it reports as off may only be suspended.
    pub(super) fn may_resume(&self) -> bool {
        self.suspends && !*self.has_cut.borrow() && !mutant::is("suspended-host-counts-as-off")
    }

    /// Returns whether a test has failed recently, with the present secrets.
    pub(super) fn is_backing_off(&self) -> bool {
        let last = self.backoff.borrow();
        last.as_ref()
            .is_some_and(|it| it.since.elapsed() < it.pause && it.secrets == self.secret_times())
    }

    /// Returns when each secret's file was last written.
    fn secret_times(&self) -> Vec<Option<SystemTime>> {
        self.secret_files.values().map(|path| path.metadata().ok()?.modified().ok()).collect()
    }

    pub(super) async fn status(&self) -> Result<Power, String> {
        let power = self.ask().await?;
        self.said_on.send_replace((power == Power::On).then(Instant::now));
        self.unheard.send_replace(None);
        Ok(power)
    }

    /// Returns whether the agent has started within `age`, and has had no answer. An earlier one may have been on.
    pub(super) fn has_forgotten(&self, age: Duration) -> bool {
        self.unheard.borrow().is_some_and(|start| start.elapsed() < age)
    }

    /// Returns the age of the newest answer to [`status`](Self::status), if that was on.
    pub(super) fn said_on(&self) -> Option<Duration> {
        self.said_on.borrow().as_ref().map(Instant::elapsed)
    }

    /// Returns the longest time of a [`switch`](Self::switch).
    pub(super) fn longest(&self) -> Duration {
        self.switch_timeout + self.status_timeout
    }

    /// Switches the power, and waits until `status` confirms it. A fence agent that fails may have
    /// reached the device, so the device gets its full time in any case.
    pub(super) async fn switch(&self, to: Power, order: &Order) -> Result<(), String> {
        let (action, wait) = (to.to_string(), Wait::at_most(self.switch_timeout, POLL));
        let was_on = self.said_on().is_some();
        let called = self.call(&action, Some(order)).await;
        // The agents' library asks for the status again, and has no exit code for doing nothing.
        let has_acted = called.as_ref().is_ok_and(|it| {
            it.status.success() && !it.stdout.trim_ascii().ends_with(b"Already OFF")
        });
        let sent = match called {
            Ok(output) if output.status.success() => format!("{} accepted `{to}`", self.name()),
            Ok(output) => self.failed(&action, &output),
            Err(why) => why,
        };
        let switched = loop {
            let seen = match self.status().await {
                Ok(now) if now == to => break Ok(()),
                Ok(now) => format!("its status is {now}"),
                Err(why) => why,
            };
            if order.stop.is_cancelled() || !wait.again().await {
                let limit = self.switch_timeout.as_millis();
                break Err(format!("{sent}, and after {limit} ms (timeout_ms) {seen}"));
            }
        };
        self.has_cut.send_modify(|has_cut| *has_cut |= to == Power::Off && was_on && has_acted);
        switched
    }

    async fn call(&self, action: &str, order: Option<&Order>) -> Result<Output, String> {
        let command = self.command(action)?;
        let ended = match order {
            Some(order) => {
                command.run(Some(&order.proposal), self.switch_timeout, &order.stop).await
            }
            None => command.ask(self.status_timeout).await,
        };
        ended.map_err(|why| format!("{} {action}: {why}", self.name()))
    }

    fn command(&self, action: &str) -> Result<Program, String> {
        let (mut input, mut secrets) = (format!("action={action}\n"), Vec::new());
        for (key, value) in &self.options {
            // Writing to a String cannot fail.
            let _ = writeln!(input, "{key}={value}");
        }
        for (key, path) in &self.secret_files {
            let unusable = |why: String| format!("cannot use {}: {why}", path.display());
            let value = secret::read(path).map_err(unusable)?;
            if value.contains(char::is_control) {
                return Err(unusable("it must hold one line of text".to_owned()));
            }
            let _ = writeln!(input, "{key}={}", value.as_str());
            secrets.push(value.as_str().to_owned());
        }
        Ok(Program { secrets, ..self.command.with_input(input) })
    }

    fn failed(&self, action: &str, output: &Output) -> String {
        format!("{} {action} ended with {}", self.name(), output.summary())
    }
}

/// Returns whether `agent` is one of [`SUSPENDING`], or a link to one.
fn is_suspending(agent: &Path) -> bool {
    let paths = [agent.to_owned(), agent.canonicalize().unwrap_or_default()];
    paths.iter().any(|path| SUSPENDING.iter().any(|name| path.ends_with(name)))
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::ProposalId;

    use super::*;

    #[tokio::test]
    async fn a_device_that_suspends_proves_only_the_off_that_this_agent_has_caused() {
        assert!(is_suspending(Path::new("/usr/sbin/fence_vmware_rest")));
        assert!(!is_suspending(Path::new("/usr/sbin/fence_ipmilan")));
        let folder = tempfile::tempdir().unwrap();
        let on = folder.path().join("on");
        // A FAKE fence agent, whose host is on while a file exists.
        let script = r#"case $(cat) in
            action=off) rm "$0" || echo 'Success: Already OFF' ;; *) test -e "$0" || exit 2 ;; esac"#;
        let command = Program::new(["/bin/sh", "-c", script]).args([&on]);
        let device = Device { command, suspends: true, ..Device::fake(None) };
        let order = Order {
            proposal: ProposalId::of_text("a failover"),
            token: "1.1".parse().unwrap(),
            deadline: SWITCH,
            copy: Duration::ZERO,
            stop: tokio_util::sync::CancellationToken::new(),
        };
        for (is_on_at_status, is_on_at_off) in [(false, false), (true, true), (true, false)] {
            if is_on_at_status {
                std::fs::write(&on, "").unwrap();
            }
            device.status().await.unwrap();
            if is_on_at_status && !is_on_at_off {
                std::fs::remove_file(&on).unwrap();
            }
            device.switch(Power::Off, &order).await.unwrap();
            assert_eq!(device.may_resume(), !is_on_at_off, "{is_on_at_status} {is_on_at_off}");
        }
    }

    #[tokio::test]
    async fn a_device_that_fails_its_test_is_left_alone_until_it_answers_or_its_secret_changes() {
        let (working, folder) = (Device::fake(None), tempfile::tempdir().unwrap());
        let password = folder.path().join("password");
        // Every call of this clone fails, because its password is missing.
        let secret_files = [("password".to_owned(), password.clone())].into();
        let broken = Device { secret_files, ..working.clone() };
        broken.test().await.unwrap_err();
        assert!(broken.is_backing_off());
        working.status().await.unwrap();
        broken.status().await.unwrap_err();
        assert!(!broken.is_backing_off(), "only a failed test begins a pause");

        tokio::time::pause();
        for seconds in [60, 300, 900, 900] {
            broken.test().await.unwrap_err();
            tokio::time::advance(Duration::from_secs(seconds - 1)).await;
            assert!(broken.is_backing_off());
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(!broken.is_backing_off());
        }
        broken.test().await.unwrap_err();
        std::fs::write(password, "corrected").unwrap();
        assert!(!broken.is_backing_off());
    }
}
