//! A leader that cannot write, or that a majority cannot connect to, hands leadership over.
//!
//! Heartbeats travel on the leader's own connections, so Raft notices neither fault. The leader
//! therefore asks its followers to connect back to both of its ports ([`probe`]). It hands over only
//! after several bad rounds in a row, and only to a follower that a majority finds in better
//! condition. A fault that all coordinators share, or that a minority reports, causes no election.
//! Nothing here bears on safety: the transfer is Raft's own.

pub(crate) mod probe;

use std::{cmp::Reverse, time::Duration};

use futures::future::join_all;
use quorate_proto::pb::raft::v1::{CheckRequest, CheckResponse, PortState};
use tokio::time::{Instant, sleep, timeout};

use crate::replica::handle::Handle;

/// The pause between two rounds while the leader is well.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(3);
/// The pause after a bad round.
const CHECK_AGAIN: Duration = Duration::from_secs(1);
/// Bad rounds in a row before a handover.
pub(crate) const BAD_ROUNDS: u32 = 3;
/// The pause after no follower was found in better condition.
const SEARCH_AGAIN: Duration = Duration::from_secs(10);
/// The least time between two handovers by one coordinator. It doubles while they go on.
pub(crate) const COOLDOWN_MIN: Duration = Duration::from_secs(30);
pub(crate) const COOLDOWN_MAX: Duration = Duration::from_secs(600);

/// A coordinator's fitness to lead. Greater is better, and earlier fields weigh more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Condition {
    writes: bool,
    peer_port: bool,
    public_port: bool,
}

impl Condition {
    const WELL: Self = Self { writes: true, peer_port: true, public_port: true };

    /// Rates the leader: a port is bad only if a majority of the voters reports it closed.
    fn of_leader(is_stalled: bool, reports: &[CheckResponse], majority: usize) -> Self {
        let is_closed = |port: fn(&CheckResponse) -> PortState| {
            reports.iter().filter(|report| port(report) == PortState::Closed).count() >= majority
        };
        Self {
            writes: !is_stalled,
            peer_port: !is_closed(CheckResponse::peer_port),
            public_port: !is_closed(CheckResponse::public_port),
        }
    }

    /// Rates a follower: a port is good only if a majority reports it open, without the leader.
    fn of_follower(reports: &[CheckResponse], majority: usize) -> Self {
        let holds = |is_good: fn(&CheckResponse) -> bool| {
            reports.iter().filter(|report| is_good(report)).count() >= majority
        };
        Self {
            writes: holds(|report| !report.stalled),
            peer_port: holds(|report| report.peer_port() == PortState::Open),
            public_port: holds(|report| report.public_port() == PortState::Open),
        }
    }

    /// Returns whether a follower in this condition can be elected, and is better than `leader`.
    fn replaces(self, leader: Self) -> bool {
        self.writes && self.peer_port && self > leader
    }

    const fn fault(self) -> &'static str {
        if !self.writes {
            "its Raft log makes no progress; check its disk"
        } else if !self.peer_port {
            "a majority cannot connect to its peer port; check its firewall"
        } else {
            "a majority cannot connect to its public port; check its firewall"
        }
    }
}

/// Checks this coordinator whenever it leads.
pub(crate) async fn keep(handle: Handle) {
    let mut monitor = Monitor { handle, turn: 0, bad_rounds: 0, warned: None, last_handover: None };
    let mut pause = CHECK_EVERY;
    loop {
        sleep(pause).await;
        pause = monitor.round().await;
    }
}

struct Monitor {
    handle: Handle,
    /// Selects the follower that is asked in the next round.
    turn: usize,
    bad_rounds: u32,
    /// The condition that was last logged as having no remedy.
    warned: Option<Condition>,
    /// The time of the last handover, and the cooldown after it.
    last_handover: Option<(Instant, Duration)>,
}

impl Monitor {
    /// Runs one round, and returns the pause before the next.
    async fn round(&mut self) -> Duration {
        // Followers take this sample too: a stall shows only between two samples.
        let is_stalled = self.handle.is_stalled();
        let view = self.handle.raft_view();
        let mut followers = view.voters.last().cloned().unwrap_or_default();
        let majority = followers.len() / 2 + 1;
        followers.retain(|id| *id != self.handle.own());
        let condition = if self.handle.leads() && !followers.is_empty() {
            self.own_condition(is_stalled, &followers, majority).await
        } else {
            Condition::WELL
        };
        if condition == Condition::WELL {
            (self.bad_rounds, self.warned) = (0, None);
            return CHECK_EVERY;
        }
        self.bad_rounds += 1;
        if self.bad_rounds < BAD_ROUNDS {
            return CHECK_AGAIN;
        }
        if self.last_handover.is_some_and(|(at, cooldown)| at.elapsed() < cooldown) {
            return CHECK_EVERY;
        }
        followers.sort_by_key(|id| Reverse(view.matched.get(id).and_then(|(index, _)| *index)));
        let Some(to) = self.successor(condition, &followers, majority).await else {
            if self.warned.replace(condition) != Some(condition) {
                let fault = condition.fault();
                tracing::warn!(fault, "this leader stays, because no follower would do better");
            }
            return SEARCH_AGAIN;
        };
        self.bad_rounds = 0;
        if self.handle.raft_view().term == view.term {
            self.hand_over(to, condition).await;
        }
        CHECK_EVERY
    }

    /// Asks one follower in turn, and all of them only if there is a sign of trouble.
    async fn own_condition(
        &mut self,
        is_stalled: bool,
        followers: &[u64],
        majority: usize,
    ) -> Condition {
        let own = self.handle.own();
        if self.bad_rounds == 0 && !is_stalled {
            self.turn = (self.turn + 1) % followers.len();
            let report = self.ask(followers[self.turn], own).await;
            if report.is_some_and(|one| Condition::of_leader(false, &[one], 1) == Condition::WELL) {
                return Condition::WELL;
            }
        }
        let reports = join_all(followers.iter().map(|id| self.ask(*id, own))).await;
        let reports: Vec<_> = reports.into_iter().flatten().collect();
        Condition::of_leader(is_stalled, &reports, majority)
    }

    /// Finds the follower in the best condition, if it beats `own`. Earlier ones win a tie.
    async fn successor(&self, own: Condition, followers: &[u64], majority: usize) -> Option<u64> {
        let (mut best, mut successor) = (own, None);
        for candidate in followers {
            if self.ask(*candidate, *candidate).await.is_none_or(|report| report.stalled) {
                continue;
            }
            let reports = join_all(followers.iter().map(|id| self.ask(*id, *candidate))).await;
            let reports: Vec<_> = reports.into_iter().flatten().collect();
            let condition = Condition::of_follower(&reports, majority);
            if condition.replaces(best) {
                (best, successor) = (condition, Some(*candidate));
            }
            if best == Condition::WELL {
                break;
            }
        }
        successor
    }

    /// Asks `follower` to probe `target`. A silent follower reports nothing.
    async fn ask(&self, follower: u64, target: u64) -> Option<CheckResponse> {
        let peers = self.handle.peers();
        let request = CheckRequest { envelope: Some(peers.envelopes().envelope(follower)), target };
        let mut client = peers.reachability(follower).ok()?;
        let answer = timeout(self.handle.patience() * 2, client.check(request)).await;
        Some(answer.ok()?.ok()?.into_inner())
    }

    async fn hand_over(&mut self, to: u64, condition: Condition) {
        let cooldown = match self.last_handover {
            Some((at, last)) if at.elapsed() < last + COOLDOWN_MAX => (last * 2).min(COOLDOWN_MAX),
            Some(_) | None => COOLDOWN_MIN,
        };
        self.last_handover = Some((Instant::now(), cooldown));
        tracing::error!(to, fault = condition.fault(), "this leader hands leadership over");
        if let Err(error) = self.handle.transfer_leader(to).await {
            tracing::warn!(%error, to, "leadership was not handed over");
        }
    }
}

#[cfg(test)]
mod tests {
    use PortState::{Closed, Open, Unspecified};

    use super::*;

    fn report(peer_port: PortState, public_port: PortState) -> CheckResponse {
        let (peer_port, public_port) = (peer_port.into(), public_port.into());
        CheckResponse { peer_port, public_port, stalled: false }
    }

    #[test]
    fn a_leaders_port_counts_as_closed_only_if_a_majority_reports_it() {
        let of = |reports: &[CheckResponse]| Condition::of_leader(false, reports, 2);
        assert_eq!(of(&[report(Closed, Closed)]), Condition::WELL);
        assert_eq!(of(&[report(Closed, Closed), report(Open, Unspecified)]), Condition::WELL);
        let blocked = of(&[report(Open, Closed), report(Closed, Closed)]);
        assert_eq!(blocked, Condition { public_port: false, ..Condition::WELL });
    }

    #[test]
    fn a_successor_is_strictly_better_and_has_a_majority_without_the_leader() {
        let no_public = [report(Open, Open), report(Open, Closed)];
        let follower = Condition::of_follower(&no_public, 2);
        assert!(!follower.replaces(Condition { public_port: false, ..Condition::WELL }));
        assert!(follower.replaces(Condition { peer_port: false, ..Condition::WELL }));
        let stalled_leader = Condition { writes: false, ..Condition::WELL };
        assert!(follower.replaces(stalled_leader));
        assert!(!Condition::of_follower(&no_public[..1], 2).replaces(stalled_leader));
        let stalled = [report(Open, Open), CheckResponse { stalled: true, ..report(Open, Open) }];
        assert!(!Condition::of_follower(&stalled, 2).replaces(stalled_leader));
    }
}
