//! `neo`: a Neo N3 node, by its JSON-RPC. The other validators are known from `survey`.
//!
//! * `force-view-change` (target `member:<validator>`, parameter `height`): no RPC forces a view
//!   change, and this adapter never creates or signs a consensus message. A validator's own agent
//!   restarts it, unless it has committed. `diagnosis` and `stall` choose it; `restart` and `guide` act.
//! * `restart`, as the process supervisor does it, effective only if the height grows too.
//! * `reset-peers`: stop, move the peer store away, start; effective with peers and the network's
//!   height.
//!
//! Beside neo-go, `listener` fetches the consensus messages into `traffic`, which `role` reports.

mod arrival;
mod conditions;
mod consensus_log;
mod database;
mod diagnosis;
pub(crate) mod evidence;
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

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;
use quorate_platform::file;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use self::listener::Listener;
use self::message::Key;
use self::neo_go::Files;
use self::neo_go::NeoGoConfig;
use self::neo_rs::SavedContext;
use self::nodes::{Node, NodeConfig, Rpc};
use self::restart::RestartBy;
use self::saving::Saving;
use crate::action::chain::Others;
use crate::action::role::{ClusterView, Detector, Roles};
use crate::action::{
    Action, Adapter, Description, Execution, Finding, MeasuredEffect, Observation, Order,
    Parameter, Parameters, Plan, Precondition, PrepareRefused, Prepared,
};
use crate::host::Supervisor;
use crate::host::durable::ignore_missing;
use crate::host::program::Program;
use crate::member::site::Site;
use crate::observe::peers::Peers;
use crate::remediations::restart::adapter::RestartAdapter;
use crate::remediations::table::{AdapterConfigError, Table};
use crate::transport::HttpAddress;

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

pub(crate) fn build(
    site: &Site<'_>,
    mut table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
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
    Ok(Arc::new(NeoAdapter {
        own,
        rpc: Rpc::new(rpc),
        process: RestartAdapter::of_process(member, supervisor.clone(), site.probe.own.clone()),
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

#[derive(Debug)]
struct NeoAdapter {
    /// The node beside this agent.
    own: Node,
    rpc: Rpc,
    process: RestartAdapter,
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

    async fn act(&self, action: &Action, order: &Order) -> Execution {
        let (began, chain) = (Instant::now(), self.survey(order.deadline).await);
        let conditions = self.conditions(action, &chain).await.map_err(|why| why.to_string());
        if let Err(why) = conditions.and_then(|all| Precondition::require(&all)) {
            return Execution::refused(why);
        }
        let end = match order.after_checks(began.elapsed()) {
            Ok(rest) => Instant::now() + rest.deadline,
            Err(refusal) => return refusal,
        };
        // The conditions have checked that this is the action's height.
        match chain.height().filter(|_| action.kind == Kind::ForceViewChange) {
            Some(height) => Box::pin(self.restart_consensus(&chain, height, end)).await,
            None => {
                let done = self.stop_and_start(self.peer_store.as_ref()).await;
                done.map_or_else(Execution::unknown, Execution::applied)
            }
        }
    }
}

/// Moved, not deleted: an operator may look at it.
fn move_away(store: &std::path::Path) -> std::io::Result<()> {
    ignore_missing(std::fs::rename(store, file::with_suffix(store, ".quorate-moved")))
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for NeoAdapter {
    fn describe(&self) -> Description {
        let gaps = [
            "no RPC shows a view or forces one: a view is seen only in a finished block",
            "other nodes are known only from their messages and their agents' readings",
            "only a validator's own agent can tell that it has not committed",
        ];
        Description::judging("neo n3", PARAMETERS.kinds, &gaps)
    }

    fn roles(&self) -> Roles<'_> {
        Roles {
            cluster: Some(self),
            detector: Some(self),
            reader: Some(self),
            chain: Some(self),
            ..self.process.roles()
        }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.witness(&self.survey(deadline).await))
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let chain = self.survey(deadline).await;
        let witness = self.witness(&chain);
        if action.kind == Kind::Restart {
            let prepared = self.process.prepare(action, plan, deadline).await?;
            return Ok(Prepared { witness: witness.merged(&prepared.witness), ..prepared });
        }
        if !matches!(action.kind, Kind::ForceViewChange | Kind::ResetPeers) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let member = action.target.as_str().strip_prefix("member:");
        let node = self.nodes.iter().find(|node| Some(node.member.as_str()) == member);
        let Some(node) = node else {
            return Err(action.refuse_target("no such node is configured"));
        };
        if action.kind == Kind::ForceViewChange && !node.validator {
            return Err(action.refuse_target("it is not a validator"));
        }
        let preconditions = self.conditions(action, &chain).await?;
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind == Kind::Restart {
            return self.process.execute(prepared, order).await;
        }
        if !self.is_own(&prepared.action) {
            return Execution::refused(format!("this agent runs beside {}", self.own_target()));
        }
        let acting = order.within(order.deadline, self.act(&prepared.action, order));
        acting.await.unwrap_or_else(Execution::unknown)
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if prepared.action.kind == Kind::ForceViewChange && self.is_own(&prepared.action) {
            self.supervisor.thaw();
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let start = Instant::now();
        if prepared.action.kind == Kind::Restart {
            let up = self.process.verify(prepared, deadline).await;
            if up.effect != Effect::Effective {
                return up;
            }
        }
        let left = deadline.saturating_sub(start.elapsed()).max(deadline.min(ASK));
        self.await_effect(prepared, left).await
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restarted consensus has no rollback")
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl ClusterView for NeoAdapter {
    async fn signals(&self, action: &Action, deadline: Duration) -> Option<Observation> {
        let (mut chain, process) =
            tokio::join!(self.probe(action, deadline), self.process.probe(action, deadline));
        chain.signals.extend(process.signals);
        Some(chain)
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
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

    async fn takes_part(&self, stall: &Finding, _deadline: Duration) -> bool {
        let height = stall.params.first().and_then(|height| height.value.as_str().parse().ok());
        // The listener shows who has stopped, and those are listed first already.
        let Some(height) = height.filter(|_| !self.listener.is_listening()) else { return false };
        self.round(height).await.is_ok_and(|it| it.service == consensus_log::Service::Working)
    }
}
