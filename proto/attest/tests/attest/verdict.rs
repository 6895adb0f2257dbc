//! The verdict on a cluster, for each way in which one fails or only seems to.

use quorate_attest::chain_facts::VotingPower;
use quorate_attest::charter::QuorumKind;
use quorate_attest::reading::data::{KnownData, Mark, Replication};
use quorate_attest::reading::health::{Health, MemberCondition, Trouble, cause};
use quorate_attest::reading::{
    Alarm, AlarmKind, AlarmSubject, Cause, ClusterReport, HaltReport, MemberReport, Reading,
    ReadingNote, Role, Seat, ServiceState, Source,
};
use quorate_attest::start::StartKind;

use crate::fixture::{at, charter, key_name};

/// The second at which members fail. Reports are made some seconds later.
pub(crate) const LOSS: u64 = 1_000;

/// Builds a member from two letters. The first is its role: `w`riter, `f`ollower, `s`tandby that takes no
/// writes, `c`hain node, or `p` for one with only a probe. The second is its state: `+` works, `i` is
/// idle, `r` refuses writes, `s` is stopped, `x` was lost with its host, `?` the same unseen by probes,
/// `a` has only lost its agent, `u` runs but cannot be read, and `0` has never run.
fn member(index: usize, letters: &str, now: u64) -> MemberReport {
    let (role, state) = letters.split_at(1);
    let (is_heard, is_stopped) = (!"x?a".contains(state), "s0".contains(state));
    let mut one = MemberReport::new(format!("n{}", index + 1).parse().unwrap());
    (one.has_agent, one.has_answered) = (Some(is_heard), state != "0");
    one.answers = (state != "?").then_some(!is_stopped && !"xu".contains(state));
    one.failing_since = (state != "+").then(|| at(LOSS));
    (one.role_since, one.is_unstarted) = (Some(at(0)), state == "0");
    if role == "p" {
        return one;
    }
    let mut reading = Reading::at(Some(if state == "0" { 0 } else { 7 }));
    let participates = !is_stopped && state != "i";
    reading.participating = Some(participates);
    reading.serving = (role != "c").then_some(participates && state != "r" && role != "s");
    reading.role = Some(match role {
        "w" => Role::Writer,
        "c" => Role::NotApplicable,
        _ => Role::Follower,
    });
    one.position = reading.position;
    let names = (charter().origin, "kv".parse().unwrap(), key_name("agent/neo-1"));
    let mut note = ReadingNote::new(names, at(if is_heard { now } else { LOSS }), reading);
    note.source = if is_stopped { Source::Disk } else { Source::Running };
    if state == "u" {
        (note.source, note.reading.participating) = (Source::Memory, None);
    }
    one.note = Some(note);
    one
}

/// Describes the members `seconds` after the loss.
fn cluster(members: &str, seconds: u64) -> ClusterReport {
    let now = LOSS + seconds;
    let members = members.split(' ').enumerate().map(|(index, it)| member(index, it, now));
    ClusterReport::new("kv".parse().unwrap(), members.collect(), at(now))
}

pub(crate) fn declaring(members: &str, seconds: u64) -> ClusterReport {
    let mut report = cluster(members, seconds);
    report.declares = true;
    report
}

pub(crate) fn chain(members: &str, stall: &[(usize, &str)]) -> ClusterReport {
    let mut report = cluster(members, 60);
    report.quorum = QuorumKind::Bft;
    for (index, text) in stall {
        let mut alarm = Alarm::new(AlarmKind::Stalled, AlarmSubject::Cluster, *text);
        alarm.since = Some(at(LOSS));
        report.members[*index].note.as_mut().unwrap().reading.alarms.push(alarm);
    }
    report
}

/// Returns the state and the cause, as in `degraded electing`.
pub(crate) fn outline(report: &ClusterReport) -> String {
    let verdict = report.verdict();
    format!("{} {}", verdict.state, verdict.cause.map_or("-", Cause::as_str))
}

type Change = fn(&mut MemberReport);

#[test]
fn two_lost_hosts_are_an_outage_as_soon_as_their_agents_are_silent() {
    // The lost members' readings are still fresh, and the survivor may not have noticed yet.
    for survivor in ["fi", "f+", "w+", "p+"] {
        let verdict = declaring(&format!("{survivor} fx fx"), 5).verdict();
        assert_eq!(verdict.state, ServiceState::NotServing, "{survivor}");
        assert_eq!(verdict.summary, "it has lost quorum: n2 and n3 do not answer; n1 is left");
        assert_eq!(verdict.since, Some(at(LOSS)));
    }
    assert_eq!(outline(&declaring("fi w? f?", 5)), "not-serving quorum-lost");
}

#[test]
fn the_outage_begins_with_the_loss_that_broke_the_quorum() {
    let mut report = declaring("fi fx fx", 5);
    report.members[2].failing_since = Some(at(1));
    assert_eq!(report.verdict().since, Some(at(LOSS)));
}

#[test]
fn a_member_that_goes_on_serving_outweighs_the_count() {
    assert_eq!(outline(&declaring("w+ fx fx", 20)), "degraded member-missing");
    let mut shrinks = declaring("f+ fs fs", 1);
    shrinks.needs_cold_start = true;
    assert_eq!(outline(&shrinks), "degraded member-missing");
}

#[test]
fn an_election_and_a_restart_are_no_outage_until_they_last() {
    assert_eq!(outline(&declaring("w+ f+ fs", 60)), "degraded member-missing");
    for members in ["fi fi fi", "wx fi fi"] {
        assert_eq!(outline(&declaring(members, 6)), "degraded electing");
        assert_eq!(outline(&declaring(members, 10)), "not-serving quorum-lost");
    }
}

#[test]
fn a_primary_serves_alone_and_its_standbys_do_not_serve_for_it() {
    assert_eq!(outline(&cluster("w+ s+ s+", 60)), "serving -");
    assert_eq!(outline(&cluster("w+ sx sx", 6)), "degraded member-missing");
    assert_eq!(outline(&cluster("ws si si", 3)), "degraded electing");
    let lost = cluster("wx s+ s?", 10).verdict();
    assert_eq!(lost.cause, Some(Cause::PrimaryLost));
    assert!(lost.summary.starts_with("it has lost its primary n1: "), "{}", lost.summary);
    assert_eq!(outline(&cluster("wr s+ s+", 10)), "not-serving no-writes");
    assert_eq!(outline(&cluster("w? s+ s+", 60)), "unknown no-reports");
}

#[test]
fn silent_agents_make_the_state_unknown_only_if_nobody_else_can_tell() {
    let unheard = declaring("w? f? f?", 6).verdict();
    assert_eq!((unheard.cause, unheard.since), (Some(Cause::AgentsSilent), Some(at(LOSS))));
    let probed = declaring("w+ fa fa", 60).verdict();
    assert_eq!(probed.state, ServiceState::Degraded);
    assert_eq!(probed.summary, "1 of 3 members are known to work: n2 and n3 have silent agents");
    assert_eq!(outline(&cluster("wa s+ s+", 60)), "unknown unconfirmed");
    let only_probes = cluster("p+ pa pa", 60).verdict();
    assert_eq!(only_probes.state, ServiceState::Serving);
    assert_eq!(only_probes.summary, "3 of 3 members work; n2 and n3 have silent agents");
    let mut restarted = declaring("w? f? f?", 1);
    restarted.members.iter_mut().for_each(|one| one.has_agent = None);
    assert_eq!(outline(&restarted), "unknown no-reports");
}

#[test]
fn a_passing_probe_does_not_show_that_a_member_serves_once_its_reading_fails() {
    let unreadable = |members: &str, count: usize| {
        let mut report = declaring(members, 60);
        for note in report.members.iter_mut().take(count).filter_map(|one| one.note.as_mut()) {
            (note.source, note.reading.problem) = (Source::Memory, Some("it failed".to_owned()));
            (note.reading.participating, note.reading.serving) = (None, None);
        }
        report
    };
    let mut all = unreadable("w+ f+ f+", 3);
    assert_eq!(outline(&all), "unknown no-reports");
    assert_eq!(
        all.verdict().summary,
        "too few members are known to work: n1, n2 and n3 answer, but cannot be read"
    );
    assert_eq!(outline(&unreadable("f+ f+ fi", 2)), "unknown no-reports");

    let one_serves = unreadable("f+ w+ f+", 1).verdict();
    assert_eq!(one_serves.state, ServiceState::Degraded);
    assert_eq!(
        one_serves.summary,
        "2 of 3 members are known to work: n1 answers, but cannot be read"
    );

    // Restarted agents check in before their first reading has failed.
    all.now = at(LOSS + 120);
    assert_eq!(outline(&all), "unknown no-reports");

    // An adapter that has never given a reading leaves only the probes.
    for note in all.members.iter_mut().filter_map(|one| one.note.as_mut()) {
        note.reading.position = None;
    }
    assert_eq!(outline(&all), "serving -");
}

#[test]
fn a_chain_is_out_by_its_alarm() {
    let all = "c+ c+ c+ c+";
    assert_eq!(outline(&chain(all, &[])), "serving -");
    assert_eq!(outline(&chain("c+ c+ cx cx", &[])), "degraded member-missing");
    let stalled = chain(all, &[(0, "late"), (2, "late")]);
    assert_eq!(outline(&stalled), "not-serving stalled");
    let mut banned = chain(all, &[(3, "late")]);
    banned.members[3].is_cut_off = true;
    assert_eq!(outline(&banned), "degraded unconfirmed");
}

#[test]
fn a_validator_that_only_cannot_be_read_is_no_lost_quorum() {
    let mut held = chain("cu c+ c+ cs", &[]);
    assert_eq!(outline(&held), "degraded member-missing");
    assert_eq!(
        held.verdict().summary,
        "no stall is reported, but only 2 of the 3 needed members are known to work: n1 does not \
         answer, but may still sign; n4 is stopped"
    );
    // After a slow block, a node that hears of no other cannot tell whether it keeps up.
    for one in &mut held.members[1..3] {
        one.note.as_mut().unwrap().reading.participating = None;
    }
    assert_eq!(outline(&held), "unknown unconfirmed");
    assert_eq!(outline(&chain("cu c+ c+ cs", &[(1, "late")])), "not-serving stalled");
    assert_eq!(outline(&chain("cu cu cu cs", &[])), "unknown no-reports");
    assert_eq!(outline(&chain("cu cu cs cs", &[])), "not-serving quorum-lost");
    assert_eq!(outline(&cluster("cu cu cu", 60)), "not-serving quorum-lost", "it is no chain");
}

#[test]
fn a_validator_that_most_others_have_left_behind_reports_no_stall_of_the_chain() {
    for (ahead, expected) in [(3, "serving -"), (1, "not-serving stalled")] {
        let mut report = chain("c+ c+ c+ c+", &[(3, "late")]);
        for one in &mut report.members[..ahead] {
            one.note.as_mut().unwrap().reading.position = Some(8);
        }
        assert_eq!(outline(&report), expected);
    }
}

#[test]
fn a_member_that_never_ran_is_named_so_and_hides_no_loss() {
    let late = declaring("w+ f+ f0", 60).verdict();
    assert_eq!(late.summary, "it runs with 2 of 3 members: n3 has yet to start");
    assert_eq!(late.unstarted, late.missing);
    assert_eq!(outline(&declaring("fi fx f0", 60)), "not-serving quorum-lost");
    assert_eq!(outline(&cluster("wr s0 s0", 60)), "not-serving not-started");
    assert_eq!(outline(&cluster("wx s0 s0", 60)), "not-serving primary-lost");
}

#[test]
fn an_enforcer_neither_keeps_nor_breaks_the_quorum() {
    for (members, expected) in [
        ("fi fx fx f+ f+", "not-serving quorum-lost"),
        ("w+ f+ fx fx fx", "degraded member-missing"),
    ] {
        let mut report = declaring(members, 6);
        report.members[3..].iter_mut().for_each(|one| one.seat = Seat::Enforcer);
        assert_eq!(outline(&report), expected);
    }
}

#[test]
fn two_writers_are_a_split_once_both_were_read_after_the_handover() {
    let mut report = cluster("w+ w+ s+", 60);
    assert_eq!(outline(&report), "not-serving two-writers");
    report.members[1].role_since = Some(at(LOSS + 59));
    assert_eq!(outline(&report), "serving -");
    assert_eq!(outline(&cluster("wx w+ s+", 6)), "degraded member-missing");
}

#[test]
fn a_replaced_primary_that_answers_splits_the_cluster_even_without_its_agent() {
    for (members, expected) in [
        ("wa w+ s+", "not-serving two-writers"),
        ("wx w+ s+", "degraded member-missing"),
        ("ws w+ s+", "degraded member-missing"),
    ] {
        let mut report = cluster(members, 60);
        report.members[0].is_cut_off = true;
        assert_eq!(outline(&report), expected, "{members}");
    }
    for members in ["sa w+ s+", "wa s+ s+", "fa w+ f+", "wa w+ f+"] {
        let mut report = cluster(members, 60);
        report.members[0].is_cut_off = true;
        assert_ne!(report.verdict().cause, Some(Cause::TwoWriters), "{members}");
    }
}

#[test]
fn a_returning_member_that_its_agent_cannot_read_yet_is_no_second_writer() {
    for (members, is_returning, is_split) in [
        ("wu w+ s+", true, false),
        ("wu w+ s+", false, true),
        ("wa w+ s+", true, true),
        ("w+ w+ s+", true, true),
    ] {
        let mut report = cluster(members, 60);
        let one = &mut report.members[0];
        (one.is_cut_off, one.is_returning, one.answers) = (true, is_returning, Some(true));
        assert_eq!(report.verdict().cause == Some(Cause::TwoWriters), is_split, "{members}");
    }
}

#[test]
fn a_cluster_does_not_run_with_no_member() {
    let mut report = cluster("wa ss ss", 60);
    report.members[0].is_cut_off = true;
    assert_eq!(outline(&report), "unknown unconfirmed");
}

#[test]
fn a_dead_member_that_serves_splits_the_cluster_once_the_survivor_runs() {
    for (members, is_split) in [("w+ f+ fx", true), ("w+ fa fx", true), ("w+ fi fs", false)] {
        let mut report = declaring(members, 60);
        report.members[1..].iter_mut().for_each(|one| one.seat = Seat::Dead);
        assert_eq!(outline(&report) == "not-serving two-writers", is_split, "{members}");
        report.awaits_survivor = true;
        assert_ne!(report.verdict().cause, Some(Cause::TwoWriters), "{members}");
    }
}

#[test]
fn a_dead_disk_beyond_the_cluster_is_a_second_writer_only_if_its_member_has_run_since() {
    // The survivor has left the history `a` at position 5, and is at 7.
    for (history, position, has_run, expected) in [
        ("a", 6, true, "degraded two-writers"),
        ("b", 2, true, "degraded two-writers"),
        ("a", 9, false, "degraded member-missing"),
        ("a", 5, true, "degraded member-missing"),
        ("b", 0, true, "degraded member-missing"),
    ] {
        let mut report = declaring("w+ fs fx", 60);
        report.members[1..].iter_mut().for_each(|one| one.seat = Seat::Dead);
        let kept = &mut report.members[0].note.as_mut().unwrap().reading;
        (kept.history, kept.forks) = ("a".parse().ok(), vec!["a-before-3 5".parse().unwrap()]);
        let mut health = Health::new(MemberCondition::CannotStart, at(LOSS));
        health.trouble = Trouble::new(cause::RAN_WHILE_SHUT_OUT, "", "").filter(|_| has_run);
        report.members[1].health = Some(health);
        let own = report.members[1].note.as_mut().unwrap();
        (own.reading.history, own.reading.position) = (history.parse().ok(), Some(position));
        own.decided = 3;
        assert_eq!(outline(&report), expected, "{history} {position} {has_run}");
    }
}

#[test]
fn a_declaration_ends_the_outage_only_when_its_survivor_runs() {
    let mut report = declaring("w+ fx fx", 200);
    report.members[1..].iter_mut().for_each(|one| one.seat = Seat::Dead);
    (report.awaits_survivor, report.declaring) = (true, Some((3, None)));
    let during = report.verdict();
    assert_eq!((during.cause, during.since), (Some(Cause::QuorumLost), Some(at(LOSS))));
    (report.awaits_survivor, report.declaring) = (false, None);
    let after = report.verdict();
    assert_eq!(after.summary, "it runs with 1 of 3 members: n2 and n3 are declared dead");
    assert_eq!(after.state, ServiceState::Degraded);
    report.members[1].seat = Seat::Joining;
    assert_eq!(outline(&report), "degraded member-missing");

    let mut failed = declaring("fs fx fx", 200);
    failed.members[1..].iter_mut().for_each(|one| one.seat = Seat::Dead);
    failed.awaits_survivor = true;
    assert_eq!(outline(&failed), "not-serving quorum-lost");
}

#[test]
fn a_cluster_that_never_ran_needs_its_start_and_one_that_ran_may_need_a_cold_one() {
    for members in ["f0 f0 f0", "p+ p0 p0"] {
        let new = declaring(members, 60);
        assert_eq!(outline(&new), "not-serving not-started");
    }
    let mut starting = declaring("f+ f0 f0", 60);
    (starting.awaits_survivor, starting.declaring) = (true, Some((1, Some(StartKind::First))));
    assert_eq!(outline(&starting), "not-serving not-started");
    for (members, expected) in [
        ("fs fs fs", "not-serving cold-start"),
        ("fs fs fx", "not-serving cold-start"),
        ("fi fx fx", "not-serving quorum-lost"),
    ] {
        let mut report = declaring(members, 6);
        (report.needs_first_start, report.needs_cold_start) = (true, true);
        assert_eq!(outline(&report), expected);
    }
}

#[test]
fn a_halt_explains_refused_writes_but_no_lost_member() {
    for (members, expected) in [
        ("wr s+ s+", "not-serving halted"),
        ("w+ s+ s+", "degraded halted"),
        ("wx s+ s+", "not-serving primary-lost"),
    ] {
        let mut report = cluster(members, 60);
        report.halt = Some(HaltReport::default());
        assert_eq!(outline(&report), expected);
    }
}

#[test]
fn a_long_list_of_members_gives_the_number_of_the_rest() {
    let verdict = cluster(&["px"; 12].join(" "), 6).verdict();
    assert!(verdict.summary.contains("n7, n8 and 4 more do not answer"), "{}", verdict.summary);
    assert_eq!(verdict.missing.len(), 12);
}

#[test]
fn a_member_works_only_on_a_fresh_positive_reading_that_nothing_contradicts() {
    fn troubled(one: &mut MemberReport, cause: &str) {
        let mut health = Health::new(MemberCondition::Participating, at(LOSS));
        health.trouble = Trouble::new(cause, "it fails", "repair it");
        one.health = Some(health);
    }
    let changes: [(Change, &str); 6] = [
        (|one| one.note.as_mut().unwrap().reading.participating = None, "is not known to keep up"),
        (|one| one.note.as_mut().unwrap().observed = at(LOSS), "has no fresh reading"),
        (|one| one.answers = Some(false), "does not answer"),
        (|one| one.health = Some(Health::new(MemberCondition::Stopped, at(LOSS + 60))), "does not"),
        (|one| troubled(one, cause::DISK_READ_ONLY), "needs attention (disk-read-only"),
        (|one| troubled(one, cause::NOT_SAVING), "needs attention (not-saving"),
    ];
    for (change, words) in changes {
        let mut report = chain("c+ c+ c+ c+", &[]);
        change(&mut report.members[3]);
        let verdict = report.verdict();
        assert_eq!(verdict.state, ServiceState::Degraded, "{words}");
        assert!(verdict.summary.contains("3 of 4"), "{}", verdict.summary);
        assert!(verdict.summary.contains(&format!("n4 {words}")), "{}", verdict.summary);
        assert_eq!(Vec::from_iter(verdict.concerns.keys()), ["n4"], "{words}");
    }
}

#[test]
fn a_cluster_whose_data_has_vanished_is_not_serving() {
    let fallen = |positions: [u64; 3], (marked, history): (&str, &str)| {
        let mut report = cluster("c+ c+ c+", 60);
        for (one, position) in report.members.iter_mut().zip(positions) {
            let note = one.note.as_mut().unwrap();
            (note.reading.position, note.reading.history) = (Some(position), history.parse().ok());
            note.highest = (position < 20).then(|| (20, at(LOSS)));
            let data = Reading { history: marked.parse().ok(), ..Reading::at(Some(20)) };
            let (mark, replication) =
                (Some(Mark { data, ..Mark::default() }), Replication::Unguarded);
            one.classify(Some(KnownData { mark, replication, ..KnownData::default() }));
        }
        outline(&report)
    };
    assert_eq!(fallen([0; 3], ("", "")), "not-serving wrong-data");
    assert_eq!(fallen([3; 3], ("", "")), "not-serving wrong-data", "new writes bring nothing back");
    assert_eq!(fallen([19; 3], ("", "")), "degraded unconfirmed");
    assert_eq!(fallen([19, 19, 20], ("", "")), "serving -", "they only have to catch up");
    assert_eq!(fallen([0; 3], ("run:a", "run:b")), "not-serving wrong-data");
    assert_eq!(fallen([0; 3], ("run:a", "run:a")), "serving -", "its clients have deleted it");
}

#[test]
fn data_that_has_vanished_stays_so_behind_new_writes() {
    for (members, quorum, lost, expected) in [
        ("c+", QuorumKind::Majority, 1, "not-serving wrong-data"),
        ("c+ c+ c+", QuorumKind::Majority, 3, "not-serving wrong-data"),
        ("c+ c+ c+", QuorumKind::Majority, 1, "serving -"),
        ("c+ c+ c+", QuorumKind::Independent, 1, "not-serving wrong-data"),
        ("w+ f+ f+", QuorumKind::Majority, 1, "not-serving wrong-data"),
    ] {
        let mut report = cluster(members, 60);
        report.quorum = quorum;
        for (index, one) in report.members.iter_mut().enumerate() {
            one.note.as_mut().unwrap().reading.position = Some(50);
            let old = Mark { data: Reading::at(Some(20)), read: Some(at(LOSS)), ..Mark::default() };
            let (lost, replication) = ((index < lost).then_some(old), Replication::Unguarded);
            one.classify(Some(KnownData { lost, replication, ..KnownData::default() }));
        }
        assert_eq!(outline(&report), expected, "{members}, {lost}");
        let names_command = report.verdict().summary.contains("quorate agent accept-disk");
        assert_eq!(names_command, expected != "serving -");
    }
}

#[test]
fn independent_servers_have_no_quorum_to_lose() {
    for (members, expected) in [
        ("p+ p+ p+", "serving -"),
        ("p+ px px", "degraded member-missing"),
        ("ps px px", "not-serving no-writes"),
        ("w+ w+ w+", "serving -"),
    ] {
        let mut report = cluster(members, 60);
        report.quorum = QuorumKind::Independent;
        assert_eq!(outline(&report), expected, "{members}");
        assert!(!report.verdict().summary.contains("quorum"), "{members}");
    }
}

#[test]
fn a_chain_that_lacks_a_third_of_its_power_is_out_before_its_alarm() {
    for (members, outside, expected) in [
        ("c+ c+ c+ cs", 0, "degraded member-missing"),
        ("c+ c+ cs cs", 0, "not-serving quorum-lost"),
        ("c+ c+ cs cs", 3, "degraded member-missing"),
        ("c+ c+ c? c?", 0, "degraded member-missing"),
    ] {
        let mut report = chain(members, &[]);
        let mut set = VotingPower::new(report.members.iter().map(|one| one.name.clone()));
        report.members.iter().for_each(|one| set.add(Some(&one.name), 1, true));
        set.add(None, outside, true);
        report.powers.push(set);
        assert_eq!(outline(&report), expected, "{members}, {outside}");
    }
}

#[test]
fn the_survivor_of_a_failed_declaration_runs_only_once_a_write_has_committed() {
    let mut report = declaring("w+ fx fx", 200);
    report.members[1..].iter_mut().for_each(|one| one.seat = Seat::Dead);
    report.awaits_survivor = true;
    assert_eq!(outline(&report), "unknown unconfirmed");
    report.members[0].has_advanced = true;
    assert_eq!(outline(&report), "degraded member-missing");
}
