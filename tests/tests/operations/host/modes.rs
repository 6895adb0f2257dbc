//! Halts, throttles and quiesces of real Redis servers.

use std::path::Path;

use quorate_harness::wait_until;
use quorate_tests::manual;
use rustix::process::{Pid, Signal, kill_process};

use super::{Site, WITHIN, assert_effective, assert_fails, run};

/// Returns the timers that an agent of this test has started for `file`.
fn timers(file: &Path) -> Vec<Pid> {
    let wanted = format!("quorate\0agent\0undo-timer\0--\0{}\0", file.display());
    let processes = std::fs::read_dir("/proc").expect("/proc").flatten();
    let own = processes.filter(|it| {
        std::fs::read(it.path().join("cmdline")).is_ok_and(|line| line == wanted.as_bytes())
    });
    own.filter_map(|it| Pid::from_raw(it.file_name().to_str()?.parse().ok()?)).collect()
}

#[test]
#[ignore = "needs redis-server"]
fn a_halt_refuses_writes_on_every_member_until_it_is_resumed() {
    let mut site = Site::new(&["s9"]);
    // n3 has a setting of its own, which must come back.
    assert_eq!(site.redis(2, &["config", "set", "min-replicas-to-write", "7"]), "OK");
    // The same entry gives another state on n2.
    assert_eq!(site.redis(1, &["set", "state", "5"]), "OK");
    assert_eq!([0, 1].map(|at| site.redis(at, &["incr", "state"])), ["1", "6"]);
    assert_effective(site.operators().two("halt cluster:cache --playbook s9"));
    site.restart_agent(0);
    for at in 0..3 {
        assert!(site.redis(at, &["incr", "state"]).starts_with("NOREPLICAS"));
    }
    assert_eq!([0, 1].map(|at| site.redis(at, &["get", "state"])), ["1", "6"]);
    let status = || manual::transcript(&site.operators().0.quorate(&["status"]));
    let halted = status();
    assert!(halted.contains("is halted (writes) by decision 1, on n1, n2, n3"), "{halted}");
    assert!(halted.contains("create resume cluster:cache --param mode=writes"), "{halted}");
    assert!(!halted.contains("no remediation in effect"), "{halted}");
    assert_effective(site.operators().two("resume cluster:cache --playbook s9"));
    assert!(status().contains("no remediation in effect"));
    assert!(site.accepts_writes(0) && site.accepts_writes(1));
    assert!(site.redis(2, &["config", "get", "min-replicas-to-write"]).ends_with("\n7"));
}

#[test]
#[ignore = "needs redis-server"]
fn a_halted_redistribution_moves_no_key_while_writes_go_on() {
    let site = Site::new(&["s5"]);
    let port = site.guarded.port(1).to_string();
    let migrate = |more: &[&str]| {
        site.redis(0, &[&["migrate", "127.0.0.1", &port, "key", "0", "60000"], more].concat())
    };
    let copies = || [0, 1].map(|at| site.redis(at, &["get", "key"]));
    assert!(site.accepts_writes(0));
    assert_eq!(migrate(&["copy"]), "OK");
    assert_eq!(site.redis(1, &["setrange", "key", "0", "damage"]), "6");

    assert_effective(site.operators().two("halt cluster:cache --playbook s5"));
    assert!(site.accepts_writes(0));
    assert!(migrate(&["replace"]).starts_with("NOPERM"));
    assert_eq!(copies(), ["value", "damage"], "both copies stay");
    assert_effective(site.operators().two("resume cluster:cache --playbook s5"));
    assert_eq!(migrate(&["replace"]), "OK");
    assert_eq!(copies(), ["", "value"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_throttle_refuses_the_load_and_admits_other_traffic() {
    const SCRIPT: &str = "for i = 1, 3000000 do end return 'done'";
    // The share of one second that the member spends in scripts.
    const BUSY: &str = "usec() { redis-cli -p $1 info commandstats | sed -n 's/^cmdstat_eval:.*,usec=\\([0-9]*\\).*/\\1/p'; }
        a=$(usec $1); sleep 1; b=$(usec $1); echo $(( (${b:-0} - ${a:-0}) / 10000 ))";
    let (site, s31) = Site::measuring("s31", "cpu-percent", BUSY);
    let load = || site.redis(1, &["eval", SCRIPT, "0"]);
    let flood = ["-r", "-1", "-i", "0.01", "eval", SCRIPT, "0"];
    let mut clients = [(); 4].map(|()| site.client(1, &flood, "flood.log"));
    assert_eq!(site.operators().await_end("1"), "EFFECTIVE");
    assert_eq!(run(&["sh", "-c", BUSY, "sh", &site.guarded.port(1).to_string()]), "0");
    assert!(clients.iter_mut().all(|client| client.ended().is_none()), "the flood goes on");
    assert!(load().starts_with("NOPERM") && site.accepts_writes(1));
    drop(clients);
    let file = site.data_dir(1).join("undo/mode-throttle.json");
    assert_eq!(timers(&file).len(), 1);

    assert_effective(site.operators().two(&format!("resume member:n2 --playbook {s31}")));
    assert_eq!(load(), "done");
    wait_until("the timer ends", WITHIN, || timers(&file).is_empty());
    site.operators().ack("2");
    let endless = site.operators().two("throttle member:n2");
    assert_fails(endless, "--param for-ms=N");
    assert_eq!(load(), "done");
}

#[test]
#[ignore = "needs redis-server"]
fn a_mode_whose_undo_cannot_start_is_not_enabled() {
    let mut site = Site::bare(&[]);
    let tables = site.redis_example(0).replace("disable = [\"", "disable = [\"missing-");
    site.configure(0, &tables);
    site.operators().await_members();
    let quiesced = site.operators().two("quiesce member:n1 --param for-ms=600000");
    assert_fails(quiesced, "is not an executable file");
    assert!(site.accepts_writes(0));
}

#[test]
#[ignore = "needs redis-server"]
fn a_throttle_that_also_refuses_other_traffic_is_undone() {
    let mut site = Site::bare(&[]);
    let tables = site.redis_example(0).replace(r#""-@scripting""#, r#""-@scripting", "-get""#);
    let tables = tables.replace(r#""+@scripting""#, r#""+@scripting", "+get""#);
    site.prefix.push("QUORATE__ACTION__EXECUTE_MS=30000".into());
    site.configure(0, &tables);
    site.operators().await_members();
    assert!(site.accepts_writes(0));
    let throttled = site.operators().two("throttle member:n1 --param for-ms=600000");
    assert_fails(throttled, "the change was undone");
    assert_eq!(site.redis(0, &["get", "key"]), "value");
    assert_eq!(site.redis(0, &["eval", "return 1", "0"]), "1");
}

#[test]
#[ignore = "needs redis-server"]
fn a_second_quiesce_replaces_the_time_and_keeps_the_value_from_before_the_first() {
    let site = Site::new(&[]);
    let setting = || site.redis(0, &["config", "get", "min-replicas-to-write"]);
    assert_eq!(site.redis(0, &["config", "set", "min-replicas-to-write", "7"]), "OK");
    assert_effective(site.operators().two("quiesce member:n1 --param for-ms=3600000"));
    assert!(setting().ends_with("\n1000"));
    site.operators().ack("1");
    assert_effective(site.operators().two("quiesce member:n1 --param for-ms=15000"));
    wait_until("it ends", WITHIN, || setting().ends_with("\n7"));
    let file = site.data_dir(0).join("undo/mode-writes.json");
    wait_until("both timers end", WITHIN, || timers(&file).is_empty());
}

#[test]
#[ignore = "needs redis-server"]
fn a_quiesce_ends_although_its_agent_never_returns() {
    let mut site = Site::bare(&["s42"]);
    // The agent is killed while its command, which has had its effect, still runs.
    let enable =
        r#"["redis-cli", "-e", "-p", "PORT", "config", "set", "min-replicas-to-write", "1000"]"#;
    let slow =
        r#"["sh", "-c", "redis-cli -p PORT config set min-replicas-to-write 1000; sleep 600"]"#;
    let port = site.guarded.port(0).to_string();
    let [enable, slow] = [enable, slow].map(|words| words.replace("PORT", &port));
    let tables = site.redis_example(0);
    assert!(tables.contains(&enable));
    site.configure(0, &tables.replace(&enable, &slow));
    site.operators().await_members();

    site.operators().second_vote("quiesce member:n1 --playbook s42 --param for-ms=10000", &[]);
    wait_until("writes are refused", WITHIN, || !site.accepts_writes(0));
    site.guarded.kill_agent(0);
    assert!(!site.accepts_writes(0));
    wait_until("writes are accepted again", WITHIN, || site.accepts_writes(0));
    let file = site.data_dir(0).join("undo/mode-writes.json");
    wait_until("the timer ends", WITHIN, || !file.exists() && timers(&file).is_empty());
    // The time limit ends the mode, but only a report or an abandon frees the slot.
    let state = site.operators().state("1");
    assert!(["CERTIFIED", "EXECUTING"].contains(&state.as_str()), "{state}");

    site.restart_agent(0);
    assert_eq!(site.operators().await_end("1"), "INEFFECTIVE");
    assert!(site.accepts_writes(0), "it is not repeated");
}

#[test]
#[ignore = "needs redis-server"]
fn an_agent_restarts_a_timer_that_died_with_it() {
    let mut site = Site::new(&["s42"]);
    assert_effective(site.operators().two("quiesce member:n1 --playbook s42 --param for-ms=30000"));
    site.guarded.kill_agent(0);
    let file = site.data_dir(0).join("undo/mode-writes.json");
    let [timer] = timers(&file)[..] else { panic!("one timer runs") };
    kill_process(timer, Signal::KILL).expect("it is killed");
    wait_until("the timer is gone", WITHIN, || timers(&file).is_empty());
    assert!(!site.accepts_writes(0));
    site.restart_agent(0);
    wait_until("writes are accepted again", WITHIN, || site.accepts_writes(0));
}

#[test]
#[ignore = "needs redis-server and jq"]
fn the_how_to_quiesces_halts_and_resumes() {
    let site = Site::new(&["s9"]);
    site.follow("Halt, quiesce or throttle");
    assert_eq!(["1", "2", "3"].map(|number| site.operators().state(number)), ["EFFECTIVE"; 3]);
    wait_until("writes are accepted", WITHIN, || (0..3).all(|at| site.accepts_writes(at)));
}
