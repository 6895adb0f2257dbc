//! One deployment through a long past, on real etcd, with a network namespace for each host.

use std::path::Path;

use quorate_harness::namespaces::Namespaces;
use quorate_tests::manual;

const HOSTS: u8 = 6;

#[test]
#[ignore = "five minutes; needs root, iproute2, etcd and etcdctl"]
fn one_cluster_takes_writes_through_a_replacement_a_recovery_a_restore_and_old_disks() {
    let hosts = Namespaces::new(HOSTS).expect("network namespaces");
    let array = |of: &dyn Fn(u8) -> String| {
        (0..HOSTS).map(|at| format!("[{}]={} ", at + 1, of(at))).collect::<Vec<_>>().concat()
    };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/disaster");
    let source = |name: &str| format!("source '{}/{name}.sh'", folder.display());
    let script = [
        format!("NAMESPACE=({})", array(&|at| hosts.name(at))),
        format!("ADDRESS=({})", array(&|at| hosts.address(at))),
        source("join/prelude"),
        source("recover/shared/prelude"),
        source("past/hosts"),
        source("past/history"),
        "stop_client; stop_all".to_owned(),
    ];
    let said = manual::transcript(&manual::run_within(&script, "20m"));
    assert!(said.contains("\npassed\n"), "the script ended early:\n{said}");
}
