//! Each agent asks only its own node, and trusts no date in its blocks.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_harness::neo::Options;
use quorate_harness::poll;
use quorate_harness::process::write_executable;
use quorate_tests::{binary, wall_clock};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use super::chain::{Chain, OFFENDER};

const SERVING: &str = "chain is serving: 4 of 4 members work";

#[test]
#[ignore = "needs root, neo-go and nft; about 2 min"]
fn with_closed_rpc_ports_a_crash_a_ban_and_a_stall_are_handled() {
    let mut chain = Chain::start(Options { namespaces: true, ..Options::default() });
    chain.guarded.network.close_rpc();
    chain.until_all_listen();
    chain.guarded.network.wait_for_blocks(8);
    chain.until_printed(&["status"], SERVING);
    for at in 0..chain.guarded.network.validators() {
        let log = chain.guarded.agent_log(at);
        assert!(!log.contains("proposed"), "{log}");
    }

    chain.guarded.network.kill(0);
    assert_eq!(chain.until_decision("EFFECTIVE"), ["restart member:n1 EFFECTIVE"]);
    chain.until_printed(&["status"], SERVING);

    chain.submit_evidence();
    let is_banned = |all: &Vec<String>| all.last().is_some_and(|it| it.ends_with("n4 EFFECTIVE"));
    chain.until("the ban", || Some(chain.decisions()).filter(is_banned));
    assert_eq!(chain.enforcing(OFFENDER), [0, 1, 2]);

    chain.guarded.network.stick(&[2]);
    let is_over = |all: &Vec<String>| all.last().is_some_and(|it| it.ends_with("n3 EFFECTIVE"));
    let decisions = chain.until("the view change", || Some(chain.decisions()).filter(is_over));
    assert_eq!(decisions[2..], ["force-view-change member:n3 EFFECTIVE"]);
}

/// neo-go ignores faketime, so all of Quorate runs an hour behind instead.
#[test]
#[ignore = "needs neo-go and faketime; about 1 min"]
fn a_block_that_is_dated_ahead_hides_no_stall() {
    let library = wall_clock::library().expect("libfaketime");
    let dir = tempfile::tempdir().expect("a directory");
    let (behind, quorate) = (dir.path().join("quorate"), binary::quorate());
    let script = format!(
        "#!/bin/sh\nLD_PRELOAD={library:?} FAKETIME=-3600 FAKETIME_DONT_FAKE_MONOTONIC=1 \
         NO_FAKE_STAT=1 exec {quorate:?} \"$@\"\n"
    );
    write_executable(&behind, &script);
    let chain = Chain::start_by(&behind, Options::default());
    chain.until_all_listen();
    chain.guarded.network.stick(&[2, 3]);
    let decisions = chain.until_decision("EFFECTIVE");
    assert!(decisions.iter().all(|it| it.starts_with("force-view-change ")), "{decisions:?}");
    chain.guarded.network.wait_for_blocks(2);
}

#[test]
#[ignore = "needs neo-go; about 2 min"]
fn a_validator_with_another_state_root_is_named_and_left_alone() {
    let mut chain = Chain::start(Options { missed_fork: Some(10), ..Options::default() });
    // Nothing is announced without a sink.
    let deployment = &mut chain.guarded.deployment;
    for id in 1..=3 {
        let path = deployment.path(&format!("coordinator-{id}/coordinator.toml"));
        let text = std::fs::read_to_string(&path).expect("coordinator.toml");
        let sink = "[notify.sinks.script]\ntype = \"exec\"\ncommand = [\"/bin/cat\"]";
        std::fs::write(path, format!("{text}\n{sink}\n")).expect("written");
        deployment.restart_coordinator(id);
    }
    // Two of the others are enough for the finding, and the third one's digest may come later.
    let status = chain.until_printed(&["status"], "its state differs from that of n1, n2, n3");
    assert!(status.contains("n4 has diverged (state-differs: at height "), "{status}");
    assert!(!chain.guarded.deployment.quorate(&["status", "--check"]).status.success());
    chain.until_printed(&["doctor"], "n4 has diverged");
    chain.until_printed(&["notify", "list", "-o", "json"], "state-differs");
    assert_eq!(chain.decisions(), Vec::<String>::new());
}

/// Starts a chain whose agents propose nothing.
fn without_automation() -> Chain {
    let mut chain = Chain::start(Options::default());
    for at in 0..chain.guarded.network.validators() {
        let path = chain.guarded.agent_config(at);
        let text = std::fs::read_to_string(&path).expect("agent.toml");
        let kept = Vec::from_iter(text.lines().filter(|line| !line.starts_with("automation")));
        std::fs::write(path, format!("automation = \"off\"\n{}\n", kept.join("\n")))
            .expect("written");
        chain.guarded.restart_agent(at);
    }
    chain.until_printed(&["status"], SERVING);
    chain
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn a_closed_rpc_is_named_and_a_hung_validator_comes_first() {
    let chain = without_automation();
    let network = &chain.guarded.network;
    network.stop_rpc(0);
    let refuses = format!("its RPC at {} refuses connections", network.validator(0).rpc);
    chain.until_printed(&["status"], &refuses);

    let frozen = i32::try_from(network.pid(1)).ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(frozen, Signal::STOP).expect("a running node");
    chain.until_printed(&["status", "-o", "json"], "\"hung\"");
    let status = chain.until_printed(&["status"], "quorate restart n2");
    let (before, _) = status.split_once("quorate restart n2").expect("the step");
    assert!(!before.contains("quorate restart n1"), "{status}");
    assert!(status.contains("quorate restart n1"), "{status}");
}

#[test]
#[ignore = "needs neo-go and root; about 1 min"]
fn the_disk_of_the_database_is_watched_without_a_gate() {
    let chain = Chain::start(Options::default());
    let doctor = chain.until_printed(&["doctor", "-o", "json"], "n1.db");
    assert!(!doctor.contains("starts without the gate"), "{doctor}");

    // A folder in the database counts too, and needs no copy of the data.
    let folder = chain.guarded.network.validator(0).config.with_extension("db").join("volume");
    std::fs::create_dir(&folder).expect("a folder");
    let volume = Tmpfs::mount(folder);
    std::fs::write(volume.0.join("filler"), vec![1; 2 << 20]).expect_err("a full disk");
    chain.until_printed(&["status"], "disk-full");
    chain.until_printed(&["doctor"], "the disk is full");
}

fn is_green(chain: &Chain) -> bool {
    chain.guarded.deployment.quorate(&["status", "--check"]).status.success()
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn a_node_that_saves_nothing_or_has_a_corrupt_manifest_is_named() {
    let mut chain = without_automation();
    let pid = i32::try_from(chain.guarded.network.pid(1)).ok().and_then(Pid::from_raw);
    // Every write to a file fails, as on a full disk.
    let full = Rlimit { current: Some(1), maximum: None };
    let usual = prlimit(pid, Resource::Fsize, full).expect("a running node");
    chain.until_printed(&["status"], "not-saving");
    prlimit(pid, Resource::Fsize, usual).expect("a running node");
    chain.guarded.network.wait_for_blocks(12);
    assert!(!is_green(&chain), "it saves nothing until it restarts");
    chain.guarded.restart_node(1);
    chain.until_printed(&["status"], SERVING);

    chain.guarded.network.kill(1);
    let node = chain.guarded.network.validator(1);
    let database = node.config.with_extension("db");
    let manifest = std::fs::read_to_string(database.join("CURRENT")).expect("its name");
    std::fs::write(database.join(manifest.trim()), "garbage").expect("written");
    let mut start = Command::new("neo-go");
    start.args(["node", "--config-file"]).arg(&node.config).current_dir(&database);
    assert!(!start.output().expect("neo-go").status.success());
    let status = chain.until_printed(&["status"], "move it aside");
    assert!(!status.contains("its data is gone"), "{status}");
}

#[test]
#[ignore = "needs root, neo-go and nft; about 1 min"]
fn a_node_whose_network_returns_works_only_once_it_has_caught_up() {
    let chain = Chain::start(Options { namespaces: true, ..Options::default() });
    chain.until_printed(&["status"], SERVING);
    let network = &chain.guarded.network;
    let nft = |rules: &str| {
        let words = [network.on(3), vec!["nft".to_owned(), rules.to_owned()]].concat();
        assert!(Command::new(&words[0]).args(&words[1..]).status().expect("nft").success());
    };
    let height = |at| chain.until("a height", || network.height_of(at));
    let cut_at = height(0);
    nft("table inet cut { chain in { type filter hook input priority 0; iif != lo drop; }; }");
    chain.until("blocks without n4", || (height(0) > cut_at + 12).then_some(()));
    chain.until("n4 is missed", || (!is_green(&chain)).then_some(()));
    let missed = height(0);
    nft("delete table inet cut");
    let green = poll(Duration::from_secs(120), || is_green(&chain).then(|| network.height_of(3)));
    assert!(green.flatten().is_some_and(|height| height + 2 >= missed), "{green:?} of {missed}");
}

/// A file system of 1 MiB, until it is dropped.
struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(at: PathBuf) -> Self {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=1m", "none"]).arg(&at);
        assert!(mount.status().expect("mount").success());
        Self(at)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _status = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn without_automation_the_command_takes_the_agents_candidate() {
    let chain = without_automation();
    chain.guarded.network.stick(&[2, 3]);
    chain.until_printed(&["status"], "quorate view-change");
    assert_eq!(chain.decisions(), Vec::<String>::new());

    chain.run(&["view-change", "--confirm", "--wait"]);
    chain.until_decision("EFFECTIVE");
    chain.guarded.network.wait_for_blocks(2);
}
