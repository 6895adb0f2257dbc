//! `neo`: a Neo N3 node and its validators, by JSON-RPC.
//!
//! * `force-view-change` (target `member:<validator>`, parameter `height`): no RPC forces a view
//!   change, and this adapter never creates or signs a message. The stuck validator's own agent
//!   restarts that validator's consensus, which a live majority must be there to answer.
//! * `restart`, as the process supervisor does it, effective only if the height grows too.
//! * `reset-peers`: stop, move the peer store away, start; effective with peers and the network's
//!   height.
//!
//! The only trace of a view is a finished block: (height − primary) mod N. So the adapter verifies
//! that the height moved, and that no node has another block at the height of the witness.

mod chain;
mod conditions;
mod consensus_log;
mod database;
pub(crate) mod evidence;
pub(super) mod init;
mod lab;
mod leveldb;
mod neo_go;
pub(super) mod profile;
mod reading;
mod validators;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use serde::Deserialize;
use tokio::time::Instant;

use self::chain::{Chain, Node, NodeConfig};
use self::neo_go::Files;
pub use self::neo_go::NeoGoConfig;
use crate::action::role::{ClusterView, Detector, Roles};
use crate::action::{
    Action, Adapter, Description, Execution, Finding, Measure, Observation, Order, Parameter,
    Parameters, Plan, Precondition, PrepareRefused, Prepared, Verdict, Witness,
};
use crate::host::program::Program;
use crate::remediations::restart::process::ProcessAdapter;
use crate::toolkit::peers::Peers;
use crate::toolkit::table::{AdapterConfigError, Site, Table};
use crate::toolkit::text::list;
use crate::toolkit::wait::Wait;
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
/// The signal of a stall that this validator may end.
const STALLED: &str = "consensus-stalled";
/// The signal of a node that has no peers while the others go on.
const ALONE: &str = "no-peers";
const HASH: &str = "hash";
const OWN_HEIGHT: &str = "own-height";
const PEERS: &str = "peers";
/// How often heights are asked while something is waited for.
const POLL: Duration = Duration::from_millis(250);
/// The block times that a restarted consensus gets: two of its own timeouts (2 + 4), one view whose
/// primary is absent (4), and the round itself.
const VERIFY_BLOCKS: u32 = 12;
/// The default time for a restarted node to catch up with the others.
const CATCH_UP: Duration = Duration::from_secs(90);

/// Which node program it is: it decides how consensus is restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Variant {
    /// SIGUSR2 recreates the consensus service. It forgets a Commit, so one that has committed at this
    /// height is never restarted.
    NeoGo,
    /// The process is restarted; it saves its context before it commits, if it has a data directory.
    NeoRs,
}

/// The node: the table `[adapter.neo]`. Its process is `[member_process]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NeoConfig {
    program: Variant,
    /// Every validator, and any other node to compare with.
    nodes: Vec<NodeConfig>,
    /// neo-go's configuration file, if the start command does not name it.
    config_file: Option<PathBuf>,
    /// A program that gets `{"height": H}` and answers `{"committed": true or false}`. Without one,
    /// neo-go's log is read.
    committed: Option<Vec<String>>,
    /// neo-rs: that it has a data directory, into which it saves its context before it commits.
    #[serde(default)]
    saves_context: bool,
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
    let Some(process) = site.process else {
        let why =
            "this agent does not supervise the node's process: add the table [member_process]";
        let program = if config.program == Variant::NeoGo { "neo-go" } else { "neo-rs" };
        return Err(table.refuse("program", program, why));
    };
    let peers = Peers::of(site, &table);
    let node = |node: NodeConfig| {
        let rpc = HttpAddress::parse(&node.rpc, "http");
        let rpc = rpc.map_err(|why| table.refuse("nodes.rpc", &node.rpc, why))?.with(&access);
        let NodeConfig { member, p2p, validator, .. } = node;
        Ok(Node { member, rpc, p2p, validator, peers: peers.clone() })
    };
    let nodes = config.nodes.into_iter().map(node).collect::<Result<Vec<_>, _>>()?;
    let uses_tls = nodes.iter().any(|node| node.rpc.server().is_secure());
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    let (cluster, member) = (site.cluster.as_str(), site.member.as_str());
    if !nodes.iter().any(|node| node.member == member) {
        return Err(table.refuse("nodes", member, "this agent's own member is not among them"));
    }
    if config.saves_context && config.program == Variant::NeoGo {
        return Err(table.refuse("saves_context", "true", "neo-go saves no context"));
    }
    if let (Some(file), Variant::NeoRs) = (&config.config_file, config.program) {
        return Err(table.refuse(
            "config_file",
            file.display().to_string(),
            "only neo-go's is read",
        ));
    }
    let config_file = config.config_file.map(|file| site.path(&file));
    let files = (config.program == Variant::NeoGo).then(|| Files::of(process, config_file));
    let own = site.probe.own.clone();
    Ok(Arc::new(NeoAdapter {
        member: member.to_owned(),
        process: ProcessAdapter::new(cluster, member, process.clone(), own),
        program: config.program,
        nodes,
        committed: config
            .committed
            .map(Program::new)
            .inspect(|it| table.note_program("committed", it)),
        saves_context: config.saves_context,
        stall: config.stall_ms.map(Duration::from_millis),
        verify: config.verify_ms.map(Duration::from_millis),
        files,
        warned_at: AtomicU64::new(u64::MAX),
        peer_store: config.peer_store.map(|store| site.path(&store)),
    }))
}

#[derive(Debug)]
struct NeoAdapter {
    member: String,
    process: ProcessAdapter,
    program: Variant,
    nodes: Vec<Node>,
    committed: Option<Program>,
    saves_context: bool,
    stall: Option<Duration>,
    verify: Option<Duration>,
    /// neo-go's configuration and log.
    files: Option<Files>,
    /// The height of the last stall that this agent warned of.
    warned_at: AtomicU64,
    peer_store: Option<PathBuf>,
}

impl NeoAdapter {
    async fn chain(&self, deadline: Duration) -> Chain<'_> {
        chain::ask(&self.nodes, &self.member, deadline.min(ask_within())).await
    }

    fn witness(&self, chain: &Chain<'_>) -> Witness {
        let height = chain.height();
        let top = chain.nodes.iter().filter_map(|(_, says)| says.as_ref());
        let top = top.filter(|says| Some(says.height) == height).min_by_key(|says| &says.hash);
        let value = |text: Option<String>| text.map_or(Measure::Unreachable, Measure::Value);
        let peers = chain.of(&self.member).map(|says| says.connected.len().to_string());
        let own = chain.of(&self.member).map(|says| says.height.to_string());
        let expected = height.zip(u64::try_from(chain.validators()).ok().filter(|n| *n > 0));
        let witness = Witness::default()
            .with(HEIGHT, value(height.map(|height| height.to_string())))
            .with(HASH, value(top.map(|says| says.hash.clone())))
            .with("primary", value(top.map(|says| says.primary.to_string())))
            .with(OWN_HEIGHT, value(own))
            .with("next-primary-view-0", value(expected.map(|(h, n)| ((h + 1) % n).to_string())))
            .with(PEERS, value(peers));
        chain.nodes.iter().fold(witness, |witness, (node, says)| {
            let height = says.as_ref().map(|says| says.height.to_string());
            witness.with(&format!("height:{}", node.member), value(height))
        })
    }

    fn is_own(&self, action: &Action) -> bool {
        action.target.as_str() == self.own_target()
    }

    fn own_target(&self) -> String {
        format!("member:{}", self.member)
    }

    async fn act(&self, kind: Kind) -> Result<String, Execution> {
        let supervisor = self.process.supervisor();
        let running = supervisor.find();
        if kind == Kind::ForceViewChange && self.program == Variant::NeoGo {
            let running = running.ok_or_else(|| Execution::refused("it does not run"))?;
            supervisor.tell(running, rustix::process::Signal::USR2).map_err(Execution::unknown)?;
            return Ok(format!("SIGUSR2 to {}", running.text()));
        }
        if let Some(running) = running {
            supervisor.stop(running).await.map_err(Execution::unknown)?;
        }
        if kind == Kind::ResetPeers
            && let Some(store) = &self.peer_store
        {
            move_away(store)
                .map_err(|e| Execution::unknown(format!("{}: {e}", store.display())))?;
        }
        let started = supervisor.start().await.map_err(Execution::unknown)?;
        Ok(format!("started {}", started.text()))
    }

    async fn run(&self, prepared: &Prepared, order: &Order) -> Execution {
        if !self.is_own(&prepared.action) {
            return Execution::refused(format!("this agent runs beside member:{}", self.member));
        }
        let chain = self.chain(order.deadline).await;
        let conditions = self.conditions(&prepared.action, &chain, ask_within()).await;
        let conditions = conditions.map_err(|why| why.to_string());
        if let Err(why) = conditions.and_then(|all| Precondition::require(&all)) {
            return Execution::refused(why);
        }
        match order.within(order.deadline, self.act(prepared.action.kind)).await {
            Ok(Ok(done)) => Execution::applied(done),
            Ok(Err(failed)) => failed,
            Err(why) => Execution::unknown(why),
        }
    }

    /// Another block at the witness's height on any node that answers is a fork.
    async fn forked(before: &Witness, chain: &Chain<'_>) -> Option<String> {
        let height: u64 = before.get(HEIGHT).value()?.parse().ok()?;
        let hash = before.get(HASH).value()?;
        for (node, says) in &chain.nodes {
            if says.is_none() {
                continue;
            }
            let found = quorate_proto::resolve::timeout(ask_within(), node.hash_at(height))
                .await
                .ok()
                .flatten();
            if let Some(found) = found.filter(|found| found != hash) {
                return Some(format!("{} has {found} at height {height}, not {hash}", node.member));
            }
        }
        None
    }

    fn judge(&self, kind: Kind, before: &Witness, chain: &Chain<'_>) -> (Effect, String) {
        let height = before.get(HEIGHT).value().and_then(|height| height.parse::<u64>().ok());
        let Some(height) = height else {
            return (Effect::Inconclusive, "the witness has no height".into());
        };
        let highest = chain.height();
        let Some(own) = chain.of(&self.member) else {
            // One that answered before and is gone is lost: no next step may take a second one.
            let effect = match (highest, before.get(OWN_HEIGHT).value()) {
                (None, _) => Effect::Inconclusive,
                (Some(_), Some(_)) => Effect::Harmful,
                (Some(_), None) => Effect::Ineffective,
            };
            return (effect, "this node's RPC does not answer".to_owned());
        };
        let says = format!(
            "the height was {height}; it is {} here, and {} at most",
            own.height,
            list(highest)
        );
        let live = chain.live().count();
        if kind == Kind::ForceViewChange && live < chain.needed() {
            return (Effect::Inconclusive, format!("{live} validators answer; {says}"));
        }
        let answering = chain.nodes.iter().filter(|(_, says)| says.is_some()).count();
        let in_step = answering > 1 && Some(own.height) == highest;
        let good = if kind == Kind::ForceViewChange {
            chain.live().filter(|(_, says)| says.height > height).count() >= chain.needed()
        } else if kind == Kind::ResetPeers {
            !own.connected.is_empty() && in_step
        } else {
            own.height > height
        };
        match (good, highest == Some(height)) {
            (true, _) => (Effect::Effective, says),
            (false, true) => (Effect::Ineffective, format!("the chain is stalled: {says}")),
            (false, false) => (Effect::Ineffective, says),
        }
    }

    async fn progress(&self, prepared: &Prepared, deadline: Duration) -> Verdict {
        let (start, kind) = (Instant::now(), prepared.action.kind);
        loop {
            let chain = self.chain(deadline).await;
            let (effect, difference) = self.judge(kind, &prepared.witness, &chain);
            let after = self.witness(&chain);
            let own = chain.of(&self.member);
            let is_in_step = own.is_some_and(|own| Some(own.height) == chain.height());
            // Once the node is level with the others, only the next block is awaited.
            let blocks = self.block_window(chain.block_time());
            let is_level = is_in_step && kind != Kind::ResetPeers && !blocks.is_zero();
            let window =
                if is_level { blocks } else { self.verify.unwrap_or(CATCH_UP.max(blocks)) };
            let wait = Wait::until(start + window.min(deadline), POLL);
            if effect == Effect::Effective || !wait.again().await {
                return match Self::forked(&prepared.witness, &chain).await {
                    Some(difference) => Verdict { effect: Effect::Harmful, after, difference },
                    None => Verdict { effect, after, difference },
                };
            }
        }
    }
}

/// How long one round of questions may take.
fn ask_within() -> Duration {
    Duration::from_secs(3)
}

/// Moved, not deleted: an operator may look at it.
fn move_away(store: &std::path::Path) -> std::io::Result<()> {
    let mut name = store.as_os_str().to_owned();
    name.push(".quorate-moved");
    match std::fs::rename(store, PathBuf::from(name)) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        moved => moved,
    }
}

#[async_trait]
impl Adapter for NeoAdapter {
    fn describe(&self) -> Description {
        let kinds = vec![Kind::ForceViewChange, Kind::ResetPeers, Kind::Restart];
        let gaps = vec![
            "no RPC shows a view or forces one: a view is seen only in a finished block".to_owned(),
            "a stall is detected from the timestamp of the newest block".to_owned(),
            "only its log, or neo.committed, shows whether a validator has committed".to_owned(),
        ];
        Description { system: "neo n3".into(), judges: kinds.clone(), kinds, gaps }
    }

    fn parameters(&self) -> Parameters {
        PARAMETERS
    }

    fn roles(&self) -> Roles<'_> {
        Roles {
            cluster: Some(self),
            detector: Some(self),
            reader: Some(self),
            ..self.process.roles()
        }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.witness(&self.chain(deadline).await))
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let chain = self.chain(deadline).await;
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
        let preconditions = self.conditions(action, &chain, deadline.min(ask_within())).await?;
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind == Kind::Restart {
            return self.process.execute(prepared, order).await;
        }
        self.run(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> Verdict {
        let start = Instant::now();
        if prepared.action.kind == Kind::Restart {
            let up = self.process.verify(prepared, deadline).await;
            if up.effect != Effect::Effective {
                return up;
            }
        }
        self.progress(
            prepared,
            deadline.saturating_sub(start.elapsed()).max(deadline.min(ask_within())),
        )
        .await
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restarted consensus has no rollback")
    }
}

#[async_trait]
impl ClusterView for NeoAdapter {
    async fn signals(&self, action: &Action, deadline: Duration) -> Option<Observation> {
        let (mut chain, process) =
            tokio::join!(self.probe(action, deadline), self.process.probe(action, deadline));
        chain.signals.extend(process.signals);
        Some(chain)
    }
}

#[async_trait]
impl Detector for NeoAdapter {
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind == Kind::ResetPeers {
            Vec::from_iter(self.isolation(&self.chain(deadline).await))
        } else if kind == Kind::ForceViewChange && self.may_be_stalled(ask_within()).await {
            self.candidates(&self.chain(deadline).await).await.unwrap_or_default()
        } else {
            Vec::new()
        }
    }

    async fn takes_part(&self, stall: &Finding, _deadline: Duration) -> bool {
        let height = stall.params.first().and_then(|height| height.value.as_str().parse().ok());
        let Some(height) = height else { return false };
        self.round(height).await == Ok(consensus_log::Round::Waiting)
    }
}
