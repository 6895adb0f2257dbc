//! Readings: their text, and the loss, writers and service that follow from them.

use quorate_attest::id::{MemberId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::position::Position;
use quorate_attest::reading::{
    Alarm, AlarmKind, AlarmSubject, ClusterReadings, FORKS_MAX, Fork, Gap, Reading, ReadingNote,
    Role, Source,
};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;

use crate::fixture::{at, charter, key_name, signed};

fn member(index: usize) -> MemberId {
    format!("n{}", index + 1).parse().unwrap()
}

/// Parses `POSITION[ HISTORY[ FORKED-FROM AT]]`.
fn data(text: &str) -> Reading {
    let mut words = text.splitn(3, ' ');
    let mut reading = Reading::at(words.next().unwrap().parse().ok());
    reading.history = words.next().map(|word| word.parse().unwrap());
    reading.forks.extend(words.next().map(|fork| fork.parse::<Fork>().unwrap()));
    reading
}

fn note(source: Source, role: Role, text: &str) -> ReadingNote {
    let charter = charter();
    let agent = charter.agent(&key_name("agent/neo-1")).unwrap();
    let names = (charter.origin.clone(), agent.cluster.clone(), key_name("agent/neo-1"));
    let mut note = ReadingNote::new(names, at(100_000), data(text));
    (note.source, note.reading.role) = (source, Some(role));
    note.reading.serving = Some(source == Source::Running && role != Role::Follower);
    note
}

fn cluster(notes: &[ReadingNote]) -> ClusterReadings {
    let mut all = ClusterReadings::new((0..notes.len()).map(member), at(100_000));
    notes.iter().enumerate().for_each(|(index, note)| all.insert(&member(index), note.clone()));
    all
}

fn standby(text: &str) -> ReadingNote {
    note(Source::Running, Role::Follower, text)
}

fn long_word(nth: usize) -> Word {
    format!("{nth:0200}").parse().unwrap()
}

/// Returns one of the longest alarms.
fn foreign_alarm(nth: usize) -> Alarm {
    let (subject, text) = (AlarmSubject::Validator(long_word(nth)), "\u{1b}[2J\n".repeat(500));
    let mut alarm = Alarm::new(AlarmKind::DoubleProposal, subject, text);
    alarm.since = Some(LogTime::MAX);
    alarm
}

fn stalled(text: &str) -> Alarm {
    Alarm::new(AlarmKind::Stalled, AlarmSubject::Cluster, text)
}

fn double_sign(index: usize, text: &str) -> Alarm {
    Alarm::new(AlarmKind::DoubleSign, AlarmSubject::Member(member(index)), text)
}

fn alarmed(alarms: impl IntoIterator<Item = Alarm>) -> ReadingNote {
    let mut note = standby("100");
    note.reading.alarms.extend(alarms);
    note
}

#[test]
fn an_enforcer_keeps_its_reading_but_neither_serves_nor_writes() {
    let mut all = cluster(&[standby("100"), note(Source::Running, Role::NotApplicable, "100")]);
    assert_eq!((all.serves(), all.writers().len()), (Some(true), 1));
    all.set_enforcers([member(1)].into());
    assert_eq!((all.serves(), all.writers().len()), (Some(false), 0));
    assert!(all.of(&member(1)).is_some());
}

#[test]
fn the_largest_reading_reads_back_with_its_newest_forks() {
    let mut large = standby(&format!("{} {}", u64::MAX, "h".repeat(200)));
    large.reading.forks = (0..99).map(|nth| format!("t{nth} {nth}").parse().unwrap()).collect();
    large.reading.problem = Some("\u{1b}[2J\n".repeat(500));
    large.reading.gap = Some(Gap::new("h".repeat(200).parse().unwrap(), u64::MAX, u64::MAX));
    large.reading.forks.extend((0..15).map(|nth| Fork::new(long_word(nth), u64::MAX)));
    large.reading.alarms = (0..20).map(foreign_alarm).collect();
    let large = large.bounded();
    let read =
        Signed::<ReadingNote>::parse(&signed(large.clone(), &["agent/neo-1"]).to_bytes()).unwrap();
    assert_eq!(read.statement, large);
    assert_eq!(large.reading.forks.len(), FORKS_MAX);
    assert!(large.reading.forks.iter().any(|fork| fork.position == 98));
    assert!(read.verified_member(&charter()).is_some());
    assert!(signed(large, &["agent/neo-2"]).verified_member(&charter()).is_none());
}

#[test]
fn positions_compare_within_a_history_or_along_a_fork() {
    for (own, kept, ahead) in [
        ("140 a", "100 a", "40"),
        ("100 a", "140 a", "0"),
        ("140 a", "900 b a 100", "40"),
        ("900 b a 100", "140 a", "800"),
        ("150 c a 120", "900 b a 100", "50"),
        ("140 a", "900 b", "unknown"),
        ("140 a", "100 b", "40+unknown"),
        ("140 a", "0 b", "140"),
        ("140", "100 b", "40"),
        ("140 a", "- a", "unknown"),
        ("0", "-", "0"),
    ] {
        assert_eq!(data(own).ahead_of(&data(kept)).to_string(), ahead, "{own} over {kept}");
    }
}

#[test]
fn a_loss_is_exact_only_if_no_member_can_have_taken_a_write_since() {
    let loss = |primary: ReadingNote| {
        cluster(&[standby("100"), primary]).loss(&data("100"), Some(&member(0))).to_string()
    };
    assert_eq!(loss(note(Source::Disk, Role::Writer, "100")), "0");
    assert_eq!(loss(note(Source::Disk, Role::Writer, "140")), "40");
    assert_eq!(loss(note(Source::Running, Role::Writer, "100")), "unknown");
    assert_eq!(loss(note(Source::Memory, Role::Writer, "140")), "40+unknown");
    let mut old = note(Source::Disk, Role::Writer, "100");
    old.observed = at(1);
    assert_eq!(loss(old), "unknown");
}

#[test]
fn with_two_copies_the_best_standby_holds_every_acknowledged_write() {
    let mut primary = note(Source::Memory, Role::Writer, "150");
    primary.reading.copies = Some(2);
    let loss = |other: ReadingNote| {
        let all = cluster(&[standby("100"), other, primary.clone()]);
        all.loss(&data("100"), Some(&member(0))).to_string()
    };
    assert_eq!(loss(standby("90")), "0");
    assert_eq!(loss(standby("110")), "10");
    assert_eq!(loss(note(Source::Memory, Role::Follower, "90")), "unknown");
}

#[test]
fn replacing_a_member_loses_the_others_data_only_if_they_would_follow_it() {
    let loss = |own: &str, other: ReadingNote, role| {
        let all = cluster(&[note(Source::Disk, Role::Follower, own), other]);
        all.loss_of_replacing(&member(0), &note(Source::Disk, role, "50").reading).to_string()
    };
    assert_eq!(loss("50", standby("1000"), Role::Writer), "950");
    assert_eq!(loss("1000", standby("1000"), Role::Follower), "0");
    assert_eq!(loss("1000", standby("900"), Role::Follower), "100");
    assert_eq!(loss("1000", note(Source::Running, Role::Writer, "900"), Role::Follower), "100");
    assert_eq!(loss("1000", note(Source::Memory, Role::Writer, "1000"), Role::Follower), "950");
}

#[test]
fn a_branch_that_a_declaration_gave_up_is_no_best_copy() {
    let mut survivor = standby("120");
    (survivor.decided, survivor.joined) = (5, 3);
    let mut left = note(Source::Disk, Role::Follower, "140");
    for (decided, loss) in [(2, "0"), (4, "20")] {
        left.decided = decided;
        let mut all = cluster(&[survivor.clone(), left.clone()]);
        all.drop_outdated();
        assert_eq!(all.loss(&data("120"), Some(&member(0))).to_string(), loss);
    }
}

#[test]
fn members_without_roles_are_two_writers_only_in_two_histories() {
    let writers = |texts: [&str; 2]| {
        cluster(&texts.map(|text| note(Source::Running, Role::NotApplicable, text))).writers().len()
    };
    assert_eq!((writers(["9 a", "7 a"]), writers(["9 a", "7 b"])), (1, 2));
}

#[test]
fn a_silent_writer_may_still_serve() {
    let mut primary = note(Source::Running, Role::Writer, "9");
    primary.observed = at(1);
    assert_eq!(cluster(&[standby("9"), primary]).serves(), None);
    assert_eq!(
        cluster(&[standby("9"), note(Source::Disk, Role::Writer, "9")]).serves(),
        Some(false)
    );
}

#[test]
fn a_newer_position_corrects_what_a_restarted_agent_remembers() {
    let mut remembered = note(Source::Memory, Role::Writer, "100");
    remembered.measured = at(90_000);
    let ReadingNote { origin, cluster, agent, .. } = remembered.clone();
    let last =
        Position { origin, cluster: cluster.clone(), agent, observed: at(93_000), position: 130 };
    let (readings, positions) =
        ([signed(remembered, &["agent/neo-1"])], [signed(last, &["agent/neo-1"])]);
    let all = ClusterReadings::verified((&charter(), &cluster), &readings, &positions, at(100_000));
    let note = all.iter().find_map(|(_, note)| note).unwrap();
    assert_eq!((note.source, note.reading.position), (Source::Memory, Some(130)));
}

#[test]
fn a_follower_with_data_that_its_writer_lacks_has_no_lag() {
    let lag = |writer: &ReadingNote, text: &str, participating| {
        let mut follower = standby(text);
        follower.reading.participating = participating;
        cluster(&[writer.clone(), follower]).lag(&member(1))
    };
    let mut writer = note(Source::Running, Role::Writer, "100 b a 80");
    assert_eq!(lag(&writer, "90 b a 80", Some(false)), Some(10));
    assert_eq!(lag(&writer, "110 b a 80", Some(true)), Some(0), "it was read a moment later");
    assert_eq!(lag(&writer, "110 b a 80", Some(false)), None);
    assert_eq!(lag(&writer, "110 b a 80", None), None);
    assert_eq!(lag(&writer, "80 a", Some(false)), Some(20));
    assert_eq!(lag(&writer, "90 a", Some(true)), None, "it went on beyond the fork");
    writer.highest = Some((110, at(1)));
    assert_eq!(lag(&writer, "110 b a 80", Some(true)), None, "the writer fell");
}

#[test]
fn positions_in_a_gap_are_no_loss() {
    let mut crashed = note(Source::Disk, Role::Writer, "100 a");
    crashed.reading.gap = Some(Gap::new("a".parse().unwrap(), 100, 142));
    let loss = |other: &str, kept: &str| {
        cluster(&[crashed.clone(), standby(other)]).loss(&data(kept), None).to_string()
    };
    assert_eq!(loss("142 a", "100 a"), "0");
    assert_eq!(loss("142 a", "90 a"), "10");
    assert_eq!(loss("143 a", "100 a"), "43");
    assert_eq!(loss("142 b a 100", "100 a"), "42");
}

/// The frozen note was signed with `openssl pkeyutl -sign -rawin`.
#[test]
fn the_frozen_reading_with_a_gap_verifies_and_is_written_back_unchanged() {
    let frozen = include_bytes!("../frozen/reading-gap.note");
    let mut stopped = note(Source::Disk, Role::Writer, "100 b a 80");
    stopped.reading.copies = Some(2);
    stopped.reading.gap = Some(Gap::new("b".parse().unwrap(), 100, 142));
    stopped.reading.problem = Some("it is stopped".to_owned());
    let read = Signed::<ReadingNote>::parse(frozen).unwrap();
    assert_eq!(read.statement, stopped);
    assert!(read.verified_member(&charter()).is_some());
    assert_eq!(signed(stopped, &["agent/neo-1"]).to_bytes(), frozen);
}

/// The frozen note was signed like the one above.
#[test]
fn the_frozen_reading_with_alarms_verifies_and_is_written_back_unchanged() {
    let frozen = include_bytes!("../frozen/reading-alarms.note");
    let mut dated =
        [stalled("n3 is missing; start it"), double_sign(3, "two Commits at height 100")];
    dated.iter_mut().for_each(|alarm| alarm.since = Some(at(99_990)));
    let (subject, text) =
        (AlarmSubject::Validator("02ab".parse().unwrap()), "two proposals at height 101, view 0");
    let foreign = Alarm::new(AlarmKind::DoubleProposal, subject, text);
    let note = alarmed(dated.into_iter().chain([foreign])).bounded();
    let read = Signed::<ReadingNote>::parse(frozen).unwrap();
    assert_eq!(read.statement, note);
    assert!(read.verified_member(&charter()).is_some());
    assert_eq!(signed(note, &["agent/neo-1"]).to_bytes(), frozen);
}

#[test]
fn of_too_many_alarms_the_own_stay_and_the_omitted_are_counted() {
    let own = [stalled("first"), stalled("second"), double_sign(3, "")];
    let note = alarmed((0..9).map(foreign_alarm).chain(own)).bounded();
    let texts: Vec<&str> = note.reading.alarms.iter().map(|it| it.text.as_str()).collect();
    assert_eq!((texts.len(), texts[6], texts[7]), (8, "-", "first"));
    assert!(texts[5].starts_with("(further alarms omitted: 3) ") && texts[5].ends_with("(cut)"));
    assert_eq!(note.clone().bounded(), note);
}

#[test]
fn a_malformed_or_surplus_alarm_line_is_refused() {
    let parses =
        |lines: &str| ReadingNote::parse(&format!("{}{lines}", standby("1").text())).is_ok();
    let many = |count| {
        Vec::from_iter((0..count).map(|nth| format!("alarm double-sign member:n{nth} unknown x\n")))
    };
    assert!(parses(&many(8).concat()));
    for lines in [
        many(9).concat().as_str(),
        format!("alarm stalled cluster unknown {}\n", "x".repeat(601)).as_str(),
        "alarm stalled cluster unknown\n",
        "alarm stalled cluster unknown  x\n",
        "alarm stalled cluster 7 x\n",
        "alarm stalled member:N1 unknown x\n",
        "alarm stalled peer:x unknown x\n",
        "alarm on-fire cluster unknown x\n",
    ] {
        assert!(!parses(lines), "{lines}");
    }
}

#[test]
fn alarms_merge_by_kind_and_subject_and_count_each_agent_once() {
    let (mut early, mut future) = (stalled("n4 is missing"), double_sign(0, "at height 7"));
    (early.since, future.since) = (Some(at(5)), Some(LogTime::MAX));
    let merged = cluster(&[
        alarmed([stalled("a"), stalled("b"), double_sign(0, "all is well")]),
        alarmed([early, future]),
        alarmed([stalled("n4 is missing"), double_sign(3, "at height 9")]),
    ])
    .alarms();
    let shown: Vec<_> = merged.iter().map(|it| (it.text(), it.reports.len(), it.since)).collect();
    let now = at(100_000);
    assert_eq!(
        shown,
        [("n4 is missing", 3, at(5)), ("at height 7", 2, now), ("at height 9", 1, now)]
    );
}

#[test]
fn only_a_fresh_reading_of_a_running_member_has_alarms() {
    let count = |source, observed| {
        let mut note = alarmed([stalled("n4 is missing")]);
        (note.source, note.observed) = (source, at(observed));
        cluster(&[note]).alarms().len()
    };
    assert_eq!(count(Source::Running, 99_985), 1);
    assert_eq!(count(Source::Running, 99_984), 0);
    assert_eq!((count(Source::Memory, 100_000), count(Source::Disk, 100_000)), (0, 0));
}
