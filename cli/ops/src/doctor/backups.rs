//! The check that a cluster has a verified backup. Without one, no recovery brings deleted data back.

use quorate_attest::log_time::Span;
use quorate_proto::pb::v1::{ClusterStatus, HostCheckResult};

use super::report::{Findings, Outcome};
use super::survey::CoordinatorSurvey;
use crate::clock::now_ms;

/// The name of this check, and of each agent's check of its own store.
const CHECK: &str = "member-backups";

pub(super) fn check(survey: &CoordinatorSurvey, cluster: &ClusterStatus, findings: &mut Findings) {
    let name = &cluster.name;
    let listed = survey.listed.iter().find(|it| it.cluster == *name);
    if let Some(taken) = listed.and_then(|it| it.newest_backup()) {
        let age = Span::from_secs(now_ms().saturating_sub(taken.get()) / 1_000).words();
        return findings.note(CHECK, name, format!("the newest verified backup is {age} old"));
    }
    // An inspection is newer than the agent's last report.
    let hosts = cluster.members.iter().filter_map(|member| survey.inspection(&member.agent));
    let stores = Vec::from_iter(hosts.flat_map(|it| &it.checks).filter(|it| it.name == CHECK));
    if let Some(store) = stores.iter().find(|it| it.result() == HostCheckResult::Passed) {
        return findings.note(CHECK, name, store.fact.clone());
    }
    let fix = if stores.is_empty() {
        "set the cluster's `backup_store` in quorate.toml and run `quorate up` on each host, or, if that \
         key does not apply to this system, add [adapter.data] to each agent.toml (see \
         docs/reference/actions.md#member-data); if other tools back the cluster up, pass --ignore \
         member-backups"
    } else {
        "run `quorate data backup` on a member's host"
    };
    let message = "there is no verified backup, so deleted or corrupted data cannot be restored";
    findings.add(Outcome::Warning, CHECK, name, message, fix);
}
