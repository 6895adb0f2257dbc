//! Three real Redis servers, guarded by what `quorate init` writes for `redis://` members.
//!
//! They are started by hand, daemonize, write their own pid files, and overwrite their command line and
//! environment, as packaged Redis does.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::deployment::Deployment;
use crate::process::Daemon;
use crate::{ports, wait_until};

/// The members of the cluster `cache`.
pub const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

/// The servers, their agents and the coordinators. Dropping it kills every process.
#[derive(Debug)]
pub struct Guarded {
    agents: Vec<Daemon>,
    /// The coordinators and the command line.
    pub deployment: Deployment,
    dir: PathBuf,
    first_port: u16,
}

impl Guarded {
    /// Starts everything in `dir`. `variables`, each `NAME=value`, are set for the agents.
    #[must_use]
    pub fn start(quorate: &Path, dir: &Path, variables: &[&str]) -> Self {
        Self::start_with(quorate, dir, variables, &[])
    }

    /// Like [`Self::start`], with `more` options for `quorate init`.
    #[must_use]
    pub fn start_with(quorate: &Path, dir: &Path, variables: &[&str], more: &[&str]) -> Self {
        Self::launch((quorate, dir), variables, more, |_, _| "save \"\"\n".to_owned())
    }

    /// Like [`Self::start`], with Redis's default persistence, and n2 and n3 as replicas of n1.
    #[must_use]
    pub fn replicated(quorate: &Path, dir: &Path, variables: &[&str]) -> Self {
        Self::launch((quorate, dir), variables, &[], |name, first_port| {
            let own = format!("dbfilename {name}.rdb\nrepl-diskless-sync-delay 0\n");
            if name == MEMBERS[0] {
                own
            } else {
                format!("{own}replicaof 127.0.0.1 {first_port}\n")
            }
        })
    }

    /// `settings` returns further lines for a member, given the port of the first.
    fn launch(
        (quorate, dir): (&Path, &Path),
        variables: &[&str],
        more: &[&str],
        settings: fn(&str, u16) -> String,
    ) -> Self {
        let (dir, first_port) = (dir.canonicalize().expect("a directory"), ports::block(3));
        let each = || MEMBERS.into_iter().zip(first_port..);
        let members: Vec<_> =
            each().map(|(name, port)| format!("{name}=redis://127.0.0.1:{port}")).collect();
        let (members, command) =
            (members.join(","), format!("redis-server {}/{{member}}.conf", dir.display()));
        let mut options = vec!["--network", "example.org/redis", "--cluster", "cache"];
        options.extend(["--members", &members, "--command", &command]);
        options.extend(more);
        let deployment = Deployment::start(quorate, &dir, &options);
        let mut this = Self { agents: Vec::new(), deployment, dir, first_port };
        let prefix: Vec<String> = ["env"].iter().chain(variables).map(|it| (*it).into()).collect();
        for (name, port) in each() {
            let config = format!(
                "bind 127.0.0.1\nport {port}\ndaemonize yes\ndir {}\npidfile {}\n{}",
                this.dir.display(),
                this.deployment.pid_file(name).display(),
                settings(name, first_port)
            );
            std::fs::write(this.config(name), config).expect("a configuration");
            let status = Command::new("redis-server").arg(this.config(name)).status();
            assert!(status.expect("redis-server is installed").success());
            wait_until("Redis serves", Duration::from_secs(60), || this.serves(name));
        }
        this.agents = MEMBERS.map(|name| this.deployment.run(&prefix, "agent", name)).into();
        MEMBERS.into_iter().for_each(|name| this.deployment.await_agent(name));
        this
    }

    /// Returns the process id of the agent at index `at`.
    #[must_use]
    pub fn agent_pid(&self, at: usize) -> u32 {
        self.agents[at].pid()
    }

    /// Kills the agent at index `at` with SIGKILL.
    pub fn kill_agent(&mut self, at: usize) {
        self.agents[at].kill();
    }

    /// Kills the agent at index `at` if it runs, and starts it behind the command `prefix`.
    pub fn restart_agent(&mut self, at: usize, prefix: &[String]) {
        self.kill_agent(at);
        self.agents[at] = self.deployment.run(prefix, "agent", MEMBERS[at]);
    }

    /// Returns the port of the member at index `at`.
    #[must_use]
    pub fn port(&self, at: usize) -> u16 {
        (self.first_port..).nth(at).expect("a port")
    }

    /// Returns the path of a member's `redis.conf`.
    #[must_use]
    pub fn config(&self, member: &str) -> PathBuf {
        self.dir.join(format!("{member}.conf"))
    }

    /// Returns whether a member answers `PING` within a second.
    #[must_use]
    pub fn serves(&self, member: &str) -> bool {
        let ping = || {
            let (_, port) = MEMBERS.into_iter().zip(self.first_port..).find(|it| it.0 == member)?;
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
            stream.set_read_timeout(Some(Duration::from_secs(1))).ok()?;
            stream.write_all(b"PING\r\n").ok()?;
            let mut answer = [0; 5];
            stream.read_exact(&mut answer).ok().map(|()| answer)
        };
        ping() == Some(*b"+PONG")
    }

    /// Sends the lines of `commands` to the member at index `at`, and returns the answers.
    #[must_use]
    pub fn ask(&self, at: usize, commands: &str) -> String {
        let mut client = Command::new("redis-cli");
        client.args(["-p", &self.port(at).to_string()]).stdin(Stdio::piped());
        let client = client.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let mut client = client.expect("redis-cli is installed");
        // A client that reaches no server may have exited already.
        drop(client.stdin.take().expect("its input").write_all(commands.as_bytes()));
        let output = client.wait_with_output().expect("its output");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Freezes a member with SIGSTOP.
    pub fn freeze(&self, member: &str) {
        self.signal(member, Signal::STOP).expect("a running member");
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&self, member: &str) {
        self.signal(member, Signal::KILL).expect("a running member");
    }

    fn signal(&self, member: &str, signal: Signal) -> Option<()> {
        let pid = self.deployment.pid(member)?;
        // Redis works in its `dir`, which tells it from a process that reuses the id.
        std::fs::read_link(format!("/proc/{pid}/cwd")).ok().filter(|cwd| *cwd == self.dir)?;
        kill_process(Pid::from_raw(pid)?, signal).ok()
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.agents.clear();
        for member in MEMBERS {
            let _killed = self.signal(member, Signal::KILL);
        }
    }
}
