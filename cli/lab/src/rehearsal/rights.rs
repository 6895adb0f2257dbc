//! The rights of the running agent: its user, groups, variables and namespaces.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use quorate_attest::shell;
use quorate_node::config::Config;
use quorate_node::gate::agent_process;
use quorate_platform::file;

use crate::process;

/// The capabilities that an agent may keep, with their bits. None of them leads out of the sandbox.
const HARMLESS: [(u32, &str); 7] = [
    (0, "chown"),
    (1, "dac_override"),
    (3, "fowner"),
    (5, "kill"),
    (6, "setgid"),
    (7, "setuid"),
    (10, "net_bind_service"),
];

/// Open namespaces. Unlike a process id, they cannot come to mean others.
pub(super) struct Namespaces(Vec<(&'static str, File)>);

impl Namespaces {
    pub(super) fn of(pid: i32, kinds: &[&'static str]) -> io::Result<Self> {
        let open = |kind: &&'static str| {
            File::open(format!("/proc/{pid}/ns/{kind}")).map(|it| (*kind, it))
        };
        kinds.iter().map(open).collect::<io::Result<_>>().map(Self)
    }

    /// Returns the start of a command line that runs in them, as root.
    pub(super) fn enter(&self) -> Command {
        // If memory runs out, the kernel must kill the rehearsal and not the real member.
        let mut command = process::command("choom");
        command.args(["-n", "1000", "--"]).args(process::without_descriptors()).arg("nsenter");
        for (kind, file) in &self.0 {
            let option = kind.replace("mnt", "mount");
            command.arg(format!("--{option}=/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()));
        }
        command
    }
}

/// The user, groups, capabilities and environment of a running agent.
pub struct Rights {
    pub(super) pid: i32,
    pub(super) namespaces: Namespaces,
    pub(super) user: String,
    pub(super) group: String,
    /// The options of `setpriv` for the other groups and the capabilities.
    options: [String; 2],
    /// Shell commands that set the variables, the directory and the umask.
    settings: String,
}

impl Rights {
    /// Reads them from the process of the agent with `config`.
    pub fn of_agent(config: &Config) -> io::Result<Self> {
        let pid = agent_process(&config.data_dir)
            .map_err(|why| io::Error::other(format!("it does not answer ({why}); start it")))?;
        let status = file::read_text(format!("/proc/{pid}/status"), file::TEXT_BYTES_MAX)?;
        let all = |key: &str| {
            status.lines().find_map(|line| line.strip_prefix(key)).unwrap_or("").split_whitespace()
        };
        let first = |key: &str| all(key).next().unwrap_or_default().to_owned();
        // Root must not run one user's commands as another, nor programs from mounts that a user made.
        let owner = config.file.metadata()?.uid();
        if owner != 0 && owner.to_string() != first("Uid:") {
            let path = config.file.display();
            return Err(io::Error::other(format!("give {path} to root or to the agent's user")));
        }
        for kind in ["user", "pid"] {
            if fs::read_link(format!("/proc/{pid}/ns/{kind}"))?
                != fs::read_link(format!("/proc/self/ns/{kind}"))?
            {
                return Err(io::Error::other("it runs in a container; run this command in there"));
            }
        }
        let groups = match Vec::from_iter(all("Groups:")).join(",") {
            none if none.is_empty() => "--clear-groups".to_owned(),
            list => format!("--groups={list}"),
        };
        let held = u64::from_str_radix(&first("CapEff:"), 16).unwrap_or(0);
        let kept = HARMLESS.iter().filter(|(bit, _)| held & (1 << bit) != 0);
        let kept =
            kept.fold("--bounding-set=-all".to_owned(), |list, (_, name)| list + ",+" + name);
        let variables = file::read(format!("/proc/{pid}/environ"), file::SYSTEM_BYTES_MAX)?;
        let directory = fs::read_link(format!("/proc/{pid}/cwd"))?;
        let mut settings = vec![
            shell::command(["umask", &first("Umask:")]),
            shell::command(["cd", &directory.to_string_lossy()]),
        ];
        let variables = String::from_utf8_lossy(&variables);
        let variables = variables.split('\0').filter(|it| is_passed_on(it));
        settings.extend(variables.map(|it| shell::command(["export", it])));
        Ok(Self {
            pid,
            namespaces: Namespaces::of(pid, &["mnt", "net", "uts"])?,
            user: first("Uid:"),
            group: first("Gid:"),
            options: [groups, kept],
            settings: settings.join("\n"),
        })
    }

    /// Appends the words that give up root's rights for the agent's, within a sandbox.
    pub(super) fn assume(&self, command: &mut Command) {
        command.args(["setpriv", "--no-new-privs", "--inh-caps=-all"]).args(&self.options);
        self.change_user(command);
    }

    /// Returns a command that runs `program` with the agent's user, groups and variables.
    pub fn on_this_host(&self, program: &Path) -> Command {
        let [groups, _] = &self.options;
        let mut command = process::command("setpriv");
        self.change_user(command.arg(groups));
        command.arg(program);
        command
    }

    /// Completes a call of `setpriv`. The variables are set only behind it, because one such as
    /// `LD_PRELOAD` would otherwise act on root's programs.
    fn change_user(&self, command: &mut Command) {
        command.args(["--reuid", &self.user, "--regid", &self.group]);
        command.args(["sh", "-c", r#"eval "unset SETTINGS; $SETTINGS"; exec "$@""#, "sh"]);
        command.env("SETTINGS", &self.settings);
    }
}

/// Returns whether a shell can set this `NAME=value`, and it is not meant for the agent alone.
fn is_passed_on(variable: &str) -> bool {
    variable.split_once('=').is_some_and(|(name, _)| {
        name.starts_with(|letter: char| !letter.is_ascii_digit())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
            && !["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"].contains(&name)
    })
}
