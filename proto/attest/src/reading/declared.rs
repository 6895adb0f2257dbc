//! The loss of a declaration. Plans, dry runs, preflights and verdicts all use this one rule.

use super::{ClusterReadings, Fork, Reading, ReadingNote, Source};
use crate::id::{MemberId, Word};
use crate::mutant;
use crate::preflight::Loss;
use crate::proposal::Param;

/// Joins an id and a decision into the name of the history which that declaration ended.
pub const BEFORE: &str = "-before-";

/// Splits the name of a history that a declaration ended into its id and the decision.
pub fn ended(fork: &Fork) -> Option<(Word, u64)> {
    let (id, number) = fork.history.as_str().rsplit_once(BEFORE)?;
    Some((id.parse().ok()?, number.parse().ok()?))
}

/// Begins the name of a fork that stands for a number of positions which no write has used.
const SKIPS: &str = "skips-";

/// Returns the fork which says that a declaration has left out `count` positions after `position`.
pub fn skip(position: u64, count: u64) -> Option<Fork> {
    Some(Fork::new(format!("{SKIPS}{count}").parse().ok()?, position))
}

/// Counts the positions of `data` above `base` that declarations have left out.
pub(super) fn skipped(data: &Reading, base: u64) -> u64 {
    let overlap = |fork: &Fork| {
        let count = fork.history.as_str().strip_prefix(SKIPS)?.parse().ok()?;
        let end = fork.position.saturating_add(count).min(data.position?);
        end.checked_sub(fork.position.max(base))
    };
    data.forks.iter().filter_map(overlap).fold(0, u64::saturating_add)
}

/// Returns the history that `data` has left to count anew, with the decision and its last position
/// there. Such data has the end of that history as its first fork, and no fork from the history itself.
fn recounted(data: &Reading) -> Option<(Word, u64, u64)> {
    let fork = data.forks.first()?;
    let (id, number) = ended(fork)?;
    let is_linked =
        *data.history.as_ref()? == id || data.forks.iter().any(|other| other.history == id);
    (!is_linked).then_some((id, number, fork.position))
}

/// Returns whether `other` neither shares the history of `own` nor comes of a declaration that ended it.
pub fn is_apart(own: &Reading, other: &Reading) -> bool {
    let mut ends = other.forks.iter().filter_map(ended);
    !own.is_related_to(other) && !ends.any(|(id, _)| Some(&id) == own.history.as_ref())
}

/// Returns whether `own` and `other` are known to be the data of two clusters. The name of `cluster`
/// stands in for a history that a member does not show.
#[must_use]
pub fn is_foreign(own: &Reading, other: &Reading, cluster: &str) -> bool {
    let is_named = |data: &Reading| data.history.as_ref().is_some_and(|it| it.as_str() != cluster);
    let has_stranger = [own, other].into_iter().any(|data| super::data::stranger(data).is_some());
    (has_stranger || is_named(own) && is_named(other)) && is_apart(own, other)
}

/// Returns whether another member has gone on from a start, declaration or readmission that `member`
/// has not joined, and has not fallen behind it since. `effective` is the number of the newest
/// effective declaration in the log, or 0: a power cut may keep it out of the readings.
#[must_use]
pub fn is_superseded(all: &ClusterReadings, member: &MemberId, effective: u64) -> bool {
    let notes = || all.iter().filter_map(|(_, note)| note);
    let newest = notes().map(|note| note.joined).fold(effective, u64::max);
    let Some(own) = all.of(member).filter(|note| note.decided < newest) else { return false };
    notes().filter(|note| note.decided >= newest).any(|ReadingNote { reading, .. }| {
        !own.reading.is_related_to(reading) || own.reading.ahead_of(reading) == Loss::NONE
    })
}

/// Returns the loss of a declaration whose `survivor` goes on from `kept`, which may be its own data.
pub fn declared_loss(
    (params, ended): (&[Param], &[MemberId]),
    (survivor, is_own_data, is_left_behind): (&MemberId, bool, bool),
    kept: &Reading,
    mut all: ClusterReadings,
) -> Loss {
    let (history, own_end) = (kept.history.clone(), recounted(kept).filter(|_| is_own_data));
    let joined = all.of(survivor).map_or(0, |own| own.joined);
    // The fork of an earlier survivor may be in no reading.
    let mut is_unsure = is_left_behind;
    let mut kept = kept.clone();
    // The adapter relates a backup to the forks that came after it.
    let mut forks = kept.forks.clone();
    if let Some(own) = all.of(survivor).filter(|_| is_own_data && is_left_behind) {
        let notes = all.iter().filter_map(|(_, note)| note);
        forks.extend(notes.flat_map(|note| &note.reading.forks).cloned());
        kept.history = branch(&kept, own.decided, &forks);
    }
    all.drop_outdated();
    all.retain(|member| ended.contains(member) || member == survivor);
    for member in ended {
        let Some(mut note) = all.of(member).cloned() else { continue };
        // It ran on after this reading, and may have found a quorum before it ended.
        if note.source == Source::Running && !mutant::is("running-reading-is-final") {
            note.source = Source::Memory;
        }
        let data = &mut note.reading;
        let is_old = |(id, ..): &&(Word, u64, u64)| data.history.as_ref() == Some(id);
        if let Some((_, number, end)) = own_end.as_ref().filter(is_old) {
            // The survivor counts anew, so only the data beyond its fork is known to be lost.
            let beyond = data.position.map(|at| at.saturating_sub(*end));
            data.position = kept.position.zip(beyond).map(|(at, more)| at.saturating_add(more));
            data.history.clone_from(&kept.history);
            // Its data was never compared, which only an effective outcome has accepted.
            is_unsure |= joined < *number;
        } else {
            // A member that counts anew from the survivor's history holds its positions on top.
            if let Some((.., end)) = recounted(data).filter(|it| history.as_ref() == Some(&it.0)) {
                data.position = data.position.map(|at| at.saturating_add(end));
            }
            data.history = branch(data, note.decided, &forks);
        }
        all.insert(member, note);
    }
    // Operators may know more than the agents do: `param height <member> <number>`.
    let stated = params.iter().filter(|it| it.key.as_str() == "height").filter_map(|param| {
        let member = ended.iter().find(|member| member.as_str() == param.value.as_str())?;
        let height: u64 = param.extra.as_ref()?.as_str().parse().ok()?;
        let unused = all.of(member).zip(kept.position).map_or(0, |(note, base)| {
            skipped(&Reading { position: Some(height), ..note.reading.clone() }, base)
        });
        Some(Some(height.saturating_sub(unused)))
    });
    let loss =
        all.loss(&kept, is_own_data.then_some(survivor)).or(Loss::between(kept.position, stated));
    if is_unsure { loss.or(Loss::UNKNOWN) } else { loss }
}

/// Returns how far the data of `note` goes beyond what it shares with `kept`, which may have counted on
/// from a fork since. Returns `None` if the two do not compare.
pub fn beyond(note: &ReadingNote, kept: &Reading) -> Option<u64> {
    let mut data = note.reading.clone();
    if let Some((.., end)) = recounted(kept).filter(|it| data.history.as_ref() == Some(&it.0)) {
        return Some(data.position?.saturating_sub(end));
    }
    data.history = branch(&data, note.decided, &kept.forks);
    let ahead = data.ahead_of(kept);
    (!ahead.has_unknown).then_some(ahead.known)
}

/// Returns the history of `data`, whose member last took part after the decision `decided`.
///
/// A start alone may keep the history's id, and both sides count on from the fork. So data that has
/// missed one of the `forks` is in the history that the first of those declarations ended.
fn branch(data: &Reading, decided: u64, forks: &[Fork]) -> Option<Word> {
    let missed = forks.iter().filter_map(|fork| {
        let (id, number) = ended(fork)?;
        let is_missed =
            data.history.as_ref() == Some(&id) && number > decided && !data.forks.contains(fork);
        (is_missed && !mutant::is("first-fork-forgotten")).then_some((number, &fork.history))
    });
    let first = missed.min_by_key(|(number, _)| *number);
    first.map(|(_, history)| history).or(data.history.as_ref()).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_time::{LogTime, Span};

    /// Returns a reading of the disk of a member that last took part after the decision `decided`.
    fn disk(position: u64, decided: u64, forks: &[&str]) -> ReadingNote {
        let origin = "q.org/kv/1-0f0e0d0c0b0a09080706050403020100".parse().unwrap();
        let names = (origin, "kv".parse().unwrap(), "q.org/agent/n1".parse().unwrap());
        let mut reading = Reading::at(Some(position));
        (reading.history, reading.serving) = ("h".parse().ok(), Some(false));
        reading.forks = forks.iter().map(|fork| fork.parse().unwrap()).collect();
        let mut note = ReadingNote::new(names, LogTime::new(1_790_000_000_000).unwrap(), reading);
        (note.source, note.decided) = (Source::Disk, decided);
        note
    }

    fn loss(survivor: &ReadingNote, other: &ReadingNote, seconds: u64, is_behind: bool) -> String {
        let members: [MemberId; 2] = ["n1", "n2"].map(|it| it.parse().unwrap());
        let now = other.observed.saturating_add(Span::from_secs(seconds));
        let mut all = ClusterReadings::new(members.clone(), now);
        all.insert(&members[0], survivor.clone());
        all.insert(&members[1], other.clone());
        declared_loss((&[], &members[1..]), (&members[0], true, is_behind), &survivor.reading, all)
            .to_string()
    }

    #[test]
    fn a_member_last_read_running_may_have_taken_writes_however_new_the_reading() {
        let (survivor, mut lost) = (disk(100, 0, &[]), disk(100, 0, &[]));
        assert_eq!(loss(&survivor, &lost, 5, false), "0");
        lost.source = Source::Running;
        for seconds in [0, 5, 60] {
            assert_eq!(loss(&survivor, &lost, seconds, false), "unknown", "after {seconds} s");
        }
    }

    #[test]
    fn a_returned_disk_is_measured_from_the_fork_however_far_the_cluster_has_come() {
        let mut kept = disk(500, 1, &["h-before-1 100"]).reading;
        for history in ["h", "counts-anew"] {
            kept.history = history.parse().ok();
            assert_eq!(beyond(&disk(174, 0, &[]), &kept), Some(74), "{history}");
            assert_eq!(beyond(&disk(90, 0, &[]), &kept), Some(0), "{history}");
        }
        kept.forks.clear();
        assert_eq!(beyond(&disk(174, 0, &[]), &kept), None);
    }

    #[test]
    fn the_writes_of_a_failed_survivor_count_from_its_fork() {
        let second = disk(140, 0, &[]);
        for (position, lost) in [(100, "unknown"), (120, "20+unknown"), (160, "60+unknown")] {
            let first = disk(position, 1, &["h-before-1 100"]);
            assert_eq!(loss(&second, &first, 0, true), lost);
        }
        assert_eq!(loss(&second, &disk(120, 1, &[]), 0, true), "unknown", "no fork is known");
    }

    #[test]
    fn a_failed_survivor_that_is_chosen_again_keeps_the_loss_at_its_first_fork() {
        for position in [100, 120, 160] {
            let again = disk(position, 2, &["h-before-1 100", "h-before-2 110"]);
            assert_eq!(loss(&again, &disk(140, 0, &[]), 0, false), "40", "at {position}");
        }
    }

    #[test]
    fn positions_that_a_declaration_has_skipped_are_no_loss() {
        let raised = disk(9120, 1, &["h-before-1 100", "skips-9000 100"]);
        assert_eq!(raised.reading.forks.last(), skip(100, 9000).as_ref());
        assert_eq!(loss(&disk(140, 0, &[]), &raised, 0, true), "20+unknown");
        for (kept, lost) in [(60, 60), (100, 20), (9105, 15), (9120, 0)] {
            assert_eq!(raised.reading.ahead_of(&disk(kept, 0, &[]).reading).known, lost, "{kept}");
        }
    }

    #[test]
    fn a_fork_that_reuses_the_number_of_a_lost_declaration_is_another_fork() {
        let again = disk(360, 1, &["h-before-1 100", "h-before-1 300"]);
        assert_eq!(loss(&again, &disk(340, 0, &["h-before-1 100"]), 0, false), "40");
    }

    #[test]
    fn a_backup_of_a_failed_survivor_keeps_the_loss_at_its_fork() {
        let members: [MemberId; 2] = ["n1", "n2"].map(|it| it.parse().unwrap());
        let (own, other) = (disk(120, 1, &["h-before-1 100"]), disk(140, 0, &[]));
        let backup = own.reading.clone();
        let mut all = ClusterReadings::new(members.clone(), other.observed);
        all.insert(&members[0], own);
        all.insert(&members[1], other);
        let loss = declared_loss((&[], &members[1..]), (&members[0], false, false), &backup, all);
        assert_eq!(loss.to_string(), "40");
    }

    /// Returns a reading of a member that decision 1 has started alone at 36, and that counts anew.
    fn anew(position: u64) -> ReadingNote {
        let mut note = disk(position, 1, &["h-before-1 36"]);
        note.reading.history = "new".parse().ok();
        note
    }

    #[test]
    fn data_that_counts_anew_is_compared_at_its_fork() {
        let old = disk(36, 0, &[]);
        for position in [6, 50] {
            let mut new = anew(position);
            assert_eq!(loss(&new, &old, 0, false), "unknown");
            assert_eq!(loss(&new, &disk(40, 0, &[]), 0, false), "4+unknown");
            for is_behind in [false, true] {
                assert_eq!(loss(&old, &new, 0, is_behind), format!("{position}+unknown"));
            }
            new.joined = 1;
            assert_eq!(loss(&new, &old, 0, false), "0");
        }
    }

    #[test]
    fn a_member_that_has_not_joined_the_last_effective_start_is_superseded() {
        let members: [MemberId; 2] = ["n1", "n2"].map(|it| it.parse().unwrap());
        for (survivor, joined, effective, expected) in [
            (anew(6), 0, 1, true),
            (anew(6), 1, 0, true),
            (anew(6), 0, 0, false),
            (disk(36, 1, &["h-before-1 36"]), 1, 1, true),
            (disk(30, 1, &["h-before-1 36"]), 1, 1, false),
        ] {
            let (mut survivor, other) = (survivor, disk(36, 0, &[]));
            survivor.joined = joined;
            let mut all = ClusterReadings::new(members.clone(), other.observed);
            all.insert(&members[0], survivor);
            all.insert(&members[1], other);
            assert!(!is_superseded(&all, &members[0], effective));
            assert_eq!(is_superseded(&all, &members[1], effective), expected, "{all:?}");
        }
    }

    #[test]
    fn only_two_named_histories_can_be_foreign_to_each_other() {
        let named = |history: &str| {
            let mut reading = Reading::at(Some(1));
            reading.history = history.parse().ok();
            reading
        };
        for (own, other, expected) in [("a", "b", true), ("kv", "b", false), ("a", "kv", false)] {
            assert_eq!(is_foreign(&named(own), &named(other), "kv"), expected, "{own} {other}");
        }
    }

    #[test]
    fn a_fork_that_was_effective_or_that_both_share_is_no_loss() {
        let mut survivor = disk(120, 1, &["h-before-1 100"]);
        assert_eq!(loss(&survivor, &disk(120, 0, &["h-before-1 100"]), 0, false), "0");
        assert_eq!(loss(&survivor, &disk(120, 1, &[]), 0, false), "0");
        survivor.joined = 1;
        assert_eq!(loss(&survivor, &disk(140, 0, &[]), 0, false), "0");
    }
}
