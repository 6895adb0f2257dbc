//! The verdict and the advice for members with emptied or foreign data (*known-data*), or without a reading.

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::data::{DiskClass, Finding, KnownData, Mark};
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Source};
use quorate_proto::pb::v1::{AgentState, ClusterStatus, MemberState, MemberStatus, ServiceState};
use quorate_proto::planner::{Answers, ClusterState, Reason, Service, System, plan};

use crate::seed::Seed;

const ORIGIN: &str = "example.org/a/1-1373b6bd298e6da604e96167816c5cc7";

fn data(history: &str, position: u64) -> Reading {
    let mut reading = Reading::at(Some(position));
    reading.history = history.parse().ok();
    reading
}

/// Returns a cluster whose members were at position 9 of the history `ours`, and now have these `disks`.
/// If they `serve`, they were found empty before.
fn cluster(disks: [(&str, u64); 3], serve: bool) -> ClusterState {
    let ids: [MemberId; 3] = ["n1", "n2", "n3"].map(|name| name.parse().expect("a member"));
    let now = LogTime::MIN;
    let mut readings = ClusterReadings::new(ids.clone(), now);
    let mut status = ClusterStatus { name: "kv".to_owned(), ..ClusterStatus::default() };
    for (id, (history, position)) in ids.iter().zip(disks) {
        let agent = format!("example.org/a/agent/{id}");
        let names = (
            ORIGIN.parse().expect("an origin"),
            "kv".parse().expect("a cluster"),
            agent.parse().expect("an agent"),
        );
        let mut note = ReadingNote::new(names, now, data(history, position));
        note.source = if serve { Source::Running } else { Source::Disk };
        (note.reading.participating, note.reading.serving) = (Some(serve), Some(serve));
        readings.insert(id, note);
        let mark = Some(Mark { data: data("ours", 9), ..Mark::default() });
        let finding = serve.then(|| Finding::new(DiskClass::Emptied, now));
        readings.insert_data(id, KnownData { mark, finding, ..KnownData::default() });
        let mut member = MemberStatus { member: id.to_string(), agent, ..MemberStatus::default() };
        member.set_agent_state(AgentState::Live);
        member.set_health(if serve { MemberState::Up } else { MemberState::Down });
        status.members.push(member);
    }
    let system = System { rejoins: true, ..System::default() };
    ClusterState::new(Answers::new(status, readings, system)).expect("valid names")
}

/// Returns the member from which the advice would go on.
fn survivor(disks: [(&str, u64); 3]) -> Option<String> {
    plan(&cluster(disks, false))?.steps.into_iter().find_map(|step| {
        let Reason::MakesWayFor(member) = step.reason else { return None };
        Some(member.to_string())
    })
}

/// One member's agent falls silent, while its member goes on passing the others' probes.
pub(super) fn silent_agent(_: Seed) -> Vec<String> {
    let mut answers = cluster([("ours", 9); 3], true).answers;
    for member in ["n1", "n2", "n3"] {
        answers.readings.insert_data(&member.parse().expect("a member"), KnownData::default());
    }
    let is_green = |answers: &Answers| {
        let state = ClusterState::new(answers.clone()).expect("valid names");
        state.verdict.state() == ServiceState::Serving
    };
    let before = is_green(&answers);
    answers.status.members[2].set_agent_state(AgentState::Silent);
    match (before, is_green(&answers)) {
        (true, false) => Vec::new(),
        found => vec![format!("honest-outcome: green with and without a fresh reading: {found:?}")],
    }
}

pub(super) fn play(_: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    if cluster([("ours", 3); 3], true).service() == Service::Serves {
        violations.push("known-data: a cluster that was founded anew counts as serving".to_owned());
    }
    for (disks, expected) in
        [([("ours", 0); 3], None), ([("other", 90), ("other", 90), ("ours", 9)], Some("n3"))]
    {
        let advised = survivor(disks);
        if advised.as_deref() != expected {
            violations.push(format!("known-data: the survivor of {disks:?} is {advised:?}"));
        }
    }
    violations
}
