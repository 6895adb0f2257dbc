//! The namespaces of one lab, and those of each host inside them.
//!
//! The lab has a user namespace in which the caller is root, a network namespace for the bridges, and a
//! file system in memory. Its first process ends with its standard input, so with the caller, and takes
//! all of that with it. Commands on a host run in a second user namespace below the first, as an ordinary
//! user without capabilities: they can change no mount and no route. On a chain's hosts they stay in the
//! first, with only the capability to change their own host's network, which a ban needs.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_platform::file;
use quorate_platform::proc;
use rustix::fs::{StatVfsMountFlags, statvfs};
use uuid::Uuid;

use super::process::{self, ANNOUNCE, FirstProcess};
use super::view::View;

/// The programs of util-linux, iproute2 and coreutils that a lab runs.
pub(super) const TOOLS: [&str; 6] = ["unshare", "nsenter", "mount", "setsid", "ip", "timeout"];
/// The mount point of the lab's file system. It exists everywhere, and hides nothing that a host sees.
pub(super) const BASE: &str = "/dev/shm";
pub(super) const DEVICES: [&str; 5] =
    ["/dev/full", "/dev/null", "/dev/random", "/dev/urandom", "/dev/zero"];
/// The folders under `/lab` that all hosts have in common, with their mount options.
const COMMON: [(&str, &str); 4] =
    [("backups", "bind"), ("shared", "bind"), ("bin", "bind,ro"), ("power", "bind,ro")];
/// The id of the user and the group on a host. Many servers refuse to run as root.
const USER: u32 = 1000;
pub(super) const HOME: &str = "/lab/home";
const MOUNT_ALL: &str = "mount --no-mtab --internal-only --no-canonicalize --all --fstab";
/// The words that leave the lab's root with `CAP_NET_ADMIN` alone, for good.
const ONLY_NETWORK: &str = "setpriv --no-new-privs --securebits=+noroot,+noroot_locked \
    --bounding-set=-all,+net_admin --inh-caps=-all,+net_admin --ambient-caps=+net_admin";

/// One lab's namespaces. Dropping it ends every process in them, and frees the disks.
#[derive(Debug)]
pub(super) struct Sandbox {
    first: FirstProcess,
    view: View,
    /// The read-only mounts of the lab that every host gets, and their paths there.
    shown: Vec<(PathBuf, PathBuf)>,
    /// The words that close the descriptors which the caller has passed to this process.
    closing: Vec<String>,
    /// Whether commands may change their host's firewall.
    has_firewalls: bool,
}

/// Formats a line of an `fstab`.
fn mount_line(source: impl AsRef<OsStr>, target: &Path, kind: &str, options: &str) -> String {
    let escape = |path: &OsStr| {
        path.as_bytes().iter().fold(String::new(), |mut text, byte| {
            // Writing to a String cannot fail.
            let _ = match byte {
                b'!'..=b'~' if *byte != b'\\' => write!(text, "{}", char::from(*byte)),
                _ => write!(text, "\\{byte:03o}"),
            };
            text
        })
    };
    format!("{} {} {kind} {options} 0 0\n", escape(source.as_ref()), escape(target.as_os_str()))
}

/// Returns the options of a read-only bind mount of `path`. It may not drop a flag of the original.
fn read_only(path: &Path) -> String {
    let flags = statvfs(path).map_or(StatVfsMountFlags::empty(), |it| it.f_flag);
    let kept = [(StatVfsMountFlags::NODEV, ",nodev"), (StatVfsMountFlags::NOEXEC, ",noexec")];
    let kept = kept.iter().filter(|(flag, _)| flags.contains(*flag));
    kept.fold("bind,ro,nosuid".to_owned(), |options, (_, name)| options + name)
}

fn below(directory: &Path, absolute: &Path) -> PathBuf {
    directory.join(absolute.strip_prefix("/").unwrap_or(absolute))
}

impl Sandbox {
    /// Creates the namespaces, and mounts what `view` shows.
    pub(super) fn create(view: View, has_firewalls: bool) -> io::Result<Self> {
        let script = format!(
            "mount --no-mtab -t tmpfs -o mode=0700,nosuid,nodev lab {BASE} && \
             exec unshare --user --map-user={USER} --map-group={USER} \
             sh -c '{ANNOUNCE} && exec cat >/dev/null'"
        );
        let mut unshare = process::command("unshare");
        unshare.args(["--user", "--map-root-user", "--net", "--mount", "--pid", "--fork"]);
        let first = FirstProcess::start(unshare.args(["--kill-child", "sh", "-c", &script]))?;
        let closing = process::without_descriptors();
        let mut sandbox = Self { first, view, shown: Vec::new(), closing, has_firewalls };
        for folder in COMMON.iter().map(|(name, _)| *name).chain(["empty", "hosts", "real", "view"])
        {
            fs::create_dir(sandbox.path(folder))?;
        }
        File::create_new(sandbox.path("bin/quorate"))?;
        sandbox.shown = sandbox.mount_view()?;
        Ok(sandbox)
    }

    /// Returns the path at which this process reaches an entry of the lab's file system.
    pub(super) fn path(&self, relative: impl AsRef<Path>) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{BASE}", self.first.launcher())).join(relative)
    }

    /// Returns the path of a host's disk. The host may have put links on it, which must not be followed.
    pub(super) fn disk(&self, host: &str) -> PathBuf {
        self.path("hosts").join(host)
    }

    /// Returns the root of a host whose first process is `pid`, with its mounts.
    pub(super) fn root(host: &str, pid: i32) -> PathBuf {
        format!("/proc/{pid}/root{BASE}/hosts/{host}").into()
    }

    /// Returns `nsenter` with the arguments that make it the lab's root. From there it can enter no
    /// namespace outside the lab, even if a process id has been reused.
    fn enter(&self) -> Command {
        let mut nsenter = process::command("nsenter");
        nsenter.arg(format!("--target={}", self.first.launcher()));
        nsenter.args(["--user", "--preserve-credentials"]);
        nsenter
    }

    fn mount_view(&self) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let (program, installed) = (std::env::current_exe()?, Path::new("/lab/bin/quorate"));
        let files = DEVICES.iter().map(Path::new).chain([program.as_path()]);
        let (mut table, mut shown) = (String::new(), Vec::new());
        for (at, (real, is_directory)) in
            self.view.mounted().chain(files.map(|it| (it, false))).enumerate()
        {
            let (name, target) = (format!("view/{at}"), PathBuf::from(format!("{BASE}/view/{at}")));
            if is_directory {
                // The link spares the escaping of a path within mount options.
                symlink(real, self.path(format!("real/{at}")))?;
                fs::create_dir(self.path(name))?;
                let options = format!("ro,nosuid,nodev,lowerdir={BASE}/real/{at}:{BASE}/empty");
                table += &mount_line("overlay", &target, "overlay", &options);
            } else {
                File::create_new(self.path(name))?;
                table += &mount_line(real, &target, "none", &read_only(real));
            }
            shown.push((target, real.to_owned()));
        }
        if let Some((_, path)) = shown.last_mut() {
            installed.clone_into(path);
        }
        fs::write(self.path("fstab"), table)?;
        // A directory that cannot be an overlay, such as one on vfat, stays empty.
        let mut mount = self.enter();
        let said = process::output(
            mount.arg("--mount").args(MOUNT_ALL.split(' ')).arg(format!("{BASE}/fstab")),
        )?;
        let mounts = proc::mounts(self.first.launcher())?;
        let shell = Path::new("/bin/sh").canonicalize()?;
        for (target, path) in &shown {
            let mount = mounts.iter().rfind(|it| it.path == *target);
            let is_essential = shell.starts_with(path) || path == installed;
            if mount.map_or(is_essential, |it| !it.is_read_only) {
                let (path, said) = (path.display(), said.summary());
                return Err(io::Error::other(format!(
                    "{path} has no read-only view; mount {said}"
                )));
            }
        }
        Ok(shown)
    }

    /// Creates a blank disk.
    pub(super) fn format(&self, host: &str) -> io::Result<()> {
        let disk = self.disk(host);
        fs::create_dir(&disk)?;
        self.view.install(&disk, "/")?;
        let common = COMMON.map(|(name, _)| format!("/lab/{name}"));
        let own = ["/dev/shm", "/etc/quorate", "/proc", "/sys", "/tmp", HOME];
        for folder in own.into_iter().chain(common.iter().map(String::as_str)) {
            create_directories(&disk, Path::new(folder))?;
        }
        for device in DEVICES {
            File::create_new(below(&disk, Path::new(device)))?;
        }
        for (name, target) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
            symlink(format!("/proc/self/fd{target}"), disk.join("dev").join(name))?;
        }
        let users = file::read_text("/etc/passwd", file::SYSTEM_BYTES_MAX).unwrap_or_default();
        let groups = file::read_text("/etc/group", file::SYSTEM_BYTES_MAX).unwrap_or_default();
        for (name, text) in [
            ("passwd", format!("lab:x:{USER}:{USER}::{HOME}:/bin/sh\n{users}")),
            ("group", format!("lab:x:{USER}:\n{groups}")),
            ("hostname", format!("{host}\n")),
            ("hosts", format!("127.0.0.1 localhost {host}\n")),
            ("resolv.conf", String::new()),
        ] {
            // The real one may be a link.
            let path = disk.join("etc").join(name);
            drop(fs::remove_file(&path));
            io::Write::write_all(&mut File::create_new(path)?, text.as_bytes())?;
        }
        Ok(())
    }

    /// Returns the path of the file system for the data of a host's member.
    pub(super) fn volume(&self, host: &str) -> PathBuf {
        self.path(format!("hosts/{host}.volume"))
    }

    /// Mounts that file system, or changes it.
    pub(super) fn mount_volume(&self, host: &str, options: &str) -> io::Result<()> {
        let mut mount = self.enter();
        mount.args(["--mount", "mount", "--no-mtab", "-t", "tmpfs", "-o"]);
        mount.args([&format!("nosuid,nodev,{options}"), "volume"]);
        process::succeed(mount.arg(format!("{BASE}/hosts/{host}.volume")))
    }

    /// Starts the first process of a host that is off, with an empty `/run` and no network. The
    /// directory `volume` is on a file system of its own.
    pub(super) fn power_on(&self, host: &str, volume: Option<&Path>) -> io::Result<FirstProcess> {
        let (disk, root) = (self.disk(host), Path::new(BASE).join("hosts").join(host));
        drop(fs::remove_dir_all(disk.join("run")));
        self.view.install(&disk, "/run")?;
        let at = |path: &str| root.join(path);
        let mut table = mount_line(&root, &root, "none", "bind");
        for (name, options) in COMMON {
            let (source, options) = (Path::new(BASE).join(name), format!("{options},nosuid,nodev"));
            table += &mount_line(source, &at("lab").join(name), "none", &options);
        }
        for (source, path) in &self.shown {
            table += &mount_line(source, &below(&root, path), "none", "bind");
        }
        if let Some(directory) = volume {
            if !self.volume(host).exists() {
                fs::create_dir(self.volume(host))?;
                self.mount_volume(host, "size=50%")?;
                fs::create_dir(self.volume(host).join("data"))?;
            }
            create_directories(&disk, directory)?;
            let source = format!("{BASE}/hosts/{host}.volume/data");
            table += &mount_line(source, &below(&root, directory), "none", "bind");
        }
        table += &mount_line("shm", &at("dev/shm"), "tmpfs", "nosuid,nodev");
        // The kernel lets the real root's user id write to both, even without capabilities.
        table += &mount_line("proc", &at("proc"), "proc", "ro,nosuid,nodev,noexec");
        table += &mount_line("sysfs", &at("sys"), "sysfs", "ro,nosuid,nodev,noexec");
        let (id, boot) = (Uuid::new_v4(), format!("hosts/{host}.boot"));
        fs::write(self.path(&boot), format!("{id}\n"))?;
        let boot_id = at("proc/sys/kernel/random/boot_id");
        table += &mount_line(Path::new(BASE).join(boot), &boot_id, "none", "bind");
        fs::write(self.path("fstab"), table)?;
        // Process ids start at random, or those in stale pid files would nearly always be in use again.
        // A shell that waits for a child also reaps the orphans.
        let script = format!(
            "{MOUNT_ALL} {BASE}/fstab >&2 || exit; hostname {host} >&2; \
             echo {} >/proc/sys/kernel/ns_last_pid; {ANNOUNCE} || exit; \
             while :; do sleep 86400; done",
            300 + id.as_fields().0 % 30_000
        );
        let mut nsenter = self.enter();
        nsenter.args(["--mount", &format!("--pid=/proc/{}/ns/pid", self.first.pid)]);
        nsenter.args(["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork"]);
        FirstProcess::start(nsenter.args(["sh", "-c", &script]))
    }

    /// Returns the start of a command line that runs in `directory` on the host whose first process is
    /// `pid`.
    pub(super) fn on(&self, host: &str, pid: i32, directory: &str) -> Command {
        let root = Self::root(host, pid).display().to_string();
        let mut nsenter = self.enter();
        nsenter.args(&self.closing);
        nsenter.args(["nsenter", &format!("--target={pid}"), "--preserve-credentials"]);
        nsenter.args(["--mount", "--net", "--pid", "--uts", "--ipc"]);
        nsenter.args([format!("--root={root}"), format!("--wd={root}{directory}")]);
        if self.has_firewalls {
            nsenter.args(ONLY_NETWORK.split(' '));
        } else {
            nsenter.arg(format!("--user=/proc/{}/ns/user", self.first.pid));
        }
        nsenter
    }

    /// Returns the start of a command line that runs as the lab's root, in one `namespace` of the host
    /// whose first process is `pid`. It runs no file of that host.
    pub(super) fn as_root(&self, pid: i32, namespace: &str) -> Command {
        let mut nsenter = self.enter();
        nsenter.args(["nsenter", &format!("--target={pid}"), namespace]);
        nsenter
    }

    /// Runs lines of `ip` among the bridges, or on the host whose first process is `host`.
    pub(super) fn ip(&self, host: Option<i32>, lines: &[String]) -> io::Result<()> {
        let mut nsenter = self.enter();
        match host {
            Some(pid) => nsenter.args(["nsenter", &format!("--target={pid}"), "--net"]),
            None => nsenter.arg("--net"),
        };
        nsenter.args(["sh", "-c", r#"printf '%s\n' "$@" | ip -batch -"#, "ip"]);
        process::succeed(nsenter.args(lines))
    }

    /// Kills every process of the lab.
    pub(super) fn kill(&self) {
        self.first.kill();
    }
}

/// Creates a directory and its parents on `disk`, and follows no link on the way.
fn create_directories(disk: &Path, directory: &Path) -> io::Result<()> {
    let mut path = disk.to_owned();
    for name in directory.iter().skip(1) {
        if name == ".." {
            return Err(io::Error::other(format!("write {} without `..`", directory.display())));
        }
        path.push(name);
        if !path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            drop(fs::remove_file(&path));
            fs::create_dir(&path)?;
        }
    }
    Ok(())
}
