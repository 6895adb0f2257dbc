//! Finds the steps of pinned playbooks that this agent cannot execute.

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1::HostCheck;

use crate::action::PrepareRefused;
use crate::adapters::{Adapters, carriers_of};
use crate::playbook::Registry;

const FIX: &str = "configure that in agent.toml and restart the agent, or unpin the playbook";

/// Describes each such step, with the cause.
fn unexecutable(
    registry: &Registry,
    (charter, cluster): (&Charter, &ClusterId),
    adapters: &Adapters,
) -> Vec<String> {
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
            let mut line = format!("{} {}: {why}", playbook.id, step.name);
            if matches!(why, PrepareRefused::KindUnknown { .. }) {
                let able: Vec<_> = carriers_of(step.kind).collect();
                line = format!("{line} (adapters that can: {})", able.join(", "));
            }
            found.push(line);
        }
    }
    found
}

/// Logs a warning for each step.
pub(super) fn warn(registry: &Registry, place: (&Charter, &ClusterId), adapters: &Adapters) {
    for step in unexecutable(registry, place, adapters) {
        tracing::warn!(step, fix = FIX, "this agent cannot execute a pinned playbook step");
    }
}

/// Returns `doctor`'s check `steps`: one warning for each step, or one that passes.
pub(super) fn checks(
    registry: &Registry,
    place: (&Charter, &ClusterId),
    adapters: &Adapters,
) -> Vec<HostCheck> {
    let found = unexecutable(registry, place, adapters);
    if found.is_empty() {
        return vec![HostCheck::passed("steps", "every pinned step has an executor")];
    }
    let warning = |step| HostCheck::warning("steps", format!("cannot execute {step}"), FIX);
    found.into_iter().map(warning).collect()
}
