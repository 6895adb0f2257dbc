//! The checks of each guarded cluster: members, agents and their hosts, pauses, slot and budgets.

use std::collections::BTreeSet;

use quorate_attest::charter::{Charter, QuorumKind};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::{Cause, ClusterReadings};
use quorate_attest::shell;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{
    AgentState, Budget, ClusterStatus, GetStatusResponse, MemberState, MemberStatus, ServiceState,
};
use quorate_proto::planner::START_AGENT;
use quorate_proto::planner::{Answers, ClusterState, When, is_idle};

use super::report::{Findings, Outcome};
use super::survey::{CoordinatorSurvey, INSPECTION_MAX, members};
use super::{backups, readings};
use crate::advice::{Action, examine, read};
use crate::settle;

/// `inspected` holds the key names of the agents that were inspected from this host.
pub(super) async fn check(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    inspected: &BTreeSet<String>,
    findings: &mut Findings,
) {
    let Some(status) = survey.status() else {
        for line in &charter.cluster {
            let (check, message) = if line.guards_nothing() {
                ("agent", "hosts, pauses and budgets are unchecked")
            } else {
                ("members", "members, agents, pauses and budgets are unchecked")
            };
            let fix = "reach a coordinator";
            findings.add(Outcome::Unknown, check, line.name.as_str(), message, fix);
        }
        return;
    };
    for cluster in &status.clusters {
        if !cluster.guards_nothing() {
            health(survey, status, charter, cluster, findings).await;
            let quorum = cluster.name.parse().map(|name| charter.quorum_kind(&name));
            readings::check(survey, quorum.unwrap_or(QuorumKind::Majority), cluster, findings);
            backups::check(survey, cluster, findings);
        }
        obstacles(cluster, findings);
        // A member that is out of its cluster cannot take part in a recovery.
        for member in cluster.members.iter().filter(|it| is_in_service(it) && !it.agent.is_empty())
        {
            agent(survey, (cluster, member), inspected.contains(&member.agent), findings);
        }
    }
    budgets(survey, findings);
    settlement(survey, status, findings).await;
}

async fn settlement(
    survey: &CoordinatorSurvey,
    status: &GetStatusResponse,
    findings: &mut Findings,
) {
    let Some(session) = &survey.session else { return };
    let fix = format!("run `{}`", settle::COMMAND);
    match settle::open(session, status).await {
        Ok(agents) => {
            for agent in agents {
                let message = "it has verified changes that the restored log lacks, so automation \
                               is paused and stopped members do not start";
                findings.add(Outcome::Failed, "settlement", &agent, message, &fix);
            }
        }
        Err(why) => findings.add(Outcome::Unknown, "settlement", "log", why.message.clone(), fix),
    }
}

pub(super) fn is_in_service(member: &MemberStatus) -> bool {
    member.tombstoned_by.is_empty() && !member.removed
}

/// Returns the members in service that form the cluster's quorum: all but the enforcers.
pub(super) fn quorum_members<'a>(
    charter: &Charter,
    cluster: &'a ClusterStatus,
) -> Vec<&'a MemberStatus> {
    let enforcers = cluster.name.parse().map(|name| charter.enforcers(&name)).unwrap_or_default();
    let enforces = |member: &MemberStatus| enforcers.iter().any(|it| it.as_str() == member.member);
    cluster.members.iter().filter(|it| is_in_service(it) && !enforces(it)).collect()
}

/// Returns whether `member` counts for the floors: it is up, and no reading says that it is idle.
pub(super) fn participates(
    survey: &CoordinatorSurvey,
    cluster: &ClusterStatus,
    member: &MemberStatus,
) -> bool {
    let is_idle = survey.readings.get(&cluster.name).is_some_and(|it| is_idle(member, it));
    member.health() == MemberState::Up && !is_idle
}

/// Returns the size of a cluster, its quorum, and the number of members that participate, if the
/// state of enough of them is known.
pub(super) fn count(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    cluster: &ClusterStatus,
) -> (usize, usize, Option<usize>) {
    let members = quorum_members(charter, cluster);
    let (size, serving) = (members.len(), || members.iter().copied());
    let kind = cluster.name.parse().ok().map(|name| charter.quorum_kind(&name));
    let needed = kind.map_or(size, |kind| kind.of(size));
    let up = serving().filter(|member| participates(survey, cluster, member)).count();
    let unknown = serving().filter(|member| member.health() == MemberState::Unspecified).count();
    (size, needed, (unknown == 0 || up >= needed).then_some(up))
}

/// Returns how a cluster's service counts, and the words for it.
fn service(
    survey: &CoordinatorSurvey,
    charter: &Charter,
    cluster: &ClusterStatus,
) -> (Outcome, String) {
    let readings = survey.readings.get(&cluster.name).cloned();
    let readings = readings.unwrap_or_else(|| ClusterReadings::new([], LogTime::MAX));
    let mut answers = Answers::new(cluster.clone(), readings, read::system(&cluster.adapter));
    let listed = survey.listed.iter().find(|it| it.cluster == cluster.name);
    answers.verdict = listed.and_then(|it| it.verdict.clone());
    answers.charter = Some(charter.clone());
    let verdict = match ClusterState::new(answers) {
        Ok(state) => state.verdict,
        Err(why) => return (Outcome::Unknown, format!("the coordinator sent an invalid {why}")),
    };
    let result = match verdict.state() {
        ServiceState::Serving => Outcome::Passed,
        ServiceState::Degraded if verdict.cause == Cause::TwoWriters.as_str() => Outcome::Failed,
        ServiceState::Degraded => Outcome::Warning,
        ServiceState::NotServing if verdict.cause == Cause::Halted.as_str() => Outcome::Warning,
        ServiceState::NotServing => Outcome::Failed,
        ServiceState::Unknown | ServiceState::Unspecified => Outcome::Unknown,
    };
    (result, format!("{}: {}", verdict.headline(&cluster.name), verdict.summary))
}

async fn health(
    survey: &CoordinatorSurvey,
    status: &GetStatusResponse,
    charter: &Charter,
    cluster: &ClusterStatus,
    findings: &mut Findings,
) {
    let missing = cluster.members.iter().filter(|it| !it.removed && it.health() != MemberState::Up);
    let missing: Vec<&str> = missing.map(|member| member.member.as_str()).collect();
    let (result, words) = service(survey, charter, cluster);
    let examined = match &survey.session {
        Some(session) => {
            Box::pin(examine(session, status, cluster, &survey.listed, None)).await.ok()
        }
        None => None,
    };
    let (advice, conditions, _) = examined.unwrap_or_default();
    for step in advice.iter().flat_map(|advice| &advice.next) {
        let (name, fix) = (
            step.member.as_deref().unwrap_or_default(),
            format!("{} `{}`", step.why, step.command),
        );
        let message = if step.action == Action::Remove {
            format!("the charter lists {name}, but the system does not")
        } else if step.action == Action::Join && step.when == When::Now.as_str() {
            format!("the system lists {name}, but the charter does not")
        } else {
            continue;
        };
        findings.add(Outcome::Warning, "member-list", &cluster.name, message, fix);
    }
    let has_trouble = advice.is_some() && conditions.iter().any(|it| it.cause.is_some());
    if result == Outcome::Passed && missing.is_empty() && !has_trouble {
        let size = cluster.members.iter().filter(|it| is_in_service(it)).count();
        return findings.pass("members", &cluster.name, format!("all {size} members are up"));
    }
    let result = if result == Outcome::Passed { Outcome::Warning } else { result };
    let fix = match advice.as_ref().and_then(|advice| advice.next.first()) {
        Some(step) => {
            let why = step.why.replace('\n', " ");
            format!("{why} `{}`; `quorate status` has all steps", step.command)
        }
        // Without advice, `status` points to `doctor`, so this must not point back.
        None if missing.is_empty() => "remove the cause that this finding names".to_owned(),
        None => "start these members and their agents; `quorate status` has the details".to_owned(),
    };
    let message = match missing.is_empty() {
        true => words,
        false => format!("not seen up: {}; {words}", missing.join(", ")),
    };
    findings.add(result, "members", &cluster.name, message, fix);
}

fn obstacles(cluster: &ClusterStatus, findings: &mut Findings) {
    let name = &cluster.name;
    if cluster.paused {
        let resume = shell::quorate("automation resume").option("--reason", "TEXT");
        let fix = format!("run `{resume}` as the operator who paused; `quorate status` names them");
        findings.add(Outcome::Failed, "pause", name, "operators have paused all new actions", fix);
    } else {
        findings.pass("pause", name, "it is not paused");
    }
    if cluster.action.is_some() {
        let message = "an action holds the slot, so no other can start";
        let fix = "wait for it; `quorate status` shows its progress";
        findings.add(Outcome::Warning, "slot", name, message, fix);
    } else {
        findings.pass("slot", name, "the slot is free");
    }
}

fn agent(
    survey: &CoordinatorSurvey,
    (cluster, member): (&ClusterStatus, &MemberStatus),
    is_inspected: bool,
    findings: &mut Findings,
) {
    let subject = format!("agent/{}", last(&member.agent));
    let state_at =
        |status| members(status).find(|it| it.agent == member.agent).map(|it| it.agent_state());
    let at = |state| -> Vec<String> {
        let seeing = survey.answered().filter(|(_, it)| state_at(&it.status) == Some(state));
        seeing.map(|(id, _)| id.to_string()).collect()
    };
    let (live, silent) = (at(AgentState::Live), at(AgentState::Silent));
    match (live.is_empty(), silent.is_empty()) {
        (false, true) => findings.pass("agent", &subject, "it checks in"),
        (false, false) => {
            let message = format!("it does not reach coordinator {}", silent.join(", "));
            let fix = "check its endpoints and the network between the hosts";
            findings.add(Outcome::Warning, "agent", &subject, message, fix);
        }
        (true, false) if cluster.guards_nothing() => {
            let message = format!("it is silent, so {} runs no action", member.member);
            let fix =
                format!("start it with `quorate up`, or on another machine with {START_AGENT}");
            findings.add(Outcome::Failed, "agent", &subject, message, fix);
        }
        (true, false) => {
            let message = format!(
                "it is silent, so {} cannot be restarted or be the survivor",
                member.member
            );
            let fix = format!(
                "start it with {START_AGENT}; if it runs, run `quorate doctor` on its host"
            );
            findings.add(Outcome::Failed, "agent", &subject, message, &fix);
        }
        (true, true) => {
            let message = "it has not checked in: it is not running, has just started, or is older";
            findings.add(Outcome::Unknown, "agent", &subject, message, "start or upgrade it");
        }
    }
    match survey.inspection(&member.agent) {
        Some(inspection) => findings.host(&subject, &inspection.checks),
        None if is_inspected => {}
        None => {
            let why = match live.is_empty() {
                true => "it is not connected".to_owned(),
                false => format!("no report came within {} s", INSPECTION_MAX.as_secs()),
            };
            let message = format!(
                "its clock, certificate, disk, files, gate and preflights are unchecked: {why}"
            );
            let fix = "run `quorate doctor` on its host";
            findings.add(Outcome::Unknown, "inspection", &subject, message, fix);
        }
    }
}

fn budgets(survey: &CoordinatorSurvey, findings: &mut Findings) {
    let Some(budgets) = &survey.budgets else {
        let message = "the coordinators did not list the budgets";
        return findings.add(Outcome::Unknown, "budget", "deployment", message, "run this again");
    };
    let cosigning = survey.charter.as_ref().map_or("", Charter::cosigning_advice);
    let blocking: Vec<_> =
        budgets.iter().filter_map(|it| Some((it, blocks(it, cosigning)?))).collect();
    if blocking.is_empty() {
        findings.pass("budget", "deployment", "every budget has a unit left and no cooldown");
    }
    for (budget, (message, fix)) in blocking {
        // The other budgets come back within minutes.
        let is_irreversible = budget.key.ends_with("/irreversible");
        let result = if is_irreversible { Outcome::Failed } else { Outcome::Warning };
        findings.add(result, "budget", &budget.key, message, fix);
    }
}

/// Returns why a budget would refuse a decision now, and the remedy.
fn blocks(budget: &Budget, cosigning: &str) -> Option<(String, String)> {
    const LIFT: &str =
        "wait, or lift it for one proposal with `quorate override sign --rule budget`";
    if budget.breaker_open {
        let (cluster, target) = budget.key.split_once("/target/").unwrap_or(("NAME", "TARGET"));
        let reset = shell::quorate("budget reset").argument(target).option("--cluster", cluster);
        let message =
            "its attempts have reached the retry cap, so no further one is made".to_owned();
        return Some((
            message,
            format!("find the cause, then run `{}`{cosigning}", reset.option("--reason", "TEXT")),
        ));
    }
    // A fencing token does not name its cluster.
    let cluster = budget.key.split_once('/').map(|(name, _)| name).filter(|name| *name != "*");
    let decision = match cluster.zip(budget.last_used_by.split_once('.')) {
        Some((cluster, (_, number))) => format!("{cluster}/{number}"),
        None => budget.last_used_by.clone(),
    };
    let ack = shell::quorate("decision ack").argument(decision);
    let ack = format!("wait, or end it with `{}`{cosigning}", ack.option("--comment", "TEXT"));
    match (budget.next_allowed, budget.cooldown_until) {
        (Some(next), _) => Some((format!("it is used up until {next}"), LIFT.to_owned())),
        (None, Some(end)) => Some((format!("its cooldown lasts until {end}"), ack)),
        (None, None) => None,
    }
}
