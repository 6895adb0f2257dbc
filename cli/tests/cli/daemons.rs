//! Daemons survive any state of their log's destination, reload on SIGHUP, and check their files.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use quorate_platform::authority::Authority;
use quorate_platform::tls::{TlsMaterial, certificates, coordinator_server_name};
use rustix::process::Signal;

use crate::support::site::Site;
use crate::support::{command, quorate, text};

const PLAYBOOK: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/playbooks/s35-node-crash.toml");
const COORDINATOR: &str = "coordinator-1/coordinator.toml";
const AGENT: &str = "agent-n1/agent.toml";

fn material(folder: &Path) -> TlsMaterial {
    let [certificate, key, ca] = ["tls.pem", "tls.key", "ca.pem"].map(|name| folder.join(name));
    TlsMaterial::load(&certificate, &key, &ca).expect("TLS files")
}

/// Fetches the metrics of coordinator 1, and the certificate that it presented.
fn scrape(site: &Site) -> Option<(String, Vec<u8>)> {
    let config = quorate_coordinator::Config::load(&site.prod().join(COORDINATOR)).ok()?;
    let mut tls = (*material(&site.prod().join("operators/ana")).client_config().ok()?).clone();
    tls.alpn_protocols.clear();
    let connection = rustls::ClientConnection::new(tls.into(), coordinator_server_name(1)).ok()?;
    let socket = TcpStream::connect(config.listen).ok()?;
    socket.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    let mut stream = rustls::StreamOwned::new(connection, socket);
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: q\r\nconnection: close\r\n\r\n").ok()?;
    let mut page = Vec::new();
    // The server may close without a TLS alert.
    drop(stream.read_to_end(&mut page));
    Some((String::from_utf8(page).ok()?, stream.conn.peer_certificates()?.first()?.to_vec()))
}

fn dropped_lines(site: &Site) -> Option<u64> {
    let (page, _) = scrape(site)?;
    page.lines()
        .find_map(|line| line.strip_prefix("quorate_log_lines_dropped_total ")?.parse().ok())
}

fn wait_for_log(site: &Site, name: &str, parts: &[&str]) {
    site.wait(&format!("{parts:?} in the log of {name}"), |site| {
        let log = fs::read_to_string(site.file(&format!("{name}.log"))).ok()?;
        log.lines().any(|line| parts.iter().all(|part| line.contains(part))).then_some(())
    });
}

fn prepend(path: &Path, lines: &str) {
    fs::write(path, lines.to_owned() + &fs::read_to_string(path).expect("read")).expect("written");
}

/// Restarts coordinator 1 with a verbose log into a pipe that is not read, until lines are dropped.
fn stall_log(site: &mut Site) -> io::PipeReader {
    site.coordinators[0].kill();
    let (reader, writer) = io::pipe().expect("a pipe");
    let mut run = command();
    run.args(["coordinator", "run", "--config", text(&site.prod().join(COORDINATOR))]);
    site.coordinators[0] =
        run.env("QUORATE_LOG", "trace").stderr(writer).spawn().expect("started").into();
    site.wait("dropped lines", |site| dropped_lines(site).filter(|count| *count > 0));
    reader
}

#[test]
fn a_stalled_or_closed_log_drops_lines_and_does_not_stop_the_daemon() {
    let mut site = Site::new();
    assert_eq!(site.wait("metrics", dropped_lines), 0);

    let mut lines = BufReader::new(stall_log(&mut site)).lines();
    site.json(&["automation", "pause", "--for", "1h", "--reason", "the log is stalled"]);
    let is_report = |line: &String| line.contains("log lines were dropped");
    let report = lines.by_ref().take(100_000).map_while(Result::ok).find(is_report);
    let report: serde_json::Value = serde_json::from_str(&report.expect("a report")).expect("JSON");
    assert!(report["fields"]["dropped"].as_u64() > Some(0), "{report}");

    drop(lines);
    let before = site.wait("metrics", dropped_lines);
    site.wait("more dropped lines", |site| dropped_lines(site).filter(|count| *count > before));

    let _unread = stall_log(&mut site);
    site.coordinators[0].signal(Signal::TERM).expect("it runs");
    assert_eq!(site.coordinators[0].child.wait().expect("it ends").code(), Some(0));
}

#[test]
fn agents_that_log_to_a_full_disk_restart_a_member() {
    let mut site = Site::new();
    for name in ["n1", "n2", "n3"] {
        std::os::unix::fs::symlink("/dev/full", site.file(&format!("agent-{name}.log")))
            .expect("linked");
    }
    site.guard();
    let pid_file = site.prod().join("agent-n2/data/member.pid");
    let first = fs::read_to_string(&pid_file).expect("a pid");
    site.crash_n2();
    site.wait("a restart", |_| fs::read_to_string(&pid_file).ok().filter(|pid| *pid != first));
}

#[test]
fn sighup_reloads_a_coordinators_certificate_and_level_and_keeps_them_if_a_file_is_bad() {
    let site = Site::new();
    let (prod, log) = (site.prod(), "coordinator-1");
    let folder = prod.join("coordinator-1");
    let identity = material(&folder).identity().clone();
    let read = |name| fs::read_to_string(prod.join(name)).expect("read");
    let install = |authority: &Authority| {
        let issued = authority.issue(&identity, Duration::from_secs(86_400)).expect("issued");
        fs::write(folder.join("tls.pem"), issued.certificate_pem()).expect("written");
        fs::write(folder.join("tls.key"), issued.key_pem()).expect("written");
        certificates(&folder.join("tls.pem")).expect("a certificate")[0].to_vec()
    };
    let (_, first) = site.wait("metrics", scrape);

    install(&Authority::new(identity.network()).expect("another authority"));
    site.coordinators[0].signal(Signal::HUP).expect("it runs");
    wait_for_log(&site, log, &["reload failed", "tls.certificate"]);
    assert_eq!(site.wait("metrics", scrape).1, first);

    let renewed = install(&Authority::from_pem(&read("ca.pem"), &read("ca.key")).expect("ours"));
    prepend(&prod.join(COORDINATOR), "log_level = \"debug\"\nreflection = false\n");
    site.coordinators[0].signal(Signal::HUP).expect("it runs");
    wait_for_log(&site, log, &["need a restart", "\"settings\":\"reflection\""]);
    assert_eq!(site.wait("metrics", scrape).1, renewed);
    site.json(&["status"]);
    wait_for_log(&site, log, &["\"level\":\"DEBUG\""]);
}

#[test]
fn sighup_reloads_an_agents_playbooks_and_check_works_beside_it() {
    let mut site = Site::with_options(&["--playbook", PLAYBOOK]);
    site.guard();
    let (config, log) = (site.prod().join(AGENT), "agent-n1");
    wait_for_log(&site, log, &["seen"]);
    assert_eq!(
        site.json(&["agent", "run", "--check", "--config", text(&config)])["warnings"][0],
        serde_json::Value::Null
    );
    site.json(&["coordinator", "run", "--check", "--config", text(&site.prod().join(COORDINATOR))]);

    let playbook = site.prod().join("agent-n1/playbooks/s35-node-crash.toml");
    fs::write(&playbook, "schema = \"broken\"\n").expect("written");
    site.agents[0].signal(Signal::HUP).expect("it runs");
    wait_for_log(&site, log, &["reload failed", "s35-node-crash.toml"]);
    let missing = "pins a playbook";
    assert!(!fs::read_to_string(site.file("agent-n1.log")).expect("a log").contains(missing));

    fs::remove_file(&playbook).expect("removed");
    site.agents[0].signal(Signal::HUP).expect("it runs");
    wait_for_log(&site, log, &["configuration reloaded", "playbooks"]);
    wait_for_log(&site, log, &[missing]);
}

/// Lists every file and directory below `path` with its modification time.
fn snapshot(path: &Path) -> Vec<String> {
    let modified = path.metadata().and_then(|it| it.modified()).expect("a time");
    let children = fs::read_dir(path).into_iter().flatten();
    let below = children.flat_map(|entry| snapshot(&entry.expect("an entry").path()));
    below.chain([format!("{} {modified:?}", path.display())]).collect()
}

#[test]
fn check_changes_nothing_and_names_each_fault() {
    let directory = tempfile::tempdir().expect("a directory");
    let prod = directory.path().join("prod");
    let init =
        ["init", text(&prod), "--network", "q.org", "--cluster", "kv", "--members", "n1,n2,n3"];
    quorate(&[&init[..], &["--command", "sleep 9"]].concat()).good();
    for (daemon, config, state) in
        [("coordinator", COORDINATOR, "raft.redb"), ("agent", AGENT, "journal.redb")]
    {
        let config = prod.join(config);
        let check =
            || quorate(&[daemon, "run", "--check", "--config", text(&config), "-o", "json"]);
        let before = snapshot(&prod);
        check().good();
        assert_eq!(snapshot(&prod), before);

        let other = |name| fs::read(prod.join("operators/ana").join(name)).expect("read");
        let misspelt = [b"log_level = \"verbose\"\n".to_vec(), fs::read(&config).expect("read")];
        let stranger = Authority::new(&"q.org".parse().expect("a name")).expect("an authority");
        for (file, content, cause) in [
            (config.clone(), misspelt.concat(), "log_level must be"),
            (config.with_file_name("tls.key"), other("tls.key"), "key"),
            (
                config.with_file_name("ca.pem"),
                stranger.certificate_pem().into(),
                "peers would refuse",
            ),
        ] {
            let good = fs::read(&file).expect("read");
            fs::write(&file, content).expect("written");
            let error = check().refused(2, "CONFIG_INVALID");
            assert!(error["message"].to_string().contains(cause), "{error}");
            fs::write(&file, good).expect("written");
        }
        File::create(config.with_file_name("data").join(state)).expect("emptied");
        let error = check().refused(1, "SERVER_FAILED");
        assert!(error["message"].to_string().contains(state), "{error}");
    }
}
