//! Measures the calls of an idle fleet, one recovery alone, and simultaneous recoveries in a fifth of its clusters.
//!
//! The charter has the settings of `quorate init`, and the global budget that `quorate apply` gives so many clusters. The
//! agents are scripted, and make the calls of real ones at the same intervals. A recovery lasts from a member's detected
//! failure until the report of its restart is acknowledged. Detection and the restart itself take no time here.

mod agent;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_attest::charter::{AgentLine, AgentMode, Charter, ClusterLine, MemberLine};
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::key::NoteSigner;
use quorate_attest::signed::Signed;
use quorate_harness::calls;
use quorate_ops::amendment::scale_global_budget;
use quorate_proto::client::CheckIns;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::agent::{Cluster, ScriptedAgent};
use crate::deployment::Deployment;
use crate::leader::certified;
use crate::place::open_many_files;
use crate::report::{Machine, as_ms};
use crate::shape::Shape;
use crate::world::{Agent, CLUSTER, NETWORK, World, fixed_secret};

/// The members of each cluster, each with an agent.
const MEMBERS: u32 = 10;
/// One in so many clusters fails.
const ONE_IN: usize = 5;
/// Recoveries alone, after one to warm up.
const ALONE: usize = 3;
const CONNECTING: usize = 64;
/// The pause before each measurement.
const SETTLE: Duration = Duration::from_secs(2);
/// The rounds of check-ins over which the idle calls are counted.
const IDLE_ROUNDS: u32 = 4;
/// The time after which a recovery fails the run.
const WITHIN: Duration = Duration::from_secs(60);

/// The result of one run.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    pub clusters: usize,
    pub agents: usize,
    /// The calls that all coordinators answered while the fleet was idle. Each check-in is one.
    pub idle_calls_per_second: f64,
    /// Recoveries one at a time, in milliseconds.
    pub alone_ms: Vec<f64>,
    /// Recoveries that began together, in milliseconds.
    pub together_ms: Vec<f64>,
    /// The highest resident memory of any coordinator.
    pub peak_bytes: u64,
    /// The machine, as it was before the run.
    pub machine: Machine,
}

/// Measures a fleet of `count` clusters, at least twenty.
pub async fn run(binary: &Path, directory: &Path, count: usize) -> Result<Report> {
    let machine = Machine::now();
    open_many_files()?;
    let (root, agents) = (directory.join("fleet"), count * MEMBERS as usize);
    let members = (0..MEMBERS).map(|at| format!("n{at}")).collect();
    let connections = u32::try_from(2 * agents + 64)?;
    let shape = Shape { members, connections, ..Shape::default() };
    let mut deployment = Deployment::of(shape, binary, &root)?;
    let of_init = Signed::<Charter>::parse(&std::fs::read(root.join("charter.leaf"))?)?.statement;
    let world = World::changed(&root, |charter| {
        *charter = of_init;
        grow(charter, count)
    })?;
    deployment.start_all().await?;
    let (mut tasks, charter) = (JoinSet::new(), Arc::new(world.charter.statement));
    let executors = start(&deployment, &charter, &mut tasks).await?;
    eprintln!("{agents} agents are connected");
    // Every agent has checked in by then.
    sleep(CheckIns::QUIET_EVERY + SETTLE).await;
    let rates = try_join_all(deployment.ids().map(|id| calls_per_second(&deployment, id))).await?;
    let idle_calls_per_second = rates.into_iter().sum();
    let (alone, together) = executors.split_at_checked(1 + ALONE).context("too few clusters")?;
    let mut alone_ms = Vec::new();
    for executor in alone {
        alone_ms.extend(recover(std::slice::from_ref(executor)).await?);
    }
    alone_ms.remove(0);
    let together_ms = recover(together.get(..count / ONE_IN).context("too few clusters")?).await?;
    let mut peak_bytes = 0;
    for id in deployment.ids() {
        peak_bytes = deployment.memory_now(id)?.peak_bytes.max(peak_bytes);
    }
    if let Some(ended) = tasks.try_join_next() {
        ended?.context("an agent has stopped")?;
    }
    Ok(Report {
        clusters: count,
        agents,
        idle_calls_per_second,
        alone_ms,
        together_ms,
        peak_bytes,
        machine,
    })
}

/// Measures the rate of the public API's calls at coordinator `id`, by its own metrics.
async fn calls_per_second(deployment: &Deployment, id: u64) -> Result<f64> {
    let count = |page: String| calls::by_method(&page).into_values().sum::<u64>();
    let (before, begun) = (count(deployment.metrics(id).await?), Instant::now());
    sleep(CheckIns::QUIET_EVERY * IDLE_ROUNDS).await;
    let answered = count(deployment.metrics(id).await?).saturating_sub(before);
    ensure!(answered > 0, "the metrics of coordinator {id} count no call");
    Ok(f64::from(u32::try_from(answered)?) / begun.elapsed().as_secs_f64())
}

/// Fails the members of `executors` at once, and returns the time of each recovery.
async fn recover(executors: &[Arc<ScriptedAgent>]) -> Result<Vec<f64>> {
    sleep(SETTLE).await;
    let begun = Instant::now();
    let each = executors.iter().map(|executor| async move {
        executor.recover().await?;
        anyhow::Ok(as_ms(begun.elapsed()))
    });
    timeout(WITHIN, try_join_all(each)).await.context("a cluster was not recovered")?
}

/// Starts all agents, and returns the first of each cluster.
async fn start(
    deployment: &Deployment,
    charter: &Arc<Charter>,
    tasks: &mut JoinSet<Result<()>>,
) -> Result<Vec<Arc<ScriptedAgent>>> {
    let authority = quorate_ops::tls::authority(deployment.root())?;
    let mut all = Vec::new();
    for line in &charter.cluster {
        let cluster = Arc::new(Cluster::new(Arc::clone(charter), line.name.clone()));
        for line in charter.agents(&line.name) {
            let agent = agent(&line.cluster, &line.member)?;
            all.push(Arc::new(ScriptedAgent::new(deployment, &authority, &cluster, agent)?));
        }
    }
    let connecting = stream::iter(&all).map(|agent| agent.connect());
    connecting.buffer_unordered(CONNECTING).try_collect::<Vec<()>>().await?;
    let size = certified(&deployment.client([1])?, 1, 1).await?;
    // Each cluster's agents are spread evenly over the interval, and so are the clusters.
    let (begun, clusters) = (Instant::now(), u32::try_from(charter.cluster.len())?);
    for (at, agent) in (0..).zip(&all) {
        let turn = at % MEMBERS * clusters + at / MEMBERS;
        agent.run((begun, turn, MEMBERS * clusters), size, tasks);
    }
    stream::iter(&all).for_each(|agent| agent.follows_the_log()).await;
    Ok(all.into_iter().step_by(MEMBERS as usize).collect())
}

fn agent(cluster: &ClusterId, member: &MemberId) -> Result<Agent> {
    let name: KeyName = format!("{NETWORK}/agent/{cluster}-{member}").parse()?;
    let signer = NoteSigner::new(name.clone(), fixed_secret(&name));
    Ok(Agent { member: member.clone(), name, signer })
}

/// Adds copies of the only cluster until there are `count`, and gives every agent a fixed key.
fn grow(charter: &mut Charter, count: usize) -> Result<()> {
    let first = charter.cluster.first().context("a cluster")?.clone();
    let members = charter.member.clone();
    for before in 1..count {
        let name: ClusterId = format!("{CLUSTER}{before:03}").parse()?;
        let copy = |line: &MemberLine| MemberLine { cluster: name.clone(), ..line.clone() };
        charter.member.extend(members.iter().map(copy));
        charter.cluster.push(ClusterLine { name, ..first.clone() });
        scale_global_budget(charter, before);
    }
    let agents = charter.member.iter().map(|MemberLine { cluster, member, .. }| {
        let key = agent(cluster, member)?.signer.vkey().clone();
        let (cluster, member) = (cluster.clone(), member.clone());
        Ok(AgentLine { cluster, member, mode: AgentMode::Observer, key })
    });
    charter.agent = agents.collect::<Result<_>>()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::Limited;
    use quorate_attest::log_time::Span;

    use super::*;

    fn global_budget(burst: u32, clusters: usize) -> (u32, u64) {
        let mut charter = World::of_fixed_keys().unwrap().charter.statement;
        let at = charter.budget.iter().position(|line| line.limited == Limited::Global).unwrap();
        let limit = &mut charter.budget[at].limit;
        (limit.burst, limit.period) = (burst, Span::from_secs(600));
        grow(&mut charter, clusters).unwrap();
        (charter.budget[at].limit.burst, charter.budget[at].limit.period.get())
    }

    #[test]
    fn only_the_default_global_budget_grows_with_the_fleet() {
        assert_eq!(global_budget(4, 10), (4, 600_000));
        assert_eq!(global_budget(4, 100), (40, 60_000));
        assert_eq!(global_budget(5, 100), (5, 600_000));
    }
}
