//! The table `[adapter.inferadb-ledger]`, read and checked at load.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::copies::Copies;
use quorate_member::footprint::{Footprint, Writing};
use quorate_member::host::program::Program;
use quorate_member::lineage::Lineage;
use quorate_member::own_ids::OwnIds;
use quorate_member::peers::Peers;
use quorate_member::primitive::operation::OwnActions;
use quorate_member::primitive::system::{Survival, System};
use quorate_member::service::Service;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::Server;
use serde::Deserialize;

use super::Ledger;
use super::blocks::Blocks;
use super::change::Changes;
use super::client::Client;
use super::cluster::{Node, Vault};
use super::declare::{Declare, Recoverable, Sample};
use super::recover::Copier;

/// A graceful stop took 15 to 21 s where it was measured.
const STOP_GRACE_MS_MIN: u64 = 30_000;

const GAPS: &[&str] = &[
    "GetVault.status, GetTip.block_hash, CheckIntegrity's chain_break and the quorum metric are not \
     used as evidence",
    "where state roots differ, the first 20000 entities and relationships of a vault are compared",
    "a test write is made only with a scratch vault",
    "LeaveCluster and JoinCluster cannot be fenced: between the check and the call another \
     administrator may act",
    "declare-dead needs [adapter.inferadb-ledger.declare], and method exec its procedure",
    "method sole-voter works at version A2 only",
    "a survivor that does not answer yields no witness, so the declaration is refused",
    "a survivor is judged by its heights, the first entities of each vault and declare.samples; \
     CheckIntegrity replays nothing without declare.full_check",
];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeConfig {
    member: String,
    /// `http(s)://host:port` of its gRPC.
    url: String,
    /// The `host:port` at which the other nodes reach it, if it is not that of `url`.
    address: Option<String>,
}

/// The ledger: the table `[adapter.inferadb-ledger]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LedgerConfig {
    /// Every node, those that are to join too.
    nodes: Vec<NodeConfig>,
    /// The user that version B wants to be told.
    #[serde(default)]
    caller: u64,
    /// A program that copies this node's data directory aside and answers `{"digest", "path"}` of the
    /// copy. Without it nothing is recovered: the call clears what it recovers.
    forensic_copy: Option<Vec<String>>,
    /// The settings for declarations. Without them none is executed.
    declare: Option<DeclareConfig>,
    /// Milliseconds until a change shows on every node.
    #[serde(default = "quorate_member::host::number::<30_000>")]
    verify_ms: u64,
}

/// The table `[adapter.inferadb-ledger.declare]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DeclareConfig {
    /// The member's `--data`.
    data_dir: PathBuf,
    /// The directory for forensic copies. It must be outside the data directory, and have room for all of it.
    forensic_dir: PathBuf,
    /// The vault that takes the test write.
    scratch: VaultConfig,
    /// Keys whose values must be the same afterwards.
    #[serde(default)]
    samples: Vec<SampleConfig>,
    /// Whether `CheckIntegrity` replays everything, or only computes a root.
    #[serde(default)]
    full_check: bool,
    /// The operator's own procedure, for method `exec`.
    procedure: Option<Vec<String>>,
    /// Whether `recover-vault` is executed without `forensic_copy`, after a copy to `forensic_dir`.
    #[serde(default)]
    recovers_vaults: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct VaultConfig {
    organization: u64,
    vault: u64,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SampleConfig {
    organization: u64,
    vault: u64,
    key: String,
}

fn declare(
    site: &Site<'_>,
    table: &Table,
    config: DeclareConfig,
) -> Result<Declare, AdapterConfigError> {
    let (data_dir, forensic_dir) = (site.path(&config.data_dir), site.path(&config.forensic_dir));
    if forensic_dir.starts_with(&data_dir) {
        let value = forensic_dir.display().to_string();
        return Err(table.refuse("declare.forensic_dir", value, "it is inside data_dir"));
    }
    let Some((process, supervisor)) = site.process.zip(site.supervisor()) else {
        let value = data_dir.display().to_string();
        return Err(table.refuse(
            "declare",
            value,
            "there is no [member_process] to stop and start",
        ));
    };
    if process.stop_grace_ms < STOP_GRACE_MS_MIN {
        let why = format!(
            "the member's graceful stop may take 21 s: [member_process] stop_grace_ms must be \
                 at least {STOP_GRACE_MS_MIN}"
        );
        return Err(table.refuse("declare", process.stop_grace_ms.to_string(), why));
    }
    let vault = |organization, slug| Vault { organization, slug };
    let sample =
        |one: SampleConfig| Sample { vault: vault(one.organization, one.vault), key: one.key };
    let procedure = config.procedure.map(Program::new);
    Ok(Declare {
        copies: Copies::new(data_dir, forensic_dir),
        scratch: vault(config.scratch.organization, config.scratch.vault),
        samples: config.samples.into_iter().map(sample).collect(),
        full_check: config.full_check,
        procedure: procedure.inspect(|it| table.note_program("declare.procedure", it)),
        supervisor,
        place: site.gate.clone(),
    })
}

pub(crate) fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: LedgerConfig = table.clone().read()?;
    let peers = Peers::of(site, &table);
    let node = |node: NodeConfig| {
        let server = Server::new(&node.url, &access)
            .map_err(|why| table.refuse("nodes.url", &node.url, why))?;
        let client =
            Client { member: node.member.clone(), configured: server, peers: peers.clone() };
        Ok(Node { member: node.member, address: node.address, client })
    };
    let copies_itself = config.declare.as_ref().is_some_and(|declare| declare.recovers_vaults);
    let declare = config.declare.map(|config| declare(site, &table, config)).transpose()?;
    let nodes = config.nodes.into_iter().map(node).collect::<Result<Vec<_>, _>>()?;
    let uses_tls = nodes.iter().any(|node| node.client.configured.is_secure());
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    let directory = declare.as_ref().map(|declare| declare.copies.data_dir.clone());
    let program = config.forensic_copy.map(Program::new);
    let program = program.inspect(|it| table.note_program("forensic_copy", it));
    let own = declare.as_ref().filter(|_| copies_itself).map(|declare| declare.copies.clone());
    let ledger = Ledger {
        directory: directory.or_else(|| site.gate.directory.clone()),
        blocks: Blocks::new(site.data_dir),
        ids: OwnIds::new(site.data_dir, table.agent()),
        footprint: Footprint::new(site.data_dir, Writing::Flushes),
        agent: table.agent(),
        state: site.data_dir.to_owned(),
        service: Service::of(site, &table),
        member: site.member.to_string(),
        nodes,
        caller: config.caller,
        declare: declare.map(Arc::new),
        forensic: program.map(Copier::Program).or(own.map(Copier::Agent)),
        verify: Duration::from_millis(config.verify_ms),
    };
    Ok(system(ledger))
}

fn system(ledger: Ledger) -> System {
    let mut kinds = vec![Kind::AddMember, Kind::RemoveMember];
    kinds.extend(ledger.forensic.as_ref().map(|_| Kind::RecoverVault));
    let changes = OwnActions {
        no_rollback: "this action has no rollback; propose add-member, or restore the forensic copy",
        // A node does these when it is asked, and recovers a vault for as long as that takes.
        goes_on: true,
        ..OwnActions::new(Arc::new(Changes(ledger.clone())), &kinds)
    };
    let alone = ledger.declare.clone().map(|declare| Survival {
        settings: declare.settings(),
        member: ledger.member.clone(),
        service: ledger.service.clone(),
        copies: declare.copies.clone(),
        disk: None,
        lineage: Lineage::default(),
        system: Arc::new(Recoverable { ledger: ledger.clone(), declare }),
    });
    let ledger = Arc::new(ledger);
    System {
        name: "inferadb ledger",
        gaps: GAPS,
        reader: Some(ledger.clone()),
        cluster: Some(ledger.clone()),
        joins: ledger.joiner(),
        restarts: Some(ledger),
        alone,
        actions: Some(changes),
        ..System::default()
    }
}
