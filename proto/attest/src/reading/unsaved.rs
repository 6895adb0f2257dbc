//! The loss of stopping or starting a member that holds more than it holds durably.
//!
//! `kept` is the data with which the member comes back. It can lack acknowledged writes only if its
//! `copies` is zero, so any other member stops and starts without a loss, also after a power cut.

use super::{ClusterReadings, Reading, ReadingNote, Role, Source};
use crate::id::MemberId;
use crate::mutant;
use crate::preflight::Loss;

/// Returns the data that only the running `member` holds, and not durably.
pub(super) fn of_stop(all: &ClusterReadings, member: &MemberId, kept: &Reading) -> Loss {
    let Some(own) = all.of(member).filter(|_| kept.copies == Some(0)) else { return Loss::NONE };
    let own = all.without_gap(&own.reading);
    let is_copy = |(other, note): &(&MemberId, &ReadingNote)| {
        *other != member && matches!(note.reading.role, Some(Role::Writer | Role::Follower))
    };
    let beyond_copies = all.current().filter(is_copy).map(|(_, note)| {
        // A member that keeps up with the writer is ahead of it only because it was read later.
        let follows = own.participating == Some(true) && leads(note, &own);
        if follows { Loss::NONE } else { own.ahead_of(&note.reading) }
    });
    // One surviving copy is enough, so the best of the other members and the own disk counts.
    let losses = beyond_copies.chain([own.ahead_of(kept)]);
    losses.min_by_key(|loss| (loss.has_unknown, loss.known)).unwrap_or(Loss::NONE)
}

/// Returns the data that the start of `member` discards. `stops_first` says that it still runs.
pub(super) fn of_start(
    all: &ClusterReadings,
    member: &MemberId,
    kept: &Reading,
    stops_first: bool,
) -> Loss {
    if kept.copies != Some(0) {
        return Loss::NONE;
    }
    let own = all.of(member).map_or(Loss::NONE, |it| all.without_gap(&it.reading).ahead_of(kept));
    match kept.role {
        Some(Role::Writer) if stops_first => own.or(of_followers(all, member, kept)),
        Some(Role::Writer) => of_followers(all, member, kept),
        Some(Role::Follower) if stops_first => of_stop(all, member, kept),
        // A follower fetches from its writer whatever its disk lacks.
        Some(Role::Follower) => Loss::NONE,
        // It does not fetch again what it has lost.
        Some(Role::NotApplicable) | None => own,
    }
}

/// Returns the data that the followers drop when they copy the writer `member`.
fn of_followers(all: &ClusterReadings, member: &MemberId, kept: &Reading) -> Loss {
    if mutant::is("start-ignores-followers") {
        return Loss::NONE;
    }
    let last = all.mark(member).unwrap_or_default();
    let kept = &with_forks(kept.clone(), &last);
    let ahead = |data: &Reading| {
        let mut data = with_forks(all.without_gap(data), &last);
        // An earlier start has given up what lies beyond its fork.
        if let Some(fork) = last.forks.iter().find(|it| Some(&it.history) == data.history.as_ref())
        {
            data.position = data.position.min(Some(fork.position));
        }
        data.ahead_of(kept)
    };
    let runs = |note: &ReadingNote| note.source == Source::Running && note.is_fresh(all.now());
    let others = || all.iter().filter(|(other, _)| *other != member).map(|(_, note)| note);
    let writers = || others().flatten().filter(|it| runs(it) && is_writer(it));
    let is_at_risk = |note: &ReadingNote| {
        let data = &note.reading;
        let is_kept_elsewhere = writers().any(|writer| {
            leads(writer, data) || !runs(note) && data.ahead_of(&writer.reading) == Loss::NONE
        });
        // A member that was down for several starts has a history which no reading links any more.
        let is_outdated = !runs(note) && !data.is_related_to(&last) && !data.is_related_to(kept);
        data.role == Some(Role::Follower) && !is_kept_elsewhere && !is_outdated
    };
    // A member without a known position may hold all that the writer held.
    let has_fallen = last.position > Some(0) && (kept.position.is_none() || ahead(&last).known > 0);
    let may_hold_more = has_fallen && writers().next().is_none();
    // A follower may show no position: while it loads, or before its first start.
    let is_read = |note: &&ReadingNote| {
        note.reading.position.is_some() || runs(note) && last.position.is_none()
    };
    let losses = others().map(|note| match note.filter(is_read) {
        Some(note) if is_at_risk(note) => ahead(&note.reading),
        None if may_hold_more => Loss::UNKNOWN,
        Some(_) | None => Loss::NONE,
    });
    losses.fold(Loss::NONE, Loss::or)
}

fn is_writer(note: &ReadingNote) -> bool {
    note.source == Source::Running && note.reading.role == Some(Role::Writer)
}

/// Returns whether `note` is that of the running writer of the history of `data`.
fn leads(note: &ReadingNote, data: &Reading) -> bool {
    is_writer(note) && note.reading.history == data.history && note.reading.position > Some(0)
}

/// Adds the forks that `last` knows of the same history. Disks and followers may not keep them.
fn with_forks(mut data: Reading, last: &Reading) -> Reading {
    if data.history == last.history {
        data.forks.extend_from_slice(&last.forks);
    }
    data
}
