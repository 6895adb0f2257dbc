//! Reads named measurements from an agent's adapters and from configured commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_attest::id::{AdapterName, MemberId};
use quorate_attest::remediation::Kind;
use quorate_member::host::join::join_all;
use quorate_member::host::patience;
use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Observation};

use super::Adapters;
use crate::action::Adapter;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdapterGroup {
    /// The cluster's adapter, and the one that runs the member.
    Main,
    /// All the others.
    Others,
}

impl Adapters {
    /// Measures `member`. An adapter that does not answer in time contributes nothing.
    pub(crate) async fn measurements(
        &self,
        asked: AdapterGroup,
        (system, member): (&AdapterName, &MemberId),
        deadline: Duration,
    ) -> BTreeMap<String, Measure> {
        let Ok(target) = format!("member:{member}").parse() else { return BTreeMap::new() };
        let action = Action { kind: Kind::Restart, target, params: Vec::new() };
        let (mut seen, mut calls) = (BTreeSet::new(), Vec::new());
        let mut all: Vec<_> =
            Kind::ALL.iter().filter_map(|kind| Some((*kind, self.of(*kind).ok()?))).collect();
        // The cluster's adapter may execute no kind.
        let own = self.guarded.adapters.iter().find(|it| it.describe().system == system.as_str());
        all.extend(own.cloned().map(|adapter| (Kind::Restart, adapter)));
        for (kind, adapter) in all {
            let name = adapter.describe().system;
            let is_main = kind == Kind::Restart || name == system.as_str();
            if seen.insert(name) && is_main == (asked == AdapterGroup::Main) {
                let action = Action { kind, ..action.clone() };
                calls.push(async move {
                    // The adapter's own deadline comes first, so that it can say "unreachable".
                    let measured = signals(&*adapter, &action, deadline.mul_f32(0.75));
                    patience::timeout(deadline, measured).await.ok()
                });
            }
        }
        join_all(calls).await.into_iter().flatten().flat_map(|it| it.signals).collect()
    }
}

/// Runs a `[measure.NAME]` command. Its first line of output is the value; none means absent.
///
/// # Errors
/// It cannot be started, does not end in time, or fails.
pub(crate) async fn measure_by_command(
    words: &[String],
    directory: &Path,
    member: &MemberId,
    deadline: Duration,
) -> Result<Measure, String> {
    let command = Program::in_directory(words, directory).ok_or("it names no program")?;
    let output = command.env("QUORATE_MEMBER", member).succeeds(deadline).await?;
    let first = output.trim().lines().next();
    Ok(first.map_or(Measure::Absent, |line| Measure::Value(line.trim().to_owned())))
}

/// Takes the measurements that `adapter` offers to playbooks, which by default are those of its probe.
async fn signals(adapter: &dyn Adapter, action: &Action, deadline: Duration) -> Observation {
    if let Some(cluster) = adapter.roles().cluster
        && let Some(signals) = cluster.signals(action, deadline).await
    {
        return signals;
    }
    adapter.probe(action, deadline).await
}
