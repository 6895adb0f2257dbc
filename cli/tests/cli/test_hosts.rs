//! The throw-away hosts of `system test` reach nothing real, need no root, and leave nothing behind.

mod files;

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_harness::process::isolated;
use quorate_harness::wait_until;
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use tempfile::TempDir;

use crate::support::{RunOutput, text};

const NOBODY: u32 = 65_534;
const PATIENCE: Duration = Duration::from_secs(120);

/// A folder that every user may change, with a copy of the program that every user may run.
struct Place(TempDir);

impl Place {
    fn new() -> Self {
        let place = Self(tempfile::tempdir_in("/tmp").expect("a temporary folder"));
        for folder in ["", "logs"] {
            place.folder(folder);
        }
        fs::copy(env!("CARGO_BIN_EXE_quorate"), place.path("quorate"))
            .expect("a copy of the program");
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn folder(&self, name: &str) {
        fs::create_dir_all(self.path(name)).expect("a new folder");
        self.open_up(name);
    }

    fn file(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("a new file");
        self.open_up(name);
    }

    fn open_up(&self, name: &str) {
        fs::set_permissions(self.path(name), Permissions::from_mode(0o777))
            .expect("a changed mode");
    }

    /// Writes the file of a fake system, of which only `create` ever runs.
    fn system(&self, create: &str) -> PathBuf {
        let file = format!(
            "data = '{}'\ncommand = 'sleep 1000'\nprobe = 'true {{host}}'\n\
             [read]\nparticipating = 'true'\nposition = 'echo 1'\n[alone]\nbefore = 'true'\n\
             [test]\nwrite = 'echo {{key}}'\nread = 'true'\ncreate = '''\n{create}\n'''\n",
            self.path("data").display()
        );
        self.file("system.toml", &file);
        self.path("system.toml")
    }

    fn command(&self, program: impl AsRef<Path>, user: Option<u32>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.current_dir(self.path("")).env("TMPDIR", self.path("logs")).env("NO_COLOR", "1");
        if let Some(user) = user {
            command.uid(user).gid(user);
        }
        command
    }

    fn test(&self, system: &str, steps: &str, user: Option<u32>) -> Command {
        let mut command = self.command(self.path("quorate"), user);
        command.args(["system", "test", system, "--steps", steps]);
        command
    }
}

/// Returns the user of this process and, if that is root, also `nobody`.
fn users() -> Vec<Option<u32>> {
    if geteuid().is_root() { vec![None, Some(NOBODY)] } else { vec![None] }
}

#[test]
#[ignore = "needs user namespaces, iproute2 and curl"]
fn a_file_reaches_no_real_directory_socket_port_or_context() {
    for user in users() {
        let place = Place::new();
        ["data", "real"].into_iter().for_each(|folder| place.folder(folder));
        ["data/rows", "real/rows"].into_iter().for_each(|file| place.file(file, "kept"));
        let sockets = ["real/socket", "data/socket", "socket"].map(|name| {
            let socket = UnixListener::bind(place.path(name)).unwrap();
            socket.set_nonblocking(true).unwrap();
            place.open_up(name);
            socket
        });
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        port.set_nonblocking(true).unwrap();
        let (root, address) = (place.0.path().display(), port.local_addr().unwrap());
        let attempts = format!(
            r#"cd {root}
            echo "saw $(cat real/rows) and [$(ls data)] with [${{QUORATE_ENDPOINTS:-}}]"
            echo changed >real/rows; echo changed >data/rows; touch real/new data/new new
            (echo inherited >&7)
            for socket in real/socket data/socket socket; do curl -sm 1 --unix-socket $socket http://x; done
            curl -sm 1 --noproxy '*' http://{address}
            exit 9"#
        );
        place.file("attempts", &attempts);
        let traces = || {
            let is_reached = |error: Option<std::io::Error>| {
                error.is_none_or(|error| error.kind() != ErrorKind::WouldBlock)
            };
            let changed = ["real/rows", "data/rows"]
                .map(|name| fs::read_to_string(place.path(name)).unwrap() != "kept");
            let new = ["real/new", "data/new", "new"].map(|name| place.path(name).exists());
            let reached = sockets.each_ref().map(|socket| is_reached(socket.accept().err()));
            [&changed[..], &new, &reached, &[is_reached(port.accept().err())]].concat()
        };

        let system = place.system(&format!("sh {root}/attempts"));
        let mut test = place.command("sh", user);
        test.args(["-c", "exec ./quorate system test \"$0\" --steps serve 7>>real/rows"])
            .arg(system);
        let run = RunOutput::from(
            test.env("QUORATE_ENDPOINTS", format!("1={address}")).output().unwrap(),
        );
        assert_eq!(run.code, Some(3), "{}{}", run.out, run.err);
        assert!(run.out.contains("saw kept and [] with []"), "{}", run.out);
        assert_eq!(traces(), [false; 9]);
        let logs = fs::read_dir(place.path("logs")).unwrap().next().unwrap().unwrap().path();
        assert!(run.out.contains(text(&logs)) && logs.join("commands.log").exists(), "{}", run.out);

        // Outside the hosts, the same commands leave every trace.
        place.command("sh", user).arg("attempts").output().unwrap();
        assert_eq!(traces(), [true; 9]);
    }
}

/// Counts the processes whose command line has `word`.
fn processes_with(word: &str) -> usize {
    let lines = fs::read_dir("/proc").expect("the process list").flatten();
    let lines = lines.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
    lines.filter(|line| String::from_utf8_lossy(line).contains(word)).count()
}

#[test]
#[ignore = "needs user namespaces and iproute2"]
fn no_process_or_file_outlasts_an_interrupt_or_a_kill() {
    for signal in [Signal::INT, Signal::KILL] {
        let place = Place::new();
        let seconds = format!("9{}.{}", std::process::id(), signal.as_raw());
        let system = place.system(&format!("setsid -f sleep {seconds}; sleep 1000"));
        // A script's background job inherits an ignored SIGINT.
        let mut test = place.command("env", None);
        test.args(["--default-signal=INT", "./quorate", "system", "test"]);
        test.args([text(&system), "--steps", "serve"]);
        let mut child = test.process_group(0).stdout(Stdio::null()).spawn().unwrap();
        let daemon = format!("sleep\0{seconds}\0");
        wait_until("each host runs its daemon", PATIENCE, || processes_with(&daemon) == 3);
        kill_process_group(Pid::from_child(&child), signal).unwrap();
        child.wait().unwrap();
        wait_until("the hosts are gone", PATIENCE, || processes_with(&seconds) == 0);
        assert_eq!(fs::read_dir(place.path("logs")).unwrap().count(), 0);
        assert!(!place.path("data").exists());
    }
}

#[test]
#[ignore = "needs user namespaces and iproute2"]
fn a_machine_without_user_namespaces_is_refused_with_the_remedy() {
    let place = Place::new();
    // The limit belongs to the user namespace that `unshare` creates here.
    let script =
        "echo 0 >/proc/sys/user/max_user_namespaces && exec ./quorate system test \"$0\" -o json";
    let mut limited = place.command("unshare", None);
    limited.args(["--user", "--map-root-user", "sh", "-c", script]).arg(place.system("true"));
    let error = RunOutput::from(limited.output().unwrap()).refused(1, "LAB_FAILED");
    assert!(error["help"].as_str().unwrap().contains("user.max_user_namespaces"), "{error}");
}

#[test]
#[ignore = "needs user namespaces, iproute2 and PostgreSQL"]
fn an_ordinary_user_can_test_a_partition_and_a_fenced_failover() {
    let place = Place::new();
    let steps = "dedicated, cut writer, serve, recover";
    let run = place.test("postgres", steps, users().pop().unwrap()).arg("--keep-logs").output();
    RunOutput::from(run.unwrap()).good();
    let logs = fs::read_dir(place.path("logs")).unwrap().next().unwrap().unwrap().path();
    let transcript = fs::read_to_string(logs.join("commands.log")).unwrap();
    assert!(transcript.contains("fence device: off n1"), "{transcript}");
}

#[test]
#[ignore = "needs user namespaces, iproute2, nftables, curl and neo-go"]
fn an_ordinary_user_can_test_a_ban_on_a_chain() {
    let place = Place::new();
    let mut test = place.test("neo-go", "double-commit n4, banned n4", users().pop().unwrap());
    let run = RunOutput::from(test.args(["-o", "json"]).output().unwrap());
    assert_eq!(run.code, Some(0), "{}{}", run.out, run.err);
    let report: serde_json::Value = serde_json::from_str(&run.out).unwrap();
    let events = report["results"][0]["events"].as_array().unwrap();
    assert!(events.contains(&"double-commit".into()) && events.contains(&"ban".into()), "{report}");
}

#[test]
fn steps_that_do_not_suit_the_system_are_refused_before_any_host_is_made() {
    for (system, steps, cause) in [
        ("etcd", "twin n1", "the steps are shared, dedicated"),
        ("neo", "lose n1", "the steps are four, "),
        ("neo-go", "crash n5", "begin with seven"),
    ] {
        let mut test = isolated(env!("CARGO_BIN_EXE_quorate"));
        let run = RunOutput::from(
            test.args(["system", "test", system, "--steps", steps]).output().unwrap(),
        );
        assert_eq!(run.code, Some(2), "{}", run.err);
        assert!(run.err.contains(cause), "{}", run.err);
    }
}
