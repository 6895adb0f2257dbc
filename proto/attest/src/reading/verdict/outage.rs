//! Finds out whether a write can commit, and if not, since when.

use super::Cause;
use super::describe::{because, clause};
use crate::id::MemberId;
use crate::log_time::{LogTime, Span};
use crate::reading::health::cause;
use crate::reading::report::{ClusterReport, Condition, MemberReport, Seat, votes};
use crate::reading::{AlarmKind, FRESH, ReadingNote, Role};

impl Cause {
    /// An election, or a restart of the writer, ends within this time. Only a longer pause is an outage.
    pub const ELECTION_TIME: Span = Span::from_secs(10);
}

/// A cluster's failure to serve, before it is explained by a halt or a start that is due.
pub(super) struct Outage {
    pub(super) cause: Cause,
    pub(super) since: Option<LogTime>,
    pub(super) summary: String,
    /// Whether it may still be an election.
    pub(super) is_young: bool,
}

/// Returns the time at which `members` with more than `spare` votes had failed.
pub(super) fn exceeded(members: &[&MemberReport], spare: usize) -> Option<LogTime> {
    let mut members = members.to_vec();
    members.sort_by_key(|one| one.failing_since);
    let mut lost = 0_usize;
    let last = members.into_iter().find(|one| {
        lost = lost.saturating_add(one.votes);
        lost > spare
    });
    last?.failing_since
}

impl ClusterReport {
    pub(super) fn stall(&self) -> Option<Outage> {
        let can_tell = |one: &MemberReport| {
            let has_alarm = one.note.as_ref().is_some_and(|it| !it.reading.alarms.is_empty());
            has_alarm && one.seat != Seat::Dead && !one.is_cut_off && !self.has_left_behind(one)
        };
        let alarms = self.readings(can_tell).alarms();
        let stall = alarms.into_iter().find(|alarm| alarm.kind == AlarmKind::Stalled)?;
        if self.denies_stall() {
            return None;
        }
        let diverged = || self.voters().filter(|one| one.has_cause(&[cause::STATE_DIFFERS]));
        // No agent can see this cause by itself, so their accounts of the stall miss it.
        if votes(diverged()) > self.spare() {
            return Some(Outage {
                cause: Cause::Stalled,
                since: Some(stall.since),
                summary: because(
                    "it is stalled, and its states differ",
                    &self.describe(diverged()),
                ),
                is_young: false,
            });
        }
        let reporters = Vec::from_iter(stall.reports.keys().map(MemberId::as_str)).join(", ");
        let text = stall.text().trim_end_matches('.');
        Some(Outage {
            cause: Cause::Stalled,
            since: Some(stall.since),
            summary: format!("it is stalled: {text}; reported by {reporters}"),
            is_young: false,
        })
    }

    fn is_young(&self, since: Option<LogTime>) -> bool {
        since.is_some_and(|since| self.now.since(since) < Cause::ELECTION_TIME)
    }

    /// Returns whether a voter serves although a quorum has been gone since `loss`. Right after a loss,
    /// a member that served before may only not have noticed.
    fn serves_despite(&self, loss: Option<LogTime>) -> bool {
        self.voters().any(|one| {
            let knows = |note: &ReadingNote| {
                loss.is_none_or(|loss| {
                    one.role_since > Some(loss) || note.observed.since(loss) > FRESH
                })
            };
            one.serving_note(self.now).is_some_and(|note| self.needs_cold_start || knows(note))
        })
    }

    pub(super) fn outage(&self) -> Option<Outage> {
        let (now, spare, needs_quorum) = (self.now, self.spare(), self.needs_quorum());
        let idle = Vec::from_iter(self.voters_that(Condition::Idle));
        let gone = self.voters_that(Condition::Gone).filter(|one| !self.may_sign(one));
        let mut gone = Vec::from_iter(gone);
        // A member that does not participate confirms the loss of those that nobody probes.
        gone.extend(self.voters().filter(|one| one.is_unheard(now) && !idle.is_empty()));
        let lost = |since, details: &[String], is_young| Outage {
            cause: Cause::QuorumLost,
            since,
            summary: because("it has lost quorum", details),
            is_young,
        };
        let since = exceeded(&gone, spare);
        let is_short = needs_quorum && votes(gone.iter().copied()) > spare;
        if (is_short || self.lacks_power(&gone)) && !self.serves_despite(since) {
            let left = self.voters().filter(|one| gone.iter().all(|it| it.name != one.name));
            let mut details = self.describe(gone.iter().copied());
            let left = Vec::from_iter(left);
            details.extend(clause(&left, ["is left", "are left"]));
            // That those lack their peers follows from the loss.
            let has_own =
                |one: &&MemberReport| one.trouble().is_some() && !one.has_cause(&[cause::NO_PEERS]);
            details.extend(self.describe(left.into_iter().filter(has_own)));
            // A chain's clients only wait for a block, so its validators get the time of a restart.
            let since = since.or_else(|| gone.iter().filter_map(|one| one.failing_since).max());
            return Some(lost(since, &details, !is_short && self.is_young(since)));
        }
        if self.serves() {
            return None;
        }
        // An idle member also shows that those which cannot be read give it no quorum.
        let unread = self.voters_that(Condition::Unknown).filter(|one| {
            !idle.is_empty() && one.trouble().is_some() && !one.has_cause(&[cause::LOGIN_REFUSED])
        });
        let out = Vec::from_iter(gone.iter().chain(&idle).copied().chain(unread));
        if needs_quorum && votes(out.iter().copied()) > spare {
            let since = exceeded(&out, spare);
            let is_young =
                self.is_young(since) || idle.iter().any(|one| self.is_young(one.failing_since));
            return Some(lost(since, &self.describe(out.iter().copied()), is_young));
        }
        let may_serve = self.voters().any(|one| one.may_serve(now) || self.may_sign(one))
            || self.outside.votes >= self.needed();
        (!may_serve || self.writer_refuses()).then(|| self.refusal())
    }

    /// Describes a cluster in which every voter is out or refuses writes.
    fn refusal(&self) -> Outage {
        let writers = self.voters().filter(|one| one.role() == Some(Role::Writer));
        let writer = writers.max_by_key(|one| {
            let is_running = one.running_note(self.now).is_some();
            (!one.is_cut_off, is_running, one.note.as_ref().map(|note| note.measured))
        });
        let since = writer
            .and_then(|one| one.failing_since)
            .or_else(|| self.voters().filter_map(|one| one.failing_since).max());
        let (cause, summary) = match writer {
            Some(one) if one.condition(self.now) == Condition::Gone => {
                let details = self.describe(self.missing());
                (
                    Cause::PrimaryLost,
                    because(&format!("it has lost its primary {}", one.name), &details),
                )
            }
            Some(_) | None => {
                let problem = writer.into_iter().chain(self.voters()).find_map(|one| {
                    let problem = one.running_note(self.now)?.reading.problem.as_ref()?;
                    Some(format!("{} says: {problem}", one.name))
                });
                let is_told = |one: &&MemberReport| {
                    one.condition(self.now) == Condition::Gone || one.trouble().is_some()
                };
                let mut details = self.describe(self.voters().filter(is_told));
                details
                    .extend(problem.filter(|_| self.voters().all(|one| one.trouble().is_none())));
                (Cause::NoWrites, because("no member takes writes", &details))
            }
        };
        Outage { cause, since, summary, is_young: self.is_young(since) }
    }
}
