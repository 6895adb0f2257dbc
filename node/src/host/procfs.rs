//! Facts about local processes, read from `/proc`.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use quorate_proto::file;

/// The length of a clock tick in `/proc`, which Linux fixes at 100 Hz.
const TICK_MS: u64 = 10;
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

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

    /// Returns the time since its start.
    pub(crate) fn age(self) -> Option<Duration> {
        let uptime = file::read_text("/proc/uptime", file::LINE_BYTES_MAX).ok()?;
        let seconds = uptime.split_whitespace().next()?.parse().ok()?;
        Some(Duration::try_from_secs_f64(seconds).ok()?.saturating_sub(self.after_boot()))
    }

    /// Returns the time from boot to its start.
    pub(crate) fn after_boot(self) -> Duration {
        Duration::from_millis(self.start.saturating_mul(TICK_MS))
    }
}

/// The fields of `/proc/<pid>/stat` that supervision needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stat {
    pub(crate) running: Running,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    /// Whether a signal or a debugger has stopped it.
    pub(crate) is_paused: bool,
    has_ended: bool,
}

/// Reads the status of `pid`, unless it has ended.
pub(crate) fn stat(pid: i32) -> Option<Stat> {
    read_stat(pid).filter(|stat| !stat.has_ended)
}

/// Returns the process `pid`, even if it has ended and waits to be reaped.
pub(crate) fn unreaped(pid: i32) -> Option<Running> {
    read_stat(pid).map(|stat| stat.running)
}

fn read_stat(pid: i32) -> Option<Stat> {
    let text = file::read(format!("/proc/{pid}/stat"), file::LINE_BYTES_MAX).ok()?;
    let text = String::from_utf8_lossy(&text);
    // The command's name is in brackets and may contain anything: read after the last bracket.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace();
    let state = fields.next()?;
    let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    // The first thread becomes a zombie before the others have ended and released ports and locks.
    let has_threads = fields.nth(14)?.parse::<u64>().ok()? > 1;
    let running = Running { pid, start: fields.nth(1)?.parse().ok()? };
    let is_paused = matches!(state, "T" | "t");
    let has_ended = !has_threads && matches!(state, "Z" | "X");
    Some(Stat { running, parent, group, is_paused, has_ended })
}

/// Returns the process `pid`, unless it has ended.
pub(crate) fn alive(pid: i32) -> Option<Running> {
    stat(pid).map(|stat| stat.running)
}

/// Returns whether every thread of `pid` is paused. They stop one by one.
pub(crate) fn is_frozen(pid: i32) -> bool {
    let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut threads = entries.filter_map(|entry| stat(entry.file_name().to_str()?.parse().ok()?));
    threads.all(|thread| thread.is_paused)
}

pub(crate) fn all() -> impl Iterator<Item = Stat> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| stat(entry.file_name().to_str()?.parse().ok()?))
}

/// Returns whether the environment of `pid` contains `entry`, written `NAME=value`.
pub(crate) fn carries(pid: i32, entry: &str) -> bool {
    file::read(format!("/proc/{pid}/environ"), file::SYSTEM_BYTES_MAX)
        .is_ok_and(|bytes| bytes.split(|byte| *byte == 0).any(|var| var == entry.as_bytes()))
}

/// Returns the command line of `pid`, or the title that the process has put in its place.
pub(crate) fn command_line(pid: i32) -> Vec<String> {
    let bytes = file::read(format!("/proc/{pid}/cmdline"), file::SYSTEM_BYTES_MAX);
    let bytes = bytes.unwrap_or_default();
    String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the time of the boot by the current wall clock, rounded down to a second.
pub(crate) fn boot_time() -> Option<SystemTime> {
    let text = file::read_text("/proc/stat", file::SYSTEM_BYTES_MAX).ok()?;
    let seconds = text.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

/// Returns whether `pid` holds a TCP socket that listens at `authority`, written `host:port`. For a
/// host name only the port is compared.
pub(crate) fn listens(pid: i32, authority: &str) -> bool {
    let Some(Ok(port)) = authority.rsplit(':').next().map(str::parse::<u16>) else { return false };
    let ip = authority.parse::<SocketAddr>().ok().map(|address| address.ip().to_canonical());
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let local = socket_address(fields.get(1).filter(|_| fields.get(3) == Some(&LISTEN))?)?;
        let is_there = local.ip().is_unspecified() || ip.is_none_or(|ip| ip == local.ip());
        let inode = fields.get(9).filter(|_| is_there && local.port() == port)?;
        Some(format!("socket:[{inode}]"))
    };
    let mut sockets = Vec::new();
    for table in ["tcp", "tcp6"] {
        let text = file::read_text(format!("/proc/{pid}/net/{table}"), file::SYSTEM_BYTES_MAX);
        sockets.extend(text.unwrap_or_default().lines().filter_map(socket));
    }
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let mut links = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
    links.any(|link| sockets.iter().any(|socket| link.as_os_str() == socket.as_str()))
}

/// Parses an address of `/proc/net/tcp`: 32-bit words in the host's byte order, then the port.
fn socket_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(four) => IpAddr::from(four),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}
