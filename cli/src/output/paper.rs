//! Human-readable pages of lines, aligned facts and tables.
//!
//! All text is escaped as it is added, so a view may pass on untrusted input.

use std::fmt::Display;

use comfy_table::{ContentArrangement, Table, presets};
use quorate_attest::terminal::escape;
use quorate_ops::failure::Failure;

use super::{TimeFormat, time};

/// The emphasis of a piece of text. A word or symbol always conveys the same as the colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    /// Good news.
    Good,
    /// Needs attention.
    Warn,
    /// Bad news.
    Bad,
    /// Secondary.
    Dim,
    /// A heading.
    Strong,
}

/// Stand-ins for the escape sequences of each [`Tone`], in order, and for the reset. They pass
/// through escaping and take no room in a table, being unassigned code points of zero width.
const COLORS: [(char, &str); 6] = [
    ('\u{e0010}', "\u{1b}[32m"),
    ('\u{e0011}', "\u{1b}[33m"),
    ('\u{e0012}', "\u{1b}[31m"),
    ('\u{e0013}', "\u{1b}[2m"),
    ('\u{e0014}', "\u{1b}[1m"),
    (RESET, "\u{1b}[0m"),
];
const RESET: char = '\u{e0015}';

/// A page under construction.
#[derive(Debug)]
pub(crate) struct Paper {
    text: String,
    is_colored: bool,
    time: TimeFormat,
    now: u64,
}

impl Paper {
    pub(super) fn new(is_colored: bool, time: TimeFormat) -> Self {
        Self { text: String::new(), is_colored, time, now: time::now_ms() }
    }

    pub(crate) fn into_text(self) -> String {
        self.text
    }

    pub(crate) fn tone(&self, tone: Tone, text: impl Display) -> String {
        let (start, _) = COLORS[tone as usize];
        if self.is_colored { format!("{start}{text}{RESET}") } else { text.to_string() }
    }

    /// Formats a time relative to now.
    pub(crate) fn time(&self, ms: u64) -> String {
        time::shown(ms, self.now, self.time)
    }

    /// Adds exactly one line: a line feed in `text` is escaped like every control character.
    pub(crate) fn line(&mut self, text: impl Display) {
        for c in escape(&text.to_string()).chars() {
            match COLORS.iter().find(|(stand_in, _)| self.is_colored && *stand_in == c) {
                Some((_, sequence)) => self.text.push_str(sequence),
                None => self.text.push(c),
            }
        }
        self.text.push('\n');
    }

    /// Adds one line in `tone`.
    pub(crate) fn toned(&mut self, tone: Tone, text: impl Display) {
        self.line(self.tone(tone, text));
    }

    /// Adds the next steps under `heading`.
    pub(crate) fn steps(&mut self, heading: &str, steps: &[String]) {
        self.heading(heading);
        steps.iter().for_each(|step| self.line(format_args!("  {step}")));
    }

    /// Adds a heading, preceded by an empty line unless the page is empty.
    pub(crate) fn heading(&mut self, text: impl Display) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.toned(Tone::Strong, text);
    }

    /// Adds aligned facts, one per line. Facts with an empty value are omitted.
    pub(crate) fn facts(&mut self, facts: &[(&str, String)]) {
        self.facts_with_prose(facts, "");
    }

    /// Aligned facts, of which the one called `prose` is a person's text. Its further lines are
    /// indented behind a bar, so that they cannot pass for other facts.
    pub(crate) fn facts_with_prose(&mut self, facts: &[(&str, String)], prose: &str) {
        let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
            let mut lines = value.lines().filter(|_| !prose.is_empty() && *name == prose);
            self.line(format_args!("{name:width$}  {}", lines.next().unwrap_or(value)));
            for line in lines {
                self.line(format!("{:width$}  | {line}", "").trim_end());
            }
        }
    }

    /// Adds a table, or `none` if there are no rows.
    pub(crate) fn table(&mut self, header: &[&str], rows: Vec<Vec<String>>) {
        if rows.is_empty() {
            self.toned(Tone::Dim, "none");
            return;
        }
        let escaped = |row: Vec<String>| -> Vec<String> {
            row.iter().map(|cell| escape(cell).into_owned()).collect()
        };
        let mut table = Table::new();
        table
            .load_style(presets::NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled)
            .set_header(header.iter().map(|name| name.to_uppercase()))
            .add_rows(rows.into_iter().map(escaped));
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        for line in table.lines() {
            self.line(line.trim_end());
        }
    }
}

/// Draws a failure with its cause, retry time and next step.
pub(super) fn failure(paper: &mut Paper, failure: &Failure) {
    let error = paper.tone(Tone::Bad, "error:");
    paper.line(format_args!("{error} {}", failure.message));
    let mut facts = vec![("reason", failure.reason.clone())];
    if let Some(next) = &failure.next_allowed {
        facts.push(("next allowed at", next.clone()));
    }
    if let Some(remedy) = failure.remedy {
        facts.push(("remedy", remedy.to_owned()));
    }
    if let Some(help) = &failure.help {
        // Further lines have no name, so that they cannot pass for other facts.
        let names = std::iter::once("help").chain(std::iter::repeat(""));
        facts.extend(names.zip(help.split('\n').map(str::to_owned)));
    }
    let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    for (name, value) in facts {
        paper.line(format_args!("  {name:width$}  {value}"));
    }
}

#[cfg(test)]
mod tests {
    use super::{Failure, Paper, TimeFormat, failure};

    #[test]
    fn further_lines_of_a_help_are_indented() {
        let mut paper = Paper::new(false, TimeFormat::Iso8601);
        failure(&mut paper, &Failure::usage("no").help("first\nsecond"));
        let text = paper.into_text();
        assert!(text.ends_with("\n  help    first\n          second\n"), "{text}");
    }
}
