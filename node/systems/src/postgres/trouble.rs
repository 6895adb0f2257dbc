//! The causes for which a server refuses its agent, or a standby gets no WAL.

use std::time::Duration;

use quorate_attest::reading::health::{Trouble, cause};
use quorate_member::host::join::join_all;
use quorate_member::probe::postgres::{CANNOT_CONNECT_NOW, refusal};
use quorate_member::transport::Server;
use quorate_platform::file;

use super::client::{Client, quoted};
use super::session::{AFTER_SEVERITY, Session};
use super::{Postgres, disk};

/// Connects as the WAL receiver does. `primary_conninfo` may hold a password, so it stays inside psql.
const REPLICATE: &str = r"SELECT setting || CASE WHEN setting !~ '^postgres(ql)?://' THEN ' '
    WHEN setting ~ '[?]' THEN '&' ELSE '?' END || 'replication=true' AS upstream
    FROM pg_settings WHERE name = 'primary_conninfo' AND setting <> '' \gset
\setenv PGPASSWORD
\setenv PGCONNECT_TIMEOUT 2
\connect -reuse-previous=off :upstream
SHOW server_version_num";
const HAS_ARCHIVE: &str = "SELECT to_json(current_setting('restore_command') <> '')";
const TOO_MANY_CONNECTIONS: &str = "53300";
/// The line of `postmaster.pid` that has the server's state, counted from zero.
const STATE_LINE: usize = 7;

/// A server's reason for refusing a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    Password,
    HostRule,
    Full,
    Starting,
    Stopping,
}

impl Refusal {
    /// Recognises a refused login in psql's message, which has no SQLSTATE and may be in any language.
    /// Only that kind of refusal quotes a name, unless it is the name of a limit.
    pub(super) fn of_login(message: &str) -> Option<Self> {
        let text = message.split_once(AFTER_SEVERITY)?.1.split("; ").next()?;
        if text.contains("pg_hba.conf") {
            return Some(Self::HostRule);
        }
        (text.contains(['"', '«', '»', '“']) && !text.contains("max_")).then_some(Self::Password)
    }

    pub(super) fn trouble(self, client: &Client) -> Option<Trouble> {
        let user = &client.user;
        match self {
            Self::Password => {
                let file = client.password_file.as_ref().map(|file| file.display().to_string());
                let file =
                    file.unwrap_or_else(|| "a `password_file` in [adapter.postgres]".to_owned());
                let cure = format!("write the current password of {user} to {file}");
                Trouble::new(cause::LOGIN_REFUSED, "it refuses its agent's password", cure)
            }
            Self::HostRule => {
                let cure = format!("allow {user} from the members' hosts there, and reload");
                Trouble::new(cause::LOGIN_REFUSED, "its pg_hba.conf refuses its agent", cure)
            }
            Self::Full => too_many_connections(),
            Self::Starting => Trouble::new(
                "recovering",
                "it is starting or recovering",
                "wait, because a restart would begin the recovery again",
            ),
            Self::Stopping => Trouble::new(
                "shutting-down",
                "it is shutting down",
                "wait; `pg_ctl stop -m fast` ends the sessions that a smart shutdown waits for",
            ),
        }
    }
}

pub(super) fn too_many_connections() -> Option<Trouble> {
    Trouble::new(
        "too-many-connections",
        "it has reached max_connections",
        "close idle sessions, or shrink the clients' pools",
    )
}

impl Postgres {
    /// Returns why the own server has refused the connection that ended with psql's `message`.
    pub(super) async fn why_refused(&self, message: &str) -> Option<Refusal> {
        let login = Refusal::of_login(message);
        if login.is_some() || !message.contains(AFTER_SEVERITY) {
            return login;
        }
        let url = format!("postgres://{}", self.client.address(&self.own).ok()?);
        let (server, _) = Server::split(&url, "postgres", false).ok()?;
        match refusal(&server).await.ok()??.as_str() {
            TOO_MANY_CONNECTIONS => Some(Refusal::Full),
            CANNOT_CONNECT_NOW => {
                let path = self.data_dir.join("postmaster.pid");
                let text = disk::at(&path, |it| file::read_text(it, file::TEXT_BYTES_MAX)).await;
                let is_stopping =
                    text.is_ok_and(|it| it.lines().nth(STATE_LINE) == Some("stopping"));
                Some(if is_stopping { Refusal::Stopping } else { Refusal::Starting })
            }
            _ => None,
        }
    }

    /// Finds out why the own standby, whose WAL ends at `position`, does not stream. PostgreSQL says
    /// that only in its log.
    pub(super) async fn why_stranded(&self, position: u64) -> Option<Trouble> {
        let mut own = Session::open(&self.client.psql(&self.own).ok()?).ok()?;
        let has_archive: bool = own.ask(HAS_ARCHIVE).await.ok()?;
        // Files in `primary_conninfo` are relative to the data directory.
        let script = format!("\\cd {}\n{REPLICATE}", quoted(&self.data_dir.to_string_lossy()));
        match own.ask::<u64>(&script).await.map_err(|message| Refusal::of_login(&message)) {
            Err(Some(_)) => Trouble::new(
                "replication-refused",
                "it does not stream, because its primary refuses its login",
                "correct the password of its primary_conninfo, or the primary's pg_hba.conf, and reload",
            ),
            Ok(_) if !has_archive && self.is_removed(position).await => Trouble::new(
                "wal-missing",
                "it does not stream, because its primary has removed WAL that it needs",
                "give it a restore_command, or stop it, move its data aside and run `pg_basebackup -R`",
            ),
            Ok(_) | Err(None) => None,
        }
    }

    /// Returns whether a primary's oldest WAL segment begins after `position`.
    async fn is_removed(&self, position: u64) -> bool {
        // The end of a segment counts as a part of it, so ask for the next byte.
        let next = position.saturating_add(1);
        let query = format!(
            "SELECT min(right(name, 16) COLLATE \"C\") > right(pg_walfile_name( \
             CASE WHEN NOT pg_is_in_recovery() THEN '{:X}/{:X}'::pg_lsn END), 16) \
             FROM pg_ls_waldir() WHERE length(name) = 24;",
            next >> 32,
            next & u64::from(u32::MAX)
        );
        let (members, mut asked) = (self.client.members(), Vec::new());
        for member in members.iter().filter(|member| **member != self.own) {
            asked.push(self.client.query(member, &query, Duration::from_secs(2)));
        }
        join_all(asked).await.iter().flatten().any(|answer| answer.trim() == "t")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_login_is_recognised_in_any_language() {
        let (password, rule) = (Some(Refusal::Password), Some(Refusal::HostRule));
        for (message, refusal) in [
            ("FATAL:  password authentication failed for user \"a\"; check pg_hba.conf", password),
            ("FATAL:  Passwort-Authentifizierung für Benutzer »a« fehlgeschlagen", password),
            ("ВАЖНО:  в pg_hba.conf нет записи для компьютера \"::1\"", rule),
            ("at \"a\" failed: FATAL:  sorry, too many clients already", None),
            ("FATAL:  number of requested standby connections exceeds \"max_wal_senders\"", None),
            ("at \"a\" failed: FATAL:  das Datenbanksystem fährt herunter", None),
            ("connection to server at \"a\", port 1 failed: Connection refused", None),
        ] {
            assert_eq!(Refusal::of_login(message), refusal, "{message}");
        }
    }
}
