//! The memory from one look at the member to the next.

use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::reading::health::{Health, Peer};
use tokio::time::Instant;

use super::classify::{ProcessState, Signs};
use super::restarts::Restarts;
use super::work::Work;

/// A server that waits for space may notice it only after this time.
const NOTICES_SPACE: Duration = Duration::from_secs(60);
/// After this time on a faulty disk the member gets one start, which may delete its temporary files.
const TRIAL_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Track {
    pub(super) at_gate_since: Option<Instant>,
    pub(super) work: Work,
    pub(super) restarts: Restarts,
    last_life: Instant,
    /// The value of `last_life` at which the member was last found overdue.
    overdue_after: Option<Instant>,
    /// The time at which the member was first seen ended during the present fault.
    ended: Option<Instant>,
    was_executing: bool,
    pub(super) has_tried: bool,
    /// Whether its agent has acted since the member last passed its probe.
    pub(super) was_restarted: bool,
    has_unanswered_start: bool,
    /// The last member list, as the reader gave it.
    peers: Vec<Peer>,
}

impl Track {
    pub(super) fn new() -> Self {
        Self {
            at_gate_since: None,
            work: Work::default(),
            restarts: Restarts::default(),
            last_life: Instant::now(),
            overdue_after: None,
            ended: None,
            was_executing: false,
            has_tried: false,
            was_restarted: false,
            has_unanswered_start: false,
            peers: Vec::new(),
        }
    }

    /// Restarts the time towards a hang, unless the member owes a sign of life.
    pub(super) fn follow_life(&mut self, signs: &Signs) {
        use ProcessState::{AtGate, Ended, Runs, Starting};
        if signs.shows_life() && (signs.passes_probe || self.last_life < Instant::now())
            || signs.is_stopped
            || matches!(signs.process, Ended | AtGate | Starting)
        {
            self.last_life = Instant::now();
        } else if signs.has_disk_fault && signs.process == Runs {
            self.last_life = Instant::now() + NOTICES_SPACE;
        }
    }

    /// Restarts the time towards a hang.
    pub(super) fn renew_life(&mut self) {
        self.last_life = self.last_life.max(Instant::now());
    }

    /// Returns whether the member has shown no life for `limit`. The limit grows with the host's load, so
    /// the finding stands until the next sign of life. Otherwise the agent could refuse its own proposal.
    pub(super) fn is_overdue(&mut self, limit: Duration) -> bool {
        if self.last_life.elapsed() >= limit {
            self.overdue_after = Some(self.last_life);
        }
        self.overdue_after == Some(self.last_life)
    }

    /// Notes whether a start has been tried since the member ended with a fault of its disk or certificate.
    pub(super) fn follow_starts(
        &mut self,
        process: ProcessState,
        is_executing: bool,
        has_fault: bool,
    ) {
        let has_acted = std::mem::replace(&mut self.was_executing, is_executing) && !is_executing;
        if !has_fault {
            (self.ended, self.has_tried) = (None, false);
        } else if self.ended.is_some() {
            self.has_tried |= has_acted || process != ProcessState::Ended;
        } else if process == ProcessState::Ended {
            self.ended = Some(Instant::now());
        }
    }

    /// Returns whether a start was seen, and neither an answer, a stop nor a closed gate since.
    pub(super) fn follow_answers(&mut self, signs: &Signs) -> bool {
        if signs.passes_probe || signs.is_stopped || signs.process == ProcessState::AtGate {
            self.has_unanswered_start = false;
        } else if signs.process == ProcessState::Starting {
            self.has_unanswered_start = true;
        }
        self.has_unanswered_start
    }

    /// Returns whether the member's manager keeps starting it, and no start comes up. An error is no
    /// sign of that, because a process that exits resets its connections.
    pub(super) fn follow_restarts(&mut self, signs: &Signs, is_executing: bool) -> bool {
        let is_up = signs.passes_probe || signs.participates;
        let is_at_rest = matches!(signs.process, ProcessState::Ended | ProcessState::AtGate);
        if is_up || is_at_rest || signs.is_stopped || is_executing {
            self.restarts = Restarts::default();
        }
        self.restarts.is_loop()
    }

    pub(super) fn is_trial_due(&self) -> bool {
        !self.has_tried && self.ended.is_some_and(|at| at.elapsed() >= TRIAL_AFTER)
    }

    /// Returns the member list of `reading`, or else the last one.
    pub(super) fn peers(&mut self, reading: Option<&Reading>) -> Vec<Peer> {
        if let Some(new) = reading.filter(|it| !it.peers.is_empty() && it.peers != self.peers) {
            self.peers.clone_from(&new.peers);
            if self.peers.len() > Health::PEERS_MAX {
                let limit = Health::PEERS_MAX;
                tracing::warn!(limit, "the member list is too long, so health goes by the charter");
            }
        }
        self.peers.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_member_on_a_full_disk_gets_one_late_start() {
        let mut track = Track::new();
        for (is_executing, is_due) in [(false, false), (false, true), (true, true), (false, false)]
        {
            track.follow_starts(ProcessState::Ended, is_executing, true);
            assert_eq!(track.is_trial_due(), is_due);
            tokio::time::sleep(TRIAL_AFTER).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_stays_overdue_under_a_longer_limit_until_it_shows_life() {
        let [idle, loaded] = [6, 9].map(Duration::from_secs);
        let mut track = Track::new();
        tokio::time::sleep(idle).await;
        assert!(!track.is_overdue(loaded));
        assert!(track.is_overdue(idle));
        track.follow_life(&Signs::default());
        assert!(track.is_overdue(loaded));
        track.follow_life(&Signs { is_busy: true, ..Signs::default() });
        assert!(!track.is_overdue(idle));
    }

    #[tokio::test(start_paused = true)]
    async fn only_unanswered_starts_by_the_manager_are_a_loop() {
        let busy = Signs { is_busy: true, ..Signs::default() };
        for (between, is_executing, is_loop) in [
            (busy, false, true),
            (Signs { answers: true, ..busy }, false, true),
            (busy, true, false),
            (Signs { passes_probe: true, ..busy }, false, false),
            (Signs { process: ProcessState::Ended, ..busy }, false, false),
        ] {
            let mut track = Track::new();
            for pid in 1..=3 {
                track.follow_restarts(&between, is_executing);
                track.restarts.follow(Some(pid));
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(track.follow_restarts(&busy, false), is_loop, "{between:?}");
        }
    }

    #[test]
    fn a_crash_after_an_answer_is_no_failed_start() {
        let ended = Signs { process: ProcessState::Ended, ..Signs::default() };
        let starting = Signs { process: ProcessState::Starting, ..ended };
        let well = Signs { passes_probe: true, ..Signs::default() };
        let mut track = Track::new();
        let seen = [ended, starting, ended, well, ended].map(|it| track.follow_answers(&it));
        assert_eq!(seen, [false, true, true, false, false]);
    }
}
