//! Metrics, alerts and the dashboard, and the API as validators and auditors use it.

mod auditors;
mod chain;
mod filters;
mod metrics;
mod prometheus;
mod rules;
mod validators;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorate_harness::deployment::Deployment;
use quorate_harness::process::Daemon;
use quorate_harness::{poll, ports};
use quorate_platform::tls::{certificates, private_key};
use quorate_tests::binary;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the path of a file in the repository.
fn shipped(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(name)
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

/// Returns the standard output of a command that must succeed.
#[track_caller]
fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|why| panic!("{command:?}: {why}"));
    assert!(output.status.success(), "{command:?}: {}", quorate_tests::manual::transcript(&output));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Polls `look` until it returns a value. A timeout panics with its last error.
#[track_caller]
fn eventually<T>(mut look: impl FnMut() -> Result<T, String>) -> T {
    let mut last = String::new();
    let mut slowly = || {
        let found = look().map_err(|why| last = why).ok();
        if found.is_none() {
            std::thread::sleep(Duration::from_millis(500));
        }
        found
    };
    let found = poll(TIMEOUT, &mut slowly);
    found.unwrap_or_else(|| panic!("timed out: {last}"))
}

/// Sends one request, and returns the status and the body.
fn exchange(mut stream: impl Read + Write, path: &str) -> Result<(u16, String), String> {
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    let mut answer = String::new();
    let sent = stream.write_all(request.as_bytes());
    sent.and_then(|()| stream.read_to_string(&mut answer)).map_err(|why| why.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| answer.clone())?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.ok_or(head)?, body.to_owned()))
}

fn connect(port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).map_err(|why| why.to_string())?;
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    Ok(stream)
}

/// Configures a sink of notifications with these `settings`, and restarts the coordinators.
fn add_sink(deployment: &mut Deployment, settings: &str) {
    for id in 1..=3 {
        let path = deployment.path(&format!("coordinator-{id}/coordinator.toml"));
        let text = format!("{}\n[notify.sinks.test]\n{settings}\n", read(&path));
        std::fs::write(&path, text).expect("a configuration");
        deployment.restart_coordinator(id);
    }
}

/// What `init` writes for the cluster `kv`, with automation off. Its members are fakes: sockets
/// that accept the agents' TCP probes.
struct Site {
    agents: Vec<Daemon>,
    deployment: Deployment,
    members: Vec<Option<tokio::task::JoinHandle<()>>>,
    _runtime: tokio::runtime::Runtime,
    place: TempDir,
}

impl Site {
    fn start() -> Self {
        let (place, first) = (tempfile::tempdir().expect("a directory"), ports::block(3));
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let member = |port: u16| {
            let listener = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
            listener.set_nonblocking(true).expect("a socket");
            Some(runtime.spawn(async {
                let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
                while listener.accept().await.is_ok() {}
            }))
        };
        let members = (first..first + 3).map(member).collect();
        let list = [0, 1, 2].map(|at| format!("n{}=127.0.0.1:{}", at + 1, first + at)).join(",");
        let options =
            ["--network=example.org/prod", "--cluster=kv", "--members", &list, "--command=true"];
        let deployment = Deployment::start(&binary::quorate(), place.path(), &options);
        let prefix = ["env", "QUORATE__AUTOMATION=off"].map(str::to_owned);
        let agents = ["n1", "n2", "n3"].map(|name| deployment.run(&prefix, "agent", name)).into();
        Self { agents, deployment, members, _runtime: runtime, place }
    }

    /// Returns the client port of coordinator `id`.
    fn coordinator(&self, id: u16) -> u16 {
        self.deployment.port() + 2 * (id - 1)
    }

    /// Requests `path` from a coordinator, with the reader's certificate.
    fn get(&self, id: u16, path: &str) -> Result<(u16, String), String> {
        self.https(self.coordinator(id), "127.0.0.1", Some("reader"), path)
    }

    /// Requests `path` from the agent of member `n`, with the certificate in the folder `identity`.
    fn agent(&self, n: u16, identity: Option<&str>, path: &str) -> Result<(u16, String), String> {
        self.https(self.deployment.port() + 5 + n, "agent.quorate.internal", identity, path)
    }

    /// Uses rustls's standard verification, as a third party would.
    fn https(
        &self,
        port: u16,
        name: &'static str,
        identity: Option<&str>,
        path: &str,
    ) -> Result<(u16, String), String> {
        let mut roots = RootCertStore::empty();
        roots
            .add_parsable_certificates(certificates(&self.deployment.path("ca.pem")).expect("PEM"));
        let provider = quorate_platform::tls::provider();
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().expect("TLS");
        let config = config.with_root_certificates(roots);
        let config = match identity.map(|folder| self.deployment.path(folder)) {
            None => config.with_no_client_auth(),
            Some(folder) => {
                let chain = certificates(&folder.join("tls.pem")).expect("a certificate");
                let key = private_key(&folder.join("tls.key")).expect("a key");
                config.with_client_auth_cert(chain, key).expect("an identity")
            }
        };
        let tls = ClientConnection::new(Arc::new(config), name.try_into().expect("a name"));
        exchange(StreamOwned::new(tls.expect("a client"), connect(port)?), path)
    }
}
