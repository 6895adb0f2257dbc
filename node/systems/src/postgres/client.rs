//! Runs PostgreSQL's programs with the configured login.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::shell;
use quorate_member::agent::AgentLink;
use quorate_member::host::program::{Program, locate};
use quorate_member::primitive::step::Step;
use quorate_member::transport::secret;
use zeroize::Zeroizing;

/// The standby's password file, in its data directory. The server logs every new `primary_conninfo`,
/// so that must not hold the password.
pub(super) const PASSFILE: &str = "quorate.pgpass";
const AUTO_CONF: &str = "postgresql.auto.conf";
/// Keeps a session's statements, one of which holds the password, out of logs and statistics.
const UNLOGGED: &str = "SET log_statement = none; SET log_min_error_statement = panic;
    SET log_min_duration_statement = -1; SET log_min_duration_sample = -1;
    SET log_transaction_sample_rate = 0; SET track_activities = off;
    SET pg_stat_statements.track = none; SET pgaudit.log = none;";

#[derive(Debug)]
pub(super) struct Client {
    /// Each member's configured `HOST:PORT`. The charter's replaces that of another member.
    pub(super) addresses: BTreeMap<MemberId, String>,
    pub(super) cluster: ClusterId,
    pub(super) own: MemberId,
    pub(super) agent: AgentLink,
    pub(super) user: String,
    /// Further keywords of every connection string.
    pub(super) keywords: String,
    /// Empty for programs on the `PATH`.
    pub(super) bin_dir: PathBuf,
    pub(super) password_file: Option<PathBuf>,
    pub(super) directory: PathBuf,
}

/// Quotes a value for a connection string or a configuration file.
pub(super) fn quoted(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Quotes a value as an SQL string, whatever `standard_conforming_strings` is.
pub(super) fn literal(value: &str) -> String {
    format!("E'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}

/// Returns the statements with which the server passes `line` to the shell command `filter`, and durably
/// replaces `file` in its data directory with the output.
pub(super) fn piped(line: &str, filter: &str, file: &str) -> String {
    // With these two separators, CSV is the plain line.
    format!(
        "{UNLOGGED}\nCOPY (SELECT {}) TO PROGRAM '{filter} > {file}.new && sync {file}.new && \
         mv {file}.new {file} && sync .' (FORMAT csv, DELIMITER E'\\x01', QUOTE E'\\x02');",
        literal(line)
    )
}

/// Splits the `HOST:PORT` of one server.
pub(super) fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let is_one_host = !host.is_empty() && !host.contains(['/', ',']);
    Some((host.trim_matches(['[', ']']), port.parse().ok().filter(|_| is_one_host)?))
}

impl Client {
    pub(super) fn members(&self) -> Vec<MemberId> {
        self.addresses.keys().cloned().collect()
    }

    /// Returns the member's present `HOST:PORT`.
    pub(super) fn address(&self, member: &MemberId) -> Result<String, String> {
        let configured = self.addresses.get(member);
        let configured =
            configured.ok_or_else(|| format!("[adapter.postgres] members has no {member}"))?;
        let moved =
            self.agent.moved_members(&self.cluster).remove(member).filter(|_| *member != self.own);
        Ok(moved.map_or_else(|| configured.clone(), |moved| moved.client))
    }

    /// Returns the member's connection string, without the password.
    pub(super) fn connection(&self, member: &MemberId) -> Result<String, String> {
        let address = self.address(member)?;
        let (host, port) =
            split(&address).ok_or_else(|| format!("the address of {member} is not HOST:PORT"))?;
        let (host, user) = (quoted(host), quoted(&self.user));
        Ok(format!("dbname=postgres {} host={host} port={port} user={user}", self.keywords))
    }

    fn password(&self) -> Result<Option<Zeroizing<String>>, String> {
        let read = |path: &Path| {
            secret::read(path).map_err(|why| format!("cannot use {}: {why}", path.display()))
        };
        self.password_file.as_deref().map(read).transpose()
    }

    /// Returns the line of [`PASSFILE`], if the login has a password.
    pub(super) fn passfile_line(&self) -> Result<Option<Zeroizing<String>>, String> {
        let escape = |password: &str| password.replace('\\', "\\\\").replace(':', "\\:");
        Ok(self.password()?.map(|it| format!("*:*:*:*:{}", escape(&it)).into()))
    }

    /// Returns the `primary_conninfo` with which `standby` follows `primary`.
    pub(super) fn upstream(
        &self,
        standby: &MemberId,
        primary: &MemberId,
    ) -> Result<String, String> {
        let passfile = self.password_file.as_ref().map(|_| format!(" passfile={PASSFILE}"));
        let (connection, passfile) = (self.connection(primary)?, passfile.unwrap_or_default());
        Ok(format!("{connection} application_name={standby}{passfile}"))
    }

    pub(super) fn program(&self, name: &str, arguments: &[&str]) -> Result<Program, String> {
        let mut words = vec![self.bin_dir.join(name).to_string_lossy().into_owned()];
        words.extend(arguments.iter().map(|word| (*word).to_owned()));
        let command = Program::in_directory(&words, &self.directory).ok_or("no program")?;
        Ok(match self.password()? {
            Some(password) => {
                let secrets = vec![password.as_str().to_owned()];
                Program { secrets, ..command.env("PGPASSWORD", password.as_str()) }
            }
            None => command,
        })
    }

    /// Returns the server's program, which is beside `pg_rewind` even if only that is on the `PATH`.
    pub(super) fn server_program(&self) -> PathBuf {
        let rewind = locate(&self.bin_dir.join("pg_rewind"), &self.directory, None);
        let beside = rewind.and_then(|it| Some(it.canonicalize().ok()?.with_file_name("postgres")));
        beside.filter(|it| it.is_file()).unwrap_or_else(|| self.bin_dir.join("postgres"))
    }

    /// Returns a `psql` that reads its statements from standard input, and ends at the first error.
    pub(super) fn psql(&self, member: &MemberId) -> Result<Program, String> {
        // Terse errors never quote a statement, which may hold the password.
        let settings = ["-vON_ERROR_STOP=1", "-vVERBOSITY=terse"];
        let connection = self.connection(member)?;
        let arguments = [&["-XAtqw", "-d", &connection], settings.as_slice()].concat();
        Ok(self.program("psql", &arguments)?.env("PGAPPNAME", "quorate"))
    }

    /// Returns the command with which a person runs `statements` on the own member. It is signed and
    /// shown, so there is none if the connection's keywords may hold a secret.
    pub(super) fn printed(&self, statements: &[&str]) -> Option<String> {
        let is_secret = ["password", "secret", "scram"].iter().any(|it| self.keywords.contains(it));
        let connection = self.connection(&self.own).ok().filter(|_| !is_secret)?;
        let psql = self.bin_dir.join("psql").to_string_lossy().into_owned();
        let mut words = vec![psql.as_str(), "-Xd", &connection];
        words.extend(statements.iter().flat_map(|statement| ["-c", *statement]));
        let password = self.password_file.as_ref().map(|file| {
            format!("PGPASSWORD=$({}) ", shell::command(["cat", &file.to_string_lossy()]))
        });
        Some(password.unwrap_or_default() + &shell::command(words))
    }

    pub(super) async fn query(
        &self,
        member: &MemberId,
        sql: &str,
        limit: Duration,
    ) -> Result<String, String> {
        let psql = self.psql(member)?.with_input(sql);
        psql.succeeds(limit).await.map_err(|why| format!("{member}: {why}"))
    }

    pub(super) async fn change(
        &self,
        member: &MemberId,
        sql: &str,
        step: &Step,
    ) -> Result<String, String> {
        let psql = self.psql(member)?.with_input(sql);
        psql.succeeds_in(step).await.map_err(|why| format!("{member}: {why}"))
    }

    /// Changes a setting durably, and reloads the configuration.
    pub(super) async fn set(
        &self,
        member: &MemberId,
        (name, value): (&str, &str),
        step: &Step,
    ) -> Result<(), String> {
        // While ALTER SYSTEM is forbidden, PostgreSQL lets tools edit its file under a running server.
        let filter = format!(
            r#"touch {AUTO_CONF} && (sed "/^{name} *=/d; /./!d" {AUTO_CONF} && echo && cat)"#
        );
        let sql = format!(
            "SELECT coalesce(current_setting('allow_alter_system', true), 'on') AS allowed \\gset\n\
             \\if :allowed\nALTER SYSTEM SET {name} = {};\n\\else\n{}\n\\endif\n\
             SELECT pg_reload_conf();",
            literal(value),
            piped(&format!("{name} = {}", quoted(value)), &filter, AUTO_CONF)
        );
        self.change(member, &sql, step).await.map(drop)
    }
}
