//! Facts about local processes, read from `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_platform::uptime::Uptime;
use quorate_platform::{blocking, file, pace, proc, wait};

/// The length of a clock tick in `/proc`, which Linux fixes at 100 Hz.
const TICK_MS: u64 = 10;
/// The states of a listening and a half-closed socket in `/proc/net/tcp`.
const LISTEN: u8 = 0x0A;
const CLOSE_WAIT: u8 = 0x08;
/// The longest wait for a process to finish an `exec`, on an idle host.
const EXEC_MAX: Duration = Duration::from_millis(500);
/// An environment of up to this size is read in one call, so that an `exec` cannot cut it short.
const WHOLE_BYTES: usize = 64 << 10;
/// The most threads of which [`cpu_wait`] adds up the waits.
const THREADS_MAX: usize = 64;

/// A running process. Ids are reused, so it is identified by its id and its start time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Running {
    /// Its id.
    pub pid: i32,
    /// Clock ticks after boot at which it started.
    pub start: u64,
}

impl Running {
    /// Returns `pid start`, the form kept in witnesses and pid files.
    #[must_use]
    pub fn text(self) -> String {
        format!("{} {}", self.pid, self.start)
    }

    pub(crate) fn is_alive(self) -> bool {
        alive(self.pid) == Some(self)
    }

    /// Returns whether the process is a gate that has yet to become its member.
    #[must_use]
    pub fn is_at_gate(self) -> bool {
        let words = command_line(self.pid);
        words.get(1).is_some_and(|word| word == "gate")
            && words
                .iter()
                .any(|word| ["--", "--unit", "--system-command"].contains(&word.as_str()))
    }

    /// Returns the time since its start.
    pub fn age(self) -> Option<Duration> {
        Some(Uptime::system().now().ok()?.saturating_sub(self.after_boot()))
    }

    /// Returns the time from boot to its start.
    pub(crate) fn after_boot(self) -> Duration {
        Duration::from_millis(self.start.saturating_mul(TICK_MS))
    }
}

/// The fields of `/proc/<pid>/stat` that supervision needs.
#[derive(Debug, Clone, Copy)]
pub struct Stat {
    /// The process.
    pub running: Running,
    /// Its parent's process id.
    pub parent: i32,
    pub(crate) group: i32,
    /// Whether a signal or a debugger has stopped it.
    pub(crate) is_paused: bool,
    state: char,
}

/// Reads the status of `pid`, unless it has ended.
pub(crate) fn stat(pid: i32) -> Option<Stat> {
    let proc::Stat { start, parent, group, state, .. } =
        proc::Stat::of(pid).filter(|it| !it.has_ended)?;
    let is_paused = matches!(state, 'T' | 't');
    Some(Stat { running: Running { pid, start }, parent, group, is_paused, state })
}

/// Returns the process `pid`, even if it has ended and waits to be reaped.
pub(crate) fn unreaped(pid: i32) -> Option<Running> {
    proc::Stat::of(pid).map(|stat| Running { pid, start: stat.start })
}

/// Returns the process `pid`, unless it has ended.
pub(crate) fn alive(pid: i32) -> Option<Running> {
    stat(pid).map(|stat| stat.running)
}

/// Returns whether every thread of `pid` is paused. They stop one by one.
pub(crate) fn is_frozen(pid: i32) -> bool {
    thread_states(pid).iter().all(|state| matches!(state, 'T' | 't'))
}

/// Returns the state of each thread of `pid`, as its letter in proc_pid_stat(5).
pub(crate) fn thread_states(pid: i32) -> Vec<char> {
    let threads = proc::entries(format!("/proc/{pid}/task"));
    threads.filter_map(|thread| Some(stat(proc::number(&thread)?)?.state)).collect()
}

/// Returns every process that `/proc` lists.
pub fn all() -> impl Iterator<Item = Stat> {
    proc::entries("/proc").filter_map(|entry| stat(proc::number(&entry)?))
}

/// Returns whether the environment of `pid` contains `entry`, written `NAME=value`.
pub(crate) fn carries(pid: i32, entry: &str) -> bool {
    has_entry_beginning(pid, &format!("{entry}\0"))
}

/// Returns whether the environment of `pid` has the variable `name`.
pub(crate) fn has_variable(pid: i32, name: &str) -> bool {
    has_entry_beginning(pid, &format!("{name}="))
}

fn has_entry_beginning(pid: i32, beginning: &str) -> bool {
    let bytes = read_after_exec(pid, "environ", |image| image.has_environment || !image.is_loaded);
    // A scan asks this of every process on the host, so it avoids a loop over single bytes.
    let entries = [&[0], bytes.as_slice(), &[0]].concat();
    memchr::memmem::find(&entries, format!("\0{beginning}").as_bytes()).is_some()
}

/// Returns the command line of `pid`, or the title that the process has put in its place.
pub(crate) fn command_line(pid: i32) -> Vec<String> {
    let bytes = read_after_exec(pid, "cmdline", |_| true);
    String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect()
}

/// Reads the image of `pid`; `None` for a kernel thread and for a process that is ending.
fn image(pid: i32) -> Option<proc::Stat> {
    proc::Stat::of(pid).filter(|stat| stat.has_memory)
}

/// Reads a file that is empty during an `exec`, and waits while the image says that more `is_due`.
///
/// The wait blocks only the calling task. A process that was missed would be started twice, or be
/// taken for stopped.
fn read_after_exec(pid: i32, name: &str, is_due: fn(proc::Stat) -> bool) -> Vec<u8> {
    let read = || {
        let read = fs::File::open(format!("/proc/{pid}/{name}")).and_then(|open| {
            file::read_from(BufReader::with_capacity(WHOLE_BYTES, open), file::SYSTEM_BYTES_MAX)
        });
        let Ok(bytes) = read else { return Some(Vec::new()) };
        (!bytes.is_empty() || !image(pid).is_some_and(is_due)).then_some(bytes)
    };
    let wait = || wait::poll(pace::stretch(EXEC_MAX), Duration::from_millis(1), read);
    read().or_else(|| blocking::in_place(wait)).unwrap_or_default()
}

/// Returns how long the living threads of `pid` and of its descendants have waited for a CPU.
pub(crate) fn cpu_wait(pid: i32) -> Duration {
    let (mut processes, mut left, mut waited) = (vec![pid], THREADS_MAX, Duration::ZERO);
    while let Some(pid) = processes.pop() {
        for thread in proc::entries(format!("/proc/{pid}/task")).take(left) {
            left -= 1;
            let read = |name: &str| {
                file::read_text(thread.join(name), file::LINE_BYTES_MAX).unwrap_or_default()
            };
            let (schedule, children) = (read("schedstat"), read("children"));
            let nanos = schedule.split_whitespace().nth(1).and_then(|it| it.parse().ok());
            waited += Duration::from_nanos(nanos.unwrap_or(0));
            processes.extend(children.split_whitespace().filter_map(|it| it.parse::<i32>().ok()));
        }
    }
    waited
}

/// Returns the time of the boot by the current wall clock, rounded down to a second.
pub(crate) fn boot_time() -> Option<SystemTime> {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(proc::value("/proc/stat", "btime ")?))
}

/// Returns whether `pid` works in `directory`, or has one of its files open.
pub(crate) fn uses(pid: i32, directory: &Path) -> bool {
    let links = proc::entries(format!("/proc/{pid}/fd")).chain([format!("/proc/{pid}/cwd").into()]);
    links.flat_map(fs::read_link).any(|path| path.starts_with(directory))
}

/// Returns whether `pid` holds a TCP socket that listens at `authority`, written `host:port`. For a
/// host name only the port is compared.
pub(crate) fn listens(pid: i32, authority: &str) -> bool {
    let Some(Ok(port)) = authority.rsplit(':').next().map(str::parse::<u16>) else { return false };
    let ip = authority.parse::<SocketAddr>().ok().map(|address| address.ip().to_canonical());
    listens_at(pid, &|local| {
        local.port() == port
            && (local.ip().is_unspecified() || ip.is_none_or(|ip| ip == local.ip()))
    })
}

/// Returns whether `pid` holds a TCP socket that listens at an address which `is_wanted`.
pub(crate) fn listens_at(pid: i32, is_wanted: &dyn Fn(SocketAddr) -> bool) -> bool {
    count_sockets(pid, LISTEN, is_wanted) > 0
}

/// Counts the connections that their other end has closed, and that `pid` still keeps open.
pub(crate) fn abandoned_connections(pid: i32) -> usize {
    count_sockets(pid, CLOSE_WAIT, &|_| true)
}

/// Counts the process's TCP sockets that are in `state` and have a wanted local address.
fn count_sockets(pid: i32, state: u8, is_wanted: &dyn Fn(SocketAddr) -> bool) -> usize {
    let wanted =
        proc::sockets(pid).into_iter().filter(|it| it.state == state && is_wanted(it.local));
    let links =
        BTreeSet::from_iter(wanted.map(|it| PathBuf::from(format!("socket:[{}]", it.inode))));
    let open = proc::entries(format!("/proc/{pid}/fd")).flat_map(fs::read_link);
    open.filter(|link| links.contains(link)).count()
}

#[cfg(test)]
mod tests {
    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    async fn a_connection_is_abandoned_once_its_client_has_closed_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let accepted = listener.accept().unwrap().0;
        let inherited = std::os::fd::OwnedFd::from(accepted.try_clone().unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", "echo; exec sleep 300"]).stdout(inherited).kill_on_drop(true);
        let server = shell.spawn().unwrap();
        let pid = i32::try_from(server.id().unwrap()).unwrap();
        assert_eq!(client.peek(&mut [0]).unwrap(), 1);
        assert_eq!(abandoned_connections(pid), 0);
        client.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(accepted.peek(&mut [0]).unwrap(), 0);
        // One reading of the table may miss a socket while other tests close theirs.
        assert!((0..10).any(|_| abandoned_connections(pid) == 1));
    }

    #[tokio::test]
    async fn a_process_keeps_its_marker_and_command_line_through_every_exec() {
        let again = r#"exec /bin/sh -c "$0" "$0""#;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", again, again]).env("QUORATE_TEST", "1").kill_on_drop(true);
        let child = shell.spawn().unwrap();
        let pid = i32::try_from(child.id().unwrap()).unwrap();
        for _ in 0..500 {
            assert!(carries(pid, "QUORATE_TEST=1"));
            assert_eq!(command_line(pid).first().map(String::as_str), Some("/bin/sh"));
        }
    }

    #[tokio::test]
    async fn an_empty_environment_is_not_taken_for_an_exec() {
        let mut sleep = Command::new("/bin/sleep");
        let child = sleep.arg("300").env_clear().kill_on_drop(true).spawn().unwrap();
        let pid = i32::try_from(child.id().unwrap()).unwrap();
        assert!(!carries(pid, "QUORATE_TEST=1"));
        assert!(image(pid).is_some_and(|it| it.is_loaded && !it.has_environment));
    }
}
