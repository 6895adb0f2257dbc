//! Drafts: suggestions from alerts, which an operator can turn into a proposal.
//!
//! Alerts about one cluster, target and playbook share one draft. It closes when the last of them
//! is resolved.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, Digest, KeyName, PlaybookId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::shared::Shared;

/// The most drafts, dismissed ones included.
pub const DRAFTS_MAX: usize = 256;
/// The most alerts that one draft follows.
pub const DRAFT_ALERTS_MAX: usize = 64;
/// The most bytes of an alert's summary.
pub const SUMMARY_BYTES_MAX: usize = 512;
/// A draft closes when none of its alerts was posted for this long.
pub const DRAFT_SILENCE_MAX: Span = Span::from_secs(25 * 3_600);
/// How long a late post of a resolved alert is ignored. Not for ever: after a gap in its own
/// delivery, Prometheus sends a firing alert again with its old start.
pub const RESOLVED_KEPT: Span = Span::from_secs(300);
/// The most resolved alerts that are remembered.
const RESOLVED_MAX: usize = 4_096;
/// A repeated alert changes the state at most this often.
const REFRESH_EVERY: Span = Span::from_secs(1_800);

/// The cluster, target and playbook of a draft.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct DraftSubject {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The target, such as `member:n2`.
    pub target: Word,
    /// The playbook, if the alert names one.
    pub playbook: Option<PlaybookId>,
}

/// One alert of a post.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Alert {
    /// The digest of its labels.
    pub key: Digest,
    /// Its start by the sender's clock, which tells one firing from the next.
    pub starts: LogTime,
    /// Its subject while it fires; `None` once it is resolved.
    pub firing: Option<DraftSubject>,
    /// Its name and summary, as untrusted text.
    pub summary: String,
}

/// A draft.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Draft {
    pub id: Digest,
    pub subject: DraftSubject,
    /// The start of its first alert, at most `opened`.
    pub since: LogTime,
    pub opened: LogTime,
    /// When one of its alerts was last recorded.
    pub seen: LogTime,
    /// The first alert's name and summary, as untrusted text.
    pub summary: String,
    /// The starts of its firing alerts, by key.
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    pub alerts: BTreeMap<Digest, LogTime>,
    /// The operator who closed it. It is kept so that its alerts open no other.
    pub dismissed: Option<KeyName>,
}

impl Draft {
    fn is_silent(&self, now: LogTime) -> bool {
        now.since(self.seen) > DRAFT_SILENCE_MAX
    }
}

/// The effect of a post.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AlertsTaken {
    /// Whether the state changed.
    pub is_new: bool,
    /// The alerts that opened no draft because there are [`DRAFTS_MAX`].
    pub refused: usize,
}

/// The drafts, and the alerts that were resolved recently.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Drafts {
    drafts: Vec<Shared<Draft>>,
    /// By key: the alert's start, and the time at which it was resolved.
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    resolved: BTreeMap<Digest, (LogTime, LogTime)>,
}

impl Drafts {
    /// Returns the drafts that are open at `now`, oldest first.
    pub fn open(&self, now: LogTime) -> impl Iterator<Item = &Draft> {
        let all = self.drafts.iter().map(|draft| &**draft);
        all.filter(move |draft| draft.dismissed.is_none() && !draft.is_silent(now))
    }

    /// Records the alerts of one post.
    pub fn take(&mut self, alerts: &[Alert], now: LogTime) -> AlertsTaken {
        self.drafts.retain(|draft| !draft.is_silent(now));
        self.resolved.retain(|_, (_, at)| now.distance(*at) <= RESOLVED_KEPT);
        let mut taken = AlertsTaken::default();
        // Firing ones first, so that a draft that passes from one alert to another stays open.
        for alert in alerts {
            match alert.firing.as_ref().map(|subject| self.fire(alert, subject, now)) {
                Some(Some(is_new)) => taken.is_new |= is_new,
                Some(None) => taken.refused += 1,
                None => {}
            }
        }
        for alert in alerts.iter().filter(|alert| alert.firing.is_none()) {
            taken.is_new |= self.resolve(alert, now);
        }
        taken
    }

    /// Returns whether the alert is news, or `None` if there is no room for its draft.
    fn fire(&mut self, alert: &Alert, subject: &DraftSubject, now: LogTime) -> Option<bool> {
        if self.resolved.get(&alert.key).is_some_and(|(starts, _)| alert.starts <= *starts) {
            return Some(false);
        }
        let Some(draft) = self.drafts.iter_mut().find(|draft| draft.subject == *subject) else {
            if self.drafts.len() >= DRAFTS_MAX {
                return None;
            }
            self.drafts.push(Shared::new(Draft {
                id: crate::encoding::digest(&(subject, alert.key, now)),
                subject: subject.clone(),
                since: alert.starts.min(now),
                opened: now,
                seen: now,
                summary: alert.summary.clone(),
                alerts: BTreeMap::from([(alert.key, alert.starts)]),
                dismissed: None,
            }));
            return Some(true);
        };
        let is_new = match draft.alerts.get(&alert.key) {
            Some(known) => alert.starts > *known,
            None => draft.alerts.len() < DRAFT_ALERTS_MAX,
        };
        if is_new {
            draft.alerts.insert(alert.key, alert.starts);
            // A dismissal covers only the alerts that the operator could know of.
            draft.dismissed = None;
        }
        let is_changed = is_new || now.distance(draft.seen) >= REFRESH_EVERY;
        if is_changed {
            draft.seen = now;
        }
        Some(is_changed)
    }

    fn resolve(&mut self, alert: &Alert, now: LogTime) -> bool {
        let mut is_new = false;
        for draft in &mut self.drafts {
            if draft.alerts.get(&alert.key).is_some_and(|starts| *starts <= alert.starts) {
                draft.alerts.remove(&alert.key);
                is_new = true;
            }
        }
        self.drafts.retain(|draft| !draft.alerts.is_empty());
        if self.resolved.get(&alert.key).is_none_or(|(starts, _)| *starts < alert.starts) {
            self.resolved.insert(alert.key, (alert.starts, now));
            is_new = true;
        }
        if self.resolved.len() > RESOLVED_MAX {
            let oldest = self.resolved.iter().min_by_key(|(_, (_, at))| *at).map(|(key, _)| *key);
            self.resolved.retain(|key, _| Some(*key) != oldest);
        }
        is_new
    }

    /// Closes a draft until a new alert arrives for it. Returns whether it was open.
    pub(crate) fn dismiss(&mut self, id: Digest, by: KeyName) -> bool {
        let found = self.drafts.iter_mut().find(|it| it.id == id && it.dismissed.is_none());
        found.map(|draft| draft.dismissed = Some(by)).is_some()
    }
}
