//! Watches and waits whose reader leaves or whose machine is suspended, and a slow resolver.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::UdpSocket;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use quorate_harness::poll;
use quorate_harness::process::Daemon;
use quorate_member::probe::{Probe, Reading};
use rustix::process::Signal;

use crate::support::command;
use crate::support::site::Site;

/// A command whose standard output is a pipe. Dropping it kills the command.
struct PipedCommand(Daemon);

impl PipedCommand {
    fn start(deployment: &Site, arguments: &[&str]) -> Self {
        let mut command = command();
        command.env("QUORATE_CONFIG", deployment.prod().join("config.toml")).args(arguments);
        Self(command.stdout(Stdio::piped()).spawn().expect("it starts").into())
    }

    /// Reads one line and closes the pipe, as `head -n 1` does.
    fn head(&mut self) -> String {
        let lines = BufReader::new(self.0.child.stdout.take().expect("a pipe")).lines().next();
        lines.expect("a line").expect("text")
    }

    fn exit_code(&mut self) -> Option<i32> {
        poll(Duration::from_secs(60), || self.0.ended()).expect("it ends without a reader").code()
    }
}

#[test]
fn watches_and_waits_end_when_their_output_is_closed() {
    let deployment = Site::without_members();
    deployment.decide();
    // Neither has a second line to write.
    for watch in [["status", "--watch=1h"], ["decision", "watch"]] {
        let mut piped = PipedCommand::start(&deployment, &watch);
        assert!(piped.head().starts_with('{'), "{watch:?}");
        assert_eq!(piped.exit_code(), Some(0), "{watch:?}");
    }
    let mut wait = PipedCommand::start(&deployment, &["decision", "show", "1", "--wait"]);
    drop(wait.0.child.stdout.take());
    assert_eq!(wait.exit_code(), Some(130), "the outcome is unknown");
}

#[test]
#[ignore = "suspends for 27 s"]
fn a_new_watch_survives_a_suspend() {
    let deployment = Site::without_members();
    let mut watch = PipedCommand::start(&deployment, &["decision", "watch"]);
    // Connected, and before the first heartbeat.
    sleep(Duration::from_secs(2));
    let signal = |signal| {
        for child in deployment.coordinators.iter().chain([&watch.0]) {
            child.signal(signal).expect("it runs");
        }
    };
    signal(Signal::STOP);
    sleep(Duration::from_secs(27));
    signal(Signal::CONT);
    deployment.decide();
    assert!(watch.head().contains("\"drill\""));
}

/// A fake name server that answers 127.0.0.1 for every name.
fn answer_queries(server: &UdpSocket) {
    let mut query = [0; 512];
    while let Ok((_, asker)) = server.recv_from(&mut query) {
        let name = query[12..].iter().position(|byte| *byte == 0).expect("a name");
        let question = &query[12..12 + name + 5];
        let is_ipv4 = question[name + 1..name + 3] == [0, 1];
        let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, u8::from(is_ipv4), 0, 0, 0, 0];
        let record: &[u8] = &[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1];
        let answer = [&header[..], question, if is_ipv4 { record } else { &[] }].concat();
        server.send_to(&answer, asker).expect("sent");
    }
}

#[test]
#[ignore = "needs `unshare`, `mount` and `ip`"]
fn a_dead_first_name_server_delays_connections_and_prevents_none() {
    const INSIDE: &str = "TEST_HAS_OWN_NAMESPACES";
    if std::env::var_os(INSIDE).is_none() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("resolv.conf");
        fs::write(&file, "nameserver 127.0.0.61\nnameserver 127.0.0.62\n").expect("written");
        let script =
            r#"ip link set lo up && mount --no-mtab --bind "$0" /etc/resolv.conf && exec "$@""#;
        let status = Command::new("unshare")
            .args(["--map-root-user", "--net", "--mount", "sh", "-c", script])
            .args([file, std::env::current_exe().expect("this program")])
            .args(["--ignored", "a_dead_first_name_server"])
            .env(INSIDE, "1")
            .status();
        assert!(status.expect("unshare runs").success());
        return;
    }
    let _silent = UdpSocket::bind("127.0.0.61:53").expect("bound");
    let second = UdpSocket::bind("127.0.0.62:53").expect("bound");
    std::thread::spawn(move || answer_queries(&second));
    let mut deployment = Site::without_members();
    deployment.coordinators.clear();
    let coordinators = (1..=3).map(|id| format!("coordinator-{id}/coordinator.toml"));
    for file in coordinators.chain(["config.toml".to_owned()]) {
        let path = deployment.prod().join(file);
        let by_name = |line: &str| match line.contains("listen") {
            true => format!("{line}\n"),
            false => line.replace("127.0.0.1:", "coordinators.test:") + "\n",
        };
        let text: String = fs::read_to_string(&path).expect("read").lines().map(by_name).collect();
        assert!(text.contains("coordinators.test:"), "{text}");
        fs::write(path, text).expect("written");
    }
    (1..=3).for_each(|id| deployment.start_coordinator(id));
    let hurried = deployment.quorate(&["status", "--timeout", "500ms"]);
    assert!(hurried.err.contains("the lookup of coordinators.test"), "{}", hurried.err);
    deployment.quorate(&["status", "--timeout", "60s"]).good();

    let member = std::net::TcpListener::bind(quorate_harness::ports::address()).expect("bound");
    let port = member.local_addr().expect("an address").port();
    let probe: Probe = format!("tcp://member.test:{port}").parse().expect("a probe");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        assert_eq!(probe.read(Duration::from_secs(2)).await, Reading::Up);
        quorate_harness::ports::close(member);
        assert_eq!(probe.read(Duration::from_secs(2)).await, Reading::Down);
    });
}
