//! Commands that messages suggest, quoted so that they are safe to paste into a POSIX shell.

use std::fmt::{Display, Write as _};

use crate::terminal;

/// Starts a suggested `quorate` command with its noun and verb, such as `budget reset`.
///
/// ```
/// let reset = quorate_attest::shell::quorate("budget reset");
/// let reset = reset.argument("peer:$(id)").option("--reason", "-1 disk");
/// assert_eq!(reset.to_string(), "quorate budget reset 'peer:$(id)' '--reason=-1 disk'");
/// ```
#[must_use]
pub fn quorate(subcommand: &'static str) -> Command {
    let words = std::iter::once("quorate").chain(subcommand.split_whitespace());
    Command { words: words.map(|word| Word::Named(word.to_owned())).collect() }
}

/// A `quorate` command line under construction. No value is ever mistaken for a flag.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{}", command(self.arguments()))]
pub struct Command {
    words: Vec<Word>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Word {
    /// A subcommand, a flag or a flag's value.
    Named(String),
    Positional(String),
}

impl Command {
    /// Adds a positional argument. If one begins with a dash, all of them go last, after `--`.
    #[must_use]
    pub fn argument(mut self, value: impl Display) -> Self {
        self.words.push(Word::Positional(value.to_string()));
        self
    }

    /// Adds a flag without a value.
    #[must_use]
    pub fn flag(mut self, flag: &'static str) -> Self {
        self.words.push(Word::Named(flag.to_owned()));
        self
    }

    /// Adds the option `flag` once for each of `values`.
    #[must_use]
    pub fn options(self, flag: &'static str, values: impl IntoIterator<Item: Display>) -> Self {
        values.into_iter().fold(self, |command, value| command.option(flag, value))
    }

    /// Adds a flag and its value, joined by `=` if the value begins with a dash.
    #[must_use]
    pub fn option(mut self, flag: &'static str, value: impl Display) -> Self {
        let value = value.to_string();
        if value.starts_with('-') {
            self.words.push(Word::Named(format!("{flag}={value}")));
        } else {
            self.words.extend([Word::Named(flag.to_owned()), Word::Named(value)]);
        }
        self
    }

    /// Returns the unquoted arguments, beginning with the program's name.
    #[must_use]
    pub fn arguments(&self) -> Vec<&str> {
        let is_dashed = |word: &Word| matches!(word, Word::Positional(it) if it.starts_with('-'));
        let needs_separator = self.words.iter().any(is_dashed);
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for word in &self.words {
            match word {
                Word::Positional(word) if needs_separator => last.push(word.as_str()),
                Word::Positional(word) | Word::Named(word) => first.push(word.as_str()),
            }
        }
        first.extend(needs_separator.then_some("--"));
        first.extend(last);
        first
    }
}

impl From<Command> for String {
    fn from(command: Command) -> Self {
        command.to_string()
    }
}

/// Joins complete arguments into one command line, quoting those that a shell would interpret.
///
/// The line holds no control character: a shell computes such an argument with `printf`.
///
/// ```
/// let line = quorate_attest::shell::command(["cat", "my site/it's", "a\tb"]);
/// assert_eq!(line, r#"cat 'my site/it'\''s' "$(printf 'a\011b')""#);
/// ```
pub fn command<S: AsRef<str>>(arguments: impl IntoIterator<Item = S>) -> String {
    let quoted: Vec<String> = arguments.into_iter().map(|word| quote(word.as_ref())).collect();
    quoted.join(" ")
}

fn quote(argument: &str) -> String {
    // zsh expands a leading `=`.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@+=,".contains(c);
    if argument.starts_with(|c| c != '=') && argument.chars().all(is_plain) {
        return argument.to_owned();
    }
    if !argument.contains(terminal::is_unsafe) {
        return format!("'{}'", argument.replace('\'', r"'\''"));
    }
    let body = argument.trim_end_matches('\n');
    let mut format = String::new();
    for (at, c) in body.char_indices() {
        if terminal::is_unsafe(c) || "'\\%!".contains(c) || (at == 0 && c == '-') {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                // Writing to a String cannot fail.
                let _ = write!(format, "\\{byte:03o}");
            }
        } else {
            format.push(c);
        }
    }
    // Command substitution drops final line feeds; they need the `$'...'` of POSIX.1-2024.
    format!("\"$(printf '{format}')\"{}", r"$'\n'".repeat(argument.len() - body.len()))
}
