//! What a package relies on: the messages to systemd, the man pages and the completions. A socket
//! of the test is a fake systemd; `tests/package/debian` runs the real one.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use quorate_harness::process::{Daemon, isolated};
use quorate_harness::{ports, wait_until};
use quorate_tests::binary;
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(120);

struct Unit {
    daemon: Daemon,
    socket: UnixDatagram,
}

impl Unit {
    fn start(prod: &Path, role: &str, id: &str) -> Self {
        let folder = prod.join(format!("{role}-{id}"));
        let address = folder.with_extension("socket");
        let socket = UnixDatagram::bind(&address).expect("a socket");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let mut command = isolated(binary::quorate());
        command.args([role, "run", "--config"]).arg(folder.join(format!("{role}.toml")));
        command.env("NOTIFY_SOCKET", address).env("WATCHDOG_USEC", "4000000");
        let daemon = Daemon::spawn(&mut command, &folder.with_extension("log")).expect("it starts");
        Self { daemon, socket }
    }

    #[track_caller]
    fn await_message(&self, start: &str) {
        wait_until(start, TIMEOUT, || {
            let mut message = [0; 1024];
            let length = self.socket.recv(&mut message).expect(start);
            message[..length].starts_with(start.as_bytes())
        });
    }
}

#[test]
fn daemons_are_ready_and_feed_the_watchdog_without_a_quorum() {
    let place = tempfile::tempdir().expect("a directory");
    let prod = place.path().join("prod");
    let (port, member) = (ports::block(10).to_string(), ports::block(1));
    let members = format!("n1=127.0.0.1:{member}");
    let init = ["init", &prod.to_string_lossy(), "--network", "q.org", "--cluster", "kv"];
    drop(binary::stdout_of(&[&init[..], &["--members", &members, "--port", &port]].concat(), None));

    let (first, agent) =
        (Unit::start(&prod, "coordinator", "1"), Unit::start(&prod, "agent", "n1"));
    first.await_message("READY=1");
    first.await_message("WATCHDOG=1\nSTATUS=waiting for the other coordinators");
    agent.await_message("READY=1");
    agent.await_message("WATCHDOG=1\nSTATUS=waiting for the coordinators");

    let others = ["2", "3"].map(|id| Unit::start(&prod, "coordinator", id));
    agent.await_message("WATCHDOG=1\nSTATUS=following the log");
    drop(others);
    first.await_message("WATCHDOG=1\nSTATUS=no leader");

    for mut unit in [first, agent] {
        unit.daemon.signal(Signal::TERM).expect("a signal");
        unit.await_message("STOPPING=1");
        wait_until("it ends", TIMEOUT, || unit.daemon.ended().is_some());
        assert!(unit.daemon.ended().is_some_and(|status| status.success()));
    }
}

#[test]
fn each_command_has_a_man_page_with_its_options_and_examples() {
    let place = tempfile::tempdir().expect("a directory");
    let folder = place.path().join("man/man1");
    let written = binary::stdout_of(&["man", &folder.to_string_lossy(), "-o", "json"], None);
    let written: serde_json::Value = serde_json::from_slice(&written).expect("JSON");
    let pages = written["pages"].as_array().expect("a list");
    assert_eq!(pages.len(), std::fs::read_dir(&folder).expect("the folder").count());
    let page = |name: &str| std::fs::read_to_string(folder.join(name)).expect(name);
    assert!(page("quorate.1").contains("quorate\\-agent(1)"));
    let run = page("quorate-agent-run.1");
    assert!(run.contains("\\-\\-log\\-format") && run.contains(".SH EXAMPLES\n.nf\n"), "{run}");

    let file = folder.join("quorate.1");
    let refused = binary::run(&["man", &file.to_string_lossy()], None);
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("quorate.1"));
}

#[test]
fn bash_completes_a_subcommand() {
    let script = r#"source <("$0" completions bash)
        COMP_WORDS=(quorate agent sta) COMP_CWORD=2; _quorate quorate sta agent; echo "${COMPREPLY[@]}""#;
    let output = isolated("bash").args(["-c", script]).arg(binary::quorate()).output();
    assert_eq!(String::from_utf8_lossy(&output.expect("bash runs").stdout), "start-member\n");
}
