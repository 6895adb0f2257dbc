//! Adapters as an agent has them: made from the table of a configuration.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::host::{GateConfig, ProcessConfig};
use quorate_member::primitive::{Action, PrepareRefused};
use quorate_member::probe::Probe;
use quorate_node::action::plan::plan_of;
use quorate_node::action::{Adapter, Order, Permits, Prepared};
use quorate_node::adapters;
use quorate_node::adapters::Site;
use quorate_node::config::ProbeConfig;
use tokio_util::sync::CancellationToken;

use super::{action, proposal, token};

/// How long a measurement may take.
pub(crate) const SOON: Duration = Duration::from_secs(5);

/// The tables `[adapter.*]` of `toml`.
pub(crate) fn tables(toml: &str) -> BTreeMap<String, toml::Value> {
    let whole: toml::Table = toml.parse().expect("TOML");
    whole["adapter"].clone().try_into().expect("tables")
}

/// The probe settings of an agent that probes nobody.
pub(crate) fn no_probes() -> ProbeConfig {
    ProbeConfig {
        interval: Duration::from_secs(1),
        timeout: SOON,
        failures: 3,
        freshness: Duration::from_secs(15),
        own: None,
        peers: Vec::new(),
    }
}

/// The adapter of `toml` that executes `kind`, for the member `n1` of `demo`.
pub(crate) fn configured(kind: Kind, toml: &str) -> Arc<dyn Adapter> {
    beside(kind, toml, None, None)
}

/// The same, beside a member that is probed and whose process this agent runs.
pub(crate) fn beside(
    kind: Kind,
    toml: &str,
    own: Option<Probe>,
    process: Option<&ProcessConfig>,
) -> Arc<dyn Adapter> {
    let probe = ProbeConfig { own, ..no_probes() };
    let (cluster, member) = ("demo".parse().expect("id"), "n1".parse().expect("id"));
    let file = Path::new("/agent.toml");
    let permits = &Permits::default();
    let verify = Duration::from_secs(120);
    let (cluster, member) = (&cluster, &member);
    let gate = &GateConfig::default();
    let site = Site {
        cluster,
        member,
        file,
        probe: &probe,
        process,
        verify,
        gate,
        data_dir: Path::new("/data"),
        execute: Duration::from_secs(60),
        charter: None,
        validator_keys: None,
    };
    let built = adapters::build(&site, &tables(toml), permits).expect("the table is good");
    built.of(kind).expect("it carries the kind out")
}

/// An order of decision 1 that no other test of this machine has: what an action leaves running is
/// found, and killed, by its proposal.
pub(crate) fn order(deadline: Duration) -> Order {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let proposal = proposal(&format!("{}-{count}", std::process::id()));
    let stop = CancellationToken::new();
    Order { proposal, token: token(1), deadline, copy: deadline, stop }
}

/// An action with parameters, each `key value`.
pub(crate) fn action_with(kind: Kind, target: &str, params: &[&str]) -> Action {
    let params = params.iter().map(|param| param.parse().expect("a parameter")).collect();
    Action { params, ..action(kind, target) }
}

pub(crate) async fn try_prepare(
    adapter: &dyn Adapter,
    action: &Action,
) -> Result<Prepared, PrepareRefused> {
    let plan = plan_of(&"process".parse().expect("an adapter"), action);
    adapter.prepare(action, &plan, SOON).await
}

pub(crate) async fn prepare(adapter: &dyn Adapter, kind: Kind, target: &str) -> Prepared {
    try_prepare(adapter, &action(kind, target)).await.expect("prepared")
}

/// Runs `work` in a fake agent that is paused for a minute just after the start.
pub(crate) async fn paused_once<T>(work: impl Future<Output = T>) -> T {
    let pause = async {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        tokio::time::resume();
    };
    futures::future::join(Box::pin(work), pause).await.0
}
