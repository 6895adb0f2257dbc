//! Child processes and their output.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quorate_member::host::cause_lines;
use quorate_platform::file;
use quorate_platform::proc;
use rustix::fs::{MemfdFlags, OFlags, memfd_create};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// The only variables of the caller that a lab's processes see, besides `PATH`.
const INHERITED: [&str; 3] = ["LD_LIBRARY_PATH", "QUORATE_LOG", "QUORATE_MUTANT"];
/// The folder of `quorate` and the fence agent on a host.
pub(super) const PROGRAMS: &str = "/lab/bin";
/// The most lines and bytes of an output that a message shows whole.
const SHORT_LINES: usize = 12;
const SHORT_BYTES: usize = 1_200;
/// The most lines that a message shows of a longer one.
pub(super) const CAUSE_LINES: usize = 6;

pub(super) fn is_short(text: &str) -> bool {
    text.len() <= SHORT_BYTES && text.lines().count() <= SHORT_LINES
}

/// The result of a command.
#[derive(Debug, Clone)]
pub(crate) struct Output {
    /// The exit code; `None` after a time limit, a signal or a power cut.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Describes a command that did not run.
    pub(super) fn unfinished(why: impl fmt::Display) -> Self {
        Self { code: None, stdout: String::new(), stderr: why.to_string() }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns standard output, or else the failure to do `what` because of the command `name`.
    pub(super) fn require(self, what: impl fmt::Display, name: &str) -> crate::Result<String> {
        if self.is_success() {
            return Ok(self.stdout);
        }
        Err(crate::failed(what, format!("{name} {}", self.summary())))
    }

    /// Returns standard output followed by standard error.
    pub(crate) fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Returns whether the shell could not find or execute a program.
    pub(super) fn lacks_program(&self) -> bool {
        matches!(self.code, Some(126 | 127))
    }

    /// Describes how the command ended, with the lines of its output that hold the cause.
    pub(crate) fn summary(&self) -> String {
        let text = self.text();
        if is_short(&text) {
            return self.in_full();
        }
        let lines = cause_lines(&text, CAUSE_LINES).join("\n");
        format!("{}; its output includes:\n{lines}", self.end())
    }

    /// Describes how the command ended, with all that it printed.
    pub(super) fn in_full(&self) -> String {
        match self.text().trim() {
            "" => self.end(),
            text => format!("{}: {text}", self.end()),
        }
    }

    fn end(&self) -> String {
        self.code.map_or("did not finish".to_owned(), |code| format!("exited with {code}"))
    }
}

/// Returns the caller's `PATH`, and the folders in which `ip` and servers may be off it.
pub(super) fn search_path() -> Vec<PathBuf> {
    let own = std::env::var_os("PATH").unwrap_or_default();
    let own = std::env::split_paths(&own).filter_map(|it| std::path::absolute(it).ok());
    own.chain(["/usr/bin", "/bin", "/usr/sbin", "/sbin"].map(PathBuf::from)).collect()
}

/// Returns a command without the caller's environment, directory and terminal signals.
pub(super) fn command(program: &str) -> Command {
    let path = std::env::join_paths([PROGRAMS.into()].into_iter().chain(search_path()));
    let inherited = INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
    let mut command = Command::new(program);
    command.env_clear().env("PATH", path.unwrap_or_default()).envs(inherited);
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    command
}

/// Lists the descriptors above the standard ones that this process has inherited, and would pass on.
fn inherited_descriptors() -> Vec<u32> {
    let inherited = |entry: std::path::PathBuf| {
        let number = proc::number(&entry).filter(|number| *number > 2)?;
        let flags = u32::from_str_radix(&proc::value::<String>(&entry, "flags:")?, 8).ok()?;
        (flags & OFlags::CLOEXEC.bits() == 0).then_some(number)
    };
    proc::entries("/proc/self/fdinfo").filter_map(inherited).collect()
}

/// Returns the words before a command that keep the inherited descriptors from it, since those lead to
/// real files and sockets. Safe Rust cannot close them, and only bash can name those above 9.
pub(super) fn without_descriptors() -> Vec<String> {
    closing(&inherited_descriptors())
}

fn closing(descriptors: &[u32]) -> Vec<String> {
    let Some(highest) = descriptors.iter().max() else { return Vec::new() };
    let closed: Vec<String> = descriptors.iter().map(|number| format!("{number}>&-")).collect();
    let script = format!("exec \"$@\" {}", closed.join(" "));
    // bash takes a socket as its input for a remote login, and would run the user's .bashrc.
    let shell: &[&str] = if *highest > 9 { &["bash", "--norc"] } else { &["sh"] };
    [shell, &["-c", &script, "sh"]].concat().into_iter().map(str::to_owned).collect()
}

/// Returns a file in memory. Unlike a pipe, it needs no reader and no daemon can hold it open.
fn buffer() -> io::Result<File> {
    Ok(memfd_create("output", MemfdFlags::CLOEXEC)?.into())
}

fn text_of(mut buffer: File) -> io::Result<String> {
    buffer.rewind()?;
    Ok(String::from_utf8_lossy(&file::read_from(buffer, file::SYSTEM_BYTES_MAX)?).into_owned())
}

/// Runs a command to its end.
pub(super) fn output(command: &mut Command) -> io::Result<Output> {
    let (stdout, stderr) = (buffer()?, buffer()?);
    let status = command.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?).status()?;
    Ok(Output { code: status.code(), stdout: text_of(stdout)?, stderr: text_of(stderr)? })
}

/// Runs a command that must succeed.
pub(super) fn succeed(command: &mut Command) -> io::Result<()> {
    let output = output(command)?;
    if output.is_success() { Ok(()) } else { Err(io::Error::other(output.summary())) }
}

/// Shell text that prints the shell's id as the caller knows it, while `/proc` is still the caller's.
pub(super) const ANNOUNCE: &str = "read -r pid _ </proc/self/stat && echo \"$pid\"";

/// The first process of a pid namespace. When it ends, the kernel kills all others in there.
#[derive(Debug)]
pub(super) struct FirstProcess {
    /// The child of this process that waits for it.
    launcher: Child,
    pub pid: i32,
    handle: rustix::fd::OwnedFd,
}

impl FirstProcess {
    /// Starts `command`, whose first process runs [`ANNOUNCE`] once it is ready. Its standard input ends
    /// when this process does.
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        let errors = buffer()?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone()?);
        let mut launcher = command.spawn()?;
        let line = launcher.stdout.take().and_then(|out| BufReader::new(out).lines().next()?.ok());
        let Some(pid) = line.and_then(|line| Pid::from_raw(line.parse().ok()?)) else {
            launcher.wait()?;
            return Err(io::Error::other(text_of(errors)?.trim()));
        };
        let handle = pidfd_open(pid, PidfdFlags::empty())?;
        Ok(Self { launcher, pid: pid.as_raw_nonzero().get(), handle })
    }

    /// Returns the launcher's id, which is not reused while this value exists.
    pub(super) fn launcher(&self) -> u32 {
        self.launcher.id()
    }

    /// Kills it without waiting. Dropping it also waits until its namespace is empty.
    pub(super) fn kill(&self) {
        // It may have ended already.
        let _ended = pidfd_send_signal(&self.handle, Signal::KILL);
    }
}

impl Drop for FirstProcess {
    fn drop(&mut self) {
        self.kill();
        drop(self.launcher.wait());
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn the_summary_of_a_long_output_has_the_line_with_the_cause() {
        let chatter = "[Note] starting\n".repeat(500);
        let stderr = format!("{chatter}[ERROR] cannot bind the socket\n{chatter}Aborting\n");
        let summary = Output { code: Some(1), stdout: String::new(), stderr }.summary();
        assert!(is_short(&summary) && summary.contains("cannot bind the socket"), "{summary}");
    }

    #[test]
    fn closing_descriptors_runs_no_startup_file_when_the_input_is_a_socket() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(".bashrc"), "echo startup").unwrap();
        let (_near, far) = UnixStream::pair().unwrap();
        let words = closing(&[10]);
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(["echo", "carried"]).stdin(OwnedFd::from(far));
        command.env_remove("SHLVL").env_remove("BASH_ENV").env("HOME", home.path());
        assert_eq!(command.output().unwrap().stdout, b"carried\n");
    }
}
