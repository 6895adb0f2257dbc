//! Members that something else runs: etcd in Docker, as kubeadm's static pod, and behind a script.
//! Each test is a script in this folder.

use quorate_tests::manual;

/// Runs a script with the commands of one section of etcd's page in `PAGE`, after the shell commands `first`.
fn run(script: &str, heading: &str, first: &str) {
    let text = manual::page("systems/etcd.md");
    let section = text.split("\n## ").find(|section| section.starts_with(heading)).expect(heading);
    let page = manual::commands(section);
    let settings = format!("{first}\nPAGE=({})", quorate_attest::shell::command(page));
    let script = format!("operations/containers/{script}");
    manual::run_script(&["operations/containers/image", &script], &settings, "25m");
}

#[test]
#[ignore = "six minutes; needs root, a Docker daemon, and etcd 3.5 with etcdutl"]
fn a_member_in_docker_is_restarted_held_restored_and_rejoined() {
    run("docker", "In Docker", "");
}

#[test]
#[ignore = "fifteen minutes; needs root, containerd, Kubernetes' programs, and etcd 3.5 with etcdutl"]
fn kubernetes_survives_the_loss_of_two_control_plane_nodes() {
    let own_network = r#"[ -n "${UNSHARED:-}" ] || UNSHARED=yes exec unshare --net bash -c "$BASH_EXECUTION_STRING""#;
    run("kubeadm", "Under kubeadm", own_network);
}

#[test]
#[ignore = "a minute; needs root, etcd and etcdctl"]
fn a_member_behind_a_script_is_found_and_keeps_its_own_pid_file() {
    manual::run_script(&["operations/containers/wrapper"], "", "10m");
}
