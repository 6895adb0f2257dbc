//! A writer of a statement's lines.

use std::fmt::{Display, Result, Write as _};

use super::Statement;
use crate::note::SignatureLine;

/// Writes `key value` lines. The default has no first line.
#[derive(Debug, Default)]
pub struct TextWriter {
    text: String,
}

impl TextWriter {
    /// Begins a text with its first line.
    pub fn start(first_line: &str) -> Self {
        let mut text = String::with_capacity(1_024);
        text.push_str(first_line);
        text.push('\n');
        Self { text }
    }

    /// Writes one line.
    pub fn line(&mut self, key: &str, value: impl Display) -> &mut Self {
        self.text.push_str(key);
        self.text.push(' ');
        self.end_line(value)
    }

    /// Writes repeated lines, sorted bytewise and without duplicates.
    pub fn lines<V: Display>(
        &mut self,
        key: &str,
        values: impl IntoIterator<Item = V>,
    ) -> &mut Self {
        let mut values = values.into_iter().peekable();
        let Some(first) = values.next() else { return self };
        if values.peek().is_none() {
            return self.line(key, first);
        }
        let mut written: Vec<String> =
            std::iter::once(first).chain(values).map(|value| value.to_string()).collect();
        written.sort_unstable();
        written.dedup();
        for value in written {
            self.line(key, value);
        }
        self
    }

    /// Writes an empty line and a whole statement: the next block of a leaf.
    pub(crate) fn block<S: Statement>(&mut self, statement: &S) -> &mut Self {
        self.text.extend(["\n", S::FIRST_LINE, "\n"]);
        statement.write(self);
        self
    }

    /// Writes an empty line and signature lines, which make a note of the statement before them.
    pub(crate) fn signatures(&mut self, lines: &[SignatureLine]) -> &mut Self {
        self.text.push('\n');
        lines.iter().fold(self, Self::end_line)
    }

    fn end_line(&mut self, rest: impl Display) -> &mut Self {
        // Writing to a String cannot fail.
        let _written: Result = write!(self.text, "{rest}");
        self.text.push('\n');
        self
    }

    /// Returns the text.
    pub fn finish(self) -> String {
        self.text
    }
}
