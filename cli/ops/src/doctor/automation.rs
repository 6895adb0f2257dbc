//! The checks of the rules and votes that would hold the next automatic recovery back.

use std::collections::BTreeSet;

use quorate_attest::charter::{Charter, FAILOVER_LOSS_RULE};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::quorum::Electorate;
use quorate_attest::reading::ClusterReadings;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_node::playbook::Playbook;
use quorate_proto::pb::v1::{AutomationBar, ClusterStatus, MemberState, MemberStatus};

use super::clusters::{participates, quorum_members};
use super::report::{Findings, Outcome};
use super::survey::CoordinatorSurvey;
use crate::amendment;

pub(super) fn check(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    playbooks: &[Playbook],
    findings: &mut Findings,
) {
    for cluster in amendment::failing_over(charter, playbooks) {
        votes(charter, cluster, findings);
        if let Some(readings) = survey.readings.get(cluster.as_str()) {
            loss(readings, (charter, cluster), findings);
        }
    }
    for line in &charter.cluster {
        let mut clusters = survey.status().into_iter().flat_map(|status| &status.clusters);
        if let Some(cluster) = clusters.find(|it| it.name == line.name.as_str()) {
            bars(survey, &cluster.name, findings);
            if !cluster.guards_nothing() {
                floors(survey, (charter, &line.name), cluster, findings);
            }
        }
    }
}

/// Reports what the rule `no-reopening` keeps automation from proposing after the next failure.
fn bars(survey: &CoordinatorSurvey, cluster: &str, findings: &mut Findings) {
    if let Some(why) = &survey.unlisted {
        let message = format!("the coordinators did not list the bars: {why}");
        return findings.add(Outcome::Unknown, "bar", cluster, message, "run this again");
    }
    let all = survey.listed.iter().filter(|it| it.cluster == cluster).flat_map(|it| &it.bars);
    let standing: Vec<_> = all.filter(|bar| !bar.has_recovered).collect();
    if standing.is_empty() {
        findings.pass("bar", cluster, "no proposal that was turned down bars the next one");
    }
    let cosigning = survey.charter.as_ref().map_or("", Charter::cosigning_advice);
    for AutomationBar { kind, target, command, .. } in standing {
        let message =
            format!("automation may not propose {kind} {target}, because that was turned down");
        findings.add(
            Outcome::Warning,
            "bar",
            cluster,
            message,
            format!("run `{command}`{cosigning}"),
        );
    }
}

/// Finds the members whose failover the other members' agents cannot approve by themselves.
fn votes(charter: &Charter, cluster: &ClusterId, findings: &mut Findings) {
    let none = BTreeSet::new();
    let is_approved = |lost: &MemberId| {
        let others = charter.observers(cluster).filter(|line| line.member != *lost);
        let voters = others.map(|line| line.key.name().clone()).collect();
        Electorate::of(charter, cluster, Kind::Failover, Some(lost), &BTreeSet::new())
            .is_some_and(|electorate| electorate.tally(&voters, &none, &none).is_won())
    };
    let members = charter.quorum_members(cluster).map(|line| &line.member);
    let short: Vec<&str> = members.filter(|it| !is_approved(it)).map(MemberId::as_str).collect();
    if !short.is_empty() {
        let message = format!(
            "a failover from {} waits for an operator, because the other agents have too few votes",
            short.join(" or ")
        );
        let fix = "add a member in another failure domain, or lower cluster.share, .min-approvals \
                   or .min-operators (`quorate charter set`)";
        findings.add(Outcome::Warning, "automation", cluster.as_str(), message, fix);
    }
}

/// Reports a primary whose last writes no other member would hold, unless the charter lets an automatic
/// failover lose them.
fn loss(
    readings: &ClusterReadings,
    (charter, cluster): (&Charter, &ClusterId),
    findings: &mut Findings,
) {
    let writes_alone =
        |member: &&MemberId| readings.of(member).is_some_and(|it| it.reading.copies < Some(2));
    let Some(primary) = readings.writers().into_iter().find(writes_alone) else { return };
    if charter.failover_loss(cluster).has_unknown {
        return;
    }
    let message = format!(
        "an automatic failover would be refused: {primary} is not known to wait for a standby before \
         it acknowledges a write, so its last writes may be lost with it"
    );
    let allow = shell::quorate("charter set");
    let allow = allow.argument(format!("{cluster}/{FAILOVER_LOSS_RULE}=unknown"));
    let fix = format!("make the replication synchronous, or accept that loss with `{allow}`");
    findings.add(Outcome::Warning, "automation", cluster.as_str(), message, fix);
}

/// Names the rules that refuse because members are down or idle. Those that refuse in a whole cluster
/// are among the charter's risks.
fn floors(
    survey: &CoordinatorSurvey,
    (charter, name): (&Charter, &ClusterId),
    cluster: &ClusterStatus,
    findings: &mut Findings,
) {
    let members = quorum_members(charter, cluster);
    let is_out = |it: &&MemberStatus| {
        it.health() != MemberState::Unspecified && !participates(survey, cluster, it)
    };
    let out: Vec<&MemberStatus> = members.iter().copied().filter(is_out).collect();
    let (size, left) = (members.len(), (members.len() - out.len()).saturating_sub(1));
    let down = out.iter().filter(|it| it.health() != MemberState::Up).count();
    let is_storm = |percent| down > 0 && (down + 1) * 100 > size.saturating_mul(percent);
    let floor = |rule| format!("{rule} refuses to stop a working member");
    let refusals = [
        (left < charter.quorum_kind(name).of(size)).then(|| floor("quorum-floor")),
        amendment::min_healthy(charter, name, size)
            .filter(|it| left < *it)
            .map(|_| floor("min-healthy")),
        amendment::storm_percent(charter, name)
            .filter(|percent| is_storm(*percent))
            .map(|_| "storm stops automation if another member fails".to_owned()),
    ];
    let refusals: Vec<String> = refusals.into_iter().flatten().collect();
    if out.is_empty() || refusals.is_empty() {
        return;
    }
    // Without a quorum the survivors are idle too, and the lost members may have no known health.
    let lost = Vec::from_iter(members.iter().copied().filter(|it| it.health() != MemberState::Up));
    let has_quorum = size - lost.len() >= charter.quorum_kind(name).of(size);
    let out = if has_quorum || lost.is_empty() { out } else { lost };
    let out = out.iter().map(|it| it.member.as_str()).collect::<Vec<_>>().join(", ");
    let message = format!("without {out}, the rule {}", refusals.join(", and "));
    let fix = format!("repair {out}, or lift a rule for one proposal with `quorate override sign`");
    findings.add(Outcome::Warning, "floor", name.as_str(), message, fix);
}
