//! Start-up: read-only and mounted keys, unwritable places, damaged state files and oversized files.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{proposal, sign};
use crate::support::{RunOutput, command, quorate, site, text};

/// The user and group that programs run as if the test runs as root, which ignores permissions.
const NOBODY: u32 = 65_534;

/// The output of `init` for etcd. No coordinator runs: an agent starts without them.
struct Host {
    directory: tempfile::TempDir,
    /// Stands in for every peer, and never answers.
    silent: TcpListener,
}

impl Drop for Host {
    fn drop(&mut self) {
        walk(self.directory.path(), &|path| {
            drop(fs::set_permissions(path, Permissions::from_mode(0o700)));
        });
    }
}

impl Host {
    fn new() -> Self {
        let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
        let host = Self { directory: tempfile::tempdir().expect("a directory"), silent };
        let prod = host.at("");
        let init = ["init", text(&prod), "--network", "example.org/prod", "--cluster", "kv"];
        let members = ["--members", "n1=127.0.0.1:9001,n2=127.0.0.1:9003,n3=127.0.0.1:9005"];
        quorate(&[&init[..], &members, &["--adapter", "etcd"]].concat()).good();
        let address = host.silent.local_addr().expect("an address").to_string();
        for name in ["agent-n1/agent.toml", "agent-n1/etcd.toml", "coordinator-1/coordinator.toml"]
        {
            let before = fs::read_to_string(host.at(name)).expect("a configuration");
            let parts =
                before.split("127.0.0.1:").map(|it| it.trim_start_matches(char::is_numeric));
            fs::write(host.at(name), parts.collect::<Vec<_>>().join(&address)).expect("written");
        }
        host.edit("agent-n1/agent.toml", "\nlisten = ", "\nlisten = \"127.0.0.1:0\" # ");
        for key in ["listen", "peer_listen"] {
            let to = format!("\n{key} = \"127.0.0.1:0\" # ");
            host.edit("coordinator-1/coordinator.toml", &format!("\n{key} = "), &to);
        }
        let raft = "[raft]\nelection_min_ms = 5000\nelection_max_ms = 6000\n[peers]";
        host.edit("coordinator-1/coordinator.toml", "[peers]", raft);
        host
    }

    fn at(&self, name: &str) -> PathBuf {
        self.directory.path().join("prod").join(name)
    }

    fn edit(&self, name: &str, from: &str, to: &str) {
        site::edit(&self.at(name), from, to);
    }

    /// Returns the command that runs `role`, from `folder`.
    fn daemon(&self, mut command: Command, role: &str, folder: &str) -> Command {
        command.args([role, "run", "--config"]).arg(self.at(&format!("{folder}/{role}.toml")));
        command
    }

    fn agent(&self) -> Result<(), String> {
        self.starts(self.daemon(command(), "agent", "agent-n1"))
    }

    fn coordinator(&self) -> Result<(), String> {
        self.starts(self.daemon(command(), "coordinator", "coordinator-1"))
    }

    /// Runs a daemon until it has passed its checks and ends it, or returns its error output.
    fn starts(&self, mut daemon: Command) -> Result<(), String> {
        // Each daemon creates one of these after its checks.
        let signs = [self.at("agent-n1/data/gate.sock"), self.at("coordinator-1/data/heads")];
        let log = self.directory.path().join("log");
        let stderr = fs::File::create(&log).expect("a log");
        let mut child = daemon.stdout(Stdio::null()).stderr(stderr).spawn().expect("it runs");
        let deadline = Instant::now() + Duration::from_secs(120);
        while child.try_wait().expect("a status").is_none() {
            let is_late = Instant::now() > deadline;
            if signs.iter().any(|sign| sign.exists()) || is_late {
                child.kill().and_then(|()| child.wait()).expect("it ends");
                assert!(!is_late, "it neither started nor ended");
                drop((fs::remove_file(&signs[0]), fs::remove_dir_all(&signs[1])));
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(fs::read_to_string(log).expect("a log"))
    }

    /// Rearranges a folder as Kubernetes mounts a secret with `fsGroup`: read-only links to files that
    /// the group can read. Only `data` stays writable, for the group too.
    fn mount(&self, name: &str) {
        let folder = self.at(name);
        let files: Vec<_> = fs::read_dir(&folder).expect("a folder").flatten().collect();
        let store = folder.join("..2030_01_01");
        fs::create_dir(&store).expect("made");
        symlink("..2030_01_01", folder.join("..data")).expect("linked");
        for entry in files.iter().filter(|entry| entry.path().is_file()) {
            let moved = store.join(entry.file_name());
            fs::rename(entry.path(), &moved).expect("moved");
            symlink(Path::new("..data").join(entry.file_name()), entry.path()).expect("linked");
            self.give(&moved, 0);
            chmod(&moved, 0o440);
        }
        let data = folder.join("data");
        fs::create_dir_all(&data).expect("made");
        walk(&data, &|path| self.give(path, NOBODY));
        chmod(&data, 0o2770);
        [store, folder].iter().for_each(|path| chmod(path, 0o555));
    }

    fn is_root(&self) -> bool {
        fs::metadata(self.directory.path()).expect("a directory").uid() == 0
    }

    fn give(&self, path: &Path, user: u32) {
        if self.is_root() {
            lchown(path, Some(user), Some(NOBODY)).expect("chown");
        }
    }

    /// Returns the program, run by a user to whom permissions apply.
    fn unprivileged(&self) -> Command {
        if !self.is_root() {
            return command();
        }
        // The build directory may be closed to that user.
        let (built, copy) = (env!("CARGO_BIN_EXE_quorate"), self.directory.path().join("quorate"));
        if !copy.exists() && fs::hard_link(fs::canonicalize(built).expect("it"), &copy).is_err() {
            assert!(Command::new("cp").arg(built).arg(&copy).status().expect("cp").success());
        }
        for folder in [self.directory.path(), &self.at(""), &self.at("operators")] {
            chmod(folder, 0o755);
        }
        let mut command = Command::new(copy);
        command.env_clear().uid(NOBODY).gid(NOBODY).stdin(Stdio::null());
        command
    }

    fn in_a_pod(&self) -> Command {
        let mut command = self.unprivileged();
        command.env("QUORATE_TRUST_GROUP", "1");
        command
    }
}

fn walk(path: &Path, visit: &dyn Fn(&Path)) {
    if !path.is_symlink() && path.file_name().is_none_or(|name| name != "quorate") {
        visit(path);
        fs::read_dir(path).into_iter().flatten().flatten().for_each(|it| walk(&it.path(), visit));
    }
}

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("chmod");
}

fn resize(path: &Path, length: u64) {
    let file = fs::OpenOptions::new().write(true).create(true).truncate(false).open(path);
    file.and_then(|file| file.set_len(length)).expect("resized");
}

fn vote(mut command: Command, key: &Path, proposal: &Path, more: &[&str]) -> RunOutput {
    command.args(["sign", "--key", text(key), text(proposal), "-o", "json"]).args(more);
    command.output().expect("it runs").into()
}

#[track_caller]
fn refusal(started: Result<(), String>, words: &[&str]) -> String {
    let said = started.expect_err("it must not start");
    assert!(words.iter().all(|word| said.contains(word)), "{words:?} in {said}");
    said
}

/// Runs the `mv` that a message suggests.
fn follow_remedy(message: &str) {
    let remedy = message.split('`').find(|part| part.starts_with("mv ")).expect("a remedy");
    assert!(Command::new("sh").args(["-c", remedy]).status().expect("sh").success(), "{remedy}");
}

#[test]
fn daemons_start_from_mounted_secrets_and_an_old_guard_still_binds() {
    let host = Host::new();
    let (key, proposal) = (host.at("agent-n1/vote.pem"), proposal(host.directory.path()));
    // A released program left a rejection in a guard beside the key, without a length line.
    sign(&key, &proposal, &["--reject"]).good();
    let old = host.at("agent-n1/vote.pem.guard");
    let lines = fs::read_to_string(&old).expect("a guard");
    fs::write(&old, lines.split_once('\n').expect("two lines").1).expect("written");
    fs::remove_file(data_guard(&host)).expect("removed");

    for (role, folder) in [("coordinator", "coordinator-1"), ("agent", "agent-n1")] {
        host.mount(folder);
        let strict = host.starts(host.daemon(host.unprivileged(), role, folder));
        refusal(strict, &["mode 0440", "QUORATE_TRUST_GROUP=1"]);
        host.starts(host.daemon(host.in_a_pod(), role, folder)).expect("it starts");
        let data = host.at(&format!("{folder}/data"));
        chmod(&data, 0o500);
        refusal(
            host.starts(host.daemon(host.in_a_pod(), role, folder)),
            &["cannot write", text(&data)],
        );
        chmod(&data, 0o700);
    }
    // The next version of the secret lacks the old guard. The agent has copied it.
    chmod(&host.at("agent-n1"), 0o755);
    chmod(&host.at("agent-n1/..data"), 0o755);
    for name in ["agent-n1/..data/vote.pem.guard", "agent-n1/vote.pem.guard"] {
        fs::remove_file(host.at(name)).expect("removed");
    }
    vote(host.in_a_pod(), &key, &proposal, &[]).refused(7, "WOULD_EQUIVOCATE");
    vote(host.in_a_pod(), &key, &proposal, &["--reject"]).good();
}

fn data_guard(host: &Host) -> PathBuf {
    let files = fs::read_dir(host.at("agent-n1/data")).expect("a folder").flatten();
    let is_guard = |path: &PathBuf| path.extension().is_some_and(|end| end == "guard");
    files.map(|entry| entry.path()).find(is_guard).expect("a guard in the data directory")
}

#[test]
fn an_operator_with_a_mounted_key_names_a_directory_for_the_guard() {
    let host = Host::new();
    let (key, proposal) = (host.at("operators/ana/key.pem"), proposal(host.directory.path()));
    host.mount("operators/ana");
    let error = vote(host.in_a_pod(), &key, &proposal, &[]).refused(1, "FILE_FAILED");
    assert!(error["message"].to_string().contains("set QUORATE_GUARD_DIR"), "{error}");
    let with_directory = || {
        let mut command = host.in_a_pod();
        command.env("QUORATE_GUARD_DIR", host.at("operators/ana/data"));
        command
    };
    vote(with_directory(), &key, &proposal, &[]).good();
    vote(with_directory(), &key, &proposal, &["--reject"]).refused(7, "WOULD_EQUIVOCATE");
}

#[test]
fn an_agent_names_each_place_that_it_cannot_write() {
    let host = Host::new();
    for (from, key) in [
        ("data/member.pid", "member_process.pid_file"),
        ("data/member.log", "member_process.log_file"),
        ("data/copies", "adapter.etcd.forensic_dir"),
    ] {
        // Below a regular file, even root can write nothing.
        host.edit("agent-n1/etcd.toml", from, "ca.pem/below");
        refusal(host.agent(), &["cannot write", "ca.pem/below", key]);
        host.edit("agent-n1/etcd.toml", "ca.pem/below", from);
    }
    host.agent().expect("it starts");
}

#[test]
fn the_remedies_for_an_agents_damaged_files_work() {
    let host = Host::new();
    let (config, journal) = (host.at("agent-n1/agent.toml"), host.at("agent-n1/data/journal.redb"));
    let whole = fs::metadata(&journal).expect("a journal").len();
    for length in [0, 100, whole / 2] {
        resize(&journal, length);
        refusal(host.agent(), &["is damaged", "agent enrol --new-journal agent.toml --replace"]);
        let enrol = ["agent", "enrol", "--new-journal", text(&config), "-o", "json"];
        let error = quorate(&enrol).refused(1, "FILE_FAILED");
        assert!(error["help"].to_string().contains("--replace"), "{error}");
        quorate(&[&enrol[..], &["--replace"]].concat()).good();
    }
    host.agent().expect("it starts");

    let (key, proposal) = (host.at("agent-n1/vote.pem"), proposal(host.directory.path()));
    sign(&key, &proposal, &[]).good();
    let guard = data_guard(&host);
    for (length, what) in [(0, "it is empty"), (3, "truncated"), (200, "truncated")] {
        resize(&guard, length);
        follow_remedy(&refusal(host.agent(), &[text(&guard), what]));
        host.agent().expect("it starts");
    }
    sign(&key, &proposal, &["--reject"]).refused(7, "WOULD_EQUIVOCATE");

    let used = host.at("agent-n1/data/gate.used");
    for cut in ["", "1.1"] {
        fs::write(&used, cut).expect("written");
        refusal(host.agent(), &["gate.used is empty or damaged", "write into it"]);
    }
    fs::write(&used, "1.12\n").expect("written");
    host.agent().expect("it starts");
}

#[test]
fn a_coordinator_with_an_empty_or_truncated_store_says_what_is_safe() {
    let host = Host::new();
    let stores = fs::read_dir(host.at("coordinator-1/data")).expect("a folder").flatten();
    let is_store = |path: &PathBuf| path.extension().is_some_and(|end| end == "redb");
    let stores: Vec<_> = stores.map(|entry| entry.path()).filter(is_store).collect();
    assert!(stores.len() >= 2, "{stores:?}");
    for store in stores {
        let whole = fs::read(&store).expect("a store");
        for length in [0, 100, whole.len() / 2] {
            fs::write(&store, &whole[..length]).expect("written");
            let name = store.file_name().and_then(|name| name.to_str()).expect("a name");
            let said = refusal(host.coordinator(), &[name, "keep this coordinator stopped"]);
            assert!(!said.contains("panicked"), "{said}");
        }
        fs::write(&store, whole).expect("written");
    }
}

#[test]
fn an_oversized_file_is_refused_by_its_size() {
    let host = Host::new();
    let of_agent = ["agent.toml", "etcd.toml", "tls.pem", "ca.pem", "charter.leaf", "vote.pem"];
    let of_agent = of_agent.into_iter().chain(["playbooks/a.toml"]).map(|name| ("agent-n1", name));
    let of_coordinator = ["coordinator.toml", "tls.pem", "ca.pem", "charter.leaf", "cosign.pem"];
    for (folder, name) in of_agent.chain(of_coordinator.map(|name| ("coordinator-1", name))) {
        let path = host.at(&format!("{folder}/{name}"));
        let length = fs::metadata(&path).map(|metadata| metadata.len());
        resize(&path, 2 << 30);
        let started = if folder == "agent-n1" { host.agent() } else { host.coordinator() };
        refusal(started, &[name, "has more than"]);
        match length {
            Ok(length) => resize(&path, length),
            Err(_) => fs::remove_file(&path).expect("removed"),
        }
    }
}

#[test]
fn configurations_are_read_as_editors_save_them() {
    let host = Host::new();
    let read = || {
        let agent = quorate_node::config::Config::load(&host.at("agent-n1/agent.toml"));
        let agent = agent.expect("the agent's");
        let coordinator = host.at("coordinator-1/coordinator.toml");
        let coordinator = quorate_coordinator::Config::load(&coordinator).expect("its own");
        let client = host.at("config.toml");
        let contexts = quorate(&["status", "--client-config", text(&client), "--context", "x"]);
        assert!(contexts.err.contains("the contexts are ana, ben"), "{}", contexts.err);
        format!("{:?} {:?} {coordinator:?}", agent.endpoints, agent.member_process)
    };
    let expected = read();
    let names = [
        "agent-n1/agent.toml",
        "agent-n1/etcd.toml",
        "coordinator-1/coordinator.toml",
        "config.toml",
    ];
    let texts = names.map(|name| fs::read_to_string(host.at(name)).expect("a file"));
    let encodings: [fn(&str) -> Vec<u8>; 6] = [
        |text| text.as_bytes().to_vec(),
        |text| text.replace("\r\n", "\r").into_bytes(),
        |text| {
            text.replace("\nid = ", "\nid\u{a0}=\u{a0}")
                .replace("\nname ", "\nname\u{a0}")
                .into_bytes()
        },
        |text| format!("```toml\n{}```\n", text.trim_start_matches('\u{feff}')).into_bytes(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        for (name, text) in names.iter().zip(&texts) {
            let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            fs::write(host.at(name), encode(&saved)).expect("written");
        }
        assert_eq!(read(), expected);
    }
    fs::write(host.at("agent-n1/etcd.toml"), b"\n# caf\xe9\n").expect("written");
    refusal(host.agent(), &["etcd.toml", "line 2 is not UTF-8"]);
    fs::write(host.at("agent-n1/etcd.toml"), "").expect("written");
    refusal(host.agent(), &["etcd.toml", "it is empty"]);
}
