//! Limits and restarts of real Redis servers and of etcd.

use quorate_harness::deployment::Deployment;
use quorate_harness::{poll, ports, wait_until};
use quorate_tests::binary;
use rustix::process::{Pid, Signal, kill_process};

use super::{
    MEMBERS, Operators, PAUSE, Site, WITHIN, append, assert_effective, assert_fails, redis, run,
};

/// Stores 20 MB in a member.
fn fill(site: &Site, at: usize) {
    assert_eq!(site.redis(at, &["setrange", "leak", "20000000", "x"]), "20000001");
}

fn limit(site: &Site, at: usize, name: &str) -> String {
    site.redis(at, &["config", "get", name]).lines().last().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "needs redis-server"]
fn a_memory_limit_that_does_not_help_is_taken_back_and_one_that_does_stays() {
    let site = Site::new(&["s39"]);
    fill(&site, 0);
    assert_eq!(site.redis(0, &["config", "set", "maxmemory", "5000000"]), "OK");
    assert!(site.redis(0, &["set", "key", "value"]).starts_with("OOM"));
    let set = |value: u64| {
        site.operators().one(&format!("set-limits member:n1 --playbook s39 --param value={value}"))
    };
    assert_fails(set(10_000_000), "the change was undone");
    assert_eq!(limit(&site, 0, "maxmemory"), "5000000");
    assert_effective(set(200_000_000));
    assert!(site.accepts_writes(0));
    assert_eq!(limit(&site, 0, "maxmemory"), "200000000");
    assert!(!site.data_dir(0).join("undo/limit-memory.json").exists());

    site.operators().ack("2");
    let beyond = site.operators().two("set-limits member:n2 --param limit=memory --param value=9");
    assert_fails(beyond, "a whole number from 1000000 to 8000000000");
    assert_eq!(limit(&site, 1, "maxmemory"), "0");
}

#[test]
#[ignore = "needs redis-server"]
fn an_agent_that_crashes_during_a_trial_takes_the_limit_back() {
    let mut site = Site::bare(&["s39"]);
    site.prefix.push("QUORATE__ACTION__EXECUTE_MS=600000".into());
    site.prefix.push("QUORATE__ADAPTER__HOST__STABLE_MS=100000".into());
    site.configure(0, &site.redis_example(0));
    site.operators().await_members();
    assert_eq!(site.redis(0, &["config", "set", "maxmemory", "1"]), "OK");
    site.operators().create("set-limits member:n1 --playbook s39 --param value=200000000", &[]);
    wait_until("it is on trial", WITHIN, || limit(&site, 0, "maxmemory") == "200000000");
    site.restart_agent(0);
    assert_eq!(site.operators().await_end("1"), "INEFFECTIVE");
    assert_eq!(limit(&site, 0, "maxmemory"), "1");
    assert!(!site.data_dir(0).join("undo/limit-memory.json").exists());
}

#[test]
#[ignore = "needs redis-server"]
fn a_leaking_member_is_restarted_and_then_limited() {
    // The share of 20 MB that the member uses.
    const USED: &str =
        "redis-cli -p $1 info memory | awk -F: '/^used_memory:/ { print int($2 / 200000) }'";
    let (site, s32) = Site::measuring("s32", "memory-used-percent", USED);
    let used = || {
        let info = site.redis(1, &["info", "memory"]);
        let line = info.lines().find_map(|line| line.strip_prefix("used_memory:"));
        line.and_then(|bytes| bytes.trim().parse::<u64>().ok()).expect("its memory")
    };
    // A restart would lose keys, which this server does not save. A cached script is only memory.
    let script = "head -c 21000000 /dev/zero | tr '\\0' ' '";
    run(&["sh", "-c", &format!("{script} | redis-cli -p {} -x script load", site.guarded.port(1))]);
    // Agents propose the restart, which needs an operator because the member still answers.
    let deployment = &site.guarded.deployment;
    let proposed = poll(WITHIN, || {
        std::thread::sleep(PAUSE);
        Some(deployment.json(&["proposal", "list"])["proposals"][0]["id"].as_str()?.to_owned())
    });
    let id = proposed.expect("a proposal");
    assert!(used() > 20_000_000);
    let approved = deployment.quorate(&["vote", "approve", &id, "--confirm", "--wait=3m"]);
    assert_effective(site.operators().outcome(&approved));
    assert!(used() < 10_000_000);
    assert_effective(
        site.operators()
            .two(&format!("set-limits member:n2 --playbook {s32} --param value=9000000")),
    );
    site.redis(1, &["setrange", "leak", "20000000", "x"]);
    assert!(site.redis(1, &["append", "leak", "x"]).starts_with("OOM"));
}

#[test]
#[ignore = "needs redis-server"]
fn events_propagate_again_after_a_restart_and_a_larger_queue() {
    let site = Site::new(&["s30"]);
    assert_eq!(site.redis(2, &["acl", "setuser", "default", "resetchannels"]), "OK");
    assert!(site.redis(2, &["publish", "news", "a"]).starts_with("NOPERM"));
    assert_effective(site.operators().one("restart member:n3 --playbook s30"));
    let _subscriber = site.client(2, &["subscribe", "news"], "news.log");
    let received = || std::fs::read(site.dir.path().join("news.log")).expect("its output");
    wait_until("an event is sent", WITHIN, || site.redis(2, &["publish", "news", "first"]) == "1");
    wait_until("it arrives", WITHIN, || received().ends_with(b"first\n"));

    assert_eq!(site.redis(2, &["config", "set", "client-query-buffer-limit", "1mb"]), "OK");
    let port = site.guarded.port(2);
    let large = format!("head -c 3000000 /dev/zero | redis-cli -p {port} -x publish news || true");
    assert_ne!(run(&["sh", "-c", &large]), "1");
    assert_effective(
        site.operators().two("set-limits member:n3 --playbook s30 --param value=8000000"),
    );
    assert!(received().ends_with(b"first\n"));
    assert_eq!(run(&["sh", "-c", &large]), "1");
    wait_until("the large event arrives", WITHIN, || received().len() > 3_000_000);
}

/// A Redis server that daemonizes, shut down when dropped.
struct Cache(u16);

impl Drop for Cache {
    fn drop(&mut self) {
        redis(self.0, &["shutdown", "nosave"]);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_cache_that_is_down_is_restarted_and_one_that_works_is_not() {
    let mut site = Site::bare(&["s28"]);
    let (cache, dir) = (Cache(ports::block(1)), site.dir.path().display().to_string());
    let (port, config) = (cache.0, format!("{dir}/cache.conf"));
    let settings = format!(
        "bind 127.0.0.1\nport {port}\ndaemonize yes\nsave ''\ndir {dir}\npidfile cache.pid\n"
    );
    std::fs::write(&config, settings).expect("a configuration");
    let tables = super::example("redis").replace("6379", &port.to_string());
    site.configure(
        0,
        &tables.replace("/etc/redis/redis.conf", &config).replace("/var/log/redis", "logs"),
    );
    site.operators().await_members();
    run(&["redis-server", &config]);
    wait_until("the cache serves", WITHIN, || redis(port, &["set", "key", "kept"]) == "OK");

    let restart = "restart-dependency dependency:redis --executor n1";
    let pid = || std::fs::read_to_string(format!("{dir}/cache.pid")).ok();
    let first = pid();
    assert_fails(site.operators().two(restart), "dependency:redis works");
    assert_eq!(pid(), first);

    redis(port, &["shutdown", "save"]);
    assert_ne!(redis(port, &["ping"]), "PONG");
    site.operators().ack("1");
    assert_effective(site.operators().one(&format!("{restart} --playbook s28")));
    assert_eq!(redis(port, &["get", "key"]), "kept");

    // It refuses writes, and its restart loses the key that was not saved.
    assert_eq!(redis(port, &["set", "unsaved", "lost"]), "OK");
    assert_eq!(redis(port, &["config", "set", "min-replicas-to-write", "1"]), "OK");
    site.operators().ack("2");
    assert_fails(site.operators().one(restart), "its count fell");
    assert_eq!(site.operators().state("3"), "HARMFUL");
}

/// Kills the members that the agents of a deployment have started.
struct Members<'a>(&'a Deployment);

impl Drop for Members<'_> {
    fn drop(&mut self) {
        for pid in MEMBERS.iter().filter_map(|member| Pid::from_raw(self.0.pid(member)?)) {
            let _ended = kill_process(pid, Signal::KILL);
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_limit_that_harms_etcd_is_taken_back() {
    let (dir, first) = (tempfile::tempdir().expect("a directory"), ports::block(6));
    let members = [0, 1, 2].map(|at| format!("n{}=127.0.0.1:{}", at + 1, first + 2 * at)).join(",");
    let options = ["--network", "example.org/kv", "--cluster", "kv", "--adapter", "etcd"];
    let options = [&options[..], &["--members", &members]].concat();
    let deployment = Deployment::start(&binary::quorate(), dir.path(), &options);
    let tables = r#"
        [adapter.host]
        settle_ms = 8000
        stable_ms = 2000
        [adapter.host.limit.files]
        get = ["sh", "-c", "prlimit --pid $(cut -d ' ' -f 1 data/member.pid) --nofile --noheadings -o SOFT"]
        set = ["sh", "-c", "prlimit --pid $(cut -d ' ' -f 1 data/member.pid) --nofile={value}:"]
        min = 1
        max = 1000
    "#;
    append(&deployment.agent_config("n1"), tables);
    let _members = Members(&deployment);
    let _agents = MEMBERS.map(|member| deployment.run(&[], "agent", member));
    for member in MEMBERS {
        let config = deployment.agent_config(member).display().to_string();
        let start = || deployment.quorate(&["agent", "start-member", "--config", &config]);
        wait_until("etcd starts", WITHIN, || start().status.success());
    }
    let operators = Operators(&deployment);
    operators.await_members();
    let pid = deployment.pid("n1").expect("a pid file").to_string();
    let files = || run(&["prlimit", "--pid", &pid, "--nofile", "--noheadings", "-o", "SOFT"]);
    let before = files();

    assert_fails(operators.two("set-limits member:n1 --param value=3"), "the member worked before");
    assert_eq!(files(), before);
    operators.ack("1");
    operators.await_members();
    assert_effective(operators.two("set-limits member:n1 --param value=900"));
    assert_eq!(files(), "900");
}
