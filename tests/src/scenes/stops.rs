//! A member is not where its agent or its gate takes it to be (*dead-stays-dead*, *one-survivor*).

use std::collections::BTreeMap;

use quorate_node::host::launch::Launch;
use quorate_node::host::{ProcessConfig, Supervisor};
use quorate_node::stopper::{Brake, Means};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::seed::Seed;

/// The agent stops a real process. The member, a FAKE that only listens, is not among its children.
pub(super) fn wrapper(_: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let config = ProcessConfig {
        command: ["sleep", "60"].map(str::to_owned).to_vec(),
        pid_file: folder.path().join("pid"),
        directory: None,
        log_file: None,
        environment: BTreeMap::new(),
        stop_grace_ms: 5_000,
        stable_ms: 0,
        start_ms: 0,
    };
    let is_confirmed = real_time().block_on(async {
        let member = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let probe = format!("tcp://{}", member.local_addr().expect("an address"));
        let supervisor = Supervisor::new(config, "east/n1");
        supervisor.start().await.expect("the wrapper starts");
        let (name, probe) = ("n1".parse().expect("a name"), probe.parse().expect("a probe"));
        let brake = Brake::new(name, Means::Process(supervisor), Some(probe));
        let is_asked_again = async {
            for _ in 0..2 {
                drop(member.accept().await);
            }
        };
        tokio::select! {
            is_confirmed = brake.stands_still() => is_confirmed,
            () = is_asked_again => false,
        }
    });
    let wrong = "dead-stays-dead: a stop is confirmed for a member that accepts connections";
    is_confirmed.then(|| wrong.to_owned()).into_iter().collect()
}

/// A unit's flags are lost, so etcd would found a cluster in the directory of its environment.
pub(super) fn lost_flags(_: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let (own, other) = (folder.path().join("own"), folder.path().join("default"));
    let start = |directory| Launch::new(["etcd"], [("ETCD_DATA_DIR".into(), directory)], None);
    start(own.clone().into()).check_data_directory(&own).expect("it starts on its own data");
    let wrong = "one-survivor: etcd starts on an empty directory that the gate does not know";
    let passes = start(other.into()).check_data_directory(&own).is_ok();
    passes.then(|| wrong.to_owned()).into_iter().collect()
}

/// Returns a runtime whose time passes as that of the processes that it starts.
pub(super) fn real_time() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}
