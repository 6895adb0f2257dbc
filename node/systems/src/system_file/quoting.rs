//! Replaces the placeholders of shell text by references to environment variables.
//!
//! The shell never reads a value as syntax, because no value is part of the text. Each reference is
//! quoted as its context requires, so that it stays one word and matches no file names.

use std::collections::BTreeSet;

use quorate_member::probe::variable;

use super::placeholder::{Mistake, NUMBERS, placeholder_at};

/// The delimiter that replaces a quoted one, whose here-document would expand nothing.
const DELIMITER: &str = "QUORATE_END_OF_TEXT";
/// The deepest nesting of `$( )` and `${ }`.
const DEPTH_MAX: usize = 32;

/// Shell text without placeholders.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rewritten {
    pub(super) text: String,
    /// The placeholders that it had.
    pub(super) used: BTreeSet<String>,
    /// The variables that the shell expands in it.
    pub(super) variables: BTreeSet<String>,
    /// The plain words that stand in the place of a command.
    pub(super) commands: BTreeSet<String>,
    /// Whether it is more than one simple command.
    pub(super) is_compound: bool,
}

pub(super) fn rewrite(text: &str, allowed: &[&str]) -> Result<Rewritten, Mistake> {
    let mut rewriter = Rewriter { rest: text.trim(), allowed, ..Rewriter::default() };
    rewriter.commands(false)?;
    rewriter.here_documents()?;
    let Rewriter { out: text, used, variables, commands, is_compound, .. } = rewriter;
    Ok(Rewritten { text, used, variables, commands, is_compound })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Bare,
    Single,
    /// Double quotes or a here-document.
    Expanded,
    Arithmetic,
    Backquoted,
}

struct HereDocument {
    delimiter: String,
    is_quoted: bool,
    strips_tabs: bool,
}

#[derive(Default)]
struct Rewriter<'a> {
    rest: &'a str,
    allowed: &'a [&'a str],
    out: String,
    used: BTreeSet<String>,
    variables: BTreeSet<String>,
    commands: BTreeSet<String>,
    is_compound: bool,
    /// Those whose text begins on the next line.
    pending: Vec<HereDocument>,
    depth: usize,
}

fn unclosed(what: &str) -> Mistake {
    Mistake::new(format!("the shell text has an unclosed {what}; close it"))
}

impl<'a> Rewriter<'a> {
    /// Copies the next character, and returns it.
    fn copy(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.rest = &self.rest[letter.len_utf8()..];
        self.out.push(letter);
        Some(letter)
    }

    /// Copies `text` if it comes next.
    fn take(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        self.out.push_str(text);
        true
    }

    /// Replaces the placeholders that come next, and then copies one character.
    fn next(&mut self, context: Context) -> Result<Option<char>, Mistake> {
        self.placeholders(context)?;
        Ok(self.copy())
    }

    fn placeholders(&mut self, context: Context) -> Result<(), Mistake> {
        while let Some(name) = placeholder_at(&self.out, self.rest, self.allowed)? {
            let (open, close) = match context {
                Context::Bare => ("\"", "\""),
                Context::Single => ("'\"", "\"'"),
                Context::Expanded => ("", ""),
                Context::Arithmetic if NUMBERS.contains(&name) => ("", ""),
                Context::Arithmetic => {
                    let why = "is not a number; take it out of $(( ))";
                    return Err(Mistake::of_placeholder(name, why));
                }
                Context::Backquoted => {
                    let why = "is inside backquotes; write $( ) instead";
                    return Err(Mistake::of_placeholder(name, why));
                }
            };
            self.out += &format!("{open}${{{}}}{close}", variable(name));
            self.rest = &self.rest[name.len() + 2..];
            self.used.insert(name.to_owned());
        }
        Ok(())
    }

    /// Rewrites commands up to the end of the text, or of the `$( )` if they are `nested` in one.
    fn commands(&mut self, nested: bool) -> Result<(), Mistake> {
        let (mut parentheses, mut cases) = (0_usize, 0_usize);
        loop {
            // The patterns of `case` end with a parenthesis that closes nothing.
            match self.command_word() {
                Some("case") => cases += 1,
                Some("esac") => cases = cases.saturating_sub(1),
                Some(word) if cases == 0 && !self.out.trim_end().ends_with(')') => {
                    self.commands.insert(word.to_owned());
                }
                Some(_) | None => {}
            }
            self.is_compound |= !nested
                && self.rest.starts_with([';', '&', '|', '\n', '('])
                && !self.out.ends_with('>');
            self.placeholders(Context::Bare)?;
            let starts_word =
                self.out.is_empty() || self.out.ends_with([' ', '\t', '\n', ';', '(']);
            match self.copy() {
                None if nested => return Err(unclosed("$(")),
                None => return Ok(()),
                Some('\'') => self.single_quotes()?,
                Some('"') => self.expanded(true)?,
                // A comment is dropped, because it would swallow arguments that are appended.
                Some('#') if starts_word && !self.out.ends_with("\\ #") => {
                    self.out.pop();
                    self.rest = self.rest.trim_start_matches(|letter: char| letter != '\n');
                }
                Some('<') if self.take("<") && !self.take("<") => self.delimiter(),
                Some('\n') => self.here_documents()?,
                Some('(') => parentheses += 1,
                Some(')') if parentheses > 0 => parentheses -= 1,
                Some(')') if nested && cases == 0 => return Ok(()),
                Some(letter) => self.expansion(letter, false)?,
            }
        }
    }

    /// Returns the plain word that comes next, if it is in the place of a command.
    fn command_word(&self) -> Option<&'a str> {
        let before = self.out.trim_end_matches([' ', '\t']);
        let is_first = before.is_empty()
            || before.ends_with(['\n', ';', '&', '|', '(', ')']) && !before.ends_with("\\\n")
            || before.len() < self.out.len()
                && matches!(
                    before.rsplit([' ', '\n']).next(),
                    Some("then" | "do" | "else" | "exec" | "{")
                );
        if !is_first || !self.rest.starts_with(|it: char| it.is_ascii_alphabetic() || it == '/') {
            return None;
        }
        let end = self.rest.find(|it: char| !it.is_ascii_alphanumeric() && !"/._-+".contains(it));
        let (word, after) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        after.chars().next().is_none_or(|it| " \t\n;&|)".contains(it)).then_some(word)
    }

    fn single_quotes(&mut self) -> Result<(), Mistake> {
        while self.next(Context::Single)?.ok_or_else(|| unclosed("single quote"))? != '\'' {}
        Ok(())
    }

    /// Rewrites up to the closing double quote if `is_quoted`, or else the rest of a here-document.
    fn expanded(&mut self, is_quoted: bool) -> Result<(), Mistake> {
        loop {
            match self.next(Context::Expanded)? {
                None if is_quoted => return Err(unclosed("double quote")),
                None => return Ok(()),
                Some('"') if is_quoted => return Ok(()),
                Some(letter) => self.expansion(letter, true)?,
            }
        }
    }

    /// Rewrites the escape or substitution that `letter` begins, if it begins one.
    fn expansion(&mut self, letter: char, is_quoted: bool) -> Result<(), Mistake> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Mistake::new(format!(
                "the shell text nests more than {DEPTH_MAX} substitutions; move it into a script"
            )));
        }
        if letter == '$' {
            let rest = self.rest.trim_start_matches('{');
            let name = rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_').next();
            self.variables.extend(name.map(str::to_owned));
        }
        match letter {
            '\\' => {
                self.copy();
            }
            '`' => self.backquotes()?,
            '$' if self.take("((") => self.arithmetic()?,
            '$' if self.take("(") => self.commands(true)?,
            '$' if self.take("{") => self.parameter(is_quoted)?,
            _ => {}
        }
        self.depth -= 1;
        Ok(())
    }

    fn backquotes(&mut self) -> Result<(), Mistake> {
        loop {
            match self.next(Context::Backquoted)?.ok_or_else(|| unclosed("backquote"))? {
                '`' => return Ok(()),
                '\\' => self.expansion('\\', true)?,
                _ => {}
            }
        }
    }

    fn arithmetic(&mut self) -> Result<(), Mistake> {
        let mut open = 2_usize;
        while open > 0 {
            match self.next(Context::Arithmetic)?.ok_or_else(|| unclosed("$(("))? {
                '(' => open += 1,
                ')' => open -= 1,
                letter => self.expansion(letter, true)?,
            }
        }
        Ok(())
    }

    /// Rewrites the rest of `${name:-word}`. Double quotes nest there, even inside double quotes.
    fn parameter(&mut self, is_quoted: bool) -> Result<(), Mistake> {
        loop {
            match self.next(Context::Bare)?.ok_or_else(|| unclosed("${"))? {
                '}' => return Ok(()),
                '"' => self.expanded(true)?,
                '\'' if !is_quoted => self.single_quotes()?,
                letter => self.expansion(letter, is_quoted)?,
            }
        }
    }

    /// Reads the word after `<<`.
    fn delimiter(&mut self) {
        let strips_tabs = self.take("-");
        while self.take(" ") || self.take("\t") {}
        let mut quote = None;
        let end = self.rest.find(|letter: char| {
            if quote == Some(letter) {
                quote = None;
            } else if quote.is_none() && "'\"".contains(letter) {
                quote = Some(letter);
            }
            quote.is_none() && " \t\n;&|<>()".contains(letter)
        });
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let delimiter = word.replace(['\'', '"', '\\'], "");
        let is_quoted = delimiter != word;
        self.out.push_str(if is_quoted { DELIMITER } else { word });
        self.rest = rest;
        self.pending.push(HereDocument { delimiter, is_quoted, strips_tabs });
    }

    fn here_documents(&mut self) -> Result<(), Mistake> {
        for HereDocument { delimiter, is_quoted, strips_tabs } in std::mem::take(&mut self.pending)
        {
            let mut length = 0;
            let last = self.rest.split_inclusive('\n').find(|line| {
                let text = line.trim_end_matches('\n');
                let text = if strips_tabs { text.trim_start_matches('\t') } else { text };
                length += if text == delimiter { 0 } else { line.len() };
                text == delimiter
            });
            let last = last.ok_or_else(|| unclosed(&format!("here-document <<{delimiter}")))?;
            let after = &self.rest[length + last.len()..];
            self.rest = &self.rest[..length];
            if is_quoted {
                while let Some(letter) = self.next(Context::Expanded)? {
                    if "$`\\".contains(letter) {
                        self.out.insert(self.out.len() - 1, '\\');
                    }
                }
                self.out += &format!("{DELIMITER}\n");
            } else {
                self.expanded(false)?;
                self.out.push_str(last);
            }
            self.rest = after;
        }
        Ok(())
    }
}

/// Splits a command that needs no shell into its words. Returns `None` for any other.
pub(super) fn plain_words(text: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = text.trim().chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (Some('"'), '$' | '`' | '\\') => return None,
            (None, '\'' | '"') => {
                word.get_or_insert_default();
                quote = Some(letter);
            }
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '\\') if letters.next() == Some('\n') => {}
            (None, _) if "$`\\;&|<>()*?[~#\n".contains(letter) => return None,
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    if words.first()? == "exec" {
        words.remove(0);
    }
    (!words.first()?.contains('=')).then_some(words)
}
