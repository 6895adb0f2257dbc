//! Runs a configured command, such as `enable = ["redis-cli", "client", "pause", "60000"]`.
//!
//! No shell is involved. The voted action reaches the command through its environment:
//! `QUORATE_KIND`, `QUORATE_TARGET`, and `QUORATE_PARAM_NAME` for each parameter. As for the programs
//! of [`child`](crate::host::program), nothing is left running.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::id::ProposalId;
use quorate_attest::terminal;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;

use super::table::{AdapterConfigError, Site, Table};
use crate::action::{Action, Execution, Order};
use crate::host::orphan::{ORDER, kill_orphans};
use crate::host::program::{CallFailed, Group};

/// The most bytes that are kept of each of a command's outputs.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The most characters of a command's output that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;
/// How long output is awaited after the exit: a daemon that the command started may hold the pipes.
const DRAIN: Duration = Duration::from_millis(250);

/// The placeholder of [`SiteCommand::with_value`].
const VALUE: &str = "{value}";
/// The pause between two tries of [`settle`].
const POLL: Duration = Duration::from_millis(500);

/// A command from the configuration, with the environment and input of one call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SiteCommand {
    program: String,
    arguments: Vec<String>,
    directory: PathBuf,
    environment: Vec<(String, String)>,
    input: Vec<u8>,
}

/// A [`SiteCommand`] as an undo file stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredCommand {
    program: String,
    arguments: Vec<String>,
    directory: PathBuf,
    environment: Vec<(String, String)>,
    input: String,
}

impl From<&StoredCommand> for SiteCommand {
    fn from(stored: &StoredCommand) -> Self {
        let StoredCommand { program, arguments, directory, environment, input } = stored.clone();
        Self { program, arguments, directory, environment, input: input.into_bytes() }
    }
}

/// The result of a command that ran to its end.
#[derive(Debug, Clone)]
pub(crate) struct Output {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Returns the exit status and the last line of output, for a message.
    pub(crate) fn summary(&self) -> String {
        let text = if self.stderr.trim().is_empty() { &self.stdout } else { &self.stderr };
        let Some(line) = text.trim().lines().next_back() else { return self.status.to_string() };
        let quoted: String = line.chars().take(QUOTED_CHARS_MAX).collect();
        let cut = if quoted.len() < line.len() { "…" } else { "" };
        format!("{}: {}{cut}", self.status, terminal::escape(&quoted))
    }
}

impl SiteCommand {
    /// Checks the value of `key`. The command runs in the configuration file's folder.
    pub(crate) fn new(
        site: &Site<'_>,
        table: &Table,
        key: &'static str,
        words: &[String],
    ) -> Result<Self, AdapterConfigError> {
        let command = Self::in_directory(words, &site.path(Path::new(".")));
        let command = command.ok_or_else(|| table.refuse(key, "[]", "it names no program"))?;
        Ok(command.env("QUORATE_CLUSTER", site.cluster).env("QUORATE_MEMBER", site.member))
    }

    /// Returns the command of `words`, or `None` if there are none.
    pub(crate) fn in_directory(words: &[String], directory: &Path) -> Option<Self> {
        let (program, arguments) = words.split_first()?;
        Some(Self {
            program: program.clone(),
            arguments: arguments.to_vec(),
            directory: directory.to_owned(),
            environment: Vec::new(),
            input: Vec::new(),
        })
    }

    /// Returns the program's name, for messages. The arguments may hold secrets.
    pub(crate) fn name(&self) -> &str {
        &self.program
    }

    /// Returns a copy with one more environment variable.
    pub(crate) fn env(&self, name: &str, value: impl std::fmt::Display) -> Self {
        let mut copy = self.clone();
        copy.environment.push((name.to_owned(), value.to_string()));
        copy
    }

    /// Returns a copy that has `action` in its environment.
    pub(crate) fn about(&self, action: &Action) -> Self {
        let base = self.env("QUORATE_KIND", action.kind).env("QUORATE_TARGET", &action.target);
        action.params.iter().fold(base, |command, param| {
            let name = param.key.as_str().to_ascii_uppercase().replace(['-', '.'], "_");
            command.env(&format!("QUORATE_PARAM_{name}"), &param.value)
        })
    }

    /// Returns a copy that reads `input` on its standard input.
    pub(crate) fn with_input(&self, input: impl Into<Vec<u8>>) -> Self {
        Self { input: input.into(), ..self.clone() }
    }

    /// Returns whether an argument contains `{value}`.
    pub(crate) fn takes_value(&self) -> bool {
        self.arguments.iter().any(|argument| argument.contains(VALUE))
    }

    /// Returns a copy with `{value}` replaced by a number, or by a result of [`Self::value`].
    pub(crate) fn with_value(&self, value: &str) -> Self {
        let arguments = self.arguments.iter().map(|it| it.replace(VALUE, value)).collect();
        Self { arguments, ..self.clone() }
    }

    /// Returns the form in which another process can run it later. Its input must be text.
    pub(crate) fn stored(&self) -> StoredCommand {
        let Self { program, arguments, directory, environment, input } = self.clone();
        let directory = std::path::absolute(&directory).unwrap_or(directory);
        let input = String::from_utf8_lossy(&input).into_owned();
        StoredCommand { program, arguments, directory, environment, input }
    }

    /// Runs it outside any order, and returns its output if it exits with 0.
    pub(crate) async fn succeeds(&self, deadline: Duration) -> Result<String, String> {
        match self.ask(deadline).await {
            Ok(output) if output.status.success() => Ok(output.stdout),
            Ok(output) => Err(format!("{} ended with {}", self.name(), output.summary())),
            Err(why) => Err(format!("{}: {why}", self.name())),
        }
    }

    /// Runs it, and returns its last line. That must be one word in which a shell reads nothing.
    pub(crate) async fn value(&self, deadline: Duration) -> Result<String, String> {
        let output = self.succeeds(deadline).await?;
        let line = output.trim().lines().next_back().unwrap_or_default().trim();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._:%+-/".contains(c);
        if (1..=QUOTED_CHARS_MAX).contains(&line.len()) && line.chars().all(is_plain) {
            return Ok(line.to_owned());
        }
        Err(format!("the last line of {} is not a number or a plain word", self.name()))
    }

    /// Runs a command that only measures. Any exit status is `Ok`.
    pub(crate) async fn ask(&self, deadline: Duration) -> Result<Output, CallFailed> {
        self.run(None, deadline, &CancellationToken::new()).await
    }

    /// Runs a command that has an effect: *applied* on exit code 0, *failed* on another code or if
    /// it cannot start, and *unknown* if it was killed.
    pub(crate) async fn apply(&self, order: &Order) -> Execution {
        let name = self.name();
        match self.run(Some(&order.proposal), order.deadline, &order.stop).await {
            Ok(output) => {
                let answer = match output.status.code() {
                    Some(0) => Answer::Applied,
                    Some(_) => Answer::Failed,
                    None => Answer::Unknown,
                };
                Execution::new(answer, format!("{name} ended with {}", output.summary()))
            }
            Err(why) if why.nothing_ran() => Execution::new(Answer::Failed, why.to_string()),
            Err(why) => Execution::new(Answer::Unknown, format!("{name}: {why}")),
        }
    }

    /// Runs it once, for `order` if it may have an effect. Any exit status is `Ok`.
    pub(crate) async fn run(
        &self,
        order: Option<&ProposalId>,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<Output, CallFailed> {
        let (child, group) = self.spawn(order)?;
        let ended = tokio::select! {
            () = stop.cancelled() => Err(CallFailed::Stopped),
            ended = tokio::time::timeout(deadline, Box::pin(collect(child, &self.input))) => {
                ended.unwrap_or(Err(CallFailed::Deadline { ms: deadline.as_millis() }))
            }
        };
        drop(group);
        if let (Err(_), Some(proposal)) = (&ended, order) {
            kill_orphans(proposal);
        }
        ended
    }

    /// Starts it with three pipes, for a caller that streams. Dropping the group kills it.
    pub(crate) fn spawn(&self, order: Option<&ProposalId>) -> Result<(Child, Group), CallFailed> {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .current_dir(&self.directory)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .envs(order.map(|proposal| (ORDER, proposal.to_string())))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        let failed = |source| CallFailed::Start { program: self.program.clone(), source };
        let child = command.spawn().map_err(failed)?;
        let group = Group::of(&child);
        Ok((child, group))
    }
}

/// Repeats `check` until it succeeds or `limit` has passed, and returns its last result.
pub(crate) async fn settle<T, F: Future<Output = Result<T, String>>>(
    limit: Duration,
    check: impl Fn() -> F,
) -> Result<T, String> {
    let start = tokio::time::Instant::now();
    loop {
        let result = check().await;
        if result.is_ok() || start.elapsed() >= limit {
            return result;
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn collect(mut child: Child, input: &[u8]) -> Result<Output, CallFailed> {
    let (stdin, out, err) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    let status = {
        let write = async move {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                let _unread = stdin.write_all(input).await;
            }
        };
        let mut pipes = std::pin::pin!(async {
            tokio::join!(write, read(out, &mut stdout), read(err, &mut stderr));
        });
        tokio::select! {
            () = &mut pipes => child.wait().await,
            status = child.wait() => {
                let _held_open = tokio::time::timeout(DRAIN, pipes).await;
                status
            }
        }
    };
    if stdout.len() > OUTPUT_BYTES_MAX {
        return Err(CallFailed::TooLong);
    }
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let status = status.map_err(CallFailed::Pipe)?;
    Ok(Output { status, stdout: text(&stdout), stderr: text(&stderr) })
}

/// Reads `pipe` to its end, so that the command never blocks, and stops keeping it past the limit.
async fn read(pipe: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(mut pipe) = pipe else { return };
    let mut chunk = vec![0; 8192];
    while let Ok(count @ 1..) = pipe.read(&mut chunk).await {
        if kept.len() <= OUTPUT_BYTES_MAX {
            kept.extend_from_slice(&chunk[..count]);
        }
    }
}
