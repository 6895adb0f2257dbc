//! Output: data goes to standard output and messages to standard error, in the requested format.
//!
//! `json` is one document, `jsonl` is one object per line, and `yaml` has the same data as `json`.
//! `table` is human-readable and not stable. A failure is printed in the same format, on standard
//! error.

mod closed;
mod encode;
mod paper;
pub(crate) mod time;
pub(crate) mod value;

use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use quorate_attest::terminal::escape;
use quorate_ops::failure::{Failure, LocalReason};
use serde::Serialize;

pub(crate) use closed::{closed, is_closed, wait_abandoned};
pub(crate) use paper::{Paper, Tone};

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable; not stable.
    Table,
    /// One JSON document.
    Json,
    /// One JSON object per line.
    Jsonl,
    /// The same data as JSON, in YAML.
    Yaml,
}

/// The choice of when to use colours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ColorChoice {
    /// On a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`.
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The format of times in tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum TimeFormat {
    /// `2m ago (2026-01-31T05:06:51Z)`.
    Relative,
    /// `2026-01-31T05:06:51Z`.
    Iso8601,
}

/// A command's result, serializable for programs and drawable as a page.
pub(crate) trait View: Serialize {
    fn draw(&self, paper: &mut Paper);

    /// Returns the items that `jsonl` prints one per line, or `None` if the result is a single
    /// object.
    fn items(&self) -> Option<Vec<serde_json::Value>> {
        None
    }
}

/// Serialises list items for [`View::items`].
pub(crate) fn items<T: Serialize>(all: &[T]) -> Option<Vec<serde_json::Value>> {
    all.iter().map(|item| serde_json::to_value(item).ok()).collect()
}

/// Breaks one line at its spaces.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut().filter(|line| line.len() + word.len() < width) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}

/// A printer of results and failures in one format.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Printer {
    format: Format,
    color: ColorChoice,
    time: TimeFormat,
    is_asked: bool,
    is_nested: bool,
}

impl Printer {
    pub(crate) fn new(format: Format, color: ColorChoice, time: TimeFormat) -> Self {
        Self { format, color, time, is_asked: false, is_nested: false }
    }

    /// Records whether the format was chosen explicitly, in which case streams use it even without
    /// a terminal.
    #[must_use]
    pub(crate) fn asked(self, is_asked: bool) -> Self {
        Self { is_asked, ..self }
    }

    /// Returns the printer for a command that runs as one step of another. Its results are only
    /// context, so that standard output keeps to the outer command's.
    #[must_use]
    pub(crate) fn nested(self) -> Self {
        Self { is_nested: true, ..self }
    }

    pub(crate) fn is_nested(&self) -> bool {
        self.is_nested
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Returns whether standard output is a terminal that may be redrawn.
    pub(crate) fn is_live(&self) -> bool {
        self.format == Format::Table && io::stdout().is_terminal()
    }

    /// Returns an empty page for standard output.
    pub(crate) fn paper(&self) -> Paper {
        Paper::new(self.colored(io::stdout().is_terminal()), self.time)
    }

    /// Returns an empty page for standard error.
    pub(crate) fn aside(&self) -> Paper {
        Paper::new(self.colored(io::stderr().is_terminal()), self.time)
    }

    fn colored(&self, is_terminal: bool) -> bool {
        match self.color {
            ColorChoice::Always => true,
            ColorChoice::Never => false,
            ColorChoice::Auto => {
                let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
                let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
                is_terminal && !set("NO_COLOR") && !dumb
            }
        }
    }

    /// Prints one result.
    ///
    /// # Errors
    /// Standard output could not be written. A closed pipe is not an error.
    pub(crate) fn print<V: View>(&self, view: &V) -> Result<(), Failure> {
        if self.is_nested {
            self.explain_view(view);
            return Ok(());
        }
        let text = match self.format {
            Format::Table => {
                let mut paper = self.paper();
                view.draw(&mut paper);
                paper.into_text()
            }
            Format::Json => encode::json(view)?,
            Format::Jsonl => match view.items() {
                Some(items) => items.iter().map(encode::line).collect::<Result<_, _>>()?,
                None => encode::line(view)?,
            },
            Format::Yaml => encode::yaml(view)?,
        };
        self.raw(text.as_bytes())
    }

    /// Prints one event of a stream: as a JSON line, as a YAML document, or as a page on a terminal
    /// or with an explicit `-o table`.
    pub(crate) fn event<V: View>(&self, view: &V) -> Result<(), Failure> {
        match self.format {
            Format::Table if self.is_live() || self.is_asked => self.print(view),
            Format::Table | Format::Json | Format::Jsonl => {
                self.raw(encode::line(view)?.as_bytes())
            }
            Format::Yaml => self.raw(format!("---\n{}", encode::yaml(view)?).as_bytes()),
        }
    }

    /// Writes exact bytes to standard output: notes, proofs and exports are data in their own
    /// format.
    pub(crate) fn raw(&self, bytes: &[u8]) -> Result<(), Failure> {
        let mut stdout = io::stdout().lock();
        match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Err(error) => {
                Err(Failure::local(LocalReason::FileFailed, format!("standard output: {error}")))
            }
            Ok(()) => Ok(()),
        }
    }

    /// Prints a server's note, proof or export: exactly into a file or pipe, escaped on a terminal.
    pub(crate) fn document(&self, bytes: &[u8]) -> Result<(), Failure> {
        if !io::stdout().is_terminal() {
            return self.raw(bytes);
        }
        let text = String::from_utf8_lossy(bytes);
        self.raw(text.split('\n').map(escape).collect::<Vec<_>>().join("\n").as_bytes())
    }

    /// Prints one escaped line on standard error: progress, a warning or a next step.
    pub(crate) fn say(&self, words: impl AsRef<str>) {
        to_stderr(&escape(words.as_ref()));
    }

    /// Prints several lines on standard error. Foreign text in them must have been escaped.
    pub(crate) fn say_lines(&self, lines: impl AsRef<str>) {
        lines.as_ref().lines().for_each(|line| self.say(line));
    }

    /// Prints context for a person on standard error. A script that asked for JSON or YAML gets none,
    /// because it parses standard error for the failure.
    pub(crate) fn explain(&self, words: impl AsRef<str>) {
        if self.explains() {
            self.say(words);
        }
    }

    /// Prints a page from [`Printer::aside`] as context, like [`Printer::explain`].
    pub(crate) fn explain_page(&self, paper: Paper) {
        if self.explains() {
            to_stderr(&paper.into_text());
        }
    }

    /// Draws `view` as such a page.
    pub(crate) fn explain_view<V: View>(&self, view: &V) {
        let mut paper = self.aside();
        view.draw(&mut paper);
        self.explain_page(paper);
    }

    fn explains(&self) -> bool {
        self.format == Format::Table || io::stderr().is_terminal()
    }

    /// Says on standard error that `--limit` has cut a list, if a page follows.
    pub(crate) fn note_more(&self, next_page_token: &str) {
        // JSON and YAML carry the token itself.
        if !next_page_token.is_empty() && matches!(self.format, Format::Table | Format::Jsonl) {
            self.say("there may be more: raise --limit to see them");
        }
    }

    /// Prints a failure on standard error.
    pub(crate) fn fail(&self, failure: &Failure) {
        let failure = &failure.without_keys();
        match encode::failure(failure, self.format) {
            Some(text) => to_stderr(text.trim_end()),
            None => {
                let mut paper = self.aside();
                paper::failure(&mut paper, failure);
                to_stderr(paper.into_text().trim_end());
            }
        }
    }
}

/// Writes text that is already escaped, and a line feed.
fn to_stderr(text: &str) {
    // A closed standard error does not fail the command.
    drop(writeln!(io::stderr().lock(), "{text}"));
}
