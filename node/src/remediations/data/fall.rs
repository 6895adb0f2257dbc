//! Detects data that has gone backwards between two backups.
//!
//! The last backups from before such a fall are *held*: each gets a record in the store, which stays
//! until an operator releases it. A later comparison could miss the fall, because an emptied member
//! may pass its old position again.
//!
//! A decision or a plain restart explains a fall, so that it is not reported. The backups are still
//! held, because the data may have been lost before the decision, and its action may have failed.

use quorate_attest::mutant;
use quorate_attest::preflight::Loss;
pub(crate) use quorate_attest::reading::data::RUN_HISTORY;
use serde::{Deserialize, Serialize};

use super::{Backup, Manifest};

/// The number of backups that are held for one fall.
pub(super) const HELD: usize = 3;

/// The record of a held backup, which describes the first backup after the fall.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Fall {
    pub(super) position: Option<u64>,
    pub(super) decision: u64,
    /// Whether a decision or a plain restart explains it. The backup is then held only as a precaution.
    #[serde(rename = "is_restart", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_explained: bool,
}

impl Backup {
    /// Returns the fall after this backup, unless it is explained.
    pub(super) fn fall(&self) -> Option<&Fall> {
        self.held.as_ref().filter(|fall| !fall.is_explained)
    }
}

/// Returns whether a decision or a plain restart between the two backups explains a fall.
pub(super) fn is_explained(later: &Manifest, earlier: &Manifest) -> bool {
    later.decision > earlier.decision || is_restart(later, earlier)
}

/// Returns whether `later` only counts anew since a restart, and shows no sign of a loss.
fn is_restart(later: &Manifest, earlier: &Manifest) -> bool {
    earlier.history.as_ref().is_some_and(|history| history.starts_with(RUN_HISTORY))
        && (later.position.is_none() || !later.reading().is_related_to(&earlier.reading()))
        && later.position_max.or(later.position) != Some(0)
        && later.data_bytes >= earlier.data_bytes / 2
}

/// Returns whether `later` lacks data that `earlier` has, or is of an unrelated history.
pub(super) fn is_behind(later: &Manifest, earlier: &Manifest) -> bool {
    let (mut now, mut then) = (later.reading(), earlier.reading());
    (now.position, then.position) =
        (later.position_max.or(later.position), earlier.known_position());
    now.position.and(then.position).is_some() && then.ahead_of(&now) != Loss::NONE
}

/// Returns the backups to hold before `next` is stored. `own` are its member's, newest first.
pub(super) fn to_hold<'a>(
    own: &[&'a Backup],
    next: &Manifest,
    is_explained: bool,
) -> Vec<&'a Backup> {
    let Some(at) = own.iter().position(|it| it.manifest.known_position().is_some()) else {
        return Vec::new();
    };
    let last = &own[at].manifest;
    // An emptied member may have no position at all.
    let is_emptied =
        at == 0 && next.known_position().is_none() && next.data_bytes < last.data_bytes / 2;
    let is_exempt = mutant::is("decision-releases-backups") && next.decision > last.decision;
    if is_exempt || !(is_emptied || is_behind(next, last)) {
        return Vec::new();
    }
    let since_last_fall = own[at..].iter().copied().take_while(|it| it.fall().is_none());
    // A precaution must not keep this fall from being reported, unless its data was gone before.
    let is_affected =
        |it: &&Backup| it.held.is_none() || !(is_explained || is_behind(last, &it.manifest));
    since_last_fall.filter(|it| it.is_intact).take_while(is_affected).take(HELD).collect()
}

/// Returns the held backups of `all` whose member has not been brought back to their position by a
/// decision.
pub(super) fn unresolved(all: &[Backup]) -> Vec<&Backup> {
    let is_restored = |held: &Backup, fall: &Fall| {
        all.iter().map(|it| &it.manifest).any(|later| {
            later.member == held.manifest.member
                && later.sequence > held.manifest.sequence
                && later.decision > fall.decision
                && later.known_position() >= held.manifest.known_position()
        })
    };
    all.iter().filter(|it| it.fall().is_some_and(|fall| !is_restored(it, fall))).collect()
}

/// Returns the backup of `held` with the most data, by preference an intact one.
pub(super) fn best<'a>(held: impl IntoIterator<Item = &'a Backup>) -> Option<&'a Backup> {
    let rank = |it: &&Backup| (it.is_intact, it.manifest.known_position(), it.manifest.sequence);
    held.into_iter().max_by_key(rank)
}

/// Describes the fall after the `held` backup, with the next step.
pub(super) fn describe(held: &Backup) -> String {
    let (member, position) = (&held.manifest.member, held.manifest.known_position());
    let (before, after) = (position.unwrap_or(0), held.held.as_ref().and_then(|it| it.position));
    let change = match after {
        Some(after) if after < before => format!("fell from position {before} to {after}"),
        Some(_) => format!("changed to another history after position {before}"),
        None => format!("shrank and has no position after {before}"),
    };
    format!(
        "the data of {member} {change}, and no decision explains it; its last backups from before are \
         held. Restore the backup that `quorate data list` suggests, or, if nothing is lost, run \
         `quorate data release --member {member}` on a member's host"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(history: &str, position: u64, data_bytes: u64) -> Manifest {
        let (history, position) = (Some(history.to_owned()), Some(position));
        Manifest { history, position, data_bytes, ..Manifest::default() }
    }

    fn backup(position: u64) -> Backup {
        Backup::new(quorate_attest::id::Digest::of(b""), manifest("a", position, 100))
    }

    fn precaution(position: u64) -> Backup {
        let held = Some(Fall { is_explained: true, ..Fall::default() });
        Backup { is_intact: true, held, ..backup(position) }
    }

    #[test]
    fn a_precaution_does_not_hide_a_later_fall() {
        let before = [40, 30, 20].map(precaution);
        let fallen = manifest("a", 1, 100);
        assert_eq!(to_hold(&before.each_ref(), &fallen, false).len(), HELD);
        assert!(to_hold(&before.each_ref(), &fallen, true).is_empty());
    }

    #[test]
    fn data_that_a_decision_discarded_is_not_offered_for_a_later_fall() {
        let (unchecked, discarded) = (backup(10), precaution(1000));
        assert!(to_hold(&[&unchecked, &discarded], &manifest("a", 5, 100), false).is_empty());
    }

    #[test]
    fn only_a_new_run_with_its_data_is_a_plain_restart() {
        let before = manifest("run:a", 900, 100);
        assert!(is_restart(&manifest("run:b", 14, 100), &before));
        assert!(!is_restart(&manifest("run:b", 0, 100), &before));
        assert!(!is_restart(&manifest("run:b", 14, 40), &before));
        assert!(!is_restart(&manifest("run:a", 14, 100), &before));
        assert!(!is_restart(&manifest("b", 14, 100), &manifest("a", 900, 100)));
    }
}
