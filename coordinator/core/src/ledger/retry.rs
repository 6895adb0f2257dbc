//! Retry caps: the attempts allowed before an operator has to step in.
//!
//! Attempts are counted per target, and per kind on that target. At the cap the breaker opens and
//! blocks decisions on the target until an operator resets it. The count restarts after a success
//! and the clear span.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::remediation::Kind;
use quorate_attest::shared::Shared;

/// The values of `rule <cluster|*> retry-cap <per kind>/<per target>/<clear span>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RetryCap {
    pub(crate) per_kind: u64,
    pub(crate) per_target: u64,
    pub(crate) clear: Span,
}

/// The attempts on one target.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Attempts {
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    by_kind: BTreeMap<Kind, u64>,
    /// The end of the newest attempt, if it succeeded.
    ended_well: Option<LogTime>,
}

impl Attempts {
    fn total(&self) -> u64 {
        self.by_kind.values().sum()
    }

    fn is_cleared(&self, clear: Span, now: LogTime) -> bool {
        self.ended_well.is_some_and(|ended| now >= ended.saturating_add(clear))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BreakerOpen {
    pub(crate) attempts: u64,
    pub(crate) cap: u64,
    /// Set only after a success: failures do not clear by time.
    pub(crate) next_allowed: Option<LogTime>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptEnd {
    /// Every executor verified the effect.
    Well,
    /// Anything else.
    Badly,
}

/// The attempts on all targets.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Retries {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    on: Shared<BTreeMap<(ClusterId, Word), Attempts>>,
}

impl Retries {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        for ended in self.on.values_mut().filter_map(|attempts| attempts.ended_well.as_mut()) {
            *ended = ended.saturating_sub(by);
        }
    }

    /// Returns each target that has attempts, and whether its breaker refuses any kind of action.
    pub(crate) fn breakers(
        &self,
        cluster: &ClusterId,
        cap: RetryCap,
        now: LogTime,
    ) -> Vec<(&Word, bool)> {
        let own = self.on.iter().filter(|((of, _), _)| of == cluster);
        own.map(|((_, target), attempts)| {
            let is_refused = |kind: &Kind| self.check(cluster, target, *kind, cap, now).is_err();
            (target, attempts.by_kind.keys().any(is_refused))
        })
        .collect()
    }

    /// Returns the attempts on a target and their limit: of all kinds or of the most tried one, whichever
    /// leaves fewer.
    pub(crate) fn attempts(
        &self,
        cluster: &ClusterId,
        target: &Word,
        cap: RetryCap,
        now: LogTime,
    ) -> (u64, u64) {
        let attempts = self.on.get(&(cluster.clone(), target.clone()));
        let attempts = attempts.filter(|attempts| !attempts.is_cleared(cap.clear, now));
        let total = attempts.map_or(0, Attempts::total);
        let of_kind = attempts.and_then(|it| it.by_kind.values().max().copied()).unwrap_or(0);
        if cap.per_target.saturating_sub(total) <= cap.per_kind.saturating_sub(of_kind) {
            (total, cap.per_target)
        } else {
            (of_kind, cap.per_kind)
        }
    }

    /// Checks that one more attempt is allowed.
    pub(crate) fn check(
        &self,
        cluster: &ClusterId,
        target: &Word,
        kind: Kind,
        cap: RetryCap,
        now: LogTime,
    ) -> Result<(), BreakerOpen> {
        let Some(attempts) = self.on.get(&(cluster.clone(), target.clone())) else {
            return Ok(());
        };
        if attempts.is_cleared(cap.clear, now) {
            return Ok(());
        }
        let of_kind = attempts.by_kind.get(&kind).copied().unwrap_or(0);
        let next_allowed = attempts.ended_well.map(|ended| ended.saturating_add(cap.clear));
        if attempts.total() >= cap.per_target {
            return Err(BreakerOpen {
                attempts: attempts.total(),
                cap: cap.per_target,
                next_allowed,
            });
        }
        if of_kind >= cap.per_kind {
            return Err(BreakerOpen { attempts: of_kind, cap: cap.per_kind, next_allowed });
        }
        Ok(())
    }

    /// Returns whether the newest attempt on a target succeeded at `time` or before.
    pub(crate) fn ended_well_by(&self, cluster: &ClusterId, target: &Word, time: LogTime) -> bool {
        let attempts = self.on.get(&(cluster.clone(), target.clone()));
        attempts.and_then(|it| it.ended_well).is_some_and(|ended| ended <= time)
    }

    /// Forgets the attempts of one kind.
    pub(crate) fn clear(&mut self, cluster: &ClusterId, target: &Word, kind: Kind) {
        if let Some(attempts) = self.on.get_mut(&(cluster.clone(), target.clone())) {
            attempts.by_kind.remove(&kind);
        }
    }

    /// Counts an attempt.
    pub(crate) fn begin(
        &mut self,
        cluster: &ClusterId,
        target: &Word,
        kind: Kind,
        cap: Option<RetryCap>,
        now: LogTime,
    ) {
        let attempts = self.on.entry((cluster.clone(), target.clone())).or_default();
        if cap.is_some_and(|cap| attempts.is_cleared(cap.clear, now)) {
            *attempts = Attempts::default();
        }
        attempts.ended_well = None;
        let count = attempts.by_kind.entry(kind).or_insert(0);
        *count = count.saturating_add(1);
    }

    /// Records the result of the newest attempt.
    pub(crate) fn end(
        &mut self,
        cluster: &ClusterId,
        target: &Word,
        how: AttemptEnd,
        now: LogTime,
    ) {
        if let Some(attempts) = self.on.get_mut(&(cluster.clone(), target.clone())) {
            attempts.ended_well = match how {
                AttemptEnd::Well => Some(now),
                AttemptEnd::Badly => None,
            };
        }
    }

    /// Returns a copy with the attempts on one target.
    pub(crate) fn only(&self, cluster: &ClusterId, target: &Word) -> Self {
        let key = (cluster.clone(), target.clone());
        let attempts = self.on.get(&key).cloned();
        Self { on: Shared::new(attempts.map(|attempts| (key, attempts)).into_iter().collect()) }
    }

    /// Takes back the newest attempt on a target, given the counts `before` it. A reset since stands.
    pub(crate) fn retract(&mut self, cluster: &ClusterId, target: &Word, before: &Self) {
        let key = (cluster.clone(), target.clone());
        if self.on.remove(&key).is_some() {
            self.on.extend(before.on.get(&key).cloned().map(|attempts| (key, attempts)));
        }
    }

    pub(crate) fn reset(&mut self, cluster: &ClusterId, target: &Word) {
        self.on.remove(&(cluster.clone(), target.clone()));
    }

    /// Drops counts that are cleared or have no cap. Called only while recording a leaf.
    pub(crate) fn forget(&mut self, cap: impl Fn(&ClusterId) -> Option<RetryCap>, now: LogTime) {
        self.on.keep(|(cluster, _), attempts| {
            cap(cluster).is_some_and(|cap| !attempts.is_cleared(cap.clear, now))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAP: RetryCap =
        RetryCap { per_kind: 2, per_target: 3, clear: Span::from_millis(3_600_000) };

    fn at(ms: u64) -> LogTime {
        LogTime::new(1_790_000_000_000 + ms).unwrap()
    }

    #[test]
    fn retries_are_capped_per_kind_and_target_and_reset_after_a_lasting_success() {
        let (cluster, target) = ("c".parse().unwrap(), "member:a".parse().unwrap());
        let mut retries = Retries::default();
        let try_one = |retries: &mut Retries, kind, now| {
            retries.check(&cluster, &target, kind, CAP, now)?;
            retries.begin(&cluster, &target, kind, Some(CAP), now);
            Ok::<_, BreakerOpen>(())
        };
        assert!(try_one(&mut retries, Kind::Restart, at(0)).is_ok());
        assert!(try_one(&mut retries, Kind::Restart, at(1)).is_ok());
        let open = try_one(&mut retries, Kind::Restart, at(2)).unwrap_err();
        assert_eq!((open.attempts, open.cap, open.next_allowed), (2, 2, None));
        assert!(try_one(&mut retries, Kind::CleanDisk, at(3)).is_ok());
        assert_eq!(try_one(&mut retries, Kind::ResetPeers, at(4)).unwrap_err().cap, 3);

        retries.end(&cluster, &target, AttemptEnd::Well, at(10));
        let open = try_one(&mut retries, Kind::Restart, at(11)).unwrap_err();
        assert_eq!(open.next_allowed, Some(at(3_600_010)));
        assert!(try_one(&mut retries, Kind::Restart, at(3_600_010)).is_ok());
        assert_eq!(retries.on[&(cluster, target)].total(), 1);
    }

    #[test]
    fn failure_is_never_cleared_by_time() {
        let (cluster, target) = ("c".parse().unwrap(), "member:a".parse().unwrap());
        let mut retries = Retries::default();
        for _ in 0..2 {
            retries.begin(&cluster, &target, Kind::Restart, Some(CAP), at(0));
            retries.end(&cluster, &target, AttemptEnd::Badly, at(1));
        }
        retries.forget(|_| Some(CAP), at(1_000_000_000));
        assert!(retries.check(&cluster, &target, Kind::Restart, CAP, at(1_000_000_000)).is_err());
        retries.reset(&cluster, &target);
        assert!(retries.check(&cluster, &target, Kind::Restart, CAP, at(1_000_000_000)).is_ok());
    }
}
