//! The hosts of a PostgreSQL cluster, their power, and their clients.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::namespaces::Namespaces;

/// The password of the superuser `postgres`. It has what each layer of quoting must survive.
pub const PASSWORD: &str = r"it's a \secret";

/// Three hosts. Dropping them kills their processes.
#[derive(Debug)]
pub struct Hosts {
    /// Their network.
    pub network: Namespaces,
    /// Their common directory.
    pub dir: PathBuf,
}

impl Hosts {
    /// Creates the hosts, and gives `dir` to the user `postgres`.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        let dir = dir.canonicalize().expect("an existing directory");
        let hosts = Self { network: Namespaces::new(3).expect("network namespaces"), dir };
        let password = hosts.dir.join("password");
        std::fs::write(&password, format!("{PASSWORD}\n")).expect("a writable directory");
        std::fs::set_permissions(&password, std::fs::Permissions::from_mode(0o600))
            .expect("a file");
        hosts.hand_over(&password);
        hosts.hand_over(&hosts.dir);
        hosts
    }

    /// Gives a file or a tree to the user `postgres`.
    pub fn hand_over(&self, path: &Path) {
        let status = Command::new("chown").args(["-R", "postgres:"]).arg(path).status();
        assert!(status.expect("chown runs").success(), "there is no user postgres");
    }

    /// Returns the prefix of a command that runs on a host.
    #[must_use]
    pub fn on(&self, at: u8) -> Vec<String> {
        let (dir, mut words) = (self.dir.display(), self.network.on(at));
        let user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "env"];
        words.extend(user.map(str::to_owned));
        words.extend([format!("--chdir={dir}"), format!("HOME={dir}")]);
        words
    }

    /// Returns `words` as a command on a host.
    #[must_use]
    pub fn command(&self, at: u8, words: &[&str]) -> Command {
        crate::process::command(&self.on(at), words)
    }

    /// Kills every process of a host.
    pub fn power_off(&self, at: u8) {
        // A process may fork between the listing and the signal.
        for _ in 0..100 {
            if self.signal(at, Signal::KILL) == 0 {
                return;
            }
        }
    }

    /// Signals every process of a host, and returns their number.
    pub fn signal(&self, at: u8, signal: Signal) -> usize {
        let listed = Command::new("ip").args(["netns", "pids", &self.network.name(at)]).output();
        let listed = listed.map(|it| it.stdout).unwrap_or_default();
        let listed = String::from_utf8_lossy(&listed);
        let pids = listed.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?));
        pids.filter(|pid| kill_process(*pid, signal).is_ok()).count()
    }

    /// Returns the connection string of the first of these hosts that answers.
    #[must_use]
    pub fn connection(&self, hosts: &[u8]) -> String {
        let hosts: Vec<String> = hosts.iter().map(|at| self.network.address(*at)).collect();
        format!("host={} user=postgres dbname=postgres connect_timeout=2", hosts.join(","))
    }

    /// Runs a statement from outside the hosts, and returns its rows if it succeeds within 10 s.
    #[must_use]
    pub fn sql(&self, hosts: &[u8], statement: &str) -> Option<String> {
        Self::psql(&self.connection(hosts), statement)
    }

    /// Runs a statement on the first of these hosts that takes writes.
    #[must_use]
    pub fn write(&self, hosts: &[u8], statement: &str) -> Option<String> {
        let connection = self.connection(hosts);
        Self::psql(&format!("{connection} target_session_attrs=read-write"), statement)
    }

    pub(super) fn psql(connection: &str, statement: &str) -> Option<String> {
        let mut psql = Command::new("timeout");
        psql.args(["10", &Self::program("psql"), "-XAtqw", "-d", connection, "-c", statement]);
        let output = psql.env("PGPASSWORD", PASSWORD).stdin(Stdio::null()).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns the path of a program in Debian's newest PostgreSQL package.
    #[must_use]
    pub fn program(name: &str) -> String {
        let versions = std::fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL is installed");
        let newest = versions.flatten().map(|entry| entry.path()).max().expect("a version");
        format!("{}/bin/{name}", newest.display())
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        (0..3).for_each(|at| self.power_off(at));
    }
}
