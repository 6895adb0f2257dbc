//! The web board, in headless Chromium and over plain HTTP.

mod first_screen;
mod http;
mod outages;
mod pages;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_harness::board::Board;
use quorate_harness::browser::Browser;
use quorate_platform::tls::TlsMaterial;
use quorate_tests::deployment::{Adapter, Deployment, Options, Pace};
use quorate_tests::manual::assert_has;
use quorate_tests::{binary, wait};
use serde_json::Value;

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(180);

/// A deployment that guards the fake `counted-target`, and its operators' command line.
struct Site {
    deployment: Deployment,
    cluster: String,
}

impl Site {
    async fn start(options: Options) -> Self {
        let mut deployment =
            Options { adapter: Adapter::Counted, pace: Pace::AsInit, ..options }.build();
        // Chromium takes much of the machine, which must not cause elections.
        let timers = [("HEARTBEAT", 400), ("ELECTION_MIN", 2_500), ("ELECTION_MAX", 4_000)];
        for (key, ms) in timers {
            let variable = format!("QUORATE__RAFT__{key}_MS");
            for coordinator in deployment.coordinators.values_mut() {
                coordinator.process.runs_with(&[(&variable, ms.to_string())]);
            }
        }
        deployment.start().await;
        Self { cluster: deployment.cluster.to_string(), deployment }
    }

    /// Runs a command as an operator, and returns its output. `@` stands for the deployment's folder.
    fn run(&self, operator: &str, line: &str) -> Vec<u8> {
        let line = line.replace('@', &format!("{}/", self.deployment.root.display()));
        self.deployment.stdout(operator, &line.split(' ').collect::<Vec<_>>())
    }

    fn save(&self, operator: &str, line: &str, name: &str) {
        std::fs::write(self.deployment.root.join(name), self.run(operator, line)).expect("a file");
    }

    /// Proposes that n1 halts `target`, with the approval of `o1`. Returns the proposal's id.
    fn propose(&self, target: &str, reason: &str) -> String {
        let create = ["proposal", "create", "halt", target, "--executor", "n1", "--reason", reason];
        let opened =
            self.deployment.stdout("o1", &[&create[..], &["--confirm", "-o", "json"]].concat());
        let opened: Value = serde_json::from_slice(&opened).expect("JSON");
        let id = opened["proposal"]["id"].as_str().expect("an id");
        self.run("o1", &format!("vote approve {id} --confirm"));
        id.to_owned()
    }

    /// Has decision `number` halt a service, and waits for its outcome.
    fn halt(&self, number: u64) {
        let id = self.propose(&format!("service:s{number}"), "maintenance");
        self.run("o2", &format!("vote approve {id} --confirm"));
        self.await_outcome(number);
    }

    fn await_outcome(&self, number: u64) {
        let show = ["decision", "show", &number.to_string(), "--wait=100s"];
        wait::wait_until("an outcome", WITHIN, || {
            self.deployment.quorate("o1", &show).status.success()
        });
    }

    /// Starts `quorate board` with the configuration that `init` wrote, which pins the charter.
    fn board(&self, arguments: &[&str]) -> Board {
        self.board_with("config.toml", arguments)
    }

    /// Starts `quorate board` with the reader's identity and no charter.
    fn unpinned_board(&self, arguments: &[&str]) -> Board {
        std::fs::write(self.deployment.root.join("empty.toml"), "").expect("a file");
        let endpoints = self.deployment.endpoints().into_iter();
        let endpoints: Vec<_> = endpoints.map(|it| format!("{}={}", it.id, it.address)).collect();
        let identity = self.deployment.root.join("reader").display().to_string();
        let connection = ["--endpoints", &endpoints.join(","), "--identity", &identity];
        self.board_with("empty.toml", &[&connection[..], arguments].concat())
    }

    fn board_with(&self, config: &str, arguments: &[&str]) -> Board {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let root = &self.deployment.root;
        let log = root.join(format!("board-{}.log", STARTED.fetch_add(1, Ordering::Relaxed)));
        Board::serve(&binary::quorate(), &root.join(config), arguments, &log)
    }

    fn browser(&self) -> Browser {
        Browser::start(&self.deployment.root)
    }

    /// Returns an HTTP client with the reader's certificate.
    fn client(&self) -> reqwest::Client {
        let file = |name: &str| self.deployment.root.join("reader").join(name);
        let material = TlsMaterial::load(&file("tls.pem"), &file("tls.key"), &file("ca.pem"));
        let mut tls = (*material.expect("TLS files").client_config().expect("TLS")).clone();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        reqwest::Client::builder()
            .no_proxy()
            .tls_backend_preconfigured(tls)
            .build()
            .expect("a client")
    }
}

/// Returns the CSS selector of a `data-testid`.
fn id(name: &str) -> String {
    format!("[data-testid={name}]")
}
