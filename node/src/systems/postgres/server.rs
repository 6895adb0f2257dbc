//! Readings of a running server.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::{Fork, Reading, Role};
use serde::Deserialize;

use super::session::Session;
use super::synchronous::SynchronousSet;
use super::wal::{self, WalEnd};
use crate::remediations::failover::replication::Status;

const STATE: &str = "SELECT json_build_object(
    'system', (SELECT system_identifier FROM pg_control_system()),
    'flushed', CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END,
    'received', pg_last_wal_receive_lsn() - '0/0',
    'replayed', pg_last_wal_replay_lsn() - '0/0',
    'timeline', CASE WHEN pg_is_in_recovery() THEN received_tli
        ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END,
    'silence_ms', (abs(extract(epoch FROM clock_timestamp() - last_msg_receipt_time)) * 1000)::bigint,
    'timeout_ms', (SELECT setting::bigint FROM pg_settings WHERE name = 'wal_receiver_timeout'),
    'delay', current_setting('recovery_min_apply_delay'),
    'is_paused', CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END,
    'target', (SELECT min(name) FROM pg_settings WHERE pg_is_in_recovery() AND setting <> ''
        AND name ~ '^recovery_target(_lsn|_name|_time|_xid)?$'),
    'standby_names', current_setting('synchronous_standby_names'),
    'commit', current_setting('synchronous_commit'),
    'is_read_only', current_setting('default_transaction_read_only')::bool,
    'confirmed', ARRAY(SELECT CASE WHEN (flush_lsn - '0/0') % 1024 = 0
        THEN coalesce(replay_lsn, flush_lsn) - '0/0' ELSE flush_lsn - '0/0' END
        FROM pg_stat_replication WHERE sync_priority > 0 AND flush_lsn IS NOT NULL ORDER BY 1 DESC),
    'confirming', (SELECT count(*) FROM pg_stat_replication
        WHERE state = 'streaming' AND sync_state IN ('sync', 'quorum')))
    FROM (SELECT) AS one LEFT JOIN pg_stat_wal_receiver ON status = 'streaming'";
/// The silence after which a standby's WAL may end inside a record for good.
const STALLED_MS: u64 = 1_000;
/// Every size of a WAL page is a multiple of this.
const PAGE_BYTES_MIN: u64 = 1_024;

/// The answer to [`STATE`].
#[derive(Debug, Deserialize)]
pub(super) struct State {
    system: i64,
    /// Set on a primary.
    flushed: Option<u64>,
    /// Unset after a start, until the standby has replayed all the WAL that it has.
    received: Option<u64>,
    replayed: Option<u64>,
    /// Unset on a standby that does not stream.
    timeline: Option<u32>,
    /// The time since the last message from its upstream server; unset if it does not stream.
    silence_ms: Option<u64>,
    /// After half of this silence, a standby asks its upstream server for a message. 0 means never.
    timeout_ms: u64,
    pub(super) delay: String,
    is_paused: bool,
    /// The setting at which a standby's recovery ends, whatever WAL it has received.
    target: Option<String>,
    standby_names: String,
    commit: String,
    is_read_only: bool,
    /// What each connected consumer of the synchronous set has confirmed, the most first. The end of a
    /// page may lie inside a record, which a standby's position leaves out, so its replay counts instead.
    confirmed: Vec<u64>,
    /// The synchronous standbys that are connected.
    confirming: usize,
}

impl State {
    pub(super) fn is_delayed(&self) -> bool {
        self.delay != "0"
    }

    pub(super) fn synchronous_set(&self) -> Option<SynchronousSet> {
        SynchronousSet::parse(&self.standby_names)
    }

    /// Returns the number of standbys for which a commit waits, if this server is the primary.
    pub(super) fn awaited(&self) -> usize {
        let waits = !matches!(self.commit.as_str(), "off" | "local");
        self.synchronous_set().filter(|_| waits).map_or(0, |set| set.count)
    }

    /// Returns the synchronous set if a commit waits until the set has flushed it.
    fn durable_set(&self) -> Option<SynchronousSet> {
        self.synchronous_set().filter(|_| matches!(self.commit.as_str(), "on" | "remote_apply"))
    }

    /// Returns the end of the WAL that as many consumers have confirmed as a commit waits for.
    fn acknowledged(&self) -> Option<u64> {
        self.confirmed.get(self.awaited().saturating_sub(1)).copied()
    }

    fn obstacle(&self) -> Option<String> {
        self.target.as_ref().map(|target| {
            format!(
                "a promotion would discard the WAL after its {target}; remove that setting and \
                 restart the server"
            )
        })
    }

    fn as_primary(&self, members: &[MemberId], reading: &mut Reading) {
        reading.role = Some(Role::Writer);
        // A flush that ends with a page may end inside a record, which a crash would discard.
        let is_whole = self.flushed.is_some_and(|end| !end.is_multiple_of(PAGE_BYTES_MIN));
        reading.flushed = reading.position.filter(|_| is_whole);
        reading.problem = if self.is_read_only {
            Some("default_transaction_read_only is on; turn it off".to_owned())
        } else {
            (self.confirming < self.awaited()).then(|| {
                format!(
                    "commits wait for {} of synchronous_standby_names, and {} stream; start or \
                     repair a standby",
                    self.awaited(),
                    self.confirming
                )
            })
        };
        reading.serving = Some(reading.problem.is_none());
        reading.participating = reading.serving;
        let set = self.durable_set().filter(|it| it.stranger(members).is_none());
        reading.copies = set.and_then(|set| u32::try_from(set.count).ok()?.checked_add(1));
    }

    /// Nothing counts as flushed: an older standby replaces nobody's data, and is routinely made from a backup.
    fn as_standby(&self, reading: &mut Reading) {
        (reading.role, reading.serving) = (Some(Role::Follower), Some(false));
        let is_replaying = reading.position > self.replayed;
        reading.problem = self.silence_ms.is_none().then(|| {
            let cause = if is_replaying && self.is_delayed() {
                "it connects only after its delayed replay; wait, or reset recovery_min_apply_delay"
            } else if is_replaying {
                "it connects only after it has replayed the WAL that it has; wait"
            } else {
                "check that the primary runs, and read this server's log"
            };
            format!("this standby does not stream from a primary: {cause}")
        });
        // At a target, resuming would promote it.
        if self.target.is_some() {
            reading.problem = self.obstacle();
        } else if self.is_paused {
            reading.problem = Some(
                "its replay is paused, so it cannot follow a new primary; run \
                 pg_wal_replay_resume() on it"
                    .to_owned(),
            );
        }
        reading.participating = Some(reading.problem.is_none());
    }
}

/// A connection to one server, with the results that need not be read again each second.
#[derive(Debug)]
pub(super) struct Server {
    session: Session,
    /// The end of the WAL, with the received and replayed positions at which it was found.
    end: Option<([Option<u64>; 2], WalEnd)>,
    forks: Option<(u32, Vec<Fork>)>,
    /// The last position of a primary.
    written: Option<u64>,
    /// The end of the WAL that a primary may have acknowledged alone, until a standby confirms it.
    /// `u64::MAX` while commits wait for nobody.
    alone: Option<u64>,
}

impl Server {
    pub(super) const fn new(session: Session) -> Self {
        Self { session, end: None, forks: None, written: None, alone: None }
    }

    /// Assumes that a primary has acknowledged all of its WAL alone, until standbys confirm it.
    pub(super) const fn assume_alone(&mut self) {
        self.alone = Some(u64::MAX);
    }

    pub(super) async fn state(&mut self) -> Result<State, String> {
        self.session.ask(STATE).await
    }

    pub(super) async fn status(&mut self, members: &[MemberId]) -> Result<Status, String> {
        let state = self.state().await?;
        let (position, timeline) = match state.flushed {
            Some(flushed) => (Some(self.written(&state, flushed, members)), state.timeline),
            None => self.held(&state).await?,
        };
        let (mut reading, system) = (Reading::at(position), state.system.cast_unsigned());
        if let Some(timeline) = timeline {
            if self.forks.as_ref().is_none_or(|(known, _)| *known != timeline) {
                let forks = wal::forks(&mut self.session, system, timeline).await?;
                self.forks = Some((timeline, forks));
            }
            reading.history = wal::history(system, timeline);
            reading.forks = self.forks.iter().flat_map(|(_, forks)| forks.clone()).collect();
        }
        match state.flushed {
            Some(_) => state.as_primary(members, &mut reading),
            None => state.as_standby(&mut reading),
        }
        // Turning synchronous replication on does not copy the commits from before.
        self.alone = state.flushed.and_then(|flushed| {
            if reading.copies.is_none() {
                return Some(u64::MAX);
            }
            let end = self.alone?.min(flushed);
            (state.confirming < state.awaited() || state.acknowledged() < Some(end)).then_some(end)
        });
        reading.copies = reading.copies.filter(|_| self.alone.is_none());
        Ok(Status {
            reading,
            applied: state.replayed,
            is_delayed: state.is_delayed(),
            silence: state.silence_ms.map(Duration::from_millis),
            heartbeat: match state.timeout_ms {
                0 => Duration::MAX,
                timeout => Duration::from_millis(timeout / 2),
            },
            obstacle: state.obstacle(),
        })
    }

    /// Returns a primary's position. If others than members may confirm commits, no number of copies
    /// tells which WAL is unacknowledged, so the position itself leaves out what nobody has confirmed.
    fn written(&mut self, state: &State, flushed: u64, members: &[MemberId]) -> u64 {
        let is_open = state.durable_set().is_some_and(|set| set.stranger(members).is_some());
        // Consumers that left before this connection began may have confirmed everything.
        let position = match self.written.filter(|_| is_open) {
            Some(last) => last.max(state.acknowledged().unwrap_or(0)).min(flushed),
            None => flushed,
        };
        *self.written.insert(position)
    }

    /// Returns the position and the timeline up to which a standby would replay if it were promoted.
    async fn held(&mut self, state: &State) -> Result<(Option<u64>, Option<u32>), String> {
        let known = [state.received, state.replayed];
        let is_current = |ms| ms < STALLED_MS || state.received <= state.replayed;
        if state.silence_ms.is_some_and(is_current) {
            return Ok((state.received.max(state.replayed), state.timeline));
        }
        let end = match self.end.filter(|(then, _)| *then == known) {
            Some((_, end)) => end,
            None => wal::end(&mut self.session).await?,
        };
        self.end = Some((known, end));
        // WAL that is restored from an archive is replayed without being kept.
        Ok((state.replayed.max(Some(end.position)), Some(end.timeline)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_flush_that_ends_with_a_record_must_survive_a_crash() {
        for (end, flushed) in [(8_200, Some(8_200)), (8_192, None)] {
            let answer = serde_json::json!({
                "system": 7, "flushed": end, "timeout_ms": 0, "delay": "0", "is_paused": false,
                "standby_names": "", "commit": "off", "is_read_only": false, "confirmed": [],
                "confirming": 0,
            });
            let mut reading = Reading::at(Some(end));
            serde_json::from_value::<State>(answer).unwrap().as_primary(&[], &mut reading);
            assert_eq!(reading.flushed, flushed);
        }
    }
}
