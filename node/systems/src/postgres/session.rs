//! A `psql` that stays connected, so that a reading costs neither a process nor a login.

use std::process::Stdio;

use quorate_attest::terminal;
use quorate_member::host::program::Program;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::client::literal;
use super::trouble::Refusal;

const ANSWER_BYTES_MAX: u64 = 16 << 20;
const ERROR_BYTES_MAX: u64 = 4 << 10;
/// libpq puts this before the text of a server's message. The severity itself is translated.
pub(super) const AFTER_SEVERITY: &str = ":  ";
/// libpq's own, untranslated word for a server that demands a password which it lacks.
const NO_PASSWORD: &str = "fe_sendauth";

/// One connection. Drop it after an error or an unfinished call, which ends the program.
#[derive(Debug)]
pub(super) struct Session {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Session {
    pub(super) fn open(psql: &Program) -> Result<Self, String> {
        let mut command = Command::new(psql.name());
        command.args(psql.command.iter().skip(1)).envs(psql.environment.iter().cloned());
        if let Some(directory) = &psql.directory {
            command.current_dir(directory);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().map_err(|why| {
            format!("cannot start {}: {why}; check `bin_dir` in [adapter.postgres]", psql.name())
        })?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).ok_or("no pipes")?;
        Ok(Self { child, input, output: BufReader::new(output) })
    }

    /// Runs a query whose result is one JSON value on one line.
    pub(super) async fn ask<T: DeserializeOwned>(&mut self, query: &str) -> Result<T, String> {
        // If psql has ended, its message says more than the broken pipe.
        let _ended = self.input.write_all(format!("{query};\n").as_bytes()).await;
        let mut line = Vec::new();
        let read = (&mut self.output).take(ANSWER_BYTES_MAX).read_until(b'\n', &mut line).await;
        if read.map_err(|why| format!("cannot read from psql: {why}"))? == 0 {
            return Err(self.last_words().await);
        }
        serde_json::from_slice(&line).map_err(|why| format!("psql's answer is unreadable: {why}"))
    }

    async fn last_words(&mut self) -> String {
        let mut said = Vec::new();
        if let Some(errors) = self.child.stderr.take() {
            let _partly = errors.take(ERROR_BYTES_MAX).read_to_end(&mut said).await;
        }
        let said = String::from_utf8_lossy(&said);
        let line = said.lines().find(|line| line.contains(AFTER_SEVERITY));
        let line = line.or_else(|| said.lines().next()).unwrap_or("psql ended without a message");
        let advice = if Refusal::of_login(line).is_some() || line.contains(NO_PASSWORD) {
            "check `user` and `password_file` in [adapter.postgres], and pg_hba.conf"
        } else {
            "read the server's log"
        };
        format!("{}; {advice}", terminal::escape(line))
    }

    /// Lists the server's `pg_wal`.
    pub(super) async fn wal_names(&mut self) -> Result<Vec<String>, String> {
        self.ask("SELECT to_json(ARRAY(SELECT pg_ls_dir('pg_wal')))").await
    }

    /// Reads a part of a file in it.
    pub(super) async fn read_wal(
        &mut self,
        name: &str,
        offset: u64,
        length: u64,
    ) -> Result<Vec<u8>, String> {
        let path = literal(&format!("pg_wal/{name}"));
        let bytes = format!("coalesce(pg_read_binary_file({path}, {offset}, {length}, true), '')");
        let hex: String = self.ask(&format!("SELECT to_json(encode({bytes}, 'hex'))")).await?;
        data_encoding::HEXLOWER.decode(hex.as_bytes()).map_err(|why| why.to_string())
    }
}
