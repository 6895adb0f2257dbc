//! The shipped system files, on the real programs, and the mistakes in a file that `system test` finds.

use quorate_attest::shell;
use quorate_harness::namespaces::Namespaces;
use quorate_tests::{binary, manual};
use serde_json::Value;

fn shipped(name: &str) -> String {
    manual::page(&format!("../deploy/systems/{name}.toml"))
}

/// Runs `system test`, and returns its exit code and its report.
fn test(arguments: &[&str]) -> (Option<i32>, Value) {
    let output = binary::run(&[&["system", "test", "-o", "json"], arguments].concat(), None);
    let report = serde_json::from_slice(&output.stdout);
    (output.status.code(), report.unwrap_or_else(|_| panic!("{}", manual::transcript(&output))))
}

fn passes(name: &str) {
    let (code, report) = test(&[name]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(7)), "{report:#}");
    let seed = fastrand::u32(..).to_string();
    let (code, report) = test(&[name, "--histories", "2", "--seed", &seed, "--shrink", "0"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(2)), "{report:#}");
}

/// Runs `system test` with these `arguments` on a shipped file with one replacement.
fn test_changed(
    name: &str,
    (right, wrong): (&str, &str),
    arguments: &[&str],
) -> (Option<i32>, Value) {
    let (text, folder) = (shipped(name), tempfile::tempdir().expect("a directory"));
    assert!(text.contains(right), "{right}");
    let file = folder.path().join("changed.toml");
    std::fs::write(&file, text.replace(right, wrong)).expect("the file");
    test(&[&[&*file.to_string_lossy()], arguments].concat())
}

/// Runs `steps` on such a file, and returns the requirement that fails.
fn failure_of(name: &str, change: (&str, &str), steps: &str) -> Value {
    let (code, mut report) = test_changed(name, change, &["--steps", steps, "--within", "90s"]);
    assert_eq!(code, Some(3), "{report:#}");
    report["results"][0]["requirement"].take()
}

#[test]
fn each_file_is_accepted_by_init() {
    for name in ["consul", "galera", "mongodb", "zookeeper"] {
        let place = tempfile::tempdir().expect("a directory");
        let folder = place.path().join("prod");
        let init =
            ["init", &folder.to_string_lossy(), "--network=example.org/prod", "--cluster=kv"];
        let system = ["--system", name, "--members=n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3"];
        drop(binary::stdout_of(&[&init[..], &system].concat(), None));
        let copy = std::fs::read_to_string(folder.join("agent-n1/system-file.toml"));
        let copy = copy.expect("the agent's copy");
        assert_eq!(copy, shipped(name), "{name}");
    }
}

#[test]
fn the_readme_shows_lines_of_galeras_file() {
    let (readme, file) = (manual::page("../README.md"), shipped("galera"));
    let block = readme.split_once("```toml\n").and_then(|(_, rest)| rest.split_once("```"));
    for line in block.expect("a TOML block").0.lines() {
        assert!(file.lines().any(|own| own == line), "{line}");
    }
}

#[test]
#[ignore = "needs MariaDB and Galera"]
fn galera_passes_the_checks_and_random_histories() {
    passes("galera");
}

#[test]
#[ignore = "needs MariaDB and Galera"]
fn galera_recovers_when_its_last_host_reboots_during_the_coordinators_recovery() {
    for steps in [
        "shared, lag n1, off n2 n3, midway-reboot-collected, declare-dead",
        "shared, lose n1 n3, midway-reboot-applied, serve",
    ] {
        let (code, report) = test(&["galera", "--steps", steps]);
        assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
        assert!(report["results"][0]["skippedSteps"].is_null(), "{report:#}");
    }
}

/// Galera would restore the view of n1 and n2, and then go on from the older data of n3.
#[test]
#[ignore = "needs MariaDB and Galera"]
fn galera_loses_no_write_when_two_members_return_to_one_that_lags() {
    let (code, report) = test(&["galera", "--steps", "dedicated, lag n3, off n1 n2, recover"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "five minutes, mostly the default charter's waits; needs root, iproute2, jq, MariaDB and Galera"]
fn galera_keeps_every_write_when_operators_follow_the_page_for_two_lost_hosts() {
    let hosts = Namespaces::new(3).expect("network namespaces");
    let file: toml::Table = shipped("galera").parse().expect("TOML");
    let mut settings = Vec::new();
    for at in 0..3 {
        let (n, name, address) = (at + 1, hosts.name(at), hosts.address(at));
        settings.push(format!("NAMESPACE[{n}]={name} ADDRESS[{n}]={address}"));
    }
    for key in ["create", "setup", "write", "read"] {
        let command = shell::command([file["test"][key].as_str().expect("a command")]);
        settings.push(format!("TEST_{}={command}", key.to_uppercase()));
    }
    let scripts = [
        "disaster/recover/shared/hosts",
        "operations/notify/outage/receiver",
        "disaster/declare_dead/printed",
        "disaster/declare_dead/galera",
    ];
    manual::run_script(&scripts, &settings.join("\n"), "20m");
}

#[test]
#[ignore = "needs MariaDB and Galera"]
fn five_galera_members_found_their_cluster() {
    let (code, report) = test(&["galera", "--steps", "shared-five, doctor"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs MariaDB and Galera"]
fn galera_loses_no_write_to_a_majority_of_older_disks() {
    let (code, report) = test(&["galera", "--steps", "dedicated, older n1 n2, recover"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs consul"]
fn consul_loses_no_write_to_foreign_data_with_a_higher_index() {
    let (code, report) = test(&["consul", "--steps", "dedicated, foreign n1, recover"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs consul"]
fn consul_loses_no_write_to_a_foreign_log_beside_its_own_id() {
    let other_id = r#"rm -rf {data}/raft {data}/serf && export CONSUL_HTTP_ADDR=127.0.0.1:8500
consul agent -node-id="$(cat /proc/sys/kernel/random/uuid)""#;
    let change =
        ("rm -rf {data}/* && export CONSUL_HTTP_ADDR=127.0.0.1:8500\nconsul agent", other_id);
    let (code, report) =
        test_changed("consul", change, &["--steps", "dedicated, foreign n1, recover"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs Debian's zookeeper"]
fn zookeeper_loses_no_write_to_foreign_files_beside_its_id() {
    let change = ("-mindepth 1 -delete", "-mindepth 1 ! -name quorate-id -delete");
    let (code, report) =
        test_changed("zookeeper", change, &["--steps", "dedicated, foreign n1, recover"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs consul"]
fn consul_passes_the_checks_and_random_histories() {
    passes("consul");
}

#[test]
#[ignore = "needs mongod, and mongosh or mongo"]
fn mongodb_passes_the_checks_and_random_histories() {
    passes("mongodb");
}

#[test]
#[ignore = "needs Debian's zookeeper"]
fn zookeeper_passes_the_checks_and_random_histories() {
    passes("zookeeper");
}

/// The two new hosts can go on without the survivor only if both have the full server list.
#[test]
#[ignore = "needs Debian's zookeeper"]
fn zookeeper_grows_back_on_new_hosts_and_then_spares_its_survivor() {
    let (code, report) =
        test(&["zookeeper", "--steps", "dedicated, lose n2 n3, recover, doctor, cut n1, serve"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

/// With the old host as a fourth voter, two members would be no majority.
#[test]
#[ignore = "needs mongod, and mongosh or mongo"]
fn mongodb_drops_a_host_that_is_replaced_at_once() {
    let (code, report) =
        test(&["mongodb", "--steps", "dedicated, lose n2, recover, cut n2, serve"]);
    assert_eq!((code, &report["passed"]), (Some(0), &Value::from(1)), "{report:#}");
}

#[test]
#[ignore = "needs consul"]
fn a_position_that_does_not_count_writes_is_caught() {
    assert_eq!(
        failure_of("consul", ("last_log_index", "last_log_term"), "dedicated, compare"),
        "position"
    );
}

#[test]
#[ignore = "needs consul"]
fn positions_that_differ_between_members_are_caught() {
    let local = ("\"position=\" $3", "\"position=\" ($3 + 10000 * substr(\"{member}\", 2))");
    assert_eq!(failure_of("consul", local, "dedicated, compare"), "position");
}

#[test]
#[ignore = "needs consul"]
fn a_probe_that_cannot_fail_is_caught() {
    for wrong in ["\"curl -m 1 {address} || true\"", "\"tcp://{address}\""] {
        let probe = ("\"http://{address}/v1/status/leader?stale\"", wrong);
        assert_eq!(failure_of("consul", probe, "dedicated, hang n2, recover"), "probe", "{wrong}");
    }
}

#[test]
#[ignore = "needs consul"]
fn a_missing_step_of_the_start_alone_is_caught() {
    let step = ("only_peer {host} >{data}/raft/peers.json", "true");
    assert_eq!(failure_of("consul", step, "dedicated, off n2 n3, serve"), "bounded-time");
}

#[test]
#[ignore = "needs MariaDB and Galera"]
fn galera_with_a_stopped_position_that_is_always_1_is_caught() {
    let steps = "shared, lag n1, off n1 n2 n3, on, recover";
    assert_eq!(failure_of("galera", ("position=$seqno", "position=1"), steps), "position");
}
