//! Runs a configured command, such as `enable = ["redis-cli", "client", "pause", "60000"]`.
//!
//! No shell is involved. The voted action reaches the command through its environment:
//! `QUORATE_KIND`, `QUORATE_TARGET`, and `QUORATE_PARAM_NAME` for each parameter, or for each value of
//! a `run`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::run::Run;
use serde::{Deserialize, Serialize};

use crate::host::program::{CallFailed, Output, Program, QUOTED_CHARS_MAX, Stdout};
use crate::primitive::Action;
use crate::primitive::step::{Done, Step, StepError};

/// The placeholder of [`Program::with_value`].
const VALUE: &str = "{value}";

/// A configured command as an undo file stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredCommand {
    program: String,
    arguments: Vec<String>,
    directory: PathBuf,
    environment: Vec<(String, String)>,
    input: String,
}

impl From<&StoredCommand> for Program {
    fn from(stored: &StoredCommand) -> Self {
        let StoredCommand { program, arguments, directory, environment, input } = stored.clone();
        let base = Self::new([program].into_iter().chain(arguments)).with_input(input);
        Self { directory: Some(directory), environment, stdout: Stdout::Text, ..base }
    }
}

impl Program {
    /// Returns the command of `words`, or `None` if there are none.
    pub fn in_directory(words: &[String], directory: &Path) -> Option<Self> {
        let directory = Some(directory.to_owned());
        (!words.is_empty()).then(|| Self { directory, stdout: Stdout::Text, ..Self::new(words) })
    }

    /// Returns a copy that has `action` in its environment.
    pub fn about(&self, action: &Action) -> Self {
        let base = self.env("QUORATE_KIND", action.kind).env("QUORATE_TARGET", &action.target);
        let set = |command: Self, key: &str, value: &str| {
            let name = key.to_ascii_uppercase().replace(['-', '.'], "_");
            command.env(&format!("QUORATE_PARAM_{name}"), value)
        };
        match Run::read(&action.target, &action.params) {
            Ok(run) if action.kind == Kind::Run => {
                let base = base.env("QUORATE_ACTION", &run.name);
                run.values.iter().fold(base, |command, (key, value)| set(command, key, value))
            }
            Ok(_) | Err(_) => action.params.iter().fold(base, |command, param| {
                set(command, param.key.as_str(), param.value.as_str())
            }),
        }
    }

    /// Returns whether an argument has the placeholder `{value}`.
    pub fn takes_value(&self) -> bool {
        self.arguments().any(|argument| argument.contains(VALUE))
    }

    /// Returns a copy with `{value}` replaced by a number, or by a result of [`Self::value`].
    pub fn with_value(&self, value: &str) -> Self {
        let program = Self { command: vec![self.name().into()], ..self.clone() };
        program.args(self.arguments().map(|it| it.replace(VALUE, value)))
    }

    /// Returns the form in which another process can run it later. Its input must be text.
    pub fn stored(&self) -> StoredCommand {
        let directory = self.directory.clone().unwrap_or_default();
        StoredCommand {
            program: self.name().to_owned(),
            arguments: self.arguments().collect(),
            directory: std::path::absolute(&directory).unwrap_or(directory),
            environment: self.environment.clone(),
            input: String::from_utf8_lossy(&self.input).into_owned(),
        }
    }

    fn arguments(&self) -> impl Iterator<Item = String> {
        self.command.iter().skip(1).map(|word| word.to_string_lossy().into_owned())
    }

    /// Runs it outside any order, and returns its output if it exits with 0.
    pub async fn succeeds(&self, deadline: Duration) -> Result<String, String> {
        self.text(self.ask(deadline).await)
    }

    /// Runs it as a part of `step`, and returns its output if it exits with 0.
    pub async fn succeeds_in(&self, step: &Step) -> Result<String, String> {
        self.text(self.run(Some(&step.tag), step.left(), &step.stop).await)
    }

    /// Returns the output of a run that exited with 0, or else an error that names the command.
    pub fn text(&self, ended: Result<Output, CallFailed>) -> Result<String, String> {
        match ended.and_then(Output::answer) {
            Ok(stdout) => Ok(String::from_utf8_lossy(&stdout).into_owned()),
            Err(CallFailed::Exit { summary }) => {
                Err(format!("{} ended with {summary}", self.name()))
            }
            Err(why) => Err(format!("{}: {why}", self.name())),
        }
    }

    /// Runs it, and returns its last line. That must be one word in which a shell reads nothing.
    pub async fn value(&self, deadline: Duration) -> Result<String, String> {
        let output = self.succeeds(deadline).await?;
        let line = output.trim().lines().next_back().unwrap_or_default().trim();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._:%+-/".contains(c);
        if (1..=QUOTED_CHARS_MAX).contains(&line.len()) && line.chars().all(is_plain) {
            return Ok(line.to_owned());
        }
        Err(format!("the last line of {} is not a number or a plain word", self.name()))
    }

    /// Runs it as the whole of `step`.
    pub async fn perform(&self, step: &Step) -> Result<Done, StepError> {
        self.outcome(self.run(Some(&step.tag), step.left(), &step.stop).await)
    }

    /// A program that a signal has ended may have made its change.
    fn outcome(&self, ended: Result<Output, CallFailed>) -> Result<Done, StepError> {
        let name = self.name();
        match ended {
            Ok(output) => {
                let detail = format!("{name} ended with {}", output.summary());
                match output.status.code() {
                    Some(0) => Ok(Done::Changed(detail)),
                    Some(_) => Err(StepError::Failed(detail)),
                    None => Err(StepError::Unknown(detail)),
                }
            }
            Err(why) if why.nothing_ran() => Err(StepError::Failed(why.to_string())),
            Err(why) => Err(StepError::Unknown(format!("{name}: {why}"))),
        }
    }
}
