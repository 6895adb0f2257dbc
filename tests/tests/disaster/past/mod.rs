//! One deployment through a long past, on real etcd, with a network namespace for each host.

use quorate_harness::namespaces::Namespaces;
use quorate_tests::manual;

const HOSTS: u8 = 6;

#[test]
#[ignore = "five minutes; needs root, iproute2, etcd, etcdctl and jq"]
fn one_cluster_takes_writes_through_a_replacement_a_recovery_a_restore_and_old_disks() {
    let hosts = Namespaces::new(HOSTS).expect("network namespaces");
    let array = |of: &dyn Fn(u8) -> String| {
        (0..HOSTS).map(|at| format!("[{}]={} ", at + 1, of(at))).collect::<Vec<_>>().concat()
    };
    let (names, addresses) = (array(&|at| hosts.name(at)), array(&|at| hosts.address(at)));
    let scripts = ["disaster/recover/shared/hosts", "disaster/past/hosts", "disaster/past/history"];
    manual::run_script(&scripts, &format!("NAMESPACE=({names}) ADDRESS=({addresses})"), "20m");
}
