//! A fake ledger without a quorum: n1 survives, n2 and n3 are gone, n2's place is empty.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::host::{GateConfig, process_marker};
use quorate_member::primitive::Action;
use quorate_node::action::{Adapter, Armed, Carried, Order, Permits, Prepared};
use quorate_node::adapters;
use quorate_node::adapters::Site;
use quorate_node::config::ProbeConfig;
use tokio::sync::Mutex;

use super::ledger::{Key, Version, World};
use super::ledger_disk::{Machine, lay};
use crate::common::adapter::{SOON, action_with, no_probes, order, tables, try_prepare};
use crate::common::{eventually, token};

/// Two vaults, and the scratch vault.
const VAULTS: [Key; 3] = [(1, 10), (1, 11), (2, 99)];
pub(crate) const RESTS: (&str, &str) = ("", "exec sleep 600");

/// A cluster of which n1 survives, with a free place for n2.
pub(crate) struct DeadCluster {
    pub(crate) base: tempfile::TempDir,
    pub(crate) world: Arc<Mutex<World>>,
    pub(crate) ports: [u16; 4],
    pub(crate) survivor: Machine,
    pub(crate) second: Machine,
    pub(crate) third: Machine,
}

pub(crate) fn tips() -> BTreeMap<Key, (u64, u8)> {
    VAULTS.into_iter().map(|key| (key, (5, 9))).collect()
}

impl DeadCluster {
    pub(crate) async fn new(version: Version, survives: (&str, &str)) -> Self {
        let base = tempfile::tempdir().expect("a directory");
        let world = Arc::new(Mutex::new(World { version, ..World::default() }));
        let ports = [(); 4].map(|()| quorate_harness::ports::block(1));
        let survivor = Machine::new(base.path(), "n1", ports[0], survives, &world);
        let second = Machine::new(base.path(), "n2", ports[1], RESTS, &world);
        let third = Machine::new(base.path(), "n3", ports[2], RESTS, &world);
        lay(&survivor.data, version, 1, &[1, 2, 3], &tips());
        survivor.supervisor.start().await.expect("started");
        let dead = Self { base, world, ports, survivor, second, third };
        dead.answers(1).await;
        {
            let mut world = dead.world.lock().await;
            let held = BTreeMap::from([(((1, 10), "order/7".to_owned()), b"paid".to_vec())]);
            world.entities.insert(1, held);
            world.addresses.extend(
                [2, 3]
                    .into_iter()
                    .zip(&ports[1..])
                    .map(|(id, port)| (id, format!("127.0.0.1:{port}"))),
            );
        }
        dead
    }

    /// Waits until the node answers.
    pub(crate) async fn answers(&self, id: u64) {
        let port = self.ports[usize::try_from(id).expect("small") - 1];
        eventually("the node answers", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        })
        .await;
    }

    /// Starts n2 on an empty disk under its old id, and waits until the two have a leader.
    pub(crate) async fn start_second(&self) {
        std::fs::create_dir_all(&self.second.data).expect("a directory");
        std::fs::write(self.second.data.join("node_id"), "2").expect("an id");
        self.second.supervisor.start().await.expect("started");
        self.answers(2).await;
    }

    pub(crate) fn action(&self, change: impl Fn(&str) -> Option<String>) -> Action {
        let params = [
            "dead n2 attest:burnt",
            "dead n3 attest:burnt",
            "height n1 1/10:5",
            "height n3 1/10:7",
            "identity n2 -",
            "identity n3 -",
            "method sole-voter",
            "node-id n2 2",
            "node-id n3 3",
            "survivor n1",
        ];
        let params = Vec::from_iter(params.into_iter().filter_map(change));
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        action_with(Kind::DeclareDead, "cluster:demo", &params)
    }

    pub(crate) fn declaration(&self) -> Action {
        self.action(|param| Some(param.to_owned()))
    }

    /// Returns a declaration with method `exec` that accepts a restart.
    pub(crate) fn exec(&self) -> Action {
        self.action(|param| match param {
            "node-id n2 2" => None,
            "node-id n3 3" => Some("allow-restart yes".to_owned()),
            _ => Some(param.replace("sole-voter", "exec")),
        })
    }

    /// Arms the permission that an executor holds, and lets the next start take it.
    pub(crate) async fn armed(&self) -> (Permits, Armed) {
        let permits = self.world.lock().await.permits.clone();
        let cluster = "demo".parse().expect("id");
        let armed = permits.arm(Carried { cluster, token: token(1), certificate: vec![1] });
        (permits, armed)
    }

    /// Returns the setting for a procedure that runs `before`, then starts the survivor with `--single`.
    pub(crate) fn procedure(&self, before: &str) -> String {
        let (key, marker) = process_marker("demo/n1", &self.survivor.process.pid_file);
        let text = format!(
            "#!/bin/sh\ncd {}\ncat > asked\n{before}\n\
             setsid env -u QUORATE_ORDER '{key}={marker}' ./ledger --single > out 2>&1 < /dev/null &\n\
             until grep -q single flags; do sleep 0.05; done\n\
             echo '{{\"answer\": \"applied\"}}'\n",
            self.base.path().join("n1").display()
        );
        let program = self.base.path().join("procedure");
        quorate_harness::process::write_executable(&program, &text);
        format!("procedure = [{program:?}]\n")
    }

    /// The adapter of the agent beside `member`.
    pub(crate) fn beside(&self, member: &str, permits: &Permits, extra: &str) -> Arc<dyn Adapter> {
        let machine = match member {
            "n1" => &self.survivor,
            "n2" => &self.second,
            _ => &self.third,
        };
        let table = self.table(&machine.data, extra);
        built(&table, member, machine, permits).expect("the table is good")
    }

    pub(crate) fn table(&self, data: &Path, extra: &str) -> String {
        let node = |at: usize| {
            format!("{{ member = \"n{}\", url = \"http://127.0.0.1:{}\" }}", at + 1, self.ports[at])
        };
        format!(
            "[adapter.inferadb-ledger]\ncaller = 7\nverify_ms = 3000\nnodes = [{}, {}, {}, {}]\n\
             [adapter.inferadb-ledger.declare]\ndata_dir = {data:?}\nforensic_dir = {:?}\n\
             scratch = {{ organization = 2, vault = 99 }}\nfull_check = true\n\
             samples = [{{ organization = 1, vault = 10, key = \"order/7\" }}]\n{extra}",
            node(0),
            node(1),
            node(2),
            node(3),
            self.base.path().join("forensic"),
        )
    }
}

pub(crate) fn built(
    table: &str,
    member: &str,
    machine: &Machine,
    permits: &Permits,
) -> Result<Arc<dyn Adapter>, String> {
    let built = all_built(table, member, machine, permits, &[])?;
    Ok(built.of(Kind::DeclareDead).expect("it declares"))
}

/// Builds all adapters of `table`, for an agent that probes n1, n2 and so on at `ports`.
pub(crate) fn all_built(
    table: &str,
    member: &str,
    machine: &Machine,
    permits: &Permits,
    ports: &[u16],
) -> Result<adapters::Adapters, String> {
    let peer = |(at, port): (usize, &u16)| {
        let probe = format!("tcp://127.0.0.1:{port}").parse().expect("a probe");
        (format!("n{}", at + 1).parse().expect("id"), probe)
    };
    let peers = ports.iter().enumerate().map(peer).collect();
    let probe = ProbeConfig { peers, ..no_probes() };
    let gate = GateConfig {
        directory: Some(machine.data.clone()),
        identity_files: vec!["node_id".into()],
        host: Some("host-7".into()),
    };
    let (cluster, member) = ("demo".parse().expect("id"), member.parse().expect("id"));
    let site = Site {
        cluster: &cluster,
        member: &member,
        file: Path::new("/agent.toml"),
        probe: &probe,
        process: Some(&machine.process),
        verify: Duration::from_secs(120),
        gate: &gate,
        data_dir: Path::new("/data"),
        execute: Duration::from_secs(60),
        charter: None,
        validator_keys: None,
    };
    adapters::build(&site, &tables(table), permits).map_err(|refused| refused.to_string())
}

pub(crate) fn unmet(prepared: &Prepared) -> &str {
    prepared.unmet().map_or("", |unmet| unmet.name.as_str())
}

pub(crate) async fn prepared(adapter: &dyn Adapter, action: &Action) -> Prepared {
    try_prepare(adapter, action).await.expect("prepared")
}

pub(crate) fn long() -> Order {
    order(Duration::from_secs(30))
}

/// Executes and verifies a declaration.
pub(crate) async fn kept(
    dead: &DeadCluster,
    extra: &str,
    action: &Action,
) -> (Arc<dyn Adapter>, Prepared, Order, Effect) {
    let (permits, _armed) = dead.armed().await;
    let adapter = dead.beside("n1", &permits, extra);
    let before = prepared(&*adapter, action).await;
    assert_eq!(before.unmet(), None, "{before:?}");
    let order = long();
    let done = adapter.execute(&before, &order).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    dead.answers(1).await;
    let verdict = adapter.verify(&before, SOON * 3).await;
    (adapter, before, order, verdict.effect)
}
