//! The memory of a member's data: its text, the classes of a disk, and the ways in which a finding ends.

use quorate_attest::id::ClusterId;
use quorate_attest::reading::data::DiskClass::{Emptied, Foreign, Intact, RolledBack, Unread};
use quorate_attest::reading::data::{DataNote, Era, KnownData, Replication, Start};
use quorate_attest::reading::{ClusterReadings, Fork, Reading, ReadingNote, Role, Source};
use quorate_attest::text::Statement as _;

use crate::fixture::{at, charter, signed};

const FROZEN: &str = include_str!("../frozen/reading-2.txt");

fn kv() -> ClusterId {
    "kv".parse().unwrap()
}

/// Parses `POSITION[ HISTORY[ FORKED-FROM AT]]`. The last ten positions are not flushed.
fn data(text: &str) -> Reading {
    let mut words = text.splitn(3, ' ');
    let mut reading = Reading::at(words.next().unwrap().parse().ok());
    reading.flushed = reading.position.map(|it| it.saturating_sub(10));
    reading.history = words.next().map(|word| word.parse().unwrap());
    reading.forks.extend(words.next().map(|fork| fork.parse::<Fork>().unwrap()));
    reading
}

fn run(known: &mut KnownData, data: &Reading) -> Start {
    known.record_running((&kv(), data), (Era::default(), false), at(1));
    known.start()
}

fn stop(known: &mut KnownData, disk: &str) -> Start {
    known.record_class(known.classify(&kv(), Some(&data(disk))), at(1));
    known.start()
}

fn marked(text: &str) -> KnownData {
    let mut known = KnownData::default();
    run(&mut known, &data(text));
    known
}

#[test]
fn a_disk_is_compared_with_its_own_history_and_flushed_position() {
    let known = marked("100 b a 95");
    for (disk, class) in [
        ("unknown", Unread),
        ("0", Emptied),
        ("90 b", Intact),
        ("89 b", RolledBack),
        ("95 a", Intact),
        ("96 a", Foreign),
        ("500 c", Foreign),
        ("101 c b 100", Intact),
        ("3 c b-before-2 100", Intact),
        ("100", Intact),
        ("100 kv", Intact),
        ("5 run:1", Intact),
    ] {
        assert_eq!(known.classify(&kv(), Some(&data(disk))), class, "{disk}");
    }
}

#[test]
fn data_that_can_displace_nothing_never_waits() {
    let (mut known, mut standby) = (marked("100 a"), data("20 a"));
    (known.replication, standby.role) = (Replication::Primary, Some(Role::Follower));
    assert_eq!(known.classify(&kv(), Some(&standby)), Intact);
    assert_eq!(stop(&mut known, "20 a"), Start::Waits);
    known.replication = Replication::Unguarded;
    assert_eq!(["0", "5 b"].map(|disk| stop(&mut known, disk)), [Start::Allowed; 2]);
}

#[test]
fn a_finding_ends_with_the_true_disk_or_a_cleared_resync() {
    let mut known = marked("100 a");
    assert_eq!(stop(&mut known, "0"), Start::Waits);
    let mut idle = data("100 a");
    idle.participating = Some(false);
    assert_eq!([idle, data("5 a")].map(|it| run(&mut known, &it)), [Start::Waits; 2]);
    assert_eq!(stop(&mut known, "5 a"), Start::Waits);
    assert_eq!(stop(&mut known.clone(), "98 a"), Start::Allowed);
    known.finding.as_mut().unwrap().is_cleared = true;
    assert_eq!(run(&mut known, &data("50 a")), Start::Joins);
    assert_eq!(run(&mut known, &data("100 a")), Start::Allowed);
}

#[test]
fn only_a_writers_reading_covers_the_writes_up_to_its_own_time() {
    let lags = [Some(Role::Writer), None, Some(Role::Follower)].map(|role| {
        let (mut known, mut reading) = (KnownData::default(), data("100 a"));
        (reading.role, reading.serving) = (role, Some(true));
        run(&mut known, &reading);
        known.mark.unwrap().served.map(|served| at(1).since(served).get())
    });
    assert_eq!(lags, [Some(0), Some(15_000), None]);
}

#[test]
fn a_majority_stands_in_for_a_missing_mark_but_never_displaces_one() {
    let other = marked("7 b").mark.unwrap();
    let (mut new, mut old) = (KnownData::default(), marked("100 a"));
    new.hear(&[&other], 3);
    assert_eq!(stop(&mut new, "0"), Start::Allowed);
    new.hear(&[&other, &other], 3);
    assert_eq!(
        ["0", "9 c", "2 b"].map(|it| stop(&mut new, it)),
        [Start::Waits, Start::Refused, Start::Allowed]
    );
    old.hear(&[&other, &other], 3);
    assert_eq!(stop(&mut old, "100 a"), Start::Allowed);
}

#[test]
fn a_mark_taken_after_a_lost_memory_gives_way_to_the_coordinators() {
    let (held, foreign) = (marked("100 a"), marked("500 b"));
    let mut known = foreign.clone();
    known.recall(&held);
    assert_eq!(run(&mut known, &data("501 b")), Start::Refused);
    assert!(known.covers(&held) && known.covers(&foreign));
}

#[test]
fn a_note_from_before_the_mark_shows_no_rollback() {
    let (DataNote { origin, agent, .. }, charter) = (DataNote::parse(FROZEN).unwrap(), charter());
    let member = &charter.agent(&agent).unwrap().member;
    for (time, class) in [(0, Intact), (2, RolledBack)] {
        let mut note =
            ReadingNote::new((origin.clone(), kv(), agent.clone()), at(time), data("50 a"));
        note.source = Source::Running;
        let mut all = ClusterReadings::new([member.clone()], at(2));
        all.insert(member, note);
        all.insert_data(member, marked("100 a"));
        assert_eq!(all.class(member), class);
    }
}

#[test]
fn the_frozen_note_counts_only_under_its_agents_signature() {
    let (note, charter) = (DataNote::parse(FROZEN).unwrap(), charter());
    let member = &charter.agent(&note.agent).unwrap().member;
    let served = note.known.mark.as_ref().unwrap().served;
    for (signer, expected) in
        [("agent/neo-1", (Emptied, Some(120), served)), ("agent/neo-2", (Unread, None, None))]
    {
        let mut all = ClusterReadings::new([member.clone()], note.observed);
        all.add_data((&charter, &note.cluster), &[signed(note.clone(), &[signer])]);
        let position = all.mark(member).and_then(|it| it.position);
        assert_eq!((all.class(member), position, all.complete_until()), expected);
    }
}

#[test]
fn vanished_data_travels_in_the_lines_that_released_programs_pass_on() {
    let frozen = include_str!("../frozen/reading-2-lost.txt");
    let mut note = DataNote::parse(frozen).unwrap();
    assert_eq!(note.known.vanished().map(|it| it.0), Some(40));
    assert_eq!(note.text(), frozen);
    note.known.lost = None;
    assert_eq!(note.text(), FROZEN);
}
