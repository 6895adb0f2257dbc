//! Runs the commands of the shipped files, with FAKE programs.

use std::path::Path;
use std::process::{Command, Output};

use super::reading::tests::read;
use super::settings::Source;
use super::{Script, SystemFile, Values, cause};

/// Runs `script` on `data`, with the shell function `stub` in place of the system's program.
fn run(script: &Script, stub: &str, values: Values, data: &Path) -> Output {
    let values = values.with_data(&data.to_string_lossy());
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(format!("{stub}\n{}", script.text()));
    shell.envs(script.environment(&values)).output().unwrap()
}

/// A joining server writes its id only some time after its start.
#[test]
fn a_consul_server_participates_only_as_a_voter_that_has_an_entry_of_this_term() {
    const CONSUL: &str = "consul() { echo 'leader_addr = a:8300'; echo 'latest_configuration = \
        [{Suffrage:Voter ID:old Address:a:8300} {Suffrage:Nonvoter ID:new Address:b:8300}]'; \
        echo last_log_term = 9; echo last_snapshot_term = 10; echo term = TERM; }";
    let file = SystemFile::load("consul").unwrap();
    let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
    for (id, term, expected) in [
        (None, "10", None),
        (Some(""), "10", Some(false)),
        (Some("new"), "10", Some(false)),
        (Some("old"), "10", Some(true)),
        (Some("old"), "11", Some(false)),
    ] {
        let data = tempfile::tempdir().unwrap();
        if let Some(id) = id {
            std::fs::write(data.path().join("node-id"), id).unwrap();
        }
        let fake = CONSUL.replace("TERM", term);
        let output = run(script, &fake, Values::new("dc1", "n2"), data.path());
        let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
        assert_eq!(reading.participating, expected, "{id:?}");
    }
}

#[test]
fn an_unreadable_consul_disk_is_reported_with_its_cause() {
    const CONSUL: &str = "consul() { echo 'T [ERROR] agent: Error creating agent: no id'; \
        echo 'T [INFO]  agent: Exit code: code=1'; }";
    let file = SystemFile::load("consul").unwrap();
    let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join("raft")).unwrap();
    std::fs::write(data.path().join("node-id"), "").unwrap();
    let output = run(script, CONSUL, Values::new("dc1", "n2"), data.path());
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).ends_with("Error creating agent: no id\n"));
}

/// The joiner's script removes `sst_in_progress` when it is stopped.
#[test]
fn a_galera_disk_without_a_uuid_or_in_a_transfer_has_no_position() {
    const RECOVERY: &str = "galera_recovery() { echo --wsrep_start_position=7fec:49; }";
    let file = SystemFile::load("galera").unwrap();
    let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
    for (state, is_copying, position) in [
        (Some("uuid: 7fec\nseqno: -1\n"), false, Some(49)),
        (Some("uuid: 7fec\nseqno: -1\n"), true, None),
        (Some("uuid: 0000-0000\nseqno: -1\n"), false, None),
        (Some(""), false, None),
        (None, false, None),
    ] {
        let data = tempfile::tempdir().unwrap();
        if let Some(state) = state {
            std::fs::write(data.path().join("grastate.dat"), state).unwrap();
        }
        if is_copying {
            std::fs::write(data.path().join("sst_in_progress"), "").unwrap();
        }
        let output = run(script, RECOVERY, Values::new("shop", "n1"), data.path());
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(read(&printed).unwrap().position, position, "{state:?}, copying: {is_copying}");
        let trouble = cause::printed_in(&printed, &file.causes, &Values::default());
        assert!(output.status.success() && trouble.is_some() == position.is_none(), "{printed}");
    }
}

#[test]
fn a_running_galera_member_is_durable_only_if_it_flushes_each_commit() {
    let file = SystemFile::load("galera").unwrap();
    let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
    for (setting, copies) in [(0, 0), (1, 1), (2, 0), (3, 1)] {
        let stub = format!("timeout() {{ printf 'innodb_flush_log_at_trx_commit\\t{setting}'; }}");
        let output = run(script, &stub, Values::new("shop", "n1"), Path::new("/data"));
        let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
        assert_eq!(reading.copies, Some(copies), "{setting}");
    }
}

#[test]
fn flow_control_ends_a_galera_members_service_only_while_nothing_commits() {
    let file = SystemFile::load("galera").unwrap();
    let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
    for (later, is_slow, serving, cause) in [
        (70, true, Some(false), Some("flow-control")),
        (70, false, Some(false), None),
        (71, true, None, None),
    ] {
        let stub = format!(
            "sleep() {{ :; }}; timeout() {{ case $* in \
             *processlist*) printf '%s\\t%s\\n' wsrep_last_committed 70 read_only OFF \
             wsrep_cluster_status Primary wsrep_reject_queries NONE \
             wsrep_flow_control_active true wsrep_flow_control_requested {is_slow};; \
             *) printf 'wsrep_last_committed\\t{later}';; esac; }}"
        );
        let output = run(script, &stub, Values::new("shop", "n1"), Path::new("/data"));
        let printed = String::from_utf8_lossy(&output.stdout);
        let trouble = cause::printed_in(&printed, &file.causes, &Values::default());
        assert_eq!(read(&printed).unwrap().serving, serving, "{printed}");
        assert_eq!(trouble.as_ref().map(|it| it.cause.as_str()), cause);
    }
}

#[test]
fn a_galera_disk_is_durable_until_it_joins_a_cluster_after_its_clean_stop() {
    const RECOVERY: &str = "galera_recovery() { echo --wsrep_start_position=7fec:49; }";
    let file = SystemFile::load("galera").unwrap();
    let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
    for (saved, kept, has_view, copies) in [
        (49, 4, false, Some(1)),
        (-1, 49, false, Some(1)),
        (-1, 49, true, None),
        (-1, 4, false, None),
    ] {
        let data = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(data.path().join(name), text);
        write("grastate.dat", &format!("uuid: 7fec\nseqno:   {saved}\n")).unwrap();
        write("clean_stop", &format!("seqno:   {kept}\n")).unwrap();
        if has_view {
            write("gvwstate.dat", "").unwrap();
        }
        let output = run(script, RECOVERY, Values::new("shop", "n1"), data.path());
        let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
        assert_eq!(reading.copies, copies, "{saved} {kept} {has_view}");
    }
}

/// Returns the position that the shipped file `name` reads from the stopped member's `data`.
fn stopped_position(name: &str, stub: &str, data: &Path) -> Option<u64> {
    let file = SystemFile::load(name).unwrap();
    let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
    let output = run(script, stub, Values::new("shop", "n1"), data);
    read(&String::from_utf8_lossy(&output.stdout)).unwrap().position
}

#[test]
fn a_galera_position_may_be_followed_by_a_gtid() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("grastate.dat"), "uuid: 7fec\n").unwrap();
    for (recovered, position) in [("7fec:23,7-1-22", Some(23)), ("7fec:-1,0-0-0", None), ("", None)]
    {
        let stub = format!("galera_recovery() {{ echo --wsrep_start_position={recovered}; }}");
        assert_eq!(stopped_position("galera", &stub, data.path()), position, "{recovered}");
    }
}

#[test]
fn a_consul_disk_has_the_servers_id_only_if_its_log_or_newest_snapshot_lists_it() {
    let file = SystemFile::load("consul").unwrap();
    let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
    let data = tempfile::tempdir().unwrap();
    for (name, text, id) in [
        ("node-id", "a1", "none"),
        ("raft/raft.db", "\0a1\0", "a1"),
        ("raft/raft.db", "\0b2\0", "none"),
        ("raft/snapshots/9-70-1/state.bin", "a1", "none"),
        ("raft/snapshots/9-70-1/meta.json", "a1,\"Size\":2,", "a1"),
        ("raft/snapshots/11-90-1.tmp/meta.json", "", "a1"),
        ("raft/snapshots/10-80-1/meta.json", "b2,\"Size\":2,", "a1"),
        ("raft/snapshots/10-80-1/state.bin", "a1", "none"),
        ("raft/wal/1.wal", "a1", "a1"),
    ] {
        let path = data.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::create_dir_all(data.path().join("raft")).unwrap();
        std::fs::write(path, text).unwrap();
        let output = run(script, "consul() { :; }", Values::new("dc1", "n1"), data.path());
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.lines().next(), Some(&*format!("member_id={id}")), "{name}");
    }
}

#[test]
fn consul_has_data_in_either_of_its_log_stores() {
    let script = SystemFile::load("consul").unwrap().has_data.unwrap();
    for (name, has_data) in [("raft.db", true), ("wal/wal-meta.db", true), ("peers.info", false)] {
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(data.path().join("raft/wal")).unwrap();
        std::fs::write(data.path().join("raft").join(name), "").unwrap();
        let output = run(&script, "", Values::new("dc1", "n1"), data.path());
        assert_eq!(output.status.success(), has_data, "{name}");
    }
}

#[test]
fn a_zookeeper_position_counts_only_finished_records_and_snapshots() {
    // This hides the host's own zoo.cfg.
    const NO_SETTINGS: &str = "sed() { :; }";
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("version-2");
    std::fs::create_dir(&folder).unwrap();
    let mut log = vec![0_u8; 16];
    for (zxid, last_byte) in [(0x1_0000_0001_u64, b'B'), (0x1_0000_0002, 0)] {
        log.extend([0; 8]);
        log.extend(20_u32.to_be_bytes());
        log.extend([0; 12]);
        log.extend(zxid.to_be_bytes());
        log.push(last_byte);
    }
    let steps: [(&str, &[u8], u64); 6] = [
        ("currentEpoch", b"1", 0x1_0000_0000),
        ("log.100000001", &log, 0x1_0000_0001),
        ("log.100000003", &[0; 64], 0x1_0000_0001),
        ("snapshot.100000009", b"unfinished", 0x1_0000_0001),
        ("snapshot.100000007", b"\0\0\0\x01/", 0x1_0000_0007),
        ("currentEpoch", b"2", 0x2_0000_0000),
    ];
    for (name, bytes, position) in steps {
        std::fs::write(folder.join(name), bytes).unwrap();
        assert_eq!(
            stopped_position("zookeeper", NO_SETTINGS, data.path()),
            Some(position),
            "{name}"
        );
    }
}

#[test]
fn zookeeper_needs_both_epochs_and_the_configuration_that_its_unit_names() {
    let file = SystemFile::load("zookeeper").unwrap();
    let applies = |mark: &str, stub: &str, data: &Path| {
        let limit = file.limits.iter().find(|it| it.when.text().contains(mark)).unwrap();
        run(&limit.when, stub, Values::new("dc1", "n1"), data).status.success()
    };
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("version-2");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("snapshot.200000007"), b"\0\0\0\x01/").unwrap();
    for (name, epoch, is_old) in [
        ("currentEpoch", "1", true),
        ("currentEpoch", "2", false),
        ("currentEpoch", "3", true),
        ("acceptedEpoch", "2", true),
        ("acceptedEpoch", "4", false),
    ] {
        std::fs::write(folder.join(name), epoch).unwrap();
        assert_eq!(
            applies("needs the epoch", "sed() { :; }", data.path()),
            is_old,
            "{name} {epoch}"
        );
    }
    for (argument, is_other) in [
        ("", false),
        (" /etc/zookeeper/conf/zoo.cfg", false),
        (" b.cfg", true),
        (" /srv/zoo.cfg", true),
    ] {
        let unit =
            format!("cat() {{ echo ExecStart=/bin/zkServer.sh start-foreground{argument}; }}");
        assert_eq!(applies("it reads", &unit, data.path()), is_other, "{argument}");
    }
}

#[test]
fn zookeepers_digests_show_that_the_last_log_of_an_epoch_is_missing() {
    const OPEN_SESSION: i32 = -10;
    const CREATE: i32 = 1;
    let file = SystemFile::load("zookeeper").unwrap();
    let limit = file.limits.iter().find(|it| it.when.text().contains("digest | grep")).unwrap();
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("version-2");
    std::fs::create_dir(&folder).unwrap();
    for (zxid, kind, digest, has_gap) in [
        (0x1_0000_0001_u64, CREATE, 7_u64, false),
        (0x3_0000_0001, OPEN_SESSION, 8, true),
        (0x1_0000_0002, CREATE, 8, false),
        (0x4_0000_0001, CREATE, 9, false),
    ] {
        let mut log = vec![0_u8; 24];
        log.extend(48_u32.to_be_bytes());
        log.extend([0; 12]);
        log.extend(zxid.to_be_bytes());
        log.extend([0; 8]);
        log.extend([kind, 0, 2].into_iter().flat_map(i32::to_be_bytes));
        log.extend(digest.to_be_bytes());
        log.push(b'B');
        std::fs::write(folder.join(format!("log.{zxid:x}")), log).unwrap();
        let output = run(&limit.when, "sed() { :; }", Values::new("dc1", "n1"), data.path());
        assert_eq!(output.status.success(), has_gap, "{zxid:x}: {output:?}");
    }
}

#[test]
fn zookeepers_digest_is_found_in_the_snapshots_of_3_8_and_3_9() {
    const SEAL: &[u8] = b"checksum\0\0\0\x01/";
    let file = SystemFile::load("zookeeper").unwrap();
    let limit = file.limits.iter().find(|it| it.when.text().contains("digest | grep")).unwrap();
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("version-2");
    std::fs::create_dir(&folder).unwrap();
    let (zxid, version) = (0x1_0000_0005_u64.to_be_bytes(), 2_u32.to_be_bytes());
    // The next epoch opens a session, and repeats the digest 8.
    let (length, first) = (48_u32.to_be_bytes(), 0x2_0000_0001_u64.to_be_bytes());
    let (kind, repeated) = ((-10_i32).to_be_bytes(), 8_u64.to_be_bytes());
    let log: [&[u8]; 10] =
        [&[0; 24], &length, &[0; 12], &first, &[0; 8], &kind, &[0; 4], &version, &repeated, b"B"];
    std::fs::write(folder.join("log.200000001"), log.concat()).unwrap();
    for added in [Vec::new(), [&zxid, SEAL].concat()] {
        for (digest, has_gap) in [(7_u64, true), (8, false)] {
            let snapshot = [SEAL, &zxid, &version, &digest.to_be_bytes(), SEAL, &added].concat();
            std::fs::write(folder.join("snapshot.100000005"), snapshot).unwrap();
            let output = run(&limit.when, "sed() { :; }", Values::new("dc1", "n1"), data.path());
            assert_eq!(output.status.success(), has_gap, "{added:?}: {output:?}");
        }
    }
}

/// The messages are those of MariaDB 10.11 with `lc_messages = de_DE`.
#[test]
fn galeras_refusals_are_recognised_in_any_language() {
    let file = SystemFile::load("galera").unwrap();
    let Source::Lines(reading) = &file.read.running else { panic!("it has one command") };
    let probe = file.scripts().into_iter().find(|it| it.setting == "probe").unwrap();
    for (error, answers, cause) in [
        ("1045 (28000): Benutzer hat keine Zugriffsberechtigung", true, "cause=login-refused\n"),
        ("1040 (HY000): Zu viele Verbindungen", true, "cause=too-many-connections\n"),
        ("1130 (HY000): Host hat keine Berechtigung", true, ""),
        ("2002 (HY000): Cannot connect to server on 10.0.0.2 (115)", false, ""),
    ] {
        let stub =
            format!("mariadb() {{ echo 'ERROR {error}'; false; }}; timeout() {{ mariadb; }}");
        let run = |script| run(script, &stub, Values::new("shop", "n1"), Path::new("/data"));
        assert_eq!(run(probe).status.success(), answers, "{error}");
        assert_eq!(run(reading).stdout, cause.as_bytes(), "{error}");
    }
}

#[test]
fn the_mongodb_shell_gets_its_password_on_standard_input() {
    let file = SystemFile::load("mongodb").unwrap();
    let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
    for option in ["-p s,3/&", "-ps,3/&", "--password s,3/&", "--password=s,3/&"] {
        // These hide the host's own login and shell.
        let stub = format!(
            "test() {{ :; }}; command() {{ false; }}; cat() {{ printf '%s\\n' --tls '-u q {option}'; }}; \
             mongo() {{ read -r typed; echo \"$typed: $# $1 $2 $3 $4\"; }}"
        );
        let output = run(script, &stub, Values::new("rs0", "n1"), Path::new("/data"));
        assert_eq!(output.stdout, b"s,3/&: 7 --quiet --tls -u q\n", "{option}");
    }
}

#[test]
fn a_consul_server_that_was_down_for_over_a_week_is_explained_and_can_start_alone() {
    const NO_SETTINGS: &str = "tail() { :; }";
    let file = SystemFile::load("consul").unwrap();
    let cause = file.causes.iter().find(|it| it.name == "down-too-long").unwrap();
    let data = tempfile::tempdir().unwrap();
    let run = |script| run(script, NO_SETTINGS, Values::new("dc1", "n1"), data.path()).status;
    let (metadata, when) = (data.path().join("server_metadata.json"), cause.when.as_ref().unwrap());
    assert!(!run(when).success(), "an older Consul writes no such file");
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (hours, applies) in [(167, false), (169, true)] {
        let text = format!("{{\"last_seen_unix\":{}}}", now - hours * 3600);
        std::fs::write(&metadata, text).unwrap();
        assert_eq!(run(when).success(), applies, "{hours}");
    }
    assert!(consul_alone(data.path(), 70).is_some() && !metadata.exists());
}

/// Prepares a start alone, in which Consul recovers `data` up to `index`. Returns the index that it starts from.
fn consul_alone(data: &Path, index: u64) -> Option<u64> {
    let file = SystemFile::load("consul").unwrap();
    let before = file.scripts().into_iter().find(|it| it.setting == "[alone] before").unwrap();
    let snapshot = data.join(format!("raft/snapshots/3-{index}-9"));
    std::fs::create_dir_all(data.join("raft")).unwrap();
    std::fs::write(data.join("node-id"), "a1").unwrap();
    let stub = format!(
        "date() {{ echo 1735689600; }}; consul() {{ mkdir -p '{0}'; rm -f '{0}/../../peers.json'; \
         echo '\"Index\":{index}' >'{0}/meta.json'; }}",
        snapshot.display()
    );
    run(before, &stub, Values::new("dc1", "n1"), data).status.success().then(|| {
        let meta = std::fs::read_to_string(snapshot.join("meta.json")).unwrap();
        meta.trim().strip_prefix("\"Index\":").unwrap().parse().unwrap()
    })
}

#[test]
fn a_consul_survivor_skips_indexes_unless_it_has_recovered_less_than_was_read() {
    for (recovered, start) in [(90, Some(1_000_000_090)), (80, Some(1_000_000_080)), (70, None)] {
        let data = tempfile::tempdir().unwrap();
        let newest = data.path().join("raft/snapshots/3-80-1");
        std::fs::create_dir_all(&newest).unwrap();
        std::fs::write(newest.join("state.bin"), "").unwrap();
        std::fs::write(newest.join("meta.json"), "\"Size\":0,").unwrap();
        assert_eq!(consul_alone(data.path(), recovered), start);
    }
}

#[test]
fn a_zookeeper_survivor_skips_the_epochs_that_it_may_have_missed() {
    let file = SystemFile::load("zookeeper").unwrap();
    let before = file.scripts().into_iter().find(|it| it.setting == "[alone] before").unwrap();
    let data = tempfile::tempdir().unwrap();
    let (accepted, config) = (data.path().join("version-2/acceptedEpoch"), data.path().join("cfg"));
    std::fs::create_dir(data.path().join("version-2")).unwrap();
    std::fs::write(&accepted, "7").unwrap();
    std::fs::write(&config, "").unwrap();
    let stub = format!("realpath() {{ echo '{}'; }}", config.display());
    assert!(run(before, &stub, Values::new("zk", "n1"), data.path()).status.success());
    assert_eq!(std::fs::read_to_string(accepted).unwrap(), "1007");
}
