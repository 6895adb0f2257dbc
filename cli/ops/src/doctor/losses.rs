//! The losses that a deployment tolerates, and the time that a recovery takes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::{Charter, ClusterLine};
use quorate_attest::log_time::Span;
use quorate_attest::quorum::Electorate;
use quorate_attest::remediation::Kind;
use quorate_node::adapters::carrier_of;
use quorate_node::playbook::Playbook;

use super::report::{Findings, Outcome, RecoveryEstimate, Tolerance};
use super::survey::CoordinatorSurvey;
use super::{clusters, coordinators};
use crate::amendment::{self, RiskKind};

/// Adds the risks that lie in the charter itself.
pub(super) fn risks(charter: &Charter, playbooks: &[Playbook], findings: &mut Findings) {
    let risks = amendment::risks(charter, playbooks);
    if risks.is_empty() {
        let message = format!("no setting of epoch {} is known to block a recovery", charter.epoch);
        findings.pass("charter", "deployment", message);
    }
    for risk in risks {
        let (result, check) = match risk.kind {
            RiskKind::Unreachable => (Outcome::Failed, "charter"),
            RiskKind::Restricted => (Outcome::Warning, "charter"),
            RiskKind::Slow => (Outcome::Warning, "recovery-time"),
            RiskKind::Unchecked => (Outcome::Unknown, "recovery-time"),
            RiskKind::Fragile => (Outcome::Warning, "losses"),
        };
        let how = if result == Outcome::Unknown { "" } else { " (`quorate charter set`)" };
        findings.add(result, check, "deployment", risk.message, format!("{}{how}", risk.fix));
    }
}

fn entry(of: &'static str, counts: (usize, usize, Option<usize>), purpose: &str) -> Tolerance {
    let (total, needed, available) = counts;
    let can_lose = available.map(|available| available.saturating_sub(needed));
    Tolerance { of, cluster: None, total, needed, available, can_lose, purpose: purpose.to_owned() }
}

/// Counts the losses that each ability survives, and warns of single points of failure.
pub(super) fn tolerance(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    findings: &mut Findings,
) -> Vec<Tolerance> {
    let (total, operators) =
        (charter.coordinator.len(), charter.count_operators(charter.full_operators()) as usize);
    let needed = (total / 2 + 1).max(charter.threshold as usize);
    let working = survey.session.as_ref().map(|_| coordinators::cosigners(survey, charter));
    let mut all = vec![entry("coordinators", (total, needed, working), "decide and certify")];
    if charter.shares_hosts() {
        let purpose = "act without `quorate recover`";
        all.push(entry("hosts", (total, needed, working), purpose));
        let purpose = "resume after a reboot without `quorate hosts permit`";
        let answering = survey.session.as_ref().map(|_| survey.answered().count().min(total));
        all.push(entry("hosts", (total, total, answering), purpose));
    }
    let amend = Electorate::of_charter(charter).map(|it| it.need.max(it.policy.operators) as usize);
    let amend = amend.unwrap_or(operators);
    let purpose = "amend the charter or run `quorate recover`";
    all.push(entry(charter.signer_unit(), (operators, amend, Some(operators)), purpose));
    let mut operators_needed = amend;
    for line in amendment::guarded(charter) {
        let name = line.name.as_str();
        let in_cluster = |tolerance| Tolerance { cluster: Some(name.to_owned()), ..tolerance };
        let size = charter.quorum_members(&line.name).count();
        let status = survey.status().and_then(|it| it.clusters.iter().find(|it| it.name == name));
        let unseen = (size, charter.quorum_kind(&line.name).of(size), None);
        let counts = status.map_or(unseen, |status| clusters::count(survey, charter, status));
        all.push(in_cluster(entry("members", counts, "keep its own quorum")));
        let declare = amendment::operators_to_declare(charter, &line.name);
        if let Some(needed) = declare.filter(|_| declares(survey, charter, line)) {
            operators_needed = operators_needed.max(needed);
            let counts = (operators, needed, Some(operators));
            all.push(in_cluster(entry(
                charter.signer_unit(),
                counts,
                "recover it from one survivor",
            )));
        }
    }
    if total > 0 && total == needed {
        let message = format!("losing one coordinator of {total} stops every decision");
        let fix =
            "add coordinators to quorate.toml; run `sudo quorate up` there, and `quorate apply`";
        findings.add(Outcome::Warning, "losses", "coordinators", message, fix);
    }
    domains(charter, operators_needed, findings);
    machines(survey, charter, total.saturating_sub(needed), findings);
    all
}

/// Warns of a failure domain whose loss leaves too few operators or members.
fn domains(charter: &Charter, operators_needed: usize, findings: &mut Findings) {
    let mut report = |domains: Vec<Option<&str>>, needed: usize, of: String| {
        for domain in domains.iter().flatten().collect::<BTreeSet<_>>() {
            let left = domains.iter().filter(|other| **other != Some(domain)).count();
            if left < needed && domains.len() - left > 1 {
                let message =
                    format!("losing domain {domain} leaves {left} {of}, of {needed} needed");
                let fix = "spread them over at least three failure domains";
                findings.add(Outcome::Warning, "losses", domain, message, fix);
            }
        }
    };
    let operators = charter.operator.iter().map(|line| line.domain.as_ref().map(|it| it.as_str()));
    report(operators.collect(), operators_needed, "operators".to_owned());
    for name in amendment::guarded(charter).map(|line| &line.name) {
        let members =
            charter.quorum_members(name).map(|line| line.domain.as_ref().map(|it| it.as_str()));
        let members: Vec<_> = members.collect();
        let needed = charter.quorum_kind(name).of(members.len());
        report(members, needed, format!("members of {name}"));
    }
}

/// Compares the machines on which the daemons run with the charter's shared hosts.
fn machines(survey: &CoordinatorSurvey, charter: &Charter, spare: usize, findings: &mut Findings) {
    let mut machines: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for (id, answers) in survey.answered() {
        let machine = answers.inspection.as_ref().map_or("", |it| &it.machine);
        machines.entry(machine).or_default().push(id);
    }
    machines.remove("");
    for (machine, ids) in machines {
        let [id] = ids[..] else {
            if ids.len() > spare {
                let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
                let message = format!(
                    "coordinators {} run on one machine, whose loss takes the quorum",
                    ids.join(", ")
                );
                let fix = "move them to separate machines in quorate.toml";
                findings.add(Outcome::Warning, "losses", "coordinators", message, fix);
            }
            continue;
        };
        for line in &charter.agent {
            let name = line.key.name();
            let is_beside =
                survey.inspection(name.as_str()).is_some_and(|it| it.machine == machine);
            if is_beside && charter.host_of(name) != Some(id) {
                let message = format!(
                    "it shares a machine with {}, but the charter does not say so; after `quorate \
                     recover`, returning hosts could start their members",
                    line.member
                );
                let (cluster, member) = (&line.cluster, &line.member);
                let fix = format!("run `quorate charter set {cluster}/host-{id}={member}`");
                findings.add(Outcome::Warning, "hosts", &format!("coordinator/{id}"), message, fix);
            }
        }
    }
}

/// Returns whether a declaration is one of the cluster's recoveries.
fn declares(survey: &CoordinatorSurvey, charter: &Charter, line: &ClusterLine) -> bool {
    let mut reports =
        charter.agents(&line.name).filter_map(|it| survey.inspection(it.key.name().as_str()));
    charter.fails_closed(&line.name)
        && (carrier_of(line.adapter.as_str(), Kind::DeclareDead).is_some()
            || reports.any(|it| it.declares))
}

/// Estimates the time that a declaration takes in each cluster, and compares it with its playbook.
pub(super) fn recovery(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    playbooks: &[Playbook],
    findings: &mut Findings,
) -> Vec<RecoveryEstimate> {
    let playbooks = amendment::pinned_playbooks(charter, playbooks);
    let estimate = |line: &ClusterLine| {
        let wait = charter.recovery_wait(&line.name);
        let estimates = charter.agents(&line.name).filter_map(|agent| {
            Span::try_from(survey.inspection(agent.key.name().as_str())?.declaration_estimate?).ok()
        });
        let work = estimates.max();
        let declaring = playbooks.iter().filter(|playbook| {
            playbook.is_for(&line.adapter)
                && playbook.steps.iter().any(|it| it.kind == Kind::DeclareDead)
        });
        let target = declaring.filter_map(|playbook| Some(playbook.rto?.target)).min();
        let total = work.map(|work| wait.saturating_add(work));
        // A wait that is too long by itself is one of the charter's risks.
        if let Some((total, target)) = total.zip(target).filter(|(_, target)| wait <= *target) {
            let result = if total > target { Outcome::Warning } else { Outcome::Passed };
            let message = format!(
                "a declaration takes about {}; the target is {}",
                total.words(),
                target.words()
            );
            let fix = "lower grace, irreversible.veto-window or max-age (`quorate charter set`), or \
                       shrink the data";
            findings.add(result, "recovery-time", line.name.as_str(), message, fix);
        }
        let [work_ms, total_ms, target_ms] = [work, total, target].map(|span| span.map(Span::get));
        RecoveryEstimate {
            cluster: line.name.to_string(),
            wait_ms: wait.get(),
            work_ms,
            total_ms,
            target_ms,
        }
    };
    amendment::guarded(charter)
        .filter(|line| declares(survey, charter, line))
        .map(estimate)
        .collect()
}
