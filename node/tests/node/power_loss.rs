//! The power fails at every write and every fsync of an agent's journal.
//!
//! One life after another is recorded and then cut at each of its writes; of what was not synced, a
//! random part is there, torn at 512 bytes. What the journal answered up to that moment must be found:
//! the fence is never lowered (*token-monotone*), `started` is never forgotten (*no-double-execution*),
//! no permission to start alone is given twice (*one-survivor*).
//!
//! `QUORATE_POWER_LOSS_POINTS` says how many points, `QUORATE_POWER_LOSS_SEED` repeats a run.

use crate::common::{PROCESS, entry, instance, owner, prepared, proposal, time, token};
use crate::journal::accused;
use quorate_attest::id::Digest;
use quorate_attest::number::Sequence;
use quorate_attest::remediation::Kind;
use quorate_node::journal::{
    ArmedUndo, Entry, Journal, JournalError, JournalFault, Phase, Pinned, Tombstone,
};
use quorate_rig::torn::{Chance, EIO, ENOSPC, Replay, Tape, TornDisk};

const FILE: &str = "journal.redb";
/// How much of what was not synced a power loss keeps, in percent.
const KEPT: [u64; 5] = [0, 10, 50, 90, 100];
/// Steps in one life, and lives that begin where the one before was cut off.
const STEPS: u64 = 40;
const LIVES: usize = 4;

/// All that a journal answers, without the numbers of observations, which may skip.
fn content(journal: &Journal) -> String {
    let entries: Vec<&Entry> = journal.entries().collect();
    let undos: Vec<_> = journal.undos().collect();
    let tombstones: Vec<_> = journal.tombstones().collect();
    let cluster = owner().cluster;
    let taken: Vec<_> = entries.iter().map(|e| journal.consumed(&cluster, e.token)).collect();
    format!(
        "{} {:?} {entries:?} {undos:?} {tombstones:?} {taken:?} {:?} {:?}",
        journal.instance(),
        journal.highest(&cluster),
        journal.pinned(),
        journal.doubted(),
    )
}

/// What the journal held after a step, and the moment from which on somebody relies on it.
struct JournalSnapshot {
    moment: usize,
    sequence: Sequence,
    content: String,
    observation: u64,
}

/// One random step. Refused steps write nothing; the disk's errors are the caller's.
fn step(journal: &mut Journal, chance: &mut Chance) -> Result<Option<u64>, JournalError> {
    let cluster = owner().cluster;
    let newest = journal.highest(&cluster).map_or(0, |token| token.number.get());
    let at = token(newest.saturating_sub(chance.below(2)).max(1));
    let now = time(newest * 1_000);
    match chance.below(16) {
        0..=2 => journal.accept(entry(newest + 1, &format!("{}", newest / 2)))?,
        3..=4 => {
            journal.ready(&cluster, at, Some(prepared(Kind::BanPeer, "peer:x")), PROCESS)?;
        }
        5..=6 => {
            let undo = ArmedUndo {
                cluster: cluster.clone(),
                token: at,
                proposal: proposal("a"),
                due: now,
                prepared: prepared(Kind::BanPeer, "peer:x"),
            };
            journal.start(&cluster, at, now, None, chance.percent(50).then_some(undo))?;
        }
        7 => journal.unknown(&cluster, at)?,
        8..=9 => journal.report(&cluster, at, Phase::Done, b"effective".to_vec())?,
        10 => journal.acknowledged(&cluster, at, b"effective")?,
        11 => journal.consume(&cluster, at, now)?,
        12 => {
            let history = vec![9; usize::try_from(chance.below(6_000)).expect("small")];
            journal.pin(&Pinned { head: newest.to_be_bytes().to_vec(), history })?;
        }
        13 => {
            let subject = format!("n{}", chance.below(5));
            journal.bury(&[Tombstone { cluster, subject }])?;
        }
        14 => journal.forget(time(newest * 700_000), |entry| entry.token < at)?,
        _ => return Ok(Some(journal.next_observation(0)?)),
    }
    Ok(None)
}

/// Steps until the end of this life, or of the disk.
fn live(
    disk: &TornDisk,
    journal: &mut Journal,
    chance: &mut Chance,
) -> (Vec<JournalSnapshot>, bool) {
    let mut told: Vec<JournalSnapshot> = Vec::new();
    let mut observation = 0;
    for _ in 0..STEPS {
        match step(journal, chance) {
            Ok(observed) => observation = observed.unwrap_or(observation),
            Err(JournalError::Refused(_)) => {}
            Err(JournalError::Fault(_)) => return (told, false),
        }
        let (moment, sequence) = (disk.moment(), journal.sequence());
        told.push(JournalSnapshot { moment, sequence, content: content(journal), observation });
    }
    (told, true)
}

/// Opens what a power loss at `moment` left, and holds it against what was answered.
fn recover(disk: &TornDisk, told: &[JournalSnapshot], moment: usize) -> Result<Journal, String> {
    let opened = Journal::open_on(disk.open(FILE), &owner());
    let mut journal = opened.map_err(|fault| format!("unopenable: {fault}"))?;
    let due = told.iter().rev().find(|told| told.moment <= moment);
    if let Some(due) = due.filter(|due| journal.sequence() < due.sequence) {
        return Err(format!(
            "lost: change {} is there, {} was answered",
            journal.sequence(),
            due.sequence
        ));
    }
    let then = told.iter().find(|told| told.sequence == journal.sequence());
    if then.is_some_and(|then| then.content != content(&journal)) {
        return Err(format!("mixed: change {} is not what it was", journal.sequence()));
    }
    let next = journal.next_observation(0).map_err(|fault| format!("unwritable: {fault}"))?;
    match due {
        Some(due) if due.observation > 0 && next <= due.observation => {
            Err(format!("observation {next} after {}", due.observation))
        }
        _ => Ok(journal),
    }
}

#[derive(Debug, Default, PartialEq)]
struct Summary {
    points: u64,
    acknowledged: u64,
    lost_sectors: u64,
    losses: Vec<String>,
}

/// The lives of one seed, each cut at every write.
fn run(seed: u64, points: u64, replay: fn(Tape) -> Replay, all: &mut Summary) {
    let mut chance = Chance::new(seed);
    let mut disk = TornDisk::default();
    let created = Journal::create_on(disk.open(FILE), &owner(), instance());
    let mut journal = created.expect("a new journal");
    for _ in 0..LIVES {
        disk.record();
        let (told, is_well) = live(&disk, &mut journal, &mut chance);
        assert!(is_well, "the disk is well");
        let tape = disk.tape();
        let last = 1 + usize::try_from(chance.below(tape.len() as u64)).expect("small");
        let mut replay = replay(tape);
        let mut next = None;
        for moment in 1.. {
            if !replay.step() || all.points >= points {
                break;
            }
            let torn = replay.power_loss(&mut chance, KEPT[moment % KEPT.len()]);
            if chance.percent(10) {
                // Power fails again while the file is being repaired.
                torn.fail_after(chance.below(40));
                drop(Journal::open_on(torn.open(FILE), &owner()));
                torn.crash(&mut chance, 50);
            }
            all.points += 1;
            all.acknowledged += told.iter().filter(|told| told.moment <= moment).count() as u64;
            all.lost_sectors += torn.counts().1;
            match recover(&torn, &told, moment) {
                Ok(journal) if moment == last => next = Some((torn, journal)),
                Ok(_) => {}
                Err(loss) => all.losses.push(format!("seed {seed}, write {moment}: {loss}")),
            }
        }
        let Some(begun) = next else { return };
        (disk, journal) = begun;
    }
}

fn run_all(first: u64, points: u64) -> Summary {
    let mut all = Summary::default();
    let mut seed = first;
    while all.points < points && all.losses.is_empty() {
        run(seed, points, Tape::replay, &mut all);
        seed += 1;
    }
    eprintln!(
        "evidence power-loss-journal: {} of {} checks found an acknowledged write missing, in {} simulated power \
         failures that discarded {} sectors.\nThe seeds were {first} to {}.",
        all.losses.len(),
        all.acknowledged,
        all.points,
        all.lost_sectors,
        seed - 1
    );
    assert!(
        all.losses.is_empty(),
        "{:#?}\nREPRODUCE WITH: QUORATE_POWER_LOSS_SEED={} QUORATE_POWER_LOSS_POINTS={points} cargo \
         test --workspace --test node -- --ignored --nocapture power_loss",
        all.losses,
        seed - 1
    );
    all
}

#[test]
fn power_loss_at_sampled_writes_loses_no_acknowledged_state() {
    let summary = run_all(1, 400);
    assert!(summary.lost_sectors > 100 && summary.acknowledged > 100, "{summary:?}");
}

#[test]
fn the_power_loss_check_detects_a_disk_that_never_syncs() {
    let mut summary = Summary::default();
    run(1, 100, Tape::replay_without_syncs, &mut summary);
    assert!(summary.losses.len() > 50, "{summary:?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let [mut once, mut again] = [Summary::default(), Summary::default()];
    run(5, 150, Tape::replay, &mut once);
    run(5, 150, Tape::replay, &mut again);
    assert_eq!(once, again);
}

#[test]
fn the_journal_refuses_requests_after_a_disk_error_until_it_is_reopened() {
    let mut failed = 0;
    for seed in 0..120 {
        let mut chance = Chance::new(seed);
        let disk = TornDisk::default();
        let created = Journal::create_on(disk.open(FILE), &owner(), instance());
        let mut journal = created.expect("a new journal");
        disk.fail_once(chance.below(300), if seed % 2 == 0 { EIO } else { ENOSPC });
        let (told, is_well) = live(&disk, &mut journal, &mut chance);
        if !is_well {
            failed += 1;
            let late = journal.evidence_against(&Digest::of(b"late"), &accused());
            assert!(matches!(late, Err(JournalFault::Disk { .. })), "seed {seed}: {late:?}");
        }
        disk.crash(&mut chance, 50);
        drop(journal);
        let found = recover(&disk, &told, usize::MAX);
        assert!(found.is_ok(), "seed {seed}: {found:?}");
    }
    assert!(failed > 60, "the disk failed in {failed} of 120 lives only");
}

#[test]
#[ignore = "half a minute and more"]
fn power_loss_at_any_write_loses_no_acknowledged_state() {
    let given = |name| std::env::var(name).ok().map(|text| text.parse().expect("a number"));
    let fresh = || u64::from(std::process::id()) << 20;
    let seed = given("QUORATE_POWER_LOSS_SEED").unwrap_or_else(fresh);
    run_all(seed, given("QUORATE_POWER_LOSS_POINTS").unwrap_or(5_000));
}
