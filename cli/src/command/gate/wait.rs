//! The wait of a start whose refusal can pass by itself, such as a missing host after a power loss.
//!
//! Waiting grants nothing: every round decides anew, and no lock is kept between two rounds.

use std::time::{Duration, Instant};

use quorate_node::config::Config;
use quorate_node::gate::{Allowed, Awaited, Gate, Means, NotKnown, Refusal, Start, WrongData};
use quorate_ops::failure::Failure;
use quorate_proto::boot_wait::WaitStatus;
use sd_notify::NotifyState;

use super::{PATIENCE, data};
use crate::command::{hosts, permit};
use crate::env::Env;
use crate::service::notify_systemd;

/// The pause between two rounds.
pub(in crate::command) const ROUND: Duration = Duration::from_millis(500);
/// The time in which an agent sees that its cluster serves without its member.
const EVIDENCE_WAIT: Duration = Duration::from_secs(15);
/// The longest wait of a normal boot. Until then, no permit is requested.
const NORMAL_WAIT: Duration = Duration::from_secs(10);
/// The start timeout that a unit has left after each round, and so for the member's own start.
const START_TIMEOUT_US: u32 = 15 * 60 * 1_000_000;

/// The state of one wait.
pub(in crate::command) struct Waiter<'a> {
    env: &'a Env,
    began: Instant,
    follows_boot: bool,
    said: String,
}

impl<'a> Waiter<'a> {
    pub(in crate::command) fn new(gate: &Gate, env: &'a Env) -> Self {
        Self { env, began: Instant::now(), follows_boot: gate.is_unheard(), said: String::new() }
    }

    /// Returns whether the wait has lasted less than [`PATIENCE`].
    pub(in crate::command) fn is_young(&self) -> bool {
        self.began.elapsed() < PATIENCE
    }

    /// Returns whether to wait for the other hosts. They would not help a member that is barred.
    pub(in crate::command) fn awaits_hosts(&self, gate: &Gate, status: &WaitStatus) -> bool {
        matches!(status, WaitStatus::Waiting { .. }) && (self.is_young() || !gate.is_barred())
    }

    /// Returns whether `closed` ends without a decision, once hosts or their daemons are back.
    pub(in crate::command) fn can_pass(&self, closed: &Refusal) -> bool {
        if let Refusal::NoFreshHead { cause, .. } = closed {
            return !matches!(**cause, Refusal::Unlisted { .. } | Refusal::Unsettled { .. });
        }
        // An outdated head that nothing can lift is that of a start alone or of rules version 1.
        // The former belongs to a running action, which needs the answer at once.
        let is_outdated = matches!(
            closed,
            Refusal::Stale { .. } | Refusal::NothingKnown { source: NotKnown::Future { .. }, .. }
        );
        (is_outdated && self.follows_boot) || matches!(closed, Refusal::Unheard { .. })
    }

    /// Prints the cause of a wait that is longer than that of a normal start.
    pub(in crate::command) fn report_if_lasting(&mut self, cause: String) {
        if self.began.elapsed() >= NORMAL_WAIT {
            self.report(cause);
        }
    }

    /// Prints the cause of the wait, unless it is unchanged.
    fn report(&mut self, cause: String) {
        if cause != self.said {
            self.env.printer.say(format!("gate: {cause}"));
            self.said = cause;
        }
    }
}

/// Returns how long a command that has to answer waits on `wrong`. A member that has never participated
/// may be late for the first start, and its cluster still forming.
pub(in crate::command) const fn patience_with(wrong: &WrongData) -> Duration {
    match wrong.awaited {
        Awaited::Cluster if wrong.has_mark => EVIDENCE_WAIT,
        Awaited::Cluster => PATIENCE,
        // A reading ends by itself, and a failed one is repeated.
        Awaited::Reading => Duration::MAX,
        Awaited::Identity => EVIDENCE_WAIT,
        Awaited::Rejoin | Awaited::Vote | Awaited::Outcome => Duration::ZERO,
    }
}

pub(in crate::command) fn waiting_for(wrong: &WrongData, config: &Config) -> String {
    format!("waiting: {wrong}. Next: {}", data::next_step(wrong, config))
}

/// Decides again while `decided` refuses the data, up to `limit` or else [`patience_with`].
pub(super) fn for_data(
    gate: &Gate,
    means: Means<'_>,
    mut decided: Result<Allowed, Refusal>,
    limit: Option<Duration>,
    (config, env): (&Config, &Env),
) -> Result<Allowed, Refusal> {
    let mut waiter = Waiter::new(gate, env);
    while let Err(Refusal::Data(wrong)) = &decided
        && waiter.began.elapsed() < limit.unwrap_or(patience_with(wrong))
    {
        waiter.report(waiting_for(wrong, config));
        std::thread::sleep(ROUND);
        decided = gate.decide(means);
    }
    decided
}

/// Decides until the gate opens, or refuses for a cause that cannot pass. The outer error is the
/// refusal of a shared host.
pub(super) fn until_decided(
    gate: &mut Gate,
    means: Means<'_>,
    config: &Config,
    env: &Env,
) -> Result<Result<Allowed, Refusal>, Failure> {
    let mut waiter = Waiter::new(gate, env);
    let mut has_request = false;
    let request = |gate: &mut Gate| permit::request(gate, None, config, env).is_ok();
    let decided = loop {
        if gate.drop_old_request() {
            has_request = false;
        }
        let status = gate.check_hosts();
        let cause = if waiter.awaits_hosts(gate, &status) {
            status.to_string()
        } else {
            hosts::require_open(&status, config)?;
            match gate.decide(means) {
                Ok(allowed) => {
                    // The host may have been suspended, or its agent restarted, meanwhile.
                    let status = gate.check_hosts();
                    if allowed.start != Start::Ordinary || !waiter.awaits_hosts(gate, &status) {
                        hosts::require_open(&status, config)?;
                        break Ok(allowed);
                    }
                    // A permit may have been used up.
                    has_request = has_request && request(gate);
                    status.to_string()
                }
                Err(Refusal::Data(wrong)) => waiting_for(&wrong, config),
                Err(ref closed @ Refusal::Loss { ref why, .. }) => {
                    format!("waiting: {closed}. Next: {}", why.next_step())
                }
                Err(closed) if waiter.can_pass(&closed) => {
                    let is_due = !has_request && waiter.began.elapsed() >= NORMAL_WAIT;
                    if is_due && matches!(closed, Refusal::NoFreshHead { .. }) {
                        has_request = request(gate);
                    }
                    format!("waiting: {closed}")
                }
                Err(closed) => break Err(closed),
            }
        };
        // A line break would begin another assignment.
        let shown = format!("gate: {}", cause.replace('\n', " "));
        notify_systemd(&[
            NotifyState::Status(&shown),
            NotifyState::ExtendTimeoutUsec(START_TIMEOUT_US),
        ]);
        waiter.report(cause);
        std::thread::sleep(ROUND);
    };
    if !waiter.said.is_empty() {
        notify_systemd(&[NotifyState::Status("")]);
    }
    Ok(decided)
}
