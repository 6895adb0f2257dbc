//! Child processes, and their cleanup when the demo is killed.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use quorate_ops::background;
use quorate_platform::proc::Stat;

/// The interval at which a child checks that the demo still runs.
const POLL: Duration = Duration::from_millis(250);

/// A child process that is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Process(Child);

/// Returns the path of this program as it was at the first call. Once a rebuild has replaced the file,
/// the kernel reports a path that does not exist.
pub(super) fn program() -> io::Result<&'static Path> {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    let current = std::env::current_exe()?;
    Ok(PROGRAM.get_or_init(|| current).as_path())
}

/// Returns a command that runs this program without the user's Quorate settings.
pub(super) fn quorate(arguments: &[impl AsRef<str>]) -> io::Result<Command> {
    let mut command = Command::new(program()?);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") && name != "QUORATE_LOG" {
            command.env_remove(name);
        }
    }
    // In its own process group, it does not receive the terminal's Ctrl-C.
    command.args(arguments.iter().map(|word| word.as_ref())).stdin(Stdio::null()).process_group(0);
    Ok(command)
}

impl Process {
    /// Starts `command` and appends its output to `log`.
    pub(super) fn start(mut command: Command, log: &Path) -> io::Result<Self> {
        background::spawn(&mut command, log).map(Self)
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Returns the exit status if the process has ended.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // If this fails, the child still exits with the demo.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Returns the start time of a live process, which tells it from a later one with the same id.
fn start_time(pid: u32) -> Option<u64> {
    Stat::of(pid).filter(|stat| !stat.has_ended).map(|stat| stat.start)
}

fn wait_for_exit(pid: u32) {
    let started = start_time(pid);
    while started.is_some() && start_time(pid) == started {
        std::thread::sleep(POLL);
    }
}

/// Makes this process exit once the process `owner` has ended.
pub(super) fn exit_with(owner: u32) {
    std::thread::spawn(move || {
        wait_for_exit(owner);
        std::process::exit(0);
    });
}

/// Returns the directory of the demo with this process id, unless it has `--keep`.
pub(super) fn temporary_directory(demo: u32) -> PathBuf {
    std::env::temp_dir().join(format!("quorate-demo-{demo}"))
}

/// Removes the demo's directory after SIGKILL. A demo that ends in any other way kills this first.
pub(super) fn clean_up_after(demo: u32) {
    wait_for_exit(demo);
    let directory = temporary_directory(demo);
    // The other children may still be writing.
    for _ in 0..30 {
        std::thread::sleep(POLL * 4);
        if std::fs::remove_dir_all(&directory).is_ok() || !directory.exists() {
            return;
        }
    }
}
