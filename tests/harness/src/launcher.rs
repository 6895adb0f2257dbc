//! Runs `quorate init`, and then the daemons and the command line of the deployment that it wrote.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::process::{self, Daemon};

/// A `quorate` program and a deployment's folder. It owns no process.
///
/// A `prefix` is a command that replaces itself with `quorate`, such as [`crate::topology::Topology::on`].
#[derive(Debug, Clone)]
pub struct Launcher {
    /// The path of `quorate`.
    pub program: PathBuf,
    /// The folder that `init` writes.
    pub root: PathBuf,
    /// The folder of the daemons' logs, by default the root.
    pub logs: PathBuf,
    /// The working directory of `init` and the command line, by default this process's.
    pub directory: Option<PathBuf>,
    /// `QUORATE_LOG` for the daemons.
    pub log_filter: Option<String>,
    /// Changes the environment that every process inherits.
    pub environment: fn(&mut Command),
}

impl Launcher {
    /// Returns a launcher with the default options.
    #[must_use]
    pub fn new(program: &Path, root: &Path) -> Self {
        let (program, root, logs) = (program.to_owned(), root.to_owned(), root.to_owned());
        Self { program, root, logs, directory: None, log_filter: None, environment: |_| () }
    }

    /// Returns a launcher for the folder `name` in `directory`, where the logs go and commands run.
    #[must_use]
    pub fn inside(program: &Path, directory: &Path, name: &str) -> Self {
        let plain = Self::new(program, &directory.join(name));
        Self { logs: directory.to_owned(), directory: Some(directory.to_owned()), ..plain }
    }

    /// Returns a `quorate` command that is given no configuration.
    #[must_use]
    pub fn command(&self, prefix: &[String], arguments: &[&str]) -> Command {
        let mut command = process::command(prefix, &[&self.program]);
        (self.environment)(command.args(arguments));
        command
    }

    /// Returns a command of `operator`, or of the configuration's default operator.
    #[must_use]
    pub fn client(&self, prefix: &[String], operator: Option<&str>, arguments: &[&str]) -> Command {
        let mut command = self.command(prefix, arguments);
        set_context(&mut command, &self.root.join("config.toml"), operator);
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        command
    }

    /// Runs [`Self::client`] on this host to its end.
    #[must_use]
    pub fn run(&self, operator: Option<&str>, arguments: &[&str]) -> Output {
        self.client(&[], operator, arguments).output().expect("quorate runs")
    }

    /// Runs `quorate init` with `options`, once the host has room for another deployment.
    pub fn init(&self, options: &[&str]) -> io::Result<()> {
        crate::load::wait_for_room();
        let relative = self.directory.as_ref().and_then(|it| self.root.strip_prefix(it).ok());
        let root = relative.unwrap_or(&self.root).to_string_lossy();
        let arguments = [&["init", &*root], options].concat();
        let output = self.client(&[], None, &arguments).env("QUORATE_CONFIG", "/dev/null").output();
        let named = |error| io::Error::other(format!("{}: {error}", self.program.display()));
        stdout_of(&arguments, &output.map_err(named)?).map(drop)
    }

    /// Returns the configuration file that `init` wrote for the `coordinator` or `agent` with this id.
    #[must_use]
    pub fn config(&self, role: &str, id: &str) -> PathBuf {
        self.root.join(format!("{role}-{id}/{role}.toml"))
    }

    /// Returns the log file of a daemon, whose name is such as `agent-n1`.
    #[must_use]
    pub fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    /// Returns the command that runs a `coordinator` or an `agent`.
    #[must_use]
    pub fn daemon(&self, prefix: &[String], role: &str, config: &Path) -> Command {
        let mut command = self.command(prefix, &[role, "run", "--config"]);
        command.arg(config).envs(self.log_filter.iter().map(|filter| ("QUORATE_LOG", filter)));
        command
    }

    /// Starts the `coordinator` or `agent` with this id.
    pub fn start(&self, prefix: &[String], role: &str, id: &str) -> io::Result<Daemon> {
        let mut command = self.daemon(prefix, role, &self.config(role, id));
        Daemon::spawn(&mut command, &self.log(&format!("{role}-{id}")))
    }
}

/// Gives a command a client configuration and an operator, in place of this machine's.
pub fn set_context(command: &mut Command, config: &Path, operator: Option<&str>) {
    command.env("QUORATE_CONFIG", config).env_remove("QUORATE_CONTEXT");
    command.envs(operator.map(|operator| ("QUORATE_CONTEXT", operator)));
}

/// Returns the standard output of a `quorate` that succeeded, or an error with all its output.
pub fn stdout_of<'a>(arguments: &[&str], output: &'a Output) -> io::Result<&'a [u8]> {
    if output.status.success() {
        return Ok(&output.stdout);
    }
    let [out, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let (words, status) = (arguments.join(" "), output.status);
    Err(io::Error::other(format!("quorate {words} ended with {status}\n{out}{error}")))
}
