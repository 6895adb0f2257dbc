//! Finds the steps of pinned playbooks that this agent cannot execute.

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::PrepareRefused;
use quorate_proto::pb::v1::HostCheck;

use crate::adapters::{Adapters, carriers_of};
use crate::playbook::Registry;

const FIX: &str = "configure that in agent.toml and restart the agent, or unpin the playbook";
/// The kinds that need no table of their own, and the setting that enables each.
const BUILT_IN: [(Kind, &str); 2] =
    [(Kind::Restart, "[member_process]"), (Kind::Drill, "data with a store")];

/// The most steps that `doctor` shows with their causes. More would displace its other checks.
const EXPLAINED_MAX: usize = 6;
/// The most of the other steps in one check, so that its text is not cut.
const NAMED_TOGETHER: usize = 12;

/// Returns the name of each such step, and the cause.
fn unexecutable(
    registry: &Registry,
    (charter, cluster): (&Charter, &ClusterId),
    adapters: &Adapters,
) -> Vec<(String, String)> {
    let Some(system) = charter.cluster(cluster).map(|line| &line.adapter) else {
        return Vec::new();
    };
    let pinned = charter.playbook.iter().filter_map(|it| registry.get(&it.playbook, &it.digest));
    let mut found = Vec::new();
    for playbook in pinned.filter(|playbook| playbook.is_for(system)) {
        for step in playbook.steps.iter().filter(|step| step.kind != Kind::Abandon) {
            let adapter = adapters.named_by(system, step.kind);
            let Err(why) = adapter.and_then(|it| it.check_params(step.kind, &step.params)) else {
                continue;
            };
            let mut cause = why.to_string();
            if matches!(why, PrepareRefused::KindUnknown { .. }) {
                let built_in = BUILT_IN.iter().filter(|it| it.0 == step.kind).map(|it| it.1);
                let able: Vec<_> = built_in.chain(carriers_of(step.kind)).collect();
                cause = format!("{cause} (adapters that can: {})", able.join(", "));
            }
            found.push((format!("{} {}", playbook.id, step.name), cause));
        }
    }
    found
}

/// Logs a warning for each step.
pub(super) fn warn(registry: &Registry, place: (&Charter, &ClusterId), adapters: &Adapters) {
    for (name, cause) in unexecutable(registry, place, adapters) {
        let step = format!("{name}: {cause}");
        tracing::warn!(step, fix = FIX, "this agent cannot execute a pinned playbook step");
    }
}

/// Returns `doctor`'s check `steps`: warnings that name every step, or one that passes.
pub(super) fn checks(
    registry: &Registry,
    place: (&Charter, &ClusterId),
    adapters: &Adapters,
) -> Vec<HostCheck> {
    let found = unexecutable(registry, place, adapters);
    if found.is_empty() {
        return vec![HostCheck::passed("steps", "every pinned step has an executor")];
    }
    let (explained, others) = found.split_at(found.len().min(EXPLAINED_MAX));
    let explained = explained.iter().map(|(name, cause)| format!("{name}: {cause}"));
    let others = others.chunks(NAMED_TOGETHER).map(|steps| {
        let names: Vec<&str> = steps.iter().map(|(name, _)| name.as_str()).collect();
        format!("{}: the agent logs the causes at its start", names.join(", "))
    });
    let warning = |steps| HostCheck::warning("steps", format!("cannot execute {steps}"), FIX);
    explained.chain(others).map(warning).collect()
}
