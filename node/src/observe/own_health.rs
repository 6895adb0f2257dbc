//! The own member's health, shared by the tasks that measure, classify, report and obey it.

use std::time::Duration;

use quorate_attest::reading;
use quorate_attest::reading::health::{Health, MemberCondition, Peer, cause};
use quorate_member::probe::Reading;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest wait for a new classification.
const RENEW_MAX: Duration = Duration::from_secs(5);

/// The result of the own member's probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Probed {
    pub(crate) reading: Reading,
    pub(crate) has_warning: bool,
    /// Whether the member has answered, even if with an error.
    pub(crate) has_answered: bool,
}

/// The result of reading the running member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum OwnRead {
    #[default]
    Unknown,
    Running(Box<reading::Reading>),
    Failed,
    /// The reading failed at its deadline.
    Late,
}

impl OwnRead {
    fn peers(&self) -> Option<&[Peer]> {
        let Self::Running(reading) = self else { return None };
        Some(&reading.peers)
    }
}

/// The newest measurements.
#[derive(Debug, Clone, Default)]
pub(crate) struct Inputs {
    pub(crate) probed: Option<Probed>,
    pub(crate) read: OwnRead,
}

/// The measurements, and the health that follows from them.
#[derive(Debug, Default)]
pub(crate) struct OwnHealth {
    inputs: watch::Sender<Inputs>,
    health: watch::Sender<Option<Health>>,
    /// The start of the look that last confirmed `health`.
    looked: watch::Sender<Option<Instant>>,
    /// The start of the last reading, if the member participated.
    took_part: watch::Sender<Option<Instant>>,
    ended_by_fault: watch::Sender<bool>,
    /// The time at which a gate last asked for the other shared hosts.
    gate_waited: watch::Sender<Option<Instant>>,
    /// Counts the returns of coordinators, which may have forgotten the health.
    returns: watch::Sender<u64>,
}

/// Returns whether automation may start or restart a member in this condition (*never-worse*).
pub(crate) const fn needs_restart(condition: MemberCondition) -> bool {
    matches!(condition, MemberCondition::Crashed | MemberCondition::Hung)
}

impl OwnHealth {
    pub(crate) fn set_probed(&self, probed: Probed) {
        self.inputs.send_if_modified(|inputs| {
            let is_new = inputs.probed.replace(probed) != Some(probed);
            // The last reading may be from before the failure.
            if is_new && probed.reading != Reading::Up && matches!(inputs.read, OwnRead::Running(_))
            {
                inputs.read = OwnRead::Failed;
            }
            is_new
        });
    }

    /// Records the result of the reading that `began` then.
    pub(crate) fn set_read(&self, read: OwnRead, began: Instant) {
        let state = |read: &OwnRead| {
            let OwnRead::Running(it) = read else { return None };
            Some((it.participating, it.serving, it.trouble.clone()))
        };
        let takes_part = matches!(&read, OwnRead::Running(it) if it.participating == Some(true));
        self.took_part.send_replace(takes_part.then_some(began));
        self.inputs.send_if_modified(|it| {
            let before = std::mem::replace(&mut it.read, read);
            state(&before) != state(&it.read) || before.peers() != it.read.peers()
        });
    }

    /// Returns a watch that changes with each reading. It holds its start, if the member participated.
    pub(crate) fn participation(&self) -> watch::Receiver<Option<Instant>> {
        self.took_part.subscribe()
    }

    pub(crate) fn inputs(&self) -> watch::Receiver<Inputs> {
        self.inputs.subscribe()
    }

    pub(crate) fn probed(&self) -> Option<Probed> {
        self.inputs.borrow().probed
    }

    /// Records the result of the look that `began` then. A condition that lasts keeps its date.
    pub(crate) fn publish(&self, mut health: Option<Health>, began: Instant) {
        if let Some(new) = &mut health {
            let cause_of = |it: &Health| it.trouble.as_ref().map(|it| it.cause.to_string());
            let cause = cause_of(new);
            let old = self.get().filter(|old| old.condition == new.condition);
            if old.as_ref().is_none_or(|old| cause_of(old) != cause) {
                tracing::info!(condition = %new.condition, cause, "the member's condition");
            }
            new.since = old.map_or(new.since, |old| old.since.min(new.since));
            if new.condition != MemberCondition::Crashed {
                let is_fault =
                    matches!(cause.as_deref(), Some(cause::DISK_FULL | cause::CERTIFICATE_EXPIRED));
                self.ended_by_fault.send_replace(is_fault);
            }
        }
        self.health.send_if_modified(|it| std::mem::replace(it, health) != *it);
        self.looked.send_replace(Some(began));
    }

    pub(crate) fn get(&self) -> Option<Health> {
        self.health.borrow().clone()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Option<Health>> {
        self.health.subscribe()
    }

    pub(crate) fn condition(&self) -> Option<MemberCondition> {
        self.health.borrow().as_ref().map(|it| it.condition)
    }

    /// Returns whether the member has ended with a full disk or an expired certificate, and may start now.
    pub(crate) fn ended_by_fault(&self) -> bool {
        *self.ended_by_fault.borrow() && self.condition() == Some(MemberCondition::Crashed)
    }

    /// Waits for a new look at the member, if it is watched.
    pub(crate) async fn renew(&self) {
        let (now, mut looked) = (Some(Instant::now()), self.looked.subscribe());
        if self.inputs.receiver_count() > 0 {
            self.inputs.send_modify(|_| {});
            drop(tokio::time::timeout(RENEW_MAX, looked.wait_for(|began| *began >= now)).await);
        }
    }

    pub(crate) fn note_waiting_gate(&self) {
        self.gate_waited.send_replace(Some(Instant::now()));
    }

    /// Returns whether a gate has waited within `span`. That of `agent start-member` has no pid file.
    pub(crate) fn has_waiting_gate(&self, span: Duration) -> bool {
        self.gate_waited.borrow().is_some_and(|at| at.elapsed() < span)
    }

    pub(crate) fn note_coordinator_return(&self) {
        self.returns.send_modify(|count| *count += 1);
    }

    pub(crate) fn coordinator_returns(&self) -> u64 {
        *self.returns.borrow()
    }
}
