//! The checks of the members' readings: who participates, who writes, and whether data fell.

use quorate_attest::charter::QuorumKind;
use quorate_attest::id::MemberId;
use quorate_attest::reading::damage::Damage;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Role, Source};
use quorate_attest::remediation::Kind;
use quorate_node::adapters::carrier_of;
use quorate_node::app::drift::OTHER_DIRECTORY;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{ClusterStatus, MemberStatus};
use quorate_proto::planner::is_idle;

use super::clusters::is_in_service;
use super::report::{Findings, Outcome};
use super::survey::CoordinatorSurvey;

const UNCHECKED: &str = "so floors use the probe, and outcomes are not checked against the cluster";
const ACCEPT: &str = "To accept the loss, run `quorate agent accept-disk --reason WHY` on its host";

pub(super) fn check(
    survey: &CoordinatorSurvey,
    quorum: QuorumKind,
    cluster: &ClusterStatus,
    findings: &mut Findings,
) {
    let Some(readings) = survey.readings.get(&cluster.name) else {
        let message = format!("no coordinator lists readings, {UNCHECKED}");
        return findings.note("reading", &cluster.name, message);
    };
    let mut unread = Vec::new();
    for member in cluster.members.iter().filter(|it| is_in_service(it)) {
        let subject = format!("agent/{}", last(&member.agent));
        match note_of(readings, member).filter(|note| is_a_reading(note)) {
            Some(note) => {
                participation(readings, member, &subject, findings);
                let shares_data = quorum != QuorumKind::Independent;
                let about = (subject.as_str(), way_back(survey, cluster), shares_data);
                if !member.member.parse::<MemberId>().is_ok_and(|it| is_misread(readings, &it)) {
                    fall(readings, (member, note), about, findings);
                }
            }
            None => unread.push(member.member.as_str()),
        }
    }
    if !unread.is_empty() {
        let message = format!("there is no reading of {}, {UNCHECKED}", unread.join(", "));
        findings.note("reading", &cluster.name, message);
    }
    let damaged = Vec::from_iter(readings.iter().filter_map(|(member, _)| {
        let damage = readings.renewed(member).and(Damage::of(readings, member));
        let damage = damage.filter(|_| !is_misread(readings, member))?;
        Some((format!("{member} holds {} data", damage.class), damage.catches_up))
    }));
    // Beside wrong data, a comparison with the writer could blame the true copy.
    if quorum != QuorumKind::Independent && damaged.iter().all(|(_, catches_up)| *catches_up) {
        histories(readings, &cluster.name, findings);
    }
    for (message, catches_up) in damaged {
        let result = if catches_up { Outcome::Warning } else { Outcome::Failed };
        let fix = "keep every data directory, and check that the member's own volume is mounted";
        findings.add(result, "history", &cluster.name, message, fix);
    }
}

/// Returns whether the agent reads another directory than its member's, which says nothing about the
/// data. The checks `members` and `gate` report that.
fn is_misread(readings: &ClusterReadings, member: &MemberId) -> bool {
    let trouble = readings.health(member).and_then(|health| health.trouble.as_ref());
    trouble.is_some_and(|it| it.cause.as_str() == OTHER_DIRECTORY)
}

fn note_of<'a>(readings: &'a ClusterReadings, member: &MemberStatus) -> Option<&'a ReadingNote> {
    readings.of(&member.member.parse().ok()?)
}

/// Returns whether a note says more than a position.
const fn is_a_reading(note: &ReadingNote) -> bool {
    note.reading.participating.is_some() || note.reading.role.is_some()
}

fn participation(
    readings: &ClusterReadings,
    member: &MemberStatus,
    subject: &str,
    findings: &mut Findings,
) {
    let (name, Some(note)) = (&member.member, note_of(readings, member)) else { return };
    if is_idle(member, readings) {
        let why = note.reading.problem.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        let message = format!("{name} answers, but does not participate{why}");
        let fix = "remove the cause, which the member's log names; `quorate status` shows its lag";
        findings.add(Outcome::Warning, "participation", subject, message, fix);
    } else if note.is_current(readings.now()) && note.reading.participating == Some(true) {
        findings.pass("participation", subject, format!("{name} participates"));
    }
}

/// Returns the way to data that no member holds. It names a decision only if an agent can execute that.
fn way_back(survey: &CoordinatorSurvey, cluster: &ClusterStatus) -> &'static str {
    let hosts = cluster.members.iter().filter_map(|member| survey.inspection(&member.agent));
    if hosts.flat_map(|host| &host.checks).any(|check| check.name == "member-backups") {
        "`quorate data list` on a member's host prints the command that restores a backup"
    } else if carrier_of(&cluster.adapter, Kind::Replay).is_some() {
        "propose a `replay` of its newest archive, and then `promote-replay`"
    } else {
        "no agent keeps backups, so restore it with the system's own tools"
    }
}

/// Reports a fall in position that no decision explains. It fails if no member still has the data.
fn fall(
    readings: &ClusterReadings,
    (member, note): (&MemberStatus, &ReadingNote),
    (subject, way_back, shares_data): (&str, &str, bool),
    findings: &mut Findings,
) {
    let vanished = member.member.parse().ok().and_then(|it| readings.vanished(&it));
    let Some((highest, time)) = vanished.or(note.highest) else { return };
    let now = note.reading.position.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
    let message = format!(
        "{} was at position {highest} at {} and is at {now}{}, which no decision explains",
        member.member,
        time.utc(),
        if vanished.is_some() { " on other data" } else { "" }
    );
    let has_it = |other: &ReadingNote| {
        other.highest.is_none() && other.reading.position.is_some_and(|it| it >= highest)
    };
    let mut copies = readings.current().filter(|(other, its)| {
        let is_copy = vanished.is_none() || its.reading.role != Some(Role::Follower);
        shares_data && is_copy && readings.vanished(other).is_none()
    });
    let (result, fix) = match copies.find(|(_, other)| has_it(other)) {
        Some((other, its))
            if note.reading.problem.is_some() && !note.reading.is_related_to(&its.reading) =>
        {
            (
                Outcome::Warning,
                format!("its history differs from {other}'s; follow `quorate status`"),
            )
        }
        Some((other, _)) => (Outcome::Warning, format!("let it catch up with {other}")),
        None => (Outcome::Failed, format!("no member has that data; {way_back}. {ACCEPT}")),
    };
    findings.add(result, "position", subject, message, fix);
}

/// Reports a split cluster: several writers, or running members whose data has no common history.
fn histories(readings: &ClusterReadings, cluster: &str, findings: &mut Findings) {
    let Some((best, leading)) = readings.leading() else { return };
    let writers: Vec<&str> = readings.writers().into_iter().map(|it| it.as_str()).collect();
    let is_foreign = |note: &ReadingNote| {
        note.source == Source::Running
            && note.reading.position != Some(0)
            && !note.reading.is_related_to(&leading.reading)
    };
    let foreign = readings.current().filter(|(_, note)| is_foreign(note));
    let foreign: Vec<&str> = foreign.map(|(member, _)| member.as_str()).collect();
    let message = if writers.len() > 1 {
        format!("{} each accept writes as the only one", writers.join(" and "))
    } else if !foreign.is_empty() {
        format!("the data of {} has no history in common with {best}", foreign.join(", "))
    } else {
        if is_a_reading(leading) {
            findings.pass("history", cluster, "the running members share one history and writer");
        }
        return;
    };
    let fix = "compare them in `quorate status`, and stop the wrong one with `quorate agent hold` \
               on its host; save its data, then rebuild it from the others";
    findings.add(Outcome::Failed, "history", cluster, message, fix);
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::LogTime;
    use quorate_attest::reading::Reading;
    use quorate_attest::reading::health::{Health, MemberCondition, Trouble};

    use super::super::Report;
    use super::*;

    /// Returns the problems of members with these roles, histories, positions and earlier positions.
    /// Each has a trouble with this `cause`.
    fn problems(members: &[(Role, &str, u64, Option<u64>)], cause: &str) -> Vec<(String, Outcome)> {
        let (now, name) = (LogTime::MIN, |at: usize| format!("n{at}"));
        let names = (0..members.len()).map(|at| name(at).parse().unwrap());
        let mut readings = ClusterReadings::new(names, now);
        let mut cluster = ClusterStatus { name: "db".to_owned(), ..ClusterStatus::default() };
        for (at, (role, history, position, highest)) in members.iter().enumerate() {
            let mut reading = Reading::at(Some(*position));
            (reading.role, reading.history) = (Some(*role), history.parse().ok());
            let agent = format!("example.org/a/agent/n{at}").parse().unwrap();
            let names = (
                "example.org/a/1-1373b6bd298e6da604e96167816c5cc7".parse().unwrap(),
                "db".parse().unwrap(),
                agent,
            );
            let mut note = ReadingNote::new(names, now, reading);
            note.highest = highest.map(|it| (it, now));
            readings.insert(&name(at).parse().unwrap(), note);
            let mut health = Health::new(MemberCondition::Participating, now);
            health.trouble = Trouble::new(cause, "detail", "cure");
            readings.set_health(&name(at).parse().unwrap(), Some(health));
            cluster.members.push(MemberStatus { member: name(at), ..MemberStatus::default() });
        }
        let survey = CoordinatorSurvey {
            readings: [("db".to_owned(), readings)].into(),
            ..CoordinatorSurvey::default()
        };
        let mut findings = Findings::ignoring(&[]).unwrap();
        check(&survey, QuorumKind::Majority, &cluster, &mut findings);
        let all = findings.conclude(Report::default()).findings.into_iter();
        all.filter(|it| it.result != Outcome::Passed).map(|it| (it.check, it.result)).collect()
    }

    #[test]
    fn a_split_cluster_and_an_unexplained_fall_are_found() {
        let split = Some(("history", Outcome::Failed));
        for (second, expected) in [
            ((Role::Follower, "a", 7, None), None),
            ((Role::Follower, "b", 0, None), None),
            ((Role::Writer, "a", 9, None), split),
            ((Role::Follower, "b", 7, None), split),
            ((Role::Follower, "a", 2, Some(9)), Some(("position", Outcome::Warning))),
            ((Role::Follower, "a", 2, Some(10)), Some(("position", Outcome::Failed))),
        ] {
            let expected =
                Vec::from_iter(expected.map(|(check, result)| (check.to_owned(), result)));
            assert_eq!(
                problems(&[(Role::Writer, "a", 9, None), second], "busy"),
                expected,
                "{second:?}"
            );
        }
    }

    #[test]
    fn data_is_not_called_lost_while_the_agent_reads_another_directory() {
        let fallen = [(Role::Writer, "a", 2, Some(10))];
        assert_eq!(problems(&fallen, "busy"), [("position".to_owned(), Outcome::Failed)]);
        assert!(problems(&fallen, OTHER_DIRECTORY).is_empty());
    }

    #[test]
    fn lost_data_gets_only_a_decision_that_an_agent_can_execute() {
        let advice = |adapter: &str| {
            let cluster = ClusterStatus { adapter: adapter.to_owned(), ..ClusterStatus::default() };
            way_back(&CoordinatorSurvey::default(), &cluster)
        };
        assert!(advice("qfs").contains("`replay`"));
        assert!(advice("process").contains("own tools"));
    }
}
