//! `system test` names the mistakes in a file, and helps to debug them.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use serde_json::Value;

use super::Place;
use crate::support::{RunOutput, text};

const ETCD: &str = include_str!("etcd.toml");

/// Runs `steps` on `file`, which must fail them, and returns the result.
fn failure_of(file: &str, steps: &str) -> Value {
    let place = Place::new();
    place.file("system.toml", file);
    let run = place.test("system.toml", steps, None).args(["-o", "json"]).output();
    let run = RunOutput::from(run.expect("a run"));
    assert_eq!((run.code, run.err.as_str()), (Some(3), ""), "{}", run.out);
    serde_json::from_str::<Value>(&run.out).expect("JSON")["results"][0].take()
}

#[track_caller]
fn assert_has(result: &Value, field: &str, part: &str) {
    assert!(result[field].as_str().is_some_and(|text| text.contains(part)), "{part}: {result:#}");
}

/// Returns the file of a fake system, with a real start command and one for the test.
fn fake(real: &str, for_test: &str) -> String {
    format!(
        "data = '/var/lib/fake'\ncommand = '{real}'\nprobe = 'false {{host}}'\n\
         [read]\nparticipating = 'true'\nposition = 'echo 1'\n[alone]\nbefore = 'true'\n\
         [test]\nwrite = 'echo {{key}}'\nread = 'true'\ncommand = '{for_test}'\n"
    )
}

#[test]
#[ignore = "needs user namespaces and iproute2"]
fn a_real_command_that_cannot_run_fails_although_the_test_has_its_own() {
    for real in ["/no/such/program", "env A=1 /no/such/program"] {
        let result = failure_of(&fake(real, "sleep 1000"), "serve");
        assert_has(&result, "cause", "/no/such/program");
        assert_has(&result, "remedy", "`command`, in line 2");
    }
}

#[test]
#[ignore = "needs user namespaces and iproute2"]
fn a_failed_start_shows_the_line_of_its_log_with_the_cause() {
    let start = "sleep 0; seq 500; echo ERROR: no socket; seq 30; false";
    let result = failure_of(&fake("true", start), "serve");
    let lines = result["causeLines"].as_array().unwrap();
    assert!(lines.contains(&"ERROR: no socket".into()) && lines.len() < 20, "{result:#}");
}

#[test]
#[ignore = "needs user namespaces and iproute2"]
fn a_failed_deployment_stays_open_for_a_shell_until_enter() {
    let place = Place::new();
    let mut test = place.test(text(&place.system("echo {member} >/tmp/own; false")), "serve", None);
    test.arg("--keep-open").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = test.spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let offer = lines.find(|line| line.ends_with("HOST [COMMAND]")).unwrap_or_default();
    let on_n2 = || {
        let command = offer.replace("HOST [COMMAND]", "n2 cat /tmp/own");
        RunOutput::from(place.command("sh", None).args(["-c", &command]).output().unwrap())
    };
    let open = on_n2();
    child.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(3));
    assert_eq!(open.out, "n2\n", "{}", open.err);
    assert_ne!(on_n2().code, Some(0));
}

#[test]
#[ignore = "needs user namespaces, iproute2 and etcd"]
fn a_command_with_the_wrong_answer_is_named_before_any_fault() {
    let result = failure_of(&ETCD.replace("{data}/member", "{data}/raft.db"), "crash n1");
    assert_has(&result, "cause", "on a cluster that works, `has_data` exited with 1");
    assert_has(&result, "remedy", "in line 9");
}

#[test]
#[ignore = "needs user namespaces, iproute2 and etcd"]
fn a_wrong_join_is_named_while_its_agent_still_tries() {
    let (start, rest) = ETCD.split_once("[join]").unwrap();
    // A fake stands in for a member that runs and waits to be added.
    let start = start.replace("exec etcd", "test ! -e /etc/waits || exec sleep 1000\nexec etcd");
    let join = "[join]\nbefore = 'touch /etc/waits'\narguments = ['--initial-cluster-state=existing']\n\
                on_survivor = 'ask {survivor_address} member add --no-such-flag'\n";
    let file = [start.as_str(), join, &rest[rest.find("[test]").unwrap()..]].concat();
    let result = failure_of(&file, "dedicated, erase n2, recover");
    assert_has(&result, "cause", "after its rejoin began");
    assert_has(&result, "cause", "unknown flag: --no-such-flag");
    assert_has(&result, "remedy", "[join] on_survivor");
}

#[test]
#[ignore = "needs user namespaces, iproute2 and etcd"]
fn a_member_with_two_directories_rejoins_and_the_report_says_what_is_left() {
    let place = Place::new();
    place.file("system.toml", ETCD);
    let mut test = place.test("system.toml", "dedicated, erase n2, recover", None);
    let run = RunOutput::from(test.arg("--keep-logs").output().unwrap());
    assert_eq!(run.code, Some(0), "{}{}", run.out, run.err);
    assert!(run.err.contains("step: erase n2"), "{}", run.err);
    let (_, left) = run.out.split_once("Not covered").unwrap();
    assert!(left.contains("[alone]") && !left.contains("[join]"), "{left}");
    let logs = fs::read_dir(place.path("logs")).unwrap().next().unwrap().unwrap().path();
    let read = |name| fs::read_to_string(logs.join(name)).unwrap();
    let erases = |line: &str| line.contains("/srv/store-b") && line.contains("-delete");
    assert!(read("commands.log").lines().any(erases));
    let query = "quorate status --timeout 4s -o json";
    assert!(read("details.log").contains(query) && !read("commands.log").contains(query));
}
