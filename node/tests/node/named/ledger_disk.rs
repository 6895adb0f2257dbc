//! Fake ledger on a disk: what a node is comes from its data directory, and whether it
//! answers from whether its process runs, as it was measured at b3a0d71 and 5a5ebea.
//!
//! `raft.db` has the members, `state.db` the vaults, `node_id` the id. With a `raft.db` every start
//! resumes it, whatever the flags say; `--single` without one is a new and empty ledger. A second
//! start of version A keeps the heights and loses the data. Version A2 has both files in `global`.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::{ProcessConfig, Running, Supervisor};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use super::ledger::{Key, Version, World, serve_on};
use crate::common::token;

/// Returns the folder with the databases.
fn files(data: &Path, version: Version) -> PathBuf {
    if version == Version::A2 { data.join("global") } else { data.to_owned() }
}

/// Writes what a node of this id keeps on its disk.
pub(crate) fn lay(
    data: &Path,
    version: Version,
    id: u64,
    members: &[u64],
    tips: &BTreeMap<Key, (u64, u8)>,
) {
    let files = files(data, version);
    fs::create_dir_all(files.join("snapshots")).expect("a data directory");
    fs::write(data.join("node_id"), id.to_string()).expect("node_id");
    fs::write(files.join("blocks.db"), "blocks").expect("blocks.db");
    keep(&files, &members.iter().map(|id| (*id, true)).collect(), tips);
}

fn keep(data: &Path, members: &BTreeMap<u64, bool>, tips: &BTreeMap<Key, (u64, u8)>) {
    let raft: String = members.keys().map(|id| format!("{id}\n")).collect();
    let state: String =
        tips.iter().map(|((o, v), (height, root))| format!("{o} {v} {height} {root}\n")).collect();
    for (file, text) in [("raft.db", raft), ("state.db", state)] {
        if fs::read_to_string(data.join(file)).ok().as_deref() != Some(text.as_str()) {
            fs::write(data.join(file), text).expect("written");
        }
    }
}

/// One node's machine: its process is watched, and while it runs the node answers.
pub(crate) struct Machine {
    pub(crate) data: PathBuf,
    pub(crate) process: ProcessConfig,
    pub(crate) supervisor: Supervisor,
    watching: JoinHandle<()>,
}

impl Machine {
    /// `before` may change `FLAGS`, the start flags; `rests` is what the process then is.
    pub(crate) fn new(
        base: &Path,
        member: &str,
        port: u16,
        (before, rests): (&str, &str),
        world: &Arc<Mutex<World>>,
    ) -> Self {
        let home = base.join(member);
        fs::create_dir_all(&home).expect("a home");
        let program = home.join("ledger");
        let text = format!(
            "#!/bin/sh\nFLAGS=\"$*\"\n{before}\necho start >> {0}/starts\n\
             printf '%s %s' $$ \"$FLAGS\" > {0}/flags\n{rests}\n",
            home.display()
        );
        quorate_harness::process::write_executable(&program, &text);
        let process = ProcessConfig {
            command: vec![program.display().to_string(), "--join".into()],
            pid_file: home.join("pid"),
            directory: None,
            log_file: None,
            environment: BTreeMap::new(),
            stop_grace_ms: 30_000,
            stable_ms: 1_000,
            start_ms: 5_000,
        };
        let supervisor = Supervisor::new(process.clone(), &format!("demo/{member}"));
        let data = home.join("data");
        let watching =
            tokio::spawn(watch(home, data.clone(), port, supervisor.clone(), Arc::clone(world)));
        Self { data, process, supervisor, watching }
    }

    /// How often its process was started.
    pub(crate) fn starts(&self) -> usize {
        let path = self.data.with_file_name("starts");
        fs::read_to_string(path).map_or(0, |text| text.lines().count())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.watching.abort();
        if let Some(running) = self.supervisor.find() {
            let pid = rustix::process::Pid::from_raw(running.pid).expect("a pid");
            let _gone = rustix::process::kill_process_group(pid, rustix::process::Signal::KILL);
        }
    }
}

async fn watch(
    home: PathBuf,
    data: PathBuf,
    port: u16,
    supervisor: Supervisor,
    world: Arc<Mutex<World>>,
) {
    let mut serving: Option<(Running, u64, JoinHandle<()>)> = None;
    loop {
        // Looking for a process that is not there reads all of /proc, which would starve the nodes.
        let flags = fs::read_to_string(home.join("flags")).unwrap_or_default();
        let pid = flags.split(' ').next().filter(|pid| !pid.is_empty());
        let exists = pid.is_some_and(|pid| Path::new("/proc").join(pid).exists());
        let found = if exists { supervisor.find() } else { None };
        if let (Some(running), None) = (found, &serving) {
            // A script that has not come that far yet is no node yet.
            if flags.starts_with(&format!("{} ", running.pid)) {
                let id = boot(&data, &flags, &mut *world.lock().await);
                world.lock().await.addresses.insert(id, format!("127.0.0.1:{port}"));
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.expect("bind");
                serving = Some((running, id, serve_on(listener, id, &world)));
            }
        } else if let Some((_, id, node)) = serving.take_if(|(by, ..)| found != Some(*by)) {
            node.abort();
            let _aborted = node.await;
            let mut world = world.lock().await;
            world.up.remove(&id);
            world.elect();
        }
        if let Some((_, id, _)) = &serving {
            let mut world = world.lock().await;
            world.elect();
            if let (Some(members), Some(tips)) = (world.members.get(id), world.tips.get(id))
                && !members.is_empty()
                && found.is_some()
                && supervisor.find() == found
            {
                keep(&files(&data, world.version), members, tips);
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// What a start makes of a data directory.
fn boot(data: &Path, flags: &str, world: &mut World) -> u64 {
    world.permits.take(token(1));
    let files = files(data, world.version);
    fs::create_dir_all(&files).expect("a data directory");
    let text = |file: &str| fs::read_to_string(files.join(file)).ok();
    let id = fs::read_to_string(data.join("node_id"))
        .ok()
        .and_then(|id| id.parse().ok())
        .unwrap_or(9_000 + world.started.len() as u64);
    fs::write(data.join("node_id"), id.to_string()).expect("node_id");
    let numbers = |line: &str| line.split(' ').filter_map(|n| n.parse().ok()).collect::<Vec<u64>>();
    let (members, tips) = match text("raft.db") {
        // The ledger ignores `--single` on existing data.
        Some(raft) => {
            let members = raft.lines().filter_map(|id| Some((id.parse().ok()?, true))).collect();
            let state = text("state.db").unwrap_or_default();
            let tip = |line: &str| {
                let n = numbers(line);
                ((n[0], n[1]), (n[2], u8::try_from(n[3]).expect("a root")))
            };
            (members, state.lines().map(tip).collect())
        }
        // A leader, HEALTHY, of nothing.
        None if flags.contains("--single") => {
            let members = BTreeMap::from([(id, true)]);
            keep(&files, &members, &BTreeMap::new());
            (members, BTreeMap::new())
        }
        None => (BTreeMap::new(), BTreeMap::new()),
    };
    world.members.insert(id, members);
    world.tips.insert(id, tips);
    if !world.started.insert(id) && world.version == Version::A {
        world.empty(id);
    }
    world.up.insert(id);
    world.elect();
    id
}
