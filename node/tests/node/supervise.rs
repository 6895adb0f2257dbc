//! Supervision of real processes: hangs, slow starts, daemons, and pid files that others wrote.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, SystemTime};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::host::{Found, ProcessConfig, Supervisor};
use quorate_member::primitive::{Action, ConditionResult};
use quorate_member::probe::{Presence, Probe, Reading};
use quorate_node::action::Adapter;
use quorate_node::adapters::RestartAdapter;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::adapters::{is_alive, process};
use crate::common::adapter::{SOON, action_with, order, prepare, try_prepare};
use crate::common::{action, eventually};

const TARGET: &str = "member:n1";
const NOBODY: &str = "tcp://127.0.0.1:1";

/// An adapter whose member is killed when the test ends.
struct Member(RestartAdapter, Supervisor);

impl Member {
    fn new(config: ProcessConfig, probe: Option<&str>) -> Self {
        let address = probe.and_then(|url| url.split('/').nth(2)).map(str::to_owned);
        let supervisor = Supervisor::new(config, "demo/n1").serving(Vec::from_iter(address));
        let probe = probe.map(|url| url.parse().expect("a probe"));
        Self(RestartAdapter::of_process("n1", supervisor.clone(), probe), supervisor)
    }

    fn pid(&self) -> Option<i32> {
        self.1.find().map(|running| running.pid)
    }

    async fn restart(&self, action: &Action) -> (Answer, Effect) {
        let prepared = try_prepare(&self.0, action).await.expect("it is prepared");
        let done = self.0.execute(&prepared, &order(SOON)).await;
        (done.answer, self.0.verify(&prepared, SOON).await.effect)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(pid) = self.pid().filter(|pid| pid.unsigned_abs() != std::process::id()) {
            send(pid, Signal::KILL);
        }
    }
}

/// A process that the test started by hand.
struct ByHand(Child);

impl ByHand {
    /// Starts `sleep 300` under the name `name`, and writes its id to the pid file, dated `age` ago.
    fn start(directory: &Path, name: &str, age: Duration) -> Self {
        let child = Command::new("/bin/sleep").arg0(name).arg("300").spawn().expect("sleep");
        write_pid(directory, child.id(), age);
        Self(child)
    }

    fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }
}

impl Drop for ByHand {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn write_pid(directory: &Path, pid: u32, age: Duration) {
    fs::write(directory.join("pid"), format!("{pid}\n")).expect("a pid file");
    let file = fs::File::open(directory.join("pid")).expect("a pid file");
    file.set_modified(SystemTime::now() - age).expect("its date");
}

fn send(pid: i32, signal: Signal) {
    let _ended = kill_process(Pid::from_raw(pid).expect("an id"), signal);
}

async fn pid_in(file: &Path) -> i32 {
    let read = || fs::read_to_string(file).ok()?.trim().parse::<i32>().ok();
    eventually("the id is written", || read().is_some()).await;
    read().expect("an id")
}

fn restart() -> Action {
    action(Kind::Restart, TARGET)
}

pub(crate) fn planned() -> Action {
    action_with(Kind::Restart, TARGET, &["planned yes"])
}

#[tokio::test]
async fn a_frozen_member_is_replaced_although_its_probe_and_its_grace_outlast_the_deadline() {
    let directory = tempfile::tempdir().expect("a directory");
    let mute = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let probe = format!("http://{}/health", mute.local_addr().expect("an address"));
    let config = process(directory.path(), &["/bin/sh", "-c", "trap '' TERM; exec sleep 300"]);
    let member =
        Member::new(ProcessConfig { stop_grace_ms: 600_000, start_ms: 0, ..config }, Some(&probe));
    let frozen = member.1.start().await.expect("started");
    let name = || fs::read_to_string(format!("/proc/{}/comm", frozen.pid)).unwrap_or_default();
    eventually("it ignores SIGTERM", || name() == "sleep\n").await;
    send(frozen.pid, Signal::STOP);
    let prepared = prepare(&member.0, Kind::Restart, TARGET).await;
    let done = member.0.execute(&prepared, &order(SOON)).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    assert!(!is_alive(frozen.pid));
}

#[tokio::test]
async fn a_member_is_left_to_start_until_it_has_answered_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = process(directory.path(), &["/bin/sleep", "300"]);
    let member = Member::new(ProcessConfig { start_ms: 600_000, ..config.clone() }, Some(NOBODY));
    let loading = ByHand::start(directory.path(), "sleep", Duration::ZERO);
    assert!(member.0.roles().member.expect("its member").is_starting().await);
    let prepared = prepare(&member.0, Kind::Restart, TARGET).await;
    let done = member.0.execute(&prepared, &order(SOON)).await;
    assert_eq!((done.answer, member.pid()), (Answer::RefusedPrecondition, Some(loading.pid())));
    let ordered = try_prepare(&member.0, &planned()).await.expect("it is prepared");
    assert_eq!(ordered.unmet(), None, "operators may interrupt it");
    // Start times are rounded to clock ticks.
    tokio::time::sleep(Duration::from_millis(50)).await;
    let impatient = Member::new(ProcessConfig { start_ms: 10, ..config }, Some(NOBODY));
    assert!(
        !impatient.0.roles().member.expect("its member").is_starting().await,
        "start_ms has passed"
    );
    member.0.roles().member.expect("its member").note_answer();
    assert!(
        !member.0.roles().member.expect("its member").is_starting().await,
        "from now on silence is a hang"
    );
}

#[tokio::test]
async fn a_process_that_reuses_the_id_is_never_signalled() {
    let (day, now) = (Duration::from_secs(86_400), Duration::ZERO);
    let script = ["/bin/sh", "-c", "exec sleep 301"];
    for (command, name, age) in [
        (&script[..], "/bin/sh", day),
        (&script[..], "/bin/sh", now),
        (&["/bin/sleep", "300"][..], "/bin/sleep", day),
        (&["/bin/sleep", "300"][..], "/bin/sleep", Duration::from_secs(10)),
        (&["/bin/sleep", "300"][..], "other", now),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let member = Member::new(process(directory.path(), command), None);
        let neighbour = ByHand::start(directory.path(), name, age);
        assert_eq!(member.1.look(), Found::Unknown, "{name} {age:?}");
        assert_eq!(member.restart(&restart()).await, (Answer::Applied, Effect::Effective));
        assert!(is_alive(neighbour.pid()), "{name} {age:?}");
    }
}

/// The test's own process stands in for a daemon that a wrapper such as `pg_ctl` started.
#[tokio::test]
async fn another_program_is_the_member_only_if_it_is_older_than_the_pid_file_and_listens() {
    let directory = tempfile::tempdir().expect("a directory");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let found = |probe: &str| {
        Member::new(process(directory.path(), &["pg_ctl", "start"]), Some(probe)).pid()
    };
    let (own, there) = (std::process::id(), format!("tcp://127.0.0.1:{port}"));
    fs::write(directory.path().join("pid"), format!("{own}\n/data\n1700000000\n")).expect("a file");
    assert_eq!(found(&there), Some(own.cast_signed()));
    assert_eq!(found(&format!("tcp://127.0.0.2:{port}")), None);
    assert_eq!(found(NOBODY), None);
    write_pid(directory.path(), own, Duration::from_secs(86_400));
    assert_eq!(found(&there), None);
}

#[tokio::test]
async fn a_daemon_is_followed_with_or_without_a_pid_file_of_its_own() {
    for script in [
        "setsid sh -c 'echo $$ > pid; echo $$ > daemon; exec sleep 300' &",
        "setsid sh -c 'echo $$ > daemon; exec sleep 300' &",
        "sleep 0.2; sleep 300 & echo $! > daemon",
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let config = process(directory.path(), &["/bin/sh", "-c", script]);
        let (working, start_ms) = (Some(directory.path().to_owned()), 30_000);
        let config = ProcessConfig { directory: working, start_ms, stable_ms: 1_000, ..config };
        let (member, file) = (Member::new(config, None), directory.path().join("daemon"));
        assert_eq!(
            member.restart(&restart()).await,
            (Answer::Applied, Effect::Effective),
            "{script}"
        );
        let first = pid_in(&file).await;
        eventually("the daemon is found", || member.pid() == Some(first)).await;
        let refused = prepare(&member.0, Kind::Restart, TARGET).await;
        assert_eq!(refused.unmet().map(|it| it.held), Some(ConditionResult::No), "{script}");
        assert_eq!(
            member.restart(&planned()).await,
            (Answer::Applied, Effect::Effective),
            "{script}"
        );
        assert!(!is_alive(first), "{script}");
    }
}

#[tokio::test]
async fn no_child_outlives_a_stop_or_the_restart_after_a_crash() {
    // One child leaves the group, one drops the marker, and both ignore SIGTERM.
    let script = "setsid sh -c 'trap \"\" TERM; echo $$ > a; exec sleep 300' & \
                  env -i sh -c 'trap \"\" TERM; echo $$ > b; exec sleep 300' & sleep 300 & wait";
    for crashes in [false, true] {
        let directory = tempfile::tempdir().expect("a directory");
        let config = process(directory.path(), &["/bin/sh", "-c", script]);
        let config = ProcessConfig { directory: Some(directory.path().to_owned()), ..config };
        let member = Member::new(config, Some(NOBODY));
        let supervisor = &member.1;
        let mut main = supervisor.start().await.expect("started");
        let children =
            [pid_in(&directory.path().join("a")).await, pid_in(&directory.path().join("b")).await];
        if crashes {
            tokio::time::sleep(Duration::from_millis(50)).await;
            member.0.roles().member.expect("its member").note_answer();
            send(main.pid, Signal::KILL);
            eventually("it has crashed", || !is_alive(main.pid)).await;
            let prepared = prepare(&member.0, Kind::Restart, TARGET).await;
            let done = member.0.execute(&prepared, &order(SOON)).await;
            assert_eq!(done.answer, Answer::Applied, "{done:?}");
            assert!(!children.into_iter().any(is_alive));
            main = supervisor.find().expect("it runs");
        }
        supervisor.stop(main).await.expect("stopped");
        assert!(!children.into_iter().any(is_alive));
        assert_eq!(supervisor.look(), Found::Ended);
    }
}

/// Returns a probe of a FAKE server that sends `answer` to every request.
async fn answering(scheme: &str, answer: &'static [u8]) -> Probe {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _request = stream.read(&mut [0; 4_096]).await;
            let _sent = stream.write_all(answer).await;
        }
    }));
    format!("{scheme}://{address}").parse().expect("a probe")
}

#[tokio::test]
async fn databases_are_probed_in_their_own_protocols() {
    for (scheme, answer, reading, is_healthy) in [
        ("redis", &b"+PONG\r\n"[..], Reading::Up, true),
        ("redis", b"-NOAUTH Authentication required.\r\n", Reading::Up, true),
        ("redis", b"-LOADING Redis is loading\r\n", Reading::Up, false),
        ("redis", b"-BUSY Redis is busy\r\n", Reading::Down, false),
        ("redis", b"HTTP/1.1 400 Bad Request\r\n", Reading::Down, false),
        ("redis", b"", Reading::Unreachable, false),
        ("postgres", b"R\0\0\0\x08\0\0\0\x03", Reading::Up, true),
        ("postgresql", b"E\0\0\0\x13SFATAL\0C28000\0\0", Reading::Up, true),
        ("postgres", b"E\0\0\0\x13SFATAL\0C57P03\0\0", Reading::Up, false),
        ("postgres", b"HTTP/1.1 400 Bad Request\r\n", Reading::Down, false),
        ("postgres", b"", Reading::Unreachable, false),
    ] {
        let probe = answering(scheme, answer).await;
        let found = (probe.read(SOON).await, probe.confirms_health(SOON).await);
        assert_eq!(found, (reading, is_healthy), "{}", answer.escape_ascii());
    }
}

#[tokio::test]
async fn several_probes_give_the_worst_reading_and_any_answer_shows_life() {
    let up = answering("redis", b"+PONG\r\n").await;
    let (broken, down) = (answering("redis", b"").await, NOBODY.parse::<Probe>().expect("a probe"));
    for (all, reading, presence) in [
        ([&up, &up], Reading::Up, Presence::Somebody),
        ([&up, &broken], Reading::Unreachable, Presence::Somebody),
        ([&broken, &down], Reading::Down, Presence::Somebody),
        ([&down, &down], Reading::Down, Presence::Nobody),
    ] {
        let probe = Probe::All(all.map(Probe::clone).into());
        assert_eq!((probe.read(SOON).await, probe.presence(SOON).await), (reading, presence));
    }
}
