//! Stops and power-offs of real etcd members, as `init` sets them up. Each test is a script in this folder.

use std::path::Path;

use quorate_tests::{manual, ports};

fn run(name: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/disaster");
    let source = |name: &str| format!("source '{}/{name}.sh'", folder.display());
    let script = [
        format!("PORT={}", ports::block(40)),
        source("join/prelude"),
        source("recover/shared/prelude"),
        source(&format!("stops/{name}")),
        "stop_all".to_owned(),
    ];
    let said = manual::transcript(&manual::run_within(&script, "10m"));
    assert!(said.contains("\npassed\n"), "{name} ended early:\n{said}");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_hold_ends_and_is_signed_only_when_nothing_of_the_member_remains() {
    run("hold");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_device_that_is_slower_than_the_actions_deadline_fences_its_member() {
    run("slow_device");
}
