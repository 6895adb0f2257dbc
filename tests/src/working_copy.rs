//! A working copy of a frozen deployment, with new TLS files and free ports.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_harness::launcher::Launcher;
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use tempfile::TempDir;

use crate::process::Process;
use crate::{binary, ports, settings};

/// The first port in the fixture's configuration files, and the number of ports after it.
const FIXTURE_PORT: u16 = 26_000;
const PORTS: u16 = 26;
/// The directory in which `fixtures/freeze` runs a deployment.
const FIXTURE_ROOT: &str = "/tmp/quorate-fixture";

/// Returns the path of a file of the released fixture.
pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/released").join(name)
}

/// Returns the ledger hash that the released coordinators reported.
pub fn released_hash() -> String {
    ledger_hash(&fixture("replay.json"))
}

/// Returns the ledger hash in the output of `log verify --replay`.
pub fn ledger_hash(report: &Path) -> String {
    let report: serde_json::Value =
        serde_json::from_slice(&fs::read(report).expect("the report")).expect("JSON");
    report["ledgerHash"].as_str().expect("the hash").to_owned()
}

/// A copy of a fixture in a temporary directory.
pub struct WorkingCopy {
    folder: TempDir,
    /// Its first charter.
    pub charter: Charter,
    /// The first of its ports.
    pub port: u16,
}

impl WorkingCopy {
    /// Copies a fixture's files, and adds no TLS files.
    pub fn of(fixture: &Path) -> Self {
        let copy = Self {
            folder: tempfile::tempdir().expect("a temporary directory"),
            charter: settings::read_charter(&fixture.join("charter.leaf")).statement,
            port: ports::block(PORTS),
        };
        copy.copy_folder(fixture, copy.folder.path());
        copy
    }

    /// Copies the released fixture, and issues its TLS files.
    #[expect(clippy::new_without_default, reason = "it writes files")]
    pub fn new() -> Self {
        Self::with_tls(&fixture(""), [1, 2, 3])
    }

    /// Copies a fixture with these coordinators, three agents and three operators, and issues its TLS files.
    pub fn with_tls(fixture: &Path, coordinators: [u64; 3]) -> Self {
        let copy = Self::of(fixture);
        let authority = Authority::new(&copy.charter.origin.network).expect("an authority");
        for id in coordinators.map(|id| id.to_string()) {
            copy.issue(&authority, &format!("coordinator-{id}"), Role::Coordinator, &id);
        }
        for (id, operator) in [(1, "ana"), (2, "ben"), (3, "chen")] {
            copy.issue(&authority, &format!("agent-n{id}"), Role::Agent, &format!("n{id}"));
            copy.issue(&authority, &format!("operators/{operator}"), Role::Operator, operator);
        }
        copy
    }

    /// Returns the path of a file in the copy.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the same as a command-line argument.
    pub fn file(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Runs `quorate` as an operator.
    pub fn run(&self, operator: &str, arguments: &[&str]) -> Output {
        let config = self.path("config.toml");
        binary::run(arguments, Some(&binary::Identity { config: &config, context: operator }))
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn stdout(&self, operator: &str, arguments: &[&str]) -> String {
        let config = self.path("config.toml");
        let identity = binary::Identity { config: &config, context: operator };
        String::from_utf8_lossy(&binary::stdout_of(arguments, Some(&identity))).into_owned()
    }

    /// Starts `coordinator` or `agent` with this id, from `program`.
    pub fn start(&self, program: PathBuf, role: &str, id: &str) -> Process {
        quorate_harness::load::wait_for_room();
        let launcher = Launcher::new(&program, self.folder.path());
        let mut process = Process::daemon(&launcher, role, id, &launcher.config(role, id));
        process.start();
        process
    }

    fn copy_folder(&self, from: &Path, to: &Path) {
        fs::create_dir_all(to).expect("a folder");
        for entry in fs::read_dir(from).expect("the fixture") {
            let from = entry.expect("an entry").path();
            let to = to.join(from.file_name().expect("a name"));
            if from.is_dir() {
                self.copy_folder(&from, &to);
            } else if from.extension().is_some_and(|extension| extension == "toml") {
                let text = fs::read_to_string(&from).expect("a configuration");
                write_private(&to, self.with_own_ports(&text).as_bytes());
            } else if from.parent().is_some_and(|folder| folder.ends_with("undo")) {
                let text = fs::read_to_string(&from).expect("an undo");
                let root = self.folder.path().display().to_string();
                write_private(&to, text.replace(FIXTURE_ROOT, &root).as_bytes());
            } else {
                write_private(&to, &fs::read(&from).expect("a file"));
            }
        }
    }

    fn with_own_ports(&self, text: &str) -> String {
        let mut parts = text.split("127.0.0.1:");
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |moved, part| {
            let (port, rest) = part.split_at(5);
            let port = port.parse::<u16>().expect("a port") - FIXTURE_PORT + self.port;
            format!("{moved}127.0.0.1:{port}{rest}")
        })
    }

    fn issue(&self, authority: &Authority, folder: &str, role: Role, id: &str) {
        let network = self.charter.origin.network.clone();
        let identity = Identity::new(network, role, id).expect("an identity");
        let issued =
            authority.issue(&identity, Duration::from_secs(86_400)).expect("a certificate");
        let folder = self.path(folder);
        write_private(&folder.join("tls.pem"), issued.certificate_pem().as_bytes());
        write_private(&folder.join("tls.key"), issued.key_pem().as_bytes());
        write_private(&folder.join("ca.pem"), authority.certificate_pem().as_bytes());
        if !folder.join("charter.leaf").exists() {
            fs::copy(self.path("charter.leaf"), folder.join("charter.leaf")).expect("the charter");
        }
    }
}

/// Writes a file with mode 0600, which git does not keep.
fn write_private(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("a file");
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("its mode");
}
