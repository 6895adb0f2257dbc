//! Coordinators on the members' hosts. A host is a real coordinator and a real agent on loopback, and a power
//! loss kills both.

mod formats;
mod mailbox;
mod restarts;
mod returning;

use std::fs;
use std::io::Write as _;
use std::process::Output;
use std::time::Duration;

use quorate_harness::process::isolated;
use quorate_tests::deployment::{Deployment, Options, SafetyWaits};
use quorate_tests::process::{Process, code_of};
use quorate_tests::wait::poll;
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(120);
/// The exit code of a failed precondition.
const REFUSED: i32 = 7;

/// Three hosts, each with coordinator `ID` and the agent of `nID`.
struct Site(Deployment);

impl Site {
    /// Starts what `init --shared-hosts` writes.
    fn start() -> Self {
        Self::start_with(Options { shared_hosts: true, ..Options::of(3) })
    }

    /// Starts it with a max-age of seconds, so that gates soon need peer statements.
    fn start_with_short_max_age() -> Self {
        let holds = SafetyWaits::Short { grace_ms: 3_000 };
        Self::start_with(Options { shared_hosts: true, holds, ..Options::of(3) })
    }

    fn start_with(options: Options) -> Self {
        let mut site = Self(options.build());
        site.boot(&[1, 2, 3]);
        site.until_open(&[1, 2, 3]);
        site
    }

    fn coordinator(&mut self, id: u64) -> &mut Process {
        &mut self.0.coordinators.get_mut(&id).expect("a coordinator").process
    }

    fn agent(&mut self, id: u64) -> &mut Process {
        &mut self.0.agents.get_mut(&format!("n{id}")).expect("an agent").process
    }

    fn boot(&mut self, hosts: &[u64]) {
        for id in hosts {
            self.coordinator(*id).start();
            self.agent(*id).start();
        }
    }

    fn power_off(&mut self, hosts: &[u64]) {
        for id in hosts {
            self.coordinator(*id).kill();
            self.agent(*id).kill();
        }
    }

    /// Gives coordinator 1 a sink from its next start on.
    fn add_sink(&self) {
        let config = self.0.root.join("coordinator-1/coordinator.toml");
        let mut config = fs::File::options().append(true).open(config).expect("a configuration");
        let command = "['/bin/sh', '-c', 'cat >> ../events']";
        writeln!(config, "\n[notify.sinks.script]\ntype = 'exec'\ncommand = {command}")
            .expect("a sink");
    }

    /// Waits until that sink has received these words.
    fn until_paged(&self, words: &str) {
        let events = self.0.root.join("events");
        self.until(words, || fs::read_to_string(&events).is_ok_and(|it| it.contains(words)));
    }

    /// Runs a command as the operator `oID`. A word that begins with `@` names a file of the deployment.
    fn run(&self, operator: u8, line: &str) -> Output {
        let file = |name: &str| self.0.root.join(name).display().to_string();
        let word = |word: &str| word.strip_prefix('@').map_or(word.to_owned(), file);
        let words: Vec<String> = line.split(' ').map(word).collect();
        self.0
            .quorate(&format!("o{operator}"), &words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn good(&self, operator: u8, line: &str) -> Vec<u8> {
        let output = self.run(operator, line);
        assert!(output.status.success(), "{line}: {}\n{}", said(&output), self.0.logs());
        output.stdout
    }

    /// Runs a command that must fail with this exit code and these words.
    fn fails(&self, operator: u8, line: &str, code: i32, words: &str) {
        let output = self.run(operator, line);
        let said = said(&output);
        assert!(
            code_of(output.status) == code && said.contains(words),
            "{line}: {}: {said}",
            output.status
        );
    }

    /// Returns a command's JSON, or `Null` if it prints none.
    fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.run(1, &format!("{line} -o json")).stdout).unwrap_or_default()
    }

    fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let found = poll(WITHIN, || {
            std::thread::sleep(Duration::from_millis(200));
            holds().then_some(())
        });
        assert!(found.is_some(), "timed out: {what}\n{}", self.0.logs());
    }

    /// Returns the option that restricts a command to coordinator `id`.
    fn only(&self, id: u64) -> String {
        format!("--endpoints {id}={}", self.0.coordinators[&id].endpoint.address)
    }

    /// Returns the page `/readyz` of a coordinator, followed by its status code.
    fn readiness(&self, id: u64, query: &str) -> String {
        let url = format!("https://{}/readyz?{query}", self.0.coordinators[&id].endpoint.address);
        let mut curl = isolated("curl");
        curl.args([
            "--silent",
            "--insecure",
            "--noproxy",
            "*",
            "--write-out",
            "%{http_code}",
            &url,
        ]);
        said(&curl.output().expect("curl"))
    }

    fn coordinator_report(&self, id: u64) -> Value {
        self.json(&format!("hosts status {}", self.only(id)))["processes"][0]["report"].clone()
    }

    fn agent_report(&self, id: u64) -> Value {
        self.json(&format!("hosts status {}", agent(id)))["processes"][0]["report"].clone()
    }

    /// Waits until each of these coordinators has `status` and holds the confirmations of `confirmed`.
    fn until_coordinators(&self, ids: &[u64], status: &str, confirmed: &[&str]) {
        for id in ids {
            self.until(&format!("coordinator {id} is {status}"), || {
                let report = self.coordinator_report(*id);
                report["status"] == format!("HOST_STATUS_{status}")
                    && report["confirmed"] == Value::from(confirmed)
            });
        }
    }

    /// Waits until the gates of these hosts open.
    fn until_open(&self, hosts: &[u64]) {
        for id in hosts {
            self.until(&format!("the gate of n{id} opens"), || {
                self.run(1, &gate(*id)).status.success()
            });
        }
    }

    /// Appends a leaf, and returns the log's size afterwards.
    fn append(&self, coordinator: u64) -> u64 {
        let only = self.only(coordinator);
        let size = || number(&self.json(&format!("status {only}"))["logSize"]);
        // A status that fails during an election reads as size 0.
        let (mut before, mut after) = (0, 0);
        self.until("a leader", || {
            before = size();
            before > 0
        });
        self.until("a leaf", || {
            self.run(1, &format!("automation pause --reason test --for 1m {only}"));
            after = size();
            after > before
        });
        after
    }

    fn certified(&self, coordinator: u64) -> u64 {
        number(&self.json(&format!("status --stale {}", self.only(coordinator)))["head"]["size"])
    }

    /// Checks that the coordinators certify a new leaf.
    fn certifies(&self, coordinator: u64) {
        let size = self.append(coordinator);
        self.until("a certified leaf", || self.certified(coordinator) >= size);
    }

    /// Checks that these hosts have a Raft quorum, and yet certify nothing and start no member.
    fn is_blocked(&self, hosts: [u64; 2], words: &str) {
        let size = self.append(hosts[0]);
        for id in hosts {
            self.fails(1, &format!("{} -- touch @started", gate(id)), REFUSED, words);
            assert!(self.certified(id) < size, "coordinator {id} has certified\n{}", self.0.logs());
        }
        assert!(!self.0.root.join("started").exists());
    }
}

fn agent(id: u64) -> String {
    format!("--config @agent-n{id}/agent.toml")
}

/// Returns the gate's command, with a short wait for other hosts.
fn gate(id: u64) -> String {
    format!("gate {} --wait-for-permit 2s", agent(id))
}

fn number(value: &Value) -> u64 {
    value.as_str().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

/// Returns standard output and standard error, without line breaks.
fn said(output: &Output) -> String {
    let both = [&output.stdout[..], &output.stderr].concat();
    String::from_utf8_lossy(&both).split_whitespace().collect::<Vec<_>>().join(" ")
}
