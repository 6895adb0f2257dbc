//! `neo`: a Neo N3 node, by its JSON-RPC. The other validators are known from `survey`.
//!
//! * `force-view-change` (target `member:<validator>`, parameter `height`): no RPC forces a view
//!   change, and this adapter never creates or signs a consensus message. A validator's own agent
//!   restarts it, unless it has committed. `diagnosis` and `stall` choose it; `restart` and `guide` act.
//! * `restart`: the common one, effective only if the height grows too.
//! * `reset-peers`: stop, move the peer store away, start; effective with peers and the network's
//!   height.
//!
//! Beside neo-go, `listener` fetches the consensus messages into `traffic`, which `role` reports.

mod arrival;
mod conditions;
mod consensus_log;
mod database;
mod diagnosis;
pub mod evidence;
mod guide;
pub(super) mod init;
mod lab;
mod leveldb;
mod link;
mod listener;
mod message;
mod neo_go;
mod neo_rs;
mod nodes;
pub(super) mod profile;
mod reading;
mod restart;
mod role;
mod saving;
mod stall;
mod survey;
mod traffic;
mod validators;
mod verdict;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;
use quorate_member::host::Supervisor;
use quorate_member::host::durable::ignore_missing;
use quorate_member::host::program::Program;
use quorate_member::peers::Peers;
use quorate_member::primitive::chain::Others;
use quorate_member::primitive::cluster::{ClusterView, Detector};
use quorate_member::primitive::operation::{
    Comparison, Examined, Found, Operations, OwnActions, Undo, Watch,
};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::system::System;
use quorate_member::primitive::{
    Action, Finding, Observation, Parameter, Parameters, PrepareRefused, Witness,
};
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use quorate_platform::file;
use serde::Deserialize;
use tokio::sync::watch;

use self::listener::Listener;
use self::message::Key;
use self::neo_go::Files;
use self::neo_go::NeoGoConfig;
use self::neo_rs::SavedContext;
use self::nodes::{Node, NodeConfig, Rpc};
use self::restart::RestartBy;
use self::saving::Saving;

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::ForceViewChange, Kind::ResetPeers, Kind::Restart],
    known: &[Parameter::required(
        Kind::ForceViewChange,
        HEIGHT,
        "the newest height, which all observers see",
    )],
    hands_on: false,
};

const HEIGHT: &str = "height";
/// The block times that a restarted consensus gets: two of its own timeouts (2 + 4), one view whose
/// primary is absent (4), and the round itself.
const VERIFY_BLOCKS: u32 = 12;
/// How long one round of questions may take.
const ASK: Duration = Duration::from_secs(3);

/// The node's program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Variant {
    /// It logs a Commit, and forgets it in a restart.
    NeoGo,
    /// It saves its context before it commits. It relays no consensus messages, so it gets no listener.
    NeoRs,
}

/// The node: the table `[adapter.neo]`. Its process is `[member_process]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NeoConfig {
    program: Variant,
    /// Every validator, and any other node to compare with.
    nodes: Vec<NodeConfig>,
    /// The node's configuration file, if the start command does not name it.
    config_file: Option<PathBuf>,
    /// A program that gets `{"height": H}` and answers `{"committed": true or false}`. Without one,
    /// neo-go's log or neo-rs's saved context is read.
    committed: Option<Vec<String>>,
    /// Accepted for neo-rs, whose saved context is checked either way.
    #[serde(default)]
    saves_context: bool,
    /// By default the agent, if it has started the running process, and otherwise a signal.
    restart_by: Option<RestartBy>,
    /// Whether the agent connects to its neo-go's P2P port; by default it does.
    listen: Option<bool>,
    /// Milliseconds without a block that are a stall; by default 14 block times, plus twice neo-go's
    /// `MaxTimePerBlock`.
    stall_ms: Option<u64>,
    /// Milliseconds that verifying waits for the height to move; by default it scales with the block time.
    verify_ms: Option<u64>,
    /// The peer store that `reset-peers` moves away, if the program keeps one.
    peer_store: Option<PathBuf>,
}

/// Checks the table `[adapter.neo]`, and returns the primitives.
pub fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: NeoConfig = table.clone().read()?;
    let Some((process, supervisor)) = site.process.zip(site.supervisor()) else {
        let why =
            "this agent does not supervise the node's process: add the table [member_process]";
        let program = if config.program == Variant::NeoGo { "neo-go" } else { "neo-rs" };
        return Err(table.refuse("program", program, why));
    };
    let peers = Peers::of(site, &table);
    let member = site.member.as_str();
    let (mut nodes, mut own) = (Vec::new(), None);
    for NodeConfig { member: name, rpc, p2p, validator } in config.nodes {
        let parse = |url: String| {
            HttpAddress::parse(&url, "http").map_err(|why| table.refuse("nodes.rpc", &url, why))
        };
        let (rpc, is_p2p_known) = (rpc.map(parse).transpose()?, p2p.is_some());
        let address = p2p.or_else(|| Some(rpc.as_ref()?.server().authority().to_owned()));
        let address = address.ok_or_else(|| table.refuse("nodes", &name, "add its `p2p`"))?;
        let node = Node { member: name, address, is_p2p_known, validator, peers: peers.clone() };
        if node.member == member && own.is_none() {
            own = Some((node.clone(), rpc.clone()));
        }
        nodes.push((node, rpc));
    }
    let uses_tls = nodes.iter().flat_map(|(_, rpc)| rpc).any(|rpc| rpc.server().is_secure());
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    let Some((own, rpc)) = own else {
        return Err(table.refuse("nodes", member, "this agent's own member is not among them"));
    };
    let why = "this agent's own member has no `rpc`; add it";
    let rpc = rpc.ok_or_else(|| table.refuse("nodes", member, why))?.with(&access);
    if config.saves_context && config.program == Variant::NeoGo {
        return Err(table.refuse("saves_context", "true", "neo-go saves no context"));
    }
    if config.listen == Some(true) && config.program == Variant::NeoRs {
        return Err(table.refuse("listen", "true", "neo-rs relays no consensus messages"));
    }
    let config_file = config.config_file.map(|file| site.path(&file));
    let (files, context) = match config.program {
        Variant::NeoGo => (Some(Files::of(process, config_file)), None),
        Variant::NeoRs => (None, Some(SavedContext::of(process, config_file))),
    };
    let keys = site.validator_keys.into_iter().flatten();
    let members = keys.filter_map(|(member, key)| Some((nodes::parse_key(key)?, member.clone())));
    Ok(system(NeoAdapter {
        own,
        rpc: Rpc::new(rpc),
        supervisor,
        nodes: nodes.into_iter().map(|(node, _)| node).collect(),
        members: members.collect(),
        restart_by: config.restart_by,
        listens: config.listen.unwrap_or(config.program == Variant::NeoGo),
        listener: Listener::default(),
        context,
        committed: config
            .committed
            .map(Program::new)
            .inspect(|it| table.note_program("committed", it)),
        stall: config.stall_ms.map(Duration::from_millis),
        verify: config.verify_ms.map(Duration::from_millis),
        files,
        saving: Saving::default(),
        others: watch::Sender::default(),
        warned_at: AtomicU64::new(u64::MAX),
        peer_store: config.peer_store.map(|store| site.path(&store)),
    }))
}

fn system(node: NeoAdapter) -> System {
    let node = Arc::new(node);
    let actions = OwnActions {
        no_rollback: "a restarted consensus has no rollback",
        ..OwnActions::new(node.clone(), &[Kind::ForceViewChange, Kind::ResetPeers])
    };
    System {
        name: "neo",
        gaps: &[
            "no RPC shows a view or forces one: a view is seen only in a finished block",
            "other nodes are known only from their messages and their agents' readings",
            "only a validator's own agent can tell that it has not committed",
        ],
        reader: Some(node.clone()),
        cluster: Some(node.clone()),
        chain: Some(node.clone()),
        others: Some(node.others.clone()),
        detector: Some(node.clone()),
        restarts: Some(node),
        actions: Some(actions),
        ..System::default()
    }
}

#[derive(Debug)]
struct NeoAdapter {
    /// The node beside this agent.
    own: Node,
    rpc: Rpc,
    supervisor: Supervisor,
    nodes: Vec<Node>,
    /// The members by their validators' keys, from `[evidence]`.
    members: BTreeMap<Key, MemberId>,
    restart_by: Option<RestartBy>,
    listens: bool,
    listener: Listener,
    committed: Option<Program>,
    /// neo-rs's record of its Commit.
    context: Option<SavedContext>,
    stall: Option<Duration>,
    verify: Option<Duration>,
    /// neo-go's configuration and log.
    files: Option<Files>,
    saving: Saving,
    /// The other members' newest readings.
    others: watch::Sender<Arc<Others>>,
    /// The height of the last stall that this agent warned of.
    warned_at: AtomicU64,
    peer_store: Option<PathBuf>,
}

impl NeoAdapter {
    fn is_own(&self, action: &Action) -> bool {
        action.target.as_str() == self.own_target()
    }

    fn own_target(&self) -> String {
        format!("member:{}", self.own.member)
    }

    /// Stops the node in order, moves `store` away, and starts the node.
    async fn stop_and_start(&self, store: Option<&PathBuf>) -> Result<String, String> {
        let supervisor = &self.supervisor;
        if let Some(running) = supervisor.find() {
            supervisor.begin_restart();
            supervisor.stop(running).await.map_err(|why| why.to_string())?;
        }
        if let Some(store) = store {
            move_away(store).map_err(|why| format!("{}: {why}", store.display()))?;
        }
        let started = supervisor.start().await.map_err(|why| why.to_string())?;
        Ok(format!("started {}", started.text()))
    }
}

/// Moved, not deleted: an operator may look at it.
fn move_away(store: &std::path::Path) -> std::io::Result<()> {
    ignore_missing(std::fs::rename(store, file::with_suffix(store, ".quorate-moved")))
}

#[quorate_macros::async_impl]
impl Operations for NeoAdapter {
    async fn examine(
        &self,
        action: &Action,
        before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        if !matches!(action.kind, Kind::ForceViewChange | Kind::ResetPeers) {
            // A restart has no precondition here, so only its first witness is worth a survey.
            if action.kind != Kind::Restart || before.is_some() {
                return Ok(Examined::default());
            }
            return Ok(Examined::new(self.witness(&self.survey(deadline).await), Vec::new()));
        }
        let member = action.target.as_str().strip_prefix("member:");
        let node = self.nodes.iter().find(|node| Some(node.member.as_str()) == member);
        let node = node.ok_or_else(|| action.refuse_target("no such node is configured"))?;
        if action.kind == Kind::ForceViewChange && !node.validator {
            return Err(action.refuse_target("it is not a validator"));
        }
        let chain = self.survey(deadline).await;
        Ok(Examined::new(self.witness(&chain), self.conditions(action, &chain).await?))
    }

    async fn perform(&self, action: &Action, _: &Witness, step: &Step) -> Result<Done, StepError> {
        if action.kind == Kind::Restart {
            return Ok(Done::Already(String::new()));
        }
        if !self.is_own(action) {
            let why = format!("this agent runs beside {}", self.own_target());
            return Err(StepError::Refused(why));
        }
        if action.kind == Kind::ResetPeers {
            let done = self.stop_and_start(self.peer_store.as_ref()).await;
            return done.map(Done::Changed).map_err(StepError::Unknown);
        }
        let height = action.parsed(HEIGHT, "it is not a height");
        let height = height.map_err(|why| StepError::Refused(why.to_string()))?;
        Box::pin(self.restart_consensus(height, step.end)).await
    }

    async fn compare(&self, action: &Action, before: &Witness, watch: &mut Watch) -> Comparison {
        // A change to the host need not be followed by a block.
        if !PARAMETERS.kinds.contains(&action.kind) {
            return Found::Reached(String::new()).into();
        }
        self.compare_chain(action.kind, before, watch).await
    }

    /// Resumes a process that a view change has left frozen.
    async fn undo(&self, action: &Action, _what: Undo<'_>) -> Result<Done, StepError> {
        if action.kind == Kind::ForceViewChange && self.is_own(action) {
            self.supervisor.thaw();
        }
        Ok(Done::Already(String::new()))
    }
}

#[quorate_macros::async_impl]
impl ClusterView for NeoAdapter {
    async fn signals(&self, _action: &Action, deadline: Duration) -> Option<Observation> {
        Some(Observation::of(&self.witness(&self.survey(deadline).await)))
    }
}

#[quorate_macros::async_impl]
impl Detector for NeoAdapter {
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind == Kind::ResetPeers {
            Vec::from_iter(self.isolation(&self.survey(deadline).await))
        } else if kind == Kind::ForceViewChange {
            let Some(height) = self.overdue_height().await else { return Vec::new() };
            self.candidates(&self.survey(deadline).await, height).await.unwrap_or_default()
        } else {
            Vec::new()
        }
    }
}
