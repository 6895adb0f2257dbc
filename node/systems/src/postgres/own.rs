//! The connection through which the agent reads its own member once a second.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_attest::mutant;
use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{FRESH, Reading};
use quorate_member::host::confirmations::Check;
use tokio::time::Instant;

use super::driver::within;
use super::server::Server;
use super::trouble::Refusal;
use super::{Postgres, disk};

/// The pause after a refused connection, each of which the server logs.
const PAUSE: Duration = Duration::from_secs(5);
/// The interval at which the members' host names are resolved again.
const RESOLVE: Duration = Duration::from_secs(60);

/// The last changes of the password's file, and of the file in which the server announces that it is ready.
type Stamp = [Option<SystemTime>; 2];

/// The state between two readings.
#[derive(Debug, Default)]
pub(super) struct Own {
    server: Option<Server>,
    /// The server's settings and the files, as they were at the last successful login.
    accepted: Option<(String, Stamp)>,
    refused: Option<Refused>,
    /// The members' addresses at the last look at `pg_hba.conf`, and its time.
    admitted: Option<(Vec<String>, Instant)>,
    pub(super) certificates: Vec<PathBuf>,
    /// The position of a standby that has replayed all its WAL, and gets no more.
    pub(super) stranded_at: Option<u64>,
}

#[derive(Debug)]
struct Refused {
    refusal: Refusal,
    message: String,
    time: Instant,
    stamp: Stamp,
}

async fn modified(path: Option<&Path>) -> Option<SystemTime> {
    disk::at(path?, |path| path.metadata()?.modified()).await.ok()
}

impl Postgres {
    /// Returns whether the own member was read lately, and every commit then had several copies. That
    /// reading outlives a restart of the server and of this agent.
    fn was_synchronous(&self) -> bool {
        let Some(readings) = self.agent.remembered() else { return false };
        let last = readings.own.filter(|it| readings.now.since(it.measured) <= FRESH);
        last.is_some_and(|it| it.reading.copies.is_some())
    }

    /// Returns why the server has refused the last connection, if it has.
    pub(super) fn refusal(&self, own: &Own) -> Option<Trouble> {
        own.refused.as_ref()?.refusal.trouble(&self.client)
    }

    async fn log_in(&self, own: &mut Own, stamp: Stamp) -> Result<Server, String> {
        let stands = |last: &&Refused| last.stamp == stamp && last.time.elapsed() < PAUSE;
        if let Some(last) = own.refused.as_ref().filter(stands) {
            return Err(last.message.clone());
        }
        own.refused = None;
        let mut server = self.connect(&self.own)?;
        let message = match server.state().await {
            Ok(state) => {
                own.accepted = Some((state.login, stamp));
                return Ok(server);
            }
            Err(message) => message,
        };
        let (refusal, time) = (self.why_refused(&message).await, Instant::now());
        own.refused =
            refusal.map(|refusal| Refused { refusal, message: message.clone(), time, stamp });
        Err(message)
    }

    /// Keeps the members' lines in `pg_hba.conf` current. An agent that only watches writes nothing.
    async fn follow_addresses(&self, own: &mut Own, limit: Duration) {
        let members = self.client.members();
        let addresses =
            Vec::from_iter(members.iter().filter_map(|it| self.client.address(it).ok()));
        let is_current =
            |(known, time): &(_, Instant)| *known == addresses && time.elapsed() < RESOLVE;
        // Before the log is read, the configured addresses may be those of replaced hosts.
        if own.admitted.as_ref().is_some_and(is_current)
            || !self.agent.is_armed()
            || self.agent.addresses(&self.client.cluster).is_none()
        {
            return;
        }
        if let Err(why) = within(limit, self.admit(&addresses)).await {
            tracing::warn!(why, "pg_hba.conf may not admit the present members");
        }
        own.admitted = Some((addresses, Instant::now()));
    }

    pub(super) async fn read_own(&self, deadline: Duration) -> Result<Reading, String> {
        let (members, pid_file) = (self.client.members(), self.data_dir.join("postmaster.pid"));
        let own = &mut *self.kept.lock().await;
        own.stranded_at = None;
        let stamp =
            [modified(self.client.password_file.as_deref()).await, modified(Some(&pid_file)).await];
        if let Some(server) = &mut own.server {
            server.fails_probe = self.agent.remembered().is_some()
                && !self.agent.answers(&self.own)
                && self.agent.confirmations().counts(Check::Probe, &self.own).is_ok();
        }
        // It is put back only after a complete answer. A restart of the server has ended it.
        let (server, (state, status)) = if let Some(mut server) = own.server.take()
            && let Ok(answer) = server.read(&members).await
        {
            (server, answer)
        } else {
            let mut server = self.log_in(own, stamp).await?;
            if !self.was_synchronous() {
                server.assume_alone();
            }
            let answer = server.read(&members).await?;
            (server, answer)
        };
        own.server = Some(server);
        own.certificates = state.certificates.iter().map(|file| self.data_dir.join(file)).collect();
        // This connection outlives a change of the password or of pg_hba.conf. A failover needs new ones.
        let present = Some((state.login.clone(), stamp));
        if own.accepted != present && !mutant::is("changed-password-unnoticed") {
            let tried = tokio::time::timeout(deadline / 2, self.log_in(own, stamp)).await;
            // Slow logins must not slow down every reading.
            if tried.is_err() {
                own.accepted = present;
            }
        }
        // A smart shutdown waits for every session, so this one must not stay.
        if own.refused.as_ref().is_some_and(|last| last.refusal == Refusal::Stopping) {
            own.server = None;
        }
        Box::pin(self.follow_addresses(own, deadline / 4)).await;
        let mut reading = status.reading;
        if let Some((trouble, sql)) = reading.trouble.as_mut().zip(state.cure()) {
            trouble.command = self.client.printed(sql);
        }
        if reading.trouble.is_none() && reading.participating == Some(false) {
            own.stranded_at = reading.position;
        } else if reading.trouble.is_none() {
            reading.trouble = self.refusal(own).map(Box::new);
        }
        Ok(reading)
    }
}
