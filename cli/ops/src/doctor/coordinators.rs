//! The checks of the coordinators: reachability, quorum, certification, alarms and their hosts.

use std::collections::BTreeMap;

use quorate_attest::charter::Charter;
use quorate_attest::log_time::Span;
use quorate_proto::client::Attempt;
use quorate_proto::pb::v1::{HostStatus, InspectSinksResponse};

use super::report::{Findings, Outcome};
use super::survey::{Answers, CoordinatorSurvey, millis};
use crate::advice::read::AGE_MAX_SECONDS;
use crate::failure::remote::REJECTED;
use crate::upgrade;

const ALL: &str = "coordinators";
/// A store that has used more of its quota is a warning.
const STORE_PERCENT_MAX: u64 = 80;

pub(super) fn check(survey: &CoordinatorSurvey, charter: &Charter, findings: &mut Findings) {
    if survey.session.is_none() {
        return;
    }
    // The configuration may still name a coordinator that an amendment has removed.
    for id in charter.node_ids() {
        coordinator(survey, id, findings);
        let answers = survey.answered().find(|(of, _)| *of == id);
        if charter.shares_hosts() && answers.is_some_and(|(_, answers)| answers.host.is_none()) {
            let (subject, message) =
                (format!("coordinator/{id}"), "it did not say whether it waits");
            findings.add(
                Outcome::Unknown,
                "hosts",
                &subject,
                message,
                "run `quorate hosts status`",
            );
        }
    }
    quorum(survey, findings);
    certification(survey, charter, findings);
    alarms(survey, findings);
    versions(survey, findings);
}

/// Returns whom each coordinator notifies. Warns if they differ, because each sends only to its own sinks.
pub(super) fn sinks(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    findings: &mut Findings,
) -> Vec<InspectSinksResponse> {
    let listed = survey.answered().filter(|(id, _)| charter.node_ids().any(|listed| listed == *id));
    let all: Vec<_> = listed.filter_map(|(_, answers)| answers.sinks.clone()).collect();
    // Each party has its own sinks, and must not copy another's secrets.
    let Some(first) = all.first().filter(|_| !charter.has_parties()) else { return all };
    if all
        .iter()
        .all(|it| it.sinks == first.sinks && it.alertmanager_token == first.alertmanager_token)
    {
        findings.pass("sinks", ALL, "they all notify the same sinks");
        return all;
    }
    let message = "they differ in their sinks or in Alertmanager's token; each notifies only its \
                   own sinks, as the leader or as the survivor of an outage";
    let fix = "give every coordinator's host the same quorate.toml and secrets, and run `quorate up` there";
    findings.add(Outcome::Warning, "sinks", ALL, message, fix);
    all
}

/// Warns if the coordinators and this program are not all of one release.
fn versions(survey: &CoordinatorSurvey, findings: &mut Findings) {
    const OWN: &str = env!("CARGO_PKG_VERSION");
    for (id, answers) in survey.answered() {
        let version = &answers.status.version;
        let result = if version == OWN { Outcome::Passed } else { Outcome::Warning };
        let message = format!("it runs version {version}, and this command is version {OWN}");
        let fix = "finish the upgrade, one process at a time";
        findings.add(result, "version", &format!("coordinator/{id}"), message, fix);
    }
}

/// Checks that the charter has the newest rules.
pub(super) fn rules(charter: &Charter, findings: &mut Findings) {
    let Some(message) = upgrade::notice(charter.version()) else {
        return findings.pass("version", "charter", "it has the newest rules");
    };
    let result = if charter.is_upgrade_pending() { Outcome::Failed } else { Outcome::Warning };
    let fix = format!("each operator runs `{}`", upgrade::COMMAND);
    findings.add(result, "version", "charter", message, fix);
}

/// Checks the configured coordinators when no charter is known.
pub(super) fn reachability(survey: &CoordinatorSurvey, findings: &mut Findings) {
    for id in survey.coordinators.keys() {
        coordinator(survey, *id, findings);
    }
    if survey.session.is_some() {
        quorum(survey, findings);
    }
}

fn coordinator(survey: &CoordinatorSurvey, id: u64, findings: &mut Findings) {
    let subject = format!("coordinator/{id}");
    match survey.coordinators.get(&id) {
        Some(Ok(answers)) => reached(survey, &subject, answers, findings),
        Some(Err(why)) => {
            let message = format!("it does not answer, so it has not reported on its host: {why}");
            let fix = "start it, or run `quorate doctor` on its host; replace a lost one with `sudo \
                       quorate up` on a new host, and then `quorate apply`";
            findings.add(Outcome::Warning, "coordinator", &subject, message, fix);
        }
        None => {
            let message = "the charter lists it, but its address is unknown here";
            let fix = format!("add {id}=HOST:PORT to the endpoints");
            findings.add(Outcome::Unknown, "coordinator", &subject, message, fix);
        }
    }
}

fn reached(survey: &CoordinatorSurvey, subject: &str, answers: &Answers, findings: &mut Findings) {
    let status = &answers.status;
    let age = status.read.as_ref().and_then(|read| read.age).map_or(0, |age| age.seconds);
    let is_cut_off = survey.cut_off.contains(&status.coordinator_id);
    if survey.has_quorum && (is_cut_off || age > AGE_MAX_SECONDS || status.origin.is_empty()) {
        let message = "it answers clients, but does not keep up with the leader";
        let fix = "check that the coordinators reach each other's peer ports, and read its log";
        findings.add(Outcome::Warning, "coordinator", subject, message, fix);
    } else {
        findings.pass("coordinator", subject, format!("it answers; version {}", status.version));
    }
    match &answers.inspection {
        Ok(inspection) => findings.host(subject, &inspection.checks),
        Err(why) => {
            let message = format!("its clock, certificate, disk and files are unchecked: {why}");
            let fix = "upgrade it, or run `quorate doctor` on its host";
            findings.add(Outcome::Unknown, "inspection", subject, message, fix);
        }
    }
    let (used, quota) = (status.store_bytes, status.store_quota_bytes);
    if quota > 0 && used.saturating_mul(100) / quota >= STORE_PERCENT_MAX {
        let message = format!("the store uses {used} of its quota of {quota} bytes");
        findings.add(Outcome::Warning, "disk", subject, message, alarm("store-quota").1);
    }
    let Some(host) = &answers.host else { return };
    match host.status() {
        HostStatus::NotShared => {}
        HostStatus::Confirmed => findings.pass("hosts", subject, "every host has confirmed it"),
        HostStatus::Unspecified
        | HostStatus::Waiting
        | HostStatus::Suspended
        | HostStatus::Retired
        | HostStatus::Unreadable => {
            let message = format!("it cosigns nothing: {}", host.message);
            let fix = "run `quorate hosts status` for the next step";
            findings.add(Outcome::Failed, "hosts", subject, message, fix);
        }
    }
}

fn quorum(survey: &CoordinatorSurvey, findings: &mut Findings) {
    let (answered, asked) = (survey.answered().count(), survey.coordinators.len());
    if survey.has_quorum {
        return findings.pass("quorum", ALL, "the leader answers with a majority");
    }
    let message =
        format!("{answered} of {asked} answer, and none has a quorum; nothing can be decided");
    let mut errors = survey.coordinators.values().filter_map(|answers| answers.as_ref().err());
    let is_rejected = errors.any(|why| Attempt::is_rejection(why));
    let fix = if is_rejected { REJECTED } else { quorum_fix(answered, asked) };
    findings.add(Outcome::Failed, "quorum", ALL, message, fix);
}

fn quorum_fix(answered: usize, asked: usize) -> &'static str {
    if answered > 0 && answered == asked {
        "check that they reach each other at their `[peers]` addresses, and that their CPUs and \
         disks are not overloaded; their logs show the failed elections"
    } else {
        "check the network, and start the missing coordinators; `quorate doctor` on their hosts \
         names causes such as a full disk. Only if a majority is lost for good, run \
         `quorate declare-dead`, or `quorate recover collect` on a surviving host"
    }
}

/// Checks that the newest certified head is young enough for a gate or an executor.
fn certification(survey: &CoordinatorSurvey, charter: &Charter, findings: &mut Findings) {
    let age = |(_, answers): (u64, &Answers)| {
        let now =
            i64::try_from(answers.status_ms).ok()? + answers.clock.map_or(0, |clock| clock.ms);
        let signed = millis(answers.status.head.as_ref()?.time?)?;
        Some(Span::from_secs(u64::try_from(now - signed).unwrap_or(0) / 1_000))
    };
    let fix = format!(
        "{} coordinators must cosign; fix their other findings, and read their logs",
        charter.threshold
    );
    let (result, message) = match survey.answered().filter_map(age).min() {
        _ if survey.status().is_none() => (Outcome::Unknown, "no coordinator answers".to_owned()),
        None => (Outcome::Failed, "no head is certified, so no action or member starts".to_owned()),
        Some(age) if age > charter.max_age => (
            Outcome::Failed,
            format!("the newest certified head is {} old, so no action starts", age.words()),
        ),
        Some(_) if cosigners(survey, charter) < charter.threshold as usize => {
            (Outcome::Failed, "too few coordinators can cosign a new decision".to_owned())
        }
        Some(age) => (Outcome::Passed, format!("the newest certified head is {} old", age.words())),
    };
    findings.add(result, "certification", ALL, message, fix);
}

/// Counts the charter's coordinators that answer and have no reason not to cosign.
pub(super) fn cosigners(survey: &CoordinatorSurvey, charter: &Charter) -> usize {
    charter.node_ids().filter(|id| can_cosign(survey, *id)).count()
}

fn can_cosign(survey: &CoordinatorSurvey, id: u64) -> bool {
    let Some(Ok(answers)) = survey.coordinators.get(&id) else { return false };
    let is_free = |status| matches!(status, HostStatus::NotShared | HostStatus::Confirmed);
    !survey.cut_off.contains(&id)
        && answers.host.as_ref().is_none_or(|host| is_free(host.status()))
        && !answers.status.alarms.iter().any(|it| matches!(&*it.name, "divergence" | "fault"))
}

fn alarms(survey: &CoordinatorSurvey, findings: &mut Findings) {
    // An alarm about replicated state comes from every coordinator.
    let mut raised: BTreeMap<(&str, &str), Vec<u64>> = BTreeMap::new();
    for (id, answers) in survey.answered() {
        for alarm in &answers.status.alarms {
            raised.entry((&alarm.name, &alarm.message)).or_default().push(id);
        }
    }
    if raised.is_empty() && survey.status().is_some() {
        findings.pass("alarm", ALL, "no coordinator that answers raises an alarm");
    }
    for ((name, message), by) in raised {
        let subject = match by[..] {
            [id] => format!("coordinator/{id}"),
            _ => ALL.to_owned(),
        };
        let (result, fix) = alarm(name);
        findings.add(result, "alarm", &subject, format!("{name}: {message}"), fix);
    }
}

/// Returns the weight of an alarm, and its remedy.
fn alarm(name: &str) -> (Outcome, &'static str) {
    match name {
        "divergence" | "fault" => (
            Outcome::Failed,
            "read its log; replace it with `quorate up --replace` if its data is damaged",
        ),
        "store-quota" => (Outcome::Failed, "free space on its volume, or raise store.quota_bytes"),
        "stuck" => (Outcome::Failed, "run `quorate status`, then re-issue or abandon it"),
        "cannot-vote" => (Outcome::Failed, "make the agent's data directory writable, with space"),
        "clock" => (Outcome::Failed, "synchronise the clocks, and follow the message"),
        "escalated" | "unverified" | "overdue" => {
            (Outcome::Warning, "run `quorate incident list`, resolve the incident and close it")
        }
        _ => (Outcome::Warning, "follow the message; `quorate status` shows it too"),
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::GetStatusResponse;

    use super::*;

    #[test]
    fn a_coordinator_that_the_leader_does_not_reach_is_not_counted_as_working() {
        let answers = Answers {
            status: GetStatusResponse::default(),
            status_ms: 0,
            inspection: Err(String::new()),
            agents: BTreeMap::new(),
            clock: None,
            host: None,
            sinks: None,
        };
        let mut survey = CoordinatorSurvey {
            coordinators: [(2, Ok(answers))].into(),
            ..CoordinatorSurvey::default()
        };
        assert!(can_cosign(&survey, 2));
        survey.cut_off.insert(2);
        assert!(!can_cosign(&survey, 2));
    }

    #[test]
    fn doctor_advises_no_recovery_when_all_coordinators_answer() {
        let fix = quorum_fix(3, 3);
        assert!(fix.contains("[peers]") && !fix.contains("recover"), "{fix}");
        assert!(quorum_fix(1, 3).contains("recover collect"));
    }
}
