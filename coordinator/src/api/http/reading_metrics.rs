//! The gauges of the members' readings and backups. An unknown value has no series.

use metrics::gauge;
use quorate_attest::{id::ClusterId, reading::ClusterHealth};
use quorate_proto::{
    pb::v1::{ClusterReading, MemberReading, MemberRole},
    wkt::Timestamp,
};

use crate::telemetry::float;

pub(super) fn record(cluster: &ClusterReading) {
    let labels = [("cluster", cluster.cluster.clone())];
    let knows_role = |it: &MemberReading| it.current && it.role() != MemberRole::Unspecified;
    if !cluster.writers.is_empty() || cluster.members.iter().any(knows_role) {
        gauge!("quorate_cluster_writers", &labels).set(float(cluster.writers.len() as u64));
    }
    if let Some(serving) = cluster.serving {
        gauge!("quorate_cluster_serving", &labels).set(u8::from(serving));
    }
    // An agent chooses the subject, so that is no label.
    for alarm in &cluster.agent_alarms {
        let labels = [
            ("cluster", cluster.cluster.clone()),
            ("kind", alarm.kind.clone()),
            ("severity", alarm.severity.clone()),
        ];
        gauge!("quorate_cluster_alarms", &labels).increment(1.0);
    }
    for member in cluster.members.iter().filter(|member| !member.retired) {
        record_member(&cluster.cluster, member);
    }
}

pub(super) fn record_verdict(cluster: &ClusterId, verdict: &ClusterHealth) {
    let labels = [
        ("cluster", cluster.to_string()),
        ("state", verdict.state.to_string()),
        ("cause", verdict.cause.map_or("none", |cause| cause.as_str()).to_owned()),
    ];
    gauge!("quorate_cluster_verdict", &labels).set(1);
    for member in &verdict.unlisted {
        let labels = [("cluster", cluster.to_string()), ("member", member.to_string())];
        gauge!("quorate_member_unlisted", &labels).set(1);
    }
}

fn record_member(cluster: &str, member: &MemberReading) {
    let labels = vec![("cluster", cluster.to_owned()), ("member", member.member.clone())];
    if let Some(measured) = member.measured {
        gauge!("quorate_member_reading_timestamp_seconds", &labels).set(seconds(measured));
    }
    if let Some(participating) = member.participating {
        gauge!("quorate_member_participating", &labels).set(u8::from(participating));
    }
    if let Some(role) = member.role().word() {
        let labels = [labels.clone(), vec![("role", role.to_owned())]].concat();
        gauge!("quorate_member_role", &labels).set(1);
    }
    if let Some(position) = member.position {
        gauge!("quorate_member_position", &labels).set(float(position));
    }
    if let Some(lag) = member.lag {
        gauge!("quorate_member_lag", &labels).set(float(lag));
    }
    if let Some(highest) = member.highest_position {
        gauge!("quorate_member_position_before_fall", &labels).set(float(highest));
    }
    let Some(backups) = &member.backups else { return };
    gauge!("quorate_backup_failing", &labels).set(u8::from(!backups.problem.is_empty()));
    if let Some(verified) = backups.last_verified {
        gauge!("quorate_backup_verified_timestamp_seconds", &labels).set(seconds(verified));
    }
}

fn seconds(time: Timestamp) -> f64 {
    float(u64::try_from(time.seconds).unwrap_or(0)) + f64::from(time.nanos) / 1e9
}
